//! A message that expires under the default time to live stays until it is retried or discarded.

use overlane_core::Did;
use overlane_delivery::*;

use crate::node::{Node, texts};
use crate::pair::{A, B, DAY_MS, HOLDER, Pair};
use crate::upgrades::upgraded;

pub(crate) fn failed(node: &mut Node) -> Vec<MessageId> {
    let request = Request::ListOutbox {
        to: None,
        failed: true,
        after: None,
        limit: 100,
    };
    node.statuses(request)
        .unwrap()
        .iter()
        .map(|status| status.id)
        .collect()
}

fn send(node: &mut Node, to: Did, message: NewMessage) -> MessageId {
    node.statuses(Request::Send(to, vec![message])).unwrap()[0].id
}

fn discard(node: &mut Node, request: Request) -> u64 {
    let id = node.submit(request);
    let Ok(Response::Tally(tally)) = node.responses.remove(&id).unwrap() else {
        panic!("another response")
    };
    tally.messages
}

fn pass_weeks(node: &mut Node, weeks: u64) {
    (0..weeks).for_each(|_| node.pass(7 * DAY_MS));
}

#[test]
fn law_an_expired_message_stays_until_it_is_retried_or_discarded() {
    let mut pair = Pair::acquainted();
    (pair.linked, pair.holds) = (false, false);
    let keyed = || NewMessage::new("keyed").key("key");
    let mut ids = pair.send(["retried", "discarded"]);
    ids.push(send(&mut pair.a, B, keyed()));
    let brief = NewMessage::new("reading").ttl(std::time::Duration::from_secs(60));
    send(&mut pair.a, B, brief);
    // Removing the member discards nothing.
    *pair.a.exclusion.lock().unwrap() = Some(Exclusion::Removed);
    pass_weeks(&mut pair.a, 60);
    *pair.a.exclusion.lock().unwrap() = None;
    pair.a.restart();
    assert_eq!(failed(&mut pair.a), ids);
    assert_eq!(discard(&mut pair.a, Request::Discard(ids[1])), 1);
    assert_eq!(discard(&mut pair.a, Request::Discard(ids[1])), 0);
    pair.a.ask(Request::Retry(ids[1])).unwrap_err();
    pair.link(true);
    pair.a.ask(Request::Retry(ids[0])).unwrap();
    // It had left, so its key still guards against a second copy.
    assert_eq!(send(&mut pair.a, B, keyed()), ids[2]);
    pair.run(2);
    assert_eq!(texts(&pair.b.drain()), ["retried"]);
    assert_eq!(discard(&mut pair.a, Request::DiscardAll(B)), 1);
    assert_eq!(pair.a.stats().expired_bytes, 0);
    pass_weeks(&mut pair.a, 8);
    assert_eq!(failed(&mut pair.a), []);
    assert!(pair.a.stored_bytes() < 300, "rows leak");
}

#[test]
fn a_message_that_an_earlier_release_has_expired_stays_too() {
    let (mut pair, ids) = upgraded("bundles");
    pass_weeks(&mut pair.a, 10);
    pair.link(true);
    pair.a.ask(Request::Retry(ids[0])).unwrap();
    pair.run(2);
    assert_eq!(texts(&pair.b.drain()), ["expired"]);
}

#[test]
fn law_pending_messages_evict_the_oldest_bodies_and_those_are_counted() {
    for destinations in [[B, HOLDER, B], [HOLDER, B, HOLDER]] {
        let mut node = Node::new(A, QueueLimits::default().outbox_bytes(250_000));
        let ids = destinations.map(|to| {
            node.pass(1_000);
            send(&mut node, to, NewMessage::new(vec![7; 70_000]))
        });
        pass_weeks(&mut node, 3);
        assert_eq!(node.stats().evicted, []);
        for evicted in 1..=2 {
            send(&mut node, Did([9; 20]), NewMessage::new(vec![7; 70_000]));
            node.restart();
            let stats = node.stats();
            assert_eq!(stats.expired_bytes / 10_000, 7 * (3 - evicted));
            let counts = stats.evicted.iter().map(|(_, count)| count);
            assert_eq!(counts.sum::<u64>(), evicted);
            assert!(
                stats
                    .evicted
                    .contains(&(destinations[evicted as usize - 1], 1))
            );
        }
        let discarded = ids.map(|id| discard(&mut node, Request::Discard(id)));
        assert_eq!(discarded, [0, 0, 1]);
        discard(&mut node, Request::DiscardAll(B));
        assert_eq!(node.stats().evicted, [(HOLDER, 1)]);
    }
}

#[test]
fn a_send_to_many_is_kept_and_discarded_under_its_own_id() {
    let mut node = Node::new(A, QueueLimits::default());
    let request = Request::SendMany(Audience::new("all", [B, HOLDER]), NewMessage::new("news"));
    let Ok(Response::Fanout(status)) = node.ask(request) else {
        panic!("another response")
    };
    pass_weeks(&mut node, 10);
    assert_eq!(discard(&mut node, Request::Discard(status.id)), 2);
    assert_eq!(node.stats().expired_bytes, 0);
}

#[test]
fn law_renewing_or_replacing_keys_reads_no_page_for_each_key() {
    let mut node = Node::new(A, QueueLimits::default());
    let import = || {
        let line = |index: u32| NewMessage::new(vec![7; 100]).key(index.to_string());
        Request::Send(B, (0..2_000).map(line).collect())
    };
    // Nothing leaves a suspended node, so the messages end as `expired`.
    node.input(Input::Suspended(true));
    let first = node.statuses(import()).unwrap()[0].id;
    pass_weeks(&mut node, 2);
    let before = node.backup().read_bytes;
    pass_weeks(&mut node, 1);
    let read_bytes = node.backup().read_bytes - before;
    assert!(read_bytes < 4 * node.stored_bytes(), "{read_bytes}");
    pass_weeks(&mut node, 10);
    let before = node.backup().read_bytes;
    let again = node.statuses(import()).unwrap()[0].id;
    let read_bytes = node.backup().read_bytes - before;
    assert!(read_bytes < 10 * node.stored_bytes(), "{read_bytes}");
    assert_eq!(node.status(first).retried_as, Some(again));
    assert_eq!(node.stats().expired_bytes, 0);
}
