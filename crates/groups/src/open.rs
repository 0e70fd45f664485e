//! Loads groups from their store.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use overlane_core::group::Roster;
use overlane_core::identity::{Signer, Verified, VerifyContext};
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::seal::{SealingKey, SealingSecret};
use overlane_core::wire::cbor::from_slice;
use overlane_core::{Coded, Defect, Did, Entropy, NetworkId};
use overlane_logs::group::GroupRules;
use overlane_logs::{AnyLogs, LogId, LogStore, Logs, LogsError, Numbering, Retention, Row};
use zeroize::Zeroizing;

use super::keys::Keyring;
use super::leaving::Leaving;
use super::rows::{
    AUDIT_START_ROWS, COMPLETE_ROWS, GROUP_ROWS, GroupRow, HISTORY_ROWS, HOME_ROWS,
    HOST_LATEST_ROWS, LEAVING_ROWS, LEFT_ROWS, MEMBER_ROWS, ORDER_ROWS, PART_ROWS, REMOVED_ROWS,
    RESTORED_ROW, RETENTION_ROWS, UNSHARED_ROWS, of_key,
};
use super::state::Group;
use super::{GONE_MAX_MS, GONE_MIN_MS, GONE_MS, GroupCounters, Groups, Workers};
use crate::Now;

/// A node's identity and secrets, as groups need them.
#[derive(Debug)]
pub struct Own {
    /// Signs posts and rosters.
    pub signer: Arc<Signer>,
    /// Unwraps group keys; `None` for a kind of account without a sealing key.
    pub secret: Option<SealingSecret>,
    /// 32 fresh random bytes, from which nonces and keys are derived.
    pub seed: Zeroizing<[u8; 32]>,
}

/// How a node treats its groups. The default is a daemon's, without its threads and its source of entropy.
#[derive(Debug, Clone)]
pub struct Settings {
    /// A leaf refuses invitations to host a group, and polls no quiet one.
    pub is_leaf: bool,
    /// A metered node that joins a group by its tag fetches only the posts from then on.
    pub is_metered: bool,
    /// How long a primary host may be silent before failover. It is clamped to [`GONE_MIN_MS`] and [`GONE_MAX_MS`].
    pub host_gone_ms: u64,
    /// The limits of a group that has none of its own.
    pub retention: Retention,
    /// Draws keys and nonces, which are otherwise derived from the seed.
    pub entropy: Option<Entropy>,
    /// The threads for large batches of signatures.
    pub workers: Option<Arc<dyn Workers>>,
    /// Identifies this copy of the store, as by the creation time of its files. A store that was last opened as another
    /// copy may have gone back in time, so its posts continue at numbers that no reader can have passed.
    pub store_copy: Option<u64>,
    /// When the store was restored from a backup, in Unix milliseconds, if it may lack that [mark](crate::mark_restored).
    pub restored_ms: Option<u64>,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            is_leaf: false,
            is_metered: false,
            host_gone_ms: GONE_MS,
            retention: Retention::GROUP_DEFAULT,
            entropy: None,
            workers: None,
            store_copy: None,
            restored_ms: None,
        }
    }
}

/// An error opening the group store.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
pub enum OpenError {
    /// The group store cannot be read.
    #[code("group/store_unreadable", StoreFailedClosed)]
    #[remedy = "check the permissions of the home's `groups` directory, then run `{overlane} store verify`"]
    #[error("cannot read the group store: {cause}")]
    Store {
        /// The store's error message.
        cause: String,
    },
    /// A record in the group store is corrupt.
    #[code("group/store_corrupt", StoreFailedClosed)]
    #[remedy(LOGS_CORRUPT)]
    #[error("group store is corrupt: cannot decode group row {key}")]
    Corrupt {
        /// The row's key, in hexadecimal.
        key: String,
    },
}

impl Groups {
    /// Loads the groups in `store`.
    ///
    /// # Errors
    /// The store is unreadable or corrupt.
    pub fn open(
        mut store: AnyLogs,
        own: Own,
        settings: Settings,
        now: Now,
    ) -> Result<Self, OpenError> {
        let (did, network) = (own.signer.did(), own.signer.network());
        let mut rules = GroupRules::of_node(did, network, settings.retention, super::order::rank);
        let groups = read(&mut store, did, network, own.secret.as_ref(), &mut rules)?;
        let left = rows(&mut store, LEFT_ROWS)?;
        let left = left.iter().filter_map(|(key, _)| Some(of_key(key)?.0));
        let left: OrderedSet<_> = left.collect();
        let mut leaving = OrderedMap::new();
        for (key, value) in rows(&mut store, LEAVING_ROWS)? {
            let read = of_key(&key).zip(from_slice::<Leaving>(&value).ok());
            let ((log, _), row) = read.ok_or_else(|| corrupt(&key))?;
            leaving.insert(log, row);
        }
        let tagged = super::tagged::TagGroups::load(&mut store, settings.is_metered)?;
        let mut logs = Logs::open(store, rules).map_err(unreadable)?;
        logs.handle_clock(now).map_err(unreadable)?;
        let mut this = Self {
            did,
            network,
            signer: own.signer,
            secret: own.secret,
            logs,
            groups,
            left,
            leaving,
            seed: own.seed,
            drawn: 0,
            entropy: settings.entropy,
            workers: settings.workers,
            has_filled: false,
            lines: OrderedMap::new(),
            strays: 0,
            searches: Default::default(),
            draining: None,
            waiting: 0,
            held: Vec::new(),
            out: VecDeque::new(),
            opened_ms: now.steady_ms,
            maintain_ms: now.steady_ms,
            room_due_ms: None,
            host_gone_ms: settings.host_gone_ms.clamp(GONE_MIN_MS, GONE_MAX_MS),
            leaf: settings.is_leaf,
            restored: None,
            copy: None,
            forgets_order: Defect::default(),
            forgets_key_waits: Defect::default(),
            forgets_starts: Defect::default(),
            shifted: OrderedMap::new(),
            losing: OrderedSet::new(),
            excluded: BTreeSet::new(),
            pruned_to: OrderedMap::new(),
            is_removed_from_overlay: false,
            overlay: None,
            tagged,
            has_unreported_rosters: true,
            last: now,
            failure: None,
            counters: GroupCounters::default(),
        };
        for (key, value) in rows(this.logs.store(), RESTORED_ROW)? {
            this.restored = Some(from_slice(&value).map_err(|_| corrupt(&key))?);
        }
        for (key, value) in rows(this.logs.store(), PART_ROWS)? {
            let read = of_key(&key).zip(from_slice(&value).ok());
            let ((log, _), part) = read.ok_or_else(|| corrupt(&key))?;
            this.use_part(log, part);
        }
        for (key, value) in rows(this.logs.store(), RETENTION_ROWS)? {
            let read = of_key(&key).zip(from_slice(&value).ok());
            let ((log, _), retention) = read.ok_or_else(|| corrupt(&key))?;
            this.use_retention(log, retention);
        }
        for (key, value) in rows(this.logs.store(), HOST_LATEST_ROWS)? {
            let read = of_key(&key).zip(super::rows::read_ms(&value));
            let ((log, _), latest_ms) = read.ok_or_else(|| corrupt(&key))?;
            if let Some(group) = this.groups.get_mut(&log) {
                group.host_keeps_latest = latest_ms == u64::MAX;
            }
        }
        for (key, value) in rows(this.logs.store(), AUDIT_START_ROWS)? {
            let read = of_key(&key).zip(super::rows::read_ms(&value));
            let ((log, _), start_ms) = read.ok_or_else(|| corrupt(&key))?;
            if let Some(group) = this.groups.get_mut(&log) {
                group.audit_start_ms = start_ms;
            }
        }
        for (key, value) in rows(this.logs.store(), UNSHARED_ROWS)? {
            let read = of_key(&key).zip(from_slice(&value).ok());
            let ((log, _), pending) = read.ok_or_else(|| corrupt(&key))?;
            match this
                .groups
                .get_mut(&log)
                .filter(|group| group.is_host(&did))
            {
                Some(group) => group.pending = pending,
                // Release 0.10.0 has left the group, and does not know the row.
                None => this.logs.put_row(key, None),
            }
        }
        let logs: Vec<_> = this.groups.keys().copied().collect();
        for log in logs {
            this.load_order(&log).map_err(|error| match error {
                LogsError::Corrupt { .. } => corrupt(&super::rows::key(ORDER_ROWS, &log, &[])),
                error => unreadable(error),
            })?;
            // The last run may have stopped before all waiting posts were numbered.
            let numbers = this.logs.numbering(&log);
            if let Some(group) = this.groups.get_mut(&log) {
                group.numbers_waiting = matches!(numbers, Ok(Numbering::Own));
            }
            this.update_syncs(log, now);
            this.track_accounts(log, true, now);
        }
        // Only the first flush compares the copy with the one that the store has recorded.
        this.copy = settings.store_copy;
        if let Some(restored_ms) = settings.restored_ms {
            this.note_restore(restored_ms);
        }
        Ok(this)
    }
}

fn read(
    store: &mut AnyLogs,
    did: Did,
    network: NetworkId,
    secret: Option<&SealingSecret>,
    rules: &mut GroupRules,
) -> Result<OrderedMap<LogId, Group>, OpenError> {
    let mut groups = OrderedMap::new();
    for (key, value) in rows(store, GROUP_ROWS)? {
        let group = group(network, &key, &value, rules);
        let (log, group) = group.ok_or_else(|| corrupt(&key))?;
        groups.insert(log, group);
    }
    for (key, value) in rows(store, MEMBER_ROWS)? {
        let read = of_key(&key).and_then(|(log, member)| {
            let member = Did(member.try_into().ok()?);
            let sealing = SealingKey::from_bytes(value.as_slice().try_into().ok()?);
            Some((log, member, sealing))
        });
        let (log, member, sealing) = read.ok_or_else(|| corrupt(&key))?;
        if let Some(group) = groups.get_mut(&log) {
            group.members.insert(member, sealing);
        }
    }
    for (key, value) in rows(store, COMPLETE_ROWS)? {
        let read = of_key(&key).and_then(|(log, _)| Some((log, value.as_slice().try_into().ok()?)));
        let (log, to) = read.ok_or_else(|| corrupt(&key))?;
        if let Some(group) = groups.get_mut(&log) {
            group.complete_to = u64::from_be_bytes(to);
        }
    }
    for (key, value) in rows(store, HOME_ROWS)? {
        let read = of_key(&key).and_then(|(log, _)| Some((log, value.as_slice().try_into().ok()?)));
        let (log, home) = read.ok_or_else(|| corrupt(&key))?;
        if let Some(group) = groups.get_mut(&log) {
            group.home = Some(Did(home));
        }
    }
    for (key, _) in rows(store, REMOVED_ROWS)? {
        if let Some(group) = of_key(&key).and_then(|(log, _)| groups.get_mut(&log)) {
            group.is_removed = true;
        }
    }
    for (log, group) in &mut groups {
        // One group at a time, because together they may be large.
        let histories = store.rows(&super::rows::key(HISTORY_ROWS, log, &[]));
        for (key, value) in histories.map_err(unreadable)? {
            group.histories = from_slice(&value).map_err(|_| corrupt(&key))?;
            rules.set_removals(*log, group.histories.merged.removals());
        }
        group.keyring = Keyring::load(store, log, did, secret)?;
    }
    Ok(groups)
}

/// Decodes a stored group. Its roster was verified on arrival, so it is checked as of its issue
/// time here.
fn group(
    network: NetworkId,
    key: &[u8],
    value: &[u8],
    rules: &mut GroupRules,
) -> Option<(LogId, Group)> {
    let (log, _) = of_key(key)?;
    let row: GroupRow = from_slice(value).ok()?;
    let mut group = Group::new(row);
    if let Some(bytes) = &group.row.roster {
        let roster: Roster = from_slice(bytes).ok()?;
        let now_ms = roster.life().issued_ms;
        let roster = Verified::verify(roster, &VerifyContext { network, now_ms }).ok()?;
        if rules.set_roster(roster.clone()).ok()? != log {
            return None;
        }
        group.roster = Some(roster);
    }
    Some((log, group))
}

fn rows(store: &mut AnyLogs, kind: u8) -> Result<Vec<Row>, OpenError> {
    store.rows(&[kind]).map_err(unreadable)
}

pub(super) fn unreadable(error: impl std::fmt::Display) -> OpenError {
    OpenError::Store {
        cause: error.to_string(),
    }
}

pub(super) fn corrupt(key: &[u8]) -> OpenError {
    OpenError::Corrupt {
        key: hex::encode(key),
    }
}
