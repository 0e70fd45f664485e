//! Keeps this node's sequences above those that its destinations have admitted, even if its home
//! went back in time.
//!
//! A stream cannot outrun the clock, so after a start each stored stream skips to the clock. That
//! needs no peer. If the clock was ahead in the lost history, the destination refuses a transaction
//! and answers with its positions, and the streams skip past those.
//!
//! Invariant: only an origin's own sequences move, and only forwards. No window changes, so nothing
//! is admitted twice.

mod notice;

use std::collections::BTreeSet;

use overlane_core::identity::Verified;
use overlane_core::replay::{Engine, Lease, Refusal};
use overlane_core::transaction::{Data, Message, Namespace, Payload};
use overlane_core::wire::cbor::{from_slice, to_vec};
use overlane_core::{Class, StreamKey};

use crate::counters::count;
use crate::ring::RateLimit;
use crate::services::{Inbound, Stage, Subsystem, namespace_of};
use crate::{Now, Outgoing, Peer};
use notice::PositionNotice;

const POSITION_NAMESPACE: &str = "overlane/position";

/// A position is ignored if it implies a clock that was further ahead than this. A destination
/// could otherwise use up the sequences of its stream and, through the floor, of all later ones.
const LEAD_MAX_MS: u64 = 100 * 365 * 24 * 3_600_000;

/// Skipped beyond a reported position, for lost transactions that have not arrived yet.
const MARGIN_SEQUENCES: u64 = 1 << 24;

#[derive(Debug, Default)]
pub(crate) struct Positions {
    /// The stored streams that this process has not signed on.
    unused: BTreeSet<StreamKey>,
    notified: RateLimit,
    warned: RateLimit,
}

impl Positions {
    pub(crate) fn new(engine: &Engine<Verified<Payload>>) -> Self {
        Self {
            unused: engine.senders().map(|record| record.stream).collect(),
            ..Self::default()
        }
    }
}

/// The first sequence of a stream that starts at this time; zero if the time is out of range.
fn sequence_at(wall_ms: u64) -> u64 {
    Lease::start(wall_ms, 0).map_or(0, |lease| lease.next())
}

impl Peer {
    /// Precedes every reservation.
    pub(crate) fn skip_lost_history(&mut self, stream: StreamKey, now: Now) {
        if self.positions.unused.remove(&stream) {
            self.engine.skip_to(stream, sequence_at(now.wall_ms), now);
        }
    }

    /// Notifies the origin of a refused transaction if its sequences may be behind.
    pub(crate) fn exchange_positions(
        &mut self,
        refusal: &Refusal,
        refused: &Verified<Payload>,
        now: Now,
    ) {
        // Two nodes that went back refuse each other's notices. A replayed one changes nothing.
        if PositionSubsystem.claims(self, &refused.message()) {
            self.take_positions(refused, now);
        }
        let (stream, via) = (refused.stream(), refused.relay().reply_via);
        let highest = |class| {
            let record = self.engine.receiver(&StreamKey { class, ..stream });
            record.map_or(0, |record| record.window.high())
        };
        let is_behind = matches!(refusal, Refusal::Stale { .. } | Refusal::Fork(_))
            && refused.sequence() < highest(stream.class);
        if !is_behind
            || self.check_send(stream.origin, now).is_err()
            || !self
                .positions
                .notified
                .may_send(stream.origin, now.steady_ms)
        {
            return;
        }
        let message = Message::Application {
            namespace: Namespace::new(POSITION_NAMESPACE).unwrap_or_default(),
            body: &to_vec(&PositionNotice(Class::ALL.map(highest))),
        };
        if let Ok(data) = Data::parse(to_vec(&message)) {
            let (id, tx_id) = self.next_own_send();
            let mut outgoing = Outgoing::new(stream.origin, data, tx_id);
            // An origin that is still joining the ring has no other route.
            outgoing.via = via;
            self.submit_own(&PositionSubsystem, id, outgoing, now);
        }
    }

    fn take_positions(&mut self, notice: &Verified<Payload>, now: Now) {
        let Ok(PositionNotice(positions)) = from_slice(notice.message().body()) else {
            self.counters.unclaimed = self.counters.unclaimed.saturating_add(1);
            return;
        };
        let (peer, limit) = (
            notice.origin(),
            sequence_at(now.wall_ms.saturating_add(LEAD_MAX_MS)),
        );
        let mut skipped = false;
        for (class, highest) in Class::ALL.into_iter().zip(positions) {
            let stream = StreamKey {
                network: self.network,
                origin: self.did,
                destination: peer,
                class,
            };
            let next = self.engine.next_sequence(&stream);
            if next.is_some_and(|next| (next..limit).contains(&highest)) {
                let unused = highest.saturating_add(MARGIN_SEQUENCES);
                skipped |= self
                    .engine
                    .skip_to(stream, unused.max(sequence_at(now.wall_ms)), now);
            }
        }
        if skipped && self.positions.warned.may_send(peer, now.steady_ms) {
            count(&mut self.counters.sends_refused, "replay/stale");
            tracing::warn!(%peer, "skipped the sequence numbers that a peer reports as used; this home went back in time, or a copy of it has run");
        }
    }
}

/// Receives the notices that are admitted.
#[derive(Debug)]
pub(crate) struct PositionSubsystem;

impl Subsystem for PositionSubsystem {
    fn stage(&self) -> Stage {
        Stage::Admitted
    }

    fn claims(&self, _: &Peer, message: &Message<'_>) -> bool {
        namespace_of(message) == Some(POSITION_NAMESPACE)
    }

    fn receive(&self, peer: &mut Peer, inbound: Inbound, now: Now) {
        peer.take_positions(inbound.delivery.item(), now);
        peer.free_slot(inbound.lane, 0, now);
    }
}
