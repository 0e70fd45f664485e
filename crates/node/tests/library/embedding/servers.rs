//! A team whose owner and administrator accept no connections, and admit newcomers through a server.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use futures_util::future::join_all;
use overlane_node::prelude::*;
use tokio::time::{sleep, timeout};

use super::PATIENCE;
use crate::support::temp_dir;

/// Opens a node that nobody can dial.
async fn behind_nat(dir: &Path, name: &str) -> Result<Node> {
    let builder = NodeBuilder::open(dir.join(name)).await?;
    Ok(builder.name(name).no_listen().spawn().await?)
}

async fn add_server(issuer: &Node, dir: &Path) -> Result<Node> {
    let builder = NodeBuilder::open(dir.join("hub")).await?;
    let hub = builder.name("hub").spawn().await?;
    let options = InviteOptions::default().server(hub.url().context("no URL")?);
    hub.join_ticket(&issuer.invite(options).await?.to_string())
        .await?;
    Ok(hub)
}

async fn until(holds: impl Fn() -> bool) -> Result<()> {
    let polled = async {
        while !holds() {
            sleep(Duration::from_millis(20)).await;
        }
    };
    Ok(timeout(PATIENCE, polled).await?)
}

#[tokio::test]
async fn a_founder_and_an_administrator_admit_through_a_server_that_cannot_invite() -> Result<()> {
    let dir = temp_dir()?;
    let laptop = behind_nat(dir.path(), "laptop").await?;
    let refused = laptop.invite(InviteOptions::default()).await.unwrap_err();
    assert_eq!(refused.code(), "ticket/no_url");
    let hub = add_server(&laptop, dir.path()).await?;
    assert_eq!(laptop.members().resolve("hub").await?.did, hub.did());
    let refused = hub.invite(InviteOptions::default()).await.unwrap_err();
    assert_eq!(refused.code(), "overlay/not_owner");

    let office = behind_nat(dir.path(), "office").await?;
    let ticket = laptop.invite(InviteOptions::default()).await?.to_string();
    office.join_ticket(&ticket).await?;
    laptop
        .message_to("office", "hello")
        .await?
        .delivered()
        .await?;
    let shop = behind_nat(dir.path(), "shop").await?;
    let refused = shop.join_ticket(&ticket).await.unwrap_err();
    assert!(
        refused.to_string().contains("overlay/invitation_used"),
        "{refused}"
    );

    laptop
        .members()
        .administration()
        .appoint(office.did())
        .await?;
    until(|| {
        office
            .members()
            .membership()
            .is_some_and(|team| team.is_admin())
    })
    .await?;
    laptop.shutdown().await;
    let ticket = office.invite(InviteOptions::default()).await?.to_string();
    shop.join_ticket(&ticket).await?;
    let team = shop.members().membership().context("no team")?;
    assert_eq!(team.owner(), laptop.did());
    shop.message(office.did(), "sale")
        .await?
        .delivered()
        .await?;
    Ok(())
}

#[tokio::test]
async fn a_newcomer_waits_for_its_issuer_and_joins_unattended_after_a_restart() -> Result<()> {
    let dir = temp_dir()?;
    let laptop = behind_nat(dir.path(), "laptop").await?;
    let _hub = add_server(&laptop, dir.path()).await?;
    let ticket = laptop.invite(InviteOptions::default()).await?.to_string();
    laptop.shutdown().await;

    let shop = behind_nat(dir.path(), "shop").await?;
    let waiting = shop.join_ticket(&ticket).await.unwrap_err();
    assert_eq!(waiting.code(), "overlay/issuer_offline");
    shop.shutdown().await;
    let shop = behind_nat(dir.path(), "shop").await?;
    let refusal = || shop.members().own_refusal().map(|refusal| refusal.0);
    until(|| refusal().as_deref() == Some("overlay/issuer_offline")).await?;
    let sale = shop.message(laptop.did(), "sale").await?;

    let laptop = behind_nat(dir.path(), "laptop").await?;
    timeout(PATIENCE, sale.delivered()).await??;
    assert_eq!(laptop.members().resolve("shop").await?.did, shop.did());
    assert_eq!(refusal(), None);
    Ok(())
}

#[tokio::test]
#[ignore = "slow"]
async fn more_newcomers_than_a_server_forwards_at_once_all_join() -> Result<()> {
    const COUNT: u32 = 20;
    let dir = temp_dir()?;
    let laptop = behind_nat(dir.path(), "laptop").await?;
    let hub = add_server(&laptop, dir.path()).await?;
    let options = InviteOptions::default().uses(COUNT).shared(true);
    let ticket = laptop.invite(options).await?;
    let url = hub.url().context("no URL")?;
    let enrolled = (0..COUNT).map(async |_| {
        let shop = NodeBuilder::in_memory()?.leaf(true).spawn().await?;
        shop.members().accept_invitation(&ticket).await?;
        anyhow::Ok(shop)
    });
    let shops: Result<Vec<_>> = join_all(enrolled).await.into_iter().collect();
    let shops = shops?;
    for shop in &shops {
        shop.add_peer(url)?;
    }
    for shop in &shops {
        let sale = shop.message(laptop.did(), "sale").await?;
        timeout(PATIENCE, sale.delivered()).await??;
    }
    Ok(())
}

#[tokio::test]
async fn a_returning_issuer_first_learns_that_a_removal_has_closed_its_ticket() -> Result<()> {
    let dir = temp_dir()?;
    let laptop = behind_nat(dir.path(), "laptop").await?;
    let _hub = add_server(&laptop, dir.path()).await?;
    let office = behind_nat(dir.path(), "office").await?;
    let ticket = laptop.invite(InviteOptions::default()).await?.to_string();
    office.join_ticket(&ticket).await?;
    let administration = laptop.members().administration();
    administration.appoint(office.did()).await?;
    let options = InviteOptions::default().uses(9).shared(true).tag("shop");
    let ticket = laptop.invite(options).await?.to_string();
    let till = behind_nat(dir.path(), "till").await?;
    till.join_ticket(&ticket).await?;
    let team = || office.members().membership();
    until(|| team().is_some_and(|team| team.is_admin() && team.has_tag(till.did(), "shop")))
        .await?;
    laptop.shutdown().await;
    office.members().remove(till.did()).await?;

    let thief = behind_nat(dir.path(), "thief").await?;
    let waiting = thief.join_ticket(&ticket).await.unwrap_err();
    assert_eq!(waiting.code(), "overlay/issuer_offline");
    let _laptop = behind_nat(dir.path(), "laptop").await?;
    // Claims that follow each other closely reach the laptop as soon as it has a link.
    let mut refusal = waiting.to_string();
    let claims = async {
        while !refusal.contains("overlay/invitation_revoked") {
            refusal = thief.join_ticket(&ticket).await.unwrap_err().to_string();
        }
    };
    Ok(timeout(PATIENCE, claims).await?)
}
