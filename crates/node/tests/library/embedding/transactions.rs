//! Every way to finish the builder of a single transaction sends it.

use anyhow::Result;
use overlane_node::inbox::Arrived;
use overlane_node::testing::linked;
use overlane_node::{Class, Progress, Sealing};
use tokio::sync::watch;
use tokio::time::timeout;

use super::PATIENCE;
use crate::support::message;

#[tokio::test]
async fn transactions_arrive_with_the_requested_sealing() -> Result<()> {
    let [ann, ben] = linked(["ann", "ben"]).await?;
    let to = ben.did();
    let text =
        |body: &'static str| ann.transaction(to, message(Class::Application, body.as_bytes()));
    let arrives = async |body: &str, sealing: Sealing| {
        let next = timeout(PATIENCE, ben.messages().next()).await;
        let delivery = next.expect(body).expect("a running node");
        assert_eq!(delivery.item().message().body(), body.as_bytes());
        assert_eq!(delivery.item().is_sealed(), sealing == Sealing::Sealed);
    };

    text("awaited").await?;
    arrives("awaited", Sealing::Sealed).await;
    drop(text("dropped").try_start()?);
    arrives("dropped", Sealing::Sealed).await;
    for sealing in [Sealing::Plain, Sealing::Sealed] {
        text("tried").sealing(sealing).try_start()?.await?;
        arrives("tried", sealing).await;
        let (progress, _) = watch::channel(Progress::default());
        let started = text("started").sealing(sealing).progress(progress).start();
        started.await?.await?;
        arrives("started", sealing).await;
    }
    assert_eq!(text("held").or_hold().await?.arrived?, Arrived::Delivered);
    arrives("held", Sealing::Sealed).await;

    ann.presigned(text("again").sign().await?.signed).await?;
    arrives("again", Sealing::Sealed).await;
    let signed = text("via").sign().await?.signed;
    ann.presigned(signed).via(to).await?;
    arrives("via", Sealing::Sealed).await;
    Ok(())
}

/// The burst travels in run frames, and the reader gets each transaction with proofs that it verifies again.
#[tokio::test]
async fn a_burst_in_runs_arrives_in_order_and_each_transaction_verifies_alone() -> Result<()> {
    const COUNT: u8 = 100;
    let [ann, ben] = linked(["ann", "ben"]).await?;
    for sealing in [Sealing::Plain, Sealing::Sealed] {
        let mut sending = Vec::new();
        for number in 0..COUNT {
            let body = [number];
            let transaction = ann.transaction(ben.did(), message(Class::Application, &body));
            sending.push(transaction.sealing(sealing).in_run().start().await?);
        }
        for (number, sent) in (0..COUNT).zip(sending) {
            let digest = sent.await?.digest;
            let next = timeout(PATIENCE, ben.messages().next()).await?;
            let delivery = next.expect("a running node");
            assert_eq!(delivery.item().message().body(), [number]);
            assert_eq!(delivery.item().header().verify()?.facts().digest, digest);
        }
    }
    Ok(())
}
