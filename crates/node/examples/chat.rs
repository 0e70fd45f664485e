//! A chat room that forwards each guest's message to all guests.
//!
//! The handler replies with [`Node::post`], which never blocks, so a slow guest cannot delay the others.
//!
//! Run it with `cargo run --example chat`.

mod scratch;

use std::collections::BTreeSet;
use std::error::Error;
use std::sync::{Arc, Mutex, PoisonError};

use overlane_node::{Did, Message, Namespace, Node};

const CHAT: &str = "chat";

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let folder = scratch::Scratch::new()?;
    let room = Node::open(folder.path().join("room")).await?;
    let url = room.url().ok_or("the room is not listening")?.to_owned();
    tokio::spawn(host(room.clone()));

    let mut guests = Vec::new();
    for name in ["ann", "ben", "cem"] {
        let guest = Node::open(folder.path().join(name)).await?;
        guest.connect(&url).await?;
        say(&guest, room.did(), &format!("{name} is here")).await?;
        // The room echoes the greeting to the newcomer too, which confirms the join.
        hear(&guest).await?;
        guests.push((name, guest));
    }
    for (name, guest) in &guests {
        say(guest, room.did(), &format!("{name} says hello")).await?;
    }
    for (name, guest) in &guests {
        let mut heard = BTreeSet::new();
        while !guests
            .iter()
            .all(|(other, _)| heard.contains(&format!("{other} says hello")))
        {
            heard.insert(hear(guest).await?);
        }
        println!("{name} received {} lines", heard.len());
    }
    for (_, guest) in guests {
        guest.shutdown().await;
    }
    room.shutdown().await;
    Ok(())
}

/// Forwards each message to every known guest.
async fn host(room: Node) {
    let guests: Arc<Mutex<BTreeSet<Did>>> = Arc::default();
    let serve = |delivery: overlane_node::Delivery| {
        let (room, guests) = (room.clone(), Arc::clone(&guests));
        async move {
            let payload = delivery.item();
            let present = {
                let mut guests = guests.lock().unwrap_or_else(PoisonError::into_inner);
                guests.insert(payload.stream().origin);
                guests.clone()
            };
            for guest in present {
                let line = message(payload.message().body());
                // This fails if the guest is not reading: it misses the line instead of blocking the room.
                if let Ok(Err(refused)) = line.map(|line| room.post(guest, line).map(drop)) {
                    println!("{guest} missed a line: {refused}");
                }
            }
        }
    };
    room.messages().serve(serve).await;
}

async fn say(guest: &Node, room: Did, line: &str) -> Result<(), Box<dyn Error>> {
    guest.send(room, message(line.as_bytes())?).await?;
    Ok(())
}

async fn hear(guest: &Node) -> Result<String, Box<dyn Error>> {
    let heard = guest
        .messages()
        .next()
        .await
        .ok_or("the node has shut down")?;
    Ok(String::from_utf8_lossy(heard.item().message().body()).into_owned())
}

fn message(body: &[u8]) -> Result<Message<'_>, Box<dyn Error>> {
    let namespace = Namespace::new(CHAT)?;
    Ok(Message::Application { namespace, body })
}
