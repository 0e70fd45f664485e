//! Tests of links and lanes, on virtual time.
//!
//! [`pair`] drives two sessions over four simulated channels in each direction, and checks the
//! invariants at every step. A run returns the first violation. Honest sessions must have none, and
//! each invariant must catch a session with one broken rule.

mod delegations;
mod early;
mod frames;
mod hostile;
mod laws;
mod mesh;
mod missing;
mod page;
mod pair;
mod slow;
