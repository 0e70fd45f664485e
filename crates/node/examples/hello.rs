//! Two nodes exchange a message over WebRTC, and a retry does not duplicate it.
//!
//! Run it with `cargo run --example hello`. It needs only `overlane-node` and `tokio`.

use std::error::Error;

use overlane_node::Node;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let dir = std::env::temp_dir().join(format!("overlane-hello-{}", std::process::id()));
    let alice = Node::open(dir.join("alice")).await?;
    let bob = Node::open(dir.join("bob")).await?;

    let ticket = bob.invite(Default::default()).await?;
    let peer = alice.join_ticket(&ticket.to_string()).await?;
    println!("alice {} is linked to bob {peer}", alice.did());

    // This returns once the message is in alice's outbox, on disk.
    let sent = alice.message(peer, "hello, bob").key("greeting").await?;
    println!("message {} is {}", sent.id(), sent.finished().await?.state);

    // The message stays in bob's queue until he acknowledges it.
    let mut receiver = bob.receiver();
    let message = receiver.recv().await?;
    println!("bob received {:?}", message.text().unwrap_or_default());
    message.ack().await?;

    // A retry with the same key sends nothing.
    let retry = alice.message(peer, "hello, bob").key("greeting").await?;
    assert!(retry.is_duplicate());
    println!("a retry returns the same message, {}", retry.id());

    alice.shutdown().await;
    bob.shutdown().await;
    Ok(std::fs::remove_dir_all(dir)?)
}
