//! A power cut of all nodes, after which the founder stays down.

use overlane_sim::{Broken, Faults, Sim, SimConfig};

use crate::catch;

fn sim(seed: u64, broken: Option<Broken>) -> Sim<'static> {
    let config = SimConfig {
        nodes: 16,
        minutes: 1,
        seed,
        broken,
        faults: Faults::none(),
        messages_per_minute: 1,
        mails_per_minute: 0,
        groups: 0,
        references_per_minute: 0,
        ..SimConfig::default()
    };
    Sim::new(config).unwrap().with_blackout()
}

#[test]
#[ignore = "slow"]
fn sim_a_ring_heals_without_its_founder_unless_nodes_stop_at_their_first_link() {
    let laws = ["a ring heals without its founder"];
    let seed = catch("no-redial in a blackout", 1, &laws, |seed| {
        sim(seed, Some(Broken::NoRedial))
    });
    let report = sim(seed, None).run(|_| ());
    assert_eq!(report.first, [], "seed {seed}");
    assert_eq!(report.counts.power_cuts, 16);
}
