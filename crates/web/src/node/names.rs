//! The published names of members, and groups by name.

use overlane_core::Did;
use overlane_core::identity::AccountKey;
use overlane_host::lifecycle::NameWait;
use overlane_peer::groups::{BadGroupTicket, GroupTicket, GroupView, TicketSearch};
use overlane_peer::membership::{PublishedName, folded_name};

use super::Node;
use crate::error::{Error, Result};
use crate::link::platform::{sleep, wall_ms};

/// The most names that an error suggests.
const SUGGESTIONS_MAX: usize = 5;

/// An account as the application gave it.
pub(crate) enum Destination {
    Address(Did, Option<AccountKey>),
    /// With the error for the case that no member has this name.
    Name(String, Error),
}

impl Node {
    /// The account by the current names, or by the saved ones if no peer is answering.
    pub(crate) async fn resolve(&self, to: &Destination) -> Result<Did> {
        if let Some(wait) = self.name_wait(to) {
            self.run(wait).await?;
        }
        self.resolve_now(to)
    }

    /// The wait that [`resolve`](Self::resolve) needs, if any.
    pub(super) fn name_wait(&self, to: &Destination) -> Option<NameWait> {
        let Destination::Name(name, _) = to else {
            return None;
        };
        let membership = self.gate().current()?;
        let wait = NameWait::new(name.clone(), false);
        wait.is_needed(&membership, self.readiness(), wall_ms())
            .then_some(wait)
    }

    /// The account by the names that the node has. If a public key comes with it, the node learns that.
    pub(super) fn resolve_now(&self, to: &Destination) -> Result<Did> {
        let (did, key) = match to {
            Destination::Address(did, key) => (*did, key.clone()),
            Destination::Name(name, unknown) => self.resolve_name(name, unknown.clone())?,
        };
        if let Some(key) = key {
            self.learn(key);
        }
        Ok(did)
    }

    /// The name to show for an account.
    pub(crate) fn published_name(&self, account: Did) -> Option<String> {
        self.gate()
            .current()?
            .names()
            .name(account)
            .map(str::to_owned)
    }

    /// All names, including those that have moved.
    pub(crate) async fn published_names(&self) -> Result<Vec<PublishedName>> {
        if self
            .gate()
            .current()
            .is_some_and(|membership| membership.follows_names())
        {
            self.ready().await?;
        }
        let current = self.gate().current();
        Ok(current.map_or_else(Vec::new, |current| {
            current.names().iter().cloned().collect()
        }))
    }

    /// The account and key behind a name. `unknown` is the error without one, which gains a hint.
    fn resolve_name(&self, name: &str, mut unknown: Error) -> Result<(Did, Option<AccountKey>)> {
        let Some(membership) = self.gate().current() else {
            return Err(unknown);
        };
        let names = membership.names();
        if let Some(held) = names.find(name) {
            let to = held.account;
            if let Some(rival) = held.rival {
                let message = format!(
                    "both {to} and {rival} have the name {}; an administrator must rename one",
                    held.name
                );
                return Err(Error::usage("contact/name_contested", message));
            }
            let Some(from) = held.moved_from else {
                return Ok((to, names.key(to).cloned()));
            };
            let message = format!(
                "the name {} has moved from {from} to {to}; acceptName confirms that",
                held.name
            );
            return Err(Error::usage("contact/name_moved", message));
        }
        let initial = folded_name(name).chars().next();
        let close = names
            .iter()
            .map(|held| held.name.as_str())
            .filter(|known| known.chars().next() == initial);
        let close = Vec::from_iter(close.take(SUGGESTIONS_MAX));
        let hint = match names.renamed(name) {
            Some(now) => format!("; that member is now called {now}"),
            None if close.is_empty() => String::new(),
            None => format!("; did you mean {}?", close.join(" or ")),
        };
        unknown.message = format!("{}, or a member's name{hint}", unknown.message);
        Err(unknown)
    }

    pub(crate) fn accept_name(&self, name: &str) -> Result {
        let current = self.gate().current();
        let account =
            current.and_then(|current| current.names().find(name).map(|held| held.account));
        let unknown = || Error::usage("api/bad_destination", "no member has this published name");
        self.links.accept_name(account.ok_or_else(unknown)?);
        Ok(())
    }

    /// The group with this local name, so that a repeated join needs no network.
    pub(crate) async fn joined_group(
        &self,
        name: &str,
        owner: Option<Did>,
    ) -> Result<Option<GroupView>> {
        let name = name.trim().to_owned();
        let view = self.query_groups(move |groups, _| {
            groups
                .find(&name)
                .map(|group| groups.view_of(group))
                .transpose()
        });
        Ok(view
            .await?
            .filter(|view| owner.is_none_or(|owner| owner == view.owner)))
    }

    /// Asks the members for the ticket of the group `name`.
    pub(crate) async fn find_group_ticket(
        &self,
        name: &str,
        owner: Option<Did>,
    ) -> Result<GroupTicket> {
        self.ready().await?;
        let search = self.gate().current().and_then(|membership| {
            let others = membership
                .roster()
                .entries()
                .map(|(did, _)| did)
                .filter(|did| *did != membership.owner());
            let mut asked = Vec::from_iter(std::iter::once(membership.owner()).chain(others));
            asked.retain(|&did| {
                did != membership.account()
                    && membership.check(did).is_ok()
                    && self.gate().accepts(did)
            });
            TicketSearch::new(name, owner, asked)
        });
        let mut search = search.ok_or_else(|| Error::usage("group/bad_ticket", BadGroupTicket))?;
        loop {
            let step = self.query_groups(move |groups, now| {
                groups.search(&mut search, now);
                Ok(search)
            });
            search = step.await?;
            if let Some(result) = search.result() {
                return Ok(result?);
            }
            sleep(TicketSearch::POLL_MS).await;
        }
    }
}
