//! Groups: encrypted logs that several accounts write and read, stored by hosts that need not be
//! able to read them.
//!
//! The node that creates a group owns it, controls its roster and hosts it, optionally with other
//! hosts. An invited node joins with a ticket and then syncs with a host automatically. A post is
//! on the local disk when [`Group::post`] returns, and gets its number when a host stores it.
//!
//! `docs/reference/security.md` describes what hosts and removed members can see.

mod follow;
mod invitation;
mod posting;
mod subscriptions;

use overlane_core::Did;
use overlane_core::identity::AccountKey;
use overlane_core::seal::SealingKey;
use overlane_peer::groups::{Ask, Reply};
use tokio::sync::broadcast;
use tokio::time::{Duration, Instant, timeout};

pub use invitation::GroupInvitation;
pub use overlane_core::group::{GROUP_HOSTS_MAX, GROUP_MEMBERS_MAX, GroupId, POST_BODY_MAX_BYTES};
pub use overlane_recon::{End, Report};
pub use overlane_relay::log::{EnvelopeId, Full, Retention};

pub use overlane_peer::groups::{
    ASKS_WAITING_MAX, BadGroupTicket, CourseView, GROUPS_MAX, GroupCounters, GroupEvent,
    GroupNumbers, GroupTicket, GroupView, GroupsError, NAME_MAX_BYTES, PAGE_MAX, POSTS_PER_ASK,
    POSTS_WAITING_MAX, Page, PlanView, PostView, Posted, RefusedPost,
};

pub use follow::Follow;
pub use overlane_delivery::{SUBSCRIPTION_MAX_BYTES, SUBSCRIPTION_WINDOW, SUBSCRIPTIONS_MAX};
pub use overlane_peer::groups::{
    Backlog, BadGroupCursor, CursorPage, Gap, GroupCursor, GroupStatus,
};
pub use posting::{PostOptions, PostedBatch};
pub(crate) use subscriptions::feed_subscriptions;
pub use subscriptions::{
    Start, Subscription, SubscriptionError, SubscriptionStatus, Subscriptions,
};

use crate::node::Node;

/// How long joining a group waits for a link that is already being opened.
const LINK_WITHIN: Duration = Duration::from_secs(2);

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

impl Node {
    /// Creates a group that this node owns and hosts. `hosts` are additional hosts, which must
    /// still join it.
    ///
    /// # Cancel safety
    /// The group may be created anyway. Its name is then taken, and [`groups`](Self::groups) lists it.
    ///
    /// # Errors
    /// [`GroupsError`] if the name is invalid or taken, or a limit is reached.
    pub async fn create_group(&self, name: &str, hosts: &[Did]) -> Result<Group, GroupsError> {
        let name = name.to_owned();
        let hosts = hosts.to_vec();
        let view = self.group_view(Ask::Create { name, hosts }).await?;
        Ok(self.group(view.group))
    }

    /// Joins a group as a member, a host or both, as its roster specifies. The node first dials the
    /// ticket's URL, if it has one.
    ///
    /// Returns once the roster has arrived or every host has been tried. In the second case, the
    /// node keeps retrying in the background.
    ///
    /// # Cancel safety
    /// A join that is past its dial goes on in the background. A repeat then fails with
    /// [`GroupsError::KnownAlready`], and [`group`](Self::group) gives the handle.
    ///
    /// # Errors
    /// [`GroupsError`]
    pub async fn join_group(
        &self,
        ticket: &GroupTicket,
        name: Option<&str>,
    ) -> Result<Group, GroupsError> {
        if let Some(url) = &ticket.url {
            // The host may still be reachable through the ring, or through a link that is being
            // opened.
            if let Err(error) = self.connect(url).await {
                tracing::debug!(%error, "no link to where the ticket says");
                let host = ticket.hosts.first().copied().unwrap_or(ticket.owner);
                let _ = timeout(LINK_WITHIN, self.reachable(host)).await;
            }
        }
        let (ticket, name) = (ticket.clone(), name.map(str::to_owned));
        let view = self.group_view(Ask::Join { ticket, name }).await?;
        Ok(self.group(view.group))
    }

    /// Returns a handle to the group with this id, without checking that it exists.
    pub fn group(&self, id: GroupId) -> Group {
        let node = self.clone();
        Group { node, id }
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

    /// Returns totals and counters of all groups. They are empty if the node has no group store.
    ///
    /// # Errors
    /// [`GroupsError::StoreFailed`], [`GroupsError::Closed`].
    pub async fn group_numbers(&self) -> Result<GroupNumbers, GroupsError> {
        if !self.parts().groups.is_open() {
            return Ok(GroupNumbers::default());
        }
        match self.parts().groups.ask(Ask::Numbers).await? {
            Reply::Numbers(numbers) => Ok(numbers),
            _ => Err(GroupsError::Closed),
        }
    }

    /// Returns the [`status`](Group::status) of every group. It is empty if the node has no group store.
    ///
    /// # Errors
    /// [`GroupsError::StoreFailed`], [`GroupsError::Closed`].
    pub async fn group_statuses(&self) -> Result<Vec<GroupStatus>, GroupsError> {
        match self.parts().groups.is_open() {
            true => self.parts().groups.statuses().await,
            false => Ok(Vec::new()),
        }
    }

    /// Subscribes to group events. A receiver that lags by more than
    /// [`EVENTS_KEPT_MAX`](crate::EVENTS_KEPT_MAX) events is told how many it missed.
    pub fn group_events(&self) -> broadcast::Receiver<GroupEvent> {
        self.parts().groups.events()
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
        let groups = self.node.groups().await?;
        let mut groups = groups.into_iter();
        let group = self.id;
        let view = groups.find(|it| it.group == group);
        view.ok_or(GroupsError::NotKnown { group })
    }

    /// Adds an account as a member, and optionally as a host, and returns its ticket. The member
    /// can read posts from the current key epoch onwards; [`invite_all`](Self::invite_all) can
    /// include the earlier ones.
    ///
    /// # Errors
    /// [`GroupsError`] if this node is not the owner, or the account's type cannot receive group
    /// keys.
    pub async fn invite(
        &self,
        account: &AccountKey,
        hosts: bool,
    ) -> Result<GroupTicket, GroupsError> {
        let key = SealingKey::of_account(account).ok_or(GroupsError::NoSealingKey)?;
        self.invited(account.did(), Some(key), hosts).await
    }

    /// Adds an account as a host only. It stores and serves posts but cannot decrypt them.
    ///
    /// # Errors
    /// Those of [`invite`](Self::invite).
    pub async fn invite_host(&self, account: Did) -> Result<GroupTicket, GroupsError> {
        self.invited(account, None, true).await
    }

    /// Removes an account and rotates the group key, so that it cannot read later posts. Hosts stop
    /// serving it once they have the new roster.
    ///
    /// # Errors
    /// [`GroupsError`]
    pub async fn remove(&self, account: Did) -> Result<GroupView, GroupsError> {
        let group = self.id;
        self.node.group_view(Ask::Remove { group, account }).await
    }

    /// Writes up to [`POSTS_PER_ASK`] posts of at most [`POST_BODY_MAX_BYTES`] each, and returns
    /// once they are on this node's disk. Posts that fit in one store transaction are committed
    /// together.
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
    ///
    /// # Errors
    /// [`GroupsError`]
    pub async fn read(&self, from: u64, most: usize) -> Result<Page, GroupsError> {
        self.page(from, most).await
    }

    /// Like [`read`](Self::read), from a cursor, which stays valid if this node goes back in time. Store the page's
    /// cursor together with the effects of its posts. The page is empty only if no post comes within `wait`.
    ///
    /// # Errors
    /// [`GroupsError::NotKnown`] if the node has left the group, or the cursor is of another group.
    pub async fn read_after(
        &self,
        mut cursor: GroupCursor,
        most: usize,
        wait: Duration,
    ) -> Result<CursorPage, GroupsError> {
        let started = Instant::now();
        loop {
            let mut events = self.node.group_events();
            let mut page = self
                .node
                .parts()
                .groups
                .read_after(self.id, cursor, most)
                .await?;
            let left = wait.saturating_sub(started.elapsed());
            if !page.posts.is_empty() || !page.has_more && left.is_zero() {
                self.hide_refused(&mut page.posts);
                return Ok(page);
            }
            if !page.has_more {
                let _ = timeout(left, subscriptions::changed(&mut events, self.id)).await;
            }
            cursor = page.cursor;
        }
    }

    /// Streams stored posts and then new ones, starting at number `from`, in the order of
    /// [`read`](Self::read).
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let node = overlane_runtime::Node::in_memory().await?;
    /// let group = node.create_group("chat", &[]).await?;
    /// group.post(vec!["hello".into()]).await?;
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
        self.node.parts().groups.backlog(self.id, from).await
    }

    /// Returns the group's unsent, refused and held posts, its gaps, and whether this node was removed.
    ///
    /// # Errors
    /// [`GroupsError`]
    pub async fn status(&self) -> Result<GroupStatus, GroupsError> {
        let (statuses, group) = (self.node.group_statuses().await?, self.id);
        let status = statuses.into_iter().find(|status| status.group == group);
        status.ok_or(GroupsError::NotKnown { group })
    }

    /// Syncs with the host `with`, or with the current host, and returns the host and the result.
    ///
    /// # Errors
    /// [`GroupsError`] if the sync could not start.
    pub async fn sync(&self, with: Option<Did>) -> Result<(Did, Report), GroupsError> {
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
        let group = self.id;
        match self.asked(Ask::Plan { group, with }).await? {
            Reply::Planned(plan) => Ok(plan),
            _ => Err(GroupsError::Closed),
        }
    }

    /// Leaves the group and deletes its local posts. The owner is notified once, and the account
    /// stays on the roster unless that notice arrives.
    ///
    /// # Errors
    /// [`GroupsError::OwnerStays`] if this node is the owner and others remain.
    pub async fn leave(self) -> Result<(), GroupsError> {
        let group = self.id;
        self.asked(Ask::Leave { group }).await.map(drop)
    }

    /// This node's posts that no host accepted in the last 90 days, oldest first.
    ///
    /// # Errors
    /// [`GroupsError`]
    pub async fn refused(&self) -> Result<Vec<RefusedPost>, GroupsError> {
        self.node.parts().groups.refused(self.id).await
    }

    async fn invited(
        &self,
        account: Did,
        member: Option<SealingKey>,
        hosts: bool,
    ) -> Result<GroupTicket, GroupsError> {
        let ask = Ask::Invite {
            group: self.id,
            account,
            member,
            hosts,
        };
        self.ticket_in(self.asked(ask).await?)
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
