//! A private overlay whose laptops sleep together.

use overlane_sim::{Faults, Internet, Nights, Sim, SimConfig};

use crate::catch;

fn team(seed: u64, faults: Faults, has_ring_mail_only: bool) -> Sim<'static> {
    let config = SimConfig {
        nodes: 8,
        minutes: 1,
        seed,
        faults,
        messages_per_minute: 1,
        groups: 0,
        references_per_minute: 0,
        ..SimConfig::default()
    };
    let mut nights = Nights::default();
    nights.has_ring_mail_only = has_ring_mail_only;
    Sim::new(config)
        .unwrap()
        .with_internet(Internet::default())
        .with_nights(nights)
}

#[test]
#[ignore = "slow"]
fn sim_held_mail_arrives_unless_only_the_ring_holds_it() {
    let seed = catch("ring-mail-only", 1, &["held mail arrives"], |seed| {
        team(seed, Faults::none(), true)
    });
    for faults in [Faults::none(), Faults::all()] {
        assert_eq!(
            team(seed, faults, false).run(|_| ()).first,
            [],
            "seed {seed}"
        );
    }
}
