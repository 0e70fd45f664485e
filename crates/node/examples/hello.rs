//! Two nodes exchange a message over WebRTC, and the receiver rejects a duplicate.
//!
//! Run it with `cargo run --example hello`. It needs only `overlane-node` and `tokio`.

use std::error::Error;

use overlane_node::{Coded, Event, Message, Namespace, Node};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let dir = std::env::temp_dir().join(format!("overlane-hello-{}", std::process::id()));
    let alice = Node::open(dir.join("alice")).await?;
    let bob = Node::open(dir.join("bob")).await?;

    let peer = alice
        .connect(bob.url().ok_or("bob is not listening")?)
        .await?;
    println!("alice {} is linked to bob {peer}", alice.did());

    let hello = Message::Application {
        namespace: Namespace::new("hello")?,
        body: b"hello, bob",
    };
    let sent = alice.send(bob.did(), hello).await?;
    println!("alice signed sequence {} of {}", sent.sequence, sent.stream);
    let delivery = bob.messages().next().await.ok_or("bob has shut down")?;
    let text = String::from_utf8_lossy(delivery.item().message().body());
    println!("bob admitted it as {}: {text:?}", delivery.verdict().name());

    // Send the same signed bytes again.
    let mut events = bob.events();
    alice.offer_again(sent.signed).await?;
    loop {
        if let Event::Refused { refusal, .. } = events.recv().await? {
            println!("bob rejected the duplicate: {refusal} ({})", refusal.code());
            break;
        }
    }

    alice.shutdown().await;
    bob.shutdown().await;
    Ok(std::fs::remove_dir_all(dir)?)
}
