//! Deliberate faults in sessions, for mutation testing. Outside this crate's own tests, `mutant!`
//! is the constant `false`.

/// Whether this fault is injected.
macro_rules! mutant {
    ($name:ident) => {{
        #[cfg(test)]
        let on = $crate::e2e::mutant::is_on($crate::e2e::mutant::Mutant::$name);
        #[cfg(not(test))]
        let on = false;
        on
    }};
}

#[cfg(test)]
pub(super) use variants::{Mutant, caught, is_on};

#[cfg(test)]
mod variants {
    use std::cell::Cell;
    use std::panic::{AssertUnwindSafe, catch_unwind};

    /// A deliberate fault.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub(in crate::e2e) enum Mutant {
        /// Accepts a handshake with any static key.
        TakesAnyKey,
        /// Accepts duplicate bodies.
        TakesAgain,
        /// Keeps an unlimited number of sessions.
        KeepsAll,
        /// Never rekeys.
        NeverRekeys,
        /// Never expires a session.
        NeverEnds,
        /// Uses the same ephemeral key every time.
        DrawsTheSame,
    }

    thread_local! {
        static ON: Cell<Option<Mutant>> = const { Cell::new(None) };
    }

    pub(in crate::e2e) fn is_on(mutant: Mutant) -> bool {
        ON.get() == Some(mutant)
    }

    /// Whether the test `law` fails with this fault injected.
    pub(in crate::e2e) fn caught(mutant: Mutant, law: fn()) -> bool {
        ON.set(Some(mutant));
        let failed = catch_unwind(AssertUnwindSafe(law)).is_err();
        ON.set(None);
        failed
    }
}
