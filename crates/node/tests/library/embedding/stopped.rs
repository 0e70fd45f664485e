//! A node that has stopped is gone: its handles change nothing, and its handlers and methods end.

use std::collections::BTreeMap;
use std::future::pending;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use overlane_node::delivery::{App, Filter};
use overlane_node::groups::{GroupRetention, Start};
use overlane_node::home::Home;
use overlane_node::link::NodeUrl;
use overlane_node::objects::{CallContext, Object};
use overlane_node::prelude::*;
use overlane_node::share::{Fetch, share};
use overlane_node::{Fault, testing};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::{NOBODY, PATIENCE};
use crate::support::{account, temp_dir};

/// The source text of each call that does not fail as a stopped node's must, with its error.
macro_rules! not_closed {
    ($($call:expr),* $(,)?) => {{
        let mut wrong = Vec::new();
        $(
            let result = timeout(PATIENCE, Box::pin(async { $call.await })).await.context(stringify!($call))?;
            let error = result.err().map(|error| (error.code(), error.fault()));
            if !matches!(error, Some(("node/closed" | "group/closed", Fault::Usage))) {
                wrong.push((stringify!($call), error));
            }
        )*
        wrong
    }};
}

/// The hash of each file below `dir`.
fn contents(dir: &Path) -> Result<BTreeMap<PathBuf, blake3::Hash>> {
    let mut files = BTreeMap::new();
    for entry in std::fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() {
            files.extend(contents(&path)?);
        } else {
            files.insert(path.clone(), blake3::hash(&std::fs::read(path)?));
        }
    }
    Ok(files)
}

#[tokio::test]
async fn law_no_handle_of_a_stopped_node_changes_its_home() -> Result<()> {
    let dir = temp_dir()?;
    let home = dir.path().join("home");
    let node = Node::open(&home).await?;
    let [ben, other] = [testing::node().await?, testing::node().await?];
    let invitation = node.invite(InviteOptions::default().uses(2)).await?;
    ben.join_ticket(&invitation.to_string()).await?;
    let ticket = ben.objects().publish("idle", Object::new(())).await?;
    let remote = node.objects().redeem(&ticket).await?;
    let exported = node.objects().export(Object::new(())).await?;
    let group = node.create_group("chat", &[]).await?;
    let subscription = group.subscribe("view", Start::Now).await?;
    let sent = node.message(NOBODY, "waits").await?;
    node.message(node.did(), "job").await?;
    let received = node.receiver().recv().await?;
    let folder = dir.path().join("folder");
    std::fs::create_dir(&folder)?;
    let url = other.url().context("a URL")?;
    let public = NodeUrl::parse("http://192.0.2.1:7400")?;
    node.shutdown().await;

    let before = contents(&home)?;
    let (contacts, members, objects) = (node.contacts(), node.members(), node.objects());
    let stranger = account(9);
    let wrong = not_closed![
        contacts.add("other", NOBODY),
        contacts.remove(ben.did()),
        contacts.block(NOBODY),
        contacts.unblock(NOBODY),
        contacts.tag(ben.did(), ["ops"]),
        node.invite(InviteOptions::default()),
        node.invite(InviteOptions::default().name("cy")),
        members.remove(ben.did()),
        members.rename(ben.did(), "benjamin"),
        members.revoke_invitation(invitation.id()),
        members.administration().appoint(ben.did()),
        node.connect(url),
        async { node.add_peer(url) },
        node.ping(ben.did()),
        node.status(),
        node.inspect().role(),
        node.inspect().servers().advertise(vec![public.clone()]),
        node.delegatees().rotate(),
        node.mailbox().fetch(),
        node.mailbox().status(),
        node.message(ben.did(), ""),
        node.request(ben.did(), ""),
        node.outbox().cancel_all(NOBODY),
        node.queue().waiting(Filter::default(), 1),
        node.receiver().recv(),
        sent.cancel(),
        received.ack(),
        node.apps().add(App::new("shop")),
        node.app("shop").message(ben.did(), ""),
        async { node.live("pose").send(ben.did(), "") },
        async { node.live("pose").listen() },
        node.live("pose").reach(ben.did()),
        node.create_group("other", &[]),
        node.groups(),
        group.post_one(""),
        group.invite(stranger.key(), false),
        group.set_retention(GroupRetention::default()),
        group.read(0, 1),
        group.sync(None),
        group.who(),
        group.subscribe("other", Start::Now),
        group.clone().leave(),
        async { group.live("pose").send("") },
        group.live("pose").reach(),
        subscription.unsubscribe(),
        objects.publish("new", Object::new(())),
        objects.export(Object::new(())),
        objects.redeem(&ticket),
        objects.redeem_without_dialling(&ticket),
        objects.release_peer(ben.did()),
        objects.peers(),
        remote.call::<()>("any", ()),
        remote.reference().token(b""),
        exported.revoke("over"),
        share(&node, &folder),
        Fetch::of(&node, &ticket),
    ];
    assert_eq!(wrong, []);
    assert_eq!(contents(&home)?, before);
    Ok(())
}

#[tokio::test]
async fn the_contacts_of_a_stopped_node_without_a_home_refuse_changes() -> Result<()> {
    let node = testing::node().await?;
    node.shutdown().await;
    assert_eq!(not_closed![node.contacts().block(NOBODY)], []);
    Ok(())
}

#[test]
fn a_node_that_has_ended_with_its_runtime_leaves_its_home_alone() -> Result<()> {
    let dir = temp_dir()?;
    let old = tokio::runtime::Runtime::new()?.block_on(Node::open(dir.path()))?;
    tokio::runtime::Runtime::new()?.block_on(async {
        // The stores' threads release the home by themselves.
        let home = Home::at(dir.path());
        let lock = async {
            loop {
                match home.lock() {
                    Ok(lock) => return lock,
                    Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
                }
            }
        };
        let _lock = timeout(PATIENCE, lock).await?;
        assert_eq!(not_closed![old.contacts().block(NOBODY)], []);
        Ok(())
    })
}

#[tokio::test]
async fn no_other_handle_keeps_a_dropped_node_running() -> Result<()> {
    let dir = temp_dir()?;
    let node = Node::open(dir.path()).await?;
    let group = node.create_group("chat", &[]).await?;
    let handles = (
        (node.objects(), node.refs(), node.members(), node.mailbox()),
        (node.delegatees(), node.subscriptions(), node.app("shop")),
        (node.live("pose"), group.live("pose"), group.clone()),
        (node.outbox(), node.queue(), node.contacts().clone()),
    );
    node.objects().publish("all", Object::new(handles)).await?;
    let mut posts = group.follow(0);
    drop(node);
    assert!(timeout(PATIENCE, posts.next()).await?.is_err());
    Node::open(dir.path()).await?.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn running_methods_and_handlers_end_with_their_node() -> Result<()> {
    for shuts_down in [true, false] {
        let builder = NodeBuilder::in_memory()?.shutdown_grace(Duration::from_millis(10));
        let node = builder.spawn().await?;
        // The channel closes when the object's state and both handlers are gone.
        let (started, mut starts) = mpsc::unbounded_channel();
        let object = Object::new(started.clone()).method("hang", async |started, ()| {
            started.send(())?;
            Ok(pending::<u8>().await)
        });
        let remote = node.objects().export(object).await?;
        remote.notify("hang", ()).await?;
        node.message(node.did(), "job").await?;
        let worker = tokio::spawn(Worker::new(node.receiver()).run(move |_| {
            let started = started.clone();
            async move {
                started.send(())?;
                pending::<Result<(), HandlerError>>().await
            }
        }));
        for _ in 0..2 {
            starts.recv().await.context("a start")?;
        }
        if shuts_down {
            node.shutdown().await;
        } else {
            drop(node);
        }
        timeout(PATIENCE, worker).await???;
        assert_eq!(timeout(PATIENCE, starts.recv()).await?, None);
    }
    Ok(())
}

#[tokio::test]
async fn a_long_poll_delays_no_stop_and_is_answered_after_the_next_start() -> Result<()> {
    let dir = temp_dir()?;
    let builder = NodeBuilder::open(dir.path()).await?;
    let server = builder.shutdown_grace(Duration::MAX).spawn().await?;
    let (started, mut starts) = mpsc::unbounded_channel();
    let object = || {
        Object::new(started.clone()).method("poll", async |started, ()| {
            let call = CallContext::current().ok_or("no call")?;
            if call.is_repeat() {
                return Ok("an event");
            }
            started.send(())?;
            call.abandoned().await;
            Ok("nobody waits for this")
        })
    };
    let ticket = server.objects().publish("events", object()).await?;
    let client = testing::node().await?;
    let invitation = server.invite(InviteOptions::default()).await?;
    client.join_ticket(&invitation.to_string()).await?;
    let remote = client.objects().redeem(&ticket).await?;
    let answer = tokio::spawn(remote.call::<String>("poll", ()).into_future());
    starts.recv().await.context("a start")?;
    timeout(PATIENCE, server.shutdown()).await?;

    let server = Node::open(dir.path()).await?;
    server.objects().publish("events", object()).await?;
    assert_eq!(timeout(PATIENCE, answer).await???, "an event");
    Ok(())
}

#[tokio::test]
async fn a_method_that_shuts_its_node_down_runs_to_its_end() -> Result<()> {
    let builder = NodeBuilder::in_memory()?.shutdown_grace(Duration::MAX);
    let node = builder.spawn().await?;
    let (ended, mut ends) = mpsc::unbounded_channel();
    let object = Object::new((node.clone(), ended)).method("stop", async |(node, ended), ()| {
        node.shutdown().await;
        tokio::task::yield_now().await;
        Ok(ended.send(())?)
    });
    let remote = node.objects().export(object).await?;
    remote.notify("stop", ()).await?;
    assert_eq!(timeout(PATIENCE, ends.recv()).await?, Some(()));
    Ok(())
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_child_process_inherits_no_descriptor() -> Result<()> {
    use std::process::Command;

    const IS_ALONE: &str = "OVERLANE_TEST_IS_ALONE";
    // The nodes of other tests would spoil the count.
    if std::env::var_os(IS_ALONE).is_none() {
        let mut test = Command::new(std::env::current_exe()?);
        let test = test.arg("a_child_process_inherits_no_descriptor");
        let output = test.env(IS_ALONE, "1").output()?;
        let report = String::from_utf8(output.stdout)?;
        assert!(report.contains("ok. 1 passed"), "{report}");
        return Ok(());
    }
    let inherited = || -> Result<String> {
        let listing = Command::new("ls").arg("/proc/self/fd").output()?;
        Ok(String::from_utf8(listing.stdout)?)
    };
    let before = inherited()?;
    let dir = temp_dir()?;
    let node = Node::open(dir.path()).await?;
    let ben = testing::node().await?;
    let invitation = node.invite(InviteOptions::default()).await?;
    ben.join_ticket(&invitation.to_string()).await?;
    assert_eq!(inherited()?, before);
    Ok(())
}
