//! A private overlay whose laptops sleep together.

use overlane_sim::{Faults, Internet, Nights, Sim, SimConfig};

use crate::catch;

fn team(seed: u64, faults: Faults, has_ring_mail_only: bool) -> Sim<'static> {
    let mut nights = Nights::default();
    nights.has_ring_mail_only = has_ring_mail_only;
    team_with(8, seed, faults, nights)
}

fn team_with(nodes: usize, seed: u64, faults: Faults, nights: Nights) -> Sim<'static> {
    let config = SimConfig {
        nodes,
        minutes: 1,
        seed,
        faults,
        messages_per_minute: 1,
        groups: 0,
        references_per_minute: 0,
        ..SimConfig::default()
    };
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

#[test]
#[ignore = "slow"]
fn sim_the_sender_may_leave_unless_expiry_is_chained_or_copies_are_unchecked() {
    let mut holiday = Nights::default();
    holiday.has_holiday = true;
    for (variant, pinned) in [("chained-expiry", 9), ("unchecked-copies", 5)] {
        let mut broken = holiday;
        broken.has_chained_expiry = variant == "chained-expiry";
        broken.has_unchecked_copies = variant == "unchecked-copies";
        let seed = catch(variant, pinned, &["the sender may leave"], |seed| {
            team_with(8, seed, Faults::none(), broken)
        });
        let report = team_with(8, seed, Faults::none(), holiday).run(|_| ());
        assert_eq!(report.first, [], "seed {seed}");
    }
}

#[test]
#[ignore = "slow"]
fn sim_the_sender_may_leave_unless_copies_end_early_or_expiry_is_hasty() {
    let mut holiday = Nights::default();
    holiday.has_holiday = true;
    for (variant, pinned, invariant) in [
        ("evicting-servers", 3, "mail is let go of when taken"),
        ("discarded-early-mail", 5, "the sender may leave"),
        ("hasty-expiry", 2, "the sender may leave"),
    ] {
        let mut broken = holiday;
        broken.has_evicting_servers = variant == "evicting-servers";
        broken.has_discarded_early_mail = variant == "discarded-early-mail";
        broken.has_hasty_expiry = variant == "hasty-expiry";
        let seed = catch(variant, pinned, &[invariant], |seed| {
            team_with(6, seed, Faults::none(), broken)
        });
        let report = team_with(6, seed, Faults::none(), holiday).run(|_| ());
        assert_eq!(report.first, [], "seed {seed}");
    }
}
