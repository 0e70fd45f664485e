//! The guide's team, group and handler with state.

use std::sync::Arc;

use anyhow::Result;
use overlane_node::groups::{GroupInvitation, JoinOptions};
use overlane_node::prelude::*;
use overlane_node::testing::{linked, team};
use tokio::sync::Mutex;
use tokio::time::timeout;
use tracing::Instrument;

use super::PATIENCE;

#[tokio::test]
async fn every_member_of_a_test_team_knows_the_others() -> Result<()> {
    let names = ["hub", "ann", "ben"];
    let nodes = team(names).await?;
    for node in &nodes {
        assert_eq!(node.members().everyone()?.recipients.len(), 2);
        let contacts = node.contacts().list();
        for (other, name) in nodes.iter().zip(names) {
            if other.did() != node.did() {
                assert_eq!(contacts.display_name(other.did()).as_deref(), Some(name));
            }
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_test_team_refuses_a_repeated_name() {
    let error = team(["hub", "hub"]).await.unwrap_err();
    assert_eq!(error.code(), "contact/name_taken");
}

#[tokio::test]
async fn a_member_posts_one_body_and_reads_its_unsent_posts() -> Result<()> {
    let [hub, ann] = team(["hub", "ann"]).await?;
    let chat = hub.create_group("chat", &[]).await?;
    let key = chat.key_of(hub.members().resolve("ann").await?.did).await?;
    chat.invite_all(GroupInvitation::new().member(key)).await?;

    let members = ann.members();
    let chat = members
        .join_group("chat", None, JoinOptions::default())
        .await?;
    let posted = chat.post_one("hello").await?;
    let post = timeout(PATIENCE, chat.follow(0).next()).await??;
    assert_eq!((post.id, post.text()), (posted.id, Some("hello")));
    assert_eq!(chat.unsent().await?, []);

    hub.shutdown().await;
    let posted = chat.post_one(to_json(&[1, 2])?).await?;
    let unsent = chat.unsent().await?;
    assert_eq!(
        Vec::from_iter(unsent.iter().map(|post| post.id)),
        [posted.id]
    );
    assert_eq!(unsent[0].json::<[u8; 2]>()?, [1, 2]);
    Ok(())
}

#[tokio::test]
async fn a_handler_has_state_and_runs_in_its_workers_span() -> Result<()> {
    let _subscriber = tracing::subscriber::set_default(tracing_subscriber::registry());
    let [ann, ben] = linked(["ann", "ben"]).await?;
    let span = tracing::error_span!("shop");
    let expected = span.id().expect("an enabled span");
    let stock = Arc::new(Mutex::new(10_u32));
    let worker = Worker::new(ben.receiver()).run(move |request| {
        let stock = stock.clone();
        let expected = expected.clone();
        async move {
            if tracing::Span::current().id() != Some(expected) {
                return Err(HandlerError::reject("outside the worker's span"));
            }
            let wanted: u32 = request.json().map_err(HandlerError::park)?;
            let mut stock = stock.lock().await;
            let left: Result<u32, &str> = stock.checked_sub(wanted).ok_or("sold out");
            *stock = left.unwrap_or(*stock);
            Ok(to_json(&left)?)
        }
    });
    tokio::spawn(worker.instrument(span));
    for expected in [Ok(4), Err("sold out".to_owned())] {
        let reply = ann.request("ben", to_json(&6)?).timeout(PATIENCE).await?;
        assert_eq!(reply.json::<Result<u32, String>>()?, expected);
    }
    Ok(())
}
