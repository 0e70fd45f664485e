//! Reports of undeliverable messages: sent for other nodes' messages, and checked for this node's
//! own.
//!
//! Invariants:
//!
//! - **A report is believed once.** A report names a transaction's digest. It counts only if this
//!   node recently sent that transaction to that destination through a relay, and has had no report
//!   of it. Only the message's hops know the digest, and each of them could just as well have
//!   dropped it. A hop sees only the chunks of a large message, so the first report of a chunk
//!   counts for the message.
//! - **No report of a report.** Undeliverable ring replies and reports are dropped silently, and
//!   reports are rate-limited, so they cannot multiply.

use std::collections::VecDeque;

use overlane_core::identity::Verified;
use overlane_core::ordered::OrderedMap;
use overlane_core::replay::{Bucket, QuotaLimits};
use overlane_core::ring::{RequestId, RingMessage, WhyUnreachable};
use overlane_core::transaction::{Message, Payload};
use overlane_core::{Class, Coded, Did, StreamKey, TransactionDigest};

use super::{Context, RingState, Router};
use crate::counters::count;
use crate::trace::Step;
use crate::{Effect, Event, Now, Receipt, Refusal, SendId};

/// The number of recent relayed transactions that a report may name.
pub const RECENT_MAX: usize = 4_096;

/// The number of recent relayed chunks that a report may name. It exceeds the number in flight.
pub const RECENT_CHUNKS_MAX: usize = 1_024;

/// The rate limit of reports. Beyond it, messages are dropped without one.
pub const REPORTS: QuotaLimits = QuotaLimits {
    messages_per_s: 64,
    burst_messages: 256,
    bytes_per_s: 1 << 20,
    burst_bytes: 1 << 20,
};

/// The peer's state for reports.
#[derive(Debug)]
pub(super) struct Reports {
    pace: Bucket,
    recent: OrderedMap<TransactionDigest, Recent>,
    order: VecDeque<TransactionDigest>,
    /// Maps the digest of each chunk to the digest of its message.
    chunks: OrderedMap<TransactionDigest, TransactionDigest>,
    chunk_order: VecDeque<TransactionDigest>,
}

#[derive(Debug, Clone, Copy)]
struct Recent {
    stream: StreamKey,
    sequence: u64,
    request: Option<RequestId>,
    detour: Option<Did>,
    takes_relay_server: bool,
}

impl Reports {
    pub(super) fn new(steady_ms: u64) -> Self {
        Self {
            pace: Bucket::full(&REPORTS, steady_ms),
            recent: OrderedMap::new(),
            order: VecDeque::new(),
            chunks: OrderedMap::new(),
            chunk_order: VecDeque::new(),
        }
    }
}

/// A message that cannot be delivered.
#[derive(Debug)]
pub(super) struct Undelivered {
    origin: Did,
    destination: Did,
    digest: TransactionDigest,
    reply_via: Option<Did>,
    /// Whether its origin gets a report. Ring replies and reports get none.
    is_reportable: bool,
}

impl Undelivered {
    pub(super) fn of(payload: &Verified<Payload>) -> Self {
        Self {
            origin: payload.origin(),
            destination: payload.stream().destination,
            digest: payload.digest(),
            reply_via: payload.relay().reply_via,
            is_reportable: is_reportable(&payload.message()),
        }
    }

    /// Like `of`, for a frame that this node has verified and signed for its next hop.
    pub(super) fn in_frame(receipt: &Receipt) -> Option<Self> {
        let payload = Payload::from_frame(&receipt.signed).ok()?;
        Some(Self {
            origin: receipt.stream.origin,
            destination: receipt.stream.destination,
            digest: receipt.digest,
            reply_via: payload.relay().reply_via,
            is_reportable: is_reportable(&payload.transaction().data().message()),
        })
    }
}

fn is_reportable(message: &Message<'_>) -> bool {
    match message {
        Message::Control(body) if RingMessage::is_ring(body) => {
            RingMessage::from_body(body).is_ok_and(|message| message.asks().is_some())
        }
        _ => true,
    }
}

impl RingState {
    /// Records a chunk of the message with digest `of`, if the chunk is relayed.
    pub(crate) fn note_chunk(&mut self, chunk: &Payload, of: TransactionDigest) {
        if chunk.relay().next_hop == chunk.transaction().destination() {
            return;
        }
        let Ok((_, digest)) = chunk.transaction().claims() else {
            return;
        };
        let reports = &mut self.reports;
        if reports.chunk_order.len() >= RECENT_CHUNKS_MAX
            && let Some(oldest) = reports.chunk_order.pop_front()
        {
            reports.chunks.remove(&oldest);
        }
        if reports.chunks.insert(digest, of).is_none() {
            reports.chunk_order.push_back(digest);
        }
    }
}

impl<C: Context> Router<'_, C> {
    /// Records that a transaction goes to this neighbour. If it is this node's own and is relayed,
    /// a report may name it.
    pub(crate) fn note_sent(&mut self, id: SendId, receipt: &Receipt, neighbour: Did) {
        let stream = &receipt.stream;
        if stream.class != Class::Control {
            self.state().note_leaf_link_used(neighbour);
        }
        if stream.origin != self.view().own {
            return;
        }
        self.state().note_last_relayed(id, receipt, neighbour);
        if stream.destination == neighbour {
            return;
        }
        let (request, detour) = (
            self.view().ring_request(id),
            self.view().detour_to(stream.destination),
        );
        let takes_relay_server = self.takes_relay_server(stream.destination, neighbour, request);
        let reports = &mut self.state().reports;
        if reports.order.len() >= RECENT_MAX
            && let Some(oldest) = reports.order.pop_front()
        {
            reports.recent.remove(&oldest);
        }
        let recent = Recent {
            stream: receipt.stream,
            sequence: receipt.sequence,
            request,
            detour,
            takes_relay_server,
        };
        if reports.recent.insert(receipt.digest, recent).is_none() {
            reports.order.push_back(receipt.digest);
        }
    }

    /// Reports an undeliverable message to its origin.
    pub(super) fn report(&mut self, undelivered: &Undelivered, why: WhyUnreachable, now: Now) {
        let Undelivered {
            origin,
            destination,
            digest,
            reply_via,
            is_reportable,
        } = *undelivered;
        if !is_reportable || self.view().role.chord().is_none() {
            return;
        }
        if origin == self.view().own {
            // It looped back to its origin, so no other node will report it.
            let told = self.take_report(origin, digest, destination, why, now);
            return told.unwrap_or_default();
        }
        let paced = self.state().reports.pace.take(&REPORTS, 1, now.steady_ms);
        if paced.is_err() {
            let unreported = &mut self.cx.counters().unreported;
            *unreported = unreported.saturating_add(1);
            return;
        }
        let message = RingMessage::Unreachable {
            digest,
            destination,
            why,
        };
        self.send_control(origin, (reply_via, None), &message, now);
    }

    /// Like `report`, for a verified payload.
    pub(crate) fn report_payload(&mut self, of: &Verified<Payload>, why: WhyUnreachable, now: Now) {
        self.report(&Undelivered::of(of), why, now);
    }

    /// A report came from `reporter`.
    pub(super) fn take_report(
        &mut self,
        reporter: Did,
        digest: TransactionDigest,
        destination: Did,
        why: WhyUnreachable,
        now: Now,
    ) -> Result<(), Refusal> {
        let reports = &mut self.state().reports;
        let of_chunk = reports.chunks.get(&digest).copied();
        let digest = of_chunk.unwrap_or(digest);
        let known = reports.recent.get(&digest).copied();
        let Some(recent) = known.filter(|recent| recent.stream.destination == destination) else {
            // Another chunk of the message was reported earlier.
            return match of_chunk {
                Some(_) if known.is_none() => Ok(()),
                _ => Err(Refusal::UnknownReport { reporter }),
            };
        };
        reports.recent.remove(&digest);
        reports.order.retain(|of| *of != digest);
        let has_detour = why != WhyUnreachable::Congested
            && match recent.takes_relay_server {
                true => self.relay_server_failed(destination, now),
                false => self.route_failed(destination, recent.detour, now),
            };
        if let (true, Some(request), Some(ring)) =
            (has_detour, recent.request, self.state().role.chord_mut())
        {
            ring.resend(request);
            return Ok(());
        }
        count(&mut self.cx.counters().unreachable, why.code());
        let of_mail = recent.request.is_none() && self.cx.mail_unreachable(&digest, now);
        match recent.request.zip(self.state().role.chord_mut()) {
            Some((request, ring)) => {
                ring.handle_unreachable(request, reporter, why, now.steady_ms);
            }
            // The application is not notified about mail protocol messages.
            _ if of_mail => {}
            _ => {
                self.cx
                    .note_later(digest, Step::Unreachable { reporter, why }, now);
                let event = Event::Unreachable {
                    stream: recent.stream,
                    sequence: recent.sequence,
                    digest,
                    reporter,
                    why,
                };
                // The outbox takes the destination for offline only once a ping has tried the detours.
                if has_detour && self.cx.probe_destination(&recent.stream, now) {
                    self.cx.emit(Effect::Event(event));
                } else {
                    self.cx.notify(event);
                }
            }
        }
        Ok(())
    }
}
