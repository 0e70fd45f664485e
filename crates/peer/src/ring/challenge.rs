//! Lets new traffic through the replay fence of a recovered store.
//!
//! After a recovery, the store cannot tell new transactions from replays. The fence therefore
//! refuses every transaction issued up to `CLOCK_SKEW_MS` after the recovery, because an origin's
//! clock may be that far ahead. A challenge, a ping with an unpredictable id, reads the origin's
//! own clock and its next sequences. The pong was signed after this node started, so transactions
//! that follow it in both cannot be replays from before the recovery.

use std::borrow::Cow;

use overlane_core::identity::{CLOCK_SKEW_MS, Verified};
use overlane_core::ordered::OrderedMap;
use overlane_core::replay::{Candidate, ClockReading, NextSequences};
use overlane_core::ring::{RequestId, RingMessage};
use overlane_core::transaction::{HOP_BUDGET_MAX, Message, Payload};
use overlane_core::{Class, Did, StreamKey};

use super::{Context, RingState, Router};
use crate::Now;

/// The least time between two challenges to one origin.
const SPACING_MS: u64 = 1_000;

/// Origins that are challenged within that time. Others are challenged at a later refusal.
const CHALLENGES_MAX: usize = 64;

/// The challenges of one process.
#[derive(Debug, Default)]
pub(super) struct Challenges {
    /// Derives the ids; `None` until the node joins the ring.
    key: Option<[u8; 32]>,
    sent: RateLimit,
    /// Answers to pings that the fence refused.
    answered: RateLimit,
}

/// When each origin last got a message, on the monotonic clock.
#[derive(Debug, Default)]
pub(crate) struct RateLimit(OrderedMap<Did, u64>);

impl Challenges {
    /// `seed` must be random.
    pub(super) fn new(seed: &[u8; 32]) -> Self {
        Self {
            key: Some(blake3::derive_key("overlane fence challenge", seed)),
            ..Self::default()
        }
    }

    fn id(&self, origin: Did) -> Option<RequestId> {
        let hash = blake3::keyed_hash(self.key.as_ref()?, &origin.0);
        Some(RequestId(u64::from_le_bytes(
            *hash.as_bytes().first_chunk()?,
        )))
    }
}

impl RateLimit {
    pub(crate) fn may_send(&mut self, origin: Did, steady_ms: u64) -> bool {
        self.0
            .retain(|_, at_ms| steady_ms.saturating_sub(*at_ms) < SPACING_MS);
        let free = self.0.len() < CHALLENGES_MAX && !self.0.contains_key(&origin);
        if free {
            self.0.insert(origin, steady_ms);
        }
        free
    }
}

impl RingState {
    pub(super) fn answers_challenge(&self, from: Did, message: &RingMessage) -> bool {
        matches!(message, RingMessage::Pong { id, .. } if self.challenges.id(from) == Some(*id))
    }
}

impl<C: Context> Router<'_, C> {
    /// Whether a transaction that is signed now by a slow clock could be fenced.
    fn fence_is_near(&self, now: Now) -> bool {
        let engine = self.cx.engine();
        let latest_ms = engine.fence().latest_ms().max(engine.link_fence_ms());
        latest_ms > 0 && now.wall_ms <= latest_ms.saturating_add(CLOCK_SKEW_MS)
    }

    /// Asks for the clock of `origin`, if the fence could refuse its new transactions.
    pub(crate) fn challenge(&mut self, origin: Did, now: Now) {
        self.challenge_via(origin, None, now);
    }

    fn challenge_via(&mut self, origin: Did, via: Option<Did>, now: Now) {
        if origin != self.view().own
            && self.fence_is_near(now)
            && self.cx.engine().wants_clock_reading(origin)
            && let Some(id) = self.view().challenges.id(origin)
            && self.state().challenges.sent.may_send(origin, now.steady_ms)
        {
            // The ring does not route to a node that is still joining it.
            let reply_via = self.view().role.chord().and_then(|ring| ring.reply_via());
            self.send_control(origin, (via, reply_via), &RingMessage::Ping { id }, now);
        }
    }

    /// Challenges the origin of a transaction that the fence refused. The challenge takes the route of
    /// a reply, because an origin that is still joining the ring has no other.
    ///
    /// A ping is also answered, which is harmless even if it is a replay. Two recovered nodes would
    /// otherwise refuse each other's challenges until a fence has passed.
    pub(crate) fn handle_fenced(&mut self, payload: &Verified<Payload>, now: Now) {
        let (origin, relay) = (payload.origin(), *payload.relay());
        if let Message::Control(body) = payload.message()
            && let Ok(RingMessage::Ping { id }) = RingMessage::from_body(body)
            && self
                .state()
                .challenges
                .answered
                .may_send(origin, now.steady_ms)
        {
            let hops = HOP_BUDGET_MAX
                .saturating_sub(relay.hop_budget)
                .saturating_add(1);
            let pong = RingMessage::pong(id, hops);
            self.send_control(origin, (relay.reply_via, None), &pong, now);
        }
        self.challenge_via(origin, relay.reply_via, now);
    }

    /// Completes a pong for `destination`, because any ping may be a challenge.
    pub(super) fn with_sequences<'m>(
        &self,
        destination: Did,
        message: &'m RingMessage,
    ) -> Cow<'m, RingMessage> {
        let &RingMessage::Pong { id, hops, .. } = message else {
            return Cow::Borrowed(message);
        };
        let (engine, network, origin) = (self.cx.engine(), self.cx.network(), self.view().own);
        let next_sequences = NextSequences(Class::ALL.map(|class| {
            let stream = StreamKey {
                network,
                origin,
                destination,
                class,
            };
            // A retired stream ended below the floor, and a new one starts above it.
            engine
                .next_sequence(&stream)
                .unwrap_or(engine.floor().sender_end)
        }));
        Cow::Owned(RingMessage::Pong {
            id,
            hops,
            next_sequences,
        })
    }

    /// Looks for the answer to a challenge. This precedes admission, which the fence would refuse.
    pub(crate) fn read_clock(&mut self, payload: &Verified<Payload>, now: Now) {
        if self.fence_is_near(now)
            && let Message::Control(body) = payload.message()
            && let Ok(RingMessage::Pong {
                id, next_sequences, ..
            }) = RingMessage::from_body(body)
            && self.view().challenges.id(payload.origin()) == Some(id)
        {
            let reading = ClockReading {
                issued_ms: payload.issued_ms(),
                next_sequences,
            };
            self.cx.handle_clock_reading(payload.origin(), reading, now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn challenges_are_rate_limited_for_each_origin_and_in_total() {
        let mut challenges = RateLimit::default();
        assert!(challenges.may_send(Did([0; 20]), 0));
        assert!(!challenges.may_send(Did([0; 20]), SPACING_MS - 1));
        let sent = (0..=255).filter(|byte| challenges.may_send(Did([*byte; 20]), SPACING_MS));
        assert_eq!(sent.count(), CHALLENGES_MAX);
        assert!(challenges.may_send(Did([255; 20]), 2 * SPACING_MS));
    }
}
