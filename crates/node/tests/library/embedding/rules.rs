//! A program gets the same checks and explanations as the command line.

use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use overlane_core::NetworkId;
use overlane_node::delivery::{DeliveryError, Filter, RequestError, SendHandle, SendState};
use overlane_node::groups::{GroupsError, JoinOptions};
use overlane_node::home::{Home, Sources};
use overlane_node::prelude::*;
use overlane_node::testing;
use overlane_node::testing::linked_with;
use tokio::time::{sleep, timeout};

use super::{NOBODY, PATIENCE};

const REMOVED: &str = "overlay/removed";

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The owner of a team, and a member that has joined with these terms.
async fn team(terms: InviteOptions) -> Result<(Node, Node)> {
    let hub = NodeBuilder::in_memory()?.team().spawn().await?;
    let ben = testing::node().await?;
    ben.join_ticket(&hub.invite(terms).await?.to_string())
        .await?;
    Ok((hub, ben))
}

async fn until_problem(sent: &SendHandle, code: &'static str) -> Result<()> {
    let reported = async {
        while sent.status().await?.problem != Some(code) {
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    };
    timeout(PATIENCE, reported).await.context(code)?
}

fn removal(node: &Node, may_have_run: bool) -> Option<DeliveryError> {
    Some(
        RequestError::Removed {
            account: node.did(),
            may_have_run,
        }
        .into(),
    )
}

#[tokio::test]
async fn messages_name_a_removal_until_the_readmission() -> Result<()> {
    let (hub, ben) = team(InviteOptions::default().uses(2).shared(true)).await?;
    ben.shutdown().await;
    let pending = hub.message(ben.did(), "before").await?;
    hub.members().remove(ben.did()).await?;
    assert_eq!(pending.status().await?.problem, Some(REMOVED));
    let new = hub.message(ben.did(), "after").await?;
    assert_eq!(new.status().await?.problem, Some(REMOVED));
    assert_eq!(
        hub.queue_stats().await?.destinations[0].problem,
        Some(REMOVED)
    );
    assert_eq!(
        hub.request(ben.did(), "x").await.err(),
        removal(&ben, false)
    );
    assert_eq!(hub.members().list().await?[1].open_invitations.len(), 1);

    hub.members().administration().readmit(ben.did()).await?;
    assert_ne!(pending.status().await?.problem, Some(REMOVED));
    assert_eq!(hub.members().list().await?[1].open_invitations, []);
    Ok(())
}

#[tokio::test]
async fn a_removal_ends_a_waiting_request() -> Result<()> {
    let (hub, ben) = team(InviteOptions::default()).await?;
    let request = hub.request(ben.did(), "x").timeout(10 * PATIENCE);
    let request = tokio::spawn(request.into_future());
    let mut receiver = ben.receiver();
    let _unanswered = timeout(PATIENCE, receiver.recv()).await??;
    hub.members().remove(ben.did()).await?;
    assert_eq!(
        timeout(PATIENCE, request).await??.err(),
        removal(&ben, true)
    );
    Ok(())
}

#[tokio::test]
#[ignore = "slow"]
async fn a_removed_node_names_its_own_removal() -> Result<()> {
    let (hub, ben) = team(InviteOptions::default()).await?;
    hub.members().remove(ben.did()).await?;
    until_problem(&ben.message(hub.did(), "x").await?, REMOVED).await?;
    let error = ben.request(hub.did(), "x").await.err();
    assert_eq!(error.map(|error| error.code()), Some(REMOVED));
    assert_eq!(ben.members().exclusion().context("a refusal")?.0, REMOVED);
    Ok(())
}

#[tokio::test]
#[ignore = "slow"]
async fn a_leaf_names_its_full_gateway() -> Result<()> {
    let gateway = crate::support::open_in_memory()
        .leaves_max(0)
        .spawn()
        .await?;
    let leaf = crate::support::open_in_memory().leaf(true).spawn().await?;
    leaf.add_peer(gateway.url().context("a URL")?)?;
    until_problem(&leaf.message(NOBODY, "x").await?, "leaf/full").await
}

#[tokio::test]
async fn a_team_and_its_invitations_url_are_saved() -> Result<()> {
    let dir = crate::support::temp_dir()?;
    drop(NodeBuilder::open(dir.path()).await?);
    let home = Home::at(dir.path());
    home.set_config("inbox.copies", "100")?;
    let hub = NodeBuilder::open(dir.path()).await?.team().spawn().await?;
    hub.invite(InviteOptions::default().url("http://192.0.2.7:7420"))
        .await?;
    hub.shutdown().await;

    let saved = home.settings(&Sources::default())?.config;
    assert_eq!(
        (saved.inbox_copies, saved.inbox_lifetime_ms),
        (100, 604_800_000)
    );
    let hub = Node::open(dir.path()).await?;
    assert!(
        hub.members()
            .membership()
            .is_some_and(|team| team.is_owner())
    );
    assert_eq!(
        hub.inspect().servers().advertised()[0].to_string(),
        "192.0.2.7"
    );
    Ok(())
}

#[tokio::test]
async fn a_groups_invitation_and_join_can_be_repeated() -> Result<()> {
    let (hub, ben) = team(InviteOptions::default()).await?;
    let group = hub.create_group("lunch", &[]).await?;
    let key = group.key_of(ben.did()).await?;
    let ticket = group.invite(&key, false).await?;
    assert_eq!(group.invite(&key, false).await?, ticket);

    let mut foreign = ticket.clone();
    foreign.network = NetworkId(2);
    let refused = ben.join_group(&foreign, None).await;
    assert!(matches!(refused, Err(GroupsError::OtherNetwork { .. })));

    let members = ben.members();
    let by_name = || members.join_group("lunch", None, JoinOptions::default());
    by_name().await?;
    let repeat = JoinOptions::default().exist_ok(true);
    assert_eq!(
        ben.join_group_with(&ticket, repeat.clone()).await?.id(),
        group.id()
    );
    let renamed = ben.join_group_with(&ticket, repeat.name("dinner")).await;
    assert!(matches!(renamed, Err(GroupsError::KnownAlready { .. })));
    hub.shutdown().await;
    assert_eq!(by_name().await?.id(), group.id());
    Ok(())
}

#[tokio::test]
#[ignore = "slow"]
async fn mail_by_did_is_sealed_to_the_key_of_a_contact() -> Result<()> {
    let [ann, _holder] = linked_with(["ann", "holder"], |node| node.open_network(true)).await?;
    let stranger = testing::node().await?;
    let key = ann.resolve(&stranger.account().to_string())?;
    ann.contacts().add("stranger", key).await?;
    let sent = ann.message(stranger.did(), "x").await?;
    assert_eq!(
        timeout(PATIENCE, sent.settled()).await??.state,
        SendState::Held
    );
    Ok(())
}

#[tokio::test]
async fn the_causes_of_a_failure_are_recorded_and_not_sent() -> Result<()> {
    let error = || anyhow!("disk unplugged").context("no prices");
    assert_eq!(
        HandlerError::from(error()),
        HandlerError::retry("no prices: disk unplugged")
    );
    let node = testing::node().await?;
    tokio::spawn(Worker::new(node.receiver()).run(move |message| async move {
        assert!(message.text() != Some("panic"), "on purpose");
        Err::<(), _>(HandlerError::park(error()))
    }));
    let failed = node.request("self", "x").timeout(PATIENCE).await.err();
    let reason = "no prices".to_owned();
    assert_eq!(failed, Some(RequestError::Failed { reason }.into()));

    node.message_to("self", "park").await?;
    node.message_to("self", "panic").await?;
    let retried = async {
        loop {
            let mut waiting = node.queue().waiting(Filter::default(), 2).await?;
            if let Some(reason) = waiting.pop().and_then(|message| message.reason) {
                return anyhow::Ok(reason);
            }
            sleep(POLL_INTERVAL).await;
        }
    };
    assert_eq!(
        timeout(PATIENCE, retried).await??,
        "the handler panicked: on purpose"
    );
    let parked = node.queue().parked(Filter::default(), 1).await?;
    assert_eq!(
        parked[0].reason.as_deref(),
        Some("no prices: disk unplugged")
    );
    Ok(())
}
