//! Keeps a second key for an epoch.
//!
//! An owner that goes back in time without being told can begin an epoch again, with another key. Each key then opens
//! the posts of its own branch. A third key is not kept; its posts get [their own keys](super::post_keys).

use overlane_core::Did;
use overlane_core::group::{GroupId, GroupKey};
use overlane_core::seal::SealingSecret;
use overlane_logs::LogId;

use crate::Groups;
use crate::rows::{RIVAL_KEY_ROWS, key};
use crate::state::Group;

const ROW_VERSION: u8 = 1;

impl Group {
    /// Whether an epoch may have a second key that this node lacks.
    pub(super) fn may_lack_rival_key(&self, epoch: u64) -> bool {
        self.keyring.keys_of(epoch).count() == 1 && self.histories.merged.has_branched()
    }
}

impl Groups {
    /// Stores another roster's key for a known epoch, if it differs. `wrapped` seals it to this account.
    pub(super) fn store_rival_key(&mut self, log: LogId, key: GroupKey, wrapped: &[u8]) {
        let (epoch, group) = (key.epoch(), self.groups.get_mut(&log));
        let is_new = |group: &&mut Group| {
            group
                .keyring
                .keys_of(epoch)
                .all(|known| *known.to_secret() != *key.to_secret())
        };
        let Some(group) = group.filter(is_new) else {
            return;
        };
        group.keyring.search.found_epoch(epoch);
        group.keyring.rival_keys.insert(epoch, key);
        let value = [&[ROW_VERSION], wrapped].concat();
        self.logs.put_row(rival_key_row(&log, epoch), Some(value));
    }
}

pub(super) fn rival_key_row(log: &LogId, epoch: u64) -> Vec<u8> {
    key(RIVAL_KEY_ROWS, log, &epoch.to_be_bytes())
}

/// Decrypts the key in a row.
pub(super) fn read_rival_key(
    log: &LogId,
    row: &[u8],
    value: &[u8],
    own: Did,
    secret: &SealingSecret,
) -> Option<GroupKey> {
    let epoch = u64::from_be_bytes(*row.last_chunk()?);
    let wrapped = value.strip_prefix(&[ROW_VERSION])?;
    GroupKey::unwrap(GroupId(log.0), epoch, own, secret, wrapped).ok()
}
