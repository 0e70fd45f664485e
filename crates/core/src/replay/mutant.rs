//! Deliberately broken variants of the engine, which prove that the model checker can fail.
//!
//! They exist only in this crate's own test build. Elsewhere `mutant!` is the constant `false`.

/// Whether this broken variant is on.
macro_rules! mutant {
    ($name:ident) => {{
        #[cfg(test)]
        let on = $crate::replay::mutant::is_on($crate::replay::mutant::Mutant::$name);
        #[cfg(not(test))]
        let on = false;
        on
    }};
}

#[cfg(test)]
pub(super) use variants::{Mutant, is_on, with};

#[cfg(test)]
mod variants {
    use std::cell::Cell;

    /// A deliberate bug.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub(in crate::replay) enum Mutant {
        /// A call that writes nothing completes while a batch that it depends on is in flight.
        ForgetsTheBatchInFlight,
        /// Refusals do not wait for anything.
        RefusesAtOnce,
        /// A failure does not undo the transitions staged after the failed batch.
        UndoesTheBatchInFlightAlone,
        /// A failure does not undo the failed batch itself.
        UndoesTheOpenBatchAlone,
        /// A store that failed is written to again without a scan.
        GoesOnAfterAFailure,
        /// A batch that nobody waits for is not written.
        DropsABatchOfNobody,
        /// A lease extension is not written if the open batch already has a write.
        RenewsInMemoryAlone,
        /// A restart hands out the last sequence of the lease again.
        ResumesInsideTheLease,
        /// Streams retire by the wall clock alone.
        TrustsTheWallClock,
        /// Retiring a stream raises no floor.
        RaisesNoFloor,
        /// A late transaction of a recreated stream skips the floor check.
        AsksNoFloorOfLateOnes,
        /// New streams are accepted while the clock is behind the last retirement.
        BelievesAClockSetBack,
        /// Retirement does not add σ to a recorded instant.
        RetiresAtTheRecordedInstant,
        /// Mail is compared with the floor by an instant that includes σ.
        WidensTheMailFloorCheck,
        /// The monotonic wait does not cover a witness's tolerance.
        RipensAfterTwoSkews,
        /// A witness overrides a floor that is within σ of the wall clock.
        OverridesANearFloor,
    }

    thread_local! {
        static ON: Cell<Option<Mutant>> = const { Cell::new(None) };
    }

    pub(in crate::replay) fn is_on(mutant: Mutant) -> bool {
        ON.get() == Some(mutant)
    }

    /// Runs `check` with `mutant` enabled.
    pub(in crate::replay) fn with<R>(mutant: Mutant, check: impl FnOnce() -> R) -> R {
        ON.set(Some(mutant));
        let result = check();
        ON.set(None);
        result
    }
}
