//! The category of an error says whether a retry can help.

use std::time::Duration;

use anyhow::Result;
use overlane_node::objects::Object;
use overlane_node::prelude::*;
use overlane_node::share::Fetch;
use overlane_node::{Fault, testing};

use super::{NOBODY, PATIENCE};

#[track_caller]
fn assert_fault<T>(result: Result<T, impl Coded>, code: &str, fault: Fault) {
    let error = result.err().map(|error| (error.code(), error.fault()));
    assert_eq!(error, Some((code, fault)));
}

#[track_caller]
fn assert_final<T>(result: Result<T, impl Coded>, code: &str) {
    assert_fault(result, code, Fault::Rejected);
}

#[tokio::test]
async fn the_final_answers_of_objects_advise_no_retry() -> Result<()> {
    let [hub, ann] = testing::linked(["hub", "ann"]).await?;
    let shop = Object::new(())
        .method("buy", async |(), ()| Err::<(), _>("sold out".into()))
        .method(
            "hang",
            async |(), ()| Ok(std::future::pending::<u8>().await),
        );
    let ticket = ann.objects().publish("shop", shop).await?;
    let shop = hub.objects().redeem(&ticket).await?;
    assert_final(shop.call::<()>("buy", ()).await, "refs/refused");
    assert_final(Fetch::of(&hub, &ticket).await, "refs/refused");
    let large = "x".repeat(overlane_node::refs::FRAME_MAX_BYTES);
    assert_final(shop.call::<()>("buy", large).await, "refs/too_large");
    let slow = shop
        .call::<u8>("hang", ())
        .timeout(Duration::from_millis(1));
    assert_fault(slow.await, "refs/timeout", Fault::Unreachable);
    ann.objects().revoke("shop", "closed").await?;
    assert_final(shop.call::<()>("buy", ()).await, "refs/revoked");
    let lost = hub.objects().export(Object::new(())).await?;
    hub.shutdown().await;
    assert_final(lost.notify("any", ()).await, "refs/disconnected");
    Ok(())
}

#[tokio::test]
async fn the_final_refusals_of_messages_advise_no_retry() -> Result<()> {
    let [hub, ann] = testing::team(["hub", "ann"]).await?;
    let reject = async |_| Err::<(), _>(HandlerError::reject("no such order"));
    tokio::spawn(Worker::new(ann.receiver()).run(reject));
    let request = || hub.request(ann.did(), "").timeout(PATIENCE);
    assert_final(request().await, "request/failed");
    let large = vec![0; overlane_node::delivery::BODY_MAX_BYTES + 1];
    assert_final(hub.message(ann.did(), large).await, "delivery/too_large");
    let [alone] = testing::linked(["alone"]).await?;
    let sent = alone.message(NOBODY, "").await?;
    sent.cancel().await?;
    assert_final(sent.delivered().await, "delivery/not_delivered");
    hub.members().remove(ann.did()).await?;
    assert_final(request().await, "overlay/removed");
    Ok(())
}

#[tokio::test]
async fn a_revoked_invitation_advises_no_retry() -> Result<()> {
    let [hub] = testing::team(["hub"]).await?;
    let invitation = hub.invite(InviteOptions::default()).await?;
    hub.members().revoke_invitation(invitation.id()).await?;
    let guest = testing::node().await?;
    let joined = guest.join_ticket(&invitation.to_string()).await;
    assert_final(joined, "link/refused_by_peer");
    Ok(())
}
