//! The requests, replies, effects and events of groups.

use overlane_core::group::GroupId;
use overlane_core::seal::SealingKey;
use overlane_core::transaction::Data;
use overlane_core::{Did, NetworkId};
use overlane_logs::EnvelopeId;
use overlane_recon::Report;

use super::{GroupNumbers, GroupTicket, GroupsError};

/// Identifies a request until it is answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AskId(pub u64);

/// A request about groups.
#[derive(Debug, Clone)]
pub enum Ask {
    /// Create a group that this node owns and hosts.
    Create {
        /// Its name.
        name: String,
        /// Further hosts.
        hosts: Vec<Did>,
    },
    /// Like [`Create`](Self::Create), for a group of any kind.
    CreateWith {
        /// Its name.
        name: String,
        /// Its kind, further hosts and writers.
        options: super::GroupOptions,
    },
    /// Put or delete keys of a table, or none of them if one is invalid. Of two writes to a key, the later counts.
    Write {
        /// The table.
        table: GroupId,
        /// Up to [`POSTS_PER_ASK`](super::POSTS_PER_ASK) writes.
        writes: Vec<super::TableWrite>,
    },
    /// Add an account to the roster, and return a ticket for it.
    Invite {
        /// The group.
        group: GroupId,
        /// The account.
        account: Did,
        /// The member's sealing key, to which the group key is wrapped. A node that only hosts
        /// needs none, and cannot read posts.
        member: Option<SealingKey>,
        /// Whether it hosts the group.
        hosts: bool,
        /// Whether a member also gets the keys of the earlier posts.
        earlier_posts: bool,
    },
    /// Remove an account from the roster, and begin an epoch without it.
    Remove {
        /// The group.
        group: GroupId,
        /// The account.
        account: Did,
    },
    /// Join a group, in the role that its roster gives this node.
    Join {
        /// The invitation.
        ticket: GroupTicket,
        /// A local name that replaces the owner's name for the group.
        name: Option<String>,
    },
    /// Post to a group.
    Post {
        /// The group.
        group: GroupId,
        /// The body of each post.
        bodies: Vec<Vec<u8>>,
    },
    /// Post the bodies of refused posts again, under new ids.
    Retry {
        /// The group.
        group: GroupId,
        /// The refused posts.
        posts: Vec<EnvelopeId>,
    },
    /// Delete the records of refused posts, with their bodies.
    Discard {
        /// The group.
        group: GroupId,
        /// The refused posts.
        posts: Vec<EnvelopeId>,
    },
    /// Read stored posts.
    Read {
        /// The group.
        group: GroupId,
        /// The first post number.
        from: u64,
        /// The maximum number of posts, capped at [`PAGE_MAX`](super::PAGE_MAX).
        most: usize,
        /// Whether to stop before a hole, and before a post whose key may still arrive. Only then is
        /// it safe to resume after the last number.
        complete: bool,
    },
    /// Reconcile with a host now.
    Sync {
        /// The group.
        group: GroupId,
        /// The host, if not the one that this node follows.
        with: Option<Did>,
    },
    /// Estimate the cost of reconciling.
    Plan {
        /// The group.
        group: GroupId,
        /// The host, if not the one that this node follows.
        with: Option<Did>,
    },
    /// Leave a group, and delete its local data.
    Leave {
        /// The group.
        group: GroupId,
    },
    /// List this node's groups.
    List,
    /// Get the totals and counters.
    Numbers,
}

/// The reply to a request.
#[derive(Debug, Clone)]
pub enum Reply {
    /// The current view of the group.
    Group(Box<GroupView>),
    /// The ticket for the invited account.
    Ticket(Box<GroupTicket>),
    /// Posts that are durable here.
    Posted(Vec<Posted>),
    /// Posts.
    Page(Page),
    /// The host, and the report of the reconciliation.
    Synced(Did, Box<Report>),
    /// The estimated cost of reconciling.
    Planned(PlanView),
    /// The groups.
    Groups(Vec<GroupView>),
    /// The refused posts were deleted.
    Discarded,
    /// The group was left.
    Left,
    /// The totals and counters.
    Numbers(GroupNumbers),
}

/// A post that this node wrote.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
pub struct Posted {
    /// The post id.
    pub id: EnvelopeId,
    /// The post number; `None` until a host has the post.
    pub seq: Option<u64>,
}

/// A page of posts, in ascending order of number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page {
    /// The posts.
    pub posts: Vec<PostView>,
    /// The first number of the next page; `None` on the last page.
    pub next: Option<u64>,
    /// Whether the node had synced with a host since it was last offline. Otherwise newer posts may be missing.
    /// Only a read that waits for the first sync sets it.
    pub is_current: bool,
}

/// A post of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PostView {
    /// Its number on this node. It never changes, and later posts have higher ones.
    pub seq: u64,
    /// The post id.
    pub id: EnvelopeId,
    /// The author.
    pub author: Did,
    /// When it was written, by the author's clock, in Unix milliseconds.
    pub written_ms: u64,
    /// The epoch of the key that encrypts it.
    pub epoch: u64,
    /// The body; `None` if this node lacks the key.
    pub body: Option<Vec<u8>>,
}

impl PostView {
    /// The body, if this node can read it and it is UTF-8.
    pub fn text(&self) -> Option<&str> {
        str::from_utf8(self.body.as_deref()?).ok()
    }

    /// Decodes the body as JSON.
    ///
    /// # Errors
    /// This node cannot read the body, or it is not the JSON of a `T`.
    pub fn json<'a, T: serde::Deserialize<'a>>(&'a self) -> serde_json::Result<T> {
        match &self.body {
            Some(body) => serde_json::from_slice(body),
            None => Err(serde::de::Error::custom(
                "this node has no key for the post",
            )),
        }
    }
}

/// The estimated cost of a sync.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PlanView {
    /// The host.
    pub with: Did,
    /// The number of posts stored on this node.
    pub here: u64,
    /// The number of posts that the host reports.
    pub there: u64,
    /// The number of posts that would be received.
    pub receive: u64,
    /// Their bytes.
    pub receive_bytes: u64,
    /// Posts that would be sent.
    pub send: u64,
    /// Their bytes.
    pub send_bytes: u64,
    /// The round trips needed to compare the logs.
    pub rounds: u32,
    /// The bytes of those round trips, in both directions.
    pub bytes: u64,
    /// Whether the figures are exact if nothing else is posted. Otherwise they are lower bounds.
    pub exact: bool,
}

/// This node's view of a group.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct GroupView {
    /// The group.
    pub group: GroupId,
    /// The network it is on.
    pub network: NetworkId,
    /// The group's local name.
    pub name: String,
    /// What it stores, and who writes to it. It is a plain log until the first roster is received.
    pub kind: super::GroupKind,
    /// The accounts that may write to a table besides its owner.
    pub writers: Vec<Did>,
    /// The owner.
    pub owner: Did,
    /// Whether this node is the owner.
    pub owned: bool,
    /// The revision of the current roster; zero until one is received.
    pub revision: u64,
    /// The key epoch in which new posts are encrypted.
    pub epoch: u64,
    /// When the roster expires, in Unix milliseconds.
    pub roster_ends_ms: u64,
    /// The members.
    pub members: Vec<Did>,
    /// The hosts.
    pub hosts: Vec<Did>,
    /// Whether this node is a member, and has not been told of its removal.
    pub member: bool,
    /// Whether this node was removed. It then gets no posts, and its own fail.
    pub removed: bool,
    /// Whether this node hosts it.
    pub host: bool,
    /// The host whose post numbering this node uses; `None` if it numbers posts itself.
    pub follows: Option<Did>,
    /// The host that this node syncs with while it responds; `None` on a host, which syncs with all
    /// other hosts.
    pub asks: Option<Did>,
    /// The number of posts stored on this node.
    pub posts: u64,
    /// Their bytes.
    pub bytes: u64,
    /// The number of this node's posts that the host has not confirmed yet.
    pub waiting: usize,
    /// The number of epoch keys that this node has.
    pub keys: usize,
    /// Whether posts may be missing whatever an earlier sync has found: one is fetching posts, or no host answers this member.
    pub is_behind: bool,
    /// The sync state for each host.
    pub courses: Vec<CourseView>,
}

/// The sync state for one host.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct CourseView {
    /// The host.
    pub with: Did,
    /// `idle`, `asking`, `waiting` or `reconciling`.
    pub stage: &'static str,
    /// When the last sync completed, in Unix milliseconds.
    pub settled_ms: Option<u64>,
    /// The number of failures since then.
    pub failures: u32,
    /// The error code of the last failure.
    pub error: Option<String>,
}

/// An output of [`Groups`](crate::Groups).
#[derive(Debug)]
pub enum Effect {
    /// Send this message, and report the result with `handle_said`.
    Say {
        /// The destination.
        to: Did,
        /// The message.
        data: Data,
    },
    /// The oldest received message has been durably processed.
    Taken,
    /// The rosters of all groups, for the peer's `handle_rosters`.
    Rosters(Vec<std::sync::Arc<super::RoomRoster>>),
    /// The reply to a request.
    Answer(AskId, Result<Reply, GroupsError>),
    /// An event for observers.
    Event(GroupEvent),
    /// The store failed. Nothing more is done until it is reopened.
    Failed {
        /// The store's error message.
        cause: String,
    },
}

/// A group event, emitted once the change is on disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GroupEvent {
    /// A new post was stored.
    Kept {
        /// The group.
        group: GroupId,
        /// Its number, or the expected one if it waits for earlier posts.
        seq: u64,
        /// The post id.
        id: EnvelopeId,
        /// The author.
        author: Did,
    },
    /// The host refused one of this node's posts.
    PostRefused {
        /// The group.
        group: GroupId,
        /// The post id.
        id: EnvelopeId,
        /// The host's code.
        code: String,
    },
    /// Stored posts have become readable, or a sync has found that none are missing.
    Complete {
        /// The group.
        group: GroupId,
        /// The number of the next post.
        to: u64,
    },
    /// The key of an earlier epoch arrived, or is known to be unavailable.
    Keys {
        /// The group.
        group: GroupId,
    },
    /// The roster changed, or this node has learned of its removal.
    Roster {
        /// The group.
        group: GroupId,
        /// Its revision.
        revision: u64,
    },
}
