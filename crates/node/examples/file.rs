//! Shares a file and a service by reference, then revokes both.
//!
//! Ann and Ben are two nodes in one process, linked over WebRTC, each with its own stores.
//!
//! Run it with `cargo run --example file`.

mod scratch;

use std::error::Error;
use std::pin::pin;

use overlane_node::futures_util::StreamExt;
use overlane_node::refs::{Answer, Call, Reason, RefState};
use overlane_node::share::{self, Fetch};
use overlane_node::{Coded, Node, blake3};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let folder = scratch::Scratch::new()?;
    let ann = Node::open(folder.path().join("ann")).await?;
    let ben = Node::open(folder.path().join("ben")).await?;

    // The ticket names the file's owner and its address.
    let path = folder.path().join("notes.txt");
    std::fs::write(&path, "to be fetched, not sent\n".repeat(10_000))?;
    let offer = share::share(&ann, &path).await?;
    println!(
        "ann shares {} ({} bytes)",
        offer.about.name, offer.about.size
    );

    let fetch = Fetch::of(&ben, &offer.ticket).await?;
    let (token, hash) = (fetch.token(), fetch.about().hash);
    let mut hasher = blake3::Hasher::new();
    let mut parts = pin!(fetch.parts(0));
    while let Some(part) = parts.next().await {
        hasher.update(&part?.1);
    }
    println!(
        "ben fetched it; the hash matches: {}",
        *hasher.finalize().as_bytes() == hash
    );

    // A call can carry references: ben passes his own service, and ann calls it back.
    let greeter = ann.export(|call: Call| async move {
        match call.refs.into_iter().next() {
            Some(Ok(back)) => match back.send("who are you?", &[]).await {
                Ok(answer) => match answer.await {
                    Ok(reply) => Answer::bytes([b"hello, ", &reply.bytes[..]].concat()),
                    Err(error) => Answer::refuse(&error.to_string()),
                },
                Err(error) => Answer::refuse(&error.to_string()),
            },
            _ => Answer::refuse("the call needs a callback reference"),
        }
    });
    let greeter = greeter.await?;
    let ticket = ann.ticket(greeter.token(b"greeter").await?).await?;
    let name = ben.export(|_: Call| async { Answer::bytes("ben") }).await?;
    let at_ben = ben.redeem(&ticket).await?;
    let reply = at_ben.send("", &[name]).await?.await?;
    println!("ann replies: {}", String::from_utf8_lossy(&reply.bytes));

    // Ann revokes both. Ben is notified without polling.
    let shared = ann.restore(offer.token).await?;
    shared
        .revoke_soft(Reason::FIRST_FREE, "the notes are out of date")
        .await?;
    let file = ben.restore(token).await?;
    if let RefState::Revoked(why) = file.lost().await {
        println!("the file was revoked: {why}");
    }
    greeter
        .revoke_hard(Reason::FIRST_FREE, "ann is asleep")
        .await?;
    at_ben.lost().await;
    if let Err(error) = at_ben.send("", &[]).await?.await {
        println!("calling the greeter fails: {error} ({})", error.code());
    }

    ann.shutdown().await;
    ben.shutdown().await;
    Ok(())
}
