//! A node waits for a source that is answering, and never for an absent one.

use overlane_host::lifecycle::{ANSWER_MS, Dial, READY_MS, SUSPEND_MS};

use super::{LAPTOP, SERVER, answer, connect, dialling, enforce, follow, found, time_to_ready};
use crate::mesh::Mesh;

/// A team whose laptop has the server's roster, and is dialling it.
fn team() -> Mesh {
    let mut mesh = dialling(2);
    let owner = found(&mesh, SERVER);
    let member = follow(&mesh, LAPTOP, &owner);
    enforce(&mut mesh, SERVER, owner);
    enforce(&mut mesh, LAPTOP, member);
    mesh
}

#[test]
fn law_a_node_without_a_source_or_with_a_refused_dial_waits_for_nobody() {
    let mut alone = Mesh::new(2, 1);
    assert_eq!(time_to_ready(&mut alone), 0);
    assert!(!alone.host(LAPTOP).readiness().is_offline);

    let mut refused = dialling(2);
    refused.report_dial(LAPTOP, Dial::Failed);
    assert_eq!(time_to_ready(&mut refused), 0);
    assert!(refused.host(LAPTOP).readiness().is_offline);
}

#[test]
fn law_a_silent_source_delays_callers_once_for_each_outage() {
    let mut mesh = dialling(2);
    for _ in 0..2 {
        // All callers share one clock.
        mesh.run_for(1_000);
        assert_eq!(time_to_ready(&mut mesh), ANSWER_MS - 1_000);
        assert!(mesh.host(LAPTOP).readiness().is_offline);
        for _ in 0..3 {
            mesh.report_dial(LAPTOP, Dial::Failed);
            mesh.run_for(READY_MS);
            mesh.report_dial(LAPTOP, Dial::Began);
            assert_eq!(time_to_ready(&mut mesh), 0);
        }
        connect(&mut mesh);
        assert_eq!(time_to_ready(&mut mesh), 0);
        assert!(!mesh.host(LAPTOP).readiness().is_offline);
        mesh.unlink(LAPTOP, SERVER);
        assert_eq!(mesh.host(LAPTOP).readiness().stale_ms, mesh.now_ms);
    }
}

#[test]
fn law_an_answered_dial_is_awaited_until_the_limit_from_its_start() {
    let mut mesh = dialling(2);
    mesh.run_for(2_000);
    answer(&mut mesh);
    assert_eq!(time_to_ready(&mut mesh), READY_MS - 2_000);
}

#[test]
fn law_a_team_is_ready_with_the_roster_or_once_its_link_has_been_silent() {
    let mut mesh = team();
    connect(&mut mesh);
    assert!(!mesh.host(LAPTOP).readiness().is_ready);
    assert!(time_to_ready(&mut mesh) < ANSWER_MS);

    for (linked_ms, ready_ms) in [(0, ANSWER_MS), (READY_MS - 500, 500)] {
        let mut mesh = team();
        answer(&mut mesh);
        mesh.run_for(linked_ms);
        mesh.deaf.insert(LAPTOP);
        mesh.link(LAPTOP, SERVER);
        assert_eq!(time_to_ready(&mut mesh), ready_ms);
    }
}

#[test]
fn law_after_a_suspend_a_dead_link_is_dialled_again_and_a_live_one_is_kept() {
    for is_dead in [false, true] {
        let mut mesh = dialling(2);
        connect(&mut mesh);
        mesh.run_for(1_000);
        mesh.deaf.extend(is_dead.then_some(SERVER));
        mesh.nodes[LAPTOP].ahead_ms = SUSPEND_MS + 1_000;
        mesh.drain(LAPTOP);
        assert!(!mesh.host(LAPTOP).readiness().is_ready);
        assert_eq!(
            time_to_ready(&mut mesh),
            if is_dead { ANSWER_MS } else { 0 }
        );
        assert_eq!(mesh.host(LAPTOP).poll_redial().is_some(), is_dead);
    }
}

#[test]
fn law_a_suspend_during_a_wait_does_not_shorten_the_next_wait() {
    // On some systems the monotonic clock runs on during a suspend.
    for (both_clocks_ms, wall_clock_ms) in [(60_000, 0), (0, 60_000)] {
        let mut mesh = team();
        answer(&mut mesh);
        mesh.run_for(READY_MS - 500);
        mesh.deaf.insert(LAPTOP);
        mesh.link(LAPTOP, SERVER);
        assert!(!mesh.host(LAPTOP).readiness().is_ready);

        mesh.now_ms += both_clocks_ms;
        mesh.nodes[LAPTOP].ahead_ms = wall_clock_ms;
        // The end of the link is the first thing that the laptop notices.
        mesh.unlink(LAPTOP, SERVER);
        assert_eq!(time_to_ready(&mut mesh), ANSWER_MS);
    }
}
