//! An owner whose store goes back in time flags repeated calls, and revives no revoked reference.

use std::collections::BTreeMap;

use overlane_core::wire::cbor::Writer;
use overlane_core::{Class, Did};
use overlane_peer::refs::{
    Ask, GrantKind, NOTICE_MARKER, RESTRICTIONS_MAX, REVOCATIONS_MAX, WITNESSED_MAX, WITNESSES_MAX,
    ticket_digest,
};
use overlane_peer::{Event, SendId};
use overlane_relay::refs::table::Local;
use overlane_relay::refs::wire::{Hardness, Reason};
use overlane_storage_native::testkit::MemoryStore;

use crate::refs_laws::SECRET;
use crate::refs_laws::fixture::{Net, broken, did, object};
use crate::refs_laws::refs_bounds::{NOW, alone};

pub(super) fn revoke(net: &mut Net, local: Local) {
    let ask = Ask::Revoke {
        object: object(local),
        hardness: Hardness::Hard,
        reason: Reason::FIRST_FREE,
        text: String::new(),
    };
    net.asked(0, ask).unwrap();
}

/// Sends an encoded notice from node 1 to node 0.
fn send_notice(net: &mut Net, notice: &[u8]) {
    let body = [NOTICE_MARKER.as_slice(), notice].concat();
    net.send(1, did(0), Class::Control, &body);
}

/// A report with these tags for both nodes.
fn report(tags: &[[u8; 16]]) -> Vec<u8> {
    let mut writer = Writer::new();
    writer.array(4).uint(0).uint(0);
    writer
        .array(2)
        .uint(1)
        .list(tags)
        .array(2)
        .uint(1)
        .list(tags);
    writer.into_bytes()
}

#[test]
fn law_a_call_that_a_rollback_has_forgotten_is_flagged_as_a_repeat() {
    let mut net = Net::new(2, 0);
    let (_, token) = net.share(0, SECRET);
    let target = net.give(0, 1, SECRET);
    net.run_for(1_000);
    let backup = net.nodes[0].refs.rows.clone();
    net.nodes[0].refs.echoes = false;
    net.call(1, target, b"unanswered", &[]);
    let first = net.nodes[0].refs.calls.remove(0);
    net.unlink(0, 1);
    net.nodes[0].refs.rows = backup;
    net.crash(0, false);
    net.asked(0, Ask::Attach(token)).unwrap();
    net.link(0, 1);
    net.run_for(1_000);
    net.call(1, target, b"new", &[]);
    let [repeated, new] = &net.nodes[0].refs.calls[..] else {
        panic!("two calls arrive");
    };
    assert_eq!(repeated.id, first.id);
    assert_eq!(
        [first.again, repeated.again, new.again],
        [false, true, false]
    );
}

#[test]
fn law_a_witness_makes_a_reverted_owner_revoke_again() {
    const DROPPED: [u8; 32] = [21; 32];
    const KEPT: [u8; 32] = [22; 32];
    for is_offline in [false, true] {
        let mut net = Net::new(3, 0);
        // Node 1 has the tickets, and never learns of the revocation.
        net.unlink(0, 1);
        let [(revoked, _), (_, dropped), _] =
            [SECRET, DROPPED, KEPT].map(|secret| net.share(0, secret));
        let backup = net.nodes[0].refs.rows.clone();
        if is_offline {
            net.unlink(0, 2);
        }
        revoke(&mut net, revoked);
        net.asked(0, Ask::Forget(dropped)).unwrap();
        if is_offline {
            net.crash(0, false);
            net.link(0, 2);
        }
        net.run_for(1_000);
        net.unlink(0, 2);
        net.crash(2, false);
        net.nodes[0].refs.rows = backup;
        net.crash(0, false);
        assert_eq!(net.references(0).offered().count(), 3);

        net.frame_faults.loss_percent = 100;
        net.link(0, 2);
        net.run_for(1_000);
        net.frame_faults.loss_percent = 0;
        net.run_for(10_000);
        net.link(0, 1);
        let refused =
            [SECRET, DROPPED, KEPT].map(|secret| broken(&net.redeem(1, 0, secret)).is_some());
        assert_eq!(refused, [true, true, false]);
    }
}

#[test]
fn law_a_reverted_node_learns_it_once_and_admits_no_repeat() {
    let mut net = Net::new(2, 0);
    let snapshot = net.nodes[0].refs.rows.clone();
    // The marks travel in another class, so only the fence can refuse a repeat in this one.
    let single = net.send(1, did(0), Class::E2e, b"once");
    net.run_for(1_000);
    // Both ends have stored the mark, so a restart proves nothing.
    for node in [1, 0] {
        net.crash(node, false);
        net.run_for(1_000);
    }
    assert_eq!(net.references(0).reverted_ms(), None);

    net.nodes[0].refs.rows = snapshot;
    net.nodes[0].store = MemoryStore::new();
    net.crash(0, false);
    net.run_for(1_000);
    let reverted_ms = net.references(0).reverted_ms();
    assert!(reverted_ms.is_some());
    net.crash(0, false);
    net.run_for(1_000);
    assert_eq!(net.references(0).reverted_ms(), reverted_ms);

    let signed = net.nodes[1].sent[&single].clone().unwrap().signed;
    let now = net.now(1);
    net.peer(1).offer_again(SendId(1_000), &signed, None, now);
    net.drain(1);
    net.send(1, did(0), Class::Application, b"new");
    net.run_for(1_000);
    let taken = Vec::from_iter(net.nodes[0].taken.iter().map(|taken| &taken.body[..]));
    assert_eq!(taken, [&b"once"[..], b"new"]);
    assert_eq!(net.peer(0).counters().refused["replay/fenced"], 1);
}

/// Sets the blocks of node 0, and lets it give them to its witnesses.
fn set_blocks(net: &mut Net, blocks: &[Did]) {
    let now = net.now(0);
    net.peer(0).set_blocks(blocks.to_vec(), now);
    net.drain(0);
    net.run_for(1_000);
}

fn report_saved(net: &mut Net, at_ms: u64) {
    let now = net.now(0);
    net.peer(0).update_references(now, |references| {
        references.handle_restrictions_saved(at_ms);
    });
    net.drain(0);
    net.run_for(1_000);
}

/// Links a witness to node 0, and changes that node's `blocks` as a driver does.
fn meet(net: &mut Net, witness: usize, blocks: &mut Vec<Did>) {
    net.link(0, witness);
    net.run_for(1_000);
    if let Some(forgotten) = net.peer(0).poll_forgotten_restrictions() {
        blocks.retain(|account| !forgotten.unblocks.contains(account));
        blocks.extend(forgotten.restrictions.blocks);
        blocks.sort();
        blocks.dedup();
        set_blocks(net, blocks);
        report_saved(net, forgotten.at_ms);
    }
}

const LIFTED: Did = Did([201; 20]);
const LATER: Did = Did([202; 20]);
const OWN: Did = Did([203; 20]);

/// Node 0 is reverted and has no link. Node 1 has a mark that blocks [`LIFTED`], and node 2 a newer one that blocks
/// [`LATER`]. Between the two, the clock of node 0 was set back by `step_ms`.
fn with_two_forgotten_marks(step_ms: u64) -> Net {
    let mut net = Net::new(3, 0);
    let snapshot = net.nodes[0].refs.rows.clone();
    net.nodes[0].ahead_ms = step_ms;
    set_blocks(&mut net, &[LIFTED]);
    net.unlink(0, 1);
    net.nodes[0].ahead_ms = 0;
    set_blocks(&mut net, &[LATER]);
    net.unlink(0, 2);
    // A real clock does not show the same fraction of a second at every mark.
    net.run_for(333);
    net.nodes[0].refs.rows = snapshot;
    net.crash(0, false);
    net
}

#[test]
fn law_only_the_newest_mark_counts_in_any_order() {
    for step_ms in [0, 60_000] {
        for [first, second] in [[1, 2], [2, 1]] {
            let mut net = with_two_forgotten_marks(step_ms);
            let mut blocks = vec![OWN];
            set_blocks(&mut net, &blocks);
            meet(&mut net, first, &mut blocks);
            net.crash(0, false);
            set_blocks(&mut net, &blocks);
            meet(&mut net, second, &mut blocks);
            assert_eq!(blocks, [LATER, OWN], "{first} first, step {step_ms}");
        }
    }
}

#[test]
fn law_a_mark_undoes_no_later_unblocking() {
    let mut net = with_two_forgotten_marks(0);
    set_blocks(&mut net, &[LIFTED]);
    // The operator lifts the block while the node is stopped.
    net.crash(0, false);
    let mut blocks = Vec::new();
    set_blocks(&mut net, &blocks);
    meet(&mut net, 1, &mut blocks);
    assert!(net.references(0).reverted_ms().is_some());
    assert_eq!(blocks, []);
}

#[test]
fn law_future_dated_marks_displace_no_later_one() {
    let mark = |at_ms: u64| {
        let mut writer = Writer::new();
        writer.array(2).uint(2).array(4).uint(1);
        writer.uint(at_ms).value(&[7_u8; 16]).bytes(&[0; 3]);
        writer.into_bytes()
    };
    let mut witness = alone(0);
    let honest = Did([0; 20]);
    let flood = (1..=WITNESSED_MAX as u64 + 1).map(|number| {
        let hash = blake3::hash(&number.to_be_bytes());
        (Did(*hash.as_bytes().first_chunk().unwrap()), u64::MAX)
    });
    let mut marks = Vec::from_iter(flood);
    marks.insert(WITNESSED_MAX, (honest, NOW.wall_ms));
    let mut now = NOW;
    for (owner, at_ms) in marks {
        now.steady_ms += 1;
        witness.handle_linked(owner, now);
        witness.handle_notice(owner, &mark(at_ms), now);
        witness.handle_unlinked(owner, now);
    }
    let changes = witness.poll_commit().unwrap().changes;
    let kept = Vec::from_iter(changes.iter().filter(|change| {
        let value = change.value.as_ref();
        value.is_some_and(|value| value.ends_with(&[7, 0x43, 0, 0, 0]))
    }));
    assert_eq!(kept.len(), WITNESSED_MAX);
    assert!(kept.iter().any(|change| change.key.ends_with(&honest.0)));
}

#[test]
fn law_a_reverted_node_gets_its_latest_restrictions_back_once() {
    let mut net = Net::new(2, 0);
    let snapshot = net.nodes[0].refs.rows.clone();
    let blocks = Vec::from_iter((0..=RESTRICTIONS_MAX).map(|number| Did([number as u8; 20])));
    set_blocks(&mut net, &[Did([200; 20])]);
    set_blocks(&mut net, &blocks);
    let is_admission = |event: &Event| matches!(event, Event::Admitted { .. });
    assert!(!net.nodes[1].events.iter().any(is_admission));
    net.crash(0, false);
    net.run_for(1_000);
    assert_eq!(net.peer(0).poll_forgotten_restrictions(), None);

    net.nodes[0].refs.rows = snapshot;
    net.crash(0, false);
    net.run_for(1_000);
    let returned = net.peer(0).poll_forgotten_restrictions().unwrap();
    assert_eq!(returned.restrictions.blocks, blocks[..RESTRICTIONS_MAX]);
    assert_eq!(net.references(0).counters().reverts, 1);

    // The witness gets a mark without these blocks, and the node crashes before its driver has saved them.
    set_blocks(&mut net, &[Did([200; 20])]);
    net.crash(0, false);
    net.run_for(1_000);
    let again = net.peer(0).poll_forgotten_restrictions();
    assert_eq!(again.as_ref(), Some(&returned));
    report_saved(&mut net, returned.at_ms);
    net.crash(0, false);
    net.run_for(1_000);
    assert_eq!(net.peer(0).poll_forgotten_restrictions(), None);
    assert_eq!(net.references(0).counters().reverts, 0);
}

#[test]
fn law_a_peer_cannot_invent_a_mark() {
    let mut net = Net::new(2, 0);
    let mut returned = Writer::new();
    returned.array(2).uint(3).array(4).uint(1);
    returned.uint(net.now_ms).value(&[7_u8; 16]).bytes(&[0; 3]);
    send_notice(&mut net, returned.as_bytes());
    net.run_for(1_000);
    assert_eq!(net.references(0).counters().stale, 0, "it was decoded");
    assert_eq!(net.references(0).reverted_ms(), None);
}

const KIND: GrantKind = GrantKind::Invitation;

/// Sets the invitations of node 0, and lets it report to its witnesses.
fn set_grants(net: &mut Net, grants: &[[u8; 32]]) {
    let now = net.now(0);
    net.peer(0).update_references(now, |references| {
        references.set_grants(KIND, grants.iter().copied());
    });
    net.drain(0);
    net.run_for(1_000);
}

#[test]
fn law_a_witness_returns_only_the_grants_that_have_ended() {
    let revived = |net: &mut Net| net.peer(0).references_mut().unwrap().poll_revived(KIND);
    let (mut net, ended, kept) = (Net::new(2, 0), [1; 32], [2; 32]);
    set_grants(&mut net, &[ended, kept]);
    let snapshot = net.nodes[0].refs.rows.clone();
    set_grants(&mut net, &[kept]);

    net.nodes[0].refs.rows = snapshot;
    // The first run ends before it has revoked the grant again.
    for _ in 0..2 {
        net.crash(0, false);
        set_grants(&mut net, &[ended, kept]);
        assert_eq!([revived(&mut net), revived(&mut net)], [Some(ended), None]);
    }
    set_grants(&mut net, &[kept]);
    let reverted_ms = net.references(0).reverted_ms();
    net.crash(0, false);
    set_grants(&mut net, &[kept]);
    assert_eq!(revived(&mut net), None);
    assert_eq!(net.references(0).reverted_ms(), reverted_ms);
}

#[test]
fn law_a_reopened_grant_outlasts_the_report_of_a_witness_that_was_away() {
    let mut net = Net::new(2, 0);
    let reopened = [0; 32];
    set_grants(&mut net, &[reopened]);
    set_grants(&mut net, &[]);
    let before_its_absence = net.nodes[1].refs.rows.clone();
    let others = (0..=u8::MAX).map(|last| std::array::from_fn(|at| if at == 0 { 1 } else { last }));
    let all = Vec::from_iter(others.chain([reopened]));
    assert!(all.len() > REVOCATIONS_MAX);
    set_grants(&mut net, &all);
    set_grants(&mut net, &[reopened]);

    net.nodes[1].refs.rows = before_its_absence;
    net.crash(1, false);
    net.run_for(1_000);
    let references = net.peer(0).references_mut().unwrap();
    assert_eq!(references.poll_revived(KIND), None);
    assert_eq!(references.reverted_ms(), None);
}

#[test]
fn law_a_holder_of_a_ticket_cannot_report_it_as_revoked() {
    let mut net = Net::new(2, 0);
    net.share(0, SECRET);
    let guesses = [SECRET, ticket_digest(&SECRET)].map(|known| *known.first_chunk().unwrap());
    send_notice(&mut net, &report(&guesses));
    // Its own revocation of the same ticket has another tag.
    let (_, token) = net.share(1, SECRET);
    net.asked(1, Ask::Forget(token)).unwrap();
    net.run_for(1_000);
    assert_eq!(broken(&net.redeem(1, 0, SECRET)), None);
}

#[test]
fn law_witnesses_and_what_they_keep_are_bounded() {
    let mut net = Net::new(WITNESSES_MAX + 2, 0);
    let (local, token) = net.share(0, SECRET);
    revoke(&mut net, local);
    let witnesses = (1..net.nodes.len()).filter(|node| {
        net.references(0)
            .is_revoked_at(token, net.references(*node))
    });
    assert_eq!(witnesses.count(), WITNESSES_MAX);

    let mut witness = alone(0);
    let tags = Vec::from_iter((0..2 * REVOCATIONS_MAX as u128).map(u128::to_be_bytes));
    for number in 0..=WITNESSED_MAX {
        let owner = Did(*blake3::hash(&number.to_be_bytes())
            .as_bytes()
            .first_chunk()
            .unwrap());
        witness.handle_linked(owner, NOW);
        for tags in tags[..if number == 0 { tags.len() } else { 1 }].chunks(REVOCATIONS_MAX) {
            witness.handle_notice(owner, &report(tags), NOW);
        }
        witness.handle_unlinked(owner, NOW);
    }
    let mut sizes = BTreeMap::new();
    for row in witness
        .poll_commit()
        .unwrap()
        .changes
        .into_iter()
        .filter_map(|change| change.value)
    {
        *sizes.entry(row.len() / 17).or_insert(0) += 1;
    }
    assert_eq!((sizes[&1], sizes[&REVOCATIONS_MAX]), (WITNESSED_MAX - 1, 1));
}
