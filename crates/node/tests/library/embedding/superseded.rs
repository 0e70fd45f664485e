//! The deprecated and hidden methods of `Node` do what their successors do.

use anyhow::{Context, Result};
use overlane_node::inbox::{Arrived, InboxError};
use overlane_node::membership::InviteOptions;
use overlane_node::objects::{Object, Remote};
use overlane_node::testing::linked;
use overlane_node::{Class, Node, NodeBuilder, Progress, Sealing};
use tokio::sync::watch;
use tokio::time::timeout;

use super::PATIENCE;
use crate::support::message;

#[tokio::test]
#[expect(deprecated, reason = "released programs call these methods")]
async fn deprecated_sends_arrive_with_the_requested_sealing() -> Result<()> {
    let [ann, ben] = linked(["ann", "ben"]).await?;
    let to = ben.did();
    let text = |body: &'static str| message(Class::Application, body.as_bytes());
    let progress = || watch::channel(Progress::default()).0;
    let arrives = async |body: &str, sealing: Sealing| {
        let next = timeout(PATIENCE, ben.messages().next()).await;
        let delivery = next.expect(body).expect("a running node");
        assert_eq!(delivery.item().message().body(), body.as_bytes());
        assert_eq!(delivery.item().is_sealed(), sealing == Sealing::Sealed);
    };

    ann.send(to, text("send")).await?;
    arrives("send", Sealing::Sealed).await;
    drop(ann.post(to, text("post"))?);
    arrives("post", Sealing::Sealed).await;
    for sealing in [Sealing::Plain, Sealing::Sealed] {
        ann.send_as(to, text("send_as"), sealing).await?;
        arrives("send_as", sealing).await;
        ann.post_as(to, text("post_as"), sealing)?.await?;
        arrives("post_as", sealing).await;
        ann.send_watched(to, text("watched"), sealing, progress())
            .await?;
        arrives("watched", sealing).await;
        ann.sending(to, text("sending"), sealing, progress())
            .await?
            .await?;
        arrives("sending", sealing).await;
    }
    let sent = ann.send_or_hold(to, text("hold")).await?;
    assert_eq!(sent.arrived?, Arrived::Delivered);
    arrives("hold", Sealing::Sealed).await;

    let unsent = ann.transaction(to, text("again")).sign().await?;
    ann.offer_again(unsent.signed).await?;
    arrives("again", Sealing::Sealed).await;
    let unsent = ann.transaction(to, text("via")).sign().await?;
    ann.offer_via(to, unsent.signed).await?;
    arrives("via", Sealing::Sealed).await;
    Ok(())
}

#[tokio::test]
#[deny(deprecated)]
async fn hidden_methods_agree_with_their_handles_and_do_not_warn() -> Result<()> {
    let owner = NodeBuilder::in_memory()?.private().spawn().await?;
    let guest = Node::in_memory().await?;
    let revoked = owner.invite(InviteOptions::default()).await?;
    owner.revoke_invitation(revoked.id()).await?;
    assert!(guest.join(&revoked).await.is_err());
    assert!(guest.overlay_refusal().is_some());
    assert_eq!(guest.overlay_refusal(), guest.members().own_refusal());
    guest
        .join(&owner.invite(InviteOptions::default()).await?)
        .await?;
    let membership = guest.members().membership().context("a membership")?;
    assert_eq!(membership.owner(), owner.did());

    let service = Object::new(()).method("name", async |(), ()| Ok("owner"));
    let exported = owner.export(service).await?;
    let token = exported.token(b"note").await?;
    assert_eq!(owner.kept().await?[0].id, token);
    assert_eq!(owner.restore(token).await?.id(), exported.id());
    assert_eq!(owner.references().await?.exports, 1);
    let redeemed = guest.redeem(&owner.ticket(token).await?).await?;
    guest.forget(redeemed.token(b"note").await?).await?;
    assert!(guest.refs().kept().await?.is_empty());
    let name: String = Remote::from(redeemed).call("name", ()).await?;
    assert_eq!(name, "owner");

    guest.fetch_mail().await?;
    assert!(guest.mail().await?.has_store);
    assert_eq!(guest.take_mail(None).await.err(), Some(InboxError::Empty));

    let (first_key, _) = owner.delegatee();
    owner.rotate_delegatee().await?;
    assert_ne!(owner.delegatees().current().0, first_key);

    owner.remove_member(guest.did()).await?;
    assert!(!owner.members().accounts()?.contains(&guest.did()));
    owner.administration().readmit(guest.did()).await?;
    assert!(owner.members().accounts()?.contains(&guest.did()));
    Ok(())
}
