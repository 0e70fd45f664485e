//! Creates a group, lets an offline member catch up, and removes another member.
//!
//! Ann owns the group, and Ben and Eve join with tickets. All three nodes run in one process.
//!
//! Run it with `cargo run --example group`.

mod scratch;

use std::error::Error;

use overlane_node::Node;
use overlane_node::groups::Follow;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let folder = scratch::Scratch::new()?;
    let (ann_home, ben_home, eve_home) = (
        folder.path().join("ann"),
        folder.path().join("ben"),
        folder.path().join("eve"),
    );
    let ann = Node::open(&ann_home).await?;
    let ben = Node::open(&ben_home).await?;
    let eve = Node::open(&eve_home).await?;
    for member in [&ben, &eve] {
        let ticket = ann.invite(Default::default()).await?;
        member.join_ticket(&ticket.to_string()).await?;
    }

    // Ann owns the group and hosts it. Tickets are not secret: only invited accounts can join.
    let hers = ann.create_group("plans", &[]).await?;
    let his = ben
        .join_group(&hers.invite(&ben.account(), false).await?, None)
        .await?;
    let eves = eve
        .join_group(&hers.invite(&eve.account(), false).await?, None)
        .await?;
    let id = his.id();
    hers.post(vec![b"let us meet".to_vec()]).await?;
    his.post(vec![b"on friday?".to_vec()]).await?;
    println!(
        "eve reads: {}",
        texts(&mut eves.follow(0), 2).await?.join(", ")
    );

    // Ben misses a thousand posts while offline, and catches up when he reconnects.
    ben.shutdown().await;
    drop((ben, his));
    let bodies = (0..1_000).map(|number| format!("note {number}").into_bytes());
    hers.post(bodies.collect()).await?;
    let ben = Node::open(&ben_home).await?;
    let his = ben.group(id);
    let behind = texts(&mut his.follow(3), 1_000).await?;
    println!(
        "ben caught up on {} posts, from {:?} to {:?}",
        behind.len(),
        behind.first(),
        behind.last()
    );
    let plan = his.plan(None).await?;
    println!("he is now missing {} of {} posts", plan.receive, plan.there);

    // Removing eve changes the group key, and hosts stop serving her.
    let view = hers.remove(eve.did()).await?;
    hers.post(vec![b"a surprise for eve".to_vec()]).await?;
    println!(
        "ben reads: {:?} (epoch {})",
        texts(&mut his.follow(1_003), 1).await?,
        view.epoch
    );
    let refused = eves.sync(None).await;
    println!(
        "eve's sync is refused: {}",
        match refused {
            Ok((_, report)) => format!("{:?}", report.end),
            Err(error) => error.to_string(),
        }
    );

    for node in [&ann, &ben, &eve] {
        node.shutdown().await;
    }
    Ok(())
}

/// The next posts of a group, as text.
async fn texts(follow: &mut Follow, count: usize) -> Result<Vec<String>, Box<dyn Error>> {
    let mut texts = Vec::new();
    for _ in 0..count {
        let post = follow.next().await?;
        let body = post.body.ok_or("the post's key is missing")?;
        texts.push(String::from_utf8(body)?);
    }
    Ok(texts)
}
