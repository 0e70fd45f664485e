//! The keys of a group's posts: those that this node has, how it finds the others, and who may get them.
//!
//! [`Keyring`] owns the state of these modules, and their rows.
//!
//! | Module | Subject |
//! |---|---|
//! | [`past_rosters`] | The keys of the epochs that a member has missed |
//! | [`rival_keys`] | The second key of an epoch that was begun twice |
//! | [`shared_keys`] | The keys for members that were invited with the earlier posts |
//! | [`post_keys`] | The keys of single posts |
//! | [`periods`], [`signed_periods`] | Who was a member when, and so may get such a key |
//! | [`search`] | Whom to ask for a missing key, and how long readers wait |

mod past_rosters;
mod periods;
mod post_keys;
mod rival_keys;
mod search;
mod shared_keys;
mod signed_periods;

use overlane_core::Did;
use overlane_core::group::{GroupId, GroupKey, Roster};
use overlane_core::identity::Verified;
use overlane_core::ordered::OrderedMap;
use overlane_core::seal::SealingSecret;
use overlane_core::wire::cbor::from_slice;
use overlane_logs::{AnyLogs, LogId, LogStore};

pub use past_rosters::{EARLIER_MAX, EARLIER_MAX_BYTES};
pub(crate) use periods::PERIODS_SENT_MAX;
pub use periods::Period;
pub use post_keys::MaskedPostKey;
#[cfg(test)]
pub(crate) use post_keys::POST_KEYS_MAX_BYTES;
pub(crate) use post_keys::{AskedPost, POST_KEYS_MAX};
pub use shared_keys::{KeyBundle, SHARED_KEYS_MAX};
pub use signed_periods::PeriodList;

use crate::open::{corrupt, unreadable};
use crate::owner::wrapped_key;
use crate::rows::{
    EARLIER_ROWS, FLOOR_ROWS, KEY_ROWS, PERIOD_ROWS, RIVAL_KEY_ROWS, SHARED_KEY_ROWS,
    SIGNED_PERIOD_ROWS, key, of_key,
};
use crate::{Groups, KEYS_MAX, OpenError};
pub(crate) use past_rosters::RosterFetch;
use past_rosters::{EarlierRosters, EarlierRow, RosterInfo, earlier_row};
use periods::Periods;
use rival_keys::{read_rival_key, rival_key_row};
use search::KeySearch;
use shared_keys::{SharedKeys, shared_key_row};
use signed_periods::SignedPeriods;

/// The kinds of rows that a keyring has at most one of.
const SINGLE_ROWS: [u8; 3] = [FLOOR_ROWS, PERIOD_ROWS, SIGNED_PERIOD_ROWS];

/// Everything that this node knows about the keys of one group.
#[derive(Debug, Default)]
pub(crate) struct Keyring {
    /// The group keys, by epoch.
    keys: OrderedMap<u64, GroupKey>,
    /// The second keys of epochs that an owner has begun twice, because it went back in time.
    rival_keys: OrderedMap<u64, GroupKey>,
    /// A host was asked for the keys of this epoch and the earlier ones.
    floor: u64,
    pub(crate) search: KeySearch,
    periods: Periods,
    signed_periods: SignedPeriods,
    /// The rosters of past epochs.
    earlier: EarlierRosters,
    /// The past keys for the members that were invited with the earlier posts, by the number of their part.
    shared_keys: OrderedMap<u8, SharedKeys>,
}

impl Keyring {
    /// Reads a group's rows, and decrypts the keys that are sealed to the account `own`.
    pub(crate) fn load(
        store: &mut AnyLogs,
        log: &LogId,
        own: Did,
        secret: Option<&SealingSecret>,
    ) -> Result<Self, OpenError> {
        let mut keyring = Self::default();
        for kind in [KEY_ROWS, RIVAL_KEY_ROWS, EARLIER_ROWS, SHARED_KEY_ROWS]
            .into_iter()
            .chain(SINGLE_ROWS)
        {
            for (row, value) in store.rows(&key(kind, log, &[])).map_err(unreadable)? {
                keyring
                    .load_row(&row, &value, own, secret)
                    .ok_or_else(|| corrupt(&row))?;
            }
        }
        Ok(keyring)
    }

    fn load_row(
        &mut self,
        row: &[u8],
        value: &[u8],
        own: Did,
        secret: Option<&SealingSecret>,
    ) -> Option<()> {
        let (log, rest) = of_key(row)?;
        match *row.first()? {
            KEY_ROWS => {
                let epoch = u64::from_be_bytes(rest.try_into().ok()?);
                let key = GroupKey::unwrap(GroupId(log.0), epoch, own, secret?, value).ok()?;
                self.keys.insert(epoch, key);
            }
            RIVAL_KEY_ROWS => {
                let key = read_rival_key(&log, row, value, own, secret?)?;
                self.rival_keys.insert(key.epoch(), key);
            }
            EARLIER_ROWS => {
                let (epoch, roster) = earlier_roster(row, value)?;
                self.earlier.put(epoch, roster);
            }
            FLOOR_ROWS => self.floor = u64::from_be_bytes(value.try_into().ok()?),
            PERIOD_ROWS => self.periods = from_slice(value).ok()?,
            SIGNED_PERIOD_ROWS => self.signed_periods = from_slice(value).ok()?,
            SHARED_KEY_ROWS => {
                let (_, shared) = SharedKeys::read(value).ok()?;
                self.shared_keys.insert(shared.part(), shared);
            }
            _ => return None,
        }
        Some(())
    }

    /// The rows that it is loaded from.
    pub(crate) fn rows(&self, log: &LogId) -> Vec<Vec<u8>> {
        let mut rows = SINGLE_ROWS.map(|kind| key(kind, log, &[])).to_vec();
        rows.extend(self.keys.keys().map(|epoch| key_row(log, *epoch)));
        rows.extend(
            self.rival_keys
                .keys()
                .map(|epoch| rival_key_row(log, *epoch)),
        );
        rows.extend(self.earlier.epochs().map(|epoch| earlier_row(log, epoch)));
        rows.extend(
            self.shared_keys
                .keys()
                .map(|part| shared_key_row(log, *part)),
        );
        rows
    }

    /// The first key of an epoch.
    pub(crate) fn key(&self, epoch: u64) -> Option<&GroupKey> {
        self.keys.get(&epoch)
    }

    /// The keys that may open a post of this epoch.
    fn keys_of(&self, epoch: u64) -> impl Iterator<Item = &GroupKey> {
        self.key(epoch)
            .into_iter()
            .chain(self.rival_keys.get(&epoch))
    }

    /// The number of epochs that it has a key of.
    pub(crate) fn epochs(&self) -> usize {
        self.keys.len()
    }

    /// The members that were invited with the earlier posts.
    pub(crate) fn history_readers(&self) -> impl Iterator<Item = Did> {
        let newest = self.shared_keys.get(&0);
        newest.into_iter().flat_map(SharedKeys::readers)
    }

    /// A signed part of the bundle of past keys.
    pub(crate) fn shared_part(&self, part: u8) -> Option<&[u8]> {
        self.shared_keys.get(&part).map(SharedKeys::signed)
    }

    /// Adds an epoch's first key. At the limit, it evicts the oldest epoch's, and returns that epoch.
    fn insert_key(&mut self, key: GroupKey, is_table: bool) -> Option<u64> {
        self.search.found_epoch(key.epoch());
        self.keys.insert(key.epoch(), key);
        if self.keys.len() <= KEYS_MAX {
            return None;
        }
        // A table's keys are hashed under a secret from its first epoch.
        let oldest = *self
            .keys
            .keys()
            .find(|epoch| !is_table || **epoch != crate::tables::FIRST_EPOCH)?;
        self.keys.remove(&oldest);
        Some(oldest)
    }
}

impl Groups {
    /// The roster's key, if it gives this node one.
    pub(crate) fn unwrap_key(&self, roster: &Verified<Roster>) -> Option<GroupKey> {
        roster.key(self.did, self.secret.as_ref()?).ok()
    }

    /// Unwraps and stores the key of the roster's epoch, if this node is a member.
    pub(crate) fn take_key(&mut self, log: LogId, roster: &Verified<Roster>) {
        let Some(secret) = self.secret.as_ref() else {
            return;
        };
        let own = self.did;
        let epoch = roster.subject().epoch();
        let Some(wrapped) = wrapped_key(roster, own) else {
            return;
        };
        let Some(group) = self.groups.get_mut(&log) else {
            return;
        };
        if group.keyring.rival_keys.contains_key(&epoch) {
            return;
        }
        match roster.key(own, secret) {
            Ok(key) if group.keyring.keys.contains_key(&epoch) => {
                self.store_rival_key(log, key, &wrapped)
            }
            Ok(key) => self.store_key(log, key, wrapped),
            Err(error) => {
                tracing::warn!(group = %GroupId(log.0), %error, "cannot decrypt the group key");
            }
        }
    }

    /// Stores an epoch's key, which `wrapped` seals to this account. The oldest is evicted at the limit.
    pub(crate) fn store_key(&mut self, log: LogId, key: GroupKey, wrapped: Vec<u8>) {
        let Some(group) = self.groups.get_mut(&log) else {
            return;
        };
        self.logs.put_row(key_row(&log, key.epoch()), Some(wrapped));
        let is_table = group.is_table();
        if let Some(oldest) = group.keyring.insert_key(key, is_table) {
            if group.keyring.rival_keys.remove(&oldest).is_some() {
                self.logs.put_row(rival_key_row(&log, oldest), None);
            }
            self.logs.put_row(key_row(&log, oldest), None);
            self.raise_floor(log, oldest);
        }
    }
}

fn key_row(log: &LogId, epoch: u64) -> Vec<u8> {
    key(KEY_ROWS, log, &epoch.to_be_bytes())
}

fn earlier_roster(key: &[u8], value: &[u8]) -> Option<(u64, RosterInfo)> {
    let (_, epoch) = of_key(key)?;
    let epoch = u64::from_be_bytes(epoch.try_into().ok()?);
    let row: EarlierRow = from_slice(value).ok()?;
    let roster: Roster = from_slice(&row.roster).ok()?;
    let kept = RosterInfo {
        revision: roster.subject().revision(),
        bytes: row.roster.len(),
        last: row.last,
    };
    Some((epoch, kept))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn law_the_keys_of_a_group_are_bounded() {
        let mut keyring = Keyring::default();
        let mut insert = |epoch| keyring.insert_key(GroupKey::new(epoch, [7; 32].into()), false);
        assert_eq!((1..=KEYS_MAX as u64).find_map(&mut insert), None);
        assert_eq!(insert(u64::MAX), Some(1));
        assert_eq!(keyring.epochs(), KEYS_MAX);

        let mut table = Keyring::default();
        let mut insert = |epoch| table.insert_key(GroupKey::new(epoch, [7; 32].into()), true);
        assert_eq!((1..).find_map(&mut insert), Some(2));
    }
}
