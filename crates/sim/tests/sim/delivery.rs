//! The outbox and the receive queue, under faults and operating conditions.

use std::collections::BTreeSet;

use overlane_sim::{
    BrokenDelivery, Condition, Conditions, DELIVERIES_PER_MINUTE_MAX, Deliveries, DeliveriesError,
    DeliveryCounts, Sim, SimConfig, Topology,
};

use crate::{catch, find_seed};

const RATE: u64 = 30;

fn config(seed: u64) -> SimConfig {
    SimConfig {
        nodes: 5,
        minutes: 2,
        seed,
        messages_per_minute: 2,
        groups: 0,
        references_per_minute: 0,
        ..SimConfig::default()
    }
}

fn deliveries(rate: u64, broken: Option<BrokenDelivery>) -> Deliveries {
    let mut deliveries = Deliveries::new(rate);
    deliveries.broken = broken;
    deliveries
}

fn sim(config: SimConfig, broken: Option<BrokenDelivery>) -> Sim<'static> {
    Sim::new(config)
        .unwrap()
        .with_deliveries(deliveries(RATE, broken))
        .unwrap()
}

#[test]
#[ignore = "slow"]
fn the_invariants_hold_under_every_fault_and_a_seed_repeats() {
    let run = |seed| sim(config(seed), None).run_with_delivery_counts(|_| ());
    let mut runs = Vec::new();
    let seed = find_seed("every final state", 2, |seed| {
        let (report, counts) = run(seed);
        assert_eq!(
            report.first,
            [],
            "{}",
            Deliveries::new(RATE).command(&report.config)
        );
        runs.push((report, counts));
        let occurs =
            |test: &dyn Fn(&DeliveryCounts) -> bool| runs.iter().any(|(_, counts)| test(counts));
        let states = [
            "delivered",
            "cancelled",
            "expired",
            "cancelled_unconfirmed",
            "expired_unconfirmed",
        ];
        states
            .iter()
            .all(|state| occurs(&|counts| counts.ended.contains_key(state)))
            && occurs(&|counts| counts.interrupted_commits > 0)
            && occurs(&|counts| {
                counts
                    .mailed
                    .min(counts.redelivered)
                    .min(counts.deduplicated)
                    > 0
            })
    });
    assert_eq!(runs.last(), Some(&run(seed)));
}

/// In this run a clock steps back just before a message to a node without queues is signed.
#[test]
#[ignore = "slow"]
fn a_future_delegation_signs_nothing_permanent() {
    let config = SimConfig {
        nodes: 6,
        minutes: 5,
        seed: 9,
        messages_per_minute: 5,
        ..SimConfig::default()
    };
    let sim = Sim::new(config).unwrap();
    let report = sim
        .with_deliveries(Deliveries::new(20))
        .unwrap()
        .run(|_| ());
    assert_eq!(report.first, []);
}

#[test]
#[ignore = "slow"]
fn each_broken_variant_is_caught_by_its_checker() {
    for &broken in BrokenDelivery::ALL {
        let invariant = match broken {
            BrokenDelivery::ForgetfulQueues => "accepted is durable",
            BrokenDelivery::HolderConfirms => "delivered is stored",
            BrokenDelivery::SecondEpoch | BrokenDelivery::NewestFirst => "once, in order",
            BrokenDelivery::AckOnRead => "reading does not destroy",
            BrokenDelivery::DroppedKey => "a retry is safe",
            BrokenDelivery::FalseRefusal => "a refusal is final",
            BrokenDelivery::UnboundedQueue | BrokenDelivery::FullBlocksAll => "full means wait",
            BrokenDelivery::LostResult => "queues drain and fall silent",
            BrokenDelivery::EarlyExpiry | BrokenDelivery::NoExpiry => "expiry follows real time",
            BrokenDelivery::EarlyErasure => "a sealed message opens",
            // These need conditions.
            BrokenDelivery::ArrivalOrder | BrokenDelivery::BlindDisk => continue,
            // These need a fleet.
            BrokenDelivery::DroppedHeaders
            | BrokenDelivery::StaleReply
            | BrokenDelivery::DoubledCommand => continue,
            _ => panic!("{broken} has no test"),
        };
        catch(broken.name(), 2, &[invariant], |seed| {
            sim(config(seed), Some(broken))
        });
    }
}

/// A small world under these conditions.
fn sim_with_conditions(
    seed: u64,
    faults: &str,
    conditions: &str,
    broken: Option<BrokenDelivery>,
) -> Sim<'static> {
    let config = SimConfig {
        nodes: 3,
        minutes: 1,
        faults: faults.parse().unwrap(),
        ..config(seed)
    };
    let deliveries = deliveries(12, broken).with_conditions(&conditions.parse().unwrap());
    Sim::new(config)
        .unwrap()
        .with_deliveries(deliveries)
        .unwrap()
}

#[test]
#[ignore = "slow"]
fn sim_the_invariants_hold_under_every_condition() {
    let deliveries = Deliveries::new(12).with_conditions(&Conditions::all());
    let mut met = BTreeSet::new();
    find_seed("every condition", 2, |seed| {
        let sim = Sim::new(config(seed)).unwrap().with_deliveries(deliveries);
        let (report, counts) = sim.unwrap().run_with_delivery_counts(|_| ());
        assert_eq!(report.first, [], "{}", deliveries.command(&report.config));
        met.extend(counts.conditions.into_keys());
        Condition::ALL
            .iter()
            .all(|condition| met.contains(condition.name()))
    });
}

/// Asserts that a seed violates an invariant with the broken variant, and none without it.
fn assert_caught(broken: BrokenDelivery, pinned: u64, conditions: &str, invariant: &str) {
    let sim = |seed, broken| sim_with_conditions(seed, "none", conditions, broken);
    let seed = catch(broken.name(), pinned, &[invariant], |seed| {
        sim(seed, Some(broken))
    });
    assert_eq!(sim(seed, None).run(|_| ()).first, [], "seed {seed}");
}

#[test]
#[ignore = "slow"]
fn sim_a_store_that_ignores_its_volume_is_caught() {
    assert_caught(
        BrokenDelivery::BlindDisk,
        6,
        "bulk,small-disks",
        "full means wait",
    );
}

#[test]
#[ignore = "slow"]
fn sim_copies_of_homes_confirm_nothing_falsely() {
    let config = SimConfig {
        nodes: 3,
        faults: "churn".parse().unwrap(),
        ..config(1)
    };
    let conditions = "rollbacks,clones,lost-tails".parse().unwrap();
    let deliveries = deliveries(RATE, None).with_conditions(&conditions);
    let sim = Sim::new(config).unwrap().with_deliveries(deliveries);
    assert_eq!(sim.unwrap().run(|_| ()).first, []);
}

#[test]
fn a_workload_that_cannot_run_is_refused() {
    let check = |deliveries, config: &SimConfig| {
        Sim::new(config.clone())
            .unwrap()
            .with_deliveries(deliveries)
            .map(drop)
    };
    let (rate, broken) = (DELIVERIES_PER_MINUTE_MAX + 1, BrokenDelivery::AckOnRead);
    assert_eq!(
        check(Deliveries::new(rate), &config(1)),
        Err(DeliveriesError::Rate(rate))
    );
    let idle = Deliveries::default().with_conditions(&Conditions::all());
    assert_eq!(
        check(idle, &config(1)),
        Err(DeliveriesError::ConditionsWithoutWorkload)
    );
    let off = deliveries(0, Some(broken));
    assert_eq!(
        check(off, &config(1)),
        Err(DeliveriesError::NoWorkload(broken))
    );
    for config in [
        SimConfig {
            nodes: 2,
            ..config(1)
        },
        SimConfig {
            topology: Topology::Mesh,
            ..config(1)
        },
    ] {
        assert_eq!(
            check(Deliveries::new(1), &config),
            Err(DeliveriesError::Network)
        );
        assert_eq!(check(Deliveries::default(), &config), Ok(()));
    }
}

#[test]
#[ignore = "slow"]
fn sim_a_fleet_gets_its_replies_and_commands_through_rollbacks() {
    let config = SimConfig {
        nodes: 7,
        messages_per_minute: 1,
        ..config(2)
    };
    let mut deliveries =
        Deliveries::new(8).with_conditions(&"rollbacks,clones,restores".parse().unwrap());
    deliveries.fleet = true;
    let sim = Sim::new(config).unwrap().with_deliveries(deliveries);
    let (report, counts) = sim.unwrap().run_with_delivery_counts(|_| ());
    assert_eq!(report.first, [], "{}", deliveries.command(&report.config));
    assert!(counts.fleet.contains_key("replies") && counts.fleet.contains_key("commands"));
}

#[test]
#[ignore = "slow"]
fn sim_each_broken_fleet_is_caught_by_its_checker() {
    for (broken, pinned, invariant) in [
        (BrokenDelivery::DroppedHeaders, 11, "headers arrive"),
        (
            BrokenDelivery::StaleReply,
            1,
            "a reply belongs to its request",
        ),
        (
            BrokenDelivery::DoubledCommand,
            1,
            "a send to many reaches each once",
        ),
    ] {
        catch(broken.name(), pinned, &[invariant], |seed| {
            let mut deliveries = deliveries(RATE, Some(broken));
            deliveries.fleet = true;
            let sim = Sim::new(SimConfig {
                nodes: 7,
                minutes: 1,
                ..config(seed)
            });
            sim.unwrap().with_deliveries(deliveries).unwrap()
        });
    }
}

#[test]
#[ignore = "slow"]
fn sim_a_ring_that_drops_its_successors_is_caught_under_every_fault() {
    catch("no-successors", 1, &["one ordered ring"], |seed| {
        let broken = Some(overlane_sim::Broken::NoSuccessors);
        Sim::new(SimConfig {
            nodes: 8,
            messages_per_minute: 0,
            mails_per_minute: 0,
            broken,
            ..config(seed)
        })
        .unwrap()
    });
}

#[test]
fn the_invariants_hold_for_three_nodes_and_a_minute_of_faults() {
    let small = SimConfig {
        nodes: 3,
        minutes: 1,
        ..config(1)
    };
    let (report, counts) = sim(small, None).run_with_delivery_counts(|_| ());
    crate::assert_kept(&report);
    assert!(counts.ended.contains_key("delivered"), "{counts:?}");
}
