//! Sends heartbeats without a disk write for each, by letting the application handle replays.
//!
//! With `delegate_replay`, the application promises to ignore duplicates in a namespace. Heartbeats
//! are numbered, so any that is not newer than the last can be dropped. In return, the recipient does
//! not sync to disk for messages that arrive over a direct link.
//!
//! Run it with `cargo run --example presence`.

mod scratch;

use std::collections::BTreeMap;
use std::error::Error;
use std::path::PathBuf;

use overlane_node::{Did, Message, Namespace, Node, NodeBuilder, Sealing};

const PRESENCE: &str = "presence";
const BEATS: u64 = 100;

/// The latest heartbeat number of each node.
#[derive(Default)]
struct Present(BTreeMap<Did, u64>);

impl Present {
    /// Records a heartbeat; returns `false` for a duplicate or an old one.
    fn beat(&mut self, of: Did, number: u64) -> bool {
        let known = self.0.entry(of).or_default();
        let is_new = number > *known;
        *known = number.max(*known);
        is_new
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let folder = scratch::Scratch::new()?;
    let desk = node(folder.path().join("desk")).await?;
    let phone = node(folder.path().join("phone")).await?;
    phone
        .connect(desk.url().ok_or("the desk is not listening")?)
        .await?;

    let mut present = Present::default();
    for number in 1..=BEATS {
        // Send each heartbeat twice, as an application's retry might.
        for _ in 0..2 {
            let body = number.to_be_bytes();
            let namespace = Namespace::new(PRESENCE)?;
            phone
                .send_as(
                    desk.did(),
                    Message::Application {
                        namespace,
                        body: &body,
                    },
                    // Encryption would hide the namespace from replay protection.
                    Sealing::Plain,
                )
                .await?;
        }
    }
    let mut acted_on = 0;
    for _ in 0..2 * BEATS {
        let beat = desk
            .messages()
            .next()
            .await
            .ok_or("the desk has shut down")?;
        let number = u64::from_be_bytes(beat.item().message().body().try_into()?);
        if present.beat(beat.item().stream().origin, number) {
            acted_on += 1;
        }
    }
    let replay = desk.status().await?.replay;
    println!(
        "received {} heartbeats: {acted_on} were new, and {} needed no disk write",
        2 * BEATS,
        replay.link_local
    );
    if acted_on != BEATS {
        return Err("a heartbeat was processed twice or lost".into());
    }
    phone.shutdown().await;
    desk.shutdown().await;
    Ok(())
}

/// Opens a node that leaves replay protection for heartbeats to the application.
async fn node(folder: PathBuf) -> Result<Node, Box<dyn Error>> {
    let builder = NodeBuilder::open(folder).await?;
    let builder = builder.delegate_replay(Namespace::new(PRESENCE)?);
    Ok(builder.spawn().await?)
}
