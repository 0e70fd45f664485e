//! Tracks which servers have listed a mail, so that it is fetched once and then deleted at each of them.
//!
//! A removal goes to a server only once. If it is lost, the server's next listing causes another.

use std::collections::VecDeque;

use overlane_core::identity::{Life, Signer};
use overlane_core::mail::{Mail, MailError, REMOVAL_DIGESTS_MAX, Removal, RemovalSubject};
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::{Did, TransactionDigest};

use super::Drain;
use crate::inbox::bounds::{COPIES_MAX, IN_HAND_MAX, INBOX_MAILS, LISTING_MAX};
use crate::inbox::{Frame, Listing};
use overlane_logs::{EnvelopeId, Transmit, mail_id};

/// While further copies are expected, a removal waits this long to become full. A server remembers few removals.
const REMOVAL_WAIT_MS: u64 = 15_000;

#[derive(Debug, Default)]
pub(super) struct Copies(OrderedMap<Did, Server>);

#[derive(Debug, Default)]
struct Server {
    /// Its copies that are not taken yet.
    listed: OrderedSet<TransactionDigest>,
    /// The first of them from each origin, which the ring's holders probably have too.
    in_ring: OrderedSet<TransactionDigest>,
    /// The last origin in its listing, and the number of its copies so far.
    last_origin: Option<(Did, u64)>,
    /// Taken mail whose removal has not been sent.
    taken: OrderedSet<TransactionDigest>,
    removed_ms: u64,
}

impl Copies {
    /// The mail that a fetch from the ring skips, because a server supplies it.
    pub(super) fn skipped(&self) -> impl Iterator<Item = EnvelopeId> {
        self.0
            .values()
            .flat_map(|server| &server.in_ring)
            .copied()
            .map(mail_id)
    }

    /// Stops expecting a mail. Returns the servers that have listed it.
    pub(super) fn end(&mut self, digest: TransactionDigest) -> Vec<Did> {
        let mut servers = Vec::new();
        for (&did, server) in &mut self.0 {
            server.in_ring.remove(&digest);
            servers.extend(server.listed.remove(&digest).then_some(did));
        }
        servers
    }

    /// Schedules the removal of a mail at its servers. Returns whether the ring's holders need one too.
    pub(super) fn handle_taken(&mut self, digest: TransactionDigest) -> bool {
        let is_in_ring = self
            .0
            .values()
            .any(|server| server.in_ring.contains(&digest));
        let servers = self.end(digest);
        for &server in &servers {
            self.0.entry(server).or_default().taken.insert(digest);
        }
        is_in_ring || servers.is_empty()
    }

    pub(super) fn sign_removals(
        &mut self,
        signer: &Signer,
        life: Life,
        queue: &mut VecDeque<Transmit>,
    ) {
        for (&to, server) in &mut self.0 {
            let waits = server.listed.len() > server.in_ring.len()
                && life.issued_ms.abs_diff(server.removed_ms) < REMOVAL_WAIT_MS;
            while server.taken.len() >= if waits { REMOVAL_DIGESTS_MAX } else { 1 } {
                let digests =
                    std::iter::from_fn(|| server.taken.pop_first()).take(REMOVAL_DIGESTS_MAX);
                if let Some(subject) = RemovalSubject::of(digests)
                    && let Ok(removal) = Removal::sign(subject, signer, life)
                {
                    let frame = Frame::Remove(Box::new(removal)).to_bytes();
                    queue.push_back(Transmit { to, frame });
                }
                server.removed_ms = life.issued_ms;
            }
        }
    }
}

#[doc(hidden)]
impl Drain {
    /// Reduces a server's listing to the copies that must be fetched. The next [`sign_removals`](Self::sign_removals)
    /// has it delete those that were taken or rejected.
    pub fn handle_listing(&mut self, from: Did, listing: &mut Listing) {
        let server = self.copies.0.entry(from).or_default();
        if listing.after.is_none() {
            *server = Server::default();
        }
        listing.items.retain(|item| {
            let (digest, id) = (item.digest, mail_id(item.digest));
            if server.listed.len() + server.taken.len() >= COPIES_MAX as usize
                || self.lost.contains(&id)
            {
                return false;
            }
            if self.taken.contains(&digest) {
                server.taken.insert(digest);
                return false;
            }
            if self.discards.contains(digest) {
                let holders = self.holders.iter().copied().chain([from]);
                self.discards.schedule(digest, holders.collect());
                return false;
            }
            let earlier = server
                .last_origin
                .filter(|(origin, _)| *origin == item.origin)
                .map_or(0, |(_, count)| count);
            server.last_origin = Some((item.origin, earlier + 1));
            server.listed.insert(digest);
            if earlier < INBOX_MAILS && server.in_ring.len() < LISTING_MAX {
                server.in_ring.insert(digest);
            }
            !self.in_hand.contains(&id) && !self.deferred.contains(&id)
        });
    }

    /// Verifies a copy. Returns its mail if that is new, and the caller should admit it.
    pub fn handle_copy(&mut self, envelope: &[u8], now_ms: u64) -> Result<Option<Mail>, MailError> {
        let mail = self.read(envelope, now_ms)?;
        let (digest, id) = (mail.digest(), mail_id(mail.digest()));
        let has_ended = self.taken.contains(&digest)
            || self.discards.contains(digest)
            || self.lost.contains(&id);
        let is_new = !has_ended
            && !self.deferred.contains(&id)
            && self.in_hand.len() < IN_HAND_MAX
            && self.in_hand.insert(id);
        Ok(is_new.then_some(mail))
    }

    /// Lets the ring's holders supply a mail that a server has listed but not delivered.
    pub fn handle_copy_missing(&mut self, digest: TransactionDigest) {
        for server in self.copies.0.values_mut() {
            server.in_ring.remove(&digest);
        }
    }

    /// Forgets the listing of a server that does not answer.
    pub fn forget_server(&mut self, server: &Did) {
        self.copies.0.remove(server);
    }
}
