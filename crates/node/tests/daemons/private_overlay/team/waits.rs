//! A caller's `wait` while its node is still linking, and idle limits while mail waits at the server.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;

use overlane_daemon::api::Client;
use overlane_node::home::Home;
use serde_json::{Value, json};

use super::super::{Host, until};
use crate::cli_delivery::delivery_http::post;
use crate::support::host;

impl Host {
    fn signal(&self, signal: &str) {
        self.daemon.as_ref().unwrap().running.signal(signal);
    }

    fn get(&self, path: &str) -> Value {
        let client = Client::of(&Home::at(self.place.home()));
        let runtime = tokio::runtime::Runtime::new().unwrap();
        runtime.block_on(client.get(path)).unwrap()
    }
}

/// Forwards one offer to the hub, and suspends the hub before its answer arrives. The dialler then has a server that is
/// answering, and no link.
fn answer_and_suspend(listener: &TcpListener, hub: &Host) {
    let (mut dialler, _) = listener.accept().unwrap();
    let mut server = TcpStream::connect(host(&hub.url)).unwrap();
    let (mut offer, mut to_server) = (dialler.try_clone().unwrap(), server.try_clone().unwrap());
    thread::spawn(move || std::io::copy(&mut offer, &mut to_server));
    let mut answer = Vec::new();
    server.read_to_end(&mut answer).unwrap();
    hub.signal("-STOP");
    dialler.write_all(&answer).unwrap();
}

#[test]
#[ignore = "slow"]
fn cli_a_short_wait_is_answered_while_the_node_still_waits_for_its_names() {
    let hub = Host::team();
    let [ben, mut ann] = ["ben", "ann"].map(|name| Host::colleague(&hub.invite(&[name]), &[]));
    hub.ok(&["group", "create", "lunch"]);
    hub.ok(&["group", "invite", "lunch", "ann"]);
    ann.ok(&["group", "join", "lunch"]);
    ann.ok(&["send", "ben", "first"]);
    ann.stop();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let proxy = format!("http://{}", listener.local_addr().unwrap());
    ann.ok(&["peer", "drop", &hub.url]);
    ann.ok(&["peer", "add", &proxy]);
    thread::scope(|scope| {
        scope.spawn(|| answer_and_suspend(&listener, &hub));
        ann.start(&["--leaf"]);
    });

    let place = &ann.place;
    let group = r#"{"group": "lunch", "from": 0}"#;
    thread::scope(|scope| {
        for (target, body) in [
            ("/v1/messages?to=ben&wait=0", "single"),
            ("/v1/messages/batch?to=ben&wait=1ms", "batch"),
            ("/v1/messages/many?all=true&wait=1ms", "many"),
            ("/v1/receive?wait=1ms", ""),
            ("/v1/receive?from=ben&wait=1ms", ""),
            ("/v1/groups/read?cursor=new&wait=1ms", group),
            ("/v1/groups/read?cursor=now&wait=1ms", group),
        ] {
            scope.spawn(move || {
                let kind = (body == group).then_some("Content-Type: application/json");
                let response = post(place, target, kind.as_slice(), body);
                assert_eq!(response.json().get("error"), None, "{target}");
                assert_eq!(response.header("overlane-current"), "false", "{target}");
            });
        }
    });
    // The node's own wait has outlasted those calls, because it still holds one that asks for it.
    thread::scope(|scope| {
        let target = "/v1/messages?to=ben&wait=0";
        scope.spawn(|| post(place, target, &["Overlane-Ready: wait"], "patient"));
        until("a waiting call", || {
            ann.get("/v1/queue/ready/delay")["age_ms"] == 0
        });
        hub.signal("-CONT");
    });

    ann.ok(&["peer", "add", &hub.url]);
    let received = ben
        .place
        .overlane("recv --count 5 --timeout 90s".split(' '));
    let mut bodies = Vec::from_iter(received.out.lines());
    bodies.sort_unstable();
    assert_eq!(bodies, ["batch", "first", "many", "patient", "single"]);
}

#[test]
#[ignore = "slow"]
fn cli_an_idle_limit_begins_once_the_node_has_read_its_mail() {
    let hub = Host::team();
    let [mut ben, ann] = ["ben", "ann"].map(|name| Host::colleague(&hub.invite(&[name]), &[]));
    ann.tells(&ben, "hello");
    let restart_with_mail = |ben: &mut Host, body: &str| {
        ben.stop();
        assert_eq!(
            ann.ok(&["send", "ben", body, "--wait", "60"])["state"],
            "held"
        );
        ben.start(&["--leaf"]);
    };
    restart_with_mail(&mut ben, "work");
    let received = ben.place.overlane(["recv", "--timeout", "1ms"]);
    assert_eq!((&*received.out, &*received.err), ("work\n", ""));

    restart_with_mail(&mut ben, "more");
    assert_eq!(ben.get("/v1/queue/ready"), json!({"current": true}));
    assert_eq!(ben.ok(&["recv", "--timeout", "0"])["text"], "more");

    drop(hub);
    ben.stop();
    ben.start(&["--leaf"]);
    assert_eq!(ben.get("/v1/queue/ready"), json!({"current": false}));
    let received = ben.place.overlane(["recv", "--timeout", "0"]);
    assert_eq!(received.code, 0);
    assert!(received.err.contains("more may be waiting"), "{received:?}");
}
