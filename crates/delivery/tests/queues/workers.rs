//! Poison messages, and how workers share a backlog.

use overlane_delivery::*;

use crate::node::{Node, texts};
use crate::pair::B;

fn send(node: &mut Node, namespace: &str, bodies: &[&'static str]) {
    let messages = bodies.iter().map(|body| {
        let mut message = NewMessage::new(*body);
        message.namespace = namespace.to_owned();
        message
    });
    node.submit(Request::Send(B, messages.collect()));
    node.pass(100);
}

fn node_with(failures_max: u32, bodies: &[&'static str]) -> Node {
    let mut limits = QueueLimits::default();
    (limits.failures_max, limits.retry_ms) = (Some(failures_max), 0);
    let mut node = Node::new(B, limits);
    send(&mut node, "jobs", bodies);
    node
}

fn poll(node: &mut Node, consumer: u64, namespace: &str, limit: usize) -> RequestId {
    let mut filter = Filter::default();
    filter.namespace = Some(namespace.to_owned());
    node.submit(Request::Receive {
        consumer: ConsumerId(consumer),
        filter,
        limit,
        lease_ms: None,
        wait: true,
    })
}

/// Nothing while the request waits.
fn leased(node: &mut Node, poll: RequestId) -> Vec<QueuedMessage> {
    match node.responses.remove(&poll) {
        Some(Ok(Response::Messages(messages))) => messages,
        None => Vec::new(),
        other => panic!("{other:?}"),
    }
}

fn take(node: &mut Node) -> Vec<QueuedMessage> {
    let poll = poll(node, 1, "jobs", 1_000);
    leased(node, poll)
}

fn parked(node: &mut Node) -> Vec<QueuedMessage> {
    node.messages(Request::PeekParked(Filter::default(), 100))
}

fn kill_worker(node: &mut Node) {
    node.submit(Request::Close(ConsumerId(1)));
}

#[test]
fn law_only_the_culprit_of_a_crash_is_parked() {
    let crashes: [fn(&mut Node); 2] = [kill_worker, Node::restart];
    for (crash, failures_max, waits) in
        (0..8).map(|case| (crashes[case % 2], [1, 5][case / 2 % 2], case < 4))
    {
        let mut node = node_with(failures_max, &["a", "b", "poison", "c"]);
        let mut done = Vec::new();
        for _ in 0..10 {
            let batch = if waits {
                take(&mut node)
            } else {
                node.lease(1, &Filter::default(), 9)
            };
            if texts(&batch).contains(&"poison") {
                crash(&mut node);
            } else {
                node.settle(&batch, Disposition::Ack);
                done.extend(batch);
            }
        }
        assert_eq!(texts(&done), ["a", "b", "c"]);
        let parked = parked(&mut node);
        assert_eq!(texts(&parked), ["poison"]);
        node.settle(&parked, Disposition::Ack);
        assert!(
            node.backup()
                .rows
                .keys()
                .all(|key| !matches!(key[0], 95 | 96))
        );
    }
}

#[test]
fn a_new_limit_on_failures_lets_the_others_pass_a_message_that_crashes_have_parked() {
    let mut node = node_with(5, &["poison"]);
    node.limits.failures_max = None;
    node.restart();
    while parked(&mut node).is_empty() {
        assert_eq!(texts(&take(&mut node)), ["poison"]);
        kill_worker(&mut node);
    }
    send(&mut node, "jobs", &["next"]);
    assert!(node.lease(1, &Filter::default(), 9).is_empty());
    node.limits.failures_max = Some(5);
    node.restart();
    assert_eq!(texts(&node.lease(1, &Filter::default(), 9)), ["next"]);
    assert_eq!(texts(&parked(&mut node)), ["poison"]);
    assert!(node.stats().failing.is_empty());
}

#[test]
fn batches_grow_again_after_an_outage_of_their_consumer() {
    let mut node = node_with(5, &["row"; 1_000]);
    for _ in 0..2 {
        assert_eq!(take(&mut node).len(), 1_000);
        kill_worker(&mut node);
    }
    let sizes = [(); 6].map(|()| {
        // The crashes of another namespace's worker do not slow the recovery.
        send(&mut node, "other", &["poison"]);
        poll(&mut node, 2, "other", 1);
        node.submit(Request::Close(ConsumerId(2)));
        let batch = take(&mut node);
        node.settle(&batch, Disposition::Ack);
        batch.len()
    });
    assert_eq!(sizes, [1, 1, 1, 48, 816, 133]);
}

#[test]
#[ignore = "slow"]
fn law_growing_batches_park_only_the_culprit() {
    let crashes: [fn(&mut Node); 2] = [kill_worker, Node::restart];
    for position in [0, 3, 4, 50, 51, 130, 299] {
        for (crash, failures_max) in (0..4).map(|case| (crashes[case % 2], [1, 5][case / 2])) {
            let mut bodies = ["good"; 300];
            bodies[position] = "poison";
            let mut node = node_with(failures_max, &bodies);
            let (mut done, mut runs, mut calls) = (0, 0, 0);
            while done < 299 || parked(&mut node).is_empty() {
                let batch = take(&mut node);
                if texts(&batch).contains(&"poison") {
                    runs += 1;
                    crash(&mut node);
                } else {
                    node.settle(&batch, Disposition::Ack);
                    done += batch.len();
                }
                calls += 1;
                assert!(calls <= 60, "poison at {position}: {done} are done");
            }
            assert_eq!(texts(&parked(&mut node)), ["poison"]);
            assert!(runs <= 10, "poison at {position} ran {runs} times");
        }
    }
}

#[test]
fn a_long_job_beside_one_that_takes_the_node_down_is_not_parked() {
    for order in [["jobs", "slow"], ["slow", "jobs"]] {
        let mut node = node_with(1, &["reboot"]);
        send(&mut node, "slow", &["good"]);
        for _ in 0..10 {
            let polls = [0, 1].map(|at| poll(&mut node, at as u64, order[at], 1));
            let running = polls.map(|poll| leased(&mut node, poll)).concat();
            if !texts(&running).contains(&"reboot") {
                node.settle(&running, Disposition::Ack);
            }
            node.restart();
            node.pass(60_000);
        }
        assert_eq!(texts(&parked(&mut node)), ["reboot"]);
        assert_eq!(node.stats().queue.messages, 1);
    }
}

#[test]
fn power_cuts_shutdowns_and_store_failures_park_nothing() {
    let mut node = node_with(1, &["job"; 30]);
    for _ in 0..29 {
        let batch = take(&mut node);
        node.settle(&batch[..1], Disposition::Ack);
        take(&mut node);
        node.restart();
    }
    for round in 0..20 {
        assert_eq!(take(&mut node).len(), 1);
        if round % 2 == 0 {
            node.queues.close();
            node.restart();
        } else {
            let store = Box::new(node.store.clone());
            let settings = overlane_delivery::QueueSettings {
                is_reopened: true,
                ..overlane_delivery::QueueSettings::exclusive(node.limits)
            };
            node.queues = Queues::open(store, B, settings, [round; 32], node.now).unwrap();
        }
    }
    assert_eq!(node.stats().parked, 0);
}

#[test]
fn a_consumer_that_collects_a_batch_is_isolated_only_for_a_while() {
    let mut node = node_with(5, &["a", "b", "c"]);
    for _ in 0..2 {
        assert_eq!(take(&mut node).len(), 3);
        kill_worker(&mut node);
    }
    assert_eq!(texts(&take(&mut node)), ["a"]);
    let more = poll(&mut node, 1, "jobs", 9);
    node.pass(4_999);
    let Ok(Response::Activity(activity)) = node.ask(Request::Activity(Filter::default(), 9)) else {
        panic!("another response")
    };
    let (consumer, job) = (&activity.consumers[0], &activity.running[0]);
    assert_eq!(
        (consumer.waiting, consumer.unacked, job.suspect, job.age_ms),
        (true, 1, true, 4_999)
    );
    node.pass(1);
    assert_eq!(texts(&leased(&mut node, more)), ["b", "c"]);
}

#[test]
fn idle_workers_share_a_backlog_whatever_their_prefetch() {
    let mut node = node_with(5, &["for another consumer"; 100]);
    let polls = [1_000, 64, 2, 500].map(|limit| poll(&mut node, limit as u64, "shared", limit));
    send(&mut node, "shared", &["job"; 32]);
    assert_eq!(
        polls.map(|poll| leased(&mut node, poll).len()),
        [10, 10, 2, 10]
    );
}

#[test]
fn law_a_job_that_outlasts_its_node_runs_nowhere_else() {
    let mut node = node_with(5, &["running", "abandoned"]);
    let jobs = take(&mut node);
    node.restart_with(|settings| settings.awaits_returning_consumers = true);
    let other = poll(&mut node, 2, "jobs", 9);
    node.pass(1_000);
    let resume = |node: &mut Node, job: &QueuedMessage| {
        let resumed = node.ask(Request::Resume(vec![job.lease], 10_000));
        matches!(resumed, Ok(Response::Ids(missed)) if missed.is_empty())
    };
    assert!(resume(&mut node, &jobs[0]));
    node.pass(500);
    assert_eq!(texts(&leased(&mut node, other)), ["abandoned"]);
    assert!(!resume(&mut node, &jobs[1]));
    // The job returns once its consumer falls silent.
    let next = poll(&mut node, 3, "jobs", 9);
    node.pass(9_000);
    assert!(resume(&mut node, &jobs[0]) && leased(&mut node, next).is_empty());
    node.pass(10_000);
    assert_eq!(texts(&leased(&mut node, next)), ["running"]);
    node.settle(&jobs, Disposition::Ack);
    assert!(!resume(&mut node, &jobs[0]));
}

#[test]
fn the_end_of_a_page_counts_against_no_message() {
    let reload = |node: &mut Node| node.restart_with(|settings| settings.blames_restarts = false);
    let mut node = node_with(1, &["a", "poison", "c"]);
    for round in 0..24 {
        match round % 4 {
            0 | 1 => reload(&mut node),
            _ => _ = node.submit(Request::Release(ConsumerId(1))),
        }
        let batch = take(&mut node);
        assert_eq!(texts(&batch), ["a", "poison", "c"]);
        assert!(batch.iter().all(|message| message.failures == 0));
    }
    // Within one run, a culprit is still found.
    reload(&mut node);
    for _ in 0..6 {
        let batch = take(&mut node);
        match texts(&batch).contains(&"poison") {
            true => kill_worker(&mut node),
            false => _ = node.settle(&batch, Disposition::Ack),
        }
    }
    assert_eq!(texts(&parked(&mut node)), ["poison"]);
}

#[test]
fn a_reclaimed_lease_belongs_to_its_consumer_again() {
    let mut node = node_with(5, &["taken", "kept"]);
    let leases = Vec::from_iter(take(&mut node).iter().map(|message| message.lease));
    node.restart();
    let other = poll(&mut node, 2, "jobs", 1);
    let taken = leased(&mut node, other);
    let reclaimed = node.ask(Request::Reclaim {
        consumer: ConsumerId(1),
        leases,
        lease_ms: None,
    });
    assert!(matches!(reclaimed, Ok(Response::Ids(missed)) if missed == [taken[0].id]));
    let next = poll(&mut node, 3, "jobs", 9);
    node.pass(60_000);
    assert!(leased(&mut node, next).is_empty());
    node.submit(Request::Release(ConsumerId(1)));
    assert_eq!(texts(&leased(&mut node, next)), ["kept"]);
}
