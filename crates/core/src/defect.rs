//! The switch of a deliberately broken variant, which proves that a check of the simulator or of a test can fail.
//!
//! Invariant: only `Defect::injected_if` turns a switch on, and only the simulator and tests call it. Without the
//! feature `sim` that function does not exist and a switch has no state, so the compiler removes the broken branches.

/// Whether one rule of one node is deliberately broken. By default it is not.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Defect {
    #[cfg(feature = "sim")]
    is_injected: bool,
}

impl Defect {
    /// A switch that is on if the condition holds.
    #[cfg(feature = "sim")]
    pub const fn injected_if(is_injected: bool) -> Self {
        Self { is_injected }
    }

    /// Whether the switch is on.
    #[inline]
    pub fn is_injected(self) -> bool {
        self != Self::default()
    }
}
