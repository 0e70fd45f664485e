//! Stores an encrypted message for an offline node, which collects it exactly once when it returns.
//!
//! Ann sends, Cem is offline, and Ann's and Ben's nodes hold the mail. All three run in one process.
//!
//! Run it with `cargo run --example mailbox`.

mod scratch;

use std::error::Error;

use overlane_node::inbox::{Arrived, InboxError, MailEvent};
use overlane_node::{Did, Event, Message, Namespace, Node};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let folder = scratch::Scratch::new()?;
    let home = |name: &str| folder.path().join(name);
    let ann = Node::open(home("ann")).await?;
    let ben = Node::open(home("ben")).await?;
    let cem = Node::open(home("cem")).await?;
    let bens = ben.url().ok_or("ben is not listening")?;
    ann.connect(bens).await?;
    cem.connect(bens).await?;
    cem.connect(ann.url().ok_or("ann is not listening")?)
        .await?;
    // The dialled node may see the link a moment after `connect` has returned.
    ann.linked(cem.did()).await;

    // The first message is delivered directly, and ann learns cem's encryption key.
    let recipient = cem.did();
    println!(
        "while cem is online:  {}",
        put(&ann, &cem, "are you there?").await?
    );
    cem.shutdown().await;
    drop(cem);
    println!(
        "while cem is offline: {}",
        write(&ann, recipient, "read this when you are back").await?
    );

    // After a restart, cem collects mail from its successors in the ring.
    let cem = Node::open(home("cem")).await?;
    let mut events = cem.events();
    cem.connect(bens).await?;
    let digest = loop {
        if let Event::Mail(MailEvent::Waits { digest, .. }) = events.recv().await? {
            break digest;
        }
    };
    // Once taken, the message is never delivered again, even after a crash.
    let mail = cem.take_mail(Some(digest)).await?;
    let data = cem.open_mail(&mail)?;
    println!(
        "cem received: {}",
        String::from_utf8_lossy(data.message().body())
    );
    match cem.take_mail(None).await {
        Err(InboxError::Empty) => println!("the inbox is now empty"),
        other => return Err(format!("{other:?}").into()),
    }
    for node in [ann, ben, cem] {
        node.shutdown().await;
    }
    Ok(())
}

/// Sends a message while the recipient reads it.
async fn put(from: &Node, to: &Node, text: &str) -> Result<String, Box<dyn Error>> {
    let messages = to.messages();
    let (result, _) = tokio::join!(write(from, to.did(), text), messages.next());
    result
}

/// Sends a message, and reports whether it was delivered or held.
async fn write(from: &Node, to: Did, text: &str) -> Result<String, Box<dyn Error>> {
    let message = Message::Application {
        namespace: Namespace::new("letter")?,
        body: text.as_bytes(),
    };
    Ok(match from.send_or_hold(to, message).await?.arrived? {
        Arrived::Delivered => "delivered".to_owned(),
        Arrived::Held(proofs) => format!("held, with receipts from {} nodes", proofs.len()),
    })
}
