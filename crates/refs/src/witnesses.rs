//! Keeps revocations at other nodes, so that they survive a rollback of the owner's home.
//!
//! An owner reports a tag for each reference whose tickets it has ended to some linked peers, its **witnesses**. A
//! witness reports the tags back on every new link, and the owner revokes the references that they stand for. The module
//! `grants` adds the tags of invitations and applications' tokens.
//!
//! Invariant: a peer can only repeat a revocation. A tag is a keyed hash of a ticket's digest, under a key that derives
//! from the owner's account, so not even a holder of the ticket can compute it.

use std::sync::Arc;

use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::seal::SealingSecret;
use overlane_core::transaction::{Data, Message};
use overlane_core::wire::cbor::{from_slice, to_vec};
use overlane_core::{Backoff, Did};
use overlane_relay::refs::wire::{Hardness, Reason};

use super::notice::{Notice, REVOCATIONS_MAX, Tag, Tags};
use super::rows::{KeptRow, Key};
use super::{Effect, IN_HAND_MAX, Now, References, Token};

/// Begins the body of a notice. That is a control message, so a revocation waits behind neither mail nor messages.
pub const NOTICE_MARKER: [u8; 4] = *b"OvWn";

/// The most peers with a full link that an owner reports its revocations to. Visitors that have shown a ticket come on
/// top, so they displace none.
pub const WITNESSES_MAX: usize = 8;

/// The most owners whose revocations a node keeps. At the limit, an unlinked one is evicted.
pub const WITNESSED_MAX: usize = 1_024;

/// The repeats of a report outlast the fence of a restored node.
const RETRY: Backoff = Backoff::new(2_000, 256_000);
const ATTEMPTS_MAX: u32 = 9;

const TAG_CONTEXT: &str = "overlane reference revocation tag";

const REVOKED_EARLIER: &str = "it was revoked before its owner's home went back in time";

/// The encoded notice in a message, if the message is one.
pub fn notice_in<'a>(message: &Message<'a>) -> Option<&'a [u8]> {
    let Message::Control(body) = *message else {
        return None;
    };
    body.strip_prefix(&NOTICE_MARKER)
}

#[derive(Debug, Default)]
pub(super) struct Witnesses {
    pub(super) secret: Option<Arc<SealingSecret>>,
    /// The revocations of each owner, including this node.
    pub(super) tags: OrderedMap<Did, Tags>,
    /// The linked peers that this node reports its own to.
    pub(super) chosen: OrderedSet<Did>,
    /// Counts the changes of its own.
    serial: u64,
    unacknowledged: OrderedMap<Did, Retry>,
    in_flight: OrderedMap<Did, usize>,
}

#[derive(Debug, Default)]
struct Retry {
    due_ms: u64,
    attempts: u32,
}

impl Witnesses {
    pub(super) fn due_ms(&self) -> Option<u64> {
        self.unacknowledged.values().map(|retry| retry.due_ms).min()
    }

    /// A send to `peer` has finished. Returns whether it counts as that of a notice.
    pub(super) fn send_done(&mut self, peer: Did) -> bool {
        let count = self.in_flight.remove(&peer).unwrap_or_default();
        if count > 1 {
            self.in_flight.insert(peer, count - 1);
        }
        count > 0
    }

    /// Every backup in which a reference has a ticket has its first one.
    fn tag(&self, row: &KeptRow) -> Option<Tag> {
        Some(self.tagger(TAG_CONTEXT)?(row.tickets.first()?))
    }

    /// The function that computes the tags of one context. `None` until the account's secret is known.
    pub(super) fn tagger(&self, context: &'static str) -> Option<impl Fn(&[u8]) -> Tag + use<>> {
        let key = self.secret.as_ref()?.derive_key(context);
        Some(move |subject: &[u8]| {
            let hash = blake3::keyed_hash(&key, subject);
            hash.as_bytes().first_chunk().copied().unwrap_or_default()
        })
    }

    fn has(&self, owner: &Did, tag: &Tag) -> bool {
        self.tags
            .get(owner)
            .is_some_and(|tags| tags.0.contains(tag))
    }
}

impl References {
    /// Lets this node have witnesses. `secret` must be the same in every run of its account.
    #[doc(hidden)]
    pub fn set_account_secret(&mut self, secret: Arc<SealingSecret>) {
        self.witnesses.secret = Some(secret);
    }

    /// Whether `witness` has a revocation of this stored reference. For tests and the simulator.
    #[doc(hidden)]
    pub fn is_revoked_at(&self, token: Token, witness: &Self) -> bool {
        let tag = self
            .kept
            .get(&token)
            .and_then(|row| self.witnesses.tag(row));
        tag.is_some_and(|tag| witness.witnesses.has(&self.did, &tag))
    }

    /// Handles the result of [`notice_in`]. No [`Effect::Taken`] follows, because a slow store must not hold up the
    /// control lane. Further notices of a peer change the same rows, so they need no backpressure.
    #[doc(hidden)]
    pub fn handle_notice(&mut self, from: Did, body: &[u8], now: Now) {
        if self.failure.is_some() {
            return;
        }
        let now_ms = self.at(now);
        match from_slice::<Notice>(body)
            .ok()
            .filter(|_| self.linked.contains(&from))
        {
            Some(Notice::Report {
                serial,
                senders,
                receivers,
            }) => {
                self.revoke_again(&receivers, now);
                // A stranger could evict the rows of others.
                if !self.is_ticketless_visitor(from) {
                    self.store_tags(from, &senders.0);
                }
                self.send_notice(from, &Notice::Ack(serial));
            }
            Some(Notice::Ack(serial)) => {
                let was_awaited = self.witnesses.unacknowledged.remove(&from).is_some();
                if was_awaited && serial != self.witnesses.serial {
                    self.report_revocations(from, now_ms);
                }
            }
            Some(Notice::Mark(_)) if self.is_ticketless_visitor(from) => {}
            Some(Notice::Mark(mark)) => self.keep_mark(from, mark),
            Some(Notice::Returned(mark)) => self.check_mark(mark, now),
            None => self.counters.stale += 1,
        }
    }

    /// Records that the tickets of one of this node's own references no longer work.
    pub(super) fn note_revocation(&mut self, token: Token, now_ms: u64) {
        let row = self.kept.get(&token);
        let tag = row.and_then(|row| self.witnesses.tag(row));
        self.note_revocations(tag.as_slice(), now_ms);
    }

    /// Stores revocations of this node, and reports them to its witnesses.
    pub(super) fn note_revocations(&mut self, tags: &[Tag], now_ms: u64) {
        if !self.store_tags(self.did, tags) {
            return;
        }
        self.witnesses.serial += 1;
        for peer in self.witnesses.chosen.clone() {
            if !self.witnesses.unacknowledged.contains_key(&peer) {
                self.report_revocations(peer, now_ms);
            }
        }
    }

    pub(super) fn witness_linked(&mut self, peer: Did, now_ms: u64) {
        // A visit may have replaced a full link, or the other way round.
        self.witnesses.chosen.remove(&peer);
        let is_witness = if self.visits.contains_key(&peer) {
            self.has_redeemed(peer)
        } else {
            self.lacks_witness()
        };
        if is_witness {
            self.witnesses.chosen.insert(peer);
        }
        self.replace_witness();
        self.witnesses.unacknowledged.remove(&peer);
        self.report_revocations(peer, now_ms);
    }

    pub(super) fn witness_unlinked(&mut self, peer: Did) {
        self.witnesses.unacknowledged.remove(&peer);
        self.witnesses.chosen.remove(&peer);
        self.replace_witness();
    }

    /// Another peer with a full link takes the place of a lost witness, and gets the next report.
    fn replace_witness(&mut self) {
        if self.lacks_witness() {
            let next = (self.linked.difference(&self.witnesses.chosen).copied())
                .find(|peer| !self.visits.contains_key(peer));
            self.witnesses.chosen.extend(next);
        }
    }

    fn lacks_witness(&self) -> bool {
        let chosen = self.witnesses.chosen.iter();
        let with_full_link = chosen.filter(|peer| !self.visits.contains_key(*peer));
        with_full_link.count() < WITNESSES_MAX
    }

    pub(super) fn retry_reports(&mut self, now_ms: u64) {
        let retries = self.witnesses.unacknowledged.iter();
        let due = retries.filter(|(_, retry)| retry.due_ms <= now_ms);
        for peer in due.map(|(peer, _)| *peer).collect::<Vec<_>>() {
            self.report_revocations(peer, now_ms);
        }
    }

    fn report_revocations(&mut self, peer: Did, now_ms: u64) {
        let state = &mut self.witnesses;
        let mut retry = state.unacknowledged.remove(&peer).unwrap_or_default();
        let senders = state
            .tags
            .get(&self.did)
            .filter(|_| state.chosen.contains(&peer));
        let receivers = state.tags.get(&peer);
        if senders.or(receivers).is_none()
            || retry.attempts >= ATTEMPTS_MAX
            || self.failure.is_some()
        {
            return;
        }
        let report = Notice::Report {
            serial: state.serial,
            senders: senders.cloned().unwrap_or_default(),
            receivers: receivers.cloned().unwrap_or_default(),
        };
        retry.due_ms = now_ms.saturating_add(RETRY.next_ms(&mut retry.attempts));
        state.unacknowledged.insert(peer, retry);
        self.send_notice(peer, &report);
    }

    fn revoke_again(&mut self, reported: &Tags, now: Now) {
        let now_ms = self.at(now);
        let tags = reported.0.iter();
        let unknown: OrderedSet<_> = tags
            .filter(|tag| !self.witnesses.has(&self.did, tag))
            .collect();
        if unknown.is_empty() {
            return;
        }
        let revived = self.offered().filter_map(|(token, object, _)| {
            let tag = self.witnesses.tag(self.kept.get(&token)?)?;
            unknown.contains(&tag).then_some((token, object))
        });
        let revived: Vec<_> = revived.collect();
        let has_revived_grants = self.grants.note_revoked(&unknown);
        if has_revived_grants || !revived.is_empty() {
            self.note_revert(now.wall_ms);
        }
        for (token, object) in revived {
            let why = (Reason::FIRST_FREE, REVOKED_EARLIER);
            if self.revoke(object, Hardness::Soft, why, now_ms).is_ok() {
                tracing::warn!(
                    number = token.0,
                    "this home has gone back in time; revoked a reference again"
                );
            }
        }
    }

    /// Returns whether any of the tags was new.
    fn store_tags(&mut self, owner: Did, tags: &[Tag]) -> bool {
        let new = tags.iter().filter(|tag| !self.witnesses.has(&owner, tag));
        let new: Vec<Tag> = new.copied().collect();
        if new.is_empty() || !self.make_room_for_owner(owner) {
            return false;
        }
        let stored = self.witnesses.tags.entry(owner).or_default();
        stored.0.extend(new);
        if owner == self.did {
            // The tag of a reopened invitation is evicted last. Once unknown, its return would prove a revert.
            stored.0.sort_by_cached_key(|tag| self.grants.has(tag));
        }
        stored
            .0
            .drain(..stored.0.len().saturating_sub(REVOCATIONS_MAX));
        let change = Key::Revocations(owner).holds(stored);
        self.change(change);
        true
    }

    /// At the limit, evicts the unlinked owner with the fewest revocations.
    fn make_room_for_owner(&mut self, owner: Did) -> bool {
        let all = &self.witnesses.tags;
        if owner == self.did || all.len() < WITNESSED_MAX || all.contains_key(&owner) {
            return true;
        }
        let unlinked = all
            .iter()
            .filter(|(did, _)| **did != self.did && !self.linked.contains(did));
        let Some((&evicted, _)) = unlinked.min_by_key(|(_, tags)| tags.0.len()) else {
            return false;
        };
        self.witnesses.tags.remove(&evicted);
        self.change(Key::Revocations(evicted).is_gone());
        true
    }

    /// Returns `false` if too many notices are in flight to that peer.
    pub(super) fn send_notice(&mut self, peer: Did, notice: &Notice) -> bool {
        let in_flight = self.witnesses.in_flight.entry(peer).or_default();
        if *in_flight >= IN_HAND_MAX {
            return false;
        }
        let body = [NOTICE_MARKER.as_slice(), &to_vec(notice)].concat();
        let Ok(data) = Data::parse(to_vec(&Message::Control(&body))) else {
            return false;
        };
        *in_flight += 1;
        self.hold(Effect::Say { peer, data });
        true
    }
}
