//! Delivers an encrypted message although its sender and its recipient are not online at the same time.
//!
//! Ann sends, Cem is offline, and Ben's node holds the mail. Sending and receiving use the ordinary calls.
//!
//! Run it with `cargo run --example mailbox`.

mod scratch;

use std::error::Error;
use std::time::Duration;

use overlane_node::Node;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let folder = scratch::Scratch::new()?;
    let home = |name: &str| folder.path().join(name);
    let ann = Node::open(home("ann")).await?;
    let ben = Node::open(home("ben")).await?;
    let cem = Node::open(home("cem")).await?;
    for member in [&cem, &ann] {
        let ticket = ben.invite(Default::default()).await?;
        member.join_ticket(&ticket.to_string()).await?;
    }

    // The first message finds cem online, and ann learns cem's encryption key.
    let recipient = cem.did();
    let sent = ann.message(recipient, "are you there?").await?;
    sent.delivered().await?;
    read(&cem).await?;
    cem.shutdown().await;

    // Ann stays online until ben has a copy, which he cannot decrypt.
    ann.message(recipient, "welcome back").await?;
    loop {
        let inboxes = ben.mailbox().status().await?.holdings.inboxes;
        if inboxes.get(&recipient).is_some_and(|mails| *mails > 0) {
            break;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    println!("ben holds a message for cem, and ann goes offline");
    ann.shutdown().await;

    // After a restart, cem links to ben again and fetches the mail.
    let cem = Node::open(home("cem")).await?;
    read(&cem).await?;
    cem.shutdown().await;
    ben.shutdown().await;
    Ok(())
}

async fn read(cem: &Node) -> Result<(), Box<dyn Error>> {
    let message = cem.receiver().recv().await?;
    println!("cem received: {}", message.text().unwrap_or_default());
    Ok(message.ack().await?)
}
