//! Tracks whether another node has the changes of membership that this owner or administrator has made.
//!
//! Gossip has no acknowledgement. A ping that follows it on the same link serves as one.

use std::sync::Arc;

use overlane_core::Did;
use overlane_core::overlay::Roster;
use overlane_core::wire::cbor::Writer;
use overlane_peer::membership::Membership;

use super::Turn;
use super::ping::Ping;
use super::ready::Sources;

/// The time between pings that get no answer.
const RETRY_MS: u64 = 30_000;

/// A search for a witness that fails is followed by a pause of 1 ms for this many links.
const LINKS_PER_PAUSE_MS: u64 = 16;

/// Identifies all that a node has signed of its overlay's membership.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SharedMark {
    /// A hash of its roster, its pages of the directory and, for the owner, the charter.
    pub digest: [u8; 32],
    /// The date of its roster's latest entry, in Unix milliseconds.
    pub latest_ms: u64,
}

#[derive(Debug, Default)]
pub(super) struct Changes {
    /// The membership that `own` was computed from.
    seen: Option<Arc<Membership>>,
    /// `None` unless this node governs an overlay.
    own: Option<SharedMark>,
    pub(super) shared: Option<SharedMark>,
    /// The mark that an answer to this ping confirms.
    proof: Option<(SharedMark, Ping)>,
    /// The monotonic time before which no witness is sought.
    search_at_ms: u64,
}

impl Changes {
    pub(super) fn is_unshared(&self) -> bool {
        self.own.is_some() && self.own != self.shared
    }

    /// Ends the backoff after a failed ping.
    pub(super) fn retry(&mut self) {
        self.proof.take_if(|(_, ping)| ping.has_failed());
    }

    pub(super) fn advance(&mut self, turn: &mut Turn<'_>, sources: &Sources) {
        if let Some((mark, _)) = self.proof.take_if(|(_, ping)| ping.is_answered()) {
            self.shared = Some(mark);
        }
        let Some(membership) = turn.peer.membership() else {
            return;
        };
        if self
            .seen
            .as_ref()
            .is_none_or(|seen| !Arc::ptr_eq(seen, &membership))
        {
            self.own = mark_of(&membership);
            if self.shared.is_none() || is_alone(&membership) {
                self.shared = self.own;
                self.proof = None;
            }
            self.seen = Some(membership);
            self.retry();
        }
        let is_asked = self
            .proof
            .as_ref()
            .is_some_and(|(_, ping)| turn.is_before(ping.sent_ms + RETRY_MS));
        // A server stays online, so it is worth waiting for.
        if !self.is_unshared() || is_asked || sources.readiness.dials.is_opening {
            return;
        }
        // While a fleet enrols, no link is up to date, and every turn would examine them all.
        if turn.is_before(self.search_at_ms) {
            return;
        }
        let candidates = match sources.linked() {
            Some(source) => vec![source],
            None => turn.peer.links().map(|(_, remote)| remote).collect(),
        };
        let pause_ms = candidates.len() as u64 / LINKS_PER_PAUSE_MS;
        // The newest link is the most likely to be alive.
        let witness = candidates.into_iter().rfind(|&remote| {
            turn.peer.has_usable_link(remote) && turn.peer.has_gossiped_to(remote, turn.now)
        });
        if witness.is_none() {
            self.search_at_ms = turn.now.steady_ms + pause_ms;
        }
        self.proof = self.own.zip(witness.map(|witness| turn.ping(witness)));
    }

    pub(super) fn unshared_removals(&self) -> Option<Vec<Did>> {
        if !self.is_unshared() {
            return None;
        }
        let shared_ms = self.shared?.latest_ms;
        let entries = own_roster(self.seen.as_ref()?)
            .into_iter()
            .flat_map(Roster::entries);
        let removals =
            entries.filter(|(_, standing)| standing.removed && standing.since_ms > shared_ms);
        Some(removals.map(|(account, _)| account).collect())
    }
}

/// Whether there is no other member to notify.
fn is_alone(membership: &Membership) -> bool {
    let mut entries = membership.roster().entries();
    membership.is_owner()
        && entries.all(|(account, standing)| standing.removed || account == membership.account())
}

fn own_roster(membership: &Membership) -> Option<&Roster> {
    let mut rosters = membership
        .signed_roster()
        .into_iter()
        .chain(membership.amendments());
    Some(
        rosters
            .find(|roster| roster.signer() == membership.account())?
            .subject(),
    )
}

fn mark_of(membership: &Membership) -> Option<SharedMark> {
    if !membership.is_owner() && !membership.is_admin() {
        return None;
    }
    let roster = own_roster(membership);
    let mut signed = Writer::new();
    if let Some(roster) = roster {
        signed.value(roster);
    }
    if membership.is_owner() {
        signed.value(membership.charter());
    }
    for id in membership.names().pages_of(membership.account()) {
        signed.value(&id);
    }
    Some(SharedMark {
        digest: *blake3::hash(signed.as_bytes()).as_bytes(),
        latest_ms: roster.map_or(0, Roster::latest_ms),
    })
}
