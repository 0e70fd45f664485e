//! Finds out on demand which members answer, also through a relay.

use std::cmp::Reverse;

use futures_util::stream::{StreamExt, iter};
use overlane_core::{Coded, Fault};

use super::{MemberStatus, Members};

/// The most members that one call pings.
const PINGS_MAX: usize = 256;

/// The pings in flight. The ring needs the rest of its requests for itself.
const IN_FLIGHT_MAX: usize = 64;

impl Members {
    /// Fills in [`answers`](MemberStatus::answers) in a [list](Self::list), and settles
    /// [`is_online`](MemberStatus::is_online). A linked member is not pinged. Of the others,
    /// the 256 that were seen last are, 64 at a time, and each has 5 seconds to answer.
    pub async fn ping(&self, members: &mut [MemberStatus]) {
        let mut unlinked = Vec::new();
        for (index, member) in members.iter_mut().enumerate() {
            member.answers = member.is_linked.then_some(true);
            if !member.is_linked && !member.is_removed {
                unlinked.push((Reverse(member.last_seen_ms), index, member.did));
            }
        }
        unlinked.sort_unstable();
        unlinked.truncate(PINGS_MAX);
        let pings =
            iter(unlinked).map(|(_, index, did)| async move { (index, self.0.ping(did).await) });
        let results: Vec<_> = pings.buffer_unordered(IN_FLIGHT_MAX).collect().await;
        let has_link = !self.0.parts().up.borrow().is_empty();
        for (index, result) in results {
            // A limit of this node says nothing about the member.
            let is_refused = result
                .as_ref()
                .is_err_and(|error| error.fault() == Fault::RefusedByBound);
            if let Some(member) = members.get_mut(index).filter(|_| !is_refused) {
                member.answers = Some(result.is_ok());
                // Without any link, the silence is this node's own.
                if has_link {
                    member.is_online = member.answers;
                }
            }
        }
    }
}
