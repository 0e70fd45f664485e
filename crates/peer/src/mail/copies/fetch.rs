//! Fetches the listed copies a few at a time, each from one server.
//!
//! Invariant: no mail is admitted, whatever its source, while a linked server's listing is expected, or while a server
//! that answers has an earlier mail of the same origin. Nothing waits for an absent server.

use std::ops::Bound;

use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::{Did, TransactionDigest};
use overlane_relay::inbox::bounds::REQUESTED_MAX;
use overlane_relay::inbox::{CopyFrame, Listed, Listing};

use crate::mail::MailContext;

/// The most holders whose fetch waits for a listing. Further ones are asked at once.
const DEFERRED_MAX: usize = 8;

#[derive(Debug, Default)]
pub(in crate::mail) struct Fetch {
    /// The missing copies, each with the servers that have listed it.
    wanted: OrderedMap<Listed, Vec<Did>>,
    /// The unanswered requests, each with its server.
    requested: OrderedMap<Listed, Did>,
    /// The ring's holders that are asked once the listings have come, so that they do not send the same mail.
    deferred: OrderedSet<Did>,
    /// Whether fetched mail may have become admissible.
    has_advanced: bool,
}

fn first_of(origin: Did) -> Listed {
    Listed {
        origin,
        sequence: 0,
        digest: TransactionDigest([0; 32]),
    }
}

fn last_of(origin: Did) -> Listed {
    Listed {
        origin,
        sequence: u64::MAX,
        digest: TransactionDigest([u8::MAX; 32]),
    }
}

impl Fetch {
    pub(super) fn add(&mut self, server: Did, listing: Listing) {
        if listing.after.is_none() {
            self.forget(server);
        }
        for item in listing.items {
            self.wanted.entry(item).or_default().push(server);
        }
        self.has_advanced = true;
    }

    fn forget(&mut self, server: Did) {
        self.wanted.retain(|_, servers| {
            servers.retain(|other| *other != server);
            !servers.is_empty()
        });
        self.has_advanced = true;
    }

    pub(super) fn cancel_requests(&mut self, server: Did) {
        self.requested.retain(|_, asked| *asked != server);
    }

    pub(super) fn awaits(&self, server: Did) -> bool {
        self.requested.values().any(|asked| *asked == server)
    }

    pub(in crate::mail) fn is_running(&self) -> bool {
        !self.requested.is_empty()
    }

    /// A mail has come, from a server or from the ring. Returns whether it was listed.
    pub(in crate::mail) fn note_fetched(&mut self, item: &Listed) -> bool {
        let was_listed = self.wanted.remove(item).is_some();
        self.has_advanced |= was_listed;
        was_listed
    }

    /// Whether an earlier mail of this origin is missing.
    pub(in crate::mail) fn delays(&self, origin: Did, sequence: u64) -> bool {
        let mut missing = self.wanted.range(first_of(origin)..=last_of(origin));
        missing
            .next()
            .is_some_and(|(item, _)| item.sequence < sequence)
    }

    /// The origins of the missing copies.
    fn origins(&self) -> impl Iterator<Item = Did> {
        let first = self.wanted.keys().next().map(|item| item.origin);
        std::iter::successors(first, |&origin| {
            let mut later = self
                .wanted
                .range((Bound::Excluded(last_of(origin)), Bound::Unbounded));
            later.next().map(|(item, _)| item.origin)
        })
    }
}

impl MailContext<'_> {
    /// Whether all fetched mail must wait for a listing, or for the fetch from the ring that follows it.
    pub(in crate::mail) fn awaits_listing(&self) -> bool {
        self.awaits_linked_server() || !self.view().copies.fetch.deferred.is_empty()
    }

    fn awaits_linked_server(&self) -> bool {
        self.view()
            .copies
            .servers
            .listing()
            .any(|server| self.is_linked(server))
    }

    /// Puts off a fetch from the ring while a linked server's listing is expected. Returns whether it did.
    pub(in crate::mail) fn defer_fetch(&mut self, holders: &[Did]) -> bool {
        let defers =
            self.awaits_linked_server() && self.view().copies.fetch.deferred.len() < DEFERRED_MAX;
        if defers {
            self.state().copies.fetch.deferred.extend(holders);
        }
        defers
    }

    /// Admits the mail that no longer has to wait, and requests more. Returns whether it did anything.
    pub(super) fn fetch_copies(&mut self) -> bool {
        if self.awaits_linked_server() {
            return false;
        }
        let fetch = &mut self.state().copies.fetch;
        let (deferred, has_advanced) = (
            std::mem::take(&mut fetch.deferred),
            std::mem::take(&mut fetch.has_advanced),
        );
        let resumes = has_advanced || !deferred.is_empty();
        if resumes {
            self.fetch_from(deferred.into_iter().collect());
            self.admit_fetched();
        }
        resumes | self.request_copies()
    }

    fn request_copies(&mut self) -> bool {
        let (now_ms, fetch) = (self.now().steady_ms, &self.view().copies.fetch);
        if fetch.wanted.is_empty() || fetch.requested.len() > REQUESTED_MAX / 2 {
            return false;
        }
        let mut requests = OrderedMap::<Did, Vec<TransactionDigest>>::new();
        while self.view().copies.fetch.requested.len() < REQUESTED_MAX
            && let Some((item, server)) = self.next_copy()
        {
            let copies = &mut self.state().copies;
            if !copies.fetch.awaits(server) {
                copies.servers.await_copy(server, true, now_ms);
            }
            copies.fetch.requested.insert(item, server);
            requests.entry(server).or_default().push(item.digest);
        }
        let has_requests = !requests.is_empty();
        for (server, digests) in requests {
            self.send_copy_frame(server, &CopyFrame::Get(digests));
        }
        has_requests
    }

    /// The next copy to request, and its server. Origins take turns, so a large message does not delay the others.
    fn next_copy(&self) -> Option<(Listed, Did)> {
        let mail = self.view();
        let (fetch, servers) = (&mail.copies.fetch, &mail.copies.servers);
        // The roster that names a new member may still be on its way.
        let origins = fetch
            .origins()
            .filter(|&origin| self.policies().member(origin).is_ok());
        let candidates = origins.filter_map(|origin| {
            let mut missing = fetch.wanted.range(first_of(origin)..=last_of(origin));
            let (item, sources) = missing.find(|(item, _)| !fetch.requested.contains_key(*item))?;
            let is_usable = |server: &Did| {
                sources.contains(server) && servers.listing().all(|busy| busy != *server)
            };
            let server = servers.ready().find(is_usable)?;
            mail.recipient.has_room_for(item).then_some((*item, server))
        });
        candidates.min_by_key(|(item, _)| {
            fetch
                .requested
                .keys()
                .filter(|other| other.origin == item.origin)
                .count()
        })
    }

    /// A server has answered the request for a copy.
    pub(super) fn handle_copy_answer(
        &mut self,
        server: Did,
        digest: TransactionDigest,
        has_come: bool,
    ) {
        let now_ms = self.now().steady_ms;
        let copies = &mut self.state().copies;
        let fetch = &mut copies.fetch;
        let request = fetch
            .requested
            .iter()
            .find(|(item, asked)| item.digest == digest && **asked == server);
        let Some(item) = request.map(|(item, _)| *item) else {
            return;
        };
        fetch.requested.remove(&item);
        fetch.has_advanced = true;
        copies
            .servers
            .await_copy(server, fetch.awaits(server), now_ms);
        let Some(mut sources) = fetch.wanted.remove(&item).filter(|_| !has_come) else {
            return;
        };
        sources.retain(|source| *source != server);
        match sources.is_empty() {
            true => self.fetch_mail(),
            false => drop(fetch.wanted.insert(item, sources)),
        }
    }

    /// Turns to the other servers and the ring for the copies of a server that does not answer.
    pub(super) fn abandon_copies(&mut self, server: Did) {
        let fetch = &mut self.state().copies.fetch;
        fetch.cancel_requests(server);
        let had_copies = fetch
            .wanted
            .values()
            .any(|sources| sources.contains(&server));
        fetch.forget(server);
        if had_copies {
            self.fetch_mail();
        }
    }
}
