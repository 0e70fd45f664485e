//! Groups: encrypted logs that several accounts write and read, stored by hosts that need not be
//! able to read them.
//!
//! The node that creates a group owns it, controls its roster and hosts it, optionally with other
//! hosts. An invited node joins with a ticket and then syncs with a host automatically. A post is
//! on the local disk when [`Group::post_one`] returns, and gets its number when a host stores it.
//!
//! | Task | Call | Others |
//! |---|---|---|
//! | Post | [`Group::post_one`] | [`post_with`](Group::post_with) for batches and idempotency keys |
//! | Read | [`Group::follow`] | [`subscribe`](Group::subscribe) to handle each post once across restarts, [`read_after`](Group::read_after) to store the position yourself |
//! | Send values that are never stored | [`Group::live`] | [`presence`](Group::presence) shows who is here |
//! | Keep the current value of each key | [`Node::create_table`] | [`Table`] has the calls |
//! | Invite | [`Group::invite_all`] | [`invite`](Group::invite) and [`invite_host`](Group::invite_host) are its short forms |
//!
//! `spec/behaviour/security.md` describes what hosts and removed members can see.

mod first_sync;
mod follow;
mod invitation;
mod joining;
mod posting;
mod rooms;
mod subscriptions;
mod tables;

use overlane_core::Did;
use overlane_core::identity::AccountKey;
use overlane_peer::groups::{Ask, Reply};
use tokio::time::{Duration, Instant, sleep, timeout};

pub use invitation::GroupInvitation;
pub use overlane_core::group::{GROUP_HOSTS_MAX, GROUP_MEMBERS_MAX, GroupId, POST_BODY_MAX_BYTES};
pub use overlane_logs::{EnvelopeId, Full, Retention};
pub use overlane_recon::{End, Report};

pub use overlane_peer::groups::{
    ASKS_WAITING_MAX, BadGroupTicket, CourseView, GROUPS_MAX, GroupCounters, GroupEvent,
    GroupNumbers, GroupTicket, GroupView, GroupsError, NAME_MAX_BYTES, PAGE_MAX, POSTS_PER_ASK,
    POSTS_WAITING_MAX, Page, PlanView, PostView, Posted, RefusedPost,
};

pub(crate) use first_sync::FirstSyncs;
pub use follow::Follow;
pub use joining::JoinOptions;
pub use overlane_delivery::{SUBSCRIPTION_MAX_BYTES, SUBSCRIPTION_WINDOW, SUBSCRIPTIONS_MAX};
pub use overlane_peer::groups::{
    Backlog, BadGroupCursor, CursorPage, FetchFrom, Gap, GroupCursor, GroupRetention, GroupStatus,
    TagGroup, UnsentPost, Unshared,
};
pub use overlane_peer::groups::{
    BadTableCursor, GroupKind, GroupOptions, Lookup, TABLE_KEY_MAX_BYTES, TABLE_VALUE_MAX_BYTES,
    TableChanges, TableCursor, TableEntry, TableError, TablePage, TableWrite,
};
pub use posting::{PostOptions, PostedBatch};
pub use rooms::GroupLive;
pub use subscriptions::{
    Start, Subscription, SubscriptionError, SubscriptionStatus, Subscriptions,
};
pub(crate) use subscriptions::{SubscriptionSyncs, catch_up, feed_subscriptions};
pub use tables::{Table, TableEvent, TableWatch};

use crate::node::Node;
use crate::runtime::GroupWatch;

/// How often a search for a group looks again, while the group may be in flight.
const ARRIVAL_POLL: Duration = Duration::from_millis(20);

/// A handle to one of a node's groups. Dropping it does not leave the group.
///
/// # Cancel safety
/// A change that has reached the node completes, whether or not its future is dropped. Repeat a cancelled post with
/// [`post_once`](Self::post_once), which adds no duplicate. Invitations, syncs and subscriptions are safe to repeat. A
/// cancelled read has no effect, and [`Follow`] keeps its progress.
#[derive(Debug, Clone)]
pub struct Group {
    node: Node,
    id: GroupId,
}

/// # Groups
impl Node {
    /// Creates a group that this node owns and hosts. `hosts` are additional hosts, which must
    /// still join it. Without one, the members' posts wait while this node is offline.
    ///
    /// # Cancel safety
    /// The group may be created anyway. Its name is then taken, and [`groups`](Self::groups) lists it.
    ///
    /// # Errors
    /// [`GroupsError`] if the name is invalid or taken, or a limit is reached.
    pub async fn create_group(&self, name: &str, hosts: &[Did]) -> Result<Group, GroupsError> {
        let mut options = GroupOptions::default();
        options.hosts = hosts.to_vec();
        self.create_group_with(name, options).await
    }

    /// Like [`create_group`](Self::create_group), for a group of any kind, such as one to which only its owner posts.
    ///
    /// # Errors
    /// Those of [`create_group`](Self::create_group), or a group that is no table has writers.
    pub async fn create_group_with(
        &self,
        name: &str,
        options: GroupOptions,
    ) -> Result<Group, GroupsError> {
        let name = name.to_owned();
        let view = self.group_view(Ask::CreateWith { name, options }).await?;
        Ok(self.group(view.group))
    }

    /// Joins a group as a member, a host or both, as its roster specifies. Unless a host is linked,
    /// the node first dials the ticket's URL.
    ///
    /// Returns once the roster has arrived or every host has been tried. In the second case, the
    /// node keeps retrying in the background. A node that was removed from the group succeeds only if a host lists it again.
    ///
    /// # Cancel safety
    /// A join that is past its dial goes on in the background. A repeat waits for it, then fails with
    /// [`GroupsError::KnownAlready`], unless it has [`JoinOptions::exist_ok()`].
    ///
    /// # Errors
    /// [`GroupsError`]
    pub async fn join_group(
        &self,
        ticket: &GroupTicket,
        name: Option<&str>,
    ) -> Result<Group, GroupsError> {
        let options = JoinOptions {
            name: name.map(str::to_owned),
            ..JoinOptions::default()
        };
        self.join_group_with(ticket, options).await
    }

    /// Like [`join_group`](Self::join_group), but can fetch only a part of the log.
    ///
    /// ```no_run
    /// # use overlane_runtime::{Node, groups::{FetchFrom, GroupTicket, JoinOptions}};
    /// # async fn example(node: Node, ticket: GroupTicket) -> Result<(), Box<dyn std::error::Error>> {
    /// let group = node.join_group_with(&ticket, JoinOptions::default().fetch(FetchFrom::Last(100))).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`GroupsError`]
    pub async fn join_group_with(
        &self,
        ticket: &GroupTicket,
        options: JoinOptions,
    ) -> Result<Group, GroupsError> {
        self.join_by_ticket(ticket, options).await
    }

    /// Returns a handle to the group with this id, without checking that it exists.
    pub fn group(&self, id: GroupId) -> Group {
        let node = self.unowned();
        Group { node, id }
    }

    /// Finds a group by its local name or its id. For 5 seconds after this node has got a tag, it waits for a missing
    /// group, which that tag may bring.
    ///
    /// # Errors
    /// The group store is unavailable.
    pub async fn find_group(&self, name: &str) -> Result<Option<Group>, GroupsError> {
        loop {
            let text = name.to_owned();
            let found = self.parts().groups.query(move |groups, now| {
                let id = hex::FromHex::from_hex(&text).ok().map(GroupId);
                let known = id.filter(|id| groups.view_of(*id).is_ok());
                let known = known.or_else(|| groups.find(&text));
                // Until its roster arrives, a group has neither a kind nor a key.
                let is_ready =
                    known.is_some_and(|id| groups.view_of(id).is_ok_and(|view| view.revision > 0));
                Ok((is_ready || !groups.expects_groups(now)).then_some(known))
            });
            if let Some(found) = found.await? {
                return Ok(found.map(|id| self.group(id)).filter(Group::is_granted));
            }
            sleep(ARRIVAL_POLL).await;
        }
    }

    /// Lists this node's groups.
    ///
    /// # Errors
    /// [`GroupsError`]
    pub async fn groups(&self) -> Result<Vec<GroupView>, GroupsError> {
        match self.parts().groups.ask(Ask::List).await? {
            Reply::Groups(mut groups) => {
                if let Some(grant) = self.grant() {
                    groups.retain(|view| grant.groups.contains(&view.group));
                }
                Ok(groups)
            }
            _ => Err(GroupsError::Closed),
        }
    }

    /// Lists and finds this node's subscriptions. [`Group::subscribe`] creates one.
    pub fn subscriptions(&self) -> Subscriptions {
        Subscriptions(self.unowned())
    }

    async fn group_view(&self, ask: Ask) -> Result<GroupView, GroupsError> {
        match self.parts().groups.ask(ask).await? {
            Reply::Group(view) => Ok(*view),
            _ => Err(GroupsError::Closed),
        }
    }
}

impl Group {
    /// The group's network-wide id.
    pub fn id(&self) -> GroupId {
        self.id
    }

    /// Returns this node's view of the group.
    ///
    /// # Errors
    /// [`GroupsError`]
    pub async fn view(&self) -> Result<GroupView, GroupsError> {
        if !self.is_granted() {
            return Err(GroupsError::NotKnown { group: self.id });
        }
        let group = self.id;
        self.node
            .parts()
            .groups
            .query(move |groups, _| groups.view_of(group))
            .await
    }

    /// Adds an account as a member, and optionally as a host, and returns its ticket. The member
    /// can read the posts from now on; [`invite_all`](Self::invite_all) can
    /// include the earlier ones. A repeat returns the ticket again.
    ///
    /// # Errors
    /// [`GroupsError`] if this node is not the owner, or the account's type cannot receive group
    /// keys.
    pub async fn invite(
        &self,
        account: &AccountKey,
        hosts: bool,
    ) -> Result<GroupTicket, GroupsError> {
        let mut invitation = GroupInvitation::new().member(account.clone());
        if hosts {
            invitation = invitation.host(account.did());
        }
        self.invite_all(invitation).await
    }

    /// Adds an account as a host only. It stores and serves posts but cannot decrypt them.
    ///
    /// # Errors
    /// Those of [`invite`](Self::invite).
    pub async fn invite_host(&self, account: Did) -> Result<GroupTicket, GroupsError> {
        self.invite_all(GroupInvitation::new().host(account)).await
    }

    /// Removes an account and rotates the group key, so that it cannot read later posts. That holds once
    /// another host has the new roster, if the group has one. Until then, [`GroupStatus::unshared`] lists the removal,
    /// and [`Node::shutdown`] hands it over or reports it.
    ///
    /// # Errors
    /// [`GroupsError`]
    pub async fn remove(&self, account: Did) -> Result<GroupView, GroupsError> {
        let group = self.id;
        self.node.group_view(Ask::Remove { group, account }).await
    }

    /// Writes up to [`POSTS_PER_ASK`] posts of at most [`POST_BODY_MAX_BYTES`] each, and returns
    /// once they are on this node's disk. Posts that fit in one store transaction are committed
    /// together. [`post_one`](Self::post_one) takes a single body.
    ///
    /// # Errors
    /// [`GroupsError`]
    pub async fn post(&self, bodies: Vec<Vec<u8>>) -> Result<Vec<Posted>, GroupsError> {
        let group = self.id;
        match self.asked(Ask::Post { group, bodies }).await? {
            Reply::Posted(posted) => Ok(posted),
            _ => Err(GroupsError::Closed),
        }
    }

    /// Like [`post`](Self::post), but safe to repeat: for 7 days, the same `key` and bodies return
    /// the first posts, also after a restart.
    ///
    /// # Errors
    /// Those of [`post`](Self::post), and [`GroupsError::KeyReused`] if the bodies differ.
    pub async fn post_once(
        &self,
        key: &str,
        bodies: Vec<Vec<u8>>,
    ) -> Result<Vec<Posted>, GroupsError> {
        Ok(self
            .try_post(bodies, &PostOptions::default().key(key))
            .await?
            .posts)
    }

    /// Reads up to `most` local posts, starting at number `from`. The limit is [`PAGE_MAX`]. A
    /// reader that resumes at its last number plus one gets each post once, in its author's order.
    /// [`follow`](Self::follow) does that for you. This node's [`unsent`](Self::unsent) posts have no number yet.
    ///
    /// The first read after a start, a join or an outage waits up to 5 seconds for a sync, if the host is answering.
    /// [`Page::is_current`] says whether that has completed. It is false after a removal, and while the page ends at a post
    /// whose key is in flight.
    ///
    /// # Errors
    /// [`GroupsError`]
    pub async fn read(&self, from: u64, most: usize) -> Result<Page, GroupsError> {
        let has_synced = self.await_first_sync().await;
        let mut page = self.page(from, most).await?;
        page.is_current &= has_synced;
        Ok(page)
    }

    /// Like [`read`](Self::read), from a cursor, which stays valid if this node goes back in time. Store the page's
    /// cursor together with the effects of its posts. The page is empty only if no post comes within `wait`.
    ///
    /// The default cursor starts with the oldest retained post. [`CursorPage::missed`] counts the posts that retention
    /// evicted before the reader reached them.
    ///
    /// # Errors
    /// [`GroupsError::NotKnown`] if the node has left the group, or the cursor is of another group. A call that
    /// would wait fails if this node was removed.
    pub async fn read_after(
        &self,
        mut cursor: GroupCursor,
        most: usize,
        wait: Duration,
    ) -> Result<CursorPage, GroupsError> {
        let (started, mut watch, mut missed) = (Instant::now(), self.watch(), 0);
        let has_synced = self.await_first_sync().await;
        loop {
            let mut page = self
                .node
                .parts()
                .groups
                .read_after(self.id, cursor, most)
                .await?;
            page.missed += missed;
            let left = wait.saturating_sub(started.elapsed());
            if !page.posts.is_empty() || !page.has_more && left.is_zero() {
                self.hide_refused(&mut page.posts);
                page.is_current &= has_synced;
                return Ok(page);
            }
            if !page.has_more {
                self.check_standing().await?;
                let _ = timeout(left, watch.changed()).await;
            }
            (cursor, missed) = (page.cursor, page.missed);
        }
    }

    /// A cursor after the posts that the host has now. If no host answers within 5 seconds, it is after those that this
    /// node has.
    ///
    /// # Errors
    /// [`GroupsError`]
    pub async fn cursor_at_end(&self) -> Result<GroupCursor, GroupsError> {
        self.catches_up(&self.view().await?).await;
        self.pin(GroupCursor::now()).await
    }

    /// A cursor before each author's last post. Unlike [`GroupCursor::latest`], it first waits up to 5 seconds for a
    /// sync, so that no post which its author has replaced passes for the last.
    ///
    /// # Errors
    /// [`GroupsError`]
    pub async fn cursor_at_last(&self) -> Result<GroupCursor, GroupsError> {
        self.catches_up(&self.view().await?).await;
        self.pin(GroupCursor::latest()).await
    }

    /// Streams stored posts and then new ones, starting at number `from`, in the order of
    /// [`read`](Self::read). If this node is removed, the stream fails after the last post that it has.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let node = overlane_runtime::testing::node().await?;
    /// let group = node.create_group("chat", &[]).await?;
    /// group.post_one("hello").await?;
    /// let mut posts = group.follow(0);
    /// assert_eq!(posts.next().await?.text(), Some("hello"));
    /// # Ok(()) }
    /// ```
    pub fn follow(&self, from: u64) -> Follow {
        Follow::new(self.clone(), from)
    }

    /// Counts the posts from number `from` on, and returns the number at which future posts begin.
    ///
    /// # Errors
    /// [`GroupsError`]
    pub async fn backlog(&self, from: u64) -> Result<Backlog, GroupsError> {
        let group = self.id;
        self.node
            .parts()
            .groups
            .query(move |groups, now| groups.backlog(group, from, now))
            .await
    }

    /// Counts the retained and the missed posts after a cursor, without reading them.
    ///
    /// # Errors
    /// Those of [`read_after`](Self::read_after).
    pub async fn backlog_after(&self, cursor: GroupCursor) -> Result<Backlog, GroupsError> {
        let group = self.id;
        self.node
            .parts()
            .groups
            .query(move |groups, now| groups.backlog_after(group, &cursor, now))
            .await
    }

    /// Returns the group's unsent, refused and held posts, its gaps, and whether this node was removed.
    ///
    /// # Errors
    /// [`GroupsError`]
    pub async fn status(&self) -> Result<GroupStatus, GroupsError> {
        let (groups, group) = (&self.node.parts().groups, self.id);
        if !groups.is_open() {
            return Err(GroupsError::NotKnown { group });
        }
        groups
            .query(move |groups, now| groups.status_of(group, now))
            .await
    }

    /// The limits by which this node evicts the group's posts: the group's [own](GroupStatus::retention), or else
    /// the node's.
    ///
    /// # Errors
    /// [`GroupsError`]
    pub async fn limits(&self) -> Result<Retention, GroupsError> {
        let (own, node) = (
            self.status().await?.retention,
            self.node.parts().groups.retention,
        );
        let has_own_size = own.keep_posts.or(own.keep_max_bytes).is_some();
        Ok(Retention {
            entries: own.keep_posts.unwrap_or(node.entries),
            bytes: own.keep_max_bytes.unwrap_or(node.bytes),
            age_ms: own.keep_ms.unwrap_or(node.age_ms),
            full: if has_own_size {
                Full::Oldest
            } else {
                node.full
            },
        })
    }

    /// Replaces the group's own limits on this node. Lower ones evict posts. Limits that would not hold one post are
    /// raised.
    ///
    /// ```
    /// # use overlane_runtime::{Node, groups::GroupRetention};
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let node = overlane_runtime::testing::node().await?;
    /// let config = node.create_group("config", &[]).await?;
    /// config.set_retention(GroupRetention::default().keep_latest(true)).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`GroupsError`]
    pub async fn set_retention(&self, mut retention: GroupRetention) -> Result<(), GroupsError> {
        let post_bytes = 2 * POST_BODY_MAX_BYTES as u64;
        retention.keep_posts = retention.keep_posts.map(|posts| posts.max(1));
        retention.keep_max_bytes = retention.keep_max_bytes.map(|bytes| bytes.max(post_bytes));
        let (groups, group) = (&self.node.parts().groups, self.id);
        let set = groups
            .command(move |groups, id, now| groups.set_group_retention(id, group, retention, now));
        set.await.map(drop)
    }

    /// Syncs with the host `with`, or with the current host, and returns the host and the result.
    ///
    /// # Errors
    /// [`GroupsError`] if the sync could not start.
    pub async fn sync(&self, with: Option<Did>) -> Result<(Did, Report), GroupsError> {
        self.node.parts().waits.opened().await;
        let group = self.id;
        match self.asked(Ask::Sync { group, with }).await? {
            Reply::Synced(with, report) => Ok((with, *report)),
            _ => Err(GroupsError::Closed),
        }
    }

    /// Estimates what [`sync`](Self::sync) would transfer, by comparing post ids without sending
    /// posts.
    ///
    /// # Errors
    /// [`GroupsError`] if the host does not complete the comparison.
    pub async fn plan(&self, with: Option<Did>) -> Result<PlanView, GroupsError> {
        self.node.parts().waits.opened().await;
        let group = self.id;
        match self.asked(Ask::Plan { group, with }).await? {
            Reply::Planned(plan) => Ok(plan),
            _ => Err(GroupsError::Closed),
        }
    }

    /// Leaves the group and deletes its local posts. The owner is notified once, and the account
    /// stays on the roster unless that notice arrives. Waiting readers end with [`GroupsError::NotKnown`].
    ///
    /// # Errors
    /// [`GroupsError::OwnerStays`] if this node is the owner and others remain.
    pub async fn leave(self) -> Result<(), GroupsError> {
        let group = self.id;
        self.asked(Ask::Leave { group }).await.map(drop)
    }

    /// This node's posts that were refused or lost, oldest first. They stay until they are [retried](Self::retry) or
    /// [discarded](Self::discard).
    ///
    /// # Errors
    /// [`GroupsError`]
    pub async fn refused(&self) -> Result<Vec<RefusedPost>, GroupsError> {
        let group = self.id;
        self.node
            .parts()
            .groups
            .query(move |groups, _| groups.refused_posts(group))
            .await
    }

    /// Posts the bodies of these [`refused`](Self::refused) posts again, in the order in which they were written, and
    /// takes them off that list. They get new ids and today's date.
    ///
    /// # Errors
    /// [`GroupsError::NotKept`] if one is not on the list or has no body, and those of [`post`](Self::post).
    pub async fn retry(&self, posts: Vec<EnvelopeId>) -> Result<Vec<Posted>, GroupsError> {
        let group = self.id;
        match self.asked(Ask::Retry { group, posts }).await? {
            Reply::Posted(posted) => Ok(posted),
            _ => Err(GroupsError::Closed),
        }
    }

    /// Deletes these [`refused`](Self::refused) posts.
    ///
    /// # Errors
    /// [`GroupsError::NotKept`] if one is not on the list.
    pub async fn discard(&self, posts: Vec<EnvelopeId>) -> Result<(), GroupsError> {
        let group = self.id;
        self.asked(Ask::Discard { group, posts }).await.map(drop)
    }

    /// Whether the handle of an application may use the group.
    fn is_granted(&self) -> bool {
        let grant = self.node.grant();
        grant.is_none_or(|grant| grant.groups.contains(&self.id))
    }

    /// Fails if this node was removed, so that no post will come.
    async fn check_standing(&self) -> Result<(), GroupsError> {
        let group = self.id;
        let groups = &self.node.parts().groups;
        groups
            .query(move |groups, _| groups.check_standing(group))
            .await
    }

    fn watch(&self) -> GroupWatch {
        self.node.parts().groups.events.watch(self.id)
    }

    /// Fixes a new cursor's start, so that it counts the posts that are evicted before its first read.
    async fn pin(&self, cursor: GroupCursor) -> Result<GroupCursor, GroupsError> {
        let group = self.id;
        self.node
            .parts()
            .groups
            .query(move |groups, now| groups.pin_cursor(group, cursor, now))
            .await
    }

    async fn page(&self, from: u64, most: usize) -> Result<Page, GroupsError> {
        let ask = Ask::Read {
            group: self.id,
            from,
            most,
            complete: true,
        };
        match self.asked(ask).await? {
            Reply::Page(mut page) => {
                self.hide_refused(&mut page.posts);
                Ok(page)
            }
            _ => Err(GroupsError::Closed),
        }
    }

    /// A hidden post keeps its number, and is readable once its author is accepted.
    fn hide_refused(&self, posts: &mut [PostView]) {
        let contacts = self.node.contacts().list();
        for post in posts {
            post.body.take_if(|_| !contacts.shows_posts(post.author));
        }
    }

    async fn asked(&self, ask: Ask) -> Result<Reply, GroupsError> {
        self.node.parts().groups.ask(ask).await
    }
}
