//! Deliberate faults in the ring, for mutation testing by this crate's model checker and by the
//! simulator, which enables the `sim` feature. Otherwise `mutant!` is the constant `false`. With
//! `sim`, only `Ring::with_mutant` injects a fault.

/// Whether this fault is injected in the ring of `$members`.
macro_rules! mutant {
    ($members:expr, $name:ident) => {{
        #[cfg(any(test, feature = "sim"))]
        let on =
            $crate::ALLOWS_MUTANTS && $members.mutant == Some($crate::ring::mutant::Mutant::$name);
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
    /// A deliberate fault.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
    pub enum Mutant {
        /// Adopts any predecessor that a successor names, wherever it lies.
        TakesAnyCandidate,
        /// Prepends a nearer successor to the old list, which may skip members.
        KeepsItsOldTail,
        /// Lets the successor list wrap past this node.
        ListsRoundTheRing,
        /// Drops all successors when the first fails.
        DropsAllSuccessors,
        /// Adopts a candidate without querying it.
        TakesCandidatesUnasked,
        /// Adopts a node that has no successor yet, with its empty list.
        TakesWhoIsInNoRing,
        /// Never sends Notify.
        NotifiesNobody,
        /// Keeps a failed predecessor.
        KeepsADeadPredecessor,
        /// Never queries nearer successors.
        SeesNoCandidates,
    }

    impl crate::ring::Ring {
        /// This ring with a deliberate fault, or with none.
        #[must_use]
        pub fn with_mutant(mut self, mutant: Option<Mutant>) -> Self {
            crate::check_mutant_request(mutant.is_some());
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
