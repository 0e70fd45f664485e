//! A stop waits for a peer that is answering, never for an absent one, and never beyond its limits.

use overlane_delivery::OutboxDrain;
use overlane_host::Report;
use overlane_host::lifecycle::{ANSWER_MS, Dial, GRACE_MS, READY_MS, StopAnswer};

use super::{LAPTOP, SERVER, answer, connect, dialling};
use crate::mesh::Mesh;

const IDLE: OutboxDrain = OutboxDrain {
    is_moving: false,
    has_reply: false,
    is_stalled: false,
    has_leftovers: false,
};
const MOVING: OutboxDrain = OutboxDrain {
    is_moving: true,
    ..IDLE
};
const STALLED: OutboxDrain = OutboxDrain {
    is_stalled: true,
    ..IDLE
};
const LEFT_OVER: OutboxDrain = OutboxDrain {
    has_leftovers: true,
    ..MOVING
};

fn begin(mesh: &mut Mesh, grace_ms: u64, outbox: OutboxDrain) {
    let now = mesh.now(LAPTOP);
    mesh.host(LAPTOP).begin_stop(grace_ms, 0, now);
    report(mesh, outbox);
}

/// Answers in place of the services, which are not asked before the last send.
fn report(mesh: &mut Mesh, outbox: OutboxDrain) {
    mesh.report(LAPTOP, Report::Stop(StopAnswer::Outbox(outbox)));
    mesh.report(LAPTOP, Report::Stop(StopAnswer::Groups(Default::default())));
}

fn time_to_end(mesh: &mut Mesh) -> u64 {
    mesh.time(|mesh| mesh.host(LAPTOP).is_drained().then_some(()))
        .1
}

fn time_to_drain(mesh: &mut Mesh, outbox: OutboxDrain) -> u64 {
    begin(mesh, GRACE_MS, outbox);
    time_to_end(mesh)
}

fn answered() -> Mesh {
    let mut mesh = dialling(2);
    answer(&mut mesh);
    mesh
}

fn refused() -> Mesh {
    let mut mesh = dialling(2);
    mesh.report_dial(LAPTOP, Dial::Failed);
    mesh
}

fn just_linked() -> Mesh {
    let mut mesh = dialling(2);
    connect(&mut mesh);
    mesh
}

fn long_linked() -> Mesh {
    let mut mesh = just_linked();
    mesh.run_for(READY_MS);
    mesh
}

/// The number of answered dials that the handover has missed; `None` if it has missed no dial at all.
fn missed_dials(mesh: &mut Mesh) -> Option<usize> {
    mesh.time(|mesh| mesh.host(LAPTOP).has_handed_over().then_some(()));
    mesh.host(LAPTOP)
        .missed_dials()
        .map(|sources| sources.len())
}

#[test]
fn law_a_node_with_nothing_to_hand_over_waits_for_nobody() {
    for mut mesh in [
        dialling(2),
        answered(),
        refused(),
        just_linked(),
        long_linked(),
    ] {
        mesh.host(LAPTOP).note_leftovers();
        assert_eq!(time_to_drain(&mut mesh, IDLE), 0);
    }
}

#[test]
fn law_a_stop_does_not_wait_for_an_absent_peer() {
    for outbox in [MOVING, LEFT_OVER] {
        assert_eq!(time_to_drain(&mut Mesh::new(2, 1), outbox), 0);
        assert_eq!(time_to_drain(&mut refused(), outbox), 0);

        let mut retrying = refused();
        retrying.report_dial(LAPTOP, Dial::Began);
        assert_eq!(time_to_drain(&mut retrying, outbox), 0);
        assert_eq!(missed_dials(&mut retrying), None);

        let mut dead_line = long_linked();
        dead_line.deaf.extend([LAPTOP, SERVER]);
        assert_eq!(time_to_drain(&mut dead_line, outbox), 2_000);
    }
    assert_eq!(time_to_drain(&mut dialling(2), MOVING), ANSWER_MS);
}

#[test]
fn law_a_drain_that_never_finishes_leaves_a_second_to_close_within_nine() {
    for (mut mesh, outbox, drain_ms) in [
        (long_linked(), MOVING, 5_000),
        (long_linked(), LEFT_OVER, 5_000),
        (just_linked(), MOVING, 8_000),
        (answered(), MOVING, 8_000),
        (answered(), LEFT_OVER, 8_000),
        (just_linked(), STALLED, 2_500),
        (long_linked(), STALLED, 0),
    ] {
        let began_ms = mesh.now(LAPTOP).steady_ms;
        assert_eq!(time_to_drain(&mut mesh, outbox), drain_ms, "{outbox:?}");
        assert_eq!(mesh.host(LAPTOP).stop_by_ms(), Some(began_ms + 9_000));
    }
}

#[test]
fn law_a_short_grace_period_limits_every_drain_and_a_long_one_helps_only_replies() {
    let reply = OutboxDrain {
        has_reply: true,
        ..MOVING
    };
    for (mut mesh, grace_ms, outbox, drain_ms) in [
        (answered(), 1_000, LEFT_OVER, 1_000),
        (just_linked(), 1_000, reply, 1_000),
        (long_linked(), 20_000, MOVING, 5_000),
        (long_linked(), 20_000, reply, 20_000),
    ] {
        begin(&mut mesh, grace_ms, outbox);
        assert_eq!(time_to_end(&mut mesh), drain_ms);
    }
}

#[test]
fn law_after_leftovers_a_running_dial_gets_the_whole_drain() {
    let mut unanswered = dialling(2);
    assert_eq!(time_to_drain(&mut unanswered, LEFT_OVER), 8_000);
    assert_eq!(missed_dials(&mut unanswered), Some(0));

    // The program has already waited for names, for as long as any caller does.
    for (has_leftovers, drain_ms) in [(false, 0), (true, 8_000)] {
        let mut mesh = answered();
        mesh.run_for(READY_MS);
        if has_leftovers {
            mesh.host(LAPTOP).note_leftovers();
        }
        assert_eq!(time_to_drain(&mut mesh, MOVING), drain_ms);
        assert_eq!(missed_dials(&mut mesh), Some(1));
    }
}

#[test]
fn law_a_late_link_is_used_until_everything_is_handed_over() {
    let mut mesh = answered();
    mesh.run_for(READY_MS);
    begin(&mut mesh, GRACE_MS, LEFT_OVER);
    mesh.run_for(6_000);
    mesh.link(LAPTOP, SERVER);
    mesh.run_for(1_000);
    assert!(!mesh.host(LAPTOP).is_drained());
    report(&mut mesh, IDLE);
    assert_eq!(time_to_end(&mut mesh), 0);
    assert_eq!(missed_dials(&mut mesh), None);
}
