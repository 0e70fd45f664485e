//! Deliberately broken variants of a session, for this crate's tests and the simulator's checkers to
//! catch.

use super::bounds::ANSWER_DUE_FRAMES;
use super::rules::Rules;
use super::session::SessionConfig;

/// What is broken.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Mutant {
    /// A sender takes an early acknowledgement for the signal of early grants, and a receiver that
    /// sent one makes no such grants. Versions up to 0.2.0 behave like this.
    AmbiguousEarlySignal,
}

impl Mutant {
    pub(super) const fn rules(self) -> Rules {
        match self {
            Self::AmbiguousEarlySignal => Rules {
                honours_any_signal: false,
                signal_answers_below: ANSWER_DUE_FRAMES,
                ..Rules::PROTOCOL
            },
        }
    }
}

impl SessionConfig {
    /// This configuration with a deliberate fault, or with none.
    #[must_use]
    pub fn with_mutant(mut self, mutant: Option<Mutant>) -> Self {
        self.rules = mutant.map_or(Rules::PROTOCOL, Mutant::rules);
        self
    }
}
