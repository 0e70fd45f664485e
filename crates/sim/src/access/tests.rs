use super::ending::Stage;
use super::*;
use crate::check::access::{BLOCKED, DISPLACED, HOLDERS, MERGED, NO_OLDER_KEY, ONE_KEY, REMOVED};
use crate::{Faults, Phase, Sim, SimConfig};

/// Runs until all of these invariants are violated, or to the end.
fn run(broken: Option<BrokenAccess>, laws: &[&str]) -> World<'static> {
    let config = SimConfig {
        nodes: ACCESS_NODES_MIN,
        minutes: 2,
        seed: 1,
        faults: Faults::none(),
        messages_per_minute: 0,
        mails_per_minute: 1,
        ..SimConfig::default()
    };
    let sim = Sim::new(config).unwrap().with_access(Access { broken });
    let Sim { mut world } = sim.unwrap();
    let is_found = |world: &World<'_>| {
        !laws.is_empty()
            && laws
                .iter()
                .all(|it| world.checks.by_law().contains_key(*it))
    };
    world.begin();
    while world.phase != Phase::Over && !is_found(&world) {
        let (at_ms, event) = world.queue.pop().unwrap();
        world.now_ms = world.now_ms.max(at_ms);
        world.happen(event);
        world.settle();
    }
    world
}

#[test]
fn sim_access_never_widens_by_going_back_in_time() {
    let world = run(None, &[]);
    assert_eq!(world.checks.kept, []);
    let scenario = world.access.as_ref().unwrap();
    assert_eq!(scenario.script.front(), None);
    assert_eq!(scenario.ending.stage, Stage::Done);
    // The restore made the owner forget this removal.
    let members = &scenario.checker.roster(OWNER).unwrap().members;
    assert!(!members.contains(&(FOUNDERS.end - 1)), "{members:?}");
}

#[test]
fn sim_each_access_checker_finds_its_broken_variant() {
    for &broken in BrokenAccess::ALL {
        let laws: &[&str] = match broken {
            BrokenAccess::LostWrites => &[NO_OLDER_KEY],
            BrokenAccess::DeafOwner => &[MERGED, ONE_KEY],
            BrokenAccess::OpenGate => &[REMOVED],
            BrokenAccess::ServingHolder => &[HOLDERS],
            BrokenAccess::IgnoredBlock => &[BLOCKED],
            BrokenAccess::StaleDelegation => &[DISPLACED],
        };
        let world = run(Some(broken), laws);
        let found = world.checks.by_law();
        assert!(
            laws.iter().all(|it| found.contains_key(*it)),
            "{broken}: {found:?}"
        );
    }
}
