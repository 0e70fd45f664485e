//! Remote objects between embedded nodes.

mod blocking;
mod lifetimes;
mod order;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use overlane_core::wire::cbor::to_vec;
use overlane_link::http::Refusal;
use overlane_node::objects::{CallContext, MethodResult, Object, Remote};
use overlane_node::refs::{Answer, Call, RefState, Service, UNANSWERED_MAX};
use overlane_node::{Coded, Node, testing};
use overlane_storage_native::RefsStore;
use overlane_storage_native::testkit::MemoryStore;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, mpsc};

use crate::support::builder;

async fn pair() -> [Node; 2] {
    testing::linked(["server", "client"]).await.unwrap()
}

async fn given(server: &Node, client: &Node, object: impl Service) -> Remote {
    client
        .objects()
        .redeem(&server.objects().publish("root", object).await.unwrap())
        .await
        .unwrap()
}

fn adder() -> Object<()> {
    Object::new(()).method("add", async |(), (left, right): (u8, u8)| {
        Ok(left.checked_add(right).ok_or("overflow")?)
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_call_fails_alone_and_names_its_method() {
    let [server, client] = pair().await;
    let adder = given(&server, &client, adder()).await;
    for (call, code, text) in [
        (
            adder.call::<u8>("sub", (1, 2)),
            "refs/unknown_method",
            "\"sub\"",
        ),
        (adder.call("add", "one"), "refs/bad_arguments", "\"add\""),
        (adder.call("add", (1,)), "refs/bad_arguments", "\"add\""),
        (
            adder.call("add", (1, 2, 3)),
            "refs/bad_arguments",
            "more values",
        ),
        (
            adder.call("add", (255, 1)),
            "refs/refused",
            "\"add\" failed: overflow",
        ),
    ] {
        let error = call.await.unwrap_err();
        assert!(
            error.code() == code && error.to_string().contains(text),
            "{error}"
        );
    }
    assert_eq!(
        adder
            .call::<Remote>("add", (1, 2))
            .await
            .unwrap_err()
            .code(),
        "refs/bad_result"
    );
    let missing = adder.pipeline("open", ()).await.unwrap();
    assert!(
        missing
            .call::<()>("read", ())
            .await
            .unwrap_err()
            .to_string()
            .contains("\"open\"")
    );
    assert!(serde_json::to_string(&adder).is_err());
    assert_eq!(adder.call("add", (1, 2)).await, Ok(3));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_float_may_arrive_as_an_integer() {
    let node = testing::node().await.unwrap();
    let objects = node.objects();
    let half = Object::new(()).method("half", async |(), (number, _): (f64, Remote)| {
        Ok(number / 2.0)
    });
    let half = objects.export(half).await.unwrap();
    assert_eq!(half.call("half", (5, &half)).await, Ok(2.5));

    let shop = Object::new(()).method("offer", async |(), offer: (f64, Vec<u8>, Remote)| {
        Ok((offer.0, offer.1))
    });
    let shop = objects.export(shop).await.unwrap();
    let photo = ciborium::Value::Bytes(vec![0, 255]);
    assert_eq!(
        shop.call("offer", (20, photo, &shop)).await,
        Ok((20.0, vec![0_u8, 255]))
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn golden_several_arguments_differ_from_one_list() {
    let node = testing::node().await.unwrap();
    let objects = node.objects();
    let show = objects.export(async |call: Call| Answer::refuse(&hex::encode(call.bytes)));
    let show = show.await.unwrap();
    for (call, body) in [
        (show.call::<()>("x", (1, 2)), "830161789a000000020102"),
        (show.call("x", [1, 2]), "83016178820102"),
    ] {
        let error = call.await.unwrap_err().to_string();
        assert!(error.contains(body), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn golden_typed_bodies() {
    let node = testing::node().await.unwrap();
    let adder = node.objects().export(adder()).await.unwrap();
    let raw = async |body: &'static [u8]| adder.reference().send(body, &[]).await.unwrap().await;
    assert_eq!(
        &raw(b"\x83\x01\x63add\x82\x02\x03").await.unwrap().bytes[..],
        b"\x82\x01\x05"
    );
    let unknown = overlane_node::refs::CallError::Refused(b"\x84\x01\x01\x61x\x60"[..].into());
    assert_eq!(raw(b"\x83\x01\x61x\xf6").await.unwrap_err(), unknown);
    assert!(
        raw(b"\x83\x02\x63add\x82\x02\x03")
            .await
            .unwrap_err()
            .to_string()
            .contains("version 1")
    );
    let objects = node.objects();
    let check = objects.export(async |call: Call| {
        assert_eq!(
            (&call.bytes[..], call.refs.len()),
            (&b"\x83\x01\x61x\xa1\x64$ref\x00"[..], 1)
        );
        Answer::bytes(&b"\x82\x01\xf6"[..])
    });
    assert_eq!(check.await.unwrap().call("x", &adder).await, Ok(()));
}

#[tokio::test(flavor = "multi_thread")]
async fn values_carry_references_and_a_pipelined_one_follows_its_revocation() {
    let [server, client] = pair().await;
    let seat = server.objects().export(adder()).await.unwrap();
    let root = Object::new(seat.clone())
        .method("seat", async |seat, ()| Ok(seat))
        .method("append", async |seat, list: Vec<Option<Remote>>| {
            Ok([list, vec![Some(seat)]].concat())
        });
    let root = given(&server, &client, root).await;
    let list: Vec<Option<Remote>> = root.call("append", vec![None, Some(&root)]).await.unwrap();
    assert_eq!(
        list,
        [None, Some(root.clone()), root.call("seat", ()).await.ok()]
    );
    let pipelined = root.pipeline("seat", ()).await.unwrap();
    assert_eq!(pipelined.call("add", (1, 1)).await, Ok(2));
    seat.revoke("over").await.unwrap();
    assert!(matches!(pipelined.lost().await, RefState::Revoked(cause) if cause.text == "over"));
    assert_eq!(
        pipelined
            .try_notify("add", (1, 1))
            .await
            .unwrap_err()
            .code(),
        "refs/revoked"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reference_of_another_node_is_refused_in_calls_and_answers() {
    let [server, client] = pair().await;
    let foreign = client.objects().export(adder()).await.unwrap();
    let root = given(
        &server,
        &client,
        Object::new(foreign).method("get", async |foreign, ()| Ok(foreign)),
    )
    .await;
    let error = root
        .call::<Remote>("get", ())
        .await
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("the call ran") && error.contains("another node"),
        "{error}"
    );
    let foreign = server.objects().export(adder()).await.unwrap();
    assert_eq!(
        root.notify("get", foreign).await.unwrap_err().code(),
        "refs/foreign"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_timeout_reaches_the_handler() {
    let [server, client] = pair().await;
    let (ended, mut callers) = mpsc::unbounded_channel();
    let poll = Object::new(ended).method("poll", async |ended, ()| {
        let call = CallContext::current().ok_or("no call")?;
        call.abandoned().await;
        Ok(ended.send(call.caller())?)
    });
    let poll = given(&server, &client, poll).await;
    let error = poll
        .call::<()>("poll", ())
        .timeout(Duration::from_millis(1))
        .await
        .unwrap_err();
    assert_eq!(
        (error.code(), callers.recv().await),
        ("refs/timeout", Some(Some(client.did())))
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn law_nested_calls_beyond_the_window_do_not_deadlock() {
    async fn bounce((): (), (depth, next, own): (u8, Remote, Remote)) -> MethodResult<()> {
        match depth.checked_sub(1) {
            Some(depth) => Ok(next.call("bounce", (depth, own, &next)).await?),
            None => Ok(()),
        }
    }
    let [server, client] = pair().await;
    let root = given(&server, &client, Object::new(()).method("bounce", bounce)).await;
    let own = client
        .objects()
        .export(Object::new(()).method("bounce", bounce))
        .await
        .unwrap();
    let calls =
        (0..UNANSWERED_MAX + 10).map(|_| root.call::<()>("bounce", (3, &own, &root)).into_future());
    assert_eq!(
        try_join_all(calls).await.map(|all| all.len()),
        Ok(UNANSWERED_MAX + 10)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shutdown_finishes_running_calls_and_releases_what_is_not_stored() {
    let [server, client] = testing::linked_with(["server", "client"], |node| {
        node.shutdown_grace(Duration::from_secs(600))
    })
    .await
    .unwrap();
    let (subscribed, mut listeners) = mpsc::unbounded_channel();
    let root = Object::new(subscribed).method("listen", async |all, listener: Remote| {
        Ok(all.send(listener)?)
    });
    let root = given(&server, &client, root).await;
    let [started, finish] = [(); 2].map(|()| Arc::new(Notify::new()));
    let slow = Object::new([started.clone(), finish.clone()]).method(
        "work",
        async |[started, finish], ()| {
            started.notify_one();
            finish.notified().await;
            Ok(7)
        },
    );
    root.notify("listen", client.objects().export(slow).await.unwrap())
        .await
        .unwrap();
    let listener = listeners.recv().await.unwrap();
    let work = tokio::spawn(listener.call::<u8>("work", ()).into_future());
    started.notified().await;
    assert!(
        tokio::time::timeout(Duration::from_millis(100), client.shutdown())
            .await
            .is_err()
    );
    finish.notify_one();
    client.shutdown().await;
    assert_eq!(work.await.unwrap(), Ok(7));
    listener.lost().await;
    assert_eq!(
        listener.notify("work", ()).await.unwrap_err().code(),
        "refs/service_ended"
    );
    while !server.refs().kept().await.unwrap()[0].holders.is_empty() {}
}

#[tokio::test(flavor = "multi_thread")]
async fn a_published_ticket_outlasts_restarts_and_releases_but_not_its_revocation() {
    async fn start(number: u8, store: &MemoryStore, folder: &Path) -> Node {
        store.reopen();
        let references = RefsStore::open(&folder.join(number.to_string())).unwrap();
        builder(number, store)
            .refs_store(references)
            .spawn()
            .await
            .unwrap()
    }
    let (folder, store) = (tempfile::tempdir().unwrap(), MemoryStore::new());
    let client = start(2, &MemoryStore::new(), folder.path()).await;
    let server = start(1, &store, folder.path()).await;
    let first = server.objects().publish("adder", adder()).await.unwrap();
    let held = client.objects().redeem(&first).await.unwrap();
    server.shutdown().await;

    let server = start(1, &store, folder.path()).await;
    assert_eq!(server.objects().load().await.unwrap().unattached.len(), 1);
    let second = server.objects().publish("adder", adder()).await.unwrap();
    assert_eq!(second.secret(), first.secret());
    client.connect(server.url().unwrap()).await.unwrap();
    assert_eq!(held.call("add", (1, 2)).await, Ok(3));
    server.objects().release_peer(client.did()).await.unwrap();
    assert_eq!(
        client
            .objects()
            .redeem(&second)
            .await
            .unwrap()
            .call("add", (2, 2))
            .await,
        Ok(4)
    );
    assert!(matches!(held.lost().await, RefState::Broken(_)));
    server.objects().revoke("adder", "closed").await.unwrap();
    server.shutdown().await;

    let server = start(1, &store, folder.path()).await;
    let objects = server.objects();
    assert_eq!(
        objects.publish("adder", adder()).await.unwrap_err().code(),
        "refs/revoked"
    );
    objects.unpublish("adder").await.unwrap();
    assert_ne!(
        objects.publish("adder", adder()).await.unwrap().secret(),
        first.secret()
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn redeeming_waits_for_an_owner_with_too_many_new_links() {
    let spawn = async || crate::support::open_in_memory().spawn().await.unwrap();
    let (server, client) = (spawn().await, spawn().await);
    let mut ticket = server.objects().publish("root", adder()).await.unwrap();
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = ticket
        .url
        .replace(format!("http://{}", proxy.local_addr().unwrap()))
        .unwrap();
    let refusal = to_vec(&Refusal {
        code: "signal/guard_full".to_owned(),
        message: String::new(),
        refuser: server.did(),
    });
    // The proxy refuses the first offer, and passes the second to the server.
    tokio::spawn(async move {
        let (mut first, _) = proxy.accept().await.unwrap();
        // A client drops the connection if a response arrives before its request has begun.
        first.read_u8().await.unwrap();
        let length = refusal.len();
        let head = format!(
            "HTTP/1.1 503 Busy\r\ncontent-type: application/cbor\r\ncontent-length: {length}\r\n\r\n"
        );
        first
            .write_all(&[head.as_bytes(), &refusal].concat())
            .await
            .unwrap();
        let (mut second, _) = proxy.accept().await.unwrap();
        let mut upstream = TcpStream::connect(url.trim_start_matches("http://"))
            .await
            .unwrap();
        copy_bidirectional(&mut second, &mut upstream).await
    });
    let adder = client.objects().redeem(&ticket).await.unwrap();
    assert_eq!(adder.call::<u8>("add", (2, 3)).await.unwrap(), 5);
}
