//! Workers that fail, stall and are restarted.

use std::fs;
use std::process::Command;
use std::time::Duration;

use overlane_node::Node;
use overlane_node::delivery::{HandlerError, Nack, QueuedMessage, Worker};
use serde_json::{Value, json};

use super::delivery_http::post;
use super::{daemon_with, eventually, object, objects, out, run, text};
use crate::support::{Pair, Place, Running};

/// Logs each job, and holds it while the file `hold` exists.
const HANDLER: &str = "echo $(cat) >>log; while [ -e hold ]; do sleep 0.05; done";

pub(super) fn pair_with(setting: &str) -> Pair {
    let (here, there) = (Place::with_node(), Place::with_node());
    let (sender, receiver) = (here.daemon(), daemon_with(&there, setting));
    let pair = Pair {
        here,
        there,
        sender,
        receiver,
    };
    pair.link();
    pair
}

fn log(place: &Place) -> String {
    fs::read_to_string(place.dir.path().join("log")).unwrap_or_default()
}

fn lines(count: usize) -> String {
    (0..count).map(|number| format!("{number}\n")).collect()
}

fn receive(pair: &Pair, query: &str) -> Value {
    post(&pair.there, &format!("/v1/receive?{query}"), &[], "").json()
}

/// A worker that is in the middle of its first job.
fn busy_worker(pair: &Pair) -> Running {
    pair.deliver("one\ntwo\n");
    fs::write(pair.there.dir.path().join("hold"), "").expect("written");
    let worker = pair.there.start(["recv", "--exec", HANDLER]);
    eventually(|| log(&pair.there) == "one\n");
    worker
}

fn release(pair: &Pair) {
    fs::remove_file(pair.there.dir.path().join("hold")).expect("removed");
}

fn waiting(place: &Place) -> Vec<Value> {
    let listed = object(place, "queue list");
    let messages = listed["messages"].as_array().expect("a list").iter();
    messages
        .map(|it| json!([it["attempt"], it["failures"]]))
        .collect()
}

#[test]
#[ignore = "slow"]
fn an_outage_outlasts_the_timeout_and_keeps_the_order() {
    let pair = pair_with("queue.retry_ms=50");
    pair.deliver(&lines(3));
    let handler = "echo >>tries; [ $(wc -l <tries) -gt 3 ] && echo $(cat) >>log";
    let ran = pair
        .there
        .overlane(["recv", "--timeout", "0", "--exec", handler]);
    assert_eq!((ran.code, log(&pair.there)), (0, lines(3)), "{ran:?}");
}

#[test]
#[ignore = "slow"]
fn a_nack_delays_its_lane_unless_the_consumer_opts_out() {
    let pair = pair_with("queue.retry_ms=1h");
    pair.deliver(&lines(3));
    let first = receive(&pair, "")["messages"][0].take();
    post(
        &pair.there,
        "/v1/nack?reason=down",
        &[],
        text(&first["lease"]),
    );
    let held = receive(&pair, "wait=0");
    assert_eq!(held["messages"], json!([]));
    assert!(held["retry_in_ms"].as_u64() > Some(3_000_000), "{held}");
    let listed = out(&pair.there, "queue list");
    assert!(
        listed.contains("retry in ") && listed.contains("reason: \"down\""),
        "{listed}"
    );
    assert!(run(&pair.there, "doctor").out.contains("has failed 1 time"));
    let idle = run(&pair.there, "recv --timeout 0");
    assert!(
        idle.out.is_empty() && idle.err.contains("next retry"),
        "{idle:?}"
    );
    assert_eq!(out(&pair.there, "recv --unordered --count 1"), "1\n");

    out(
        &pair.there,
        &format!("queue retry {}", text(&first["lease"])),
    );
    let again = receive(&pair, "")["messages"][0].take();
    assert_eq!(
        (&again["text"], &again["reason"]),
        (&json!("0"), &json!("down"))
    );
    let nack = |delay| json!({"ids": [again["lease"]], "delay": delay}).to_string();
    let refused = post(&pair.there, "/v1/nack", &[], nack("31d")).json();
    assert_eq!(refused["error"], "api/bad_request");
    post(&pair.there, "/v1/nack", &[], nack("50ms"));
    assert_eq!(pair.drain(), "0\n2\n");
}

/// The next poll races with the acknowledgement, so one round would often pass by chance.
#[test]
#[ignore = "slow"]
fn a_drain_does_not_end_behind_a_retried_message() {
    let pair = Pair::linked();
    for _ in 0..8 {
        pair.deliver(&lines(2));
        let first = receive(&pair, "")["messages"][0].take();
        out(
            &pair.there,
            &format!("nack --delay 0 {}", text(&first["lease"])),
        );
        assert_eq!(pair.drain(), "0\n1\n");
    }
}

#[test]
#[ignore = "slow"]
fn a_late_nack_or_extension_leaves_the_next_lease_alone() {
    let pair = Pair::linked();
    pair.deliver("job");
    let late = receive(&pair, "lease=1ms")["messages"][0].take();
    let current = receive(&pair, "lease=1h&wait=90")["messages"][0].take();
    for command in ["nack --delay 0", "queue extend --lease 1ms"] {
        run(
            &pair.there,
            &format!("{command} {} --json", text(&late["lease"])),
        )
        .is_refused(2, "cli/not_in_queue");
    }
    assert!(waiting(&pair.there).is_empty());
    let lease = text(&current["lease"]);
    out(&pair.there, &format!("queue extend {lease} --lease 1ms"));
    eventually(|| waiting(&pair.there) == [json!([2, 2])]);
    assert_eq!(
        out(&pair.there, &format!("ack {lease}")),
        "acknowledged 1 message\n"
    );
}

#[test]
#[ignore = "slow"]
fn parked_messages_show_their_body_and_reason() {
    let pair = pair_with("queue.max_failures=1");
    let large = "x".repeat(40_000);
    pair.deliver(&format!("poison\u{1b}[2J\n{large}\n"));
    let leased = objects(&pair.there, "recv --no-ack --count 2");
    let [small, big] = [0, 1].map(|at| text(&leased[at]["lease"]));
    out(
        &pair.there,
        &format!("nack {small} {big} --reason bad\u{1b}"),
    );
    let listed = &object(&pair.there, "queue list --parked")["messages"];
    assert_eq!(
        [&listed[0]["text"], &listed[0]["reason"], &listed[1]["text"]],
        [&json!("poison\u{1b}[2J"), &json!("bad\u{1b}"), &Value::Null]
    );
    let listed = out(&pair.there, "queue list --parked");
    assert!(
        listed.contains("body: poison") && !listed.contains('\u{1b}'),
        "{listed}"
    );
    assert!(out(&pair.there, &format!("queue show {big}")) == large + "\n");
}

#[test]
#[ignore = "slow"]
fn a_handler_can_nack_its_own_message() {
    let pair = Pair::linked();
    pair.deliver("job");
    let program = env!("CARGO_BIN_EXE_overlane");
    let handler = format!("'{program}' nack $OVERLANE_LEASE --delay 1h --reason busy");
    let ran = pair
        .there
        .overlane(["recv", "--timeout", "0", "--exec", &handler]);
    assert_eq!(ran.code, 0, "{ran:?}");
    assert_eq!(
        object(&pair.there, "queue list")["messages"][0]["reason"],
        "busy"
    );
}

#[test]
#[ignore = "slow"]
fn concurrent_jobs_are_listed_and_finish_at_sigterm() {
    let pair = Pair::linked();
    pair.deliver(&lines(4));
    fs::write(pair.there.dir.path().join("hold"), "").expect("written");
    let mut worker = pair.there.start([
        "recv",
        "--exec",
        HANDLER,
        "--concurrency=3",
        "--name=resize\u{1b}",
    ]);
    eventually(|| log(&pair.there).lines().count() == 3);
    let listed = object(&pair.there, "queue list");
    let consumer = &listed["consumers"][0];
    assert_eq!(
        json!([consumer["pid"], consumer["unacked"]]),
        json!([worker.child.id(), 3])
    );
    assert_eq!(listed["running"][2]["consumer"], consumer["id"]);
    let listed = run(&pair.there, "queue list");
    assert_eq!(
        (
            listed.out.lines().count(),
            listed.err.matches(r"on resize\u{1b}").count()
        ),
        (1, 3),
        "{listed:?}"
    );
    assert!(
        run(&pair.there, "doctor")
            .out
            .contains("1 consumer, 3 running jobs")
    );
    worker.signal("-TERM");
    assert_eq!(waiting(&pair.there), [json!([0, null])]);
    release(&pair);
    assert_eq!(worker.child.wait().expect("its end").code(), Some(0));
    assert_eq!(pair.drain(), "3\n");
}

#[test]
#[ignore = "slow"]
fn the_time_limit_kills_a_command_with_its_children() {
    let pair = pair_with("queue.max_failures=1");
    pair.deliver("job");
    // A surviving child would keep the output open.
    let ran = pair.there.overlane([
        "recv",
        "--count=1",
        "--time-limit=200ms",
        "--exec",
        "sleep 900 & wait",
    ]);
    assert_eq!(ran.code, 1, "{ran:?}");
    assert_eq!(
        object(&pair.there, "queue list --parked")["messages"][0]["reason"],
        "exceeded its time limit of 200ms"
    );
}

#[test]
#[ignore = "slow"]
fn a_caller_that_accepts_only_contacts_learns_why_its_request_failed() {
    let pair = pair_with("accept=contacts");
    let handler = "echo no such order; exit 65";
    let _worker = pair
        .here
        .start(["recv", "--exec", handler, "--reply", "--error-exit=65"]);
    eventually(|| object(&pair.here, "queue list")["total_consumers"] == 1);
    let request = format!("request {} 17 --timeout 90s --json", pair.sender.did());
    let error = run(&pair.there, &request).is_refused(3, "request/failed");
    assert_eq!(error["message"], "the request failed: no such order");
    assert_eq!(error["fault"], "rejected");
}

#[test]
#[ignore = "slow"]
fn the_default_log_has_the_reason_of_a_failed_request() {
    let place = Place::with_node();
    let mut daemon = place.daemon();
    let _worker = place.start(["recv", "--exec", "exit 7", "--reply"]);
    eventually(|| object(&place, "queue list")["total_consumers"] == 1);
    run(&place, "request self 17 --timeout 90s --json").is_refused(3, "request/failed");
    assert_eq!(daemon.running.terminate(), Some(0));
    let log = daemon.running.log();
    let has_reason = |line: &str| line.contains("a request has failed") && line.contains("reason");
    assert!(log.lines().any(has_reason), "{log}");
}

#[tokio::test]
async fn a_rust_worker_outlasts_every_failure_of_its_handler() {
    let place = Place::with_node();
    out(&place, "config set queue.retry_ms 0");
    let node = Node::open(place.home()).await.expect("a node");
    let handler = |message: QueuedMessage| async move {
        match (message.text(), message.attempt) {
            (Some("reject"), _) => Err(HandlerError::reject("no")),
            (Some("panic"), 1) => panic!("on purpose"),
            (Some("hang"), 1) => std::future::pending().await,
            (Some("fail"), 1) => Err(HandlerError::retry("secret")),
            (_, 1) => Err(HandlerError::Retry(
                Nack::because("busy").delay(Duration::ZERO),
            )),
            _ => Ok(message.reason.unwrap_or_default()),
        }
    };
    let calls = async {
        let call = |body: &'static str| {
            node.outbox()
                .request(node.did(), body)
                .timeout(Duration::from_secs(90))
        };
        for body in ["panic", "hang", "fail"] {
            assert_eq!(
                call(body).await.expect_err("an error").to_string(),
                "the request failed: its handler failed; the destination has logged the reason"
            );
        }
        assert_eq!(call("delay").await.expect("a reply").body, "busy");
        assert_eq!(
            call("reject").await.expect_err("an error").to_string(),
            "the request failed: no"
        );
    };
    let worker = Worker::new(node.receiver())
        .concurrency(2)
        .time_limit(Duration::from_millis(50));
    worker
        .run_until(calls, handler)
        .await
        .expect("a graceful end");
    node.shutdown().await;
}

#[test]
#[ignore = "slow"]
fn sigterm_lets_the_handler_finish() {
    let pair = Pair::linked();
    let mut worker = busy_worker(&pair);
    worker.signal("-TERM");
    assert_eq!(waiting(&pair.there), [json!([0, null])]);
    release(&pair);
    assert_eq!(worker.child.wait().expect("its end").code(), Some(0));
    assert_eq!(log(&pair.there), "one\n");
    assert_eq!(waiting(&pair.there), [json!([0, null])]);
}

#[test]
#[ignore = "slow"]
fn a_handler_that_is_stopped_with_its_worker_has_not_failed() {
    let pair = Pair::linked();
    pair.deliver("job");
    for (signal, code) in [("TERM", 0), ("INT", 130)] {
        let handler = format!("kill -{signal} $PPID; sleep 0.2; exit 1");
        assert_eq!(pair.there.overlane(["recv", "--exec", &handler]).code, code);
        assert_eq!(waiting(&pair.there), [json!([0, null])]);
    }
}

#[test]
#[ignore = "slow"]
fn a_stopping_node_counts_no_failure() {
    let mut pair = Pair::linked();
    let mut worker = busy_worker(&pair);
    assert_eq!(pair.receiver.running.terminate(), Some(0));
    release(&pair);
    worker.child.wait().expect("its end");
    pair.start_receiver();
    assert_eq!(waiting(&pair.there), [json!([1, null]), json!([0, null])]);
}

#[test]
#[ignore = "slow"]
fn slow_readers_and_collectors_get_each_message_once() {
    let pair = Pair::linked();
    pair.deliver(&lines(24));
    let script = r#""$0" recv --no-ack --lease 3s --timeout 1 |
        while read -r id body; do sleep 0.2; echo $body >>log; "$0" ack $id </dev/null; done"#;
    let mut shell = Command::new("sh");
    shell.args(["-c", script, env!("CARGO_BIN_EXE_overlane")]);
    shell.env("OVERLANE_HOME", pair.there.home());
    let ran = shell.current_dir(pair.there.dir.path()).output();
    assert_eq!(log(&pair.there), lines(24), "{ran:?}");

    pair.deliver(&lines(500));
    let mut bounded = pair
        .there
        .start("recv --no-ack --lease 1h --prefetch 2 --json".split(' '));
    assert_eq!([(); 2].map(|()| bounded.line()["text"].take()), ["0", "1"]);
    assert_eq!(objects(&pair.there, "recv --no-ack --timeout 0").len(), 498);
}

#[test]
#[ignore = "slow"]
fn law_workers_that_are_restarted_run_each_job_once() {
    const JOBS: usize = 200;
    let pair = pair_with("queue.max_failures=1");
    pair.deliver(&lines(JOBS));
    let start = || pair.there.start(["recv", "--exec", HANDLER]);
    let done = || log(&pair.there).lines().count();
    let mut workers = [(); 3].map(|()| start());
    for restart in 1..=10 {
        eventually(|| done() >= restart * JOBS / 11);
        workers[restart % 3].terminate();
        workers[restart % 3] = start();
    }
    eventually(|| object(&pair.there, "status")["delivery"]["queue"]["messages"] == 0);
    let log = log(&pair.there);
    let mut jobs: Vec<usize> = log.lines().map(|it| it.parse().expect("a job")).collect();
    jobs.sort_unstable();
    assert_eq!(jobs, Vec::from_iter(0..JOBS));
}
