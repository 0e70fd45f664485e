//! Two large logs with their own numbers compare only their new envelopes, and still converge.

use overlane_core::Seeded;
use overlane_logs::Logs;
use overlane_logs::bounds::{FULL_COMPARISON_MS_PER_ENVELOPE, RECENT_MAX};
use overlane_recon::{End, Report};

use crate::order::fill;
use crate::support::*;

const HOSTS: [u8; 3] = [7, 8, 9];
const POSTS: u64 = 2_000;

fn rules() -> Plain {
    Plain::of(&[], &HOSTS)
}

/// Starts a sync as news does.
fn start(mesh: &mut Mesh, from: u8, with: u8, now_ms: u64) {
    let node = mesh.at(from);
    node.start_sync(LOG, did(with), now_ms).unwrap();
    node.skip_settled(LOG, did(with));
    node.flush(now_ms).unwrap();
}

fn update(mesh: &mut Mesh, from: u8, with: u8) -> Report {
    start(mesh, from, with, NOW_MS);
    mesh.settle();
    let report = mesh.reports(from).pop().unwrap();
    assert_eq!(report.end, Some(End::Settled));
    report
}

fn compared(mesh: &mut Mesh) -> u64 {
    mesh.at(8).last_compared(&LOG, &did(9)) as u64
}

/// Hosts that have the same envelopes, and have compared them.
fn settled_hosts() -> Mesh {
    let mut mesh = Mesh::of(HOSTS.map(|host| (host, node(rules()))));
    for host in HOSTS {
        fill(mesh.at(host), 1, 0..POSTS);
    }
    update(&mut mesh, 8, 9);
    update(&mut mesh, 9, 8);
    mesh
}

#[test]
fn law_a_new_envelope_costs_two_hosts_no_work_on_old_ones() {
    let mut mesh = settled_hosts();
    let work = |mesh: &mut Mesh| [8, 9].map(|host| mesh.at(host).store().index_bytes(&LOG));
    for number in 0..8 {
        let before = work(&mut mesh);
        fill(mesh.at(8 + number as u8 % 2), 2, number..number + 1);
        let first = update(&mut mesh, 8, 9);
        let second = update(&mut mesh, 9, 8);
        assert_eq!((first.rounds, first.received + first.sent), (1, 1));
        assert_eq!((second.rounds, second.received + second.sent), (1, 0));
        for (after, before) in work(&mut mesh).into_iter().zip(before) {
            assert!(after - before < 1_000, "{} bytes", after - before);
        }
    }
    assert_eq!(mesh.ids(8), mesh.ids(9));
    assert_eq!([8, 9].map(|host| mesh.at(host).counters().known), [0, 0]);
}

#[test]
fn law_hosts_converge_although_envelopes_arrive_during_their_syncs() {
    for seed in 0..4 {
        let mut mesh = settled_hosts();
        let mut rng = Seeded::new(seed);
        let mut written = 0;
        for _ in 0..600 {
            let at = rng.below(3) as usize;
            let host = HOSTS[at];
            match rng.below(6) {
                0 => {
                    let more = 1 + rng.below(40);
                    fill(mesh.at(host), 2, written..written + more);
                    written += more;
                }
                1 => {
                    let other = HOSTS[(at + 1 + rng.below(2) as usize) % 3];
                    start(&mut mesh, host, other, NOW_MS);
                }
                _ => {
                    for transmit in owed(mesh.at(host)) {
                        let to = mesh.at(transmit.to.0[0]);
                        to.handle_frame(peer(host), &transmit.frame, NOW_MS)
                            .unwrap();
                        to.flush(NOW_MS).unwrap();
                    }
                }
            }
        }
        mesh.settle();
        update(&mut mesh, 8, 7);
        update(&mut mesh, 8, 9);
        assert!(compared(&mut mesh) < POSTS, "seed {seed}");
        update(&mut mesh, 8, 7);
        for host in HOSTS {
            assert_eq!(mesh.ids(host).len() as u64, POSTS + written, "seed {seed}");
        }
    }
}

#[test]
fn law_a_restored_host_is_compared_in_full() {
    // The restored host stays below its former end, or passes it.
    for later_posts in [0, 9] {
        let mut mesh = settled_hosts();
        let backup = mesh.at(9).store().clone();
        fill(mesh.at(9), 2, 0..5);
        update(&mut mesh, 8, 9);
        update(&mut mesh, 8, 9);
        *mesh.at(9) = Logs::open(backup, rules()).unwrap();
        for number in 0..later_posts {
            let post = envelope(3, number);
            mesh.at(9).post(LOG, post, peer(9), NOW_MS + 1).unwrap();
        }
        let report = update(&mut mesh, 8, 9);
        assert_eq!((report.sent, report.received), (5, later_posts));
        assert_eq!(mesh.ids(8), mesh.ids(9));
    }
}

#[test]
fn law_a_refused_envelope_stays_in_the_comparison_of_recent_ones() {
    for (author, refuser) in [(8, 9), (9, 8)] {
        let mut mesh = settled_hosts();
        mesh.at(refuser).rules().refused = [id_of(&envelope(2, 0))].into();
        for number in 0..3 {
            fill(mesh.at(author), 2, number..number + 1);
            update(&mut mesh, 8, 9);
        }
        assert_eq!(mesh.ids(refuser).len() as u64, POSTS + 2);
        mesh.at(refuser).rules().refused.clear();
        update(&mut mesh, 8, 9);
        assert_eq!(mesh.ids(8), mesh.ids(9));
        assert!(compared(&mut mesh) <= 3);
    }
}

#[test]
fn law_a_comparison_of_recent_envelopes_vouches_for_no_evicted_one() {
    let mut mesh = settled_hosts();
    for host in [8, 9] {
        mesh.at(host).rules().retention.entries = POSTS;
    }
    fill(mesh.at(9), 1, POSTS..POSTS + 1);
    update(&mut mesh, 8, 9);
    assert_eq!(compared(&mut mesh), 0);
    let evicted = id_of(&envelope(1, 0));
    assert!(!mesh.at(8).is_only_at(&LOG, &did(9), evicted));
}

#[test]
fn law_hosts_compare_everything_after_a_time_that_grows_with_the_log() {
    let mut mesh = settled_hosts();
    let due_ms = NOW_MS + POSTS * FULL_COMPARISON_MS_PER_ENVELOPE;
    for (now_ms, loaded) in [(due_ms - 1, 0), (due_ms, POSTS)] {
        start(&mut mesh, 8, 9, now_ms);
        mesh.settle();
        assert_eq!(compared(&mut mesh), loaded);
    }
}

#[test]
#[ignore = "slow"]
fn law_too_many_recent_envelopes_are_found_by_a_full_comparison() {
    for (author, other) in [(8, 9), (9, 8)] {
        let mut mesh = settled_hosts();
        fill(mesh.at(author), 2, 0..RECENT_MAX as u64 + 1);
        // The clock stands still, so the budget for verifying sent envelopes would not cover them all.
        fill(mesh.at(other), 2, 100..RECENT_MAX as u64);
        update(&mut mesh, 8, 9);
        assert!(compared(&mut mesh) >= POSTS);
        assert_eq!(mesh.ids(8), mesh.ids(9));
    }
}
