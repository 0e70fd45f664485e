//! The rules for group logs: members add their own signed posts, and hosts forward members' posts.

use super::bounds::{EXCHANGE_ITEMS_MAX, POST_WORK_BYTES};
use super::id::{LogId, address};
use super::late::Rank;
use super::refusal::Refusal;
use super::retention::{Full, Quota, Retention};
use super::rules::{Access, Judged, Rules};
use super::table::TableLimits;
use overlane_core::group::{
    GroupError, GroupId, GroupKind, KeyVersion, PostFacts, PostVerifier, Roster, StoredPost,
    ValidPost,
};
use overlane_core::identity::{CLOCK_SKEW_MS, Verified};
use overlane_core::ordered::OrderedMap;
use overlane_core::{Defect, Did, NetworkId};
use std::collections::BTreeMap;

/// The most groups that one node hosts or follows. A further one fails with `group/over_bound`.
pub const GROUPS_MAX: usize = 1_024;

/// The maximum age of a post that a member submits. It allows for a month without reaching any host. An older post is
/// refused with `log/too_old`.
pub const POST_AGE_MAX_MS: u64 = 31 * 24 * 3_600 * 1_000;

/// How far an entry's version may be ahead of the clock: a century. A bound that moves leaves room for a higher version,
/// whatever a writer has signed.
const VERSION_AHEAD_MAX_MS: u64 = 100 * 365 * 24 * 3_600 * 1_000;

/// Valid posts are remembered in two generations of this size, so that none is verified twice: when it was verified
/// ahead, when it arrives again, or when the host acknowledges this node's own.
const VALID_KEPT: usize = 4_096;

/// A host evicts only beyond this many times its quota. Another host with limits of its own can bring it there.
const QUOTA_HEADROOM: u64 = 2;

const _: () = assert!(QUOTA_HEADROOM * Retention::GROUP_DEFAULT.entries <= EXCHANGE_ITEMS_MAX);

/// The groups that this node hosts or follows, with their current rosters.
#[derive(Debug)]
pub struct GroupRules {
    network: NetworkId,
    retention: Retention,
    /// This node's account, which decides which groups it hosts. Only rules that have it allow for a host's lost posts.
    own: Option<Did>,
    rosters: OrderedMap<LogId, Verified<Roster>>,
    forgets_evictions: Defect,
    rank: fn(&[u8]) -> Option<Rank>,
    verifier: PostVerifier,
    /// Recent valid posts by their hash, the newer generation first.
    valid: [OrderedMap<[u8; 32], ValidPost>; 2],
    verified: u64,
    /// When each former member of a group was removed.
    removals: OrderedMap<LogId, BTreeMap<Did, u64>>,
    /// The groups that differ from the node's settings.
    settings: OrderedMap<LogId, LogSettings>,
}

/// A node's settings for one group's log.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct LogSettings {
    /// Replaces the node's [`Retention::entries`].
    pub entries: Option<u64>,
    /// Replaces the node's [`Retention::bytes`].
    pub bytes: Option<u64>,
    /// Replaces the node's [`Retention::age_ms`].
    pub age_ms: Option<u64>,
    /// See [`Rules::wanted_from`].
    pub wanted_from: u64,
}

impl GroupRules {
    /// Creates rules with no groups. `retention` applies to every group's log.
    pub fn new(network: NetworkId, retention: Retention) -> Self {
        Self {
            network,
            retention,
            own: None,
            rosters: OrderedMap::new(),
            forgets_evictions: Defect::default(),
            rank: |_| None,
            verifier: PostVerifier::new(network),
            valid: Default::default(),
            verified: 0,
            removals: OrderedMap::new(),
            settings: OrderedMap::new(),
        }
    }

    /// The rules of the node `own`. [`Full::Refuse`] applies to the groups whose rosters list it as a host.
    ///
    /// They allow for a host that loses posts, as in a restore: a host accepts the posts of current members from any
    /// member, and a follower never moves a post to another number.
    pub fn of_node(
        own: Did,
        network: NetworkId,
        retention: Retention,
        rank: fn(&[u8]) -> Option<Rank>,
    ) -> Self {
        Self {
            own: Some(own),
            rank,
            ..Self::new(network, retention)
        }
    }

    /// The verifier, of which other threads can use clones.
    pub fn verifier(&self) -> &PostVerifier {
        &self.verifier
    }

    /// The number of posts that [`Rules::judge`] had to verify itself, valid or not.
    pub fn verified(&self) -> u64 {
        self.verified
    }

    /// Spares [`Rules::judge`] the verification of a post that it is about to see.
    pub fn remember(&mut self, post: ValidPost) {
        let [newer, older] = &mut self.valid;
        if newer.len() >= VALID_KEPT {
            *older = std::mem::take(newer);
        }
        if post.facts().network == self.network {
            newer.insert(post.facts().hash, post);
        }
    }

    /// Whether a post is remembered as valid.
    pub fn knows(&self, envelope: &[u8]) -> bool {
        self.remembered(envelope).is_some()
    }

    /// Frees the remembered delegations and the older generation of posts. Call it now and then.
    pub fn forget_verified(&mut self) {
        self.verifier.forget();
        let [newer, older] = &mut self.valid;
        *older = std::mem::take(newer);
    }

    /// Checks that the group's kind admits a post, and that its author may write. `from` has sent it.
    fn check_writer(roster: &Roster, post: &PostFacts, from: &Did) -> Result<(), GroupError> {
        let subject = roster.subject();
        let author = post.author;
        match (subject.terms().kind, post.key_version) {
            (GroupKind::Table, None) => Err(GroupError::IsTable),
            (GroupKind::Log | GroupKind::OwnerLog, Some(_)) => Err(GroupError::NotATable),
            _ if roster.lets_write(&author) => Ok(()),
            (GroupKind::Log | GroupKind::OwnerLog, None) => Err(GroupError::OnlyOwnerPosts {
                owner: roster.signer(),
            }),
            (GroupKind::Table, Some(_)) => {
                // A former writer's entries stay, and other nodes forward them. Its removal has ended their epoch.
                let is_earlier = subject.terms().former_writers.contains(&author)
                    && post.epoch < subject.epoch()
                    && (author != *from || subject.hosts().contains(from));
                is_earlier
                    .then_some(())
                    .ok_or(GroupError::NotAWriter { author })
            }
        }
    }

    fn remembered(&self, envelope: &[u8]) -> Option<&PostFacts> {
        let hash = address(envelope).0;
        self.valid
            .iter()
            .find_map(|posts| posts.get(&hash))
            .map(ValidPost::facts)
    }

    fn verify(&mut self, envelope: &[u8], group: GroupId) -> Result<PostFacts, GroupError> {
        if let Some(post) = self.remembered(envelope).filter(|post| post.group == group) {
            return Ok(*post);
        }
        self.verified += 1;
        let post = self.verifier.verify(envelope, group)?;
        self.remember(post);
        Ok(*post.facts())
    }

    /// Changes the retention of every group's log. Excess posts are evicted, oldest first, as new
    /// posts arrive or as they expire.
    pub fn set_retention(&mut self, retention: Retention) {
        self.retention = retention;
    }

    /// The settings of one group's log, which last until it is forgotten.
    pub fn settings(&mut self, log: LogId) -> &mut LogSettings {
        self.settings.entry(log).or_default()
    }

    /// Replaces the function that implements [`Rules::rank`]. For tests and the simulator's broken variants.
    #[doc(hidden)]
    pub fn rank_by(&mut self, rank: fn(&[u8]) -> Option<Rank>) {
        self.rank = rank;
    }

    /// Sets when a group's former members were removed, in Unix milliseconds. A host then also accepts their earlier
    /// posts from a current member.
    pub fn set_removals(&mut self, log: LogId, removals: BTreeMap<Did, u64>) {
        self.removals.insert(log, removals);
    }

    /// Whether a post with this date is by a former member, and from before its removal.
    pub fn predates_removal(&self, log: &LogId, author: &Did, written_ms: u64) -> bool {
        let removed_ms = self
            .removals
            .get(log)
            .and_then(|removals| removals.get(author));
        removed_ms.is_some_and(|removed_ms| written_ms <= removed_ms.saturating_add(CLOCK_SKEW_MS))
    }

    /// Accepts evicted posts again. For tests and the simulator's broken variants.
    #[doc(hidden)]
    pub fn forget_evictions(&mut self, defect: Defect) {
        self.forgets_evictions = defect;
    }

    /// Installs the roster of a new group, or a newer roster of a known one. Removed members are
    /// served nothing from now on, even for earlier requests.
    ///
    /// # Errors
    /// The roster is not newer, or there are already [`GROUPS_MAX`] groups.
    pub fn set_roster(&mut self, roster: Verified<Roster>) -> Result<LogId, GroupError> {
        let log = LogId::group(roster.group());
        match self.rosters.get(&log) {
            Some(current) => roster.check_follows(current)?,
            None if self.rosters.len() >= GROUPS_MAX => {
                return Err(GroupError::OverBound {
                    what: "groups",
                    found: self.rosters.len() + 1,
                    bound: GROUPS_MAX,
                });
            }
            None => {}
        }
        self.rosters.insert(log, roster);
        Ok(log)
    }

    /// The group's current roster.
    pub fn roster(&self, log: &LogId) -> Option<&Verified<Roster>> {
        self.rosters.get(log)
    }

    /// Forgets a group: it is neither served nor followed any more.
    pub fn forget(&mut self, log: &LogId) -> bool {
        self.removals.remove(log);
        self.settings.remove(log);
        self.rosters.remove(log).is_some()
    }
}

impl Rules for GroupRules {
    fn access(&self, log: &LogId, peer: &Did) -> Access {
        match self.rosters.get(log) {
            Some(roster) if roster.subject().hosts().contains(peer) => Access::Holder,
            Some(roster) if roster.subject().has(peer) => Access::Member,
            _ => Access::None,
        }
    }

    fn retention(&self, log: &LogId) -> Retention {
        if self.table_limits(log).is_some() {
            return Retention {
                entries: u64::MAX,
                bytes: u64::MAX,
                ..Retention::GROUP
            };
        }
        let own = self.settings.get(log).copied().unwrap_or_default();
        let headroom = self.quota(log).map_or(1, |_| QUOTA_HEADROOM);
        let Retention { entries, bytes, .. } = self.retention;
        Retention {
            entries: own.entries.unwrap_or(entries.saturating_mul(headroom)),
            bytes: own.bytes.unwrap_or(bytes.saturating_mul(headroom)),
            age_ms: own.age_ms.unwrap_or(self.retention.age_ms),
            full: self.retention.full,
        }
    }

    fn quota(&self, log: &LogId) -> Option<Quota> {
        let settings = self.settings.get(log).copied().unwrap_or_default();
        let roster = self.rosters.get(log)?.subject();
        let applies = self.retention.full == Full::Refuse
            && roster.terms().kind != GroupKind::Table
            && settings.entries.is_none()
            && settings.bytes.is_none()
            && roster.hosts().contains(&self.own?);
        applies.then(|| Quota {
            entries: self.retention.entries,
            bytes: self.retention.bytes,
            shares: roster.members().len() as u64,
        })
    }

    fn table_limits(&self, log: &LogId) -> Option<TableLimits> {
        let kind = self.rosters.get(log)?.subject().terms().kind;
        let own = self.settings.get(log).copied().unwrap_or_default();
        (kind == GroupKind::Table).then(|| TableLimits {
            keys: own.entries.unwrap_or(Retention::GROUP.entries),
            bytes: own.bytes.unwrap_or(Retention::GROUP.bytes),
        })
    }

    fn key_version(&self, envelope: &[u8]) -> Option<KeyVersion> {
        StoredPost::read(envelope).ok()?.key_version()
    }

    fn wanted_from(&self, log: &LogId) -> u64 {
        self.settings.get(log).map_or(0, |own| own.wanted_from)
    }

    /// Only current members have a share. All former members share a single one, so a malicious
    /// host gains no space by inventing authors.
    fn has_share(&self, log: &LogId, author: &Did) -> bool {
        let roster = self.rosters.get(log);
        roster.is_some_and(|roster| roster.subject().has(author))
    }

    fn written_ms(&self, envelope: &[u8]) -> Option<u64> {
        PostVerifier::claimed_ms(envelope)
    }

    fn rank(&self, envelope: &[u8]) -> Option<Rank> {
        (self.rank)(envelope)
    }

    fn valid_work_bytes(&self) -> u64 {
        POST_WORK_BYTES
    }

    fn remembers_evictions(&self) -> bool {
        !self.forgets_evictions.is_injected()
    }

    fn keeps_numbers(&self) -> bool {
        self.own.is_some()
    }

    fn accepts_forwarded(&self) -> bool {
        self.own.is_some()
    }

    fn judge(
        &mut self,
        log: &LogId,
        envelope: &[u8],
        from: &Did,
        now_ms: u64,
    ) -> Result<Judged, Refusal> {
        let (log, peer) = (*log, *from);
        let not_here = Refusal::NotHere { log, peer };
        if !self.rosters.contains_key(&log) {
            return Err(not_here);
        }
        let group = GroupId(log.0);
        let post = self
            .verify(envelope, group)
            .map_err(|error| Refusal::rules(&error))?;
        let roster = self.rosters.get(&log).ok_or(not_here)?;
        let author = post.author;
        // Accept a former member's posts from earlier epochs if another holder forwards them, since
        // they may predate its removal.
        let left = post.epoch < roster.subject().epoch();
        let handed_on = left
            && match self.access(&log, from) {
                Access::Holder => true,
                // A member has it from a host, which may have lost it since.
                Access::Member => self.predates_removal(&log, &author, post.written_ms),
                Access::None => false,
            };
        if !(handed_on || roster.subject().has(&author)) {
            return Err(Refusal::rules(&GroupError::NotAMember { group, author }));
        }
        Self::check_writer(roster, &post, from).map_err(|error| Refusal::rules(&error))?;
        let written_ms = post.written_ms;
        // A forwarded post came from a host, and may be of any age.
        let is_forwarded = self.own.is_some() && author != *from;
        let is_ahead = written_ms > now_ms.saturating_add(CLOCK_SKEW_MS);
        let is_current = match post.key_version {
            Some(key) if key.version > now_ms.saturating_add(VERSION_AHEAD_MAX_MS) => {
                return Err(Refusal::TooOld { log });
            }
            // An entry waits without limit, because its version keeps it from replacing a later one.
            Some(_) => is_forwarded || !is_ahead,
            None => {
                !is_ahead && (is_forwarded || now_ms <= written_ms.saturating_add(POST_AGE_MAX_MS))
            }
        };
        // What a host has numbered is part of the log, whatever its clock showed then.
        if !is_current && self.access(&log, from) != Access::Holder {
            return Err(Refusal::TooOld { log });
        }
        Ok(Judged {
            id: overlane_recon::Id(post.hash),
            author,
            expires_ms: u64::MAX,
        })
    }
}
