//! A gateway renews the registrations of its leaves, so that an idle leaf sends nothing.
//!
//! A registrar renews only a registration that the leaf signed for this gateway, and only while it is
//! next to the leaf on the ring.
//!
//! Invariant: after a renewal fails for any reason, the leaf is sent Refresh until it replies or its
//! link ends. It then registers by itself again.

use overlane_core::Did;
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::ring::{LeafMessage, RenewalMessage, RequestId, RingAnswer, RingError};

use super::LeafRefusal;
use super::registration::RENEW_MS;
use crate::Now;
use crate::ring::RingState;

/// The most requests in flight. Others wait for their turn.
const RENEWALS_IN_FLIGHT_MAX: usize = 64;

/// The time that a registrar gets to join the ring again before its registrations are checked.
const REJOIN_MS: u64 = 1_000;

/// A gateway's renewals. Each collection has at most two entries for each linked leaf.
#[derive(Debug, Default)]
pub(super) struct Renewals {
    /// The registrars of each leaf that asked. A leaf without any is due a Refresh.
    registrars: OrderedMap<Did, Vec<Did>>,
    /// The leaves that this round has yet to renew, by registrar.
    to_renew: OrderedMap<Did, Vec<Did>>,
    to_refresh: OrderedSet<Did>,
    requests: OrderedMap<RequestId, (Did, RenewalMessage)>,
    pub(super) next_ms: Option<u64>,
}

impl Renewals {
    pub(super) fn forget(&mut self, leaf: Did) {
        self.registrars.remove(&leaf);
        self.to_refresh.remove(&leaf);
    }

    /// A registrar that links may have restarted, and then has no registrations. The next round finds that out.
    pub(super) fn hasten_for(&mut self, linked: Did, now: Now) {
        if self
            .registrars
            .values()
            .any(|nodes| nodes.contains(&linked))
        {
            self.next_ms = self
                .next_ms
                .min(Some(now.steady_ms.saturating_add(REJOIN_MS)));
        }
    }

    fn mark_stale(&mut self, leaf: Did) {
        if let Some(registrars) = self.registrars.get_mut(&leaf) {
            registrars.clear();
            self.to_refresh.insert(leaf);
        }
    }

    fn next_request(&mut self) -> Option<(Did, RenewalMessage)> {
        if self.requests.len() >= RENEWALS_IN_FLIGHT_MAX {
            return None;
        }
        let Some((registrar, mut leaves)) = self.to_renew.pop_first() else {
            return Some((self.to_refresh.pop_first()?, RenewalMessage::Refresh));
        };
        if leaves.len() > RenewalMessage::LEAVES_MAX {
            let rest = leaves.split_off(RenewalMessage::LEAVES_MAX);
            self.to_renew.insert(registrar, rest);
        }
        Some((registrar, RenewalMessage::Renew(leaves)))
    }

    fn finish(&mut self, (to, request): (Did, RenewalMessage), reply: Option<&[u8]>) {
        if let RenewalMessage::Renew(mut leaves) = request {
            if let Some(Ok(RenewalMessage::Stale(stale))) = reply.map(RenewalMessage::from_bytes) {
                leaves.retain(|leaf| stale.contains(leaf));
            }
            for leaf in leaves {
                self.mark_stale(leaf);
            }
        } else if reply.is_some() && self.registrars.get(&to).is_some_and(Vec::is_empty) {
            self.forget(to);
        }
    }
}

impl RingState {
    /// Returns the reply to a request of `from`.
    pub(super) fn take_renewal_request(
        &mut self,
        from: Did,
        request: RenewalMessage,
        now: Now,
    ) -> Result<Vec<u8>, LeafRefusal> {
        match request {
            RenewalMessage::Maintain(registrars) if self.serving.has_leaf(from) => {
                let renewals = &mut self.serving.renewals;
                renewals.registrars.insert(from, registrars);
                let at_ms = now.steady_ms.saturating_add(RENEW_MS);
                renewals.next_ms.get_or_insert(at_ms);
            }
            RenewalMessage::Renew(mut leaves) => {
                leaves.retain(|&leaf| !self.renew_leaf(leaf, from, now));
                return Ok(RenewalMessage::Stale(leaves).to_bytes());
            }
            RenewalMessage::Refresh => self.resume_rounds(from, now),
            _ => return Err(LeafRefusal::NotResponsible),
        }
        Ok(LeafMessage::Accepted.to_bytes())
    }

    /// Takes the result of a request. Returns whether it was a renewal or a Refresh.
    pub(super) fn renewal_answered(
        &mut self,
        id: RequestId,
        result: &Result<RingAnswer, RingError>,
        now: Now,
    ) -> bool {
        let renewals = &mut self.serving.renewals;
        let Some(request) = renewals.requests.remove(&id) else {
            return false;
        };
        match result {
            Ok(RingAnswer::Answered(reply)) => renewals.finish(request, Some(reply)),
            _ => renewals.finish(request, None),
        }
        self.send_renewals(now);
        true
    }

    /// Starts a round if one is due and the last one has sent all its renewals.
    pub(super) fn renewals_timeout(&mut self, now: Now) {
        let own = self.own;
        let successor = self.role.chord().and_then(|ring| ring.members().first());
        let registrars_needed = 1 + usize::from(successor.is_some_and(|node| node != own));
        let renewals = &mut self.serving.renewals;
        let due = renewals.next_ms.take_if(|at_ms| *at_ms <= now.steady_ms);
        if due.is_none() || renewals.registrars.is_empty() {
            return;
        }
        renewals.next_ms = Some(now.steady_ms.saturating_add(RENEW_MS));
        if !renewals.to_renew.is_empty() {
            return;
        }
        for (leaf, registrars) in renewals.registrars.clone() {
            let is_stale = registrars.len() < registrars_needed
                || (registrars.contains(&own) && !self.is_next_to(leaf));
            let renewals = &mut self.serving.renewals;
            if is_stale {
                renewals.mark_stale(leaf);
                continue;
            }
            for registrar in registrars.into_iter().filter(|node| *node != own) {
                renewals.to_renew.entry(registrar).or_default().push(leaf);
            }
        }
        self.send_renewals(now);
    }

    fn send_renewals(&mut self, now: Now) {
        let renewals = &mut self.serving.renewals;
        while let Some(ring) = self.role.chord_mut()
            && let Some((to, request)) = renewals.next_request()
        {
            match ring.offer(to, request.to_bytes(), now.steady_ms) {
                Ok(id) => drop(renewals.requests.insert(id, (to, request))),
                Err(_) => renewals.finish((to, request), None),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renewals_are_split_and_wait_at_the_limit() {
        let (registrar, leaf, mut renewals) = (Did([1; 20]), Did([2; 20]), Renewals::default());
        let leaves = vec![leaf; RENEWALS_IN_FLIGHT_MAX * RenewalMessage::LEAVES_MAX + 1];
        renewals.to_renew.insert(registrar, leaves);
        while let Some(request) = renewals.next_request() {
            let id = RequestId(renewals.requests.len() as u64);
            renewals.requests.insert(id, request);
        }
        assert_eq!(renewals.requests.len(), RENEWALS_IN_FLIGHT_MAX);
        renewals.requests.clear();
        let last = (registrar, RenewalMessage::Renew(vec![leaf]));
        assert_eq!(renewals.next_request(), Some(last));
    }
}
