//! A chat room that forwards each guest's message to all guests.
//!
//! Each copy waits in the room's outbox, so a slow or offline guest gets it later and does not delay the others.
//!
//! Run it with `cargo run --example chat`.

mod scratch;

use std::error::Error;

use overlane_node::prelude::*;

const CHAT: &str = "chat";

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let folder = scratch::Scratch::new()?;
    let room = Node::open(folder.path().join("room")).await?;
    let mut guests = Vec::new();
    for name in ["ann", "ben", "cem"] {
        let guest = Node::open(folder.path().join(name)).await?;
        let ticket = room.invite(Default::default()).await?;
        guest.join_ticket(&ticket.to_string()).await?;
        guests.push((name, guest));
    }

    let audience: Vec<Did> = guests.iter().map(|(_, guest)| guest.did()).collect();
    let sender = room.clone();
    let worker = Worker::new(room.receiver().namespace(CHAT));
    tokio::spawn(worker.run(move |line| forward(sender.clone(), audience.clone(), line)));

    for (name, guest) in &guests {
        let line = format!("{name} says hello");
        guest.message(room.did(), line).namespace(CHAT).await?;
    }
    for (name, guest) in &guests {
        let mut receiver = guest.receiver().namespace(CHAT);
        for _ in 0..guests.len() {
            let line = receiver.recv().await?;
            println!("{name} reads: {}", line.text().unwrap_or_default());
            line.ack().await?;
        }
    }
    for (_, guest) in guests {
        guest.shutdown().await;
    }
    room.shutdown().await;
    Ok(())
}

/// Sends a line to every guest. After an error or a crash this runs again, and the key prevents duplicates.
async fn forward(room: Node, guests: Vec<Did>, line: QueuedMessage) -> Result<(), HandlerError> {
    for guest in guests {
        let copy = room.message(guest, line.body.clone()).namespace(CHAT);
        copy.key(line.id.to_string()).await?;
    }
    Ok(())
}
