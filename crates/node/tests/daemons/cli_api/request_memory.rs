//! No input takes more memory than the largest legal one. Reads peak memory from Linux's `/proc`.

use std::fs;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::process::Command;

use overlane_node::delivery::BATCH_MAX;
use serde_json::{Value, json};

use crate::support::{Daemon, Place};

/// Large enough that a multiple of it stands out from the daemon's other memory.
const BODY_BYTES: usize = 16 << 20;

fn post(place: &Place, target: &str, body: &str) -> Value {
    let mut socket = UnixStream::connect(place.home().join("overlane.sock")).expect("a daemon");
    let head = format!(
        "POST {target} HTTP/1.0\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    socket.write_all((head + body).as_bytes()).expect("sent");
    let mut response = String::new();
    socket.read_to_string(&mut response).expect("a response");
    let (_, body) = response.split_once("\r\n\r\n").expect("a head");
    serde_json::from_str(body).expect("JSON")
}

/// How far the daemon's resident memory rises during `work`.
fn growth(daemon: &Daemon, work: impl FnOnce()) -> usize {
    let process = format!("/proc/{}", daemon.running.child.id());
    let peak = || {
        let status = fs::read_to_string(format!("{process}/status")).expect("a status");
        let line = status.lines().find_map(|it| it.strip_prefix("VmHWM:"));
        let kib = line.expect("a peak").trim().trim_end_matches(" kB");
        kib.parse::<usize>().expect("a number") << 10
    };
    fs::write(format!("{process}/clear_refs"), "5").expect("the peak is reset");
    let before = peak();
    work();
    peak().saturating_sub(before)
}

#[test]
#[ignore = "slow"]
fn cli_refused_request_takes_no_more_memory_than_a_legal_one() {
    let place = Place::with_node();
    let daemon = place.daemon();
    let batch = format!("/v1/messages/batch?to={}", "ab".repeat(20));
    let batch = batch.as_str();
    let (many, bad) = ("api/too_large", "api/bad_request");
    // An error that quotes U+007F takes six bytes for each.
    for (target, head, unit, tail, code) in [
        (batch, r#"{"messages":["#, "{},", "{}]}", many),
        (batch, r#"{"messages":["#, r#"{"text":"a"},"#, "{}]}", many),
        (batch, "\"", "\x7f", "\"", bad),
        (batch, r#"{"messages":""#, "\x7f", "\"}", bad),
        (batch, r#"{"messages":[""#, "\x7f", "\"]}", bad),
        (batch, r#"{"messages":[{""#, "a", "\":1}]}", bad),
        (batch, r#"{"messages":[{"text":"#, "[", "", bad),
        (batch, r#"{"other":["#, "0,", "0]}", bad),
        ("/v1/ack", r#"{"ids":["#, r#""a","#, r#""a"]}"#, many),
        ("/v1/nack", r#"{"ids":["#, r#""","#, r#""a"]}"#, many),
        ("/v1/queue/retry", r#"{"ids":""#, "\x7f", "\"}", bad),
        ("/v1/ack", "{\"", "a", "\":1}", bad),
        (
            "/v1/transactions/upload",
            r#"{"plain":""#,
            "\x7f",
            "\"}\nbody",
            bad,
        ),
    ] {
        let body = [head, &unit.repeat(BODY_BYTES / unit.len()), tail].concat();
        let grown = growth(&daemon, || {
            let refusal = post(&place, target, &body);
            assert!(refusal.to_string().len() < 1_000, "{target} {head}");
            assert_eq!(refusal["error"], code, "{target} {head}");
        });
        // Any body is in memory twice while its chunks are joined.
        assert!(grown < 3 * BODY_BYTES, "{target} {head}: {grown} bytes");
    }
}

#[test]
#[ignore = "slow"]
fn cli_json_lists_are_accepted_up_to_their_limit() {
    let place = Place::with_node();
    let _daemon = place.daemon();
    let target = format!("/v1/messages/batch?to={}", "ab".repeat(20));
    let batch = |count| json!({"messages": vec![json!({"text": ""}); count]}).to_string();
    let refused = post(&place, &target, &batch(BATCH_MAX + 1));
    assert_eq!(refused["error"], "api/too_large");
    let accepted = post(&place, &target, &batch(BATCH_MAX));
    assert_eq!(accepted["accepted"], BATCH_MAX);
    let ids = json!({"ids": accepted["ids"]}).to_string();
    assert_eq!(post(&place, "/v1/ack", &ids)["settled"], 0);
}

#[test]
#[ignore = "slow"]
fn cli_endless_input_is_refused_in_bounded_memory() {
    let place = Place::with_node();
    let _daemon = place.daemon();
    assert_eq!(place.overlane(["group", "create", "team"]).code, 0);
    let run = |input: &str, command: &str| {
        let script = format!("ulimit -d 262144; {input} | \"$0\" {command} --json");
        let mut shell = Command::new("sh");
        shell.args(["-c", &script, env!("CARGO_BIN_EXE_overlane")]);
        let output = shell.env("OVERLANE_HOME", place.home()).output();
        let output = output.expect("a shell");
        serde_json::from_slice::<Value>(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"))
    };
    let post = "group post team --lines";
    assert_eq!(run("cat /dev/zero", post)["error"], "group/over_bound");
    let words = "yes a | tr '\\n' ' ' | head -c 36000000";
    assert_eq!(run(words, "ack")["error"], "delivery/bad_id");
    let longest = overlane_node::groups::POST_BODY_MAX_BYTES;
    let lines = format!("printf '%40000s\\n%40000s\\n%{longest}s\\n' a b c");
    assert_eq!(run(&lines, post)["posts"], 3);
}
