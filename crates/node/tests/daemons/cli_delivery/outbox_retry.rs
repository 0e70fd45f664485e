//! `outbox retry`, `outbox cancel --to`, and repeated imports, with real daemons.

use serde_json::json;

use crate::cli_delivery::{object, out, run, text};
use crate::support::{Pair, Place};

/// Two daemons that have never met. Without the receiver's key, the sender transmits nothing.
fn unlinked() -> Pair {
    let (here, there) = (Place::with_node(), Place::with_node());
    let (sender, receiver) = (here.daemon(), there.daemon());
    Pair {
        here,
        there,
        sender,
        receiver,
    }
}

/// Sends lines that expire, and returns the id of the last.
fn expire(pair: &Pair, lines: &str, key: &str) -> String {
    let sent = pair.send_lines(lines, &["--ttl", "2s", "--id", key]).json();
    let id = text(&sent["last_id"]);
    let shown = run(&pair.here, &format!("outbox show {id} --wait 90"));
    assert!(shown.out.starts_with("expired"), "{shown:?}");
    id.to_owned()
}

#[test]
#[ignore = "slow"]
fn expired_messages_arrive_once_by_retry_or_reimport() {
    let pair = unlinked();
    let to = pair.receiver.did();
    pair.send_lines("cancelled\ntoo\n", &[]);
    let cancelled = object(&pair.here, &format!("outbox cancel --to {to}"));
    assert_eq!(cancelled, json!({"messages": 2, "unconfirmed": 0}));
    expire(&pair, "a1\na2\n", "a");
    let b2 = expire(&pair, "b1\nb2\n", "b");
    let doctor = run(&pair.here, "doctor").out;
    assert!(doctor.contains("outbox retry"), "{doctor}");

    // A retry has the first time to live, so the link must be up.
    pair.link();
    let repeated = pair.send_lines("a1\na2\n", &["--id", "a"]).json();
    assert_eq!(repeated["duplicates"], 0);
    pair.await_delivery(&repeated["last_id"]);
    let retried = object(&pair.here, &format!("outbox retry {b2}"));
    let shown = object(&pair.here, &format!("outbox show {b2}"));
    assert_eq!(shown["retried_as"], retried["id"]);
    let rest = out(&pair.here, &format!("outbox retry --to {to}"));
    assert_eq!(rest, "retried 1 message\n");
    let again = pair.send_lines("b1\nb2\n", &["--id", "b"]).json();
    assert_eq!(again["duplicates"], 2);
    assert_eq!(out(&pair.there, "recv --count 4"), "a1\na2\nb2\nb1\n");
    assert_eq!(pair.drain(), "");
    let delivered = text(&repeated["last_id"]);
    run(&pair.here, &format!("outbox retry {delivered} --json"))
        .is_refused(2, "delivery/not_retryable");
}

#[test]
#[ignore = "slow"]
fn uncertain_lines_are_not_repeated_or_called_sent() {
    let pair = Pair::linked();
    pair.deliver("first\n");
    // A frozen receiver keeps the link, so the line leaves its sender.
    pair.receiver.running.signal("-STOP");
    expire(&pair, "maybe\n", "import");
    let repeated = pair.send_lines("maybe\n", &["--id", "import"]);
    assert_eq!(
        (repeated.code, &repeated.json()["unconfirmed"]),
        (1, &json!(1))
    );
    let retry = format!("outbox retry --to {}", pair.receiver.did());
    let refused = run(&pair.here, &retry);
    assert!(
        refused.code == 1 && refused.out.contains("--unconfirmed"),
        "{refused:?}"
    );
    let retried = object(&pair.here, &format!("{retry} --unconfirmed"));
    assert_eq!(retried, json!({"messages": 1, "unconfirmed": 1}));
}
