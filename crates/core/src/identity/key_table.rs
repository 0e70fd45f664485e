//! Decides which keys get a [`Table`], which shortens a verification by about a third.
//!
//! This crate has no clock, so time is counted in the valid signatures that the process has verified.
//!
//! Invariant (paid for): only valid signatures earn or keep a table, and verifying them costs more than building it.
//!
//! Invariant (budget): the tables of a process never exceed [`TABLES_MAX_BYTES`].

use std::fmt;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, OnceLock, RwLock, Weak};

use ed25519_dalek::VerifyingKey;

use super::comb::Table;

const IS_TAB: bool = cfg!(target_family = "wasm");

/// The memory for the tables of one process, at 20 KiB each. Further keys are verified without one.
const TABLES_MAX_BYTES: usize = if IS_TAB { 1 << 20 } else { 84 << 20 };

/// The signatures that earn a key its table.
const USES_BEFORE_TABLE: usize = 128;

/// The same in a busy process. A tab or an idle node would gain nothing for the memory.
const BUSY_USES_BEFORE_TABLE: usize = 8;

/// The signatures after which a native process counts as busy.
const BUSY_AFTER: usize = 8_192;

/// The signatures in one period. A key that signs nothing for a whole period loses its table.
const PERIOD: usize = 32_768;

const _: () = assert!(
    PERIOD > 4 * TABLES_MAX_BYTES / Table::BYTES,
    "keys that take turns keep their tables"
);

static POOL: Pool = Pool::new(TABLES_MAX_BYTES / Table::BYTES);

/// The tables that share one budget.
struct Pool {
    free_tables: AtomicUsize,
    signatures: AtomicUsize,
    /// The slots that hold a table. Those of dropped delegations are removed at the end of a period.
    slots: Mutex<Vec<Weak<Slot>>>,
}

/// The part of a [`KeyTable`] that the pool can empty.
#[derive(Default)]
struct Slot {
    table: RwLock<Option<(Table, Permit)>>,
    last_period: AtomicUsize,
}

/// One table's share of the budget, which is returned when this is dropped.
struct Permit(&'static Pool);

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.free_tables.fetch_add(1, Relaxed);
    }
}

impl Pool {
    const fn new(tables_max: usize) -> Self {
        Self {
            free_tables: AtomicUsize::new(tables_max),
            signatures: AtomicUsize::new(0),
            slots: Mutex::new(Vec::new()),
        }
    }

    fn permit(&'static self) -> Option<Permit> {
        // If another thread is quicker, the key asks again with its next signature.
        let free = self.free_tables.load(Relaxed);
        self.free_tables
            .compare_exchange(free, free.checked_sub(1)?, Relaxed, Relaxed)
            .ok()?;
        Some(Permit(self))
    }

    /// Drops the tables that were not used in the period before this one.
    fn evict_quiet(&self, period: usize) {
        let Ok(mut slots) = self.slots.lock() else {
            return;
        };
        slots.retain(|slot| {
            let Some(slot) = slot.upgrade() else {
                return false;
            };
            let is_quiet = is_quiet(slot.last_period.load(Relaxed), period);
            if is_quiet && let Ok(mut table) = slot.table.write() {
                *table = None;
            }
            !is_quiet
        });
    }
}

/// Whether a whole period lies between the two. Another thread may be ahead, and the count may wrap.
fn is_quiet(last_period: usize, period: usize) -> bool {
    period.abs_diff(last_period) > 1
}

/// The place for one key's table. It is a cache, so a clone is empty and all compare equal.
#[derive(Default)]
pub(crate) struct KeyTable {
    /// The signatures since the key was last quiet or got a table.
    uses: AtomicUsize,
    last_period: AtomicUsize,
    slot: OnceLock<Arc<Slot>>,
}

impl KeyTable {
    /// Returns the verdict of `check`, which gets the table if there is one. Every call must name the same key.
    pub(super) fn verify(
        &self,
        key: &VerifyingKey,
        check: impl FnOnce(Option<&Table>) -> bool,
    ) -> bool {
        self.verify_in(&POOL, key, check)
    }

    fn verify_in(
        &self,
        pool: &'static Pool,
        key: &VerifyingKey,
        check: impl FnOnce(Option<&Table>) -> bool,
    ) -> bool {
        let guard = self.slot.get().and_then(|slot| slot.table.read().ok());
        let held = guard.as_deref().and_then(Option::as_ref);
        let has_table = held.is_some();
        if !check(held.map(|(table, _)| table)) {
            return false;
        }
        // Evicting and building both write to slots.
        drop(guard);
        let signatures = pool.signatures.fetch_add(1, Relaxed);
        let period = signatures / PERIOD;
        if let Some(slot) = self.slot.get() {
            slot.last_period.store(period, Relaxed);
        }
        if signatures.is_multiple_of(PERIOD) {
            pool.evict_quiet(period);
        }
        if !has_table
            && self.earns_table(signatures)
            && let Some(permit) = pool.permit()
        {
            self.build(key, permit, period);
        }
        true
    }

    /// Counts a signature that was verified without a table.
    fn earns_table(&self, signatures: usize) -> bool {
        let period = signatures / PERIOD;
        if is_quiet(self.last_period.swap(period, Relaxed), period) {
            self.uses.store(0, Relaxed);
        }
        let is_busy = !IS_TAB && signatures >= BUSY_AFTER;
        let needed = if is_busy {
            BUSY_USES_BEFORE_TABLE
        } else {
            USES_BEFORE_TABLE
        };
        self.uses.fetch_add(1, Relaxed) >= needed - 1
    }

    fn build(&self, key: &VerifyingKey, permit: Permit, period: usize) {
        // Of the threads that arrive here together, only one finds the count.
        if self.uses.swap(0, Relaxed) < BUSY_USES_BEFORE_TABLE {
            return;
        }
        let pool = permit.0;
        let built = Table::new(key);
        let slot = self.slot.get_or_init(Arc::default);
        slot.last_period.store(period, Relaxed);
        if let Ok(mut slots) = pool.slots.lock()
            && let Ok(mut table) = slot.table.write()
            && table.replace((built, permit)).is_none()
        {
            slots.push(Arc::downgrade(slot));
        }
    }
}

impl Clone for KeyTable {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl PartialEq for KeyTable {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for KeyTable {}

impl fmt::Debug for KeyTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeyTable")
    }
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;

    use curve25519_dalek::constants::ED25519_BASEPOINT_POINT;

    use super::*;

    static KEY: LazyLock<VerifyingKey> = LazyLock::new(|| ED25519_BASEPOINT_POINT.into());

    /// Verifies `count` signatures, and returns how many of them had a table.
    fn hits(pool: &'static Pool, signer: &KeyTable, count: usize, is_valid: bool) -> usize {
        let mut hits = 0;
        for _ in 0..count {
            let verdict = signer.verify_in(pool, &KEY, |table| {
                hits += usize::from(table.is_some());
                is_valid
            });
            assert_eq!(verdict, is_valid);
        }
        hits
    }

    #[test]
    fn law_only_valid_signatures_earn_a_table() {
        static POOL: Pool = Pool::new(2);
        let [first, second] = [(); 2].map(|()| KeyTable::default());
        assert_eq!(hits(&POOL, &first, BUSY_AFTER, false), 0);
        assert_eq!(
            hits(&POOL, &first, BUSY_AFTER, true),
            BUSY_AFTER - USES_BEFORE_TABLE
        );
        assert_eq!(hits(&POOL, &second, BUSY_USES_BEFORE_TABLE + 1, true), 1);
    }

    #[test]
    fn only_a_limited_number_of_busy_keys_get_tables() {
        static POOL: Pool = Pool::new(2);
        let earn = |signer: &KeyTable| hits(&POOL, signer, USES_BEFORE_TABLE + 1, true);
        let signers = vec![KeyTable::default(); 3];
        assert_eq!(Vec::from_iter(signers.iter().map(earn)), [1, 1, 0]);
        drop(signers);
        assert_eq!(earn(&KeyTable::default()), 1);
    }

    #[test]
    fn a_quiet_key_gives_its_table_up_and_a_slow_one_keeps_it() {
        static POOL: Pool = Pool::new(2);
        let [quiet, slow, newcomer, rare] = [(); 4].map(|()| KeyTable::default());
        for signer in [&quiet, &slow, &rare] {
            hits(&POOL, signer, USES_BEFORE_TABLE, true);
        }
        for has_table in [false, true] {
            assert_eq!(hits(&POOL, &quiet, 1, false), 1);
            assert_eq!(hits(&POOL, &newcomer, PERIOD, true) > 0, has_table);
            assert_eq!(hits(&POOL, &slow, 1, true), 1);
        }
        drop((newcomer, slow));
        for signer in [&quiet, &rare] {
            assert_eq!(
                hits(&POOL, signer, BUSY_USES_BEFORE_TABLE + 1, true),
                1,
                "it earns one anew"
            );
        }
    }
}
