//! Decides how long the use of a published name waits.
//!
//! Invariant: a name that is known once the node is ready waits no longer, and an unknown one at most [`NAME_WAIT_MS`] more.

use overlane_peer::Now;
use overlane_peer::membership::Membership;

use super::{NAME_WAIT_MS, Readiness, Wait, expects_names};
use crate::Host;

/// Waits for the news in flight that could change which account a name leads to.
#[derive(Debug, Clone)]
pub struct NameWait {
    name: String,
    has_other_meaning: bool,
    /// Set once the node is ready. It is monotonic.
    until_ms: Option<u64>,
}

impl NameWait {
    /// With `has_other_meaning`, as for the name of a contact, the text is of use even if nobody has published it.
    pub fn new(name: String, has_other_meaning: bool) -> Self {
        Self {
            name,
            has_other_meaning,
            until_ms: None,
        }
    }

    /// Whether any name could have to wait now.
    pub fn may_be_needed(membership: &Membership, readiness: Readiness, wall_ms: u64) -> bool {
        membership.follows_names() && (!readiness.is_ready || expects_names(membership, wall_ms))
    }

    /// Whether it would wait at all, so that a send needs a place in the [line](super::SendLine).
    pub fn is_needed(&self, membership: &Membership, readiness: Readiness, wall_ms: u64) -> bool {
        membership.follows_names()
            && (!readiness.is_ready || self.may_be_spreading(membership, readiness, wall_ms))
    }

    /// Whether the name is unknown, and may be that of a member that has only just joined.
    fn may_be_spreading(
        &self,
        membership: &Membership,
        readiness: Readiness,
        wall_ms: u64,
    ) -> bool {
        !self.has_other_meaning
            && !readiness.is_offline
            && expects_names(membership, wall_ms)
            && membership.names().find(&self.name).is_none()
    }
}

impl Wait for NameWait {
    type Output = ();

    fn poll(&mut self, host: &mut Host, now: Now) -> Option<()> {
        let Some(membership) = host
            .peer()
            .membership()
            .filter(|current| current.follows_names())
        else {
            return Some(());
        };
        if self.until_ms.is_none() {
            if !host.poll_ready(now) {
                return None;
            }
            if !self.may_be_spreading(&membership, host.readiness(), now.wall_ms) {
                return Some(());
            }
        }
        let until_ms = *self.until_ms.get_or_insert(now.steady_ms + NAME_WAIT_MS);
        let is_awaited = membership.names().find(&self.name).is_none()
            && !host.is_drained()
            && host.in_turn(now, |turn| turn.is_before(until_ms));
        (!is_awaited).then_some(())
    }
}
