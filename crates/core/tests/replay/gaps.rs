//! Mail below the window: a skipped sequence is admitted once, and one in a dropped gap is refused.

use std::collections::BTreeSet;

use overlane_core::replay::record::{Record, Table};
use overlane_core::replay::{GAPS_MAX, Gaps, Introducer, Outcome};
use overlane_core::wire::cbor::to_vec;
use proptest::prelude::*;

use crate::support::*;

fn live(node: &mut Node, sequence: u64) -> &'static str {
    word(&node.admit(node.item(stream(1), sequence, 1), Introducer::Own))
}

/// The verdict on a mail, which is taken if it is admitted.
fn mail(node: &mut Node, sequence: u64) -> &'static str {
    match node.admit(node.item(stream(1), sequence, 1), Introducer::Inbox) {
        Outcome::InCustody(mail) => {
            let ticket = node.engine.stage_take(mail, node.now);
            word(&node.answer(ticket))
        }
        refused => word(&refused),
    }
}

fn is_done_with(node: &Node, sequence: u64) -> bool {
    let record = node.engine.receiver(&stream(1)).unwrap();
    record.is_done_with(sequence)
}

#[test]
fn law_gaps_admit_overtaken_mail_once() {
    let mut node = Node::new();
    assert_eq!(live(&mut node, 100), "first");
    for sequence in 164..1_164 {
        assert_eq!(live(&mut node, sequence), "advance");
    }
    // Below the first sequence, and at both ends and in the middle of the gap left by a restart of
    // the origin.
    for sequence in [0, 99, 130, 101, 163, 131] {
        assert_eq!(live(&mut node, sequence), "replay/stale");
        assert!(!is_done_with(&node, sequence));
        node = node.restarted();
        assert_eq!(mail(&mut node, sequence), "late");
        node = node.restarted();
        assert_eq!(mail(&mut node, sequence), "replay/stale");
        assert!(is_done_with(&node, sequence));
    }
    for came_live in [100, 164] {
        assert_eq!(mail(&mut node, came_live), "replay/stale");
        assert!(is_done_with(&node, came_live));
    }
    node.admit(node.item(stream(1), 5, 1), Introducer::Inbox);
    assert!(!is_done_with(&node, 5), "it is in custody");
    assert!(!is_done_with(&node, 1_164), "it is yet to come");
}

#[test]
fn law_gaps_evict_the_lowest_at_their_bounds() {
    // A gap of 2^40 and its run of one take ten bytes.
    for (step, kept) in [(2, GAPS_MAX as u64), (1 << 40, 50)] {
        let mut node = Node::new();
        for number in 0..=200 {
            live(&mut node, number * step);
        }
        let mut node = node.restarted();
        let forgotten = (200 - kept) * step - 1;
        assert_eq!(mail(&mut node, forgotten), "replay/stale");
        assert!(!is_done_with(&node, forgotten), "nobody can tell");
        assert_eq!(mail(&mut node, forgotten + step), "late");
    }
}

#[test]
fn law_gaps_are_unknown_in_a_record_without_any() {
    let mut node = Node::new();
    live(&mut node, 100);
    let mut record = node.engine.receiver(&stream(1)).unwrap().clone();
    record.gaps = Gaps::default();
    let bytes = to_vec(&Record::Receiver(Box::new(record)));
    let name = Table::Receiver.record_name(&stream(1));
    node.disk.records.insert(name, bytes);
    let mut node = node.restarted();
    assert_eq!(live(&mut node, 200), "advance");
    for before in [5, 99, 100] {
        assert_eq!(mail(&mut node, before), "replay/stale");
        assert!(!is_done_with(&node, before));
    }
    assert_eq!(mail(&mut node, 101), "late");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    #[ignore = "slow"]
    fn law_gaps_agree_with_a_model_that_forgets_nothing(
        offers in prop::collection::vec((0..900u64, prop::bool::weighted(0.8)), 1..700),
    ) {
        let mut node = Node::new();
        let mut admitted = BTreeSet::new();
        let mut known_from = 0;
        for (sequence, is_mail) in offers {
            let verdict = if is_mail { mail(&mut node, sequence) } else { live(&mut node, sequence) };
            if !verdict.starts_with("replay/") {
                prop_assert!(admitted.insert(sequence), "{} came twice", sequence);
            } else if is_mail {
                prop_assert!(admitted.contains(&sequence) || sequence < known_from);
            }
            let gaps = &node.engine.receiver(&stream(1)).unwrap().gaps;
            let before = std::mem::replace(&mut known_from, gaps.known_from().unwrap());
            prop_assert!(before == known_from || gaps.iter().count() == GAPS_MAX);
        }
        let node = node.restarted();
        for sequence in known_from..900 {
            prop_assert_eq!(is_done_with(&node, sequence), admitted.contains(&sequence));
        }
    }
}
