//! The operator's limit on what this node forwards for others.
//!
//! Ring messages are always forwarded: the ring needs them, and they let two nodes set up a direct
//! link. The origin of a declined message gets the `route/congested` report that every release
//! understands, and a notice that makes it dial the destination itself.

use overlane_core::identity::Verified;
use overlane_core::ordered::OrderedSet;
use overlane_core::replay::{Bucket, QuotaLimits};
use overlane_core::ring::RingMessage;
use overlane_core::transaction::{Data, Message, Namespace, Payload};
use overlane_core::wire::cbor::to_vec;
use overlane_core::{Coded, Did};

use super::{Context, RingState, Router};
use crate::counters::count;
use crate::inbound::slot_bytes;
use crate::policy::PolicyRefusal;
use crate::quota::limits_of;
use crate::services::namespace_of;
use crate::{Effect, Now, Quota};

/// The namespace of notices that a node declined to forward.
const NAMESPACE: &str = "overlane/relay";

/// A notice is this CBOR head of `[1, destination]`, followed by the 20 bytes of the DID.
const NOTICE_HEAD: [u8; 3] = [0x82, 0x01, 0x54];

/// In each period of this length, a route gets one notice and a destination one dial.
const PERIOD_MS: u64 = 10_000;

/// The most notices, and the most dials, in one period.
const PER_PERIOD_MAX: usize = 64;

/// How much a node forwards for others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Relaying {
    /// Whether it forwards anything but ring messages.
    pub enabled: bool,
    /// The limit for all origins together.
    pub quota: Quota,
}

impl Default for Relaying {
    fn default() -> Self {
        Self {
            enabled: true,
            quota: Quota::UNLIMITED,
        }
    }
}

/// The peer's state for relay limits.
#[derive(Debug, Default)]
pub(super) struct RelayLimit {
    disabled: bool,
    limit: Option<(QuotaLimits, Bucket)>,
    period: u64,
    /// The origins and destinations that were notified in `period`.
    notified: OrderedSet<(Did, Did)>,
    /// Those whose notice has yet to be sent.
    pending: Vec<(Did, Did)>,
    /// The destinations that were dialled in `period`.
    dialled: OrderedSet<Did>,
}

impl RelayLimit {
    fn advance(&mut self, now: Now) {
        let period = now.steady_ms / PERIOD_MS;
        if std::mem::replace(&mut self.period, period) != period {
            self.notified.clear();
            self.dialled.clear();
        }
    }
}

impl RingState {
    pub(crate) fn set_relaying(&mut self, relaying: Relaying, now: Now) {
        let limits = limits_of(relaying.quota.direct_hint());
        let limit = (limits, Bucket::full(&limits, now.steady_ms));
        self.relay_limit.disabled = !relaying.enabled;
        self.relay_limit.limit = (relaying.quota != Quota::UNLIMITED).then_some(limit);
    }

    /// Charges a message for another node to the limit. Queues a notice if it is declined.
    pub(super) fn may_relay(
        &mut self,
        payload: &Verified<Payload>,
        now: Now,
    ) -> Result<(), PolicyRefusal> {
        let relay = &mut self.relay_limit;
        if !relay.disabled && relay.limit.is_none() || is_exempt(&payload.message()) {
            return Ok(());
        }
        if !relay.disabled
            && let Some((limits, bucket)) = &mut relay.limit
            && bucket
                .take(limits, slot_bytes(payload), now.steady_ms)
                .is_ok()
        {
            return Ok(());
        }
        relay.advance(now);
        let destination = payload.stream().destination;
        let route = (payload.origin(), destination);
        if relay.notified.len() < PER_PERIOD_MAX && relay.notified.insert(route) {
            relay.pending.push(route);
        }
        Err(PolicyRefusal::RelayDeclined { destination })
    }
}

impl<C: Context> Router<'_, C> {
    /// Handles the notice of a relay that declined to forward.
    pub(crate) fn take_relay_notice(&mut self, payload: &Verified<Payload>, now: Now) {
        self.state().relay_limit.advance(now);
        self.avoid_relay_server(payload.origin(), now);
        // An unsolicited notice must not make this node dial a node that it never wrote to.
        if let Some(destination) = declined_destination(&payload.message())
            && self.cx.sends_to(destination)
            && self.links().to(destination).is_none()
            && !self.view().was_refused_by(destination, now)
            && self.view().relay_limit.dialled.len() < PER_PERIOD_MAX
            && self.state().relay_limit.dialled.insert(destination)
        {
            let code = PolicyRefusal::RelayDeclined { destination }.code();
            count(&mut self.cx.counters().unreachable, code);
            let relay = payload.origin();
            tracing::info!(%relay, %destination, "a relay declined to forward; dialling the destination");
            self.cx.emit(Effect::Connect { peer: destination });
        }
    }

    /// Sends one queued notice. Returns whether there was one.
    pub(crate) fn send_relay_notice(&mut self, now: Now) -> bool {
        let Some((origin, destination)) = self.state().relay_limit.pending.pop() else {
            return false;
        };
        let message = Message::Application {
            namespace: Namespace::new(NAMESPACE).unwrap_or_default(),
            body: &[NOTICE_HEAD.as_slice(), &destination.0].concat(),
        };
        match Data::parse(to_vec(&message)) {
            Ok(data) => self.cx.send_notice(origin, data, now),
            Err(error) => tracing::error!(%error, "cannot encode a relay notice"),
        }
        true
    }
}

fn is_exempt(message: &Message<'_>) -> bool {
    match message {
        Message::Control(body) => RingMessage::is_ring(body),
        _ => declined_destination(message).is_some(),
    }
}

/// The destination in a well-formed notice.
pub(crate) fn declined_destination(message: &Message<'_>) -> Option<Did> {
    namespace_of(message).filter(|&namespace| namespace == NAMESPACE)?;
    let did = message.body().strip_prefix(&NOTICE_HEAD)?;
    did.try_into().ok().map(Did)
}
