//! Exchanges rosters and histories, and detects those of another branch.
//!
//! Invariants:
//!
//! - **No way back.** A node adopts no roster with an earlier epoch, another key for its epoch, or an
//!   account that it knows to be removed. It reports such a roster to the owner, who merges it.
//! - **Ask first.** After a start, a host sees a node's roster before it offers its own. The host
//!   may have been restored, and that node may be the only one to have seen a removal.

use overlane_core::Did;
use overlane_core::group::{GroupError, GroupId, Roster, SignedHistory};
use overlane_core::identity::{Verified, VerifyContext};
use overlane_core::wire::cbor::{CborError, Decode, Encode, Reader, Writer, from_slice, to_vec};
use overlane_logs::{Access, LogId};

use super::history::{History, Role};
use super::rows::{HISTORY_ROWS, key};
use super::state::Group;
use super::wire::WireMessage;
use super::{Groups, GroupsError};
use crate::Now;

/// The most unmerged histories that a node keeps per group. It refuses the rosters of further ones.
pub const BRANCHES_MAX: usize = 4;

const ROW_VERSION: u64 = 1;

/// The signed histories that a node has, none of which covers another. Its row is `[1, [history, …]]`.
#[derive(Debug, Default)]
pub(super) struct Histories {
    branches: Vec<(SignedHistory, History)>,
    /// The merge of all of them.
    pub(super) merged: History,
}

impl Histories {
    pub(super) fn of(branches: Vec<(SignedHistory, History)>) -> Self {
        let mut merged = History::default();
        for (_, history) in &branches {
            merged.merge(history);
        }
        Self { branches, merged }
    }

    /// When the latest was signed. The dates within a history never go back, so they can lie after that.
    pub(super) fn signed_ms(&self) -> u64 {
        let dates = self
            .branches
            .iter()
            .map(|(signed, _)| signed.life().issued_ms);
        dates.max().unwrap_or_default()
    }

    /// Whether one has this revision and was signed at this time.
    pub(super) fn has_branch(&self, revision: u64, issued_ms: u64) -> bool {
        let mut branches = self.branches.iter();
        branches.any(|(signed, history)| {
            history.revision == revision && signed.life().issued_ms == issued_ms
        })
    }

    /// Returns whether the history was new. Expired ones are dropped then, as no owner merges them.
    fn insert(&mut self, new: (SignedHistory, History), now: Now) -> Result<bool, GroupError> {
        if self.branches.iter().any(|it| it.1.covers(&new.1)) {
            return Ok(false);
        }
        let mut branches = self.branches.clone();
        branches.retain(|it| !new.1.covers(&it.1) && now.wall_ms <= it.0.life().last_ms());
        branches.push(new);
        if branches.len() > BRANCHES_MAX {
            return Err(GroupError::OverBound {
                what: "unmerged histories",
                found: branches.len(),
                bound: BRANCHES_MAX,
            });
        }
        *self = Self::of(branches);
        Ok(true)
    }
}

impl Group {
    /// Whether this node knows of changes that only the owner can merge with its roster.
    pub(super) fn is_diverged(&self) -> bool {
        self.rival.is_some() || self.histories.branches.len() > 1 || self.is_key_exposed()
    }

    /// Whether the current roster gives its key to an account that is known to be removed.
    pub(super) fn is_key_exposed(&self) -> bool {
        let roster = self.roster.as_ref();
        roster.is_some_and(|it| self.histories.merged.forbids(it.subject(), Role::Member))
    }

    /// Whether a roster that was not adopted is of another branch, and not merely older.
    fn is_rival(&self, other: &Roster) -> bool {
        let (Some(current), history) = (self.roster.as_deref(), &self.histories.merged) else {
            return false;
        };
        let (own, theirs) = (current.subject(), other.subject());
        current != other
            && (theirs.revision() >= own.revision()
                || theirs.epoch() > own.epoch()
                || history.knows(current) && !history.knows(other))
    }
}

impl Groups {
    /// Sends the roster with each history, and then alone, which ends the exchange.
    pub(super) fn send_roster(&mut self, to: Did, log: LogId) {
        self.send_keys_to_host(to, log);
        self.send_signed_periods(to, log);
        let Some(group) = self.groups.get(&log) else {
            return;
        };
        let Some(roster) = group.row.roster.clone() else {
            return;
        };
        let histories = group.histories.branches.iter().map(|it| to_vec(&it.0));
        for history in &histories.collect::<Vec<_>>() {
            let roster = &roster;
            self.send(to, &WireMessage::History { roster, history });
        }
        self.send(to, &WireMessage::Roster(&roster));
    }

    /// Handles a roster from another node.
    pub(super) fn handle_roster(
        &mut self,
        from: Did,
        roster: &[u8],
        history: Option<&[u8]>,
        now: Now,
    ) {
        let Ok(claimed) = from_slice::<Roster>(roster) else {
            self.counters.rosters_refused += 1;
            return;
        };
        let log = LogId::group(claimed.group());
        let was_diverged = self.groups.get(&log).is_some_and(Group::is_diverged);
        match self.try_roster(from, claimed, history, now) {
            Ok(changed) => self.counters.rosters += u64::from(changed),
            Err(_) => self.counters.rosters_refused += 1,
        }
        let is_listed = self.access(&log, &from) != Access::None;
        let Some(group) = self.groups.get_mut(&log) else {
            return;
        };
        group.rival = group.rival.take().filter(|it| group.is_rival(it));
        let has_diverged = group.is_diverged() && !was_diverged;
        // The roster alone is the last message of an exchange.
        let answers = is_listed
            && history.is_none()
            && (group.compared.insert(from) || group.row.owner == self.did)
            && group.row.roster.as_deref() != Some(roster);
        if has_diverged {
            tracing::warn!(group = %GroupId(log.0), "the group's rosters have diverged; its owner must merge them");
            self.report_divergence(log, Some(from).filter(|_| is_listed), now);
        } else if answers {
            self.send_roster(from, log);
        }
    }

    /// Returns whether this node's roster changed.
    fn try_roster(
        &mut self,
        from: Did,
        claimed: Roster,
        history: Option<&[u8]>,
        now: Now,
    ) -> Result<bool, GroupsError> {
        // The cheap checks come before the signature checks.
        let group = claimed.group();
        let log = LogId::group(group);
        let is_listed = self.access(&log, &from) != Access::None;
        let known = self.groups.get(&log);
        let known = known.ok_or(GroupsError::NotKnown { group })?;
        let history = history.map(from_slice::<SignedHistory>).transpose();
        let is_new = |new: &SignedHistory| known.histories.branches.iter().all(|it| it.0 != *new);
        let history = history.map_err(GroupError::from)?.filter(is_new);
        let is_useless = match known.roster.as_deref() {
            Some(current) => *current == claimed && history.is_none(),
            None => claimed.subject().revision() < known.row.least_revision,
        };
        if is_useless {
            return Ok(false);
        }
        let context = VerifyContext {
            network: self.network,
            now_ms: now.wall_ms,
        };
        let roster = Verified::verify(claimed, &context).map_err(GroupError::from)?;
        let history = history.map(|it| read_history(it, &roster, &context));
        let history = history.transpose()?;
        if known.row.owner == self.did && known.roster.is_some() && self.secret.is_some() {
            return self.merge(log, &roster, history.map(|it| it.1), is_listed, now);
        }
        if let (Some(history), Some(known)) = (history, self.groups.get_mut(&log)) {
            let before = known.histories.merged.clone();
            if known.histories.insert(history, now)? {
                self.store_histories(log, &before);
            }
        }
        if self.may_adopt(log, &roster) {
            self.install_roster(log, roster, Some(from), now)?;
            return Ok(true);
        }
        let known = self.groups.get_mut(&log);
        if let Some(known) = known.filter(|it| is_listed && it.is_rival(&roster)) {
            known.rival = Some(roster.into_inner());
        }
        Ok(false)
    }

    fn may_adopt(&self, log: LogId, roster: &Verified<Roster>) -> bool {
        let Some(group) = self.groups.get(&log) else {
            return false;
        };
        let Some(current) = group.roster.as_ref().map(|it| it.subject()) else {
            return true;
        };
        let (next, history) = (roster.subject(), &group.histories.merged);
        // Within an epoch, the key stays and no member leaves.
        let continues_epoch = || {
            let keys = group.key().zip(self.unwrap_key(roster));
            next.epoch() == current.epoch()
                && current.members().iter().all(|it| next.has(&it.member))
                && keys.is_none_or(|(own, theirs)| *own.to_secret() == *theirs.to_secret())
        };
        next.revision() > current.revision()
            && next.terms().kind == current.terms().kind
            && (next.epoch() > current.epoch() || continues_epoch())
            && !history.forbids(next, Role::Member)
            && !history.forbids(next, Role::Host)
    }

    /// Sends both branches to the owner, and to a host that may reach the owner sooner.
    pub(super) fn report_divergence(&mut self, log: LogId, host: Option<Did>, now: Now) {
        let Some(group) = self.groups.get_mut(&log) else {
            return;
        };
        group.rival.take_if(|it| it.life().last_ms() < now.wall_ms);
        let (owner, rival) = (group.row.owner, group.rival.as_ref().map(Roster::to_bytes));
        let own = self.did;
        let nodes = [Some(owner), host.filter(|it| *it != owner)];
        for to in nodes.into_iter().flatten().filter(|it| *it != own) {
            self.send_roster(to, log);
            if let Some(rival) = &rival {
                self.send(to, &WireMessage::Roster(rival));
            }
        }
    }

    /// Stores the histories, whose merge was `before` until now.
    pub(super) fn store_histories(&mut self, log: LogId, before: &History) {
        self.note_ended_periods(log, before);
        self.store_signed_periods(log);
        if let Some(group) = self.groups.get(&log) {
            self.logs
                .rules()
                .set_removals(log, group.histories.merged.removals());
        }
        let row = self.groups.get(&log).map(|it| to_vec(&it.histories));
        self.logs.put_row(key(HISTORY_ROWS, &log, &[]), row);
    }
}

/// Checks that the roster's owner signed the history for the roster's group.
fn read_history(
    signed: SignedHistory,
    roster: &Roster,
    context: &VerifyContext,
) -> Result<(SignedHistory, History), GroupError> {
    let (wanted, found) = (roster.group(), signed.subject().group());
    if wanted != found || signed.signer() != roster.signer() {
        return Err(GroupError::OtherGroup { wanted, found });
    }
    let signed = Verified::verify(signed, context)?.into_inner();
    let history = from_slice(signed.subject().body())?;
    Ok((signed, history))
}

impl Encode for Histories {
    fn encode(&self, writer: &mut Writer) {
        writer.array(2).uint(ROW_VERSION).array(self.branches.len());
        for (signed, _) in &self.branches {
            writer.value(signed);
        }
    }
}

impl<'a> Decode<'a> for Histories {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        reader.expect_array(2)?;
        if reader.uint()? != ROW_VERSION {
            return Err(Reader::invalid(at, "group histories: version"));
        }
        let mut branches = Vec::new();
        for signed in reader.list::<SignedHistory>(BRANCHES_MAX)? {
            let history = from_slice(signed.subject().body())?;
            branches.push((signed, history));
        }
        Ok(Self::of(branches))
    }
}
