//! Headers, requests and replies, and `send self`.

use std::fs;

use serde_json::json;

use super::delivery_http::post;
use super::{eventually, object, objects, out, run, text};
use crate::support::{Pair, Place};

#[test]
#[ignore = "slow"]
fn headers_reach_json_a_command_and_a_raw_response() {
    let pair = Pair::linked();
    let to = pair.receiver.did();
    let headers = "--header content-type=text/plain --header Note=a=é&b";
    for _ in 0..3 {
        let sent = object(&pair.here, &format!("send {to} hi --wait 90 {headers}"));
        assert_eq!(sent["state"], "delivered");
    }
    let expected = json!({"content-type": "text/plain", "Note": "a=é&b"});
    assert_eq!(object(&pair.there, "recv --count 1")["headers"], expected);
    let handler = "echo $OVERLANE_HEADER_CONTENT_TYPE $OVERLANE_HEADERS";
    let ran = (pair.there).overlane(["recv", "--count", "1", "--exec", handler]);
    assert_eq!(
        ran.out,
        "text/plain {\"Note\":\"a=é&b\",\"content-type\":\"text/plain\"}\n"
    );
    let raw = post(&pair.there, "/v1/receive?raw=true", &[], "");
    assert_eq!(raw.header("overlane-header"), "Note=a%3D%C3%A9%26b");

    let long = format!("a={}", "v".repeat(2_000));
    for bad in ["novalue", "=v", "a=1 --header a=2", &long] {
        run(&pair.here, &format!("send {to} x --json --header {bad}"))
            .is_refused(2, "delivery/bad_header");
    }
}

#[test]
fn one_daemon_serves_a_producer_and_its_workers() {
    let place = Place::with_node();
    let mut daemon = place.daemon();
    let sent = object(&place, "send self job --id k --header traceparent=1");
    assert_eq!(
        (text(&sent["state"]), text(&sent["to"])),
        ("delivered", daemon.did())
    );
    let again = object(&place, "send self job --id k --header traceparent=2");
    assert_eq!(
        (&again["id"], &again["duplicate"]),
        (&sent["id"], &json!(true))
    );
    let batch = json!({"messages": [{"text": "next", "headers": {"own": "2"}}]});
    let target = "/v1/messages/batch?to=self&header=all%3D1";
    post(
        &place,
        target,
        &["Content-Type: application/json"],
        batch.to_string(),
    );
    daemon.running.kill();
    let _daemon = place.daemon();
    let got = objects(&place, "recv --from self --count 2");
    assert_eq!(got[0]["id"], sent["id"]);
    assert_eq!(got[1]["headers"], json!({"all": "1", "own": "2"}));
}

#[test]
#[ignore = "slow"]
fn concurrent_requests_get_their_replies_and_failures_differ() {
    let mut pair = Pair::linked();
    let to = pair.receiver.did().to_owned();
    let ask = |body: &str, options: &str| format!("request {to} {body} {options}");
    let server = ["recv", "--namespace", "shout", "--reply", "--exec"];
    let _server = (pair.there).start(server.into_iter().chain(["tr a-z A-Z"]));
    let options = "--namespace shout --timeout 90s";
    eventually(|| run(&pair.here, &ask("up", options)).out == "UP");
    std::thread::scope(|scope| {
        for body in ["one", "two", "three"] {
            let (here, command) = (&pair.here, ask(body, options));
            scope.spawn(move || assert_eq!(out(here, &command), body.to_uppercase()));
        }
    });
    run(&pair.here, &ask("x", "--timeout 90s --json")).is_refused(3, "request/no_consumer");
    pair.receiver.running.terminate();
    run(&pair.here, &ask("x", "--timeout 90s --json")).is_refused(5, "request/offline");
    assert_eq!(object(&pair.here, "outbox list")["messages"], json!([]));
}

#[test]
#[ignore = "slow"]
fn a_script_can_tell_whether_the_handler_may_have_run() {
    let place = Place::with_node();
    let daemon = place.daemon();
    let command = format!("request {} x --timeout 3s --json", "ab".repeat(20));
    let unsent = run(&place, &command).is_refused(5, "request/offline");
    assert!(
        text(&unsent["message"]).ends_with("the handler has not run"),
        "{unsent}"
    );

    daemon.running.signal("-STOP");
    let frozen = run(&place, &command).is_refused(3, "request/timed_out");
    daemon.running.signal("-CONT");
    assert!(
        text(&frozen["message"]).ends_with("the handler may have run"),
        "{frozen}"
    );
}

#[test]
fn a_reader_that_cannot_reply_leaves_requests_alone() {
    let place = Place::with_node();
    let _daemon = place.daemon();
    std::thread::scope(|scope| {
        let reader = scope.spawn(|| out(&place, "recv --count 1 --timeout 90s"));
        eventually(|| object(&place, "queue list")["total_consumers"] == 1);
        run(&place, "request self early --timeout 60s --json").is_refused(3, "request/no_consumer");
        let _worker = place.start(["recv", "--reply", "--count", "1", "--exec", "tr a-z A-Z"]);
        eventually(|| object(&place, "queue list")["total_consumers"] == 2);
        assert_eq!(out(&place, "request self ping --timeout 60s"), "PING");
        eventually(|| object(&place, "queue list")["total_consumers"] == 1);
        out(&place, "send self note");
        assert_eq!(reader.join().expect("the reader ends"), "note\n");
    });
}

#[test]
fn a_request_that_expires_behind_a_busy_worker_never_runs() {
    let place = Place::with_node();
    let _daemon = place.daemon();
    let file = |name: &str| place.dir.path().join(name);
    let log = || fs::read_to_string(file("log")).unwrap_or_default();
    let handler = "echo $(cat) >>log; until [ -e go ]; do sleep 0.05; done; echo done";
    let _worker = place.start(["recv", "--reply", "--exec", handler]);
    out(&place, "send self busy");
    eventually(|| log() == "busy\n");
    run(&place, "request self late --timeout 1500ms --json").is_refused(3, "request/timed_out");
    fs::write(file("go"), "").expect("written");
    assert_eq!(out(&place, "request self next --timeout 90s"), "done\n");
    assert_eq!(log(), "busy\nnext\n");
}

#[test]
#[ignore = "slow"]
fn http_has_one_route_for_each_side() {
    let pair = Pair::linked();
    // A lease shows that the namespace has a consumer.
    pair.deliver("first\n");
    post(&pair.there, "/v1/receive?lease=1h", &[], "");
    let target = format!("/v1/request?to={}&timeout=90s", pair.receiver.did());
    let key = ["Idempotency-Key: k"];
    let reply = std::thread::scope(|scope| {
        let asked = scope.spawn(|| post(&pair.here, &target, &key, "ping").json());
        let request =
            post(&pair.there, "/v1/receive?wait=90", &[], "").json()["messages"][0].take();
        assert!(request["request"] == true && request["timeout_ms"].is_u64());
        let target = format!("/v1/reply?id={}&header=a=b", text(&request["lease"]));
        let first = post(&pair.there, &target, &key, [0, 255]).json();
        let again = post(&pair.there, &target, &key, [0, 255]).json();
        assert_eq!(
            (&again["id"], &again["duplicate"]),
            (&first["id"], &json!(true))
        );
        assert_eq!(
            post(&pair.there, &target, &[], "").json()["error"],
            "request/not_waiting"
        );
        asked.join().expect("a reply")
    });
    assert_eq!(
        (&reply["hex"], &reply["headers"]),
        (&json!("00ff"), &json!({"a": "b"}))
    );
    let repeated = post(&pair.here, &target, &key, "ping").json();
    assert_eq!(repeated["error"], "request/repeated");
}

#[test]
fn a_command_runs_a_request_again_only_after_its_own_delayed_nack() {
    let place = Place::with_node();
    let _daemon = place.daemon();
    let handler = format!(
        r#"job=$(cat); echo $job >>log
        case $job$OVERLANE_ATTEMPT in
            fail*) exit 1 ;;
            delay1) '{}' nack $OVERLANE_LEASE --delay 100ms ;;
            *) echo done ;;
        esac"#,
        env!("CARGO_BIN_EXE_overlane")
    );
    let _worker = place.start(["recv", "--reply", "--exec", &handler]);
    eventually(|| object(&place, "queue list")["total_consumers"] == 1);
    run(&place, "request self fail --timeout 90s --json").is_refused(3, "request/failed");
    assert_eq!(out(&place, "request self delay --timeout 90s"), "done\n");
    let log = fs::read_to_string(place.dir.path().join("log")).expect("a log");
    assert_eq!(log, "fail\ndelay\ndelay\n");
}

#[test]
#[ignore = "slow"]
fn an_oversized_reply_over_http_ends_its_request() {
    let place = Place::with_node();
    let _daemon = place.daemon();
    // A lease shows that the namespace has a consumer.
    out(&place, "send self first");
    post(&place, "/v1/receive?lease=1h", &[], "");
    for bytes in [60_000_001, 70_000_000] {
        let failed = std::thread::scope(|scope| {
            let asked = scope.spawn(|| post(&place, "/v1/request?to=self&timeout=90s", &[], ""));
            let request = post(&place, "/v1/receive?raw=true&wait=90", &[], "");
            let target = format!("/v1/reply?id={}", request.header("overlane-lease"));
            let refused = post(&place, &target, &[], vec![0; bytes]).json();
            assert_eq!(refused["error"], "delivery/too_large");
            asked.join().expect("an error").json()
        });
        let sizes = format!("{bytes} bytes and the limit is 60000000");
        assert_eq!(failed["error"], "request/failed");
        assert!(text(&failed["message"]).ends_with(&sizes), "{failed}");
    }
}

#[test]
#[ignore = "slow"]
fn a_worker_whose_reply_is_oversized_exits_with_1() {
    let place = Place::with_node();
    let _daemon = place.daemon();
    out(&place, "send self first");
    post(&place, "/v1/receive?lease=1h", &[], "");
    std::thread::scope(|scope| {
        let asked = scope.spawn(|| post(&place, "/v1/request?to=self&timeout=90s", &[], ""));
        let handler = "head -c 60000001 /dev/zero";
        let ran = place.overlane(["recv", "--count", "1", "--reply", "--exec", handler]);
        assert_eq!(ran.code, 1, "{ran:?}");
        let failed = asked.join().expect("an error").json();
        assert_eq!(failed["error"], "request/failed");
    });
}
