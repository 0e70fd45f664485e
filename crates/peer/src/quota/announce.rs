//! Announces this node's quotas, and tracks those of its destinations.
//!
//! A link's HELLO carries the general direct quota. A [`QuotaNotice`] carries the rest: it goes to
//! a peer with its own quota when it links, and to a relayed origin whose quota is not the default
//! or was exceeded.

use overlane_core::lane::{QuotaHint, QuotaNotice};
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::replay::QuotaLimits;
use overlane_core::transaction::{Data, Message, Namespace};
use overlane_core::wire::cbor::{from_slice, to_vec};
use overlane_core::{Class, Did, StreamKey};

use super::{QuotaState, limits_of};
use crate::inbound::dispatch::Charge;
use crate::outbound::OutKey;
use crate::outbound::pace::{PaceLimits, pace_under};
use crate::services::{Inbound, Subsystem, namespace_of};
use crate::{Now, Peer};

/// The namespace of quota notices.
pub const QUOTA_NAMESPACE: &str = "overlane/quota";

/// A relayed origin gets at most one notice in each period of this length.
const NOTICE_PERIOD_MS: u64 = 30_000;

/// Relayed origins notified in one period, besides those with a quota of their own.
const NOTIFIED_MAX: usize = 256;

/// Destinations whose relayed quota is remembered. The rest are paced to the default.
const NOTICES_KEPT_MAX: usize = 1_024;

/// A notice is valid for the time that its bucket takes to refill, within these bounds.
const NOTICE_TTL_MIN_MS: u64 = 4 * NOTICE_PERIOD_MS;
const NOTICE_TTL_MAX_MS: u64 = 3_600_000;

#[derive(Debug, Default)]
pub(super) struct Announcements {
    /// The direct quotas of linked peers that apply backpressure.
    direct: OrderedMap<Did, QuotaLimits>,
    /// The relayed quotas of destinations, and when each expires.
    relayed: OrderedMap<Did, (QuotaLimits, u64)>,
    period: u64,
    /// Origins notified in `period`.
    notified: OrderedSet<Did>,
    /// Origins whose notice has yet to be sent.
    pub(super) pending: OrderedSet<Did>,
}

impl Announcements {
    fn remember(&mut self, destination: Did, limits: QuotaLimits, steady_ms: u64) {
        self.relayed
            .retain(|&did, it| did != destination && it.1 > steady_ms);
        if self.relayed.len() < NOTICES_KEPT_MAX {
            let messages_s = limits.burst_messages.div_ceil(limits.messages_per_s);
            let refill_s = messages_s.max(limits.burst_bytes.div_ceil(limits.bytes_per_s));
            let ttl_ms = (refill_s * 1_000).clamp(NOTICE_TTL_MIN_MS, NOTICE_TTL_MAX_MS);
            self.relayed
                .insert(destination, (limits, steady_ms.saturating_add(ttl_ms)));
        }
    }
}

impl QuotaState {
    /// A message from `neighbour` was admitted, or `exceeded` its quota. Queues a notice if due.
    pub(crate) fn observe(&mut self, stream: StreamKey, neighbour: Did, exceeded: bool, now: Now) {
        let origin = stream.origin;
        let relayed = origin != neighbour && stream.class != Class::Control;
        let Some(own) = self.own.as_ref().filter(|_| relayed) else {
            return;
        };
        if !exceeded && own.notice_for(origin).relayed == QuotaHint::default() {
            return;
        }
        let state = &mut self.announcements;
        let period = now.steady_ms / NOTICE_PERIOD_MS;
        if std::mem::replace(&mut state.period, period) != period {
            state.notified.clear();
        }
        let has_room = state.notified.len() < NOTIFIED_MAX || own.peers.contains_key(&origin);
        if has_room && state.notified.insert(origin) {
            state.pending.insert(origin);
        }
    }
}

impl Peer {
    /// A linked peer announced this quota in its HELLO. Call it after
    /// [`handle_link_up`](Self::handle_link_up).
    pub fn handle_quota_hint(&mut self, peer: Did, hint: QuotaHint) {
        let direct = &mut self.quota.announcements.direct;
        // A node that announces the default has one quota for all routes, and refuses the excess.
        if hint == QuotaHint::default() || self.links.any_to(peer).is_none() {
            direct.remove(&peer);
        } else {
            direct.insert(peer, limits_of(hint));
        }
    }

    /// Whether a linked peer has announced that it does not limit this node.
    pub(crate) fn has_no_direct_quota(&self, peer: Did) -> bool {
        let unlimited = limits_of(super::Quota::UNLIMITED.direct_hint());
        self.quota.announcements.direct.get(&peer) == Some(&unlimited)
    }

    /// The limits that this stream is paced to at present.
    pub(crate) fn pace_limits(&self, (destination, class): OutKey, now: Now) -> PaceLimits {
        let mut limits = PaceLimits::default();
        if class == Class::Control {
            return limits;
        }
        let announced = &self.quota.announcements;
        let direct = announced.direct.get(&destination).copied();
        limits.direct = direct.filter(|_| self.links.any_to(destination).is_some());
        let paused = self.quota.pauses.destinations.get(&destination).copied();
        limits.paused_until_ms = paused
            .filter(|_| class != Class::E2e)
            .max(self.ring.drains_until_ms(destination))
            .unwrap_or_default();
        if let Some(&(quota, until_ms)) = announced.relayed.get(&destination)
            && now.steady_ms < until_ms
        {
            limits.relayed = pace_under(quota);
        }
        limits
    }
}

/// Attaches quotas to the peer.
#[derive(Debug)]
pub(crate) struct QuotaSubsystem;

impl Subsystem for QuotaSubsystem {
    fn claims(&self, _: &Peer, message: &Message<'_>) -> bool {
        namespace_of(message) == Some(QUOTA_NAMESPACE)
    }

    fn receive(&self, peer: &mut Peer, inbound: Inbound, now: Now) {
        let payload = inbound.delivery.item();
        let from = payload.origin();
        match from_slice::<QuotaNotice>(payload.message().body()) {
            Ok(notice) => {
                peer.handle_direct_quota(from, notice.direct, now);
                // Unsolicited notices must not fill the table.
                if peer.outbound.sends_to(from) {
                    peer.quota.announcements.remember(
                        from,
                        limits_of(notice.relayed),
                        now.steady_ms,
                    );
                }
            }
            Err(_) => peer.counters.unclaimed = peer.counters.unclaimed.saturating_add(1),
        }
        peer.free_slot(inbound.lane, Charge::Service, now);
    }

    fn link_up(&self, peer: &mut Peer, remote: Did, _: Now) {
        let own = peer.quota.own.as_ref();
        if own.is_some_and(|own| own.peers.contains_key(&remote)) {
            peer.quota.announcements.pending.insert(remote);
        }
    }

    fn link_down(&self, peer: &mut Peer, remote: Did, _: Now) {
        peer.quota.announcements.direct.remove(&remote);
        peer.quota.pauses.senders.remove(&remote);
        peer.quota.pauses.destinations.remove(&remote);
    }

    fn due_ms(&self, peer: &Peer) -> Option<u64> {
        let due = [peer.quota.throttle.due_ms(), peer.quota.pauses.renew_at_ms];
        due.into_iter().flatten().min()
    }

    fn timeout(&self, peer: &mut Peer, now: Now) {
        peer.renew_pauses(now);
        for lane in peer.quota.throttle.take_due(now.steady_ms) {
            peer.pump_lane(lane, now);
        }
    }

    fn settle(&self, peer: &mut Peer, now: Now) -> bool {
        let Some(to) = peer.quota.announcements.pending.pop_first() else {
            return false;
        };
        let unset = QuotaNotice::new(QuotaHint::default(), QuotaHint::default());
        let own = peer.quota.own.as_ref();
        let mut notice = own.map_or(unset, |own| own.notice_for(to));
        if peer.quota.pauses.senders.contains(&to) {
            notice.direct = super::pause::PAUSED;
        }
        let message = Message::Application {
            namespace: Namespace::new(QUOTA_NAMESPACE).unwrap_or_default(),
            body: &to_vec(&notice),
        };
        match Data::parse(to_vec(&message)) {
            Ok(data) => peer.send_own(&Self, to, data, now),
            Err(error) => tracing::error!(%error, "cannot encode a quota notice"),
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use overlane_core::NetworkId;

    use super::super::Quotas;
    use super::*;

    #[test]
    fn a_flood_of_origins_causes_bounded_notices_and_state() {
        let mut state = QuotaState {
            own: Some(Quotas::default()),
            ..QuotaState::default()
        };
        let relay = Did([255; 20]);
        for (steady_ms, notices) in [(0, NOTIFIED_MAX), (1, 0), (NOTICE_PERIOD_MS, NOTIFIED_MAX)] {
            for number in 0..NOTICES_KEPT_MAX as u64 + 10 {
                let mut origin = Did([0; 20]);
                origin.0[..8].copy_from_slice(&number.to_be_bytes());
                let stream = StreamKey {
                    network: NetworkId(1),
                    origin,
                    destination: Did([254; 20]),
                    class: Class::Application,
                };
                state.observe(
                    stream,
                    relay,
                    true,
                    Now {
                        wall_ms: 0,
                        steady_ms,
                    },
                );
                state
                    .announcements
                    .remember(origin, QuotaLimits::DEFAULT, 0);
            }
            assert_eq!(
                std::mem::take(&mut state.announcements.pending).len(),
                notices
            );
            assert_eq!(state.announcements.relayed.len(), NOTICES_KEPT_MAX);
        }
        state
            .announcements
            .remember(relay, QuotaLimits::DEFAULT, NOTICE_TTL_MIN_MS);
        assert_eq!(state.announcements.relayed.len(), 1);
    }
}
