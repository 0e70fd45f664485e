//! Methods that block their thread.

use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use anyhow::{Context, Result};
use futures_util::future::try_join_all;
use overlane_node::objects::{Object, Remote};
use overlane_node::{Node, NodeBuilder, testing};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::{block_in_place, yield_now};
use tokio::time::timeout;

/// Only a failing test waits this long.
const PATIENCE: Duration = Duration::from_secs(30);

/// Each running method reports a sender, and goes on until the test drops that.
type Starts = UnboundedReceiver<mpsc::Sender<()>>;

fn block(started: &UnboundedSender<mpsc::Sender<()>>) {
    let (release, released) = mpsc::channel();
    started.send(release).unwrap();
    let _ = released.recv();
}

async fn export(node: &Node) -> Result<(Remote, Starts)> {
    let (started, starts) = unbounded_channel();
    let object = Object::new(started)
        .method("in_place", async |started, ()| {
            block_in_place(|| block(&started));
            Ok(())
        })
        .method("plain", async |started, ()| {
            block(&started);
            Ok(())
        })
        .method("later", async |started, ()| {
            yield_now().await;
            block_in_place(|| block(&started));
            Ok(())
        })
        .method("status", async |_, ()| {
            yield_now().await;
            Ok(())
        });
    Ok((node.objects().export(object).await?, starts))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn law_a_blocking_method_holds_up_no_other_call() -> Result<()> {
    let node = testing::node().await?;
    let (remote, mut starts) = export(&node).await?;
    let call = |method| remote.call::<()>(method, ()).into_future();
    for method in ["in_place", "plain", "later"] {
        let blocked = tokio::spawn(try_join_all([call(method), call(method)]));
        let mut running = Vec::new();
        for _ in 0..2 {
            running.push(timeout(PATIENCE, starts.recv()).await.context(method)?);
        }
        timeout(PATIENCE, call("status")).await.context(method)??;
        drop(running);
        blocked.await??;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn law_the_calls_around_a_blocking_one_start_in_order() -> Result<()> {
    const CALLS: u32 = 600;
    let node = testing::node().await?;
    let order = Arc::new(Mutex::new(Vec::new()));
    let object = Object::new(order.clone()).method("append", async |order, number: u32| {
        order.lock().unwrap().push(number);
        if number % 200 == 7 {
            block_in_place(|| std::thread::sleep(Duration::from_millis(300)));
        }
        yield_now().await;
        Ok(())
    });
    let log = node.objects().export(object).await?;
    try_join_all((0..CALLS).map(|number| log.call::<()>("append", number).into_future())).await?;
    assert_eq!(*order.lock().unwrap(), Vec::from_iter(0..CALLS));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn law_a_stop_cancels_the_calls_beside_a_blocking_one() -> Result<()> {
    let builder = NodeBuilder::in_memory()?.shutdown_grace(Duration::ZERO);
    let node = builder.spawn().await?;
    let (started, mut starts) = unbounded_channel();
    let (waiting, mut waits) = unbounded_channel();
    let object = Object::new((started, waiting))
        .method("block", async |(started, _), ()| {
            block_in_place(|| block(&started));
            Ok(())
        })
        .method("wait", async |(_, waiting), ()| {
            let (_running, cancelled) = tokio::sync::oneshot::channel::<()>();
            waiting.send(cancelled)?;
            Ok(std::future::pending::<u8>().await)
        });
    let remote = node.objects().export(object).await?;
    remote.notify("block", ()).await?;
    remote.notify("wait", ()).await?;
    let release = starts.recv().await;
    let cancelled = timeout(PATIENCE, waits.recv()).await?.context("a start")?;
    timeout(PATIENCE, node.shutdown()).await?;
    assert!(timeout(PATIENCE, cancelled).await?.is_err());
    drop(release);
    // The channel closes with the object's state.
    assert!(timeout(PATIENCE, starts.recv()).await?.is_none());
    Ok(())
}
