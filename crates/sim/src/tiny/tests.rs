use super::invariants::{ACCEPTED, IDLE, ONCE};
use super::*;
use crate::{Deliveries, Faults, Sim, SimConfig};

fn sim(seed: u64, faults: Faults, broken: Option<BrokenRetention>) -> Sim<'static> {
    let config = SimConfig {
        nodes: 5,
        minutes: 4,
        seed,
        faults,
        messages_per_minute: 2,
        mails_per_minute: 6,
        groups: 1,
        references_per_minute: 6,
        ..SimConfig::default()
    };
    Sim::new(config)
        .unwrap()
        .with_tiny_limits(TinyLimits { broken })
}

#[test]
fn sim_the_laws_hold_at_tiny_limits_and_after_months() {
    for seed in [10, 36] {
        let sim = sim(seed, Faults::all(), None).with_deliveries(Deliveries::new(6));
        let report = sim.unwrap().run(|_| ());
        assert_eq!(report.first, [], "seed {seed}");
        assert!(report.counts.groups.came > 0, "seed {seed}");
    }
}

/// Runs until the invariant is violated, or to the end.
fn violates(Sim { mut world }: Sim<'_>, law: &str) -> bool {
    world.begin();
    while world.phase != Phase::Over && !world.checks.by_law().contains_key(law) {
        let (at_ms, event) = world.queue.pop().unwrap();
        world.now_ms = world.now_ms.max(at_ms);
        world.happen(event);
        world.settle();
    }
    world.checks.by_law().contains_key(law)
}

#[test]
fn sim_each_retention_checker_finds_its_broken_variant() {
    for &broken in BrokenRetention::ALL {
        let (law, faults) = match broken {
            BrokenRetention::EvictedReturn => (ONCE, Faults::none()),
            BrokenRetention::EndlessOffers => (IDLE, Faults::none()),
            BrokenRetention::SilentRefusal => (ACCEPTED, Faults::all()),
        };
        let found = (1..=6).find(|&seed| violates(sim(seed, faults.clone(), Some(broken)), law));
        println!("{broken}: seed {found:?}");
        assert!(found.is_some(), "{broken} does not violate \"{law}\"");
    }
}
