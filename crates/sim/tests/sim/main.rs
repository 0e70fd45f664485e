//! The simulator: seeds replay exactly, honest runs violate no invariant, and defects are detected.
//!
//! More seeds by command: `overlane-sim --seed 1 --seeds 400`.

#![allow(
    clippy::expect_used,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]

mod access;
mod blackout;
mod delivery;
mod internet;
mod life;
mod pins;
#[cfg(feature = "cli")]
mod program;
mod services;
mod short_runs;
mod slow_relays;
mod tiny;
mod turnover;

use std::collections::BTreeSet;

use overlane_sim::{Act, Broken, Fault, Faults, Phase, Report, Sim, SimConfig, Topology};

use pins::{catch, find_seed};

fn run(config: SimConfig) -> Report {
    Sim::new(config).unwrap().run(|_| ())
}

/// Nodes with fixed links that do not relay.
fn config(nodes: usize, minutes: u64, seed: u64) -> SimConfig {
    SimConfig {
        topology: Topology::Mesh,
        ..ring(nodes, minutes, seed)
    }
}

/// Nodes of a ring.
fn ring(nodes: usize, minutes: u64, seed: u64) -> SimConfig {
    SimConfig {
        nodes,
        minutes,
        seed,
        mails_per_minute: 0,
        groups: 0,
        references_per_minute: 0,
        ..SimConfig::default()
    }
}

/// Asserts that a run was clean. A failure prints the violations and the command that repeats the
/// run.
fn assert_kept(report: &Report) {
    let command = report.config.command();
    assert_eq!(report.violations, 0, "{command}\n{:#?}", report.first);
}

#[test]
#[ignore = "slow"]
fn law_a_seed_replays_exactly() {
    let hostile = SimConfig {
        faults: Faults::none(),
        hostile: Act::ALL.iter().copied().collect(),
        messages_per_minute: 10,
        ..ring(6, 1, 8)
    };
    let mail = SimConfig {
        mails_per_minute: 10,
        groups: 1,
        references_per_minute: 10,
        messages_per_minute: 2,
        ..ring(5, 2, 9)
    };
    for config in [config(8, 2, 7), hostile, mail] {
        let seed = config.seed;
        let (mut lines, mut again) = (Vec::new(), Vec::new());
        let traced = |lines: &mut Vec<String>| {
            let tracer = |line: &str| lines.push(line.to_owned());
            Sim::traced(config.clone(), tracer).unwrap().run(|_| ())
        };
        let (one, other) = (traced(&mut lines), traced(&mut again));
        let differs = lines
            .iter()
            .zip(&again)
            .position(|(one, other)| one != other);
        assert_eq!(differs, None, "seed {seed}");
        assert_eq!(one, other, "seed {seed}");
        assert!(one.steps > 1_000, "{one:?}");
        // Observing a run does not change it.
        assert_eq!(run(config).trace, one.trace);
    }
    assert_ne!(run(config(3, 1, 7)).trace, run(config(3, 1, 8)).trace);
}

#[test]
#[ignore = "slow"]
fn sim_every_law_holds_with_all_faults_and_after_healing() {
    let mut faults = [0; 8];
    for seed in 1..=6 {
        let report = run(config(8, 3, seed));
        assert_kept(&report);
        assert!(report.healed_after_ms.is_some(), "seed {seed}");
        let counts = &report.counts;
        assert!(counts.dispatched > 500, "seed {seed}: {counts:?}");
        let met = [
            counts.stops,
            counts.kills,
            counts.power_cuts,
            counts.stores_failed,
            counts.partitions,
            counts.clocks_set,
            counts.offered_again,
            counts.refused.get("replay/replay").copied().unwrap_or(0),
        ];
        for (all, met) in faults.iter_mut().zip(met) {
            *all += met;
        }
    }
    assert!(
        faults.iter().all(|&met| met > 0),
        "every fault came: {faults:?}"
    );
}

#[test]
#[ignore = "slow"]
fn sim_ring_invariants_hold_under_all_faults() {
    for seed in 1..=2 {
        let report = run(SimConfig {
            messages_per_minute: 10,
            ..ring(8, 2, seed)
        });
        assert_kept(&report);
        assert!(report.healed_after_ms.is_some(), "seed {seed}");
        let counts = &report.counts;
        assert!(counts.dispatched > 300, "seed {seed}: {counts:?}");
        assert!(counts.offers_answered > 0, "seed {seed}: {counts:?}");
        assert!(counts.forwarded > 0, "seed {seed}: {counts:?}");
    }
}

#[test]
#[ignore = "slow"]
fn sim_a_quiet_ring_delivers_every_message() {
    let report = run(SimConfig {
        faults: Faults::none(),
        messages_per_minute: 4,
        ..ring(24, 1, 3)
    });
    assert_kept(&report);
    let counts = &report.counts;
    assert_eq!(counts.signed, counts.dispatched);
    assert!(counts.forwarded > counts.signed / 8, "{counts:?}");
    assert!(counts.rings_checked > 0, "{counts:?}");
    assert_eq!(counts.starts, 24);
}

/// A relayed burst of 240 messages overflows the relay's queue for one lane. The sender is notified
/// of the dropped messages, and its resends arrive. Without that, this seed violates “delivery
/// after healing”.
#[test]
#[ignore = "slow"]
fn sim_congestion_is_reported_and_a_resend_arrives() {
    find_seed("congestion", 14, |seed| {
        let report = run(SimConfig {
            faults: Faults::none(),
            messages_per_minute: 120,
            ..ring(16, 1, seed)
        });
        assert_kept(&report);
        let counts = &report.counts;
        counts.unreachable.contains_key("route/congested") && counts.sent_in_place > 0
    });
}

/// Counts the refusals with any of these codes.
fn came(report: &Report, codes: &[&str]) -> u64 {
    let counts = &report.counts;
    let tables = [
        &counts.refused,
        &counts.cut,
        &counts.offers_failed,
        &counts.sends_refused,
    ];
    let found = |code| {
        tables
            .iter()
            .filter_map(move |table| table.get(code))
            .sum::<u64>()
    };
    let of_mail = |code: &str| counts.mail.refused.get(code).copied();
    let found = |code| found(code) + of_mail(code).unwrap_or_default();
    codes.iter().copied().map(found).sum()
}

/// Returns the codes that refuse a hostile act, and a configuration in which it occurs.
fn contained(act: Act) -> (&'static [&'static str], SimConfig) {
    let few = SimConfig {
        faults: Faults::none(),
        hostile: [act].into_iter().collect(),
        messages_per_minute: 6,
        ..ring(8, 1, 1)
    };
    let mail = SimConfig {
        faults: [Fault::Churn].into_iter().collect(),
        messages_per_minute: 1,
        mails_per_minute: 6,
        minutes: 2,
        ..few.clone()
    };
    match act {
        Act::Lies => (&["ring/disordered", "ring/no_progress"], few),
        Act::Reports => (&["route/unknown_report"], few),
        Act::Offers => (&["link/other_signer", "signal/malformed"], few),
        Act::Loops => (
            &["route/no_progress", "route/hop_budget"],
            SimConfig { nodes: 16, ..few },
        ),
        Act::Mute => (
            &["route/congested", "send/too_many_pending"],
            SimConfig {
                nodes: 3,
                messages_per_minute: 4_000,
                ..few
            },
        ),
        Act::Delegations => (&["payload/unknown_delegation"], few),
        Act::Garbage => (
            &[
                "payload/wrong_lane",
                "payload/wrong_next_hop",
                "payload/wrong_hop",
                "payload/malformed",
            ],
            few,
        ),
        // There is no refusal. The other holders make up for the loss.
        Act::Drops => (&[], mail),
        Act::OldMail => (&["inbox/removed"], mail),
        Act::BackDates => (
            &["statement/from_the_future", "delegation/from_the_future"],
            mail,
        ),
        // Members refuse it in various ways, and count what they rejected.
        Act::Hosts => (
            &[],
            SimConfig {
                mails_per_minute: 0,
                groups: 1,
                ..mail
            },
        ),
    }
}

#[test]
#[ignore = "slow"]
fn sim_hostile_acts_are_contained() {
    for &act in Act::ALL {
        let (codes, config) = contained(act);
        let pinned = match act {
            Act::OldMail => 6,
            Act::Mute => 1,
            Act::BackDates => 2,
            Act::Hosts => 1,
            _ => config.seed,
        };
        find_seed(act.name(), pinned, |seed| {
            let config = config.clone();
            let report = run(SimConfig { seed, ..config });
            assert_kept(&report);
            let counts = &report.counts;
            assert!(counts.hostile_acts > 0, "{act}: {counts:?}");
            assert!(report.healed_after_ms.is_some(), "{act}");
            let mail = &counts.mail;
            let acted = match act {
                Act::Drops => mail.dropped,
                Act::OldMail | Act::BackDates => mail.brought,
                Act::Hosts => counts.groups.lies.min(counts.groups.not_taken),
                _ => counts.hostile_acts,
            };
            acted > 0 && (codes.is_empty() || came(&report, codes) > 0)
        });
    }
}

#[test]
fn sim_without_faults_every_message_arrives_and_none_is_refused() {
    let faults = Faults::none();
    let report = run(SimConfig {
        faults,
        ..config(6, 2, 3)
    });
    assert_kept(&report);
    let counts = &report.counts;
    assert_eq!(counts.signed, counts.dispatched);
    assert!(counts.refused.is_empty() && counts.sends_refused.is_empty());
    assert_eq!((counts.starts, counts.links_down), (6, 0));
}

#[test]
fn a_run_reports_each_minute_and_phase() {
    find_seed("a minute after the faults", 1, |seed| {
        let mut minutes = Vec::new();
        let report = Sim::new(config(4, 2, seed)).unwrap().run(|minute| {
            minutes.push((minute.minute, minute.phase));
        });
        assert_kept(&report);
        let (numbers, phases): (Vec<_>, Vec<_>) = minutes.into_iter().unzip();
        assert!(numbers.iter().copied().eq(1..=report.simulated_ms / 60_000));
        assert_eq!(phases.first(), Some(&Phase::Faults));
        assert!(!phases.iter().skip(2).any(|phase| *phase == Phase::Faults));
        phases.last() != Some(&Phase::Faults)
    });
}

/// Returns the check that detects a defect, and the configuration in which to look for it.
fn caught(broken: Broken) -> (&'static str, SimConfig) {
    let all = config(8, 4, 1);
    let busy = SimConfig {
        faults: [Fault::Stall].into_iter().collect(),
        messages_per_minute: 4_000,
        ..config(5, 1, 1)
    };
    let lives = SimConfig {
        faults: [Fault::Churn].into_iter().collect(),
        messages_per_minute: 60,
        ..config(3, 12, 1)
    };
    let full = SimConfig {
        faults: Faults::none(),
        messages_per_minute: 2_000,
        ..config(2, 1, 1)
    };
    let joins = SimConfig {
        faults: Faults::none(),
        messages_per_minute: 2,
        ..ring(4, 1, 1)
    };
    let fails = SimConfig {
        faults: [Fault::Churn].into_iter().collect(),
        messages_per_minute: 2,
        ..ring(8, 6, 1)
    };
    let mail = SimConfig {
        faults: [Fault::Churn, Fault::Crash].into_iter().collect(),
        messages_per_minute: 1,
        mails_per_minute: 10,
        ..ring(5, 2, 1)
    };
    let more_holders = SimConfig {
        nodes: 8,
        ..mail.clone()
    };
    let groups = SimConfig {
        faults: [Fault::Churn].into_iter().collect(),
        messages_per_minute: 1,
        groups: 1,
        ..ring(6, 1, 1)
    };
    let liars = SimConfig {
        hostile: [Act::Hosts].into_iter().collect(),
        ..groups.clone()
    };
    let references = SimConfig {
        faults: [Fault::Churn, Fault::Crash].into_iter().collect(),
        messages_per_minute: 1,
        references_per_minute: 40,
        ..ring(4, 2, 1)
    };
    match broken {
        Broken::ForgetfulReferences => ("what is kept survives", references),
        Broken::ForgetfulInbox => ("mail is kept", mail),
        Broken::DroppedInbox => ("mail is kept", more_holders),
        Broken::EarlyRemoval => ("mail is let go of when taken", mail),
        Broken::EarlyTake => ("at most once", mail),
        Broken::DeafKeeper => ("every member has every post", groups),
        Broken::AnyPost => ("a post is its author's", liars),
        Broken::ForgottenRemoval => ("who was removed reads nothing later", groups),
        Broken::ForgetfulDisk
        | Broken::EarlyRelease
        | Broken::SwallowedFailure
        | Broken::OpenWindow => ("at most once", all),
        Broken::OldLease => ("no sequence twice", lives),
        Broken::SwappedMessages | Broken::SwappedAnswers => ("order per class", all),
        Broken::HeldMessage => ("no honest refusal", all),
        Broken::LostMessage => ("delivery after healing", all),
        Broken::LostCredit => ("nothing stands still", full),
        Broken::EarlyPlace => ("bounds", busy),
        Broken::NoRedial => ("healing", all),
        Broken::RoundList => ("ordered lists", joins),
        Broken::OldTail | Broken::NoNotify | Broken::NoCandidates => ("healing", joins),
        Broken::NoSuccessors | Broken::Unasked | Broken::NoRing => ("one ordered ring", fails),
        Broken::DeadPredecessor => ("who is gone is forgotten", fails),
    }
}

fn pinned_seed(broken: Broken) -> u64 {
    match broken {
        Broken::SwallowedFailure
        | Broken::LostMessage
        | Broken::LostCredit
        | Broken::NoRing
        | Broken::Unasked => 2,
        Broken::EarlyTake => 3,
        Broken::EarlyRelease | Broken::EarlyPlace => 4,
        Broken::AnyPost => 5,
        Broken::ForgetfulReferences => 6,
        _ => 1,
    }
}

#[test]
#[ignore = "slow"]
fn checkers_catch_the_first_third_of_the_broken_parts() {
    assert_caught(0);
}

#[test]
#[ignore = "slow"]
fn checkers_catch_the_second_third_of_the_broken_parts() {
    assert_caught(1);
}

#[test]
#[ignore = "slow"]
fn checkers_catch_the_last_third_of_the_broken_parts() {
    assert_caught(2);
}

/// One test for all of them would outlast the runner's limit on a busy machine.
fn assert_caught(third: usize) {
    let mut clean = BTreeSet::new();
    let size = Broken::ALL.len().div_ceil(3);
    for &broken in Broken::ALL.iter().skip(third * size).take(size) {
        let (law, config) = caught(broken);
        let seed = catch(broken.name(), pinned_seed(broken), &[law], |seed| {
            let broken = Some(broken);
            Sim::new(SimConfig {
                seed,
                broken,
                ..config.clone()
            })
            .unwrap()
        });
        // The same run with nothing broken is clean: it is the mutant that was caught.
        let whole = SimConfig { seed, ..config };
        if clean.insert(whole.command()) {
            assert_kept(&run(whole));
        }
    }
}
