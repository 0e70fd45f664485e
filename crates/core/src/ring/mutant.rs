//! Deliberately broken variants of the ring, for checkers to catch: the explorer's in this crate's own
//! tests, and the simulator's, which turns on the feature `sim`. Without either, `mutant!` is the constant
//! `false`; with `sim`, a ring is broken only by `Ring::with_mutant`.

/// Whether this broken variant is on in the ring of `$members`.
macro_rules! mutant {
    ($members:expr, $name:ident) => {{
        #[cfg(any(test, feature = "sim"))]
        let on = $members.mutant == Some($crate::ring::mutant::Mutant::$name);
        #[cfg(not(any(test, feature = "sim")))]
        let on = false;
        on
    }};
}

#[cfg(feature = "sim")]
pub use scope::with;
#[cfg(any(test, feature = "sim"))]
pub use variants::Mutant;

#[cfg(any(test, feature = "sim"))]
mod variants {
    /// What is broken.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
    pub enum Mutant {
        /// Any predecessor that a successor names takes its place, wherever it lies.
        TakesAnyCandidate,
        /// A nearer successor is put before the old list, whose members it may skip.
        KeepsItsOldTail,
        /// A list goes on past its own node.
        ListsRoundTheRing,
        /// A dead first successor takes the others with it.
        DropsAllSuccessors,
        /// A candidate is taken before it was asked.
        TakesCandidatesUnasked,
        /// Who has no successor yet is taken, with its empty list.
        TakesWhoIsInNoRing,
        /// Nobody is told who takes it for its successor.
        NotifiesNobody,
        /// A dead predecessor stays.
        KeepsADeadPredecessor,
        /// Nearer successors are not asked for.
        SeesNoCandidates,
    }

    impl crate::ring::Ring {
        /// This ring with a deliberate fault, or with none.
        #[must_use]
        pub fn with_mutant(mut self, mutant: Option<Mutant>) -> Self {
            self.members.mutant = mutant;
            self
        }
    }
}

/// The scoped form of choosing a mutant. Only the simulator reads it; a ring never does.
#[cfg(feature = "sim")]
mod scope {
    use std::cell::Cell;

    use super::Mutant;

    thread_local! {
        static SCOPED: Cell<Option<Mutant>> = const { Cell::new(None) };
    }

    impl Mutant {
        /// The mutant of the enclosing [`with_mutant`](crate::ring::with_mutant) call.
        pub fn scoped() -> Option<Self> {
            SCOPED.get()
        }
    }

    /// Applies `mutant` to the simulations that `check` runs on this thread. To break any other
    /// ring, use [`Ring::with_mutant`](crate::ring::Ring::with_mutant).
    pub fn with<R>(mutant: Mutant, check: impl FnOnce() -> R) -> R {
        let outer = SCOPED.replace(Some(mutant));
        let result = check();
        SCOPED.set(outer);
        result
    }
}
