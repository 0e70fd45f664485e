//! Every public wait ends with its node, and a group's readers end when it is left.

use std::net::TcpListener;
use std::time::Duration;

use anyhow::{Context, Result};
use futures_util::FutureExt;
use futures_util::future::{LocalBoxFuture, select_all};
use overlane_node::delivery::{Audience, NewMessage, Until};
use overlane_node::groups::{Group, GroupCursor, GroupsError, Start};
use overlane_node::objects::Object;
use overlane_node::prelude::*;
use overlane_node::refs::RefState;
use overlane_node::share::{Fetch, share};
use overlane_node::testing;
use overlane_node::testing::linked;
use tokio::time::timeout;

use super::{NOBODY, PATIENCE};

/// Much longer than the test's patience.
const HOUR: Duration = Duration::from_secs(3_600);

/// Time for the waits to reach the node.
const MOMENT: Duration = Duration::from_millis(200);

/// Each wait with its source text.
macro_rules! waits {
    ($($wait:expr),* $(,)?) => {
        vec![$((stringify!($wait), async { _ = $wait.await }.boxed_local())),*]
    };
}

type Waits<'a> = Vec<(&'static str, LocalBoxFuture<'a, ()>)>;

#[tokio::test]
async fn every_public_wait_ends_with_its_node() -> Result<()> {
    let [node, owner, gone] = linked(["node", "owner", "gone"]).await?;
    let hanging = || {
        Object::new(()).method(
            "hang",
            async |(), ()| Ok(std::future::pending::<u8>().await),
        )
    };
    let ticket = owner.objects().publish("hanging", hanging()).await?;
    let remote = node.objects().redeem(&ticket).await?;
    let promise = remote.pipeline("hang", ()).await?;
    let exported = node.objects().export(hanging()).await?;
    tokio::spawn(Worker::new(owner.receiver()).run(|_| std::future::pending::<Result<(), _>>()));

    let dir = crate::support::temp_dir()?;
    let path = dir.path().join("file");
    std::fs::write(&path, "content")?;
    let download = Fetch::of(&node, &share(&gone, &path).await?.ticket).await?;
    let unopened = share(&gone, &path).await?.ticket;
    gone.shutdown().await;

    let group = node.create_group("chat", &[]).await?;
    let subscription = group.subscribe("view", Start::Now).await?;
    let outbox = node.outbox();
    let sent = node.message(NOBODY, "waits").await?;
    let many = outbox
        .send_many(Audience::new("all", vec![NOBODY]), NewMessage::new("waits"))
        .await?;
    let silent = TcpListener::bind("127.0.0.1:0")?;
    let silent_url = format!("http://{}", silent.local_addr()?);

    let all = || -> Waits<'_> {
        waits![
            node.ended(),
            node.linked(NOBODY),
            node.connect(&silent_url),
            node.receiver().recv(),
            node.messages().next(),
            node.request(owner.did(), "hang").timeout(HOUR),
            Worker::new(node.receiver()).run(async |_| Ok(())),
            sent.delivered(),
            sent.finished(),
            outbox.flush(HOUR),
            outbox.fanout(many.id).status(Until::Final),
            node.watch_links().wait_for(|_| false),
            node.watch_health().wait_for(|_| false),
            node.watch_waiting().wait_for(|_| false),
            closed(node.events()),
            closed(node.inspect().group_events()),
            group.follow(0).next(),
            group.read_after(GroupCursor::default(), 1, HOUR),
            subscription.receiver().recv(),
            async { node.live("pose").listen()?.recv().await },
            async { group.live("pose").listen()?.recv().await },
            changes(&group),
            exported.call::<u8>("hang", ()),
            remote.call::<u8>("hang", ()).timeout(HOUR),
            remote.lost(),
            promise.resolved(),
            promise.lost(),
            exported.released(),
            Fetch::when_online(&node, &unopened, HOUR),
        ]
    };
    let mut running = all();
    running.extend(waits![futures_util::StreamExt::count(download.parts(0))]);
    let first = timeout(MOMENT, select_all(running.iter_mut().map(|(_, wait)| wait))).await;
    let early = first.ok().map(|((), index, _)| index);
    assert_eq!(early.map(|index| running[index].0), None, "it did not wait");

    // None of them is polled meanwhile, as after another branch of a `select!`.
    timeout(PATIENCE, node.shutdown())
        .await
        .context("shutdown")?;
    // A wait that begins after the end returns too.
    for (name, wait) in running.into_iter().chain(all()) {
        timeout(PATIENCE, wait).await.context(name)?;
    }
    assert!(matches!(remote.lost().await, RefState::Broken(_)));
    Ok(())
}

async fn changes(group: &Group) -> Result<()> {
    let mut presence = group.presence()?;
    loop {
        presence.next().await?;
    }
}

async fn closed<T: Clone>(mut events: tokio::sync::broadcast::Receiver<T>) {
    while events.recv().await.is_ok() {}
}

#[tokio::test]
async fn the_readers_of_a_group_end_when_it_is_left() -> Result<()> {
    let node = testing::node().await?;
    let group = node.create_group("chat", &[]).await?;
    let mut posts = group.follow(0);
    let mut readers = Box::pin(async {
        tokio::join!(
            posts.next(),
            group.read_after(GroupCursor::default(), 1, HOUR)
        )
    });
    assert!(timeout(MOMENT, &mut readers).await.is_err());
    group.clone().leave().await?;
    let (followed, read) = timeout(PATIENCE, readers).await?;
    let gone = Some(GroupsError::NotKnown { group: group.id() });
    assert_eq!(followed.err(), gone);
    assert_eq!(read.err(), gone);
    Ok(())
}
