//! Deliberately broken variants, which prove that a check of the simulator or of a test can fail.
//!
//! Invariant: a variant needs both a test feature of its crate (`sim` or `testkit`) and [`ALLOWS_MUTANTS`]. Without
//! either, its condition is the constant `false`, so the compiler removes the broken branch.

/// Whether a test feature brings broken variants into this build.
///
/// Cargo gives a program the features of everything that is built with it, so a test feature alone must not put a
/// variant into a release.
pub const ALLOWS_MUTANTS: bool = cfg!(any(test, debug_assertions, feature = "mutants"));

/// Fails a test that asks for a variant which this build lacks.
pub const fn check_mutant_request(wants_mutant: bool) {
    assert!(
        ALLOWS_MUTANTS || !wants_mutant,
        "broken variants need debug assertions or `--features overlane-core/mutants`"
    );
}

/// Whether one rule of one node is deliberately broken. By default it is not.
///
/// Only `Defect::injected_if` turns it on, and only the simulator and tests call that.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Defect {
    #[cfg(feature = "sim")]
    is_injected: bool,
}

#[cfg(not(feature = "sim"))]
const _: () = assert!(size_of::<Defect>() == 0);

impl Defect {
    /// A switch that is on if the condition holds.
    #[cfg(feature = "sim")]
    pub const fn injected_if(is_injected: bool) -> Self {
        check_mutant_request(is_injected);
        Self { is_injected }
    }

    /// Whether the switch is on.
    #[inline]
    pub fn is_injected(self) -> bool {
        ALLOWS_MUTANTS && self != Self::default()
    }
}
