//! What owners learn about their holders, and what outlasts a service or a release of the program.

use std::sync::Arc;

use futures_util::FutureExt;
use overlane_node::membership::InviteOptions;
use overlane_node::objects::{CallContext, Object, Remote};
use overlane_node::refs::RefState;
use overlane_node::testing;
use overlane_node::{Coded, Node, NodeBuilder};
use overlane_relay::refs::store::Store;
use overlane_relay::refs::table::Change;
use overlane_storage_native::RefsStore;
use tokio::sync::{Barrier, Notify, mpsc};

use super::{adder, given, pair};

fn console(seat: &Remote) -> Object<Remote> {
    Object::new(seat.clone())
        .method("login", async |seat, ()| Ok(seat))
        .method("logout", async |seat, given: Remote| {
            given.revoke("logged out").await?;
            Ok(given == seat)
        })
}

/// The driver answers in order, so `released` has its answer once a later question has one.
async fn is_released(node: &Node, object: &Remote) -> bool {
    let mut released = std::pin::pin!(object.released());
    if released.as_mut().now_or_never().is_some() {
        return true;
    }
    node.objects().load().await.unwrap();
    released.now_or_never().is_some()
}

#[tokio::test(flavor = "multi_thread")]
async fn law_an_object_is_released_by_its_last_holder() {
    let [server, client] = pair().await;
    let seat = server.objects().export(adder()).await.unwrap();
    let remote = given(&server, &client, console(&seat)).await;
    let local = server.objects().export(console(&seat)).await.unwrap();
    assert!(!is_released(&server, &seat).await);
    for consoles in [[&remote, &local], [&local, &remote]] {
        let first: Remote = consoles[0].call("login", ()).await.unwrap();
        let last: Remote = consoles[1].call("login", ()).await.unwrap();
        drop(first);
        // This call follows the drop.
        remote.call::<()>("unknown", ()).await.unwrap_err();
        assert!(!is_released(&server, &seat).await);
        drop(last);
        seat.released().await;
    }
    assert_eq!(server.objects().load().await.unwrap().failed_calls, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn law_a_release_waits_for_running_calls() {
    let [server, client] = pair().await;
    for is_revoked in [false, true] {
        let gate = Arc::new(Barrier::new(2));
        let seat = Object::new(gate.clone()).method("work", async |gate, own: Remote| {
            gate.wait().await;
            if own.reference().state() != RefState::Live {
                // A method must not wait for itself.
                own.released().await;
            }
            gate.wait().await;
            Ok(())
        });
        let seat = server.objects().export(seat).await.unwrap();
        let console = given(&server, &client, console(&seat)).await;
        let held: Remote = console.call("login", ()).await.unwrap();
        held.notify("work", &held).await.unwrap();
        drop(held);
        // This call follows the drop.
        console.call::<()>("unknown", ()).await.unwrap_err();
        if is_revoked {
            seat.revoke("expired").await.unwrap();
        }
        gate.wait().await;
        assert!(!is_released(&server, &seat).await);
        gate.wait().await;
        seat.released().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_member_is_released() {
    let server = NodeBuilder::in_memory()
        .unwrap()
        .private()
        .spawn()
        .await
        .unwrap();
    let client = testing::node().await.unwrap();
    client
        .join_ticket(
            &server
                .invite(InviteOptions::default())
                .await
                .unwrap()
                .to_string(),
        )
        .await
        .unwrap();
    let seat = server.objects().export(adder()).await.unwrap();
    let _held: Remote = given(&server, &client, console(&seat))
        .await
        .call("login", ())
        .await
        .unwrap();
    server.members().remove(client.did()).await.unwrap();
    seat.released().await;
    assert_eq!(server.objects().peers().await.unwrap(), []);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pipelined_object_equals_the_original() {
    let [server, client] = pair().await;
    for is_resolved in [false, true] {
        let seat = server.objects().export(adder()).await.unwrap();
        let console = given(&server, &client, console(&seat)).await;
        let pipelined = console.pipeline("login", ()).await.unwrap();
        if is_resolved {
            assert_eq!(
                pipelined.resolved().await,
                &console.call::<Remote>("login", ()).await.unwrap()
            );
        }
        assert_eq!(console.call("logout", pipelined).await, Ok(true));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_outlasts_its_service_until_it_has_crashed_four_times() {
    let node = testing::node().await.unwrap();
    let objects = node.objects();
    let (started, mut starts) = mpsc::unbounded_channel();
    let publish = async || {
        let reports = Object::new(started.clone()).method("build", async |started, ()| {
            started.send(CallContext::current().ok_or("no call")?.is_repeat())?;
            Ok(std::future::pending::<u8>().await)
        });
        objects.publish("reports", reports).await.unwrap()
    };
    let reports = objects
        .redeem_without_dialling(&publish().await)
        .await
        .unwrap();
    let call = tokio::spawn(reports.call::<u8>("build", ()).into_future());
    for run in 0..4 {
        assert_eq!(starts.recv().await, Some(run > 0));
        objects.detach("reports", true).await.unwrap();
        publish().await;
    }
    assert_eq!(call.await.unwrap().unwrap_err().code(), "refs/refused");
    assert_eq!(
        objects.load().await.unwrap().fatal_calls[0].to_string(),
        r#"a call to method "build" of "reports""#
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_restarted_leaf_finds_the_owner_of_its_stored_call() {
    let folder = crate::support::temp_dir().unwrap();
    let start_leaf = async || {
        NodeBuilder::open(folder.path().join("leaf"))
            .await
            .unwrap()
            .open_network(true)
            .leaf(true)
            .no_listen()
            .spawn()
            .await
            .unwrap()
    };
    let (other, server) = (
        crate::support::open_in_memory().spawn().await.unwrap(),
        crate::support::open_node(folder.path().join("server")).await,
    );
    let leaf = start_leaf().await;
    leaf.connect(other.url().unwrap()).await.unwrap();
    let bell = given(&server, &leaf, adder()).await;
    server.shutdown().await;
    bell.notify("ring", ()).await.unwrap();
    leaf.shutdown().await;

    let leaf = start_leaf().await;
    leaf.connect(other.url().unwrap()).await.unwrap();
    let (server, rung) = (
        crate::support::open_node(folder.path().join("server")).await,
        Arc::new(Notify::new()),
    );
    let bell = Object::new(rung.clone()).method("ring", async |rung, ()| {
        rung.notify_one();
        Ok(())
    });
    server.objects().publish("root", bell).await.unwrap();
    rung.notified().await;
}

/// Release 0.7.0 wrote the fixture. It has the published object's ticket, and then each row's key and value in hexadecimal.
#[tokio::test(flavor = "multi_thread")]
async fn golden_a_published_object_and_its_unanswered_call_from_0_7_0() {
    let mut lines = include_str!("store-0.7.0.txt").lines();
    let ticket: overlane_node::objects::Ticket = lines.next().unwrap().parse().unwrap();
    let rows = lines.map(|line| {
        let (key, value) = line.split_once(' ').unwrap();
        Change {
            key: hex::decode(key).unwrap(),
            value: Some(hex::decode(value).unwrap()),
        }
    });
    let folder = crate::support::temp_dir().unwrap();
    let mut store = RefsStore::open(&folder.path().join("references")).unwrap();
    store.commit(rows.collect()).unwrap();
    let node = NodeBuilder::in_memory()
        .unwrap()
        .refs_store(store)
        .spawn()
        .await
        .unwrap();
    let (log, mut logged) = mpsc::unbounded_channel();
    let orders = Object::new(log).method("order", async |log, (item, count): (String, u8)| {
        Ok(log.send((
            item,
            count,
            CallContext::current().ok_or("no call")?.is_repeat(),
        ))?)
    });
    assert_eq!(
        node.objects()
            .publish("orders", orders)
            .await
            .unwrap()
            .secret(),
        ticket.secret()
    );
    assert_eq!(logged.recv().await, Some(("tea".to_owned(), 2, true)));
}
