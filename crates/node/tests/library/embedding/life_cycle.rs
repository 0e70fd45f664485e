//! Stopping, restarting and rejoining.

use std::net::TcpListener;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Result;
use futures_util::future::try_join_all;
use overlane_node::delivery::Filter;
use overlane_node::prelude::*;
use overlane_node::testing;
use tokio::sync::{Barrier, Notify};
use tokio::time::{sleep, timeout};

use super::PATIENCE;

#[tokio::test]
async fn a_shutdown_lets_running_handlers_acknowledge_and_answer() -> Result<()> {
    let dir = crate::support::temp_dir()?;
    let server = NodeBuilder::open(dir.path())
        .await?
        .shutdown_grace(PATIENCE)
        .spawn()
        .await?;
    let client = testing::node().await?;
    let to = client
        .join_ticket(&server.invite(Default::default()).await?.to_string())
        .await?;
    for _ in 0..4 {
        client.message(to, "job").await?;
    }
    let started = Arc::new(Barrier::new(9));
    let barrier = Arc::clone(&started);
    let worker = tokio::spawn(Worker::new(server.receiver()).concurrency(8).run(move |_| {
        let barrier = Arc::clone(&barrier);
        async move {
            barrier.wait().await;
            sleep(Duration::from_millis(300)).await;
            Ok("done")
        }
    }));
    let requests = (0..4).map(|_| client.request(to, "job").timeout(PATIENCE).into_future());
    let replies = tokio::spawn(try_join_all(requests));
    started.wait().await;
    let late = server.message_to("self", "not started").await?;
    late.delivered().await?;
    server.shutdown().await;
    worker.await??;
    assert!(
        replies
            .await??
            .iter()
            .all(|reply| reply.text() == Some("done"))
    );

    let server = Node::open(dir.path()).await?;
    let left = server.queue().waiting(Filter::default(), 100).await;
    let left: Vec<_> = left?
        .iter()
        .map(|message| (message.id, message.attempt))
        .collect();
    assert_eq!(left, [(late.id(), 0)]);
    Ok(())
}

#[tokio::test]
async fn a_handler_that_outlasts_the_grace_period_has_not_failed() -> Result<()> {
    let dir = crate::support::temp_dir()?;
    let node = NodeBuilder::open(dir.path())
        .await?
        .shutdown_grace(Duration::from_millis(10))
        .spawn()
        .await?;
    node.message_to("self", "job").await?;
    let started = Arc::new(Notify::new());
    let report = Arc::clone(&started);
    tokio::spawn(Worker::new(node.receiver()).run(move |_| {
        report.notify_one();
        std::future::pending::<Result<(), HandlerError>>()
    }));
    started.notified().await;
    node.shutdown().await;
    let node = Node::open(dir.path()).await?;
    let message = node.receiver().recv().await?;
    assert_eq!((message.attempt, message.failures), (2, 0));
    Ok(())
}

#[tokio::test]
async fn a_handler_can_shut_its_own_node_down() -> Result<()> {
    let node = NodeBuilder::in_memory()?
        .shutdown_grace(Duration::MAX)
        .spawn()
        .await?;
    node.message_to("self", "stop").await?;
    let worker = Worker::new(node.receiver()).run(|_| {
        let node = node.clone();
        async move {
            node.shutdown().await;
            Ok(())
        }
    });
    Ok(timeout(PATIENCE, worker).await??)
}

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl std::io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn a_worker_logs_that_its_node_was_dropped() -> Result<()> {
    let log = Log::default();
    let writer = log.clone();
    // With only one dispatcher, `tracing` disables a log statement that another test's thread reaches first.
    let _second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::default());
    let _logging = tracing::subscriber::set_default(
        tracing_subscriber::fmt()
            .with_writer(move || writer.clone())
            .finish(),
    );
    for shuts_down in [true, false] {
        let node = testing::node().await?;
        let worker = Worker::new(node.receiver()).run(|_| async { Ok(()) });
        if shuts_down {
            node.shutdown().await;
        }
        drop(node);
        worker.await?;
        let text = String::from_utf8(log.0.lock().unwrap().clone())?;
        assert_eq!(
            text.contains("the last handle to its node was dropped"),
            !shuts_down,
            "{text}"
        );
    }
    Ok(())
}

#[tokio::test]
async fn a_home_opens_again_right_after_its_node_is_dropped() -> Result<()> {
    let dir = crate::support::temp_dir()?;
    let node = Node::open(dir.path()).await?;
    assert_eq!(
        Node::open(dir.path()).await.expect_err("it runs").code(),
        "home/in_use"
    );
    let did = node.did();
    drop(node);
    assert_eq!(Node::open(dir.path().join(".")).await?.did(), did);
    Ok(())
}

#[tokio::test]
async fn a_home_moves_to_another_port_only_if_it_must() -> Result<()> {
    let dir = crate::support::temp_dir()?;
    let address = async || -> Result<String> {
        let node = Node::open(dir.path()).await?;
        node.shutdown().await;
        Ok(node.url().expect("a URL").replace("http://", ""))
    };
    let first = address().await?;
    assert_eq!(address().await?, first);
    let taken = TcpListener::bind(&first)?;
    assert!(taken.local_addr()?.port() < 32_768, "an ephemeral port");
    let second = address().await?;
    assert_ne!(second, first);
    assert_eq!(address().await?, second);
    std::fs::write(dir.path().join("last-port"), b"\xff")?;
    address().await.map(drop)
}

#[tokio::test]
#[ignore = "slow"]
async fn a_private_overlay_survives_restarts_in_any_order() -> Result<()> {
    let dir = crate::support::temp_dir()?;
    let open_hub = async || {
        NodeBuilder::open(dir.path().join("hub"))
            .await?
            .private()
            .name("hub")
            .spawn()
            .await
    };
    let (hub, guest) = (
        open_hub().await?,
        Node::open(dir.path().join("guest")).await?,
    );
    let invitation = hub
        .invite(InviteOptions::default().uses(2).name("guest"))
        .await?;
    guest.join_ticket(&invitation.to_string()).await?;
    guest.shutdown().await;
    hub.shutdown().await;

    let stranger = testing::node().await?;
    assert!(
        stranger.join_ticket(&invitation.to_string()).await.is_err(),
        "a first join needs the inviter"
    );
    let guest = Node::open(dir.path().join("guest")).await?;
    assert_eq!(guest.peers().len(), 1);
    guest.join_ticket(&invitation.to_string()).await?;
    assert_eq!(guest.peers().len(), 1);
    let sent = guest.message_to("hub", "hello").await?;
    let hub = open_hub().await?;
    timeout(PATIENCE, sent.delivered()).await??;

    hub.members().remove(guest.did()).await?;
    while !guest.links().is_empty() {
        sleep(Duration::from_millis(10)).await;
    }
    assert!(
        guest.join_ticket(&invitation.to_string()).await.is_err(),
        "a refusal is no outage"
    );
    Ok(())
}

#[tokio::test]
async fn an_open_ticket_is_checked_and_can_be_repeated() -> Result<()> {
    let ann = crate::support::open_in_memory().spawn().await?;
    let ben = crate::support::open_in_memory().name("ben").spawn().await?;
    let ticket = ben.own_ticket()?;
    let refusal = async |node: &Node, ticket: &str| {
        node.join_ticket(ticket).await.expect_err("refused").code()
    };
    assert_eq!(refusal(&ben, &ticket).await, "ticket/own");
    assert_eq!(
        refusal(&ann, &ticket[..ticket.len() / 2]).await,
        "ticket/malformed"
    );
    for _ in 0..2 {
        assert_eq!(ann.join_ticket(&format!(" {ticket}\n")).await?, ben.did());
        ann.message_to("ben", "hello").await?.delivered().await?;
    }
    ben.shutdown().await;
    assert_eq!(ann.join_ticket(&ticket).await?, ben.did());
    Ok(())
}
