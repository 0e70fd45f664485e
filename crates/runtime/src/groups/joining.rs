//! Joins a group, with its whole log or a part of it.

use overlane_core::Did;
use overlane_link::{LinkError, LinkStatus};
use overlane_peer::groups::{TicketSearch, is_same_name};
use tokio::time::{Duration, Instant, sleep, timeout};

use super::{FetchFrom, Group, GroupTicket, GroupsError};
use crate::NodeError;
use crate::membership::Members;
use crate::node::Node;

/// How long joining a group waits for a link that is already being opened.
const LINK_WITHIN: Duration = Duration::from_secs(2);

/// How long a join waits for the overlay's roster to list a host that has just been admitted.
const ADMISSION_WITHIN: Duration = Duration::from_secs(1);

/// How long a list of invitations waits for members that do not answer.
const INVITATIONS_WITHIN: Duration = Duration::from_millis(1_500);

/// The options of [`Node::join_group_with`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct JoinOptions {
    /// A local name for the group, instead of the owner's.
    pub name: Option<String>,
    /// The part of the log that this node fetches. A host fetches all of it.
    pub fetch: FetchFrom,
    /// Whether a group that this node has already is returned, unless it has another local name than `name`.
    pub exist_ok: bool,
}

impl JoinOptions {
    /// Sets the group's local name.
    #[must_use]
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.name = Some(name.into());
        self
    }

    /// Makes the join safe to repeat, as at every start of a program, also while the hosts are offline.
    #[must_use]
    pub fn exist_ok(mut self, exist_ok: bool) -> Self {
        self.exist_ok = exist_ok;
        self
    }

    /// Sets the part of the log to fetch.
    #[must_use]
    pub fn fetch(mut self, from: FetchFrom) -> Self {
        self.fetch = from;
        self
    }
}

impl Members {
    /// Joins the group `name`, whose ticket it finds as [`group_ticket`](Self::group_ticket) does. A group that this
    /// node has under that name is returned without the network, unless this node was removed from it.
    ///
    /// # Errors
    /// Those of [`group_ticket`](Self::group_ticket) and [`Node::join_group_with`].
    pub async fn join_group(
        &self,
        name: &str,
        owner: Option<Did>,
        options: JoinOptions,
    ) -> Result<Group, GroupsError> {
        if options.name.is_none()
            && let Some(group) = self.0.find_group(name.trim()).await?
        {
            let view = group.view().await?;
            if owner.is_none_or(|owner| owner == view.owner) {
                if view.removed {
                    return self
                        .0
                        .join_by_ticket(&view.ticket(), options.exist_ok(true))
                        .await;
                }
                return group.rejoined(None).await;
            }
        }
        let ticket = self.group_ticket(name, owner).await?;
        self.0.join_group_with(&ticket, options).await
    }

    /// Asks the members for the ticket of the group `name`, to which this node is invited. One of its hosts must be
    /// online. `owner` chooses among several groups of that name; without it, one that the overlay's owner hosts wins.
    ///
    /// ```no_run
    /// # async fn example(node: overlane_runtime::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// let ticket = node.members().group_ticket("lunch", None).await?;
    /// let group = node.join_group(&ticket, None).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`GroupsError::NotInvited`] within 8 seconds, [`GroupsError::AmbiguousName`] or [`GroupsError::BadName`].
    pub async fn group_ticket(
        &self,
        name: &str,
        owner: Option<Did>,
    ) -> Result<GroupTicket, GroupsError> {
        self.ready().await;
        let parts = self.0.parts();
        let mut search =
            TicketSearch::new(name, owner, self.possible_hosts()).ok_or(GroupsError::BadName)?;
        // On the overlay's owner, the first member in the list is an arbitrary one.
        if owner.is_none()
            && self
                .0
                .membership()
                .is_some_and(|membership| membership.is_owner())
        {
            search = search.asking_all();
        }
        loop {
            search = parts
                .groups
                .query(move |groups, now| {
                    groups.search(&mut search, now);
                    Ok(search)
                })
                .await?;
            match search.result() {
                Some(result) => return result,
                None => sleep(Duration::from_millis(TicketSearch::POLL_MS)).await,
            }
        }
    }

    /// The tickets of the groups to which this node is invited, and which it has not joined. It asks the overlay's
    /// owner, and every named member that is not confined. Each has 1.5 seconds to answer, and reports up to 8 groups.
    ///
    /// # Errors
    /// The group store has failed, or the node has shut down.
    pub async fn group_invitations(&self) -> Result<Vec<GroupTicket>, GroupsError> {
        self.ready().await;
        let mut asked = self.possible_hosts();
        if let Some(team) = self.0.membership() {
            // The other members may be a fleet of devices on metered lines.
            let is_colleague = |member| team.name_of(member).is_some() && !team.confines(member);
            asked.retain(|&member| member == team.owner() || is_colleague(member));
        } else {
            asked.clear();
        }
        let mut search = TicketSearch::for_any(asked).ok_or(GroupsError::BadName)?;
        let groups = &self.0.parts().groups;
        let began = Instant::now();
        loop {
            search = groups
                .query(move |groups, now| {
                    groups.search(&mut search, now);
                    Ok(search)
                })
                .await?;
            if search.result().is_some() || began.elapsed() >= INVITATIONS_WITHIN {
                break;
            }
            sleep(Duration::from_millis(TicketSearch::POLL_MS)).await;
        }
        let joined = self.0.groups().await?;
        let mut tickets = search.found().to_vec();
        tickets.retain(|ticket| joined.iter().all(|view| view.group != ticket.group));
        Ok(tickets)
    }

    /// The members whose answers this node accepts, with the overlay's owner first.
    fn possible_hosts(&self) -> Vec<Did> {
        let mut members = self.accounts().unwrap_or_default();
        members.retain(|&member| self.0.parts().registrar.gate().accepts(member));
        let owner = self.0.membership().map(|membership| membership.owner());
        members.sort_by_key(|&member| Some(member) != owner);
        members
    }
}

impl Group {
    /// The result of a repeated join, which asks for this local name.
    async fn rejoined(self, name: Option<&str>) -> Result<Self, GroupsError> {
        let view = self.view().await?;
        if name.is_some_and(|name| !is_same_name(name, &view.name)) {
            return Err(GroupsError::KnownAlready { name: view.name });
        }
        self.status().await?.check_hosts()?;
        Ok(self)
    }
}

impl Node {
    pub(super) async fn join_by_ticket(
        &self,
        ticket: &GroupTicket,
        options: JoinOptions,
    ) -> Result<Group, GroupsError> {
        if ticket.network != self.inspect().network() {
            return Err(GroupsError::OtherNetwork {
                invited: ticket.network,
                own: self.inspect().network(),
            });
        }
        let group = self.group(ticket.group);
        // A repeat dials too, because the ticket's address may be this node's only way to the host.
        if let Err(error) = self.link_for(ticket).await
            && group.view().await.is_err()
        {
            return Err(error);
        }
        let join = || {
            let ticket = ticket.clone();
            let JoinOptions { name, fetch, .. } = options.clone();
            let groups = &self.parts().groups;
            groups.command(move |groups, id, now| groups.join_from(id, ticket, name, fetch, now))
        };
        let mut joined = join().await;
        if matches!(joined, Err(GroupsError::OtherOverlay { .. })) {
            self.members().ready().await;
            sleep(ADMISSION_WITHIN).await;
            joined = join().await;
        }
        match joined {
            Err(GroupsError::KnownAlready { .. }) if options.exist_ok => {
                group.rejoined(options.name.as_deref()).await
            }
            joined => joined.map(|_| group),
        }
    }

    /// Fails only if this node is open, and the ticket's node is in a private overlay.
    async fn link_for(&self, ticket: &GroupTicket) -> Result<(), GroupsError> {
        self.parts().groups.first_syncs.forget(ticket.group);
        // The link that is opening may lead to a host, and a second dial would replace it.
        self.parts().waits.opened().await;
        let Some(url) = &ticket.url else {
            return Ok(());
        };
        let lock = self.parts().groups.dials.of(url.clone());
        let Ok(_dialling) = lock.try_lock() else {
            // The dial in progress serves this join too.
            drop(lock.lock().await);
            return Ok(());
        };
        let serves = |link: &LinkStatus| {
            link.peer == ticket.owner
                || ticket.hosts.contains(&link.peer)
                || link.dialed_url.as_ref() == Some(url)
        };
        let is_up = |link: &LinkStatus| self.parts().up.borrow().contains_key(&link.link);
        if self.links().iter().any(|link| serves(link) && is_up(link)) {
            return Ok(());
        }
        // The host may still be reachable through the ring, or through a link that is being opened.
        if let Err(error) = self.connect_for_ticket(url, None).await {
            tracing::debug!(%error, "no link to where the ticket says");
            // A private node has its roster to tell by.
            if self.membership().is_none()
                && let NodeError::Link(LinkError::RefusedByPeer { code, .. }) = &error
                && code.starts_with("overlay/")
            {
                return Err(GroupsError::OtherOverlay {
                    owner: ticket.owner,
                });
            }
            let host = ticket.hosts.first().copied().unwrap_or(ticket.owner);
            let _ = timeout(LINK_WITHIN, self.await_route(host)).await;
        }
        Ok(())
    }
}
