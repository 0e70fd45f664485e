//! This node's daily keys: when one is made, announced and erased.
//!
//! Invariants:
//!
//! - A key is announced only once it is durable.
//! - A key is erased [`DAILY_KEY_KEPT_MS`] after it was last announced, and no earlier. That time
//!   is counted on the monotonic clock. The wall clock adds the time that the node was switched
//!   off, but only if it has not stepped since the start and a peer agrees with it.

use std::fmt;
use std::sync::Arc;

use overlane_core::Entropy;
use overlane_core::identity::CLOCK_SKEW_MS;
use overlane_core::replay::MAIL_LIFE_MAX_MS;
use overlane_core::seal::{CARD_TTL_MAX_MS, SealingKey, SealingSecret};
use overlane_core::transaction::PROOF_TTL_MAX_MS;
use overlane_core::wire::cbor::{CborError, Reader, Writer};
use zeroize::Zeroizing;

use crate::Now;

/// How long a daily key is announced.
pub const DAILY_KEY_MS: u64 = 24 * 3_600_000;

/// How long a daily key is kept after that: its last card's lifetime, then that of a mail.
pub const DAILY_KEY_KEPT_MS: u64 = CARD_TTL_MAX_MS + MAIL_LIFE_MAX_MS + MARGIN_MS;

/// Covers a signature's lifetime, clock skew and the time between two saves.
const MARGIN_MS: u64 = DAILY_KEY_MS;

/// The time between two saves if no key changes.
pub(super) const SAVE_MS: u64 = 3_600_000;

/// Daily keys at once. At the limit, the newest stays in use until the oldest is erased.
const DAILY_KEYS_MAX: usize = 64;

/// A longer downtime than this is taken for a step of the clock.
const DOWNTIME_MAX_MS: u64 = 5 * 365 * DAILY_KEY_MS;

const _: () = assert!(PROOF_TTL_MAX_MS + 2 * CLOCK_SKEW_MS + SAVE_MS < MARGIN_MS);
const _: () = assert!(DAILY_KEY_KEPT_MS / DAILY_KEY_MS + 2 < DAILY_KEYS_MAX as u64);

/// The version of the stored form.
const VERSION: u64 = 1;

struct Key {
    seed: Zeroizing<[u8; 32]>,
    secret: SealingSecret,
    /// The time that has certainly passed since it was last announced.
    idle_ms: u64,
    /// The latest reading of the wall clock while it was announced. No card is dated later.
    announced_ms: u64,
    is_durable: bool,
}

impl Key {
    fn new(seed: Zeroizing<[u8; 32]>, idle_ms: u64, announced_ms: u64, is_durable: bool) -> Self {
        Self {
            secret: SealingSecret::from_seed(seed.clone()),
            seed,
            idle_ms,
            announced_ms,
            is_durable,
        }
    }
}

/// A node's daily keys.
pub struct DailyKeys {
    /// The newest comes first.
    keys: Vec<Key>,
    /// The newest key's age, and the wall clock when it was made.
    age_ms: u64,
    made_ms: u64,
    /// The previous reading of the monotonic clock.
    steady_ms: u64,
    /// What the wall clock would read if it had not stepped since the start.
    unstepped_ms: u64,
    is_clock_confirmed: bool,
    /// Nothing is announced until the first save ends, which would prolong an outdated key.
    is_starting: bool,
}

impl fmt::Debug for DailyKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "DailyKeys({})", self.keys.len())
    }
}

impl DailyKeys {
    pub(super) fn new(now: Now) -> Self {
        Self {
            keys: Vec::new(),
            age_ms: 0,
            made_ms: now.wall_ms,
            steady_ms: now.steady_ms,
            unstepped_ms: now.wall_ms,
            is_clock_confirmed: false,
            is_starting: true,
        }
    }

    /// Parses `[1, age, made, [[seed, idle, announced], …], [card, …]]`, and also returns the other
    /// nodes' cards.
    ///
    /// # Errors
    /// The bytes are malformed, or of another version.
    pub fn decode(saved: &[u8], now: Now) -> Result<(Self, Vec<&[u8]>), CborError> {
        let (mut this, mut reader) = (Self::new(now), Reader::new(saved));
        reader.expect_array(5)?;
        if reader.uint()? != VERSION {
            return Err(Reader::invalid(0, "version of the daily keys"));
        }
        (this.age_ms, this.made_ms) = (reader.uint()?, reader.uint()?);
        let count = reader.array()?;
        if count > DAILY_KEYS_MAX {
            return Err(Reader::invalid(reader.at(), "number of daily keys"));
        }
        // Growing would leave copies of the secrets in freed memory.
        this.keys.reserve_exact(DAILY_KEYS_MAX);
        for _ in 0..count {
            reader.expect_array(3)?;
            let seed = Zeroizing::new(reader.byte_array()?);
            let key = Key::new(seed, reader.uint()?, reader.uint()?, true);
            this.keys.push(key);
        }
        let cards = (0..reader.array()?).map(|_| reader.bytes());
        let cards = cards.collect::<Result<_, _>>()?;
        reader.finish()?;
        // An early rotation does no harm, so the downtime needs no confirmation.
        this.age_ms = this.age_ms.max(now.wall_ms.abs_diff(this.made_ms));
        this.is_starting = this.is_rotation_due();
        Ok((this, cards))
    }

    pub(super) fn encode(&self, cards: &[&[u8]]) -> Zeroizing<Vec<u8>> {
        let cards_bytes: usize = cards.iter().map(|card| card.len() + 9).sum();
        let room = 64 * (self.keys.len() + 1) + cards_bytes;
        let mut writer = Writer::append(Vec::with_capacity(room));
        writer.array(5).uint(VERSION);
        writer.uint(self.age_ms).uint(self.made_ms);
        writer.array(self.keys.len());
        for key in &self.keys {
            writer.array(3).bytes(&*key.seed);
            writer.uint(key.idle_ms).uint(key.announced_ms);
        }
        writer.array(cards.len());
        for card in cards {
            writer.bytes(card);
        }
        Zeroizing::new(writer.into_bytes())
    }

    /// The secrets that are not erased yet, newest first.
    pub fn secrets(&self) -> Arc<[SealingSecret]> {
        self.keys.iter().map(|it| it.secret.clone()).collect()
    }

    /// The newest key, whether or not it is durable.
    pub(super) fn newest(&self) -> Option<SealingKey> {
        self.keys.first().map(|it| it.secret.key())
    }

    /// The key for this node's cards.
    pub(super) fn announced(&self) -> Option<SealingKey> {
        let durable = self.keys.iter().find(|it| it.is_durable);
        let announced = durable.filter(|_| !self.is_starting);
        announced.map(|it| it.secret.key())
    }

    pub(super) fn is_starting(&self) -> bool {
        self.is_starting
    }

    /// A save has ended. If it succeeded, `newest` is the newest key in it.
    pub(super) fn handle_saved(&mut self, newest: Option<SealingKey>) {
        self.is_starting = false;
        for key in &mut self.keys {
            key.is_durable |= Some(key.secret.key()) == newest;
        }
    }

    /// A link came up, so another node's clock agrees with the wall clock.
    pub(super) fn confirm_clock(&mut self, now: Now) {
        let elapsed_ms = now.steady_ms.saturating_sub(self.steady_ms);
        let unstepped_ms = self.unstepped_ms.saturating_add(elapsed_ms);
        self.is_clock_confirmed |= now.wall_ms.abs_diff(unstepped_ms) <= CLOCK_SKEW_MS;
    }

    /// For a home that has never had a link. Its key may be dated by a clock that was never set, and may have been
    /// announced since by a history that this home has lost.
    pub(super) fn redate_newest(&mut self, now: Now) {
        if let Some(newest) = self.keys.first_mut() {
            newest.announced_ms = newest.announced_ms.max(now.wall_ms);
        }
    }

    /// Counts time that has certainly passed.
    pub(super) fn pass(&mut self, ms: u64) {
        self.age_ms = self.age_ms.saturating_add(ms);
        self.unstepped_ms = self.unstepped_ms.saturating_add(ms);
        for key in &mut self.keys {
            key.idle_ms = key.idle_ms.saturating_add(ms);
        }
    }

    /// Advances to `now`. Returns whether a key was made, erased or dated much later.
    pub(super) fn advance(&mut self, entropy: Entropy, now: Now) -> bool {
        self.pass(now.steady_ms.saturating_sub(self.steady_ms));
        self.steady_ms = self.steady_ms.max(now.steady_ms);
        let in_use = [self.newest(), self.announced()];
        let (mut older_ms, mut redated) = (0, false);
        for key in self.keys.iter_mut().rev() {
            // A key that was made while the clock was behind is still younger than those before it.
            let since_ms = self
                .unstepped_ms
                .saturating_sub(key.announced_ms.max(older_ms));
            if key.announced_ms <= self.unstepped_ms {
                older_ms = older_ms.max(key.announced_ms);
            }
            if in_use.contains(&Some(key.secret.key())) && !(self.is_starting && key.is_durable) {
                redated |= now.wall_ms > key.announced_ms.saturating_add(MARGIN_MS / 2);
                (key.idle_ms, key.announced_ms) = (0, key.announced_ms.max(now.wall_ms));
            } else if self.is_clock_confirmed && since_ms < DOWNTIME_MAX_MS {
                key.idle_ms = key.idle_ms.max(since_ms);
            }
        }
        let before = self.keys.len();
        self.keys.retain(|it| it.idle_ms < DAILY_KEY_KEPT_MS);
        let erased = self.keys.len() < before;
        let Some(seed) = self.is_rotation_due().then(entropy).flatten() else {
            self.is_starting &= self.keys.iter().any(|it| !it.is_durable);
            return erased || redated;
        };
        self.keys.reserve_exact(DAILY_KEYS_MAX - self.keys.len());
        self.keys.insert(0, Key::new(seed, 0, now.wall_ms, false));
        (self.age_ms, self.made_ms) = (0, now.wall_ms);
        true
    }

    fn is_rotation_due(&self) -> bool {
        let is_old = |newest: &Key| newest.is_durable && self.age_ms >= DAILY_KEY_MS;
        self.keys.len() < DAILY_KEYS_MAX && self.keys.first().is_none_or(is_old)
    }
}

#[cfg(test)]
mod tests;
