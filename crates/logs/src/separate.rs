//! Logs with a [separate budget](Rules::separate_bytes), which never take room from the other logs of their store.
//! When one is full, it declines new envelopes and evicts none.

use overlane_core::Did;
use overlane_recon::Limits;

use super::id::LogId;
use super::logs::{Closing, Logs};
use super::refusal::Refusal;
use super::rules::Rules;
use super::store::LogStore;

/// The connection slot that all their envelopes are charged to.
pub const SEPARATE_SLOT: u32 = u32::MAX - 3;

/// The last sixteenth of the budget is reserved for envelopes up to this size.
const SMALL_BYTES: usize = 4_096;

/// The most envelopes in one round of their reconciliation. The whole log may exceed the transport's queue.
const ROUND_ENVELOPES: usize = 64;

impl<S: LogStore, R: Rules> Logs<S, R> {
    pub(super) fn separate_bytes_held(&self) -> u64 {
        self.slots.get(&SEPARATE_SLOT).copied().unwrap_or(0)
    }

    /// The number of an author's envelopes in a log, including staged changes.
    pub fn entries_by(&mut self, log: &LogId, author: &Did) -> Closing<u64, S> {
        let share = self.meta(log)?.authors.get(author);
        Ok(share.map_or(0, |share| share.entries))
    }

    /// The authors that have any, ascending.
    pub fn present_authors(&mut self, log: &LogId) -> Closing<Vec<Did>, S> {
        let shares = self.meta(log)?.authors.iter();
        let present = shares.filter(|(_, share)| share.entries > 0);
        Ok(present.map(|(&author, _)| author).collect())
    }

    /// Checks that an envelope of this size fits in the budget once one of `freed_bytes` is gone.
    pub fn check_swap(
        &mut self,
        log: &LogId,
        freed_bytes: u32,
        bytes: usize,
    ) -> Result<(), Refusal> {
        let budget_bytes = self.rules.separate_bytes(log).unwrap_or(0);
        self.check_separate(budget_bytes, bytes, freed_bytes.into())
    }

    /// Checks that an envelope fits in the budget, and in half of the room that the store has for other logs.
    pub(super) fn check_separate(
        &mut self,
        budget_bytes: u64,
        bytes: usize,
        freed_bytes: u64,
    ) -> Result<(), Refusal> {
        let held = self.separate_bytes_held();
        let others = self.slots.values().sum::<u64>() - held;
        let room = self.store.room().unwrap_or(u64::MAX).saturating_sub(others);
        let mut bound_bytes = budget_bytes.min(room / 2);
        if bytes > SMALL_BYTES {
            bound_bytes -= bound_bytes / 16;
        }
        match held
            .saturating_sub(freed_bytes)
            .saturating_add(bytes as u64)
            > bound_bytes
        {
            true => Err(Refusal::SlotFull {
                slot: SEPARATE_SLOT,
                bound_bytes,
            }),
            false => Ok(()),
        }
    }

    /// The limits on a log's RECON messages in the shared space.
    pub(super) fn shared_limits(&self, log: &LogId) -> Limits {
        match self.rules.separate_bytes(log) {
            Some(_) => super::serve::limits().push_ids(ROUND_ENVELOPES),
            None => super::serve::limits(),
        }
    }
}
