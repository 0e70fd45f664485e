//! Mail across steps of the wall clock.

use overlane_core::mail::MAIL_LIFE_DEFAULT_MS;
use overlane_core::replay::RIPE_MS;
use overlane_logs::PROBATION_MS;
use overlane_relay::inbox::bounds::INBOX_MAILS;

use super::{MINUTE_MS, arrived, behind, bodies, cast, comes_back, letters, ring_of, taken};
use crate::mesh::Mesh;

const DECADE_MS: u64 = 3_650 * 24 * 60 * MINUTE_MS;

/// A ring that holds two mails for an offline node. Returns that node, and the others with its holders first.
fn holding() -> (Mesh, usize, Vec<usize>) {
    let mut mesh = ring_of(4, 1, INBOX_MAILS);
    let (away, from, _) = cast(&mesh);
    mesh.crash(away, true);
    mesh.run_for(2 * MINUTE_MS);
    let ids = letters(&mut mesh, from, away, 2);
    mesh.run_for(2 * MINUTE_MS);
    assert!(ids.iter().all(|id| arrived(&mesh, from, *id) == "held"));
    let others = behind(&mesh, away);
    (mesh, away, others)
}

fn step(mesh: &mut Mesh, nodes: &[usize], ahead_ms: u64) {
    mesh.set_clocks(nodes, ahead_ms);
    mesh.run_for(2 * MINUTE_MS);
}

fn assert_arrives(mesh: &mut Mesh, away: usize, others: &[usize]) {
    for &holder in others {
        assert_eq!(mesh.held(holder, away), 2);
    }
    comes_back(mesh, away, others[0]);
    mesh.run_for(2 * MINUTE_MS);
    assert_eq!(taken(mesh, away), bodies(2));
}

#[test]
#[ignore = "slow"]
fn law_mail_survives_a_step_on_one_holder_or_on_all_nodes() {
    for count in [1, 3] {
        let (mut mesh, away, others) = holding();
        step(&mut mesh, &others[..count], DECADE_MS);
        for _ in 0..2 {
            mesh.pass(PROBATION_MS);
            mesh.run_for(MINUTE_MS);
        }
        step(&mut mesh, &others[..count], 0);
        assert_arrives(&mut mesh, away, &others);
    }
}

#[test]
#[ignore = "slow"]
fn law_mail_survives_a_restart_of_all_nodes_with_a_wrong_clock() {
    let (mut mesh, away, others) = holding();
    for &node in &others {
        mesh.crash(node, true);
    }
    mesh.set_clocks(&others, DECADE_MS);
    mesh.start(others[0], true);
    mesh.join_one(others[0]);
    for &node in &others[1..] {
        comes_back(&mut mesh, node, others[0]);
    }
    mesh.run_for(3 * MINUTE_MS);
    step(&mut mesh, &others, 0);
    assert_arrives(&mut mesh, away, &others);
}

#[test]
#[ignore = "slow"]
fn mail_expires_in_its_time_under_a_clock_that_stays_wrong() {
    let (mut mesh, away, others) = holding();
    step(&mut mesh, &others, DECADE_MS);
    mesh.pass(MAIL_LIFE_DEFAULT_MS - 10 * MINUTE_MS);
    mesh.run_for(MINUTE_MS);
    assert_eq!(mesh.held(others[0], away), 2);
    mesh.pass(10 * MINUTE_MS);
    mesh.run_for(MINUTE_MS);
    assert_eq!(mesh.held(others[0], away), 0);
}

#[test]
#[ignore = "slow"]
fn law_a_step_of_all_nodes_raises_no_floor_into_the_future() {
    let (mut mesh, _, others) = holding();
    mesh.pass(RIPE_MS);
    step(&mut mesh, &others, DECADE_MS);
    let now_ms = mesh.now_ms;
    for &node in &others {
        let engine = mesh.peer(node).engine();
        assert!(engine.counters().retired_receiver > 0);
        assert!(engine.floor().mail_ms <= now_ms);
    }
}

#[test]
#[ignore = "slow"]
fn an_owner_fetches_its_mail_as_soon_as_its_clock_is_corrected() {
    let (mut mesh, away, others) = holding();
    comes_back(&mut mesh, away, others[0]);
    mesh.set_clocks(&[away], DECADE_MS);
    mesh.run_for(5 * MINUTE_MS + 20_000);
    assert_eq!(mesh.fetched(away), 0);
    mesh.set_clocks(&[away], 0);
    mesh.run_for(4_000);
    assert_eq!(mesh.fetched(away), 2);
}

/// The receive queue takes a recent arrival as proof that its clock is right.
#[test]
fn a_message_from_before_a_step_of_the_clock_is_not_dated_after_it() {
    for (before_ms, after_ms) in [(0, DECADE_MS), (DECADE_MS, 0)] {
        let mut straddled = false;
        for steps in 0..20 {
            let mut mesh = Mesh::new(2, 1);
            if before_ms > 0 {
                mesh.set_clocks(&[0, 1], before_ms);
            }
            mesh.link(0, 1);
            mesh.send_in(0, mesh.nodes[1].did, "chat", b"early");
            (0..steps).for_each(|_| _ = mesh.step());
            let sent_ms = mesh.now(1).wall_ms;
            mesh.set_clocks(&[1], after_ms);
            mesh.run_steps();
            let error_ms = mesh.last_arrival_ms(1).unwrap_or(sent_ms).abs_diff(sent_ms);
            assert!(error_ms < 60 * MINUTE_MS, "{steps}");
            straddled |= error_ms > 0;
        }
        assert!(straddled);
    }
}
