//! Shares a file and a service by reference, then revokes the file.
//!
//! Ann and Ben are two nodes in one process, linked over WebRTC, each with its own stores.
//!
//! Run it with `cargo run --example file`. With a directory as its argument, it keeps the homes there, and the
//! service has the same ticket in every run.

mod scratch;

use std::error::Error;
use std::path::PathBuf;

use overlane_node::Node;
use overlane_node::objects::{Object, Remote};
use overlane_node::refs::{Reason, RefState};
use overlane_node::share::{self, Fetch};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let scratch = scratch::Scratch::new()?;
    let given = std::env::args_os().nth(1).map(PathBuf::from);
    let folder = given.as_deref().unwrap_or(scratch.path());
    let ann = Node::open(folder.join("ann")).await?;
    let ben = Node::open(folder.join("ben")).await?;

    // The ticket names the file's owner and its address.
    let path = folder.join("notes.txt");
    std::fs::write(&path, "to be fetched, not sent\n".repeat(10_000))?;
    let offer = share::share(&ann, &path).await?;
    println!(
        "ann shares {} ({} bytes)",
        offer.about.name, offer.about.size
    );

    let fetch = Fetch::of(&ben, &offer.ticket).await?;
    let token = fetch.token();
    let copy = scratch.path().join("copy.txt");
    fetch.save(&copy).await?;
    println!("ben saved {} verified bytes", copy.metadata()?.len());

    // A call can carry references: ben passes his own service, and ann calls it back.
    let greeter = Object::new(()).method("greet", async |(), caller: Remote| {
        let name: String = caller.call("name", ()).await?;
        Ok(format!("hello, {name}"))
    });
    let ticket = ann.objects().publish("greeter", greeter).await?;
    let own = Object::new(()).method("name", async |(), ()| Ok("ben"));
    let own = ben.objects().export(own).await?;
    let greeter = ben.objects().redeem(&ticket).await?;
    println!(
        "ann replies: {}",
        greeter.call::<String>("greet", own).await?
    );

    // Ann revokes the file. Ben is notified without polling.
    let shared = ann.refs().restore(offer.token).await?;
    shared
        .revoke_soft(Reason::FIRST_FREE, "the notes are out of date")
        .await?;
    let file = ben.refs().restore(token).await?;
    if let RefState::Revoked(why) = file.lost().await {
        println!("the file was revoked: {why}");
    }
    ann.refs().forget(offer.token).await?;
    ben.refs().forget(token).await?;

    ann.shutdown().await;
    ben.shutdown().await;
    Ok(())
}
