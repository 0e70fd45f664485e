//! Requests and replies, and messages from a node to itself.

use std::time::Duration;

use bytes::Bytes;
use overlane_core::{Coded, Did};
use overlane_delivery::*;

use crate::node::{Node, texts};
use crate::pair::{A, B, Pair};

fn call_to(node: &mut Node, to: Did, body: impl Into<Bytes>, timeout_ms: u64) -> RequestId {
    let mut message = NewMessage::new(body);
    message.ttl_ms = timeout_ms;
    node.submit(Request::Call(to, message))
}

fn call(pair: &mut Pair, body: &'static str) -> RequestId {
    call_to(&mut pair.a, B, body, 5_000)
}

fn take(node: &mut Node) -> Vec<QueuedMessage> {
    node.lease(1, &Filter::default(), 10)
}

fn reply(node: &mut Node, to: &QueuedMessage, body: impl Into<Bytes>) -> Result<(), &'static str> {
    let replied = node.ask(Request::Reply(to.id, NewMessage::new(body)));
    replied.map(drop).map_err(|error| error.code())
}

/// The reply's body, or the error's code.
fn result(node: &mut Node, call: RequestId) -> Result<Bytes, &'static str> {
    match node.responses.remove(&call).unwrap() {
        Ok(Response::Reply(reply)) => Ok(reply.body),
        other => Err(other.unwrap_err().code()),
    }
}

fn assert_empty(pair: &mut Pair) {
    for stats in [pair.a.stats(), pair.b.stats()] {
        let left = (stats.queue.bytes, stats.outbox.bytes, stats.expired_bytes);
        assert_eq!((left, stats.counters.undelivered), ((0, 0, 0), 0));
    }
}

/// Runs until the requests so far are in the queue, and leases them.
fn deliver(pair: &mut Pair) -> Vec<QueuedMessage> {
    (0..8).for_each(|_| pair.step());
    take(&mut pair.b)
}

#[test]
fn concurrent_calls_get_their_own_replies() {
    let mut pair = Pair::strangers();
    let calls = ["one", "two"].map(|body| call(&mut pair, body));
    let requests = deliver(&mut pair);
    assert!(requests[0].is_request() && requests[0].timeout_ms <= Some(5_000));
    reply(&mut pair.b, &requests[1], vec![2; 100_000]).unwrap();
    reply(&mut pair.b, &requests[0], "1").unwrap();
    let again = reply(&mut pair.b, &requests[0], "1");
    assert_eq!(again, Err("request/not_waiting"));
    pair.run(1);
    let results = calls.map(|it| result(&mut pair.a, it).unwrap());
    assert_eq!(results, [Bytes::from("1"), vec![2; 100_000].into()]);
    assert_empty(&mut pair);
}

#[test]
fn a_request_that_spans_several_bundles_gets_its_reply() {
    for mut pair in [Pair::strangers(), Pair::acquainted()] {
        for bytes in [100_000, 1_000_000] {
            let call = call_to(&mut pair.a, B, vec![7; bytes], 60_000);
            let request = (0..100).find_map(|_| {
                pair.step();
                take(&mut pair.b).pop()
            });
            let request = request.unwrap();
            assert_eq!(request.body.len(), bytes);
            assert!(request.timeout_ms > Some(0), "{bytes} bytes have expired");
            reply(&mut pair.b, &request, "done").unwrap();
            pair.run(1);
            assert_eq!(result(&mut pair.a, call), Ok("done".into()));
            assert_empty(&mut pair);
        }
    }
}

#[test]
fn an_error_reply_fails_the_call_with_its_reason() {
    let mut pair = Pair::strangers();
    let call = call(&mut pair, "job");
    let request = deliver(&mut pair).remove(0);
    pair.b.submit(Request::Reply(
        request.id,
        NewMessage::failure(&"€".repeat(400)),
    ));
    pair.run(1);
    let (error, reason) = (pair.a.responses.remove(&call).unwrap(), "€".repeat(333));
    assert_eq!(error.unwrap_err(), RequestError::Failed { reason }.into());
    assert_empty(&mut pair);
}

fn reason_of(pair: &mut Pair, call: RequestId) -> String {
    match error_of(pair, call) {
        RequestError::Failed { reason } => reason,
        other => panic!("{other:?}"),
    }
}

#[test]
fn law_a_failed_request_ends_at_once_and_its_reason_stays_local() {
    type Failure = fn(&QueuedMessage) -> Request;
    let failures: [Failure; 4] = [
        |job| Request::Settle(vec![job.id], Disposition::Fail, None),
        |job| Request::Nack(vec![job.lease], Nack::because("secret")),
        |job| Request::Nack(vec![job.lease], Nack::because("secret").park()),
        // This retry would come after the deadline.
        |job| {
            Request::Nack(
                vec![job.lease],
                Nack::because("secret").delay(Duration::MAX),
            )
        },
    ];
    for fail in failures {
        let mut pair = Pair::acquainted();
        pair.b.limits.retry_ms = 0;
        pair.b.restart();
        let call = call_to(&mut pair.a, B, "job", 60_000);
        let request = deliver(&mut pair).remove(0);
        pair.b.submit(fail(&request));
        assert_eq!(take(&mut pair.b), []);
        pair.run(1);
        assert!(!reason_of(&mut pair, call).contains("secret"));
        assert_empty(&mut pair);
    }
}

#[test]
fn a_request_runs_again_after_a_delayed_nack_or_the_end_of_its_consumer() {
    type Ending = fn(&QueuedMessage) -> Request;
    let endings: [Ending; 4] = [
        |job| Request::Nack(vec![job.lease], Nack::default().delay(Duration::ZERO)),
        |job| {
            Request::Nack(
                vec![job.lease],
                Nack::default().delay(Duration::from_millis(500)),
            )
        },
        |job| Request::Settle(vec![job.id], Disposition::Unread, None),
        |_| Request::Close(ConsumerId(1)),
    ];
    for end in endings {
        let mut pair = Pair::acquainted();
        let call = call(&mut pair, "job");
        let request = deliver(&mut pair).remove(0);
        pair.b.submit(end(&request));
        let again = deliver(&mut pair).remove(0);
        reply(&mut pair.b, &again, "done").unwrap();
        pair.run(1);
        assert_eq!(result(&mut pair.a, call).unwrap(), "done");
    }
}

#[test]
fn law_a_restart_leaves_no_caller_waiting() {
    type Restart = fn(&mut Node);
    let restarts: [Restart; 2] = [Node::restart, |node| node.restore(node.backup())];
    for restart in restarts {
        let mut pair = Pair::acquainted();
        // A link confirms the clock, so the next start cannot tell how long the node was off.
        pair.link(true);
        let running = call_to(&mut pair.a, B, "running", 600_000);
        assert_eq!(texts(&deliver(&mut pair)), ["running"]);
        let queued = call_to(&mut pair.a, B, "queued", 600_000);
        pair.run(2);
        restart(&mut pair.b);
        assert_eq!(take(&mut pair.b), []);
        pair.link(true);
        pair.run(3);
        for call in [running, queued] {
            assert!(reason_of(&mut pair, call).contains("restarted"));
        }
        assert_empty(&mut pair);
    }
}

#[test]
fn an_oversized_reply_fails_its_request_and_names_the_limit() {
    for (bytes, limit) in [(BODY_MAX_BYTES + 1, BODY_MAX_BYTES), (300_000, 200_000)] {
        let mut pair = Pair::acquainted();
        pair.b.limits.outbox_bytes = 200_000;
        pair.b.restart();
        let call = call(&mut pair, "job");
        let request = deliver(&mut pair).remove(0);
        assert!(reply(&mut pair.b, &request, vec![0; bytes]).is_err());
        pair.run(1);
        let reason = reason_of(&mut pair, call);
        let numbers = Vec::from_iter(
            reason
                .split(' ')
                .filter_map(|word| word.parse::<usize>().ok()),
        );
        // The outbox also counts a message's overhead.
        assert!(numbers[0] >= bytes && numbers[1] == limit, "{reason}");
        assert_empty(&mut pair);
    }
}

#[test]
fn replies_pass_a_filter_that_refuses_the_messages_around_them() {
    let mut pair = Pair::strangers();
    pair.a.refuses = true;
    let calls = [(); 2].map(|()| call_to(&mut pair.a, B, "job", 60_000));
    let requests = deliver(&mut pair);
    let unwanted = Request::Send(A, vec![NewMessage::new("unwanted")]);
    let mut refused = pair.b.statuses(unwanted.clone()).unwrap();
    for (request, bytes) in requests.iter().zip([1, 100_000]) {
        reply(&mut pair.b, request, vec![7; bytes]).unwrap();
        refused.extend(pair.b.statuses(unwanted.clone()).unwrap());
    }
    pair.run(30);
    assert_eq!(
        calls.map(|call| result(&mut pair.a, call).unwrap().len()),
        [1, 100_000]
    );
    assert!(pair.a.drain().is_empty());
    for sent in refused {
        assert_eq!(pair.b.status(sent.id).state, SendState::Rejected);
    }
}

#[test]
fn law_the_reply_and_the_ack_commit_together() {
    for commits in [false, true] {
        let mut pair = Pair::acquainted();
        let call = call(&mut pair, "job");
        let request = deliver(&mut pair).remove(0);
        pair.b.store.0.lock().unwrap().full = !commits;
        assert_eq!(reply(&mut pair.b, &request, "first").is_ok(), commits);
        pair.b.store.0.lock().unwrap().full = false;
        pair.b.restart();
        let again = take(&mut pair.b);
        assert_eq!(again.len(), usize::from(!commits));
        for request in &again {
            reply(&mut pair.b, request, "second").unwrap();
        }
        pair.run(2);
        let expected = if commits { "first" } else { "second" };
        assert_eq!(result(&mut pair.a, call).unwrap(), expected);
    }
}

#[test]
fn each_failure_has_its_own_error_and_leaves_nothing_behind() {
    type Prepare = fn(&mut Pair);
    let cases: [(Prepare, _); 3] = [
        (|it| it.link(false), "request/offline"),
        (|_| {}, "request/no_consumer"),
        (|it| it.b.refuses = true, REFUSED),
    ];
    for (prepare, code) in cases {
        let mut pair = Pair::acquainted();
        prepare(&mut pair);
        let call = call_to(&mut pair.a, B, "x", 60_000);
        pair.run(4);
        assert_eq!(result(&mut pair.a, call), Err(code));
        assert!(pair.mails.values().all(Vec::is_empty), "{code}");
        assert_empty(&mut pair);
    }
}

#[test]
fn law_an_expired_request_is_never_handed_over() {
    type Disturbance = fn(&mut Node);
    let disturbances: [(Disturbance, _); 4] = [
        (|_| {}, "request/timed_out"),
        (Node::restart, "request/timed_out"),
        (|it| it.now.wall_ms -= 7_200_000, "request/timed_out"),
        (|it| it.restore(it.backup()), "request/failed"),
    ];
    for (disturb, code) in disturbances {
        let mut pair = Pair::acquainted();
        pair.send(["keeps the consumer busy"]);
        let busy = deliver(&mut pair);
        let call = call(&mut pair, "late");
        pair.run(2);
        disturb(&mut pair.b);
        pair.run(4);
        assert_eq!(result(&mut pair.a, call), Err(code));
        pair.b.settle(&busy, Disposition::Ack);
        assert_eq!(take(&mut pair.b).len(), 0);
        assert_empty(&mut pair);
    }
}

#[test]
fn requests_expire_by_transit_time_not_skew() {
    let mut pair = Pair::acquainted();
    let first = call(&mut pair, "first");
    let request = deliver(&mut pair).remove(0);
    reply(&mut pair.b, &request, "").unwrap();
    pair.run(1);
    result(&mut pair.a, first).unwrap();

    pair.rate = Some(0);
    for _ in 0..2 {
        let call = call_to(&mut pair.a, B, "stale", 1_000);
        pair.run(2);
        assert_eq!(result(&mut pair.a, call), Err("request/offline"));
    }
    pair.rate = Some(1 << 20);
    assert_eq!(deliver(&mut pair).len(), 0);

    for skew_ms in [60_000, -120_000] {
        pair.b.now.wall_ms = pair.b.now.wall_ms.saturating_add_signed(skew_ms);
        let call = call(&mut pair, "fresh");
        let request = deliver(&mut pair).remove(0);
        assert!((4_000..5_000).contains(&request.timeout_ms.unwrap()));
        reply(&mut pair.b, &request, "ok").unwrap();
        pair.run(1);
        assert_eq!(result(&mut pair.a, call).unwrap(), "ok");
    }
}

#[test]
fn a_late_reply_is_discarded_and_never_mailed() {
    for online in [true, false] {
        let mut pair = Pair::acquainted();
        call(&mut pair, "x");
        let request = deliver(&mut pair).remove(0);
        pair.a.restart();
        pair.link(online);
        reply(&mut pair.b, &request, "late").unwrap();
        pair.run(7);
        assert!(pair.mails.values().all(Vec::is_empty));
        assert_empty(&mut pair);
    }
}

#[test]
fn a_reply_needs_no_room_and_a_request_names_a_full_queue() {
    let mut pair = Pair::acquainted();
    pair.a.limits.queue_bytes = 1;
    pair.a.restart();
    let first = call(&mut pair, "x");
    let request = deliver(&mut pair).remove(0);
    reply(&mut pair.b, &request, "fits").unwrap();
    pair.run(1);
    assert_eq!(result(&mut pair.a, first).unwrap(), "fits");

    pair.b.limits.queue_bytes = 20_000;
    pair.b.restart();
    pair.send([vec![0; 9_000], vec![0; 9_000]]);
    let second = call(&mut pair, "y");
    pair.run(6);
    let problem = "delivery/receiver_full";
    let error = pair.a.responses.remove(&second).unwrap().unwrap_err();
    assert_eq!(error, RequestError::Undelivered { problem }.into());
}

#[test]
fn a_failed_request_does_not_hold_back_the_next() {
    let mut pair = Pair::acquainted();
    call(&mut pair, "poison");
    let poison = deliver(&mut pair).remove(0);
    let nack = Nack::default().delay(Duration::from_secs(3));
    pair.b.submit(Request::Nack(vec![poison.lease], nack));
    call(&mut pair, "next");
    assert_eq!(texts(&deliver(&mut pair)), ["next"]);
}

#[test]
#[ignore = "slow"]
fn calls_and_queued_requests_are_bounded() {
    let mut node = Node::new(A, QueueLimits::default());
    for timeout_ms in [0, REQUEST_TIMEOUT_MAX_MS + 1] {
        let call = call_to(&mut node, B, "x", timeout_ms);
        assert_eq!(result(&mut node, call), Err("request/bad_timeout"));
    }
    // A restart ends the calls and leaves their requests in the queue.
    let mut message = NewMessage::new("");
    message.ttl_ms = 60_000;
    for round in 0..(REQUESTS_MAX / CALLS_MAX) as u64 {
        for number in 0..CALLS_MAX as u64 {
            let id = RequestId(((round + 1) << 32) + number);
            (node.queues).request(id, Request::Call(A, message.clone()), node.now);
        }
        let call = call_to(&mut node, A, "x", 1_000);
        assert_eq!(result(&mut node, call), Err("request/busy"));
        node.pass(20);
        node.restart();
    }
    assert_eq!(node.stats().queue.messages, REQUESTS_MAX as u64);
    let call = call_to(&mut node, A, "x", 1_000);
    node.pass(300);
    assert_eq!(result(&mut node, call), Err("request/busy"));
}

#[test]
fn a_node_sends_to_itself_without_a_transport() {
    let mut limits = QueueLimits::default();
    limits.queue_bytes = 400_000;
    let mut node = Node::new(A, limits);
    let bodies: Vec<_> = (0..5).map(|it| vec![it; 150_000]).collect();
    let messages = bodies.iter().cloned().map(NewMessage::new).collect();
    let sent = node.statuses(Request::Send(A, messages)).unwrap();
    assert_eq!(node.status(sent[0].id).state, SendState::Delivered);
    let waiting = node.status(sent[4].id).problem;
    assert_eq!(waiting, Some("delivery/receiver_full"));
    node.restore(node.backup());
    let mut got = Vec::new();
    for _ in 0..20 {
        node.pass(500);
        got.extend(node.drain().into_iter().map(|it| (it.id, it.body.to_vec())));
    }
    assert!(got.into_iter().eq(sent.iter().map(|it| it.id).zip(bodies)));
    assert_eq!(node.status(sent[4].id).state, SendState::Delivered);

    let call = call_to(&mut node, A, "ping", 1_000);
    let request = take(&mut node).remove(0);
    reply(&mut node, &request, "pong").unwrap();
    assert_eq!(result(&mut node, call).unwrap(), "pong");
    let traced = |it: &Action| matches!(it, Action::Consumed(..));
    assert!(node.actions.iter().all(traced), "{:?}", node.actions);
}

#[test]
fn a_reverted_caller_gets_only_its_own_reply() {
    for both in [false, true] {
        let mut pair = Pair::acquainted();
        let (caller, destination) = (pair.a.backup(), pair.b.backup());
        call_to(&mut pair.a, B, "alice", 60_000);
        let request = deliver(&mut pair).remove(0);
        reply(&mut pair.b, &request, "about alice").unwrap();
        let late = std::mem::take(&mut pair.b.actions);
        pair.a.revert(caller);
        let call = call_to(&mut pair.a, B, "bob", 60_000);
        let mut requests = Vec::new();
        if both {
            pair.b.revert(destination);
            requests = deliver(&mut pair);
            assert_ne!(requests[0].id, request.id);
        }
        for action in late {
            pair.act(B, action);
        }
        requests.extend(deliver(&mut pair));
        reply(&mut pair.b, &requests[0], "about bob").unwrap();
        pair.run(3);
        assert_eq!(result(&mut pair.a, call).unwrap(), "about bob");
    }
}

#[test]
fn a_reply_that_overtakes_its_acknowledgement_counts() {
    let mut pair = Pair::strangers();
    let call = call(&mut pair, "job");
    for action in std::mem::take(&mut pair.a.actions) {
        pair.act(A, action);
    }
    pair.b.actions.clear();
    let request = take(&mut pair.b).remove(0);
    reply(&mut pair.b, &request, "done").unwrap();
    pair.run(2);
    assert_eq!(result(&mut pair.a, call).unwrap(), "done");
}

#[test]
fn a_reply_counts_although_its_request_is_never_acknowledged() {
    for timeout_ms in [500, 60_000] {
        let mut pair = Pair::strangers();
        let call = call_to(&mut pair.a, B, "job", timeout_ms);
        for action in std::mem::take(&mut pair.a.actions) {
            pair.act(A, action);
        }
        pair.b.actions.clear();
        let request = take(&mut pair.b).remove(0);
        reply(&mut pair.b, &request, "done").unwrap();
        for action in std::mem::take(&mut pair.b.actions) {
            pair.act(B, action);
        }
        pair.link(false);
        pair.run(2);
        assert_eq!(result(&mut pair.a, call).unwrap(), "done");
        assert_eq!(pair.a.stats().outbox.messages, 0);
    }
}

#[test]
fn a_request_waits_for_a_linked_destination_that_is_silent() {
    let mut pair = Pair::strangers();
    pair.link(true);
    pair.rate = Some(0);
    let [short, long] =
        [10_000, 35_000].map(|timeout_ms| call_to(&mut pair.a, B, "job", timeout_ms));
    pair.run(20);
    assert_eq!(result(&mut pair.a, short), Err("request/timed_out"));
    pair.rate = Some(1 << 20);
    let request = deliver(&mut pair).remove(0);
    reply(&mut pair.b, &request, "done").unwrap();
    pair.run(1);
    assert_eq!(result(&mut pair.a, long).unwrap(), "done");
}

/// Starts a call through a relay to a destination that stays silent for 20 seconds.
fn silent_behind_a_relay() -> (Pair, RequestId) {
    let mut pair = Pair::strangers();
    pair.a
        .input(Input::Linked("09".repeat(20).parse().unwrap()));
    pair.rate = Some(0);
    let call = call_to(&mut pair.a, B, "job", 60_000);
    pair.run(20);
    assert!(!pair.a.responses.contains_key(&call));
    (pair, call)
}

#[test]
fn a_request_waits_for_a_busy_destination_behind_a_relay() {
    let (mut pair, call) = silent_behind_a_relay();
    pair.rate = Some(1 << 20);
    let request = deliver(&mut pair).remove(0);
    reply(&mut pair.b, &request, "done").unwrap();
    pair.run(1);
    assert_eq!(result(&mut pair.a, call).unwrap(), "done");
}

#[test]
fn a_relayed_destination_is_offline_only_if_the_relay_says_so() {
    let (mut pair, call) = silent_behind_a_relay();
    pair.a.input(Input::Unreachable(B));
    pair.run(1);
    assert_eq!(result(&mut pair.a, call), Err("request/offline"));

    let (mut pair, call) = silent_behind_a_relay();
    pair.run(41);
    let problem = "delivery/no_answer";
    assert_eq!(
        error_of(&mut pair, call),
        RequestError::Undelivered { problem }
    );
}

#[test]
fn an_error_says_whether_the_handler_may_have_run() {
    for leaves in [false, true] {
        let mut pair = Pair::strangers();
        (pair.linked, pair.holder, pair.rate) = (leaves, A, Some(0));
        let mut message = NewMessage::new("job");
        (message.ttl_ms, message.reports_unsent) = (5_000, true);
        let call = pair.a.submit(Request::Call(B, message));
        pair.run(6);
        let Some(Err(DeliveryError::Request(error))) = pair.a.responses.remove(&call) else {
            panic!("no error")
        };
        assert_eq!(
            (error.code(), error.may_have_run()),
            ("request/offline", leaves)
        );
    }
}

fn error_of(pair: &mut Pair, call: RequestId) -> RequestError {
    match pair.a.responses.remove(&call) {
        Some(Err(DeliveryError::Request(error))) => error,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_request_behind_an_upload_names_that_cause() {
    for (ahead_bytes, rate, problem) in [
        (600_000, 5_000, "delivery/behind_earlier"),
        // Not even the first part arrives in time.
        (600_000, 100, "delivery/behind_earlier"),
        (10, 0, "delivery/no_answer"),
    ] {
        let mut pair = Pair::acquainted();
        pair.link(true);
        pair.rate = Some(rate);
        pair.send([vec![7; ahead_bytes]]);
        let call = call(&mut pair, "job");
        pair.run(6);
        let error = error_of(&mut pair, call);
        assert_eq!(error, RequestError::Undelivered { problem });
        assert_eq!(error.code(), "request/timed_out");
        assert_eq!(error.to_string().contains("applications"), rate > 0);
    }
}

#[test]
fn a_request_that_ends_during_the_first_dial_does_not_blame_its_destination() {
    for (is_opening, is_answered, code, problem) in [
        (true, false, "request/offline", "delivery/dialling"),
        (true, true, "request/timed_out", "delivery/linking"),
        // Callers no longer wait for the dial, but it is still running.
        (false, true, "request/timed_out", "delivery/linking"),
    ] {
        let mut pair = Pair::strangers();
        (pair.linked, pair.holder) = (false, A);
        pair.a.input(Input::Dials(Dials {
            is_opening,
            is_answered,
            redial: Some(0),
        }));
        let mut message = NewMessage::new("job");
        (message.ttl_ms, message.reports_unsent) = (5_000, true);
        let call = pair.a.submit(Request::Call(B, message));
        pair.run(6);
        let error = error_of(&mut pair, call);
        assert_eq!(error, RequestError::NotSent { problem });
        assert_eq!(error.code(), code);
        assert!(!error.to_string().contains("offline"), "{error}");
    }
}
