//! Calls straight after a start and straight before a stop. The conformance suite repeats the common ones over a slow line.

use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use futures_util::FutureExt;
use futures_util::future::try_join_all;
use overlane_node::delivery::{NewMessage, SendState, Until};
use overlane_node::groups::Start;
use overlane_node::membership::new_recovery_key;
use overlane_node::prelude::*;
use overlane_runtime::home::{Home, Leftovers};
use tokio::io::copy_bidirectional;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::PATIENCE;
use crate::support::temp_dir;

/// Far longer than a call that does not wait, and shorter than the wait for a silent server.
const DIAL_DELAY: Duration = Duration::from_millis(500);

async fn open_hub(dir: &Path) -> Result<Node> {
    let builder = NodeBuilder::open(dir.join("hub")).await?;
    Ok(builder.private().name("hub").spawn().await?)
}

async fn join(hub: &Node, dir: &Path, name: &str) -> Result<Node> {
    let node = Node::open(dir.join(name)).await?;
    let invitation = hub.invite(InviteOptions::default().name(name)).await?;
    node.join_ticket(&invitation.to_string()).await?;
    Ok(node)
}

/// Joins through a proxy that delays each connection, so that after a start no news arrives before the first call.
async fn join_from_afar(hub: &Node, dir: &Path, name: &str) -> Result<Node> {
    let proxy = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let options = InviteOptions::default().url(format!("http://{}", proxy.local_addr()?));
    let server = hub.url().context("no URL")?.replace("http://", "");
    tokio::spawn(async move {
        while let Ok((mut client, _)) = proxy.accept().await {
            let server = server.clone();
            tokio::spawn(async move {
                sleep(DIAL_DELAY).await;
                copy_bidirectional(&mut client, &mut TcpStream::connect(server).await?).await
            });
        }
    });
    let node = Node::open(dir.join(name)).await?;
    node.join_ticket(&hub.invite(options).await?.to_string())
        .await?;
    Ok(node)
}

#[tokio::test]
async fn sends_keep_their_order_while_a_name_is_awaited() -> Result<()> {
    let dir = temp_dir()?;
    let hub = open_hub(dir.path()).await?;
    join(&hub, dir.path(), "ann").await?.shutdown().await;
    let ben = join(&hub, dir.path(), "ben").await?;

    let ann = Node::open(dir.path().join("ann")).await?;
    let mut sends = Vec::from_iter((0..8_u8).map(|number| {
        if number % 2 == 0 {
            ann.message_to("ben", vec![number])
        } else {
            ann.message(ben.did(), vec![number])
        }
        .into_future()
    }));
    // A send whose caller gives up keeps its place too.
    assert!(sends.remove(0).now_or_never().is_none());
    try_join_all(sends).await?;
    ann.shutdown().await;

    let mut receiver = ben.receiver();
    for number in 0..8 {
        let message = timeout(PATIENCE, receiver.recv()).await??;
        assert_eq!(message.body, vec![number]);
        message.ack().await?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "slow"]
async fn a_receiver_that_has_caught_up_has_the_waiting_mail_and_posts() -> Result<()> {
    let dir = temp_dir()?;
    let hub = open_hub(dir.path()).await?;
    let job = join_from_afar(&hub, dir.path(), "job").await?;
    let orders = hub.create_group("orders", &[]).await?;
    let ticket = orders.invite(&job.account(), false).await?;
    let joined = job.join_group(&ticket, None).await?;
    joined.subscribe("billing", Start::Beginning).await?;
    job.shutdown().await;
    let ann = join(&hub, dir.path(), "ann").await?;
    let work = NewMessage::new("work").namespace("jobs");
    ann.outbox().send(job.did(), vec![work.clone()]).await?;
    let last = ann.outbox().send(job.did(), vec![work]).await?[0].id;
    let status = timeout(PATIENCE, ann.outbox().status(last, Until::Settled)).await??;
    assert_eq!(status.state, SendState::Held);
    ann.shutdown().await;

    let job = Node::open(dir.path().join("job")).await?;
    let mut jobs = job.receiver().namespace("jobs");
    assert!(jobs.caught_up().await);
    assert_eq!(jobs.batch(10, false).await?.len(), 2);
    assert_eq!(jobs.caught_up().now_or_never(), Some(true));
    job.shutdown().await;

    orders.post(vec!["order".into(); 3]).await?;
    let job = Node::open(dir.path().join("job")).await?;
    assert_eq!(
        job.subscriptions().get("billing").status().await?.lag(),
        Some(3)
    );
    job.shutdown().await;

    hub.shutdown().await;
    let job = Node::open(dir.path().join("job")).await?;
    assert!(!job.receiver().caught_up().await, "the dial is refused");
    Ok(())
}

#[tokio::test]
#[ignore = "slow"]
async fn a_narrowed_audience_loses_removed_members_and_gains_nobody() -> Result<()> {
    let dir = temp_dir()?;
    let hub = open_hub(dir.path()).await?;
    let ben = join(&hub, dir.path(), "ben").await?;
    let leaver = join(&hub, dir.path(), "leaver").await?;
    join(&hub, dir.path(), "ann").await?.shutdown().await;
    hub.members().remove(leaver.did()).await?;
    let newcomer = join(&hub, dir.path(), "newcomer").await?;

    let ann = Node::open(dir.path().join("ann")).await?;
    let all = ann.members().everyone()?;
    assert!(
        all.recipients.contains(&leaver.did()),
        "the saved roster is stale"
    );
    let mut narrowed = all.clone();
    narrowed.recipients.retain(|&did| did != hub.did());
    for (audience, mut expected) in [
        (narrowed, vec![ben.did()]),
        (all, vec![hub.did(), ben.did(), newcomer.did()]),
    ] {
        let sent = ann
            .outbox()
            .send_many(audience, NewMessage::new("hello"))
            .await?;
        expected.sort_unstable();
        assert_eq!(
            Vec::from_iter(sent.recipients.iter().map(|status| status.to)),
            expected
        );
    }
    Ok(())
}

#[tokio::test]
#[ignore = "slow"]
async fn an_administrator_acts_on_what_changed_while_it_was_off() -> Result<()> {
    let dir = temp_dir()?;
    let hub = open_hub(dir.path()).await?;
    let mut admins = Vec::new();
    for name in ["ann", "ben", "cat"] {
        let node = join_from_afar(&hub, dir.path(), name).await?;
        node.shutdown().await;
        admins.push(node.did());
    }
    let early = join(&hub, dir.path(), "early").await?;
    let late = join(&hub, dir.path(), "late").await?;
    for admin in admins {
        hub.members().administration().appoint(admin).await?;
    }

    let ann = Node::open(dir.path().join("ann")).await?;
    ann.invite(InviteOptions::default()).await?;
    let ben = Node::open(dir.path().join("ben")).await?;
    ben.members().remove(early.did()).await?;
    let cat = Node::open(dir.path().join("cat")).await?;
    cat.members()
        .administration()
        .remove_keeping_invitation(late.did())
        .await?;
    ben.shutdown().await;
    cat.shutdown().await;
    for removed in [early, late] {
        assert!(hub.members().refuse_removed(removed.did()).is_err());
    }
    Ok(())
}

#[tokio::test]
#[ignore = "slow"]
async fn a_recovery_keeps_the_members_that_joined_while_the_node_was_off() -> Result<()> {
    let dir = temp_dir()?;
    let hub = open_hub(dir.path()).await?;
    let key = new_recovery_key()?;
    let administration = hub.members().administration();
    administration.set_recovery_key(key.anchor()).await?;
    let ann = join_from_afar(&hub, dir.path(), "ann").await?;
    ann.shutdown().await;
    let newcomer = join(&hub, dir.path(), "newcomer").await?;

    let ann = Node::open(dir.path().join("ann")).await?;
    assert_eq!(ann.members().accounts()?, [hub.did()]);
    ann.members().administration().recover(&key).await?;
    assert_eq!(ann.members().accounts()?, [newcomer.did()]);
    Ok(())
}

#[cfg(all(unix, feature = "daemon"))]
#[tokio::test]
#[ignore = "slow"]
async fn a_recovery_reports_the_owner_that_took_over_while_the_node_was_off() -> Result<()> {
    use axum::http::Method;
    use overlane_daemon::api::{Client, ServeApi};
    use serde_json::{Value, json};

    let dir = temp_dir()?;
    let hub = open_hub(dir.path()).await?;
    let key = new_recovery_key()?;
    let administration = hub.members().administration();
    administration.set_recovery_key(key.anchor()).await?;
    let ben = join(&hub, dir.path(), "ben").await?;
    administration.appoint(ben.did()).await?;
    ben.shutdown().await;
    let ben = Node::open(dir.path().join("ben")).await?;
    let ann = join_from_afar(&ben, dir.path(), "ann").await?;
    ann.shutdown().await;
    hub.shutdown().await;
    ben.members().administration().recover(&key).await?;

    let home = dir.path().join("ann");
    let ann = NodeBuilder::open(&home).await?.serve_api().spawn().await?;
    let saved = ann.members().membership().context("no membership")?;
    assert_eq!(saved.owner(), hub.did());
    let report: Value = Client::of(&Home::at(home))
        .call(
            Method::POST,
            "/v1/overlay/recover",
            &json!({"key": key.to_string()}),
        )
        .await?;
    assert_eq!(report["set_aside_mail"]["from"], ben.did().to_string());
    Ok(())
}

#[tokio::test]
#[ignore = "slow"]
async fn a_request_outlasts_one_redial() -> Result<()> {
    let dir = temp_dir()?;
    let hub = open_hub(dir.path()).await?;
    join(&hub, dir.path(), "ann").await?.shutdown().await;
    hub.shutdown().await;

    let ann = Node::open(dir.path().join("ann")).await?;
    assert!(!ann.members().ready().await, "the first dial is refused");
    let reply = ann.request("hub", "ping").timeout(PATIENCE).into_future();
    let hub = open_hub(dir.path()).await?;
    tokio::spawn(Worker::new(hub.receiver()).run(async |request| Ok(request.body)));
    assert_eq!(reply.await?.text(), Some("ping"));
    Ok(())
}

#[tokio::test]
#[ignore = "slow"]
async fn a_silent_server_is_awaited_once_and_the_stop_says_what_is_left() -> Result<()> {
    let dir = temp_dir()?;
    let hub = open_hub(dir.path()).await?;
    let ann = join(&hub, dir.path(), "ann").await?;
    let ticket = hub
        .create_group("log", &[])
        .await?
        .invite(&ann.account(), false)
        .await?;
    ann.join_group(&ticket, None).await?;
    ann.shutdown().await;
    hub.shutdown().await;
    let _never_answers =
        TcpListener::bind(hub.url().context("no URL")?.trim_start_matches("http://"))?;

    let ann = Node::open(dir.path().join("ann")).await?;
    assert_eq!(ann.members().ready().now_or_never(), None);
    let request = ann
        .request("hub", "ping")
        .timeout(Duration::from_millis(100));
    assert_eq!(request.await.unwrap_err().code(), "request/offline");
    ann.message_to("hub", "by the saved name").await?;
    assert_eq!(ann.members().ready().now_or_never(), Some(false));
    ann.group(ticket.group)
        .post(vec!["one".into(), "two".into()])
        .await?;
    ann.shutdown().await;
    let left = Leftovers::read(&Home::at(dir.path().join("ann")));
    assert_eq!(
        (left.messages, left.posts, left.membership),
        (Some(1), Some(2), false)
    );
    assert_eq!(ann.leftovers(), Some(left));
    Ok(())
}

#[tokio::test]
#[ignore = "slow"]
async fn a_host_hands_its_posts_to_its_members() -> Result<()> {
    let dir = temp_dir()?;
    let hub = open_hub(dir.path()).await?;
    let ann = join(&hub, dir.path(), "ann").await?;
    let ticket = ann
        .create_group("log", &[])
        .await?
        .invite(&hub.account(), false)
        .await?;
    let mut posts = hub.join_group(&ticket, None).await?.follow(0);
    ann.shutdown().await;

    let ann = Node::open(dir.path().join("ann")).await?;
    ann.group(ticket.group)
        .post(vec!["reading".into(); 100])
        .await?;
    ann.shutdown().await;
    assert_eq!(
        Leftovers::read(&Home::at(dir.path().join("ann"))),
        Leftovers::default()
    );
    for _ in 0..100 {
        assert_eq!(
            timeout(PATIENCE, posts.next()).await??.text(),
            Some("reading")
        );
    }
    Ok(())
}

#[tokio::test]
#[ignore = "slow"]
async fn short_runs_post_and_read_through_a_spare_host() -> Result<()> {
    let dir = temp_dir()?;
    let hub = open_hub(dir.path()).await?;
    let spare = join(&hub, dir.path(), "spare").await?;
    let group = hub.create_group("log", &[]).await?;
    let ticket = group.invite(&spare.account(), true).await?;
    let at_spare = spare.join_group(&ticket, None).await?;
    for name in ["writer", "reader"] {
        let node = join(&hub, dir.path(), name).await?;
        let ticket = group.invite(&node.account(), false).await?;
        let joined = node.join_group(&ticket, None).await?;
        joined.sync(Some(hub.did())).await?;
        node.shutdown().await;
    }
    at_spare.sync(None).await?;
    hub.shutdown().await;

    let open = async |name| {
        let builder = NodeBuilder::open(dir.path().join(name)).await?;
        anyhow::Ok(builder.peer(spare.url().context("no URL")?).spawn().await?)
    };
    let writer = open("writer").await?;
    writer
        .group(ticket.group)
        .post(vec!["reading".into()])
        .await?;
    writer.shutdown().await;
    let page = open("reader")
        .await?
        .group(ticket.group)
        .read(0, 10)
        .await?;
    assert_eq!(
        Vec::from_iter(page.posts.iter().map(|post| post.text())),
        [Some("reading")]
    );
    Ok(())
}

#[tokio::test]
#[ignore = "slow"]
async fn a_stop_tells_an_unfinished_dial_from_a_removed_recipient() -> Result<()> {
    let dir = temp_dir()?;
    let left_by = |name| Leftovers::read(&Home::at(dir.path().join(name)));
    let hub = open_hub(dir.path()).await?;
    join(&hub, dir.path(), "ann").await?.shutdown().await;
    let leaver = join(&hub, dir.path(), "leaver").await?;
    leaver.shutdown().await;
    hub.message(leaver.did(), "too late").await?;
    hub.members().remove(leaver.did()).await?;
    hub.shutdown().await;
    let left = left_by("hub");
    assert_eq!(
        (left.messages, left.removed_messages, left.dialling),
        (Some(1), 1, false)
    );

    let _never_answers =
        TcpListener::bind(hub.url().context("no URL")?.trim_start_matches("http://"))?;
    std::fs::write(dir.path().join("ann/last-paths"), b"\xff")?;
    let ann = Node::open(dir.path().join("ann")).await?;
    ann.message(hub.did(), "reading").await?;
    ann.shutdown().await;
    let left = left_by("ann");
    assert_eq!(
        (left.deliverable_messages(), left.dialling),
        (Some(1), true)
    );
    Ok(())
}
