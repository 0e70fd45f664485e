//! Runs the model checker at a size that fits a test run. `examples/refs_check.rs` explores
//! further.

use crate::check::suite::{BROKEN, Size, honest, hostile};

/// The state limit for a test run. The example has none by default.
const STATES_MAX: usize = 30_000;

#[test]
#[ignore = "slow"]
fn law_no_interleaving_of_honest_nodes_breaks_an_invariant() {
    for case in honest(Size { owner: 3, other: 3 }) {
        let found = (case.run)(&[], STATES_MAX);
        assert!(found.broken.is_none(), "{}: {:#?}", case.name, found.broken);
    }
}

/// A small model detects each mutant, which shows that the models exercise those rules.
#[test]
#[ignore = "slow"]
fn law_every_broken_rule_is_noticed() {
    for broken in BROKEN {
        let noticed = broken.look(STATES_MAX);
        assert!(noticed.is_some(), "not noticed: {}", broken.name);
    }
}

/// In every sequence of two steps with hostile frames, the tables stay within their limits, an
/// invalid frame only ends its epoch, and other links survive.
#[test]
#[ignore = "slow"]
fn law_a_hostile_peer_ends_its_own_epoch_and_nothing_else() {
    let found = hostile(2, 60_000);
    assert!(found.broken.is_none(), "{:#?}", found.broken);
    assert!(found.states > 1_000, "{} states", found.states);
}

#[test]
fn law_no_short_interleaving_of_honest_nodes_breaks_an_invariant() {
    for case in honest(Size { owner: 2, other: 2 }) {
        let found = (case.run)(&[], 300);
        assert!(found.broken.is_none(), "{}: {:#?}", case.name, found.broken);
    }
}
