//! The outbox and the receive queue through the command line and HTTP, with real daemons.

mod apps;
pub(crate) mod delivery_http;
mod fanout;
mod outbox_retry;
mod polls;
mod readers;
mod requests;
mod rollbacks;
mod shared_api;
mod summaries;
mod workers;

use std::fs::{self, File};
use std::io::{Read, Write};
use std::process::Stdio;

use crate::support::{Answer, Daemon, Pair, Place, Running, eventually, text};
use serde_json::{Value, json};

/// A well-formed id that no message has.
const FORGED: &str = "0123456789abcdef01234567-5";

/// Runs a command whose arguments contain no spaces.
pub(crate) fn run(place: &Place, command: &str) -> Answer {
    place.overlane(command.split(' '))
}

#[track_caller]
pub(crate) fn out(place: &Place, command: &str) -> String {
    let answer = run(place, command);
    assert_eq!(answer.code, 0, "{command}: {answer:?}");
    answer.out
}

#[track_caller]
pub(crate) fn objects(place: &Place, command: &str) -> Vec<Value> {
    let lines = out(place, &format!("{command} --json"));
    lines
        .lines()
        .map(|line| serde_json::from_str(line).expect("JSON"))
        .collect()
}

#[track_caller]
pub(crate) fn object(place: &Place, command: &str) -> Value {
    objects(place, command).remove(0)
}

pub(crate) fn daemon_with(place: &Place, setting: &str) -> Daemon {
    let mut running = place.start(["run", "--json", "--set", setting]);
    let up = running.line();
    assert_eq!(up["up"], true, "{up}");
    Daemon { running, up }
}

/// Lines of 100 digits.
fn numbered(count: usize) -> String {
    (0..count)
        .map(|number| format!("{number:0100}\n"))
        .collect()
}

impl Pair {
    fn send_lines(&self, input: &str, options: &[&str]) -> Answer {
        let file = self.here.dir.path().join("input");
        fs::write(&file, input).expect("written");
        let mut command = self
            .here
            .command(["send", self.receiver.did(), "--lines", "--json"]);
        let output = command
            .args(options)
            .stdin(File::open(file).expect("input"))
            .output()
            .expect("a process");
        Answer {
            code: output.status.code().expect("an exit code"),
            out: String::from_utf8(output.stdout).expect("text"),
            err: String::from_utf8(output.stderr).expect("text"),
        }
    }

    fn deliver(&self, lines: &str) {
        self.await_delivery(&self.send_lines(lines, &[]).json()["last_id"]);
    }

    fn await_delivery(&self, id: &Value) {
        out(&self.here, &format!("outbox show {} --wait 90", text(id)));
    }

    pub(crate) fn drain(&self) -> String {
        out(&self.there, "recv --timeout 0")
    }

    fn start_receiver(&mut self) {
        self.receiver = self.there.daemon();
        self.link();
    }
}

#[test]
fn a_delivered_message_and_its_key_survive_kills() {
    let mut pair = Pair::linked();
    let to = pair.receiver.did().to_owned();
    let sent = pair.send(&[
        "pay 100",
        "--id",
        "order \"7\" é",
        "--receipt-file",
        "proof",
    ]);
    assert_eq!(sent["state"], "delivered");
    assert_eq!(sent["arrived"], json!({"state": "delivered"}));
    assert_eq!(
        object(&pair.here, "receipt verify proof")["digest"],
        sent["digest"]
    );
    let line = pair.here.overlane_reading(["send", &to, "-"], b"piped").out;
    pair.sender.running.kill();
    pair.receiver.running.kill();
    pair.sender = pair.here.daemon();
    pair.start_receiver();

    let again = pair.send(&["pay 100", "--id", "order \"7\" é"]);
    assert_eq!(
        (&again["id"], &again["duplicate"]),
        (&sent["id"], &json!(true))
    );
    pair.here
        .overlane(["send", &to, "pay 200", "--id", "order \"7\" é", "--json"])
        .is_refused(2, "delivery/key_reused");
    let received = objects(&pair.there, "recv --timeout 0");
    assert_eq!(received.len(), 2);
    assert_eq!(
        ["id", "from", "text", "attempt"].map(|field| &received[0][field]),
        [
            &sent["id"],
            &pair.sender.up["did"],
            &json!("pay 100"),
            &json!(1)
        ]
    );
    assert_eq!(line, format!("delivered {}\n", text(&received[1]["id"])));
    assert_eq!(received[1]["text"], "piped");
    assert_eq!(run(&pair.there, "recv --count 1 --timeout 50ms").code, 1);
}

#[test]
fn messages_to_an_offline_node_wait_unless_cancelled_or_expired() {
    let (here, there) = (Place::with_node(), Place::with_node());
    let (sender, receiver) = (here.daemon(), there.daemon());
    let pair = Pair {
        here,
        there,
        sender,
        receiver,
    };
    let line = out(&pair.here, &format!("send {} first", pair.receiver.did()));
    assert!(
        line.starts_with("queued ") && line.lines().count() == 1,
        "{line}"
    );
    let cancelled = pair.send(&["cancelled"]);
    let expired = pair.send_lines("expired", &["--ttl", "1ms"]).json();
    let last = pair.send(&["last"]);
    let cancel = |sent: &Value| {
        run(
            &pair.here,
            &format!("outbox cancel {} --json", text(&sent["id"])),
        )
    };
    assert_eq!(cancel(&cancelled).json()["state"], "cancelled");
    let shown = run(
        &pair.here,
        &format!("outbox show {} --wait 90", text(&expired["last_id"])),
    );
    assert!(
        shown.code == 1 && shown.out.starts_with("expired "),
        "{shown:?}"
    );
    assert_eq!(
        object(&pair.here, "outbox list")["messages"][1]["id"],
        last["id"]
    );
    assert_eq!(out(&pair.here, "outbox list --failed").lines().count(), 2);

    pair.link();
    pair.await_delivery(&last["id"]);
    assert_eq!(pair.drain(), "first\nlast\n");
    assert_eq!(object(&pair.here, "outbox list"), json!({"messages": []}));
    cancel(&last).is_refused(2, "delivery/not_pending");
}

#[test]
#[ignore = "slow"]
fn lines_arrive_once_in_order_and_a_slow_pipe_is_not_buffered() {
    let pair = Pair::linked();
    pair.deliver("crlf\r\n\nunterminated");
    assert_eq!(pair.drain(), "crlf\n\nunterminated\n");

    let input: String = (0..9_000).map(|number| format!("{number}\n")).collect();
    assert_eq!(pair.send_lines("0\n1\n", &["--id", "job"]).code, 0);
    let sent = pair.send_lines(&input, &["--id", "job"]).json();
    assert_eq!(
        (&sent["accepted"], &sent["duplicates"]),
        (&json!(9_000), &json!(2))
    );
    assert!(out(&pair.there, "recv --count 9000") == input);
    let changed = pair.send_lines("other\n", &["--id", "job"]);
    assert_eq!(changed.is_refused(2, "delivery/key_reused")["accepted"], 0);

    let mut command = pair
        .here
        .command(["send", pair.receiver.did(), "--lines", "--json"]);
    command.stdin(Stdio::piped());
    let mut sending = Running::of(command);
    let mut pipe = sending.child.stdin.take().expect("a pipe");
    for (written, received) in [("one\ntw", "one\n"), ("o\n", "two\n")] {
        pipe.write_all(written.as_bytes()).expect("written");
        assert_eq!(out(&pair.there, "recv --count 1"), received);
    }
    drop(pipe);
    assert_eq!(sending.line()["accepted"], 2);
}

#[test]
#[ignore = "slow"]
fn a_full_outbox_reports_accepted_lines_or_waits() {
    let (here, there) = (Place::with_node(), Place::with_node());
    let (sender, receiver) = (
        daemon_with(&here, "outbox.max_bytes=1048576"),
        there.daemon(),
    );
    let pair = Pair {
        here,
        there,
        sender,
        receiver,
    };
    let input = numbered(10_000);
    let refusal = pair.send_lines(&input, &["--wait", "300ms"]);
    assert!(
        refusal.err.contains("waiting for deliveries"),
        "{refusal:?}"
    );
    let accepted = refusal.is_refused(3, "delivery/outbox_full")["accepted"]
        .as_u64()
        .expect("a count");
    assert!(accepted > 0);
    run(
        &pair.here,
        &format!("send {} --file input --json", pair.receiver.did()),
    )
    .is_refused(3, "delivery/outbox_full");

    pair.link();
    let sent = pair.send_lines(&input, &["--wait", "90"]);
    pair.await_delivery(&sent.json()["last_id"]);
    assert!(pair.drain() == numbered(accepted as usize) + &input);
}

#[test]
#[ignore = "slow"]
fn a_full_receive_queue_holds_the_sender_back_and_send_says_so() {
    let (here, there) = (Place::with_node(), Place::with_node());
    let (sender, receiver) = (
        here.daemon(),
        daemon_with(&there, "queue.max_bytes=1048576"),
    );
    let pair = Pair {
        here,
        there,
        sender,
        receiver,
    };
    pair.link();
    pair.deliver("first");
    let input = numbered(9_000);
    assert_eq!(pair.send_lines(&input, &[]).code, 0);
    let line = out(
        &pair.here,
        &format!("send {} last --wait 90", pair.receiver.did()),
    );
    assert!(
        line.starts_with("queued ") && line.contains("queue is full"),
        "{line}"
    );
    assert!(out(&pair.there, "recv --count 9002") == format!("first\n{input}last\n"));
}

#[test]
#[ignore = "slow"]
fn a_killed_consumer_returns_its_leases_at_once() {
    let pair = Pair::linked();
    let large = "x".repeat(1_100_000);
    pair.deliver(&format!("{large}\nsecond\nthird\n"));
    // It blocks on the first body, which no pipe holds.
    let mut blocked = pair
        .there
        .command(["recv", "--count", "2"])
        .stdout(Stdio::piped())
        .spawn()
        .expect("a process");
    blocked
        .stdout
        .as_mut()
        .expect("a pipe")
        .read_exact(&mut [0])
        .expect("a byte");
    assert_eq!(
        out(&pair.there, "queue list").matches(" from ").count(),
        2,
        "a pipeline leases one message until it knows its reader's speed"
    );
    blocked.kill().expect("killed");
    blocked.wait().expect("its end");
    eventually(|| out(&pair.there, "queue list").lines().count() == 3);
    let received = objects(&pair.there, "recv --timeout 0");
    let received: Vec<_> = received
        .iter()
        .map(|it| (text(&it["text"]), it["attempt"].as_u64()))
        .collect();
    assert!(
        received
            == [
                (large.as_str(), Some(2)),
                ("second", Some(1)),
                ("third", Some(1))
            ]
    );
}

#[test]
#[ignore = "slow"]
fn no_reader_discards_what_it_could_not_write() {
    let mut pair = Pair::linked();
    pair.deliver("live");
    assert_eq!(pair.drain(), "live\n");
    pair.receiver.running.terminate();
    let long = "y".repeat(9_000);
    let held = pair.send(&[&long, "--wait", "90"]);
    assert_eq!(held["state"], "held");
    pair.start_receiver();
    pair.await_delivery(&held["id"]);

    for reader in ["recv", "recv --no-ack"] {
        let closed = std::io::pipe().expect("a pipe").1;
        let full = File::options()
            .write(true)
            .open("/dev/full")
            .expect("a full device");
        for (stdout, code) in [(Stdio::from(closed), 0), (full.into(), 2)] {
            let status = pair
                .there
                .command(reader.split(' '))
                .stdout(stdout)
                .status();
            assert_eq!(status.expect("a process").code(), Some(code), "{reader}");
        }
    }
    run(&pair.there, "recv --save home/config.toml --json").is_refused(2, "cli/write");
    run(&pair.there, "recv --exec ./missing --json").is_refused(2, "cli/exec");
    assert_eq!(
        object(&pair.there, "queue list")["messages"][0]["attempt"],
        0
    );
    assert!(out(&pair.there, "recv --count 1").contains(&long));
    assert_eq!(pair.drain(), "");
}

#[test]
#[ignore = "slow"]
fn bodies_are_filtered_and_saved_whole() {
    let pair = Pair::linked();
    let saved = |message: &Value| {
        fs::read(pair.there.dir.path().join(text(&message["saved"]))).expect("a file")
    };
    let bundled = ["a", "b", "c"].map(|letter| letter.repeat(5_000));
    pair.deliver(&bundled.join("\n"));
    let binary: Vec<u8> = (0..600_000_u32).map(|at| (at % 251) as u8).collect();
    fs::write(pair.here.dir.path().join("photo"), &binary).expect("written");
    assert_eq!(
        pair.send(&["--file", "photo", "--namespace", "a&b=é"])["state"],
        "delivered"
    );

    assert_eq!(
        out(
            &pair.there,
            &format!("recv --timeout 0 --from {}", "0f".repeat(20))
        ),
        ""
    );
    let command = format!(
        "recv --count 1 --save new/dir --namespace a&b=é --from {}",
        pair.sender.did()
    );
    assert!(saved(&object(&pair.there, &command)) == binary);
    let watched = objects(&pair.there, "recv --count 3 --save watched");
    assert!(
        watched
            .iter()
            .map(saved)
            .eq(bundled.map(String::into_bytes))
    );
}

#[test]
fn without_an_ack_a_message_comes_again() {
    let pair = Pair::linked();
    let first = pair.send(&["two\nlines\u{1b}"]);
    let id = text(&first["id"]);
    assert_eq!(
        out(&pair.there, "recv --no-ack --count 1 --lease 100ms"),
        format!("{id} two\\nlines\\u{{1b}}\n")
    );
    let again = object(&pair.there, "recv --no-ack --count 1 --lease 1h");
    assert_eq!((text(&again["id"]), &again["attempt"]), (id, &json!(2)));
    pair.deliver("second");
    let second = object(&pair.there, "recv --no-ack --count 1");
    assert_eq!(second["text"], "second", "the first is leased");

    let acked = pair
        .there
        .overlane_reading(["ack"], format!("\"{id}\"\r\n").as_bytes());
    assert_eq!(acked.out, "acknowledged 1 message\n");
    let stale = run(
        &pair.there,
        &format!("ack {id} {FORGED} {} --json", text(&second["id"])),
    );
    let stale = stale.is_refused(2, "cli/not_in_queue");
    assert_eq!(
        (&stale["settled"], &stale["unknown"]),
        (&json!(1), &json!([id, FORGED]))
    );
}

#[test]
#[ignore = "slow"]
fn a_failing_message_holds_its_successors_until_it_is_parked() {
    let pair = workers::pair_with("queue.retry_ms=5");
    pair.deliver("bad\ngood\n");
    let script = r#"body=$(cat); echo "$body $OVERLANE_ATTEMPT"; [ "$body" = good ]"#;
    let recv = || {
        pair.there
            .overlane(["recv", "--timeout", "10m", "--count", "1", "--exec", script])
    };
    let ran = recv();
    assert_eq!(ran.code, 1, "{ran:?}");
    assert!(ran.out.starts_with("bad 1\nbad 2\nbad 3\nbad 4\nbad 5\n"));
    assert!(!ran.out.contains("good"), "{ran:?}");
    let waiting = object(&pair.there, "queue list");
    let id = text(&waiting["messages"][0]["id"]);
    let mut hints = ran.err.split('`');
    let park = hints.find(|hint| hint.ends_with(&format!("queue park {id}")));
    assert!(
        park.is_some_and(|it| it.starts_with("overlane ")),
        "{ran:?}"
    );
    assert!(out(&pair.there, "health").contains(id));

    out(&pair.there, &format!("queue park {id}"));
    assert_eq!(recv().out, "good 1\n");
    assert!(!out(&pair.there, "health").contains(id));
    assert_eq!(pair.drain(), "");

    assert_eq!(
        out(&pair.there, "queue retry --all"),
        "requeued 1 message\n"
    );
    let program = env!("CARGO_BIN_EXE_overlane");
    let reply = format!(
        "'{program}' config check && '{program}' send $OVERLANE_FROM $OVERLANE_MESSAGE_ID/$OVERLANE_NAMESPACE"
    );
    let ran = pair
        .there
        .overlane(["recv", "--count", "1", "--exec", &reply]);
    assert_eq!(ran.code, 0, "{ran:?}");
    assert_eq!(out(&pair.here, "recv --count 1"), format!("{id}/text\n"));
}

#[test]
#[ignore = "slow"]
fn readers_say_that_the_node_stopped() {
    let mut pair = Pair::linked();
    pair.deliver("hello");
    let mut recv = pair.there.start(["recv", "--json"]);
    assert_eq!(recv.line()["text"], "hello");
    let mut watch = pair.watch();
    pair.receiver.running.terminate();
    assert_eq!(recv.line()["error"], "cli/node_stopped");
    assert_eq!(recv.child.wait().expect("its end").code(), Some(5));
    while watch.line()["error"] != "cli/node_stopped" {}
    assert_eq!(watch.child.wait().expect("its end").code(), Some(5));
}

#[test]
#[ignore = "slow"]
fn keep_is_written_before_the_message_leaves() {
    let pair = Pair::linked();
    let to = pair.receiver.did();
    pair.deliver("first");
    run(
        &pair.here,
        &format!("transaction {to} never --keep /dev/full --json"),
    )
    .is_refused(2, "cli/write");
    pair.receiver.running.signal("-STOP");
    let mut interrupted = pair
        .here
        .start(["transaction", to, "once", "--keep", "kept"]);
    eventually(|| fs::metadata(pair.here.dir.path().join("kept")).is_ok_and(|it| it.len() > 0));
    interrupted.kill();
    pair.receiver.running.signal("-CONT");
    out(&pair.here, "transaction --signed kept");
    pair.deliver("last");
    assert_eq!(pair.drain(), "first\nonce\nlast\n");
}

#[test]
#[ignore = "slow"]
fn bad_arguments_are_refused_and_nothing_is_queued() {
    let place = Place::with_node();
    let _daemon = place.daemon();
    let send = format!("send {} x --wait 0", "0f".repeat(20));
    for (command, error) in [
        (format!("{send} --ttl 31d"), "delivery/bad_ttl"),
        (format!("{send} --ttl 0"), "delivery/bad_ttl"),
        (format!("{send} --ttl soon"), "cli/usage"),
        (format!("{send} --id="), "delivery/bad_key"),
        (
            format!("{send} --id {}", "k".repeat(257)),
            "delivery/bad_key",
        ),
        (format!("{send} --id k --live"), "cli/usage"),
        (format!("{send} --lines"), "cli/usage"),
        (
            format!("{send} --namespace overlane/x"),
            "send/reserved_namespace",
        ),
        (format!("outbox show {FORGED}"), "delivery/unknown_message"),
        (format!("queue retry {FORGED}"), "cli/not_in_queue"),
        ("send nobody --lines".into(), "api/bad_destination"),
        ("outbox cancel ../status".into(), "delivery/bad_id"),
        ("ack 7".into(), "delivery/bad_id"),
        ("recv --from nobody".into(), "api/bad_destination"),
        ("recv --exec=".into(), "cli/usage"),
        ("recv --lease 5s".into(), "cli/usage"),
    ] {
        run(&place, &format!("{command} --json")).is_refused(2, error);
    }
    assert_eq!(out(&place, "outbox list"), "no messages are pending\n");
}
