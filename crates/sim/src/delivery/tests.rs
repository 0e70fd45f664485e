use super::*;
use crate::{Phase, Sim};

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

fn sim(config: SimConfig, broken: Option<BrokenDelivery>) -> Sim<'static> {
    Sim::new(config)
        .unwrap()
        .with_deliveries(Deliveries {
            broken,
            ..Deliveries::new(RATE)
        })
        .unwrap()
}

#[test]
fn the_invariants_hold_under_every_fault_and_a_seed_repeats() {
    let runs = [2, 26, 2].map(|seed| sim(config(seed), None).run_with_delivery_counts(|_| ()));
    for (report, _) in &runs {
        assert_eq!(
            report.first,
            [],
            "{}",
            Deliveries::new(RATE).command(&report.config)
        );
    }
    assert_eq!(runs[0], runs[2]);
    let occurs =
        |test: &dyn Fn(&DeliveryCounts) -> bool| runs.iter().any(|(_, counts)| test(counts));
    for state in [
        "delivered",
        "cancelled",
        "expired",
        "cancelled_unconfirmed",
        "expired_unconfirmed",
    ] {
        assert!(occurs(&|it| it.ended.contains_key(state)), "{state}");
    }
    assert!(occurs(&|it| it.interrupted_commits > 0));
    assert!(occurs(&|it| it.mailed > 0
        && it.redelivered > 0
        && it.deduplicated > 0));
}

/// In this run a clock steps back just before a message to a node without queues is signed.
#[test]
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

/// Runs until the invariant is violated, or to the end.
fn violates(Sim { mut world }: Sim<'_>, invariant: &str) -> bool {
    world.begin();
    while world.phase != Phase::Over && !world.checks.by_law().contains_key(invariant) {
        let (at_ms, event) = world.queue.pop().unwrap();
        world.now_ms = world.now_ms.max(at_ms);
        world.happen(event);
        world.settle();
    }
    world.checks.by_law().contains_key(invariant)
}

#[test]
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
            // These need conditions.
            BrokenDelivery::UnmarkedRestore
            | BrokenDelivery::BlindDisk
            | BrokenDelivery::OldCredit => continue,
        };
        assert!(
            [2, 26]
                .into_iter()
                .any(|seed| violates(sim(config(seed), Some(broken)), invariant)),
            "{broken}"
        );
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
    let deliveries = Deliveries {
        broken,
        ..Deliveries::new(12).with_conditions(&conditions.parse().unwrap())
    };
    Sim::new(config)
        .unwrap()
        .with_deliveries(deliveries)
        .unwrap()
}

#[test]
fn sim_the_invariants_hold_under_every_condition() {
    let deliveries = Deliveries::new(12).with_conditions(&Conditions::all());
    let mut met = BTreeSet::new();
    for seed in [2, 5] {
        let sim = Sim::new(config(seed)).unwrap().with_deliveries(deliveries);
        let (report, counts) = sim.unwrap().run_with_delivery_counts(|_| ());
        assert_eq!(report.first, [], "{}", deliveries.command(&report.config));
        met.extend(counts.conditions.into_keys());
    }
    assert_eq!(met, Condition::ALL.iter().map(|it| it.name()).collect());
}

/// Asserts that a seed violates an invariant with the broken variant, and none without it.
fn assert_caught(broken: BrokenDelivery, conditions: &str, invariant: &str) {
    let sim = |seed, broken| sim_with_conditions(seed, "none", conditions, broken);
    let seed = (1..=20).find(|&seed| violates(sim(seed, Some(broken)), invariant));
    let seed = seed.unwrap_or_else(|| panic!("{broken} does not violate \"{invariant}\""));
    println!("{broken}: seed {seed}");
    assert_eq!(sim(seed, None).run(|_| ()).first, [], "seed {seed}");
}

#[test]
fn sim_the_old_credit_rule_makes_a_flow_stand_still() {
    assert_caught(
        BrokenDelivery::OldCredit,
        "round-trips,bulk",
        "no flow stands still",
    );
}

#[test]
fn sim_a_store_that_ignores_its_volume_is_caught() {
    assert_caught(
        BrokenDelivery::BlindDisk,
        "bulk,small-disks",
        "full means wait",
    );
}

#[test]
fn sim_an_outbox_unaware_of_a_restore_is_caught() {
    assert_caught(
        BrokenDelivery::UnmarkedRestore,
        "restores",
        "accepted is durable",
    );
}

#[test]
fn a_workload_that_cannot_run_is_refused() {
    let (rate, broken) = (DELIVERIES_PER_MINUTE_MAX + 1, BrokenDelivery::AckOnRead);
    assert_eq!(
        Deliveries::new(rate).check(&config(1)),
        Err(DeliveriesError::Rate(rate))
    );
    let idle = Deliveries::default().with_conditions(&Conditions::all());
    assert_eq!(
        idle.check(&config(1)),
        Err(DeliveriesError::ConditionsWithoutWorkload)
    );
    let off = Deliveries {
        broken: Some(broken),
        ..Deliveries::default()
    };
    assert_eq!(
        off.check(&config(1)),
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
            Deliveries::new(1).check(&config),
            Err(DeliveriesError::Network)
        );
        assert_eq!(Deliveries::default().check(&config), Ok(()));
    }
}
