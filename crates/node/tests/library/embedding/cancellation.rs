//! Each call that waits, as a branch of `select!` that keeps losing.

use std::pin::pin;
use std::time::Duration;

use anyhow::Result;
use futures_util::{FutureExt, StreamExt};
use overlane_node::delivery::{Audience, Filter, Nack, NewMessage, Received, SendState, Until};
use overlane_node::groups::{GroupInvitation, GroupsError, Start};
use overlane_node::prelude::*;
use overlane_node::refs::{Answer, Call};
use overlane_node::share::{Fetch, share};
use overlane_node::testing;
use overlane_node::testing::linked;
use tokio::time::{sleep, timeout};

use super::{NOBODY, PATIENCE};

/// Polls a future, and drops it after a time that grows with `turn`. The first turn polls it only once.
async fn cancel<T>(turn: u32, future: impl IntoFuture<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        output = future.into_future() => Some(output),
        () = async {
            if turn > 0 {
                sleep(Duration::from_millis(turn.into())).await;
            }
        } => None,
    }
}

/// Makes a new call in every turn of a `select!` loop, until one completes.
async fn repeat<F: IntoFuture>(mut call: impl FnMut() -> F) -> F::Output {
    let mut turn = 0;
    loop {
        if let Some(output) = cancel(turn, call()).await {
            return output;
        }
        turn += 1 + turn / 4;
    }
}

async fn queue_numbers(node: &Node, count: u32) -> Result<()> {
    let messages = (0..count).map(|number| NewMessage::new(number.to_string()));
    node.outbox().send(node.did(), messages.collect()).await?;
    Ok(node.outbox().flush(PATIENCE).await?)
}

fn acked(message: Received) -> QueuedMessage {
    let copy = QueuedMessage::clone(&message);
    drop(message.ack());
    copy
}

fn assert_first_attempt(message: &QueuedMessage, number: u32) {
    let seen = (
        message.json::<u32>().ok(),
        message.attempt,
        message.failures,
    );
    assert_eq!(seen, (Some(number), 1, 0));
}

#[tokio::test]
async fn a_receiver_makes_progress_although_every_wait_is_cancelled() -> Result<()> {
    let node = testing::node().await?;
    queue_numbers(&node, 60).await?;
    let mut receiver = node.receiver();
    for number in 0..60 {
        let message = loop {
            let polled = match number % 3 {
                0 => receiver.recv().now_or_never().transpose()?.map(acked),
                1 => receiver
                    .next()
                    .now_or_never()
                    .flatten()
                    .transpose()?
                    .map(acked),
                _ => receiver
                    .batch(1, true)
                    .now_or_never()
                    .transpose()?
                    .and_then(|mut batch| batch.pop()),
            };
            match polled {
                Some(message) => break message,
                None => sleep(Duration::from_millis(1)).await,
            }
        };
        assert_first_attempt(&message, number);
    }
    Ok(())
}

#[tokio::test]
async fn a_receiver_made_in_a_select_keeps_the_order_and_counts_no_failure() -> Result<()> {
    let node = testing::node().await?;
    queue_numbers(&node, 100).await?;
    for number in 0..100 {
        let mut receiver = node.receiver();
        let early = receiver.recv().now_or_never();
        // The drop meets the request before, while and after the store worker serves it.
        std::thread::sleep(Duration::from_micros(u64::from(number) * 10));
        drop(receiver);
        let message = match early {
            Some(message) => message?,
            None => node.receiver().recv().await?,
        };
        assert_first_attempt(&message, number);
        message.ack().await?;
    }
    Ok(())
}

#[tokio::test]
async fn an_idle_receiver_leaves_its_message_to_one_that_waits() -> Result<()> {
    let node = testing::node().await?;
    let (mut idle, mut idle_stream, mut active) =
        (node.receiver(), node.receiver(), node.receiver());
    assert!(cancel(0, idle.recv()).await.is_none());
    assert!(cancel(0, idle_stream.next()).await.is_none());
    queue_numbers(&node, 3).await?;
    let mut numbers = Vec::new();
    for _ in 0..3 {
        let message = timeout(PATIENCE, active.recv()).await??;
        assert_eq!((message.attempt, message.failures), (1, 0));
        numbers.push(message.json::<u32>()?);
        message.ack().await?;
    }
    numbers.sort_unstable();
    assert_eq!(numbers, [0, 1, 2]);

    queue_numbers(&node, 1).await?;
    assert_first_attempt(&*idle.recv().await?, 0);
    Ok(())
}

#[tokio::test]
async fn receivers_that_are_polled_rarely_do_not_starve_each_other() -> Result<()> {
    let node = testing::node().await?;
    queue_numbers(&node, 1).await?;
    let mut receivers = [node.receiver(), node.receiver()];
    for turn in 0..100 {
        if let Some(message) = receivers[turn % 2].recv().now_or_never() {
            assert_first_attempt(&*message?, 0);
            return Ok(());
        }
        sleep(Duration::from_millis(300)).await;
    }
    panic!("the receivers kept taking the message from each other");
}

#[tokio::test]
async fn cancelled_sends_and_waits_deliver_each_message_once() -> Result<()> {
    let [ann, ben] = linked(["ann", "ben"]).await?;
    let outbox = ann.outbox();
    for number in 0..12 {
        let text = number.to_string();
        let sent = repeat(|| ann.message_to("ben", text.clone()).key(&text)).await?;
        match number % 4 {
            0 => repeat(|| sent.delivered()).await?,
            1 => assert_eq!(
                repeat(|| sent.finished()).await?.state,
                SendState::Delivered
            ),
            2 => assert_eq!(repeat(|| sent.settled()).await?.id, sent.id()),
            _ => repeat(|| outbox.flush(PATIENCE)).await?,
        }
    }
    assert_eq!(ben.queue_stats().await?.queue.messages, 12);
    let mut receiver = ben.receiver();
    for number in 0..12 {
        let message = receiver.recv().await?;
        assert_first_attempt(&message, number);
        cancel(0, message.ack()).await;
    }
    assert_eq!(ben.queue().waiting(Filter::default(), 10).await?, []);
    Ok(())
}

#[tokio::test]
async fn a_cancelled_request_is_withdrawn_and_a_pinned_one_is_answered() -> Result<()> {
    let [ann, ben] = linked(["ann", "ben"]).await?;
    for turn in 0..5 {
        cancel(
            turn,
            ann.request(NOBODY, "ping")
                .timeout(Duration::from_secs(3_600)),
        )
        .await;
    }
    ann.outbox().flush(PATIENCE).await?;

    tokio::spawn(Worker::new(ben.receiver()).run(|request| async move { Ok(request.body) }));
    let mut request = pin!(ann.request("ben", "ping").timeout(PATIENCE).into_future());
    let reply = loop {
        if let Some(reply) = cancel(1, &mut request).await {
            break reply?;
        }
    };
    assert_eq!(
        (reply.text(), ben.queue_stats().await?.counters.received),
        (Some("ping"), 1)
    );
    Ok(())
}

#[tokio::test]
#[ignore = "slow"]
async fn cancelled_opens_joins_and_shutdowns_can_be_repeated() -> Result<()> {
    let dir = crate::support::temp_dir()?;
    let hub = NodeBuilder::in_memory()?
        .private()
        .name("hub")
        .spawn()
        .await?;
    let ticket = hub.invite(InviteOptions::default()).await?.to_string();
    let guest = repeat(|| Node::open(dir.path())).await?;
    assert_eq!(repeat(|| guest.join_ticket(&ticket)).await?, hub.did());
    assert!(repeat(|| guest.linked(hub.did())).await);
    guest.message_to("hub", "hello").await?.delivered().await?;

    assert!(cancel(0, guest.shutdown()).await.is_none());
    timeout(PATIENCE, guest.ended()).await?;
    repeat(|| guest.shutdown()).await;
    let guest = Node::open(dir.path()).await?;
    assert_eq!(guest.peers().len(), 1);
    Ok(())
}

#[tokio::test]
async fn a_cancelled_connect_can_be_repeated() -> Result<()> {
    let ann = crate::support::open_in_memory().spawn().await?;
    let ben = crate::support::open_in_memory().spawn().await?;
    let url = ben.url().expect("a URL");
    for turn in [0, 1, 5] {
        cancel(turn, ann.connect(url)).await;
    }
    assert_eq!(ann.connect(url).await?, ben.did());
    Ok(ann.message(ben.did(), "hello").await?.delivered().await?)
}

/// Polls one future in every turn of a `select!` loop.
async fn resume<F: Future>(future: F) -> F::Output {
    let mut future = pin!(future);
    loop {
        if let Some(output) = cancel(1, &mut future).await {
            return output;
        }
    }
}

#[tokio::test]
async fn cancelled_settlements_take_effect() -> Result<()> {
    let node = testing::node().await?;
    queue_numbers(&node, 1).await?;
    let mut receiver = node.receiver();
    cancel(
        0,
        receiver
            .recv()
            .await?
            .nack(Nack::because("busy").delay(Duration::ZERO)),
    )
    .await;
    let again = receiver.recv().await?;
    assert_eq!(again.reason.as_deref(), Some("busy"));
    cancel(0, again.park("hopeless")).await;
    assert_eq!(node.queue().parked(Filter::default(), 10).await?.len(), 1);

    let reply = tokio::spawn(node.request("self", "ping").timeout(PATIENCE).into_future());
    cancel(0, receiver.recv().await?.reply("pong")).await;
    assert_eq!(reply.await??.text(), Some("pong"));
    Ok(())
}

#[tokio::test]
async fn cancelled_contact_edits_and_sends_to_many_can_be_repeated() -> Result<()> {
    let [ann, ben] = linked(["ann", "ben"]).await?;
    let (contacts, outbox) = (ann.contacts(), ann.outbox());
    repeat(|| contacts.add("pump", ben.did())).await?;
    let audience = Audience::new("pumps", vec![ann.resolve("pump")?.did]);
    let sent =
        repeat(|| outbox.send_many(audience.clone(), NewMessage::new("stop").key("once"))).await?;
    let fanout = outbox.fanout(sent.id);
    repeat(|| fanout.status(Until::Final)).await?;
    outbox.flush(PATIENCE).await?;
    assert_eq!(repeat(|| ben.queue_stats()).await?.queue.messages, 1);
    Ok(())
}

#[tokio::test]
async fn cancelled_group_calls_yield_each_post_once() -> Result<()> {
    let [ann, ben] = linked(["ann", "ben"]).await?;
    cancel(0, ann.create_group("team", &[])).await;
    let hosted = ann.group(repeat(|| ann.groups()).await?[0].group);
    let ticket = repeat(|| hosted.invite_all(GroupInvitation::new().member(ben.account()))).await?;
    let joined = match repeat(|| ben.join_group(&ticket, None)).await {
        Err(GroupsError::KnownAlready { .. }) => ben.group(ticket.group),
        joined => joined?,
    };
    for number in 0..10 {
        let text = number.to_string();
        repeat(|| hosted.post_once(&text, vec![text.clone().into()])).await?;
    }
    repeat(|| joined.sync(None)).await?;
    assert_eq!(repeat(|| hosted.read(0, 100)).await?.posts.len(), 10);
    let subscription = repeat(|| joined.subscribe("billing", Start::Beginning)).await?;
    let (mut posts, mut receiver) = (joined.follow(0), subscription.receiver());
    for number in 0..10 {
        let post = loop {
            match cancel(0, posts.next()).await {
                Some(post) => break post?,
                None => sleep(Duration::from_millis(1)).await,
            }
        };
        assert_eq!(post.json::<u32>()?, number);
        assert_first_attempt(&acked(receiver.recv().await?), number);
    }
    Ok(())
}

#[tokio::test]
async fn reference_calls_and_downloads_survive_cancelled_waits() -> Result<()> {
    let [ann, ben] = linked(["ann", "ben"]).await?;
    let echo = repeat(|| async {
        ann.refs()
            .export(|call: Call| async move { Answer::bytes(call.bytes) })
            .await
    })
    .await?;
    let token = repeat(|| echo.token(b"echo")).await?;
    let ticket = repeat(|| async { ann.refs().ticket(token).await }).await?;
    let remote = repeat(|| async { ben.refs().redeem(&ticket).await }).await?;
    assert_eq!(resume(remote.send("ping", &[]).await?).await?.bytes, "ping");

    let (file, content) = (tempfile::NamedTempFile::new()?, b"0123456".repeat(50_000));
    std::fs::write(&file, &content)?;
    let offer = resume(share(&ann, file.path())).await?;
    let mut parts = pin!(repeat(|| Fetch::of(&ben, &offer.ticket)).await?.parts(0));
    let mut fetched = Vec::new();
    loop {
        match cancel(1, parts.next()).await {
            Some(Some(part)) => fetched.extend_from_slice(&part?.1),
            Some(None) => break,
            None => {}
        }
    }
    assert!(fetched == content);
    Ok(())
}
