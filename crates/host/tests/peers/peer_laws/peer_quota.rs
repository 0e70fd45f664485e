//! Operator quotas, on virtual time. A node without `set_quotas` or hints acts as an older one.

use std::ops::Range;

use overlane_core::Class;
use overlane_core::lane::{QuotaHint, QuotaNotice};
use overlane_core::replay::QuotaLimits;
use overlane_core::wire::cbor::to_vec;
use overlane_peer::{PACE, QUOTA_NAMESPACE, Quota, Quotas};

use crate::mesh::Mesh;
use crate::peer_laws::numbers;

const SENDER: usize = 0;
const RECEIVER: usize = 1;
const RELAY: usize = 2;
const BURST: u64 = QuotaLimits::DEFAULT.burst_messages;

fn quotas(edit: impl FnOnce(&mut Quotas)) -> Quotas {
    let mut quotas = Quotas::default();
    edit(&mut quotas);
    quotas
}

fn linked(quotas: Option<Quotas>, hello: QuotaHint) -> Mesh {
    let mut mesh = Mesh::new(2, 1);
    if let Some(quotas) = quotas {
        mesh.peer(RECEIVER).set_quotas(quotas);
    }
    mesh.link(SENDER, RECEIVER);
    let receiver = mesh.nodes[RECEIVER].did;
    mesh.peer(SENDER).handle_quota_hint(receiver, hello);
    mesh.settle();
    mesh
}

fn relayed(quotas: Quotas) -> Mesh {
    let mut mesh = Mesh::new(3, 2);
    mesh.peer(RECEIVER).set_quotas(quotas);
    mesh.apart = [SENDER, RECEIVER].into();
    mesh.link(RELAY, SENDER);
    mesh.link(RELAY, RECEIVER);
    mesh.join_ring();
    mesh.run_for(60_000);
    assert!(!mesh.linked(SENDER, RECEIVER));
    mesh
}

fn for_sender(quota: Quota) -> Quotas {
    quotas(|it| it.peers = [(crate::mesh::account(0).did(), quota)].into())
}

/// Sends numbered messages until each is taken or refused. Returns the milliseconds that took.
fn transfer(mesh: &mut Mesh, class: Class, range: Range<u64>) -> u64 {
    let (start_ms, to) = (mesh.now_ms, mesh.nodes[RECEIVER].did);
    for number in range.clone() {
        mesh.send(SENDER, to, class, &number.to_be_bytes());
        if number % 32 == 0 || number + 1 == range.end {
            mesh.run(|mesh| {
                assert!(mesh.now_ms - start_ms < 600_000, "stalled at {number}");
                let refused: u64 = mesh.refusals(RECEIVER).values().sum();
                mesh.nodes[RECEIVER].taken.len() as u64 + refused > number
            });
        }
    }
    mesh.now_ms - start_ms
}

fn lossless(mesh: &mut Mesh, class: Class, range: Range<u64>) -> u64 {
    let took_ms = transfer(mesh, class, range.clone());
    assert_eq!(mesh.refusals(RECEIVER), [].into());
    assert!(numbers(mesh, RECEIVER, class).into_iter().eq(0..range.end));
    took_ms
}

#[test]
#[ignore = "slow"]
fn by_default_a_direct_peer_never_waits_for_a_quota() {
    let mut mesh = linked(Some(Quotas::default()), Quota::UNLIMITED.direct_hint());
    assert_eq!(lossless(&mut mesh, Class::Application, 0..BURST + 100), 0);
}

#[test]
#[ignore = "slow"]
fn older_receivers_and_the_control_class_keep_the_default_pace() {
    for (quotas, hello, class) in [
        (None, QuotaHint::default(), Class::Application),
        (
            Some(Quotas::default()),
            Quota::UNLIMITED.direct_hint(),
            Class::Control,
        ),
    ] {
        let count = PACE.burst_messages + PACE.messages_per_s;
        assert_eq!(lossless(&mut linked(quotas, hello), class, 0..count), 1_000);
    }
}

#[test]
fn a_direct_quota_slows_a_sender_without_loss() {
    let quotas = quotas(|it| it.direct = Quota::per_second(10, 0));
    let mut mesh = linked(Some(quotas), QuotaHint::default());
    assert_eq!(lossless(&mut mesh, Class::Application, 0..100), 9_000);
    mesh.cut(overlane_peer::LinkId(0));
    mesh.link(SENDER, RECEIVER);
    let took_ms = lossless(&mut mesh, Class::Application, 100..110);
    assert_eq!(took_ms, 1_000, "reconnecting refills nothing");
}

#[test]
fn a_peer_quota_is_announced_and_replaces_the_direct_quota() {
    let mut quotas = for_sender(Quota::per_second(50, 0));
    quotas.direct = Quota::per_second(1, 0);
    let hello = quotas.direct.direct_hint();
    let mut mesh = linked(Some(quotas), hello);
    assert_eq!(lossless(&mut mesh, Class::Application, 0..150), 2_000);
}

#[test]
#[ignore = "slow"]
fn a_lower_relayed_quota_is_announced_before_anything_is_lost() {
    let mut mesh = relayed(quotas(|it| it.relayed = Quota::per_second(11, 0)));
    let took_ms = lossless(
        &mut mesh,
        Class::Application,
        0..PACE.burst_messages + 1_500,
    );
    assert_eq!(took_ms, 150_000);
}

#[test]
#[ignore = "slow"]
fn a_relayed_flood_needs_a_higher_quota() {
    let mut mesh = relayed(for_sender(Quota::UNLIMITED));
    let sent = BURST + 100;
    assert!(lossless(&mut mesh, Class::Application, 0..sent) <= 1);

    // The sender keeps its pace after the operator has withdrawn the quota.
    mesh.peer(RECEIVER).set_quotas(Quotas::default());
    mesh.run_for(30_000);
    transfer(&mut mesh, Class::Application, sent..2 * sent);
    assert_eq!(mesh.nodes[RECEIVER].taken.len() as u64, sent + BURST);
    assert_eq!(
        mesh.refusals(RECEIVER),
        [("replay/quota_messages", 100)].into()
    );
    assert_eq!(mesh.peer(SENDER).counters().own_received, 2, "notices");
}

#[test]
fn bad_quota_notices_stall_nothing() {
    let mut mesh = linked(None, QuotaHint::default());
    let zero = QuotaHint {
        messages_per_s: 0,
        burst_messages: 0,
        bytes_per_s: 0,
        burst_bytes: 0,
    };
    let notice = to_vec(&QuotaNotice::new(zero, zero));
    let mut next_version = notice.clone();
    next_version[1] += 1;
    lossless(&mut mesh, Class::Application, 0..1);
    for body in [&[][..], &notice[..5], &next_version, &notice] {
        mesh.send_in(RECEIVER, mesh.nodes[SENDER].did, QUOTA_NAMESPACE, body);
    }
    mesh.settle();
    assert_eq!(mesh.peer(SENDER).counters().unclaimed, 3);
    assert!(mesh.nodes[SENDER].taken.is_empty());
    assert_eq!(lossless(&mut mesh, Class::Application, 1..4), 2_000);
}
