//! The nodes of `testing`: closed, restarted and cut off.

use std::time::Duration;

use anyhow::{Context, Result};
use overlane_node::groups::{Group, GroupInvitation, JoinOptions};
use overlane_node::objects::Object;
use overlane_node::policy::{Connecting, Decision, Policy};
use overlane_node::prelude::*;
use overlane_node::testing;
use tokio::time::timeout;

use super::{NOBODY, PATIENCE};

const MOMENT: Duration = Duration::from_millis(500);

/// Creates a group, and returns the member's handle.
async fn joined_chat(owner: &Node, member: &Node) -> Result<Group> {
    let chat = owner.create_group("chat", &[]).await?;
    let invitation = GroupInvitation::new().member(member.account());
    chat.invite_all(invitation).await?;
    let members = member.members();
    Ok(members
        .join_group("chat", None, JoinOptions::default())
        .await?)
}

async fn next_text(node: &Node) -> Result<String> {
    let message = timeout(PATIENCE, node.receiver().recv()).await??;
    let text = message.text().context("text")?.to_owned();
    message.ack().await?;
    Ok(text)
}

#[tokio::test]
async fn a_test_node_admits_only_those_whom_it_invites() -> Result<()> {
    let hub = testing::node().await?;
    let guest = testing::node().await?;
    assert!(
        hub.members()
            .membership()
            .is_some_and(|team| team.is_owner())
    );
    assert_eq!(hub.own_ticket().unwrap_err().code(), "overlay/closed");
    assert!(guest.connect(hub.url().context("a URL")?).await.is_err());
    let invitation = hub.invite(InviteOptions::default().name("guest")).await?;
    guest.join_ticket(&invitation.to_string()).await?;
    hub.message_to("guest", "welcome").await?;
    assert_eq!(next_text(&guest).await?, "welcome");
    Ok(())
}

#[tokio::test]
async fn linked_nodes_join_a_group_by_its_name() -> Result<()> {
    let [_hub, ann, ben] = testing::linked(["hub", "ann", "ben"]).await?;
    let chat = joined_chat(&ann, &ben).await?;
    assert_eq!(chat.view().await?.owner, ann.did());
    Ok(())
}

#[tokio::test]
async fn a_restarted_test_node_keeps_its_state() -> Result<()> {
    let [hub, ann] = testing::team(["hub", "ann"]).await?;
    let chat = joined_chat(&hub, &ann).await?;
    chat.post_one("before").await?;
    timeout(PATIENCE, chat.follow(0).next()).await??;
    let clock = || Object::new(()).method("time", async |(), ()| Ok(12));
    let ticket = hub.objects().publish("clock", clock()).await?;
    hub.contacts().add("nobody", NOBODY).await?;
    ann.message_to("hub", "read").await?;
    assert_eq!(next_text(&hub).await?, "read");
    ann.message_to("hub", "unread").await?.delivered().await?;
    hub.shutdown().await;
    ann.message_to("hub", "unsent").await?;

    let ann = testing::restart(ann).await?;
    let old = hub.clone();
    let hub = testing::restart(hub).await?;
    assert_eq!(hub.did(), old.did());
    assert!(
        hub.members()
            .membership()
            .is_some_and(|team| team.is_owner())
    );
    assert_eq!(hub.resolve("nobody")?.did, NOBODY);
    assert_eq!(next_text(&hub).await?, "unread");
    assert_eq!(next_text(&hub).await?, "unsent");
    let chat = ann.find_group("chat").await?.context("the group")?;
    assert_eq!(chat.follow(0).next().await?.text(), Some("before"));
    hub.objects().publish("clock", clock()).await?;
    let clock = ann.objects().redeem(&ticket).await?;
    assert_eq!(clock.call::<u8>("time", ()).await?, 12);

    let twice = testing::restart(old).await.unwrap_err();
    assert!(twice.to_string().contains("has been restarted"), "{twice}");
    Ok(())
}

#[tokio::test]
async fn a_test_node_restarts_on_its_port_or_not_at_all() -> Result<()> {
    let node = testing::node().await?;
    let url = node.url().context("a URL")?.to_owned();
    node.shutdown().await;
    let other = std::net::TcpListener::bind(url.trim_start_matches("http://"))?;
    let error = testing::restart(node.clone()).await.unwrap_err();
    assert!(
        matches!(error, overlane_node::NodeError::ListenInUse { .. }),
        "{error}"
    );
    drop(other);
    assert_eq!(testing::restart(node).await?.url(), Some(&*url));
    Ok(())
}

#[tokio::test]
async fn an_open_test_node_restarts_open() -> Result<()> {
    let [ann, ben] = testing::linked_with(["ann", "ben"], |node| node.open_network(true)).await?;
    let ben = testing::restart(ben).await?;
    assert!(ben.members().membership().is_none());
    ann.message_to("ben", "hello").await?;
    assert_eq!(next_text(&ben).await?, "hello");
    Ok(())
}

#[tokio::test]
async fn law_nothing_crosses_a_cut_until_it_ends() -> Result<()> {
    let [hub, ann, ben] = testing::team(["hub", "ann", "ben"]).await?;
    testing::cut_off(&[&ann]).await?;
    ben.message_to("ann", "in").await?;
    ann.message(ben.did(), "out").await?;
    hub.message_to("ben", "beside").await?;
    assert_eq!(next_text(&ben).await?, "beside");
    let ann = testing::restart(ann).await?;
    assert!(ann.connect(hub.url().context("a URL")?).await.is_err());
    assert!(hub.connect(ann.url().context("a URL")?).await.is_err());
    for node in [&ann, &ben] {
        assert!(timeout(MOMENT, node.receiver().recv()).await.is_err());
    }

    testing::reconnect(&[&ann]).await?;
    assert_eq!(next_text(&ann).await?, "in");
    assert_eq!(next_text(&ben).await?, "out");
    Ok(())
}

#[tokio::test]
async fn nodes_that_are_cut_off_together_reach_each_other() -> Result<()> {
    let [hub, ann, ben] = testing::linked(["hub", "ann", "ben"]).await?;
    let chat = joined_chat(&ben, &ann).await?;
    testing::cut_off(&[&hub, &ann]).await?;
    chat.post_one("offline").await?;
    ann.message_to("hub", "still here").await?;
    assert_eq!(next_text(&hub).await?, "still here");
    assert_eq!(chat.unsent().await?.len(), 1);

    testing::reconnect(&[&hub, &ann]).await?;
    assert!(ann.links().iter().any(|link| link.peer == ben.did()));
    let post = timeout(PATIENCE, chat.follow(0).next()).await??;
    assert_eq!(post.text(), Some("offline"));
    Ok(())
}

#[tokio::test]
async fn a_test_node_asks_its_own_policy() -> Result<()> {
    struct Hermit;

    impl Policy for Hermit {
        fn before_connect(&self, _: &Connecting) -> Decision {
            Decision::Refuse
        }
    }

    let team = testing::team_with(["hub", "ann"], |node| node.policy(Hermit)).await;
    assert!(team.unwrap_err().to_string().contains("policy"));
    Ok(())
}

#[tokio::test]
async fn a_node_with_a_home_is_not_restarted_or_cut_off() -> Result<()> {
    let dir = crate::support::temp_dir()?;
    let node = Node::open(dir.path()).await?;
    let cut = testing::cut_off(&[&node]).await.unwrap_err();
    let restart = testing::restart(node.clone()).await.unwrap_err();
    for error in [cut, restart] {
        assert!(error.to_string().contains("not a test node"), "{error}");
    }
    node.status().await?;
    node.shutdown().await;
    Ok(())
}
