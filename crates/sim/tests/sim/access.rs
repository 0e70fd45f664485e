//! Removals, blocks and restores in a private overlay.

use overlane_sim::{ACCESS_NODES_MIN, Access, BrokenAccess, Faults, Sim, SimConfig};

use crate::{catch, find_seed};

fn config(seed: u64) -> SimConfig {
    SimConfig {
        nodes: ACCESS_NODES_MIN,
        minutes: 2,
        seed,
        faults: Faults::none(),
        messages_per_minute: 0,
        mails_per_minute: 1,
        ..SimConfig::default()
    }
}

/// Runs the whole scenario on a seed whose script has all of these actions.
fn assert_access_holds(pinned: u64, actions: &[&str]) {
    find_seed(&actions.join(" and "), pinned, |seed| {
        let mut lines = Vec::new();
        let sim = Sim::traced(config(seed), |line| lines.push(line.to_owned())).unwrap();
        let report = sim.with_access(Access::default()).unwrap().run(|_| ());
        assert_eq!(report.first, [], "seed {seed}");
        let last = |text: &str| lines.iter().rfind(|line| line.contains(text));
        assert!(last("Follow").is_some(), "seed {seed}");
        // The restore made the owner forget that it had removed node 4 from the group.
        let (_, members) = last("node 0 has epoch")
            .unwrap()
            .split_once("members")
            .unwrap();
        let mut expected = actions.iter().chain(&["the script has ended"]);
        !members.contains('4') && expected.all(|text| last(text).is_some())
    });
}

#[test]
#[ignore = "slow"]
fn sim_access_never_widens_by_going_back_in_time() {
    assert_access_holds(1, &["RemoveFromOverlay(0, 8)", "RemoveFromOverlay(0, 9)"]);
}

#[test]
#[ignore = "slow"]
fn sim_removals_by_an_administrator_and_a_restored_owner_merge() {
    assert_access_holds(10, &["RemoveFromOverlay(1, ", "RemoveFromOverlay(0, "]);
}

#[test]
#[ignore = "slow"]
fn sim_each_access_checker_finds_its_broken_variant() {
    for &broken in BrokenAccess::ALL {
        let (laws, pinned): (&[&str], _) = match broken {
            BrokenAccess::LostWrites => (&["no member returns to an older key"], 1),
            BrokenAccess::DeafOwner => (&["removals merge", "members end on one key"], 1),
            BrokenAccess::OpenGate => (&["a removed member is refused"], 1),
            BrokenAccess::ServingHolder => (&["holders refuse a removed member's mail"], 2),
            BrokenAccess::IgnoredBlock => (&["a blocked sender is refused"], 1),
            BrokenAccess::StaleDelegation => (&["a newer delegation displaces a cached key"], 1),
            BrokenAccess::RedatedNames => (&["no rename is undone"], 1),
            BrokenAccess::SilentMoves => (
                &["a name leads to an account that an administrator chose"],
                1,
            ),
            _ => panic!("{broken} has no test"),
        };
        let mut access = Access::default();
        access.broken = Some(broken);
        catch(broken.name(), pinned, laws, |seed| {
            Sim::new(config(seed)).unwrap().with_access(access).unwrap()
        });
    }
}
