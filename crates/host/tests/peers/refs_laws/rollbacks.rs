//! An owner whose store goes back in time flags repeated calls, and revives no revoked reference.

use std::collections::BTreeMap;

use overlane_core::Did;
use overlane_core::wire::cbor::Writer;
use overlane_peer::refs::{
    Ask, REVOCATIONS_MAX, REVOCATIONS_NAMESPACE, WITNESSED_MAX, WITNESSES_MAX, ticket_digest,
};
use overlane_relay::refs::table::Local;
use overlane_relay::refs::wire::{Hardness, Reason};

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
fn law_a_holder_of_a_ticket_cannot_report_it_as_revoked() {
    let mut net = Net::new(2, 0);
    net.share(0, SECRET);
    let guesses = [SECRET, ticket_digest(&SECRET)].map(|known| *known.first_chunk().unwrap());
    net.send_in(1, did(0), REVOCATIONS_NAMESPACE, &report(&guesses));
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
