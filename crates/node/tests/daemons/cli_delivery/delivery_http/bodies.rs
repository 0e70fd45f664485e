//! Bodies in every type and encoding, and the statuses that clients act on.

use std::collections::BTreeSet;
use std::fs::{self, File};

use ciborium::Value as Cbor;
use overlane_daemon::api::delivery::{BatchAccepted, MessageList, ReplyMessage, Settled};
use serde_json::json;

use super::{JSON, post};
use crate::cli_delivery::text;
use crate::support::{Pair, Place};

const FORM: &str = "Content-Type: application/x-www-form-urlencoded";
const PLAIN: &str = "Content-Type: text/plain;charset=UTF-8";
const CBOR: [&str; 2] = ["Content-Type: application/cbor", "Accept: application/cbor"];

/// An address that no node has.
const NOBODY: &str = "0123456789abcdef0123456789abcdef01234567";

/// A CBOR map with one list.
#[expect(clippy::unwrap_used, reason = "a helper of tests")]
fn encoded(key: &str, list: Vec<Cbor>) -> Vec<u8> {
    let value = Cbor::Map(vec![(key.into(), Cbor::Array(list))]);
    let mut bytes = Vec::new();
    ciborium::into_writer(&value, &mut bytes).unwrap();
    bytes
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[test]
#[ignore = "slow"]
fn binary_bodies_travel_in_cbor() {
    let pair = Pair::linked();
    let target = format!("/v1/messages/batch?to={}&wait=90s", pair.receiver.did());
    let bodies = [vec![0, 10, 255], vec![], vec![7; 100_000]];
    let messages = bodies
        .clone()
        .map(|body| Cbor::Map(vec![("body".into(), body.into())]));
    let batch = encoded("messages", messages.to_vec());
    let sent = post(&pair.here, &target, &CBOR, &batch);
    assert_eq!(sent.header("content-type"), "application/cbor");
    let sent: BatchAccepted = ciborium::from_reader(&sent.body[..]).unwrap();
    assert_eq!(sent.state.as_deref(), Some("delivered"));

    let received = post(&pair.there, "/v1/receive?max=9", &CBOR[1..], "");
    let received: MessageList = ciborium::from_reader(&received.body[..]).unwrap();
    let received = received.messages;
    assert!(
        received
            .iter()
            .all(|it| it.text.is_none() && it.hex.is_none())
    );
    assert_eq!(
        Vec::from_iter(received.iter().map(|it| it.body().unwrap().to_vec())),
        bodies
    );
    let ids = encoded("ids", sent.ids.into_iter().map(Cbor::Text).collect());
    let acked = post(&pair.there, "/v1/ack", &CBOR, ids);
    let acked: Settled = ciborium::from_reader(&acked.body[..]).unwrap();
    assert_eq!(acked.settled, 3);

    let request = format!("/v1/request?to={}&timeout=90s", pair.receiver.did());
    let reply = std::thread::scope(|scope| {
        let reply = scope.spawn(|| post(&pair.here, &request, &CBOR[1..], "ping"));
        let asked = post(&pair.there, "/v1/receive?raw=true&wait=90s", &[], "");
        let target = format!("/v1/reply?id={}", asked.header("overlane-id"));
        post(&pair.there, &target, &[], [0, 255]);
        reply.join().unwrap()
    });
    let reply: ReplyMessage = ciborium::from_reader(&reply.body[..]).unwrap();
    assert_eq!(
        (reply.body().unwrap().to_vec(), reply.hex),
        (vec![0, 255], None)
    );

    // The list has no end, so only counting while parsing gives this error.
    let endless = [&b"\xa1\x68messages\x9f"[..], &[0xa0; 9_000]].concat();
    let trailing = [&batch[..], &[0]].concat();
    for (body, status) in [
        (&endless[..], "413"),
        (&batch[..40], "400"),
        (&trailing[..], "400"),
    ] {
        assert_eq!(post(&pair.here, &target, &CBOR, body).status(), status);
    }
    assert_eq!(post(&pair.here, &target, &[], &batch).status(), "415");
}

#[test]
#[ignore = "slow"]
fn the_json_of_ordinary_messages_is_that_of_the_list() {
    let pair = Pair::linked();
    let target = format!("/v1/messages?to={}&wait=90s", pair.receiver.did());
    for body in [&b"a \"quoted\"\nline"[..], b"\xff\0", b""] {
        assert_eq!(post(&pair.here, &target, &[], body).status(), "200");
    }
    let response = post(&pair.there, "/v1/receive?max=9", &[], "").body;
    let list: MessageList = serde_json::from_slice(&response).unwrap();
    assert_eq!(overlane_daemon::api::to_json(&list).unwrap(), response);
    let bodies: Vec<_> = list
        .messages
        .iter()
        .map(|message| message.body().unwrap())
        .collect();
    assert_eq!(bodies, [&b"a \"quoted\"\nline"[..], b"\xff\0", b""]);
}

#[test]
#[ignore = "slow"]
fn a_receive_carries_acks_and_its_cbor_is_that_of_the_list() {
    let pair = Pair::linked();
    for query in ["", "&header=a=b", "&file_name=c"] {
        let target = format!("/v1/messages?to={}&wait=90s{query}", pair.receiver.did());
        assert_eq!(post(&pair.here, &target, &[], "body").status(), "200");
    }
    let (mut lease, mut ids) = (String::new(), String::new());
    for (headers, file_name) in [(0, None), (1, None), (0, Some("c"))] {
        let response = post(&pair.there, "/v1/receive?ack=true", &CBOR[1..], &lease).body;
        let list: MessageList = ciborium::from_reader(&response[..]).unwrap();
        let mut again = Vec::new();
        ciborium::into_writer(&list, &mut again).unwrap();
        assert_eq!(again, response);
        let message = &list.messages[0];
        assert_eq!(
            (message.headers.len(), message.file_name.as_deref()),
            (headers, file_name)
        );
        lease = message.lease.clone().unwrap();
        ids += &format!("{} ", message.id);
    }
    assert_eq!(
        post(&pair.there, "/v1/receive", &[], &lease).status(),
        "400"
    );
    assert_eq!(
        post(&pair.there, "/v1/receive?ack=true", &[], "no-id").status(),
        "400"
    );
    assert_eq!(post(&pair.there, "/v1/ack", &[], ids).json()["settled"], 1);
}

#[test]
#[ignore = "slow"]
fn a_batch_is_understood_or_refused_by_name() {
    let pair = Pair::linked();
    let target = format!("/v1/messages/batch?to={}&wait=90s", pair.receiver.did());
    let batch = json!({"messages": [{"text": "é"}, {"text": "b"}]});
    let (compact, indented) = (batch.to_string(), format!("{batch:#}\n"));
    let refused: [(&[&str], Vec<u8>, &str); 13] = [
        (&[FORM], indented.clone().into(), "application/json"),
        (&[FORM], compact.clone().into(), "application/json"),
        (&[PLAIN], compact.clone().into(), "application/json"),
        (&[], indented.replace(']', ",]").into(), "application/json"),
        (
            &[],
            utf16(&format!("\u{feff}{indented}")),
            "application/json",
        ),
        (
            &[],
            format!("// orders\n{indented}").into(),
            "application/json",
        ),
        (&[], b"[\n 1,\n 2\n]".into(), "application/json"),
        (&[], b"\xff\xfe\0\0a\0\0\0".into(), "UTF-16"),
        (&[], b"\x1f\x8b\x08\0\n\0".into(), "gzip"),
        (&["Content-Encoding: br"], b"a\n".into(), "\"br\""),
        (
            &["Content-Type: multipart/form-data; boundary=x"],
            b"--x\r\n".into(),
            "multipart",
        ),
        (
            &["Content-Type: application/msgpack"],
            b"\x92\x0a\x0a".into(),
            "msgpack",
        ),
        (
            &[JSON],
            br#"{"messages": [{"body": "00"}]}"#.into(),
            "byte string",
        ),
    ];
    for (headers, body, name) in refused {
        let response = post(&pair.here, &target, headers, body);
        assert!(matches!(response.status(), "400" | "415"), "{name}");
        let message = response.json()["message"].clone();
        assert!(text(&message).contains(name), "{name}: {message}");
    }
    let understood: [(&[&str], Vec<u8>); 7] = [
        (&[JSON], format!("\u{feff}{indented}").into()),
        (&[JSON], utf16(&format!("\u{feff}{indented}"))),
        (
            &["Content-Type: Application/Batch+JSON; charset=utf-8"],
            compact.clone().into(),
        ),
        (&[FORM], "\u{feff}é\r\nb".into()),
        (&[FORM], utf16("\u{feff}é\r\nb\r\n")),
        (
            &["Content-Type: text/plain; charset=UTF-16LE"],
            utf16("é\nb"),
        ),
        (&["Content-Encoding: identity"], "é\nb\n".into()),
    ];
    for (headers, body) in understood {
        assert_eq!(
            post(&pair.here, &target, headers, body).json()["accepted"],
            2
        );
    }
    // JSON Lines stay lines, also if one has the form of a batch.
    let mut expected = "é\nb\n".repeat(7);
    for lines in [
        format!("{compact}\n"),
        format!("{compact}\n{compact}\n"),
        "[info] up\n{\n".to_owned(),
    ] {
        assert_eq!(post(&pair.here, &target, &[], &lines).status(), "200");
        expected += &lines;
    }
    assert_eq!(pair.drain(), expected);
}

#[test]
#[ignore = "slow"]
fn send_lines_drops_a_byte_order_mark_and_converts_utf16() {
    let pair = Pair::linked();
    let input = pair.here.dir.path().join("lines");
    let send = |bytes: Vec<u8>| {
        fs::write(&input, bytes).unwrap();
        let mut command = pair.here.command(["send", pair.receiver.did(), "--lines"]);
        command.stdin(File::open(&input).unwrap()).output().unwrap()
    };
    assert!(send(utf16("\u{feff}é\r\ntwo\r\n")).status.success());
    let refused = send(b"\xff\xfe\0\0a\0\0\0".into());
    assert_eq!(refused.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&refused.stderr).contains("UTF-16"));
    assert!(send("\u{feff}[\n1\n]\n".into()).status.success());
    let received = pair
        .there
        .overlane(["recv", "--count", "5", "--timeout", "90"]);
    assert_eq!(received.out, "é\ntwo\n[\n1\n]\n");
}

#[test]
fn a_live_message_to_a_group_may_be_compressed() {
    let place = Place::with_node();
    let _daemon = place.daemon();
    assert_eq!(place.overlane(["group", "create", "team"]).code, 0);
    let gzip = ["Content-Encoding: gzip"];
    let body = b"\x1f\x8b\x08\0".to_vec();
    let response = post(&place, "/v1/groups/live?group=team", &gzip, body);
    assert_eq!(response.status(), "200");
}

#[test]
fn only_a_request_that_can_succeed_later_gets_409() {
    let place = Place::with_node();
    let mut daemon = place.start(["run", "--json", "--set", "outbox.max_bytes=1MiB"]);
    daemon.line();
    let send = |route: &str, headers: &[&str], body: Vec<u8>| {
        let response = post(&place, &format!("/v1/{route}to={NOBODY}"), headers, body);
        format!("{} {}", response.status(), text(&response.json()["error"]))
    };
    assert_eq!(
        send("messages/batch?", &[], vec![b'\n'; 8_193]),
        "413 api/too_large"
    );
    assert_eq!(
        send("messages?", &[], vec![0; 61_000_000]),
        "413 api/too_large"
    );
    assert_eq!(
        send("messages?", &[], vec![0; 2 << 20]),
        "413 delivery/outbox_full"
    );
    let namespace = format!("messages?namespace={}&", "n".repeat(65));
    assert_eq!(send(&namespace, &[], vec![]), "400 api/namespace_too_long");
    let gzip = ["Content-Encoding: gzip"];
    assert_eq!(
        send("messages?", &gzip, vec![0; 1 << 20]),
        "415 api/unsupported_body"
    );
    let first = post(
        &place,
        &format!("/v1/messages?to={NOBODY}"),
        &[],
        vec![0; 600_000],
    );
    assert_eq!(first.status(), "200");
    assert_eq!(
        send("messages?", &[], vec![0; 600_000]),
        "409 delivery/outbox_full"
    );

    let wrong = post(&place, "/v1/status", &[], "");
    assert_eq!((wrong.status(), wrong.header("allow")), ("405", "GET,HEAD"));
}

#[test]
#[ignore = "slow"]
fn json_fields_take_durations() {
    let pair = Pair::linked();
    let request = json!({"destination": pair.receiver.did(), "namespace": "text", "body": "68", "wait_ms": "1m 30s", "receipt_ms": "90000"});
    let sent = post(
        &pair.here,
        "/v1/transactions",
        &[JSON],
        format!("\u{feff}{request}"),
    )
    .json();
    assert!(sent["receipt"].is_string(), "{sent}");
    let taken = post(
        &pair.here,
        "/v1/offer_again",
        &[JSON],
        r#"{"wait_ms": "soon"}"#,
    )
    .json();
    assert!(
        text(&taken["message"]).contains("wait_ms: \"soon\" is not a duration"),
        "{taken}"
    );
}

#[test]
fn a_group_post_with_a_key_is_posted_once() {
    let place = Place::with_node();
    let mut daemon = place.daemon();
    assert_eq!(place.overlane(["group", "create", "team"]).code, 0);
    let send = |key: &str, bodies: &[&str]| {
        let headers = [JSON, &format!("Idempotency-Key: {key}")];
        let request = json!({"group": "team", "bodies": bodies});
        post(&place, "/v1/groups/post", &headers, request.to_string()).json()
    };
    let first = std::thread::scope(|scope| {
        let sends = [(); 4].map(|()| scope.spawn(|| send("a\"b", &["61", "62"])));
        sends.map(|it| it.join().unwrap())
    });
    assert!(first[0]["posts"][1]["seq"].is_u64() && first.iter().all(|it| *it == first[0]));
    daemon.running.kill();
    let _daemon = place.daemon();
    assert_eq!(send(r#""a\"b""#, &["61", "62"]), first[0]);
    for other in [&["6162"][..], &["61"], &["61", "62", "63"]] {
        assert_eq!(send("a\"b", other)["error"], "group/key_reused");
    }
    send("next", &["61"]);
    assert_eq!(
        place.overlane(["group", "log", "team"]).out.lines().count(),
        3
    );
}

#[test]
fn the_document_has_unique_operations_and_declares_durations() {
    let document = serde_json::to_value(overlane_daemon::api::PublishedOpenApi).unwrap();
    let mut ids = BTreeSet::new();
    for methods in document["paths"].as_object().unwrap().values() {
        for operation in methods.as_object().unwrap().values() {
            assert!(ids.insert(text(&operation["operationId"])), "{operation}");
        }
    }
    let lifetime = &document["components"]["schemas"]["InviteRequest"]["properties"]["lifetime_ms"];
    assert_eq!(lifetime["type"], json!(["integer", "string", "null"]));
}
