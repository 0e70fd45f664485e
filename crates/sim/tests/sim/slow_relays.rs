//! Relayed fetches over slow lines.

use overlane_sim::{Faults, Internet, Sim, SimConfig, SlowRelays};

use crate::catch;

fn fetching(seed: u64, is_eager: bool) -> Sim<'static> {
    let config = SimConfig {
        nodes: 7,
        minutes: 1,
        seed,
        faults: Faults::none(),
        messages_per_minute: 0,
        mails_per_minute: 0,
        groups: 0,
        ..SimConfig::default()
    };
    let mut slow_relays = SlowRelays::default();
    slow_relays.is_eager = is_eager;
    Sim::new(config)
        .unwrap()
        .with_internet(Internet::default())
        .with_slow_relays(slow_relays)
}

#[test]
#[ignore = "slow"]
fn sim_a_slow_line_carries_each_part_once_unless_every_probe_retransmits() {
    let seed = catch(
        "eager-retransmission",
        1,
        &["a queue is not a loss"],
        |seed| fetching(seed, true),
    );
    assert_eq!(fetching(seed, false).run(|_| ()).first, [], "seed {seed}");
}

#[test]
#[ignore = "slow"]
fn sim_a_request_that_times_out_behind_a_transfer_keeps_its_route() {
    let config = SimConfig {
        nodes: 9,
        minutes: 1,
        seed: 930_036,
        messages_per_minute: 2,
        groups: 0,
        references_per_minute: 2,
        ..SimConfig::default()
    };
    let sim = Sim::new(config)
        .unwrap()
        .with_internet(Internet::default())
        .with_private_overlay()
        .with_slow_relays(SlowRelays::default());
    assert_eq!(sim.run(|_| ()).first, []);
}
