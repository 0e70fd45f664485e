//! One node serves requests, and another calls it by name.
//!
//! Run it with `cargo run --example shout`. It needs only `overlane-node` and `tokio`.

use std::error::Error;

use overlane_node::prelude::*;

#[tokio::main]
pub(crate) async fn main() -> Result<(), Box<dyn Error>> {
    let dir = std::env::temp_dir().join(format!("overlane-shout-{}", std::process::id()));
    let ann = Node::open(dir.join("ann")).await?;
    let ben = Node::open(dir.join("ben")).await?;
    ann.join_ticket(&ben.invite(Default::default()).await?.to_string())
        .await?;
    ann.contacts().add("ben", ben.did()).await?;
    let worker = Worker::new(ben.receiver().namespace("shout"));
    let mark = String::from("!"); // any state, such as a database pool
    tokio::spawn(worker.run(move |request| {
        let mark = mark.clone();
        async move { Ok(request.text().ok_or("not text")?.to_uppercase() + &mark) }
    }));
    let reply = ann.request("ben", "hello").namespace("shout").await?;
    assert_eq!(reply.text(), Some("HELLO!"));
    println!("ben answered {}", reply.text().unwrap_or_default());

    ann.shutdown().await;
    ben.shutdown().await;
    Ok(std::fs::remove_dir_all(dir)?)
}
