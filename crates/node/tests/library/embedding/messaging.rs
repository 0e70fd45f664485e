//! Names, JSON, handler errors and waiting for delivery.

use std::error::Error;
use std::time::Duration;

use anyhow::{Context, Result};
use futures_util::{StreamExt, TryStreamExt};
use overlane_node::delivery::{
    DeliveryError, Filter, MessageId, NewMessage, QueueLimits, SendState,
};
use overlane_node::groups::{EnvelopeId, GroupId, PostOptions, Start};
use overlane_node::prelude::*;
use overlane_node::testing;
use overlane_node::testing::{linked, linked_with};
use serde_json::{from_value, json, to_value};

use super::{NOBODY, PATIENCE};

#[tokio::test]
async fn linked_nodes_reach_each_other_by_name() -> Result<()> {
    let names = ["ann", "ben", "cem"];
    let nodes = linked(names).await?;
    for sender in &nodes {
        for (name, node) in names
            .iter()
            .zip(&nodes)
            .filter(|(_, node)| node.did() != sender.did())
        {
            sender
                .message_to(*name, to_json(&[name])?)
                .await?
                .delivered()
                .await?;
            let message = node.receiver().recv().await?;
            assert_eq!(
                (message.from, message.json::<[&str; 1]>()?),
                (sender.did(), [*name])
            );
            message.ack().await?;
        }
    }
    let [ann, ..] = &nodes;
    let unknown = ann
        .message_to("benn", "lost")
        .await
        .expect_err("no such contact");
    assert_eq!(unknown.code(), "api/bad_destination");
    assert!(unknown.to_string().contains("\"ben\""), "{unknown}");
    assert_eq!(ann.request("benn", "lost").await, Err(unknown));
    assert_eq!(ann.queue_stats().await?.counters.accepted, 2);
    Ok(())
}

#[tokio::test]
async fn ids_and_statuses_serialise() -> Result<()> {
    let node = testing::node().await?;
    let status = node.message_to("self", "hello").await?.finished().await?;
    let value = to_value(&status)?;
    assert_eq!(value["state"], "delivered");
    assert_eq!(value["to"], node.did().to_string());
    assert_eq!(value["id"], status.id.to_string());
    let fields = json!([value["id"], value["to"], value["state"]]);
    assert_eq!(
        from_value::<(MessageId, Did, SendState)>(fields)?,
        (status.id, status.to, status.state)
    );
    assert!(from_value::<Did>(json!("ben")).is_err());
    assert_eq!(to_value(node.queue_stats().await?)?["queue"]["messages"], 1);
    Ok(())
}

fn assert_serialises_as_text<T>(id: &T) -> Result<()>
where
    T: serde::Serialize + serde::de::DeserializeOwned + std::fmt::Display,
{
    let text = id.to_string();
    assert_eq!(to_value(id)?, text);
    assert_eq!(from_value::<T>(json!(text))?.to_string(), text);
    assert!(from_value::<T>(json!("é")).is_err());
    Ok(())
}

#[tokio::test]
async fn the_ids_and_tickets_of_groups_and_invitations_serialise() -> Result<()> {
    let hub = NodeBuilder::in_memory()?.private().spawn().await?;
    let invitation = hub.invite(InviteOptions::default().uses(5)).await?;
    assert_serialises_as_text(&invitation)?;
    assert_serialises_as_text(&invitation.id())?;
    assert_serialises_as_text(&hub.account())?;
    let group = hub.create_group("team", &[]).await?;
    assert_serialises_as_text(&group.id())?;
    assert_serialises_as_text(&group.post(vec![b"hello".to_vec()]).await?[0].id)?;
    assert_serialises_as_text(&group.invite_host(NOBODY).await?)?;
    assert!(from_value::<GroupId>(json!(NOBODY)).is_err());
    assert!(from_value::<EnvelopeId>(json!(NOBODY)).is_err());

    let subscription = group.subscribe("billing", Start::Beginning).await?;
    for status in [
        to_value(group.view().await?)?,
        to_value(group.status().await?)?,
        to_value(subscription.status().await?)?,
    ] {
        assert_eq!(status["group"], group.id().to_string());
    }
    Ok(())
}

#[tokio::test]
async fn the_statuses_of_a_linked_node_serialise() -> Result<()> {
    let [ann, ben] = linked(["ann", "ben"]).await?;
    let status: serde_json::Value = serde_json::from_slice(&to_json(&ann.status().await?)?)?;
    assert_eq!(status["did"], json!(ann.did()));
    assert_eq!(status["store"], "durable");
    assert_eq!(status["links"][0][1], json!(ben.did()));
    assert_eq!(to_value(ann.links())?[0]["peer"], json!(ben.did()));
    assert_eq!(to_value(ann.inspect().role().await?)?["leaves"], json!([]));
    assert_eq!(to_value(ann.mailbox().status().await?)?["custody"], 0);
    assert_eq!(to_value(ann.refs().status().await?)?["exports"], 0);
    assert_eq!(to_value(&*ann.watch_health().borrow())?["store"], "durable");
    Ok(())
}

#[tokio::test]
async fn posts_are_a_stream_of_text_or_json() -> Result<()> {
    let node = testing::node().await?;
    let group = node.create_group("team", &[]).await?;
    let options = PostOptions::default().key("lines").first(0).wait(PATIENCE);
    let bodies = [b"7".to_vec(), b"seven".to_vec(), vec![0xff]];
    group.post_with(&bodies[..2], &options).await?;
    assert_eq!(group.post_with(&bodies, &options).await?.duplicates, 2);
    let posts: Vec<_> = group.follow(0).take(3).try_collect().await?;
    let read: Vec<_> = posts
        .iter()
        .map(|post| (post.text(), post.json::<u8>().ok()))
        .collect();
    assert_eq!(
        read,
        [(Some("7"), Some(7)), (Some("seven"), None), (None, None)]
    );
    Ok(())
}

/// Released programs rely on this, so `message` cannot be generic over its destination.
#[tokio::test]
async fn the_destination_of_a_message_is_inferred() -> Result<()> {
    let node = testing::node().await?;
    let sent = node.message(NOBODY.to_string().parse()?, "hello").await?;
    assert_eq!(sent.status().await?.to, NOBODY);
    Ok(())
}

/// A released program may have such a type, with a conversion of its own.
#[derive(Debug)]
struct Refusal;

impl std::fmt::Display for Refusal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("refused")
    }
}

impl From<Refusal> for HandlerError {
    fn from(refusal: Refusal) -> Self {
        Self::reject(refusal)
    }
}

#[tokio::test]
async fn handlers_take_every_kind_of_error() -> Result<()> {
    let limits = QueueLimits::default().retry_delay(Duration::from_millis(1));
    let [node] = linked_with(["ann"], |builder| builder.queue_limits(limits)).await?;
    let (retried, mut reasons) = tokio::sync::mpsc::unbounded_channel();
    let also_retried = retried.clone();
    tokio::spawn(
        Worker::new(node.receiver().namespace("own")).run(move |message| {
            let retried = retried.clone();
            async move {
                match (message.text(), message.failures) {
                    (Some("anyhow"), 0) => None.context("from anyhow")?,
                    (Some("boxed"), 0) => Err(Box::<dyn Error>::from("from a box"))?,
                    (Some("refuse"), _) => Err(Refusal)?,
                    // A guard is neither `Send` nor `'static`.
                    _ => drop(std::sync::Mutex::new(()).lock()?),
                }
                Ok(retried.send(message.reason.unwrap_or_default())?)
            }
        }),
    );
    let shared = retry_on_error(move |message: QueuedMessage| {
        let retried = also_retried.clone();
        async move {
            retried.send(message.reason.ok_or("from a shared box")?)?;
            Ok::<_, Box<dyn Error + Send + Sync>>(())
        }
    });
    tokio::spawn(Worker::new(node.receiver().namespace("shared")).run(shared));

    for (namespace, body, reason) in [
        ("own", "anyhow", "from anyhow"),
        ("own", "boxed", "from a box"),
        ("shared", "", "from a shared box"),
    ] {
        node.message_to("self", body).namespace(namespace).await?;
        let recorded = tokio::time::timeout(PATIENCE, reasons.recv()).await?;
        assert_eq!(recorded.as_deref(), Some(reason));
    }
    let ask = |namespace, body| {
        node.request("self", body)
            .namespace(namespace)
            .timeout(PATIENCE)
    };
    assert_eq!(
        ask("own", "refuse").await.expect_err("refused").to_string(),
        "the request failed: refused"
    );
    Ok(())
}

#[tokio::test]
async fn a_parked_message_blocks_nothing() -> Result<()> {
    let [ann, ben] = linked(["ann", "ben"]).await?;
    let worker = Worker::new(ben.receiver());
    tokio::spawn(worker.run(|message| async move {
        let number: u32 = message
            .json()
            .map_err(|_| HandlerError::park("not a number"))?;
        Ok(to_json(&(2 * number))?)
    }));
    let bad = ann.message_to("ben", "two").await?;
    assert_eq!(
        ann.request("ben", "2")
            .timeout(PATIENCE)
            .await?
            .json::<u32>()?,
        4
    );
    let failed = ann
        .request("ben", "three")
        .timeout(PATIENCE)
        .await
        .expect_err("no number");
    assert_eq!(failed.to_string(), "the request failed: not a number");

    let parked = ben
        .queue()
        .parked(Filter::default().sender(ann.did()), 10)
        .await?;
    let [message] = parked.as_slice() else {
        panic!("{parked:?}")
    };
    assert_eq!(
        (message.id, message.attempt, message.reason.as_deref()),
        (bad.id(), 1, Some("not a number"))
    );
    Ok(())
}

#[tokio::test]
async fn waiting_for_delivery_fails_if_the_message_ends_otherwise() -> Result<()> {
    let limits = QueueLimits::default().queue_bytes(9_000);
    let [ann, _ben] = linked_with(["ann", "ben"], |builder| builder.queue_limits(limits)).await?;
    let too_large = ann
        .message_to("ben", vec![0; 10_000])
        .await?
        .delivered()
        .await;
    assert!(
        matches!(
            too_large,
            Err(DeliveryError::NotDelivered {
                state: SendState::Rejected,
                ..
            })
        ),
        "{too_large:?}"
    );
    let cancelled = ann.message(NOBODY, "hello").await?;
    cancelled.cancel().await?;
    assert_eq!(
        cancelled.delivered().await.expect_err("cancelled").code(),
        "delivery/not_delivered"
    );
    Ok(())
}

#[tokio::test]
async fn a_flush_delivers_everything_or_names_who_is_missing() -> Result<()> {
    let [ann, ben] = linked(["ann", "ben"]).await?;
    ann.outbox().flush(Duration::ZERO).await?;
    let stuck = ann.message(NOBODY, "hello").await?;
    let flushed = ann.outbox().flush(Duration::from_millis(20)).await;
    assert!(
        matches!(flushed, Err(DeliveryError::NotFlushed { to: NOBODY, .. })),
        "{flushed:?}"
    );
    stuck.cancel().await?;

    ann.outbox()
        .send(
            ben.did(),
            vec![NewMessage::new("job").namespace("jobs"); 1_500],
        )
        .await?;
    ann.outbox().flush(PATIENCE).await?;
    ann.shutdown().await;
    assert_eq!(ben.queue_stats().await?.queue.messages, 1_500);
    Ok(())
}

#[tokio::test]
async fn a_node_in_memory_has_groups() -> Result<()> {
    let node = testing::node().await?;
    let group = node.create_group("team", &[]).await?;
    assert_eq!(group.post(vec![b"hello".to_vec()]).await?.len(), 1);
    Ok(())
}

#[tokio::test]
async fn a_worker_acknowledges_prefetched_messages_together() -> Result<()> {
    let [ann, ben] = linked(["ann", "ben"]).await?;
    for number in 0..6 {
        ann.message_to("ben", number.to_string()).await?;
    }
    ann.outbox().flush(PATIENCE).await?;

    let (seen, mut reports) = tokio::sync::mpsc::unbounded_channel();
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let node = ben.clone();
    let worker = Worker::new(ben.receiver().prefetch(10)).run_until(stopped, move |message| {
        let (node, seen) = (node.clone(), seen.clone());
        async move {
            seen.send(node.queue_stats().await?.counters.acked)?;
            if message.text() == Some("2") {
                return Err(HandlerError::park("malformed"));
            }
            Ok(())
        }
    });
    let worker = tokio::spawn(worker);
    let mut acked_before = Vec::new();
    for _ in 0..6 {
        acked_before.push(reports.recv().await.context("the worker has ended")?);
    }
    // The failure ends the first batch. The second is acknowledged while its last handler runs.
    assert_eq!(acked_before[..5], [0, 0, 0, 2, 2]);
    drop(stop);
    worker.await??;
    assert_eq!(ben.queue_stats().await?.counters.acked, 5);
    Ok(())
}

#[tokio::test]
async fn a_worker_acknowledges_a_message_whose_prefetched_successor_expires() -> Result<()> {
    const TIMEOUT: Duration = Duration::from_secs(2);
    let node = testing::node().await?;
    let await_queued = async |count| -> Result<()> {
        while node.queue_stats().await?.queue.messages != count {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    };
    node.message_to("self", "slow").await?;
    let request = node.request("self", "expires").timeout(TIMEOUT);
    let work = async {
        await_queued(2).await?;
        let worker = Worker::new(node.receiver().prefetch(10)).run(|_| async {
            // A prefetched request expires by the system's clock, which a test cannot advance.
            tokio::time::sleep(TIMEOUT).await;
            Ok(())
        });
        let _worker = tokio::spawn(worker);
        await_queued(0).await
    };
    let (reply, emptied) = tokio::join!(request, tokio::time::timeout(PATIENCE, work));
    assert!(reply.is_err());
    emptied?
}
