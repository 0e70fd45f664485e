//! Decides who may use this node's references.
//!
//! A ticket works for every holder while the node is open or alone, and otherwise only for members.
//!
//! Invariant: a peer whose tickets do not work now can use nothing that it got through one, and gets no further answer
//! to its calls. It can call only what this node has passed to it as its client, such as a callback.

use overlane_core::Did;
use overlane_core::ordered::OrderedSet;
use overlane_policy::membership::Visit;
use overlane_relay::refs::store::Row;
use overlane_relay::refs::table::{Change, LinkId, Local};
use overlane_relay::refs::wire::{Hardness, Reason};

use super::rows::Key;
use super::typed::Published;
use super::{Now, OpenError, References, limits};

const LEFT: &str = "its owner has left the overlay in which it was shared";

impl References {
    /// The changes that end all access which the stored `rows` grant, for a stopped node that leaves its overlay.
    ///
    /// Every stored object is revoked. The name of a published one is freed, so that its program can still start, and
    /// gets a new ticket.
    ///
    /// # Errors
    /// As [`References::open`].
    pub fn revoke_all(did: Did, rows: &[Row], now: Now) -> Result<Vec<Change>, OpenError> {
        let mut references = Self::open(did, limits(), rows, now)?;
        references.end_access();
        references.postponed = None;
        let commit = references.poll_commit();
        Ok(commit.map(|commit| commit.changes).unwrap_or_default())
    }

    fn end_access(&mut self) {
        let now_ms = self.now_ms;
        let offered = self
            .offered()
            .map(|(token, object, note)| (token, object, Published::read(note).is_some()));
        for (token, object, is_published) in Vec::from_iter(offered) {
            // This fails only for an object that is stored twice, and so is revoked already.
            let _ = self.revoke(object, Hardness::Soft, (Reason::FIRST_FREE, LEFT), now_ms);
            if is_published {
                let _ = self.forget(token, now_ms);
            }
        }
        // The remaining references belong to other nodes, but this one may have passed them on or issued their tickets.
        let mut changes = Vec::new();
        for (&token, row) in self.kept.iter_mut() {
            if row.revoked.is_none() && !std::mem::take(&mut row.tickets).is_empty() {
                changes.push(Key::Kept(token).holds(row));
            }
        }
        for change in changes {
            self.change(change);
        }
        for link in Vec::from_iter(self.tables.links()) {
            self.release_if_client(link, now_ms);
        }
    }

    /// Whether this node's tickets work for the peer.
    pub(super) fn serves(&self, link: LinkId) -> bool {
        let gate = self.policies.gate();
        let remote = self.remotes.get(link);
        remote.is_some_and(|remote| gate.check(remote.did).is_ok()) || gate.serves_strangers()
    }

    /// Whether the peer has redeemed a ticket that would not work for it now.
    pub(super) fn has_lost_access(&self, link: LinkId) -> bool {
        let remote = self.remotes.get(link);
        remote.is_some_and(|remote| remote.has_redeemed) && !self.serves(link)
    }

    /// Records that the peer has shown one of this node's tickets.
    pub(super) fn note_redeemed(&mut self, link: LinkId, now_ms: u64) {
        if let Some(remote) = self.remotes.get_mut(link)
            && !std::mem::replace(&mut remote.has_redeemed, true)
        {
            let peer = remote.did;
            self.store_remote(link);
            if self.visits.contains_key(&peer) {
                self.witness_linked(peer, now_ms);
            }
        }
    }

    /// Ends the epoch of a peer that has lost its access. Call it before any frame passes between the two.
    ///
    /// An absent peer keeps its epoch, because it may be a member by the time that it returns.
    pub(super) fn check_access(&mut self, peer: Did, now_ms: u64) {
        let Some(link) = self.remotes.link(peer) else {
            return;
        };
        if !self.has_lost_access(link) || self.failure.is_some() {
            return;
        }
        if let Some(remote) = self.remotes.get_mut(link) {
            remote.has_redeemed = false;
        }
        self.store_remote(link);
        self.release_if_client(link, now_ms);
    }

    /// Applies a new membership to the calls that wait, and to the visits that outlast it.
    pub(super) fn review_access(&mut self) {
        if self.check_open().is_err() {
            return;
        }
        let peers = self.remotes.iter().map(|(link, remote)| (link, remote.did));
        let lost = peers.filter(|(link, _)| self.has_lost_access(*link));
        for (link, peer) in Vec::from_iter(lost) {
            self.drop_waiting_calls(link, self.now_ms);
            if self.visits.get(&peer) == Some(&Visit::Made) {
                self.check_access(peer, self.now_ms);
            }
        }
    }

    /// Ends the epoch of a peer that holds a live reference of this node, or waits for an answer.
    fn release_if_client(&mut self, link: LinkId, now_ms: u64) {
        self.drop_waiting_calls(link, now_ms);
        let ignored = OrderedSet::from_iter(self.numbers.bootstrap.map(Local::Object));
        if self.shares(link, &ignored, false) {
            self.release_link(link, now_ms);
        }
    }
}
