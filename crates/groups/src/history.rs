//! The owner's record of admissions and removals, which merges where rosters cannot.
//!
//! An owner that is restored from a backup starts a second branch of rosters. Two rosters do not show
//! whether an account was added on one branch or removed on the other. Two histories do.
//!
//! Invariant: an account is listed only if its latest admission is later than every removal of it
//! that any merged history knows.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use overlane_core::Did;
use overlane_core::group::{
    GROUP_HOSTS_MAX, GROUP_MEMBERS_MAX, Roster, RosterSubject, TABLE_WRITERS_MAX,
};
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::wire::bounds::DATA_MAX_BYTES;
use overlane_core::wire::cbor::{CborError, Decode, Encode, Reader, Writer};

/// The most accounts in a history. Above it, the oldest removals are folded into the floor.
pub const HISTORY_ACCOUNTS_MAX: usize = 512;

/// The most rosters that a history names. Lower revisions count as merged.
pub const HISTORY_ROSTERS_MAX: usize = 128;

const VERSION: u64 = 1;

/// The size of a group key as an owner wraps it: an ephemeral public key, the group key and a tag.
const WRAPPED_KEY_BYTES: usize = 32 + 32 + 16;

const _: () = assert!(GROUP_MEMBERS_MAX + GROUP_HOSTS_MAX < HISTORY_ACCOUNTS_MAX);
const _: () = assert!(
    HISTORY_ACCOUNTS_MAX * 49
        + HISTORY_ROSTERS_MAX * 19
        + GROUP_MEMBERS_MAX * (24 + WRAPPED_KEY_BYTES)
        + TABLE_WRITERS_MAX * 21
        + 3 * 1_024
        < DATA_MAX_BYTES,
    "a signed roster and a signed history fit one message"
);

/// What an account does in a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Member,
    Host,
}

/// When an account was last removed, and when it got each role since. Zero means never.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Standing {
    removed_ms: u64,
    member_ms: u64,
    host_ms: u64,
}

/// A roster's revision, and the start of its hash.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct RosterId(u64, [u8; 8]);

/// `[1, revision, epoch, floor_ms, [[account, removed_ms, member_ms, host_ms], …], [[revision, hash], …]]`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[doc(hidden)]
pub struct History {
    /// The highest revision on any branch.
    pub(super) revision: u64,
    /// The highest epoch on any branch.
    pub(super) epoch: u64,
    /// An account without an entry was not in the group at this time.
    floor_ms: u64,
    accounts: OrderedMap<Did, Standing>,
    /// The latest rosters whose changes it includes.
    rosters: OrderedSet<RosterId>,
}

impl Standing {
    fn removed(removed_ms: u64) -> Self {
        Self {
            removed_ms,
            ..Self::default()
        }
    }

    fn admitted(role: Role, at_ms: u64) -> Self {
        let (member_ms, host_ms) = match role {
            Role::Member => (at_ms, 0),
            Role::Host => (0, at_ms),
        };
        Self {
            removed_ms: 0,
            member_ms,
            host_ms,
        }
    }

    fn since_ms(self, role: Role) -> u64 {
        match role {
            Role::Member => self.member_ms,
            Role::Host => self.host_ms,
        }
    }

    fn admitted_ms(self) -> u64 {
        self.member_ms.max(self.host_ms)
    }

    fn is_listed(self) -> bool {
        self.admitted_ms() > 0
    }

    /// The later of each change. A removal wins a tie.
    fn join(self, other: Self) -> Self {
        let removed_ms = self.removed_ms.max(other.removed_ms);
        let since = |at_ms: u64| if at_ms > removed_ms { at_ms } else { 0 };
        Self {
            removed_ms,
            member_ms: since(self.member_ms.max(other.member_ms)),
            host_ms: since(self.host_ms.max(other.host_ms)),
        }
    }

    /// The standing of an account that was not in the group at `floor_ms`.
    fn absent_at(self, floor_ms: u64) -> Self {
        match self.is_listed() && self.admitted_ms() <= floor_ms {
            true => Self::removed(floor_ms),
            false => self,
        }
    }
}

impl RosterId {
    fn of(roster: &Roster) -> Self {
        let hash = blake3::hash(&roster.to_bytes());
        let hash = hash.as_bytes().first_chunk().copied().unwrap_or_default();
        Self(roster.subject().revision(), hash)
    }
}

impl History {
    pub(super) fn has(&self, account: &Did, role: Role) -> bool {
        let standing = self.accounts.get(account);
        standing.is_some_and(|it| it.since_ms(role) > 0)
    }

    pub(super) fn lists(&self, account: &Did) -> bool {
        self.accounts.get(account).is_some_and(|it| it.is_listed())
    }

    /// Since when a member has been one without a break.
    pub(super) fn member_since_ms(&self, account: &Did) -> Option<u64> {
        Some(self.accounts.get(account)?.member_ms).filter(|since_ms| *since_ms > 0)
    }

    /// Since when a host has been one without a break, or zero if that is unknown.
    pub(super) fn host_since_ms(&self, account: &Did) -> u64 {
        self.accounts
            .get(account)
            .map_or(0, |standing| standing.host_ms)
    }

    /// When an account was last removed, or zero.
    pub(super) fn removed_ms(&self, account: &Did) -> u64 {
        self.accounts
            .get(account)
            .map_or(0, |standing| standing.removed_ms)
    }

    /// The accounts with this role, ascending.
    pub(super) fn accounts(&self, role: Role) -> impl Iterator<Item = Did> {
        let accounts = self.accounts.keys().copied();
        accounts.filter(move |it| self.has(it, role))
    }

    /// When each account that is no member now was last removed.
    pub(super) fn removals(&self) -> BTreeMap<Did, u64> {
        let accounts = self.accounts.iter();
        let removed =
            accounts.filter(|(_, standing)| standing.removed_ms > 0 && standing.member_ms == 0);
        removed
            .map(|(account, standing)| (*account, standing.removed_ms))
            .collect()
    }

    /// Whether the roster gives this role to an account that has lost it.
    pub(super) fn forbids(&self, roster: &RosterSubject, role: Role) -> bool {
        let was_removed = |it: &Standing| it.removed_ms > 0 && it.since_ms(role) == 0;
        roles(roster).any(|(account, listed)| {
            listed == role && self.accounts.get(&account).is_some_and(was_removed)
        })
    }

    /// Whether it includes the changes of this roster.
    pub(super) fn knows(&self, roster: &Roster) -> bool {
        self.knows_id(RosterId::of(roster))
    }

    /// Whether two of its latest rosters have the same revision.
    pub(super) fn has_branched(&self) -> bool {
        let mut pairs = self.rosters.iter().zip(self.rosters.iter().skip(1));
        pairs.any(|(one, next)| one.0 == next.0)
    }

    fn knows_id(&self, id: RosterId) -> bool {
        let is_full = self.rosters.len() >= HISTORY_ROSTERS_MAX;
        let is_older = |first: &RosterId| id.0 < first.0 || is_full && id < *first;
        self.rosters.contains(&id) || self.rosters.first().is_some_and(is_older)
    }

    /// Whether it includes every change that `other` does.
    pub(super) fn covers(&self, other: &Self) -> bool {
        let includes = |account: &Did| {
            let merged = self.merged_standing(other, account);
            match self.accounts.get(account) {
                Some(own) => merged == *own,
                None => !merged.is_listed() && merged.removed_ms <= self.floor_ms,
            }
        };
        self.revision >= other.revision
            && self.epoch >= other.epoch
            && self.floor_ms >= other.floor_ms
            && other.rosters.iter().all(|it| self.knows_id(*it))
            && self.accounts.keys().all(includes)
            && other.accounts.keys().all(includes)
    }

    pub(super) fn admit(&mut self, account: Did, role: Role, now_ms: u64) {
        self.set(account, Standing::admitted(role, self.next_ms(now_ms)));
    }

    pub(super) fn remove(&mut self, account: Did, now_ms: u64) {
        self.set(account, Standing::removed(self.next_ms(now_ms)));
    }

    /// Records a roster that was made from this history.
    pub(super) fn record(&mut self, roster: &Roster) {
        self.revision = self.revision.max(roster.subject().revision());
        self.epoch = self.epoch.max(roster.subject().epoch());
        self.rosters.insert(RosterId::of(roster));
        self.prune();
    }

    /// Adds the changes of `other`.
    pub(super) fn merge(&mut self, other: &Self) {
        if self.covers(other) {
            return;
        }
        let accounts = self.accounts.keys().chain(other.accounts.keys());
        self.accounts = accounts
            .map(|it| (*it, self.merged_standing(other, it)))
            .collect();
        self.revision = self.revision.max(other.revision);
        self.epoch = self.epoch.max(other.epoch);
        self.floor_ms = self.floor_ms.max(other.floor_ms);
        self.rosters.extend(&other.rosters);
        self.prune();
    }

    /// Adds the changes of a roster that came without its history, which was lost or never stored. An account
    /// that was admitted before the roster's date and is missing there counts as removed. A roster
    /// alone does not show that an account was invited again, so it undoes no removal.
    pub(super) fn infer(&mut self, roster: &Roster) {
        if self.knows(roster) {
            return;
        }
        let mut other = Self {
            floor_ms: roster.life().issued_ms,
            ..Self::default()
        };
        for (account, role) in roles(roster.subject()) {
            let standing = match self.accounts.get(&account) {
                Some(own) if !own.is_listed() || own.since_ms(role) > 0 => *own,
                _ => Standing::admitted(role, other.floor_ms),
            };
            other.set(account, standing);
        }
        other.record(roster);
        self.merge(&other);
    }

    /// Adds the removals of `merged`, which covers this history, and none of its admissions.
    pub(super) fn merge_removals(&mut self, merged: &Self) {
        let removed = merged.accounts.iter().filter(|it| !it.1.is_listed());
        self.accounts.extend(removed);
        (self.revision, self.epoch) = (merged.revision, merged.epoch);
        self.prune();
    }

    /// Removes the latest admissions that a merge has brought above a roster's limits.
    pub(super) fn fit(&mut self, owner: Did, now_ms: u64) {
        for (role, most) in [
            (Role::Member, GROUP_MEMBERS_MAX),
            (Role::Host, GROUP_HOSTS_MAX),
        ] {
            let mut listed: Vec<_> = self.accounts(role).collect();
            listed.sort_by_key(|it| {
                let since_ms = self.accounts.get(it).map(|it| it.since_ms(role));
                (*it != owner, since_ms)
            });
            for account in listed.into_iter().skip(most) {
                tracing::warn!(%account, "the merged group is full; removing its latest account");
                self.remove(account, now_ms);
            }
        }
    }

    fn set(&mut self, account: Did, change: Standing) {
        let standing = self.accounts.entry(account).or_default();
        *standing = standing.join(change);
    }

    fn merged_standing(&self, other: &Self, account: &Did) -> Standing {
        match (self.accounts.get(account), other.accounts.get(account)) {
            (Some(own), Some(theirs)) => own.join(*theirs),
            (Some(own), None) => own.absent_at(other.floor_ms),
            (None, Some(theirs)) => theirs.absent_at(self.floor_ms),
            (None, None) => Standing::default(),
        }
    }

    /// A time after every known change, even if the clock was set back.
    fn next_ms(&self, now_ms: u64) -> u64 {
        let changes = self.accounts.values();
        let changes = changes.map(|it| it.removed_ms.max(it.admitted_ms()));
        now_ms.max(changes.fold(self.floor_ms, u64::max).saturating_add(1))
    }

    fn prune(&mut self) {
        while self.rosters.len() > HISTORY_ROSTERS_MAX {
            self.rosters.pop_first();
        }
        while self.accounts.len() > HISTORY_ACCOUNTS_MAX
            && let Some((removed_ms, account)) = (self.accounts.iter())
                .filter(|it| !it.1.is_listed())
                .map(|(account, it)| (it.removed_ms, *account))
                .min()
        {
            self.accounts.remove(&account);
            self.floor_ms = self.floor_ms.max(removed_ms);
        }
    }
}

/// Every account of a roster, once for each of its roles.
pub(super) fn roles(roster: &RosterSubject) -> impl Iterator<Item = (Did, Role)> {
    let members = roster.members().iter().map(|it| (it.member, Role::Member));
    members.chain(roster.hosts().iter().map(|it| (*it, Role::Host)))
}

impl Encode for History {
    fn encode(&self, writer: &mut Writer) {
        writer.array(6).uint(VERSION).uint(self.revision);
        writer.uint(self.epoch).uint(self.floor_ms);
        writer.array(self.accounts.len());
        for (account, it) in &self.accounts {
            writer.array(4).value(account).uint(it.removed_ms);
            writer.uint(it.member_ms).uint(it.host_ms);
        }
        writer.array(self.rosters.len());
        for RosterId(revision, hash) in &self.rosters {
            writer.array(2).uint(*revision).bytes(hash);
        }
    }
}

impl<'a> Decode<'a> for History {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        reader.expect_array(6)?;
        if reader.uint()? != VERSION {
            return Err(Reader::invalid(at, "group history: version"));
        }
        let (revision, epoch, floor_ms) = (reader.uint()?, reader.uint()?, reader.uint()?);
        let accounts: Vec<AccountEntry> = reader.list(HISTORY_ACCOUNTS_MAX)?;
        let rosters: Vec<RosterId> = reader.list(HISTORY_ROSTERS_MAX)?;
        let is_canonical = accounts.is_sorted_by(|one, next| one.0 < next.0)
            && rosters.is_sorted_by(|one, next| one < next)
            && accounts.iter().all(|it| it.1.join(it.1) == it.1);
        if !is_canonical {
            return Err(Reader::invalid(at, "group history: not canonical"));
        }
        Ok(Self {
            revision,
            epoch,
            floor_ms,
            accounts: accounts.into_iter().map(|it| (it.0, it.1)).collect(),
            rosters: rosters.into_iter().collect(),
        })
    }
}

struct AccountEntry(Did, Standing);

impl<'a> Decode<'a> for AccountEntry {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.expect_array(4)?;
        let account = reader.value()?;
        let standing = Standing {
            removed_ms: reader.uint()?,
            member_ms: reader.uint()?,
            host_ms: reader.uint()?,
        };
        Ok(Self(account, standing))
    }
}

impl<'a> Decode<'a> for RosterId {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.expect_array(2)?;
        Ok(Self(reader.uint()?, reader.byte_array()?))
    }
}
