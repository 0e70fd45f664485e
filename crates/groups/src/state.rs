//! The state of one group, with its sync state for each host.

use overlane_core::Did;
use overlane_core::group::{GroupKey, Roster};
use overlane_core::identity::Verified;
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::seal::SealingKey;
use overlane_recon::Report;

use super::AskId;
use super::audit::{Audit, Doubts};
use super::direct::Direct;
use super::drain::Unfetched;
use super::exchange::Histories;
use super::feed::{Feed, Following};
use super::give_back::GiveBack;
use super::keys::{Keyring, RosterFetch};
use super::order::{Order, ProgressSync};
use super::partial::Part;
use super::quiet::Quiet;
use super::range::Search;
use super::regreet::Regreetings;
use super::retention::GroupRetention;
use super::returns::Returns;
use super::rows::GroupRow;
use super::status::Unconfirmed;
use super::tables::TableState;
use super::unshared::Pending;
use crate::Now;

/// A group that this node belongs to or hosts.
#[derive(Debug)]
pub(super) struct Group {
    pub(super) row: GroupRow,
    pub(super) roster: Option<Verified<Roster>>,
    pub(super) histories: Histories,
    /// A roster of another branch, until the owner has merged it.
    pub(super) rival: Option<Roster>,
    /// The nodes whose rosters this node has seen since it started.
    pub(super) compared: OrderedSet<Did>,
    pub(super) keyring: Keyring,
    pub(super) quiet: Quiet,
    /// At the owner: the members' sealing keys, to which the group key is wrapped.
    pub(super) members: OrderedMap<Did, SealingKey>,
    pub(super) syncs: OrderedMap<Did, HostSync>,
    /// At a host: the members to notify of new posts.
    pub(super) followers: OrderedMap<Did, Follower>,
    /// At a host: the followers that are sent the new posts themselves.
    pub(super) feeds: OrderedMap<Did, Feed>,
    pub(super) unfetched: Unfetched,
    /// At a host: what no other host has confirmed. It is stored in a row.
    pub(super) pending: Pending,
    /// The primary host of a member that numbers posts itself. It is stored in a row.
    pub(super) home: Option<Did>,
    /// Whether posts still wait for a former host's numbers, and must be numbered here.
    pub(super) numbers_waiting: bool,
    /// The join requests that wait for the first roster, or at a removed node for a host's answer.
    pub(super) joining: Vec<AskId>,
    /// A follower has all of the host's posts below this place in the log. After a failover, a host
    /// has confirmed the member's own posts below it.
    pub(super) complete_to: u64,
    /// The log's end at the first sync since the failover or the start, at a member that numbers for itself.
    pub(super) fetched_from: Option<u64>,
    pub(super) audit: Audit,
    /// Own posts from before this Unix time may have gone to a host that was removed since.
    pub(super) audit_start_ms: u64,
    pub(super) order: Order,
    pub(super) part: Part,
    pub(super) table: TableState,
    pub(super) retention: GroupRetention,
    /// Whether a member's host spares each member's last post from expiry.
    pub(super) host_keeps_latest: bool,
    pub(super) unconfirmed: Option<Unconfirmed>,
    /// Whether this node was told that the roster no longer lists it. It is stored in a row.
    pub(super) is_removed: bool,
}

/// The sync state for one host.
#[derive(Debug, Default)]
pub(super) struct HostSync {
    /// When the next sync is due, on the monotonic clock.
    pub(super) due_ms: u64,
    pub(super) stage: Stage,
    /// Whether a local change during this sync calls for another.
    pub(super) again: bool,
    /// Whether the host announced new posts during this sync. The next then follows after a pause
    /// that reflects its cost.
    pub(super) news: bool,
    pub(super) failures: u32,
    /// The greetings that were answered after their timeout, since one was answered promptly.
    pub(super) late_answers: u32,
    pub(super) error: Option<String>,
    /// Since when the host has not answered, on the monotonic clock.
    pub(super) failing_since_ms: Option<u64>,
    /// Whether this host has answered a stopping node while the primary host has not.
    pub(super) stands_by: bool,
    /// When the last attempt ended, on the monotonic clock.
    pub(super) ended_ms: u64,
    /// When the last sync completed, on the wall clock.
    pub(super) settled_ms: Option<u64>,
    /// Whether a sync has settled since this host was last out of reach.
    pub(super) is_current: bool,
    /// Whether the host has refused a table's entry in this sync, so that the value before it is missing here.
    pub(super) has_reverted: bool,
    /// The number after the highest that the host has pushed or acknowledged since the last settled sync.
    pub(super) seen_below: u64,
    /// When to ask this host to confirm the posts that were stored since the last attempt began, on the monotonic clock.
    pub(super) confirm_ms: Option<u64>,
    /// The end of this node's log when the last reconciliation began.
    pub(super) covers_below: u64,
    pub(super) requests: Vec<HostRequest>,
    /// A settled sync that is not reported yet, because the keys of its posts are in flight.
    pub(super) withheld: Option<Withheld>,
    pub(super) regreetings: Regreetings,
    pub(super) direct: Direct,
    pub(super) following: Following,
    pub(super) give_back: GiveBack,
    pub(super) search: Search,
    pub(super) progress: ProgressSync,
    pub(super) returns: Returns,
    pub(super) doubts: Doubts,
    /// Whether the host says that it spares the last posts, until its greeting is handled.
    pub(super) keeps_latest: Option<bool>,
    /// Whether the last sync ended because the disk has no room for posts.
    pub(super) lacks_room: bool,
    /// The number and bytes of the posts that the host reported.
    pub(super) there: (u64, u64),
    /// The revision of the roster that the host reported.
    pub(super) revision_there: u64,
    /// When the next sync was due before a plan was requested, on the monotonic clock.
    pub(super) resumes_ms: Option<u64>,
    /// The progress of fetching past rosters from this host.
    pub(super) asking: RosterFetch,
}

/// The result of a settled sync.
#[derive(Debug)]
pub(super) struct Withheld {
    pub(super) report: Report,
    /// When it settled, on the wall clock.
    pub(super) settled_ms: u64,
    /// When it is reported without the keys, on the monotonic clock.
    pub(super) due_ms: u64,
}

/// The current step of a sync.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Stage {
    #[default]
    Idle,
    /// The host was greeted at this time, on the monotonic clock.
    Greeting(u64),
    /// The host answered, and the reconciliation waits for its turn.
    Ready,
    /// A dry run is finding what a reconciliation would transfer.
    Planning,
    Syncing,
}

/// A request that waits for a host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum HostRequest {
    Sync(AskId),
    Plan(AskId),
}

/// A member that a host notifies of new posts.
#[derive(Debug, Clone, Copy)]
pub(super) struct Follower {
    /// When its subscription ends, on the monotonic clock.
    pub(super) until_ms: u64,
    /// Whether it was notified and has not synced since.
    pub(super) told: bool,
}

impl Group {
    pub(super) fn new(row: GroupRow) -> Self {
        Self {
            row,
            roster: None,
            histories: Histories::default(),
            rival: None,
            compared: OrderedSet::new(),
            keyring: Keyring::default(),
            quiet: Quiet::default(),
            members: OrderedMap::new(),
            syncs: OrderedMap::new(),
            followers: OrderedMap::new(),
            feeds: OrderedMap::new(),
            unfetched: Unfetched::default(),
            pending: Pending::default(),
            home: None,
            numbers_waiting: false,
            joining: Vec::new(),
            complete_to: 0,
            fetched_from: None,
            audit: Audit::default(),
            audit_start_ms: 0,
            order: Order::default(),
            part: Part::default(),
            table: TableState::default(),
            retention: GroupRetention::default(),
            host_keeps_latest: false,
            unconfirmed: None,
            is_removed: false,
        }
    }

    pub(super) fn revision(&self) -> u64 {
        let roster = self.roster.as_ref();
        roster.map_or(0, |roster| roster.subject().revision())
    }

    /// Whether the current roster lists the account as a member.
    pub(super) fn has(&self, account: &Did) -> bool {
        let roster = self.roster.as_ref();
        roster.is_some_and(|roster| roster.subject().has(account))
    }

    /// The hosts in the current roster, or in the ticket until a roster arrives.
    pub(super) fn hosts(&self) -> &[Did] {
        match &self.roster {
            Some(roster) => roster.subject().hosts(),
            None => &self.row.hosts,
        }
    }

    pub(super) fn is_host(&self, account: &Did) -> bool {
        self.roster.is_some() && self.hosts().contains(account)
    }

    /// The key of the current epoch.
    pub(super) fn key(&self) -> Option<&GroupKey> {
        self.keyring.key(self.roster.as_ref()?.subject().epoch())
    }

    /// Whether a host has been silent long enough to try the others.
    pub(super) fn is_gone(&self, host: &Did, gone_ms: u64, now: Now) -> bool {
        let sync = self.syncs.get(host);
        let since_ms = sync.and_then(|sync| sync.failing_since_ms);
        since_ms.is_some_and(|since_ms| since_ms.saturating_add(gone_ms) <= now.steady_ms)
    }

    /// The nodes to greet: hosts to reconcile with or to give the roster to, nodes that may have
    /// the first roster, replacements for a failed primary host, and hosts that the user's requests
    /// name.
    pub(super) fn counterparts(&self, own: &Did, home: Option<Did>, gone: bool) -> OrderedSet<Did> {
        let owner = self.row.owner;
        let is_joining = self.roster.is_none() || !self.joining.is_empty();
        let all = *own == owner || self.is_host(own) || is_joining || gone;
        let mut them: OrderedSet<Did> = match all {
            true => self.hosts().iter().copied().collect(),
            false => home.into_iter().collect(),
        };
        if self.roster.is_none() {
            them.insert(owner);
        }
        let asked = |host: &&Did| {
            let sync = self.syncs.get(*host);
            sync.is_some_and(|sync| !sync.requests.is_empty())
        };
        them.extend(self.hosts().iter().filter(asked).copied());
        them.remove(own);
        them
    }
}

impl Stage {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Idle => "idle",
            Self::Greeting(_) => "asking",
            Self::Ready => "waiting",
            Self::Planning => "planning",
            Self::Syncing => "reconciling",
        }
    }
}
