//! Decides which keys get a [`Table`], which shortens a verification by about a third.
//!
//! This crate has no clock, so time is counted in periods of the valid signatures that the process has verified. A
//! driver with a clock also ends the periods that last long, through [`expire_key_tables`].
//!
//! All tables lie in one buffer. Allocators keep freed memory apart for each thread, so tables that were allocated
//! singly could take the budget once on every thread.
//!
//! Invariant (paid for): only valid signatures earn or keep a table, and verifying them costs more than building it.
//!
//! Invariant (budget): that buffer never exceeds the budget.

use std::fmt;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, OnceLock, RwLock};
use std::time::{Duration, Instant};

use ed25519_dalek::VerifyingKey;

use super::comb::Table;

const IS_TAB: bool = cfg!(target_family = "wasm");

/// The default of [`set_key_tables_max_bytes`].
pub const KEY_TABLES_DEFAULT_BYTES: u64 = if IS_TAB { 1 << 20 } else { 84 << 20 };

/// The highest value of [`set_key_tables_max_bytes`].
pub const KEY_TABLES_MAX_BYTES: u64 = 128 << 20;

/// The signatures that earn a key its table.
const USES_BEFORE_TABLE: usize = 128;

/// The same in a busy process. A tab or an idle node would gain nothing for the memory.
const BUSY_USES_BEFORE_TABLE: usize = 8;

/// The signatures after which a native process counts as busy.
const BUSY_AFTER: usize = 8_192;

/// The signatures in one period. A key that signs nothing for a whole period loses its table.
const PERIOD: usize = 32_768;

/// The time after which [`expire_key_tables`] ends a period.
const PERIOD_TIMEOUT: Duration = Duration::from_secs(15);

/// The buffer's first capacity. It then grows to the whole budget in one step, which touches no memory and saves
/// copying the tables.
const TABLES_FEW: usize = 16;

const _: () = assert!(
    PERIOD > 4 * tables_in(KEY_TABLES_MAX_BYTES),
    "keys that take turns keep their tables"
);

static POOL: Pool = Pool::new(tables_in(KEY_TABLES_DEFAULT_BYTES));

/// Sets the memory budget of this process for key tables, up to [`KEY_TABLES_MAX_BYTES`].
///
/// A busy signer gets a table of 20 KiB, which shortens its signature checks by about a third. Signers beyond the
/// budget are checked without one, and 0 turns tables off. Tables beyond a lowered budget are freed at once.
pub fn set_key_tables_max_bytes(bytes: u64) {
    POOL.set_tables_max(tables_in(bytes.min(KEY_TABLES_MAX_BYTES)));
}

/// The memory that the key tables of this process take.
pub fn key_tables_bytes() -> u64 {
    (POOL.tables_held.load(Relaxed) * size_of::<Entry>()) as u64
}

/// Frees the key tables that have gone unused for about half a minute, if it is called every few seconds. Otherwise
/// only further signatures free them. Nodes and standalone receivers call it themselves.
pub fn expire_key_tables(now: Instant) {
    POOL.expire(now);
}

const fn tables_in(bytes: u64) -> usize {
    (bytes / size_of::<Entry>() as u64) as usize
}

/// The tables that share one budget.
struct Pool {
    /// A verification holds the read lock.
    buffer: RwLock<Buffer>,
    /// Changed only under the buffer's write lock, as is `tables_max`.
    tables_held: AtomicUsize,
    tables_max: AtomicUsize,
    signatures: AtomicUsize,
    /// The signatures that were missing from the periods that timed out.
    skipped: AtomicUsize,
    /// The period that [`Pool::expire`] saw last, and when it first did.
    observed: Mutex<Option<(usize, Instant)>>,
}

struct Buffer {
    entries: Vec<Entry>,
    /// The most entries since the buffer last shrank. Their memory stays resident.
    peak: usize,
}

struct Entry {
    table: Table,
    slot: Arc<Slot>,
}

/// The part of a [`KeyTable`] that its pool shares.
struct Slot {
    pool: &'static Pool,
    /// The position of its entry, or [`Slot::NONE`]. Changed only under the buffer's write lock.
    index: AtomicUsize,
    last_period: AtomicUsize,
}

impl Slot {
    const NONE: usize = usize::MAX;

    fn has_table(&self) -> bool {
        self.index.load(Relaxed) != Self::NONE
    }
}

impl Buffer {
    /// Does nothing if the slot has a table, or there is no room.
    fn insert(&mut self, entry: Entry, tables_max: usize) {
        let held = self.entries.len();
        if held >= tables_max || entry.slot.has_table() {
            return;
        }
        if held == self.entries.capacity() {
            let capacity = if held < TABLES_FEW {
                TABLES_FEW.min(tables_max)
            } else {
                tables_max
            };
            if self.entries.try_reserve_exact(capacity - held).is_err() {
                return;
            }
        }
        entry.slot.index.store(held, Relaxed);
        self.entries.push(entry);
        self.peak = self.peak.max(held + 1);
    }

    /// Moves the last entry into the gap.
    fn remove(&mut self, index: usize) {
        if index >= self.entries.len() {
            return;
        }
        let removed = self.entries.swap_remove(index);
        removed.slot.index.store(Slot::NONE, Relaxed);
        if let Some(moved) = self.entries.get(index) {
            moved.slot.index.store(index, Relaxed);
        }
    }

    /// Returns memory once half of it is unused, or if it exceeds the budget.
    fn shrink(&mut self, tables_max: usize) {
        if self.entries.len() <= self.peak / 2 || self.entries.capacity() > tables_max {
            // An allocation that stays alive grows again in the same heap, on whichever thread.
            self.entries.shrink_to(tables_max.min(1));
            self.peak = self.entries.len();
        }
    }
}

impl Pool {
    const fn new(tables_max: usize) -> Self {
        Self {
            buffer: RwLock::new(Buffer {
                entries: Vec::new(),
                peak: 0,
            }),
            tables_held: AtomicUsize::new(0),
            tables_max: AtomicUsize::new(tables_max),
            signatures: AtomicUsize::new(0),
            skipped: AtomicUsize::new(0),
            observed: Mutex::new(None),
        }
    }

    fn has_room(&self) -> bool {
        self.tables_held.load(Relaxed) < self.tables_max.load(Relaxed)
    }

    fn edit(&self, edit: impl FnOnce(&mut Buffer)) {
        if let Ok(mut buffer) = self.buffer.write() {
            edit(&mut buffer);
            buffer.shrink(self.tables_max.load(Relaxed));
            self.tables_held.store(buffer.entries.len(), Relaxed);
        }
    }

    fn set_tables_max(&self, tables_max: usize) {
        self.edit(|buffer| {
            self.tables_max.store(tables_max, Relaxed);
            for index in (tables_max..buffer.entries.len()).rev() {
                buffer.remove(index);
            }
        });
    }

    /// A count of signatures, as if every period had been complete.
    fn position(&self, signatures: usize) -> usize {
        signatures.wrapping_add(self.skipped.load(Relaxed))
    }

    /// Ends the current period if it has timed out.
    fn expire(&self, now: Instant) {
        let Ok(mut observed) = self.observed.lock() else {
            return;
        };
        let position = self.position(self.signatures.load(Relaxed));
        let period = position / PERIOD;
        let Some((_, since)) = observed.filter(|(seen, _)| *seen == period) else {
            *observed = Some((period, now));
            return;
        };
        if now.saturating_duration_since(since) >= PERIOD_TIMEOUT {
            let missing = PERIOD - position % PERIOD;
            self.skipped.fetch_add(missing, Relaxed);
            let next = position.wrapping_add(missing) / PERIOD;
            *observed = Some((next, now));
            self.evict_quiet(next);
        }
    }

    /// Drops the tables that were not used in the period before this one.
    fn evict_quiet(&self, period: usize) {
        self.edit(|buffer| {
            let has_gone_quiet =
                |entry: &Entry| is_quiet(entry.slot.last_period.load(Relaxed), period);
            // Going backwards, only entries that stay are moved.
            for index in (0..buffer.entries.len()).rev() {
                if buffer.entries.get(index).is_some_and(has_gone_quiet) {
                    buffer.remove(index);
                }
            }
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
    slot: OnceLock<Registration>,
}

/// Frees the slot's table when it is dropped.
struct Registration(Arc<Slot>);

impl Drop for Registration {
    fn drop(&mut self) {
        let Self(slot) = self;
        if slot.has_table() {
            slot.pool
                .edit(|buffer| buffer.remove(slot.index.load(Relaxed)));
        }
    }
}

impl KeyTable {
    /// Returns the verdict of `check`, which gets the table if there is one. Every call must name the same key.
    /// `check` runs under the pool's lock, so it must not use or drop any `KeyTable`.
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
        let slot = self.slot.get().map(|Registration(slot)| slot);
        let holder = slot.filter(|slot| slot.has_table());
        let buffer = holder.and_then(|_| pool.buffer.read().ok());
        let table = holder.zip(buffer.as_deref()).and_then(|(slot, buffer)| {
            let entry = buffer.entries.get(slot.index.load(Relaxed))?;
            // Another key's table would accept forged signatures, so the index alone is not trusted.
            Arc::ptr_eq(&entry.slot, slot).then_some(&entry.table)
        });
        let has_table = table.is_some();
        if !check(table) {
            return false;
        }
        // Evicting and building both take the write lock.
        drop(buffer);
        let signatures = pool.signatures.fetch_add(1, Relaxed);
        let position = pool.position(signatures);
        let period = position / PERIOD;
        if let Some(slot) = slot {
            slot.last_period.store(period, Relaxed);
        }
        if position.is_multiple_of(PERIOD) {
            pool.evict_quiet(period);
        }
        if !has_table && self.earns_table(signatures, period) && pool.has_room() {
            self.build(pool, key, period);
        }
        true
    }

    /// Counts a signature that was verified without a table.
    fn earns_table(&self, signatures: usize, period: usize) -> bool {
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

    /// Kept out of line, so that a verification does not reserve a table on its stack.
    #[inline(never)]
    fn build(&self, pool: &'static Pool, key: &VerifyingKey, period: usize) {
        // Of the threads that arrive here together, only one finds the count.
        if self.uses.swap(0, Relaxed) < BUSY_USES_BEFORE_TABLE {
            return;
        }
        let Registration(slot) = self.slot.get_or_init(|| {
            Registration(Arc::new(Slot {
                pool,
                index: AtomicUsize::new(Slot::NONE),
                last_period: AtomicUsize::new(period),
            }))
        });
        let entry = Entry {
            table: Table::new(key),
            slot: Arc::clone(slot),
        };
        pool.edit(|buffer| buffer.insert(entry, pool.tables_max.load(Relaxed)));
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
    use ed25519_dalek::{Signer, SigningKey};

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

    fn capacity(pool: &Pool) -> usize {
        pool.buffer.read().unwrap().entries.capacity()
    }

    #[test]
    fn an_unused_table_is_freed_without_further_signatures() {
        static POOL: Pool = Pool::new(4);
        let signers = vec![KeyTable::default(); 4];
        for signer in &signers {
            hits(&POOL, signer, USES_BEFORE_TABLE, true);
        }
        let start = Instant::now();
        for (timeouts, held) in [(0, 4), (1, 4), (2, 1), (3, 1)] {
            POOL.expire(start + timeouts * PERIOD_TIMEOUT);
            assert_eq!(POOL.tables_held.load(Relaxed), held);
            assert_eq!(hits(&POOL, &signers[3], 1, true), 1);
        }
        assert_eq!(capacity(&POOL), 1);
        POOL.expire(start + 4 * PERIOD_TIMEOUT);
        POOL.expire(start + 5 * PERIOD_TIMEOUT);
        assert_eq!(POOL.tables_held.load(Relaxed), 0);
    }

    #[test]
    fn a_period_that_signatures_began_gets_its_whole_time() {
        static POOL: Pool = Pool::new(2);
        let [waiting, busy] = [(); 2].map(|()| KeyTable::default());
        let start = Instant::now();
        POOL.expire(start);
        hits(&POOL, &waiting, USES_BEFORE_TABLE, true);
        hits(&POOL, &busy, PERIOD, true);
        POOL.expire(start + PERIOD_TIMEOUT);
        assert_eq!(hits(&POOL, &waiting, 1, true), 1);
    }

    #[test]
    fn a_new_budget_applies_at_once() {
        static POOL: Pool = Pool::new(3);
        let signers = vec![KeyTable::default(); 3];
        let earn = |signer| hits(&POOL, signer, USES_BEFORE_TABLE + 1, true).min(1);
        for tables_max in [3, 2, 0, 1] {
            POOL.set_tables_max(tables_max);
            assert!(capacity(&POOL) <= tables_max);
            assert_eq!(signers.iter().map(earn).sum::<usize>(), tables_max);
        }
    }

    #[test]
    fn law_keys_on_many_threads_get_their_own_tables_within_the_budget() {
        const TABLES_MAX: usize = TABLES_FEW + 4;
        static POOL: Pool = Pool::new(TABLES_MAX);
        let wave = |thread: u8| {
            let mut signers = Vec::from_iter((0..=TABLES_MAX as u8).map(|number| {
                let secret = SigningKey::from_bytes(&blake3::derive_key("key", &[thread, number]));
                (
                    secret.verifying_key(),
                    secret.sign(b""),
                    KeyTable::default(),
                )
            }));
            let mut checked = 0;
            while !signers.is_empty() {
                for (key, signature, signer) in &signers {
                    for _ in 0..USES_BEFORE_TABLE {
                        signer.verify_in(&POOL, key, |_| true);
                    }
                    assert!(capacity(&POOL) <= TABLES_MAX);
                    assert!(signer.verify_in(&POOL, key, |table| {
                        checked += usize::from(table.is_some());
                        table.is_none_or(|table| table.verifies(key, b"", signature))
                    }));
                }
                // Dropping the oldest moves the tables of others.
                signers.drain(..signers.len().min(4));
            }
            checked
        };
        let checked: usize = std::thread::scope(|scope| {
            let threads = [0, 1, 2].map(|thread| scope.spawn(move || wave(thread)));
            threads
                .into_iter()
                .map(|thread| thread.join().unwrap())
                .sum()
        });
        assert!(checked >= TABLES_MAX, "{checked}");
        assert_eq!(capacity(&POOL), 1);
    }
}
