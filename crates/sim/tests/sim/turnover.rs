//! Members that come and go, around restores of their owner and with logs that evict.

use overlane_sim::{BrokenTurnover, Faults, Sim, SimConfig, TURNOVER_NODES_MIN, Turnover};

use crate::catch;

fn config(seed: u64) -> SimConfig {
    SimConfig {
        nodes: TURNOVER_NODES_MIN,
        minutes: 3,
        seed,
        faults: Faults::none(),
        messages_per_minute: 0,
        mails_per_minute: 0,
        references_per_minute: 0,
        ..SimConfig::default()
    }
}

#[test]
#[ignore = "slow"]
fn sim_members_read_the_posts_of_their_time_and_hear_of_every_loss() {
    let sim = Sim::new(config(4)).unwrap();
    let report = sim.with_turnover(Turnover::default()).unwrap().run(|_| ());
    assert_eq!(report.first, []);
    assert!(report.counts.groups.removed >= 4, "{:?}", report.counts);
}

#[test]
#[ignore = "slow"]
fn sim_each_turnover_checker_finds_its_broken_variant() {
    for &broken in BrokenTurnover::ALL {
        let (law, pinned) = match broken {
            BrokenTurnover::HostKeysOnly => ("a member reads the posts of its time", 4),
            BrokenTurnover::HastyReader => ("no reader passes a post whose key comes", 8),
            BrokenTurnover::UnansweredKeys => ("no reader waits for ever", 2),
            BrokenTurnover::GenerousOwner => ("nobody reads another time", 2),
            BrokenTurnover::SilentLoss => ("every loss is reported", 2),
            BrokenTurnover::HashOrder => ("retention keeps the newest", 1001),
            BrokenTurnover::BlindDisk => ("posts leave room on the disk", 2),
            BrokenTurnover::NumberedStarts => ("the latest value never goes back", 2),
            BrokenTurnover::ReusedKey => ("nobody reads another time", 2),
            _ => panic!("{broken} has no test"),
        };
        let mut turnover = Turnover::default();
        turnover.broken = Some(broken);
        catch(broken.name(), pinned, &[law], |seed| {
            Sim::new(config(seed))
                .unwrap()
                .with_turnover(turnover)
                .unwrap()
        });
    }
}

fn with_starts(seed: u64, broken: Option<BrokenTurnover>) -> Sim<'static> {
    let mut turnover = Turnover::default();
    (turnover.starts, turnover.broken) = (true, broken);
    Sim::new(config(seed))
        .unwrap()
        .with_turnover(turnover)
        .unwrap()
}

#[test]
#[ignore = "slow"]
fn sim_starts_hold_across_failovers_and_restores_unless_they_are_numbers() {
    for (law, pinned) in [
        ("a reader from now gets only and all new posts", 2),
        ("a host regains its members' posts", 9),
        ("every post is read or counted as missed", 1),
    ] {
        let seed = catch(law, pinned, &[law], |seed| {
            with_starts(seed, Some(BrokenTurnover::NumberedStarts))
        });
        assert_eq!(with_starts(seed, None).run(|_| ()).first, [], "seed {seed}");
    }
}

/// In the first run, a host evicts posts that it holds back. In the second, a reader starts beside unnumbered posts.
#[test]
#[ignore = "slow"]
fn sim_starts_account_for_posts_that_have_no_number_yet() {
    for (seed, faults) in [(520_008, Faults::none()), (520_013, Faults::all())] {
        let mut turnover = Turnover::default();
        turnover.starts = true;
        let sim = Sim::new(SimConfig {
            nodes: 8,
            faults,
            ..config(seed)
        })
        .unwrap();
        assert_eq!(sim.with_turnover(turnover).unwrap().run(|_| ()).first, []);
    }
}
