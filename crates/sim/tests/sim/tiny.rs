//! Stores at tiny limits, and outages of months.

use overlane_sim::{
    Acts, BrokenRetention, Conditions, Deliveries, Faults, Sim, SimConfig, TinyLimits,
};

use crate::catch;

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
    let mut limits = TinyLimits::default();
    limits.broken = broken;
    Sim::new(config).unwrap().with_tiny_limits(limits)
}

#[test]
#[ignore = "slow"]
fn sim_the_laws_hold_at_tiny_limits_and_after_months() {
    for seed in [10, 36] {
        let sim = sim(seed, Faults::all(), None).with_deliveries(Deliveries::new(6));
        let report = sim.unwrap().run(|_| ());
        assert_eq!(report.first, [], "seed {seed}");
        assert!(report.counts.groups.came > 0, "seed {seed}");
    }
}

/// A host confirms posts without storing them, and their author evicts them.
#[test]
#[ignore = "slow"]
fn sim_the_laws_hold_at_tiny_limits_with_a_lying_host() {
    let config = SimConfig {
        nodes: 6,
        minutes: 2,
        seed: 620_025,
        hostile: Acts::all(),
        messages_per_minute: 5,
        references_per_minute: 15,
        ..SimConfig::default()
    };
    let deliveries = Deliveries::new(2).with_conditions(&Conditions::all());
    let sim = Sim::new(config)
        .unwrap()
        .with_deliveries(deliveries)
        .unwrap();
    let report = sim.with_tiny_limits(TinyLimits::default()).run(|_| ());
    assert_eq!(report.first, []);
}

#[test]
#[ignore = "slow"]
fn sim_each_retention_checker_finds_its_broken_variant() {
    for &broken in BrokenRetention::ALL {
        let (law, pinned, faults) = match broken {
            BrokenRetention::EvictedReturn => ("readers see each post once", 2, Faults::none()),
            BrokenRetention::EndlessOffers => ("traffic falls to idle", 1, Faults::none()),
            BrokenRetention::SilentRefusal => {
                ("a post is accepted or refused by name", 4, Faults::all())
            }
            _ => panic!("{broken} has no test"),
        };
        catch(broken.name(), pinned, &[law], |seed| {
            sim(seed, faults.clone(), Some(broken))
        });
    }
}
