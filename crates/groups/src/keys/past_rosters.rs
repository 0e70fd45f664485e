//! Recovers the keys of epochs that began and ended while a member was offline.
//!
//! A roster carries only the key of its own epoch. Every node therefore keeps the last roster that
//! it saw of each past epoch, and sends it to the members that it lists. Each member finds its own
//! wrapped key there, and a host learns nothing new. An account that was not in the group then is
//! not on that roster, and gets nothing, unless it was invited with the earlier posts.
//!
//! A node walks through the epochs that it lacks, newest first, until it has them all or the host's
//! next older roster does not list it. [`key_search`](super::search) finds the other keys.
//!
//! Invariant: readers stop waiting for a walk only once it has ended.
//!
//! A key is stored as it appears in its roster, sealed to the account. Each start unwraps it again,
//! without reading any post.

use overlane_core::Backoff;
use overlane_core::Did;
use overlane_core::group::{GroupError, GroupId, Roster};
use overlane_core::identity::{Verified, VerifyContext};
use overlane_core::ordered::OrderedMap;
use overlane_core::wire::cbor::{from_slice, record, to_vec};
use overlane_logs::{Access, LogId, LogStore, LogsError};

use super::search::NO_EPOCH;
use crate::rows::{EARLIER_ROWS, FLOOR_ROWS, key};
use crate::state::Group;
use crate::wire::WireMessage;
use crate::{Effect, GroupEvent, Groups, GroupsError, KEYS_MAX, Now, PAUSE_MS};

/// Retries of a request that nobody could serve; at most about 18 hours apart.
pub(super) const RETRY_MISSED: Backoff = Backoff::new(PAUSE_MS, PAUSE_MS << 16);

/// The maximum number of past rosters that a node keeps per group. The oldest is evicted first.
/// `earlier_rosters_let_go` counts those.
pub const EARLIER_MAX: usize = 1_024;

/// The byte limit of those rosters.
pub const EARLIER_MAX_BYTES: usize = 16 * 1024 * 1024;

/// That limit at a member that does not host the group, and may have a small disk.
const MEMBER_EARLIER_MAX_BYTES: usize = 1024 * 1024;

/// The index of past rosters, by epoch.
#[derive(Debug, Default)]
pub(super) struct EarlierRosters {
    kept: OrderedMap<u64, RosterInfo>,
    bytes: usize,
}

/// The metadata of a past roster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RosterInfo {
    pub(super) revision: u64,
    pub(super) bytes: usize,
    /// Whether it is known to be the last of its epoch. If not, another host may have a later one.
    pub(super) last: bool,
}

/// The progress of fetching past rosters from one host.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct RosterFetch {
    /// The epoch of the unanswered request.
    asked: Option<u64>,
    /// Every missing epoch from this one upwards has been requested.
    below: Option<u64>,
    /// How often the host lacked a requested roster during the current epoch.
    missed: u32,
    /// When to retry after that, on the monotonic clock.
    due_ms: u64,
}

record! {
    /// A row: `[last, roster]`.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub(super) struct EarlierRow {
        pub(super) last: bool,
        pub(super) roster: Vec<u8>,
    }
}

impl EarlierRosters {
    /// Inserts a roster, replacing an older one of its epoch. Returns the evicted epochs, which may
    /// include its own, or `None` if the stored roster is at least as new.
    pub(super) fn put(&mut self, epoch: u64, new: RosterInfo) -> Option<Vec<u64>> {
        self.put_within(epoch, new, EARLIER_MAX_BYTES)
    }

    fn put_within(&mut self, epoch: u64, new: RosterInfo, max_bytes: usize) -> Option<Vec<u64>> {
        match self.kept.get(&epoch) {
            Some(old) if old.revision > new.revision => return None,
            Some(old) if old.revision == new.revision && (old.last || !new.last) => return None,
            _ => {}
        }
        self.take(epoch);
        self.bytes += new.bytes;
        self.kept.insert(epoch, new);
        let mut gone = Vec::new();
        while self.kept.len() > EARLIER_MAX || self.bytes > max_bytes {
            let Some(oldest) = self.kept.first_key_value().map(|(epoch, _)| *epoch) else {
                break;
            };
            self.take(oldest);
            gone.push(oldest);
        }
        Some(gone)
    }

    fn take(&mut self, epoch: u64) {
        if let Some(old) = self.kept.remove(&epoch) {
            self.bytes = self.bytes.saturating_sub(old.bytes);
        }
    }

    fn is_sure(&self, epoch: u64) -> bool {
        self.kept.get(&epoch).is_some_and(|it| it.last)
    }

    /// The newest epoch with a stored roster, at or below this one.
    fn at_or_below(&self, epoch: u64) -> Option<u64> {
        let mut below = self.kept.range(..=epoch);
        below.next_back().map(|(epoch, _)| *epoch)
    }

    pub(crate) fn epochs(&self) -> impl Iterator<Item = u64> {
        self.kept.keys().copied()
    }
}

impl RosterFetch {
    /// Whether a request is unanswered.
    pub(crate) fn is_running(&self) -> bool {
        self.asked.is_some()
    }

    /// The host lacks the requested roster. It may get it later, so the request is retried with
    /// backoff.
    fn missed(&mut self, now: Now) {
        let pause_ms = RETRY_MISSED.next_ms(&mut self.missed);
        self.due_ms = now.steady_ms.saturating_add(pause_ms);
    }
}

impl Group {
    /// The newest past epoch below `below` whose roster this node needs.
    fn lacks(&self, own: &Did, below: u64) -> Option<u64> {
        let current = self.roster.as_ref()?.subject().epoch();
        let keeps = self.is_host(own);
        if !keeps && !self.has(own) {
            return None;
        }
        let lacks = |epoch: &u64| match keeps {
            true => !self.keyring.earlier.is_sure(*epoch),
            false => !self.keyring.keys.contains_key(epoch),
        };
        let most = if keeps { EARLIER_MAX } else { KEYS_MAX };
        (1..current.min(below)).rev().take(most).find(lacks)
    }

    /// Whether a walk may still bring this epoch's key.
    pub(crate) fn awaits_key(&self, own: &Did, epoch: u64) -> bool {
        let current = self.roster.as_ref().map(|it| it.subject().epoch());
        let over = current.is_some_and(|current| epoch < current);
        // A host with the epoch's last roster has already looked there. Without another host,
        // nobody can be asked.
        let asks = self.hosts().iter().any(|host| host != own)
            && !(self.is_host(own) && self.keyring.earlier.is_sure(epoch));
        asks && over
            && epoch > self.keyring.floor
            && self.has(own)
            && !self.keyring.keys.contains_key(&epoch)
    }
}

impl Groups {
    /// Stores the previous roster if its epoch has ended.
    pub(crate) fn store_previous_roster(&mut self, log: LogId, before: &Verified<Roster>) {
        let Some(now) = self.groups.get(&log).and_then(|it| it.roster.as_ref()) else {
            return;
        };
        if before.subject().epoch() >= now.subject().epoch() {
            return;
        }
        // Revisions are consecutive, so the one just before an epoch's first is the last of the
        // previous epoch.
        let last = before.subject().revision().checked_add(1) == Some(now.subject().revision());
        self.store_earlier(log, before, last);
        if let Some(group) = self.groups.get_mut(&log) {
            for sync in group.syncs.values_mut() {
                sync.asking = RosterFetch::default();
            }
        }
    }

    /// Stores the roster of a past epoch. Returns whether there was room.
    pub(crate) fn store_earlier(
        &mut self,
        log: LogId,
        roster: &Verified<Roster>,
        last: bool,
    ) -> bool {
        let own = self.did;
        let Some(group) = self.groups.get_mut(&log) else {
            return true;
        };
        let max_bytes = match group.is_host(&own) {
            true => EARLIER_MAX_BYTES,
            false if roster.subject().has(&own) => MEMBER_EARLIER_MAX_BYTES,
            false => return true,
        };
        let epoch = roster.subject().epoch();
        let row = EarlierRow {
            last,
            roster: roster.to_bytes(),
        };
        let kept = RosterInfo {
            revision: roster.subject().revision(),
            bytes: row.roster.len(),
            last,
        };
        let Some(gone) = group.keyring.earlier.put_within(epoch, kept, max_bytes) else {
            return true;
        };
        self.logs
            .put_row(earlier_row(&log, epoch), Some(to_vec(&row)));
        for gone in &gone {
            self.counters.earlier_let_go += 1;
            self.logs.put_row(earlier_row(&log, *gone), None);
        }
        !gone.contains(&epoch)
    }

    /// Requests missing rosters from a greeted host, unless it was asked recently.
    pub(crate) fn ask_for_earlier(&mut self, log: LogId, host: Did, now: Now) {
        if let Some(group) = self.groups.get_mut(&log) {
            group.keyring.search.note_reachable(host, now);
        }
        let Some(sync) = self.sync(&log, &host) else {
            return;
        };
        if sync.asking.missed > 0 && sync.asking.due_ms <= now.steady_ms {
            sync.asking.below = None;
        }
        self.ask_next_earlier(log, host, now);
    }

    /// Returns whether there was a roster left to ask for.
    pub(crate) fn ask_next_earlier(&mut self, log: LogId, host: Did, now: Now) -> bool {
        let own = self.did;
        let Some(group) = self.groups.get_mut(&log) else {
            return false;
        };
        let Some(asking) = group.syncs.get(&host).map(|sync| sync.asking) else {
            return false;
        };
        let lacks = group.lacks(&own, asking.below.unwrap_or(u64::MAX));
        let lacks = lacks.filter(|_| group.is_host(&host));
        if let Some(sync) = group.syncs.get_mut(&host) {
            sync.asking.asked = lacks;
        }
        let Some(epoch) = lacks else {
            return false;
        };
        if asking.asked != lacks {
            group
                .keyring
                .search
                .pause_to(now.steady_ms.saturating_add(PAUSE_MS));
        }
        self.counters.earlier_asked += 1;
        self.send(host, &ask_earlier(log, epoch));
        true
    }

    /// Answers a member's or host's request for a past roster.
    pub(crate) fn serve_earlier(&mut self, from: Did, log: LogId, epoch: u64, revision: u64) {
        let access = self.access(&log, &from);
        if access == Access::None {
            return self.reject_stranger(from, log);
        }
        if access != Access::Holder
            && self
                .groups
                .get(&log)
                .is_some_and(|group| group.is_host(&self.did))
        {
            self.serve_keys(from, log, epoch);
        }
        let found = self.groups.get(&log);
        let found = found.and_then(|it| it.keyring.earlier.at_or_below(epoch));
        let bytes = match found.map(|epoch| self.read_earlier(&log, epoch)) {
            Some(Err(_)) => return,
            Some(Ok(row)) => row.map(|it| it.roster),
            None => None,
        };
        // A past roster is shown only to hosts and to the accounts that it lists.
        let shown = |it: Roster| {
            let it = it.subject();
            it.revision() >= revision && (access == Access::Holder || it.has(&from))
        };
        let bytes = bytes.filter(|bytes| from_slice(bytes).is_ok_and(shown));
        match bytes {
            Some(bytes) => {
                self.counters.earlier_given += 1;
                self.send(from, &WireMessage::Earlier(&bytes));
            }
            None => {
                self.send_periods(from, log);
                self.send(from, &WireMessage::NoEarlier { log, epoch });
            }
        }
    }

    fn read_earlier(&mut self, log: &LogId, epoch: u64) -> Result<Option<EarlierRow>, GroupsError> {
        let rows = self.logs.store().rows(&earlier_row(log, epoch));
        let rows = self.check(rows.map_err(LogsError::Store))?;
        let first = rows.into_iter().next();
        Ok(first.and_then(|(_, row)| from_slice(&row).ok()))
    }

    /// Handles a past roster that a walk or a search has asked for.
    pub(crate) fn handle_earlier(&mut self, from: Did, bytes: &[u8], now: Now) {
        match self.try_earlier(from, bytes, now) {
            Ok(()) => self.counters.earlier += 1,
            Err(_) => self.counters.rosters_refused += 1,
        }
    }

    fn try_earlier(&mut self, from: Did, bytes: &[u8], now: Now) -> Result<(), GroupsError> {
        let own = self.did;
        // The cheap checks come before the signature check.
        let claimed: Roster = from_slice(bytes).map_err(GroupError::from)?;
        let (group, epoch) = (claimed.group(), claimed.subject().epoch());
        let log = LogId::group(group);
        let known = self.groups.get(&log);
        let known = known.ok_or(GroupsError::NotKnown { group })?;
        let (owner, keeps) = (known.row.owner, known.is_host(&own));
        let is_past = known
            .roster
            .as_ref()
            .is_some_and(|current| epoch < current.subject().epoch());
        let asked = known.syncs.get(&from).and_then(|sync| sync.asking.asked);
        let asked = asked.filter(|asked| epoch <= *asked);
        if !is_past || asked.is_none() && !known.keyring.search.has_asked(&from) {
            let (current, found) = (known.revision(), claimed.subject().revision());
            return Err(GroupError::OldRevision { current, found }.into());
        }
        let had_key = known.keyring.keys.contains_key(&epoch);
        // Its expiry does not matter: it only yields the key for posts of its own epoch.
        let context = VerifyContext {
            network: self.network,
            now_ms: claimed.life().issued_ms,
        };
        let roster = Roster::read(bytes, &context)?;
        self.take_key(log, &roster);
        let has_room = self.store_earlier(log, &roster, from == owner);
        self.held.push(Effect::Event(GroupEvent::Keys { group }));
        let Some(known) = self.groups.get_mut(&log) else {
            return Ok(());
        };
        if !had_key && known.keyring.keys.contains_key(&epoch) {
            known.keyring.search.note_helper(from, now);
        }
        let Some((asked, sync)) = asked.zip(known.syncs.get_mut(&from)) else {
            return Ok(());
        };
        sync.asking.below = Some(epoch);
        if epoch < asked {
            sync.asking.missed(now);
        }
        if keeps && !has_room {
            self.denied_earlier(log, from, now);
        } else if !self.ask_next_earlier(log, from, now) {
            self.end_walk(log, now);
        }
        Ok(())
    }

    /// The node has no roster of this epoch or an earlier one for this node.
    pub(crate) fn handle_no_earlier(&mut self, from: Did, log: LogId, epoch: u64, now: Now) {
        if epoch == NO_EPOCH {
            self.key_request_answered(from, log, now);
        } else if self.sync(&log, &from).and_then(|sync| sync.asking.asked) == Some(epoch) {
            self.denied_earlier(log, from, now);
            let group = GroupId(log.0);
            self.held.push(Effect::Event(GroupEvent::Keys { group }));
        }
    }

    /// Stops requesting past rosters from this host until the next retry.
    fn denied_earlier(&mut self, log: LogId, host: Did, now: Now) {
        if let Some(sync) = self.sync(&log, &host) {
            (sync.asking.asked, sync.asking.below) = (None, Some(0));
            sync.asking.missed(now);
        }
        self.end_walk(log, now);
    }

    /// A host was asked for every past epoch that it may have a roster of.
    fn end_walk(&mut self, log: LogId, now: Now) {
        let Some(group) = self.groups.get_mut(&log) else {
            return;
        };
        group.keyring.search.pause_to(now.steady_ms);
        let current = group
            .roster
            .as_ref()
            .map_or(0, |roster| roster.subject().epoch());
        self.raise_floor(log, current.saturating_sub(1));
    }

    /// Stops waiting for a walk to bring the keys of this epoch and earlier ones.
    pub(super) fn raise_floor(&mut self, log: LogId, epoch: u64) {
        let group = self.groups.get_mut(&log);
        let Some(group) = group.filter(|it| it.keyring.floor < epoch) else {
            return;
        };
        group.keyring.floor = epoch;
        let row = key(FLOOR_ROWS, &log, &[]);
        self.logs.put_row(row, Some(epoch.to_be_bytes().to_vec()));
    }
}

/// Any revision will do, since a roster goes only to the accounts that it lists.
pub(super) fn ask_earlier(log: LogId, epoch: u64) -> WireMessage<'static> {
    WireMessage::AskEarlier {
        log,
        epoch,
        revision: 0,
    }
}

pub(super) fn earlier_row(log: &LogId, epoch: u64) -> Vec<u8> {
    key(EARLIER_ROWS, log, &epoch.to_be_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept(revision: u64, bytes: usize) -> RosterInfo {
        let last = false;
        RosterInfo {
            revision,
            bytes,
            last,
        }
    }

    /// With many small rosters or a few large ones, the oldest epochs are evicted.
    #[test]
    fn law_past_rosters_are_bounded() {
        for (bytes, most) in [(1, EARLIER_MAX), (30_000, EARLIER_MAX_BYTES / 30_000)] {
            let mut earlier = EarlierRosters::default();
            for epoch in 1..=most as u64 {
                assert_eq!(earlier.put(epoch, kept(epoch, bytes)), Some(vec![]));
            }
            let next = most as u64 + 1;
            assert_eq!(earlier.put(next, kept(next, bytes)), Some(vec![1]));
            // A roster older than all others evicts only itself.
            assert_eq!(earlier.put(1, kept(1, bytes)), Some(vec![1]));
            assert_eq!(earlier.epochs().next(), Some(2));
            assert_eq!(earlier.bytes, most * bytes);
        }
    }

    #[test]
    fn law_the_later_roster_of_an_epoch_stays() {
        let mut earlier = EarlierRosters::default();
        assert_eq!(earlier.put(3, kept(5, 10)), Some(vec![]));
        assert_eq!(earlier.put(3, kept(4, 10)), None);
        assert_eq!(earlier.put(3, kept(5, 10)), None, "nothing new");
        let last = RosterInfo {
            last: true,
            ..kept(6, 20)
        };
        assert_eq!(earlier.put(3, last), Some(vec![]));
        assert_eq!(
            earlier.put(3, kept(6, 20)),
            None,
            "it is known to be the last"
        );
        assert!(earlier.is_sure(3));
        assert_eq!((earlier.bytes, earlier.at_or_below(9)), (20, Some(3)));
        assert_eq!(earlier.at_or_below(2), None);
    }
}
