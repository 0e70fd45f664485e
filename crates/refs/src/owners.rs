//! Redials the owners whose tickets this node has redeemed. An owner may be on another ring, where no ping finds it.
//!
//! Invariant: an unreachable owner is dialled for as long as frames wait for it or references are shared with it, also
//! after a restart.

use std::collections::VecDeque;

use overlane_core::Did;
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_relay::refs::table::{LinkId, Local};

use super::absence::PING_WAIT_MS;
use super::records::AddressRow;
use super::rows::Key;
use super::{Now, References, STALL_MAX_MS, TICKET_URL_MAX_BYTES};

/// The most dials in progress. Further owners wait.
pub const REDIALS_MAX: usize = 8;

/// The delay after a dial is this fraction of the time for which its owner has been sought.
const BACKOFF_DIVISOR: u64 = 4;

/// The longest delay while calls wait, in milliseconds.
const CALLING_DELAY_MAX_MS: u64 = 30_000;

/// The longest delay otherwise, in milliseconds.
const IDLE_DELAY_MAX_MS: u64 = 600_000;

/// The backoff starts anew if the owner was reached at least this long ago, in milliseconds.
const STABLE_MS: u64 = 60_000;

#[derive(Debug, Default)]
pub(super) struct Owners {
    known: OrderedMap<LinkId, Owner>,
    due: VecDeque<LinkId>,
    dialling: usize,
}

#[derive(Debug)]
struct Owner {
    url: String,
    search: Option<Search>,
}

/// The attempts to reach one owner. Each is a ping, and then a dial if no relay leads to the owner.
#[derive(Debug)]
struct Search {
    since_ms: u64,
    stage: Stage,
}

#[derive(Debug, Clone, Copy)]
enum Stage {
    Waiting { since_ms: u64 },
    Pinged { at_ms: u64 },
    Dialling,
    Reached { at_ms: u64 },
}

impl Owners {
    pub(super) fn contains(&self, link: LinkId) -> bool {
        self.known.contains_key(&link)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.known.is_empty()
    }

    pub(super) fn insert(&mut self, link: LinkId, AddressRow(url): AddressRow) {
        self.known.insert(link, Owner { url, search: None });
    }

    pub(super) fn note_reached(&mut self, link: LinkId, at_ms: u64) {
        if let Some(search) = self
            .known
            .get_mut(&link)
            .and_then(|owner| owner.search.as_mut())
        {
            search.stage = Stage::Reached { at_ms };
        }
    }
}

impl References {
    /// Records that a ticket of `owner` was redeemed, and the address at which to redial it, if any.
    pub fn note_owner(&mut self, owner: Did, url: Option<&str>) {
        let Some(link) = self
            .remotes
            .link(owner)
            .filter(|_| self.check_open().is_ok())
        else {
            return;
        };
        let url = url.filter(|url| url.len() <= TICKET_URL_MAX_BYTES);
        if self
            .owners
            .known
            .get(&link)
            .is_none_or(|known| url.is_some_and(|url| url != known.url))
        {
            let row = AddressRow(url.unwrap_or_default().to_owned());
            self.change(Key::Address(link).holds(&row));
            self.owners.insert(link, row);
            self.watch(link);
        }
    }

    /// The next owner to dial, and its address. The result goes to [`handle_dialled`](Self::handle_dialled).
    pub fn poll_dial(&mut self) -> Option<(Did, String)> {
        while self.owners.dialling < REDIALS_MAX && !self.is_closed() {
            let link = self.owners.due.pop_front()?;
            let remote = self
                .remotes
                .get(link)
                .filter(|remote| !remote.is_reachable());
            if let Some((remote, owner)) = remote.zip(self.owners.known.get(&link)) {
                self.owners.dialling += 1;
                return Some((remote.did, owner.url.clone()));
            }
        }
        None
    }

    /// A dial has ended, and `found` has answered it. This process does not dial another node's address again.
    pub fn handle_dialled(&mut self, owner: Did, found: Option<Did>, now: Now) {
        let now_ms = self.at(now);
        self.owners.dialling = self.owners.dialling.saturating_sub(1);
        self.sweep_soon();
        let Some(known) = self
            .remotes
            .link(owner)
            .and_then(|link| self.owners.known.get_mut(&link))
        else {
            return;
        };
        if let Some(search) = &mut known.search
            && matches!(search.stage, Stage::Dialling)
        {
            search.stage = Stage::Waiting { since_ms: now_ms };
            if let Some(found) = found.filter(|found| *found != owner) {
                tracing::warn!(%owner, %found, code = "refs/other_node", "another node answers at a ticket's address");
                known.url.clear();
            }
        }
    }

    /// Takes the next step towards an unreachable peer, if it is an owner that is needed.
    pub(super) fn check_owner(
        &mut self,
        link: LinkId,
        ignored: &OrderedSet<Local>,
        now_ms: u64,
    ) -> Option<()> {
        self.owners
            .known
            .get(&link)
            .filter(|owner| !owner.url.is_empty())?;
        if !self.has_waiting(link)
            && (self.seems_online(self.remotes.get(link)?) || !self.shares(link, ignored, true))
        {
            return None;
        }
        let delay_max_ms = if self.is_calling(link) {
            CALLING_DELAY_MAX_MS
        } else {
            IDLE_DELAY_MAX_MS
        };
        let search = &mut self.owners.known.get_mut(&link)?.search;
        search.take_if(|search| matches!(search.stage, Stage::Reached { at_ms } if now_ms.saturating_sub(at_ms) >= STABLE_MS));
        let search = search.get_or_insert(Search {
            since_ms: now_ms,
            stage: Stage::Waiting { since_ms: now_ms },
        });
        let delay_ms = |at_ms: u64| {
            (at_ms.saturating_sub(search.since_ms) / BACKOFF_DIVISOR).min(delay_max_ms)
        };
        let due_ms = match search.stage {
            Stage::Waiting { since_ms: at_ms } | Stage::Reached { at_ms } => {
                at_ms.saturating_add(delay_ms(at_ms))
            }
            Stage::Pinged { at_ms } => at_ms.saturating_add(PING_WAIT_MS),
            Stage::Dialling => return None,
        };
        if now_ms < due_ms {
            self.sweep_at(due_ms);
        } else if matches!(search.stage, Stage::Pinged { .. }) {
            search.stage = Stage::Dialling;
            self.owners.due.retain(|due| *due != link);
            self.owners.due.push_back(link);
        } else {
            search.stage = Stage::Pinged { at_ms: now_ms };
            self.request_ping(link);
            self.sweep_soon();
        }
        Some(())
    }

    /// The number of owners that calls wait for, and that have long been unreachable.
    pub(super) fn offline_owners(&self, now_ms: u64) -> usize {
        let is_offline = |link: LinkId| {
            self.remotes.get(link).is_some_and(|remote| {
                !self.seems_online(remote)
                    && now_ms.saturating_sub(self.seen_ms(link, remote)) >= STALL_MAX_MS
            })
        };
        self.owners
            .known
            .keys()
            .filter(|link| is_offline(**link) && self.is_calling(**link))
            .count()
    }

    pub(super) fn forget_owner(&mut self, link: LinkId) {
        if self.owners.known.remove(&link).is_some() {
            self.change(Key::Address(link).is_gone());
        }
    }

    fn is_calling(&self, link: LinkId) -> bool {
        self.sends.to_peer.of(super::Source::Link(link)).calls > 0 || self.has_calls(link)
    }
}
