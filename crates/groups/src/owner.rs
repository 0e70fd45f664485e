//! The owner's side of a group: changes its history, merges other branches, and signs rosters.
//!
//! Invariant: a new roster outranks every known one, and keeps a key only if every account that may
//! have that key is still a member. An account that returns never gets a key that was in use during its absence,
//! and a newcomer gets one that was in use only if it is invited with the earlier posts.

use std::collections::BTreeSet;

use overlane_core::Did;
use overlane_core::group::{
    GroupError, GroupId, GroupKey, GroupKind, HistorySubject, Membership, ROSTER_TTL_MAX_MS,
    Roster, RosterSubject, SignedHistory,
};
use overlane_core::identity::{AccountKey, Life, Verified, VerifyContext};
use overlane_core::seal::SealingKey;
use overlane_core::wire::cbor::to_vec;
use overlane_logs::LogId;

use super::exchange::Histories;
use super::history::{History, Role, roles};
use super::state::Group;
use super::wire::WireMessage;
use super::{Groups, GroupsError};
use crate::Now;

/// Why a roster is signed, as far as that bears on its key.
#[derive(Debug, Clone, Copy)]
pub(super) enum Occasion<'a> {
    /// Any change for which the history alone shows whether the key may stay.
    Change,
    /// It admits members that must not read the earlier posts.
    Newcomers,
    /// It creates a group of this kind, or makes these accounts writers.
    Grant(GroupKind, &'a [Did]),
    /// It merges this roster of another branch.
    Merge(&'a Verified<Roster>),
}

impl<'a> Occasion<'a> {
    fn merged(self) -> Option<&'a Verified<Roster>> {
        match self {
            Self::Merge(other) => Some(other),
            Self::Change | Self::Newcomers | Self::Grant(..) => None,
        }
    }
}

impl Groups {
    /// Keeps these accounts out of the groups that this node owns, and refuses posts to groups that only they host.
    /// It replaces the previous set.
    pub fn exclude(&mut self, accounts: BTreeSet<Did>, now: Now) {
        self.note(now);
        self.excluded = accounts;
        self.excluded.remove(&self.did);
        for log in self.owned(|it| self.lists_excluded(it)) {
            self.renew(log, now);
        }
    }

    /// Offers the public key of a message's sender. A restored owner lacks the keys of the members
    /// that it invited after the backup.
    pub fn learn_key(&mut self, account: &AccountKey, did: Did, now: Now) {
        for log in self.owned(|it| it.has(&did) && !it.members.contains_key(&did)) {
            if let Some(key) = SealingKey::of_account(account) {
                self.set_member_key(log, did, key, now);
            }
        }
    }

    /// Stores a listed member's sealing key, and gives it the group key if the roster does not.
    pub(super) fn set_member_key(&mut self, log: LogId, member: Did, key: SealingKey, now: Now) {
        let Some(group) = self.groups.get_mut(&log) else {
            return;
        };
        group.members.insert(member, key);
        let lacks_key = group.lacks_key(&member);
        self.store_group(log);
        if lacks_key {
            self.renew(log, now);
            self.send_roster(member, log);
        }
    }

    /// Greets the members whose keys the owner lacks. Any reply carries the key.
    pub(super) fn ask_for_keys(&mut self, log: LogId, only: Option<Did>) {
        let own = self.did;
        let Some(group) = self.groups.get(&log).filter(|it| it.row.owner == own) else {
            return;
        };
        let members = group.roster.iter().flat_map(|it| it.subject().members());
        let unknown = members.map(|it| it.member).filter(|it| {
            *it != own && !group.members.contains_key(it) && only.is_none_or(|only| only == *it)
        });
        for member in unknown.collect::<Vec<_>>() {
            self.ask_for_roster(log, member);
        }
    }

    /// A member says that it follows another host. If the owner has lost that host's admission, and takes none from the
    /// host itself, the two would otherwise never compare their rosters.
    pub(super) fn check_other_host(&mut self, log: LogId, member: Did) {
        let is_unsure = self.groups.get(&log).is_some_and(|group| {
            group.row.owner == self.did
                && group.has(&member)
                && !group.compared.contains(&member)
                && (self.restored_ms(&log).is_some() || group.hosts().len() == 1)
        });
        if is_unsure {
            self.ask_for_roster(log, member);
        }
    }

    /// A node that is not listed has shown a lost roster. The members on it may still follow that node, and would never
    /// greet the owner, so those that are listed here too are asked for their rosters.
    fn ask_members_of(&mut self, log: LogId, lost: &Roster) {
        for Membership { member, .. } in lost.subject().members() {
            let is_unsure = |group: &Group| group.has(member) && !group.compared.contains(member);
            if *member != self.did && self.groups.get(&log).is_some_and(is_unsure) {
                self.ask_for_roster(log, *member);
            }
        }
    }

    fn ask_for_roster(&mut self, log: LogId, member: Did) {
        let greet = WireMessage::Greet {
            log,
            revision: 0,
            follows: false,
        };
        self.send(member, &greet);
    }

    /// The groups that this node owns and `filter` selects. None after a store failure.
    pub(super) fn owned(&self, filter: impl Fn(&Group) -> bool) -> Vec<LogId> {
        let groups = self.groups.iter().filter(|_| self.failure.is_none());
        let owned = groups.filter(|(_, it)| it.row.owner == self.did && filter(it));
        owned.map(|(log, _)| *log).collect()
    }

    pub(super) fn lists_excluded(&self, group: &Group) -> bool {
        let mut listed = group.roster.iter().flat_map(|it| roles(it.subject()));
        listed.any(|(account, _)| self.excluded.contains(&account))
    }

    /// The history of a group that this node owns. An older release kept none, so it starts from
    /// the roster.
    pub(super) fn own_history(&self, group: GroupId) -> Result<History, GroupsError> {
        let known = self.groups.get(&LogId::group(group));
        let known = known.ok_or(GroupsError::NotKnown { group })?;
        let owner = known.row.owner;
        if owner != self.did {
            return Err(GroupsError::NotOwner { owner });
        }
        let mut history = known.histories.merged.clone();
        history.infer(known.roster.as_ref().ok_or(GroupsError::NoRoster)?);
        Ok(history)
    }

    /// Removes an account from the roster, and begins an epoch without it.
    pub(super) fn remove(
        &mut self,
        group: GroupId,
        account: Did,
        now: Now,
    ) -> Result<(), GroupsError> {
        let (log, mut history) = (LogId::group(group), self.own_history(group)?);
        if account == self.did {
            let members = self.groups.get(&log).map_or(0, Group::others);
            return Err(GroupsError::OwnerStays { members });
        }
        if !history.lists(&account) {
            // Scripts remove an account from the overlay, and then from each group.
            if self.excluded.contains(&account) {
                return Ok(());
            }
            // A roster that the restore lost may have given it the current key.
            let epoch = self.unused_epoch(log);
            history.epoch = epoch
                .ok_or(GroupsError::NotIn { account })?
                .max(history.epoch.saturating_add(1));
        }
        history.remove(account, now.wall_ms);
        self.publish(log, history, Occasion::Change, now)?;
        self.record_change(log, Some(account));
        Ok(())
    }

    /// Signs the roster again, with today's date.
    pub(super) fn renew(&mut self, log: LogId, now: Now) {
        if self.logs.is_full() {
            self.commit(now);
        }
        let group = GroupId(log.0);
        let history = self.own_history(group);
        if let Err(error) = history.and_then(|it| self.publish(log, it, Occasion::Change, now)) {
            tracing::warn!(%group, %error, "cannot renew the group's roster");
        }
    }

    /// Merges a roster that this account signed earlier. Returns whether that took a new roster.
    ///
    /// Only removals count if the sender is not listed: it may be an account that was invited and
    /// removed after the backup, and shows the roster from in between.
    pub(super) fn merge(
        &mut self,
        log: LogId,
        other: &Verified<Roster>,
        theirs: Option<History>,
        is_listed: bool,
        now: Now,
    ) -> Result<bool, GroupsError> {
        let group = GroupId(log.0);
        let before = self.own_history(group)?;
        let mut history = before.clone();
        if let Some(theirs) = &theirs {
            history.merge(theirs);
        }
        history.infer(other);
        history.revision = history.revision.max(other.subject().revision());
        history.epoch = history.epoch.max(other.subject().epoch());
        if !is_listed {
            let merged = std::mem::replace(&mut history, before.clone());
            history.merge_removals(&merged);
            if !before.knows(other) {
                self.ask_members_of(log, other);
            }
        }
        let current = self.groups.get(&log).and_then(|it| it.roster.as_deref());
        let is_outranked = current.is_some_and(|it| {
            *it == **other || it.subject().revision() > other.subject().revision()
        });
        if history == before
            && is_outranked
            && self
                .safe_key(log, &history, Occasion::Merge(other))
                .is_some()
        {
            return Ok(false);
        }
        tracing::info!(%group, "merging a roster that this node had lost");
        self.publish(log, history, Occasion::Merge(other), now)?;
        if let Some(theirs) = theirs.filter(|_| is_listed) {
            self.note_earlier_admissions(log, &theirs);
            if !before.covers(&theirs) {
                self.note_dropped_admissions(log, &theirs);
            }
            self.sign_periods(log)?;
        }
        let current = self.groups.get(&log).and_then(Group::key);
        if current.is_some_and(|it| it.epoch() > other.subject().epoch()) {
            // Its key opens the posts of its branch.
            self.take_key(log, other);
            self.store_earlier(log, other, false);
        }
        self.ask_for_keys(log, None);
        Ok(true)
    }

    /// Signs and installs the roster that follows from `history`.
    pub(super) fn publish(
        &mut self,
        log: LogId,
        mut history: History,
        occasion: Occasion<'_>,
        now: Now,
    ) -> Result<(), GroupsError> {
        let roster = self.groups.get(&log).and_then(|it| it.roster.as_ref());
        let nonce = *roster.ok_or(GroupsError::NoRoster)?.subject().nonce();
        if occasion.merged().is_some() {
            history.fit(self.did, now.wall_ms);
        }
        self.sign_roster(log, nonce, history, occasion, now)
    }

    /// Like [`publish`](Self::publish), also for a group without a roster.
    pub(super) fn sign_roster(
        &mut self,
        log: LogId,
        nonce: [u8; 16],
        mut history: History,
        occasion: Occasion<'_>,
        now: Now,
    ) -> Result<(), GroupsError> {
        let group = GroupId(log.0);
        let own_key = self.secret.as_ref().ok_or(GroupsError::NoSealingKey)?.key();
        for account in &self.excluded {
            if history.lists(account) {
                tracing::info!(%group, %account, "removing an account that left the overlay");
                history.remove(*account, now.wall_ms);
            }
        }
        let key = match self.safe_key(log, &history, occasion) {
            Some(key) => key,
            None => {
                let least = self.unused_epoch(log).unwrap_or_default();
                GroupKey::new(least.max(history.epoch.saturating_add(1)), self.draw())
            }
        };
        let known = self.groups.get_mut(&log);
        let known = known.ok_or(GroupsError::NotKnown { group })?;
        known.members.insert(self.did, own_key);
        let mut terms = known.next_terms(&history, occasion.merged().map(|other| &**other));
        let mut granted: &[Did] = &[];
        if let Occasion::Grant(kind, accounts) = occasion {
            terms.kind = kind;
            granted = accounts;
        }
        super::terms::grant(&mut terms, granted, self.did)?;
        let (sealing, current) = (known.members.clone(), known.roster.clone());
        let mut members = Vec::new();
        for member in history.accounts(Role::Member) {
            let key = match sealing.get(&member) {
                Some(to) => key.wrap(group, member, to, self.draw())?,
                // It stays a member, and gets a new key once its own is known.
                None => (current.iter().chain(occasion.merged()))
                    .filter(|it| it.subject().epoch() == key.epoch())
                    .find_map(|it| wrapped_key(it, member))
                    .unwrap_or_default(),
            };
            members.push(Membership { member, key });
        }
        let revision = history.revision.saturating_add(1);
        let hosts = history.accounts(Role::Host).collect();
        let subject =
            RosterSubject::new(nonce, revision, key.epoch(), members, hosts)?.with_terms(terms)?;
        let life = Life {
            issued_ms: now.wall_ms,
            ttl_ms: ROSTER_TTL_MAX_MS,
        };
        let context = VerifyContext {
            network: self.network,
            now_ms: now.wall_ms,
        };
        let roster = Roster::sign(subject, &self.signer, life)
            .and_then(|it| Verified::verify(it, &context))
            .map_err(GroupError::from)?;
        history.record(&roster);
        let subject = HistorySubject::new(group, to_vec(&history));
        let signed = SignedHistory::sign(subject, &self.signer, life).map_err(GroupError::from)?;
        if let Some(known) = self.groups.get_mut(&log) {
            let histories = Histories::of(vec![(signed, history)]);
            let before = std::mem::replace(&mut known.histories, histories);
            self.store_histories(log, &before.merged);
        }
        self.install_roster(log, roster, None, now)?;
        Ok(self.sign_periods(log)?)
    }

    /// The key of the latest epoch, unless two branches have different ones or a removed account has it, or
    /// it would open earlier posts to an account that joins or returns.
    fn safe_key(&self, log: LogId, history: &History, occasion: Occasion<'_>) -> Option<GroupKey> {
        let rosters = self
            .groups
            .get(&log)?
            .roster
            .iter()
            .chain(occasion.merged());
        let rosters = rosters.filter(|roster| roster.subject().epoch() == history.epoch);
        // In a merge, that is an account which only the branch with the earlier epoch has admitted.
        let is_new = |account: Did| !rosters.clone().any(|roster| roster.subject().has(&account));
        if !matches!(occasion, Occasion::Change | Occasion::Grant(..))
            && self.keeps_starts()
            && history.accounts(Role::Member).any(is_new)
        {
            return None;
        }
        let mut latest: Option<GroupKey> = None;
        for roster in rosters {
            let key = self.unwrap_key(roster)?;
            let mut members = roster.subject().members().iter();
            let returns =
                |account: Did| history.removed_ms(&account) > 0 && !roster.subject().has(&account);
            if self.keeps_starts() && history.accounts(Role::Member).any(returns)
                || !members.all(|it| history.has(&it.member, Role::Member))
                || latest.is_some_and(|it| *it.to_secret() != *key.to_secret())
            {
                return None;
            }
            latest = Some(key);
        }
        latest
    }

    /// While a restored owner may still learn of lost rosters: an epoch above all of theirs. Two keys
    /// for one epoch would leave each branch's posts unreadable on the other.
    fn unused_epoch(&self, log: LogId) -> Option<u64> {
        let group = self.groups.get(&log)?;
        let mut listed = roles(group.roster.as_ref()?.subject());
        let is_unsure = listed.any(|(it, _)| it != self.did && !group.compared.contains(&it));
        Some(self.restored_ms(&log).filter(|_| is_unsure)? / 1_000)
    }
}

impl Group {
    /// Whether the roster lists the member without a key, because the owner lacked its public key.
    pub(super) fn lacks_key(&self, member: &Did) -> bool {
        let roster = self.roster.as_deref();
        self.has(member) && roster.is_some_and(|it| wrapped_key(it, *member).is_none())
    }
}

/// The group key that the roster seals to a member, if any.
pub(super) fn wrapped_key(roster: &Roster, member: Did) -> Option<Vec<u8>> {
    let mut members = roster.subject().members().iter();
    let found = members.find(|it| it.member == member && !it.key.is_empty());
    found.map(|it| it.key.clone())
}
