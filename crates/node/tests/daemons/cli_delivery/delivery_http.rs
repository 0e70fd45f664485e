//! The delivery routes, with requests written by hand.

mod bodies;

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;

use serde_json::{Value, json};

use crate::cli_delivery::{FORGED, text};
use crate::support::{Pair, Place};

const JSON: &str = "Content-Type: application/json";

pub(crate) struct Response {
    head: String,
    pub(crate) body: Vec<u8>,
}

impl Response {
    fn status(&self) -> &str {
        self.head.split(' ').nth(1).expect("a status")
    }

    pub(crate) fn header(&self, name: &str) -> &str {
        self.head
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
            .expect("the header")
    }

    pub(crate) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).expect("JSON")
    }
}

pub(crate) fn post(
    place: &Place,
    target: &str,
    headers: &[&str],
    body: impl AsRef<[u8]>,
) -> Response {
    let mut socket = UnixStream::connect(place.home().join("overlane.sock")).expect("a daemon");
    let (body, headers): (_, String) = (
        body.as_ref(),
        headers.iter().flat_map(|it| [it, "\r\n"]).collect(),
    );
    let head = format!(
        "POST {target} HTTP/1.0\r\n{headers}Content-Length: {}\r\n\r\n",
        body.len()
    );
    socket
        .write_all(&[head.as_bytes(), body].concat())
        .expect("sent");
    let mut response = Vec::new();
    socket.read_to_end(&mut response).expect("a response");
    let end = response
        .windows(4)
        .position(|it| it == b"\r\n\r\n")
        .expect("a head");
    let body = response.split_off(end + 4);
    Response {
        head: String::from_utf8(response).expect("text"),
        body,
    }
}

#[test]
#[ignore = "slow"]
fn a_raw_body_is_sent_once_leased_and_acknowledged() {
    let pair = Pair::linked();
    let target = format!(
        "/v1/messages?to={}&namespace=a%0Ab&ttl=1h&wait=90",
        pair.receiver.did()
    );
    let sent = post(&pair.here, &target, &["Idempotency-Key: k"], [0, 255]).json();
    assert_eq!(sent["state"], "delivered");
    let again = post(&pair.here, &target, &["Idempotency-Key: \"k\""], [0, 255]).json();
    assert_eq!(
        (&again["id"], &again["duplicate"]),
        (&sent["id"], &json!(true))
    );

    let id = text(&sent["id"]);
    let raw = post(&pair.there, "/v1/receive?raw=true", &[], "");
    assert_eq!(raw.body, [0, 255]);
    let headers =
        ["id", "from", "attempt", "namespace"].map(|name| raw.header(&format!("overlane-{name}")));
    assert_eq!(headers, [id, pair.sender.did(), "1", "a%0Ab"]);
    assert_eq!(
        post(&pair.there, "/v1/receive?raw=true&wait=0.05", &[], "").status(),
        "204"
    );
    assert_eq!(post(&pair.there, "/v1/nack", &[], id).json()["settled"], 1);
    let message = &post(&pair.there, "/v1/receive", &[], "").json()["messages"][0];
    assert_eq!(
        (&message["hex"], &message["attempt"]),
        (&json!("00ff"), &json!(2))
    );
    let acked = post(
        &pair.there,
        "/v1/ack",
        &[],
        json!({"ids": [id, FORGED]}).to_string(),
    );
    assert_eq!(acked.json(), json!({"settled": 1, "unknown": [FORGED]}));
}

#[test]
fn a_batch_with_a_rejected_message_is_not_delivered() {
    let place = Place::with_node();
    let _daemon = super::daemon_with(&place, "queue.max_bytes=64KiB");
    let lines = format!("one\n{}\nthree\n", "x".repeat(100_000));
    // The repeat sends only the rejected line again.
    for duplicates in [0, 2] {
        let target = "/v1/messages/batch?to=self&wait=90s";
        let batch = post(&place, target, &["Idempotency-Key: k"], lines.clone()).json();
        assert_eq!(batch["state"], "rejected");
        assert_eq!(batch["duplicates"], duplicates);
    }
}

#[test]
#[ignore = "slow"]
fn a_batch_is_accepted_whole_or_not_at_all() {
    let pair = Pair::linked();
    let target = format!("/v1/messages/batch?to={}&wait=90s", pair.receiver.did());
    let batch = |messages: Value| {
        post(
            &pair.here,
            &target,
            &[JSON],
            json!({"messages": messages}).to_string(),
        )
        .json()
    };
    let lines = post(&pair.here, &target, &["Idempotency-Key: k"], "a\r\nb\n").json();
    assert_eq!(
        (&lines["accepted"], &lines["state"]),
        (&json!(2), &json!("delivered"))
    );
    assert_eq!(
        batch(json!([{"text": "no"}, {"text": "x", "key": "k:1"}]))["error"],
        "delivery/key_reused"
    );
    assert_eq!(
        batch(json!([{"text": "no"}, {}]))["error"],
        "api/bad_request"
    );
    assert_eq!(
        post(&pair.here, &target, &[], "\n".repeat(8_193)).json()["error"],
        "api/too_large"
    );
    let mixed = batch(json!([{"hex": "63"}, {"text": "b", "key": "k:2"}]));
    assert_eq!(
        (&mixed["ids"][1], &mixed["duplicates"]),
        (&lines["ids"][1], &json!(1))
    );
    assert_eq!(pair.drain(), "a\nb\nc\n");
}

#[test]
#[ignore = "slow"]
fn a_single_transaction_refuses_an_idempotency_key() {
    let pair = Pair::linked();
    let headers = [JSON, "Idempotency-Key: k"];
    let mut request = json!({"destination": pair.receiver.did(), "namespace": "text"});
    let upload = format!("{request}\nhi");
    request["body"] = json!("6869");
    for (route, body) in [
        ("/v1/transactions", request.to_string()),
        ("/v1/transactions/upload", upload),
    ] {
        let refusal = post(&pair.here, route, &headers, body).json();
        assert_eq!(refusal["error"], "api/bad_request");
        assert!(text(&refusal["message"]).contains("/v1/messages"));
    }
    assert_eq!(pair.drain(), "");
}

#[test]
fn bad_requests_get_typed_errors() {
    let place = Place::with_node();
    let _daemon = place.daemon();
    for (target, body, error) in [
        ("/v1/messages", "x", "api/bad_request"),
        ("/v1/messages?to=nobody", "x", "api/bad_destination"),
        ("/v1/receive?max=0", "", "api/bad_request"),
        ("/v1/receive?max=2&raw=true", "", "api/bad_request"),
        ("/v1/receive?wait=-1", "", "api/bad_request"),
        ("/v1/receive?wait=1e18", "", "api/bad_request"),
        ("/v1/receive?lease=0", "", "api/bad_request"),
        ("/v1/receive?form=typo", "", "api/bad_request"),
        ("/v1/receive", r#"{"max": 5}"#, "api/bad_request"),
        ("/v1/receive?consumer=1", "", "api/no_such_consumer"),
        ("/v1/ack", "", "api/bad_request"),
        ("/v1/ack", "7", "delivery/bad_id"),
    ] {
        let response = post(&place, target, &[], body);
        assert_eq!(
            (response.status(), text(&response.json()["error"])),
            ("400", error),
            "{target}"
        );
    }
}
