//! Incoming chunked messages: reassembled in lane order, verified as a whole, and admitted once.
//!
//! The **lane order** invariant holds for them too. A message takes the position of its last chunk,
//! and later frames wait until its signatures are verified. The last chunk's credit is returned
//! only when the message leaves the lane, so a peer cannot pile up complete messages. Chunks use no
//! quota and no replay window; the whole message uses both once.

use overlane_core::e2e::live::LiveFrame;
use overlane_core::identity::Verified;
use overlane_core::lane::chunks::{ChunkRefusal, ChunksOf, Gathered};
use overlane_core::replay;
use overlane_core::transaction::{Message, Payload, VerifyError};

use super::reorder::InboundLane;
use super::{Arrival, Subject, slot_bytes};
use crate::{Now, Peer, Refusal, VerifyTicket};

impl Peer {
    /// Takes the chunk at the head of a lane.
    pub(crate) fn take_chunk(&mut self, lane: InboundLane, now: Now) {
        let Some((carrier, Ok(payload))) = self.inbound.arrivals.pop(lane) else {
            return;
        };
        let link = carrier.link;
        let of = chunks_of(&payload);
        let gathered = match payload.message() {
            Message::Chunk(chunk) => self.inbound.chunks.take(link, of, &chunk, now),
            _ => return,
        };
        self.counters.chunks_received = self.counters.chunks_received.saturating_add(1);
        match gathered {
            Ok(Gathered::Whole(bytes)) => {
                let ticket = self.inbound.arrivals.push_front_working(lane, link);
                self.inbound.wholes.insert(ticket, of);
                // The credit of this chunk is returned when the whole message leaves the lane.
                return self.start_verifying(ticket, Subject::Whole(bytes, of), now);
            }
            Ok(Gathered::Waits | Gathered::Again) => {}
            Err(refusal) => self.refuse(link, lane, refusal.into()),
        }
        self.return_credit(carrier, lane);
    }

    /// A worker finished verifying a reassembled message. A refused message releases its memory.
    pub(crate) fn whole_verified(&mut self, ticket: VerifyTicket, refusal: Option<&Refusal>) {
        let Some(of) = self.inbound.wholes.remove(&ticket) else {
            return;
        };
        match refusal {
            Some(Refusal::Chunk(ChunkRefusal::NotWhole)) => self.inbound.chunks.release(&of),
            // The message was reassembled correctly and refused for a local reason, so it may come
            // again.
            Some(_) => self.inbound.chunks.reopen(&of),
            None => {}
        }
    }

    /// A message was staged. From now on its bytes are charged to the dispatch queue.
    pub(crate) fn whole_staged(&mut self, payload: &Verified<Payload>) {
        if payload.transaction().data().is_large() {
            self.inbound.chunks.release(&chunks_of(payload));
        }
    }

    /// The engine refused a message. If it was chunked, it may come again unless the refusal is
    /// final.
    pub(crate) fn whole_refused(&mut self, refusal: &replay::Refusal, payload: &Verified<Payload>) {
        if !refusal.is_final() {
            self.whole_not_admitted(payload);
        }
    }

    /// Allows a chunked message to be received again.
    pub(crate) fn whole_not_admitted(&mut self, payload: &Verified<Payload>) {
        if payload.transaction().data().is_large() {
            self.inbound.chunks.reopen(&chunks_of(payload));
        }
    }

    /// The dispatch size of the lane's first message, if it is verified, valid, for this node and not live.
    pub(crate) fn waiting_bytes(&self, lane: InboundLane) -> Option<u64> {
        let head = self.inbound.arrivals.head(lane)?.as_ref().ok()?;
        let here = head.stream().destination == self.did && head.chunk().is_none();
        (here && !LiveFrame::is_claimed_by(&head.message())).then(|| slot_bytes(head))
    }
}

/// Verifies that reassembled bytes are a payload with the origin and stream that its chunks
/// claimed.
pub(crate) fn verify(
    bytes: Vec<u8>,
    of: &ChunksOf,
    verify: impl FnOnce(Payload) -> Result<Verified<Payload>, VerifyError>,
) -> Arrival {
    let payload = Payload::from_whole(&bytes);
    drop(bytes);
    // Relays cannot check a reassembled message, so any error is the origin's fault.
    let not_whole = || Refusal::Chunk(ChunkRefusal::NotWhole);
    let mut payload = payload.map_err(|_| not_whole())?;
    payload.resolve(|_| None).map_err(|_| not_whole())?;
    let verified = verify(payload).map_err(|_| not_whole())?;
    if chunks_of(&verified) != *of || verified.hop() != of.origin {
        return Err(not_whole());
    }
    Ok(verified)
}

fn chunks_of(payload: &Verified<Payload>) -> ChunksOf {
    ChunksOf {
        origin: payload.origin(),
        class: payload.class(),
        sequence: payload.sequence(),
        tx_id: payload.transaction().tx_id(),
    }
}
