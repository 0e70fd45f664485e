//! Many clients of one daemon: their waiting calls, their attachments and their encoders.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use super::delivery_http::post;
use super::{FORGED, eventually, object, objects, run, text};
use crate::support::{Place, Running, host, workspace};

fn open(place: &Place, call: &str) -> UnixStream {
    let mut socket = UnixStream::connect(place.home().join("overlane.sock")).expect("a daemon");
    write!(socket, "{call} HTTP/1.0\r\nContent-Length: 0\r\n\r\n").expect("sent");
    socket
}

fn first_object(stream: impl Read) -> Value {
    let mut lines = BufReader::new(stream).lines();
    lines
        .find_map(|line| serde_json::from_str(&line.expect("a line")).ok())
        .expect("JSON")
}

#[test]
#[ignore = "slow"]
fn law_waiting_calls_keep_no_ack_out_and_their_limit_is_named() {
    let place = Place::with_node();
    // This allows 96 calls of each kind, and 84 to one application.
    let script = r#"ulimit -n 256 && exec "$0" run --json --set api.listen=127.0.0.1:0"#;
    let mut shell = Command::new("sh");
    shell
        .args(["-c", script, env!("CARGO_BIN_EXE_overlane")])
        .env("OVERLANE_HOME", place.home());
    let mut daemon = Running::of(shell);
    let (up, app) = (daemon.line(), object(&place, "app add jobs"));
    let (host, token) = (host(text(&up["api"])), text(&app["token"]));
    let over_tcp = |call: &str, body: &str| {
        let mut socket = TcpStream::connect(host).expect("a listener");
        let head = format!(
            "Host: {host}\r\nAuthorization: Bearer {token}\r\nContent-Length: {}",
            body.len()
        );
        write!(socket, "{call} HTTP/1.0\r\n{head}\r\n\r\n{body}").expect("sent");
        socket
    };
    let consumers = || object(&place, "queue list")["total_consumers"].take();
    let calls = ["GET /v1/consumer", "POST /v1/receive?wait=1h"];
    let of_app = calls.map(|call| [(); 84].map(|()| over_tcp(call, "")));
    let of_node = calls.map(|call| [(); 11].map(|()| open(&place, call)));
    eventually(|| consumers() == 190);
    for call in calls {
        assert_eq!(
            first_object(over_tcp(call, ""))["error"],
            "api/too_many_waiting"
        );
    }
    let last = calls.map(|call| open(&place, call));
    eventually(|| consumers() == 192);
    assert_eq!(
        first_object(open(&place, calls[1]))["error"],
        "api/too_many_waiting"
    );
    assert_eq!(
        first_object(over_tcp("POST /v1/ack", FORGED))["unknown"],
        json!([FORGED])
    );
    for command in ["health", "doctor"] {
        let answer = run(&place, command);
        assert!(
            answer.code == 1 && answer.out.contains("96 open streams"),
            "{answer:?}"
        );
    }
    drop((of_app, of_node, last));
    eventually(|| consumers() == 0 && run(&place, "health").code == 0);
}

#[test]
#[ignore = "slow"]
fn an_on_demand_daemon_stays_until_its_last_client_leaves() {
    let place = Place::with_node();
    for (clients, detaches) in [(0, false), (2, false), (2, true)] {
        let mut command = place.command(["run", "--json", "--stop-when-unused"]);
        command.stdin(Stdio::piped());
        let mut daemon = Running::of(command);
        assert_eq!(daemon.line()["up"], true);
        let mut streams: Vec<_> = (0..clients)
            .map(|_| open(&place, "POST /v1/attach"))
            .collect();
        let names: Vec<_> = streams.iter().map(first_object).collect();
        drop(daemon.child.stdin.take());
        for (left, name) in names.iter().enumerate().rev() {
            object(&place, "send self job");
            if detaches {
                let target = format!("/v1/detach?attachment={}", text(&name["attachment"]));
                assert_eq!(post(&place, &target, &[], "").json()["stopping"], left == 0);
            } else {
                streams.pop();
            }
        }
        assert!(daemon.child.wait().expect("its end").success());
    }
}

#[test]
fn interop_batches_of_cbor_x_and_cbor2_are_read() {
    let place = Place::with_node();
    let _daemon = place.daemon();
    let target = "/v1/messages/batch?to=self&namespace=%20jobs%0D%0A";
    let send = |body: &[u8]| post(&place, target, &["Content-Type: application/cbor"], body).json();
    let corpus = workspace().join("crates/batch/fuzz/corpus/cbor_tags");
    for name in [
        "cbor-x",
        "cbor-x-records",
        "cbor2-shared-values",
        "cbor2-string-references",
    ] {
        let batch = std::fs::read(corpus.join(name)).expect("a batch");
        assert_eq!(send(&batch[..batch.len() - 1])["error"], "api/bad_request");
        assert_eq!(send(&batch)["accepted"], 2, "{name}");
        for message in objects(&place, "recv --count 2 --namespace jobs\r") {
            let fields = ["text", "headers", "namespace"].map(|field| &message[field]);
            assert_eq!(json!(fields), json!(["hi", {"k": "v"}, "jobs"]), "{name}");
        }
    }
    let bomb = [
        &b"\xd8\x1c\x9f\xd8\x1c\x59\x80\0"[..],
        &[0; 1 << 15],
        &b"\xd8\x1d\x01".repeat(600),
    ]
    .concat();
    for (body, cause) in [
        (&b"\xd8\x33\x80"[..], "tag 51"),
        (&b"\xd8\x40".repeat(40)[..], "too deeply"),
        (&bomb[..], "expand too far"),
    ] {
        let refusal = send(body);
        assert!(text(&refusal["message"]).contains(cause), "{refusal}");
    }
}
