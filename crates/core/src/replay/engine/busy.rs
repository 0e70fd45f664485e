//! Reservations of a busy stream, which do not wait while its lease is extended.
//!
//! Invariant (lease): such a reservation is released early only if the stream's durable record covers both its
//! sequence and its proof's expiry, and every earlier reservation of the stream has been released. A failed batch
//! never undoes it, because the states that the pending batches would restore are moved past its sequence.

use super::batch::Touched;
use super::judge::Signing;
use super::{Engine, Waiter};
use crate::ids::StreamKey;
use crate::replay::clock::Now;
use crate::replay::outcome::{Candidate, Staged, Ticket};

/// A busy stream's reservation.
#[derive(Debug, Clone, Copy)]
pub(super) struct Busy {
    /// When it was made, on the monotonic clock.
    used_ms: u64,
    /// The expiry time that the durable lease must cover.
    spent_ms: u64,
}

impl<T: Candidate> Engine<T> {
    /// Stages the reservation of one sequence of a stream that signs many. Its lease grows to
    /// [`BUSY_LEASE_SEQUENCES`](crate::replay::BUSY_LEASE_SEQUENCES), which a crash may skip. The outcome is released
    /// as soon as a durable lease covers it, even while other batches are pending.
    pub fn stage_busy_reservation(&mut self, stream: StreamKey, now: Now) -> Ticket {
        let signing = Signing {
            is_busy: true,
            may_be_mail: true,
        };
        self.stage_signing(stream, signing, now)
    }

    /// Stages the reservation of one sequence, for a caller that knows what it will sign.
    #[doc(hidden)]
    pub fn stage_signing(&mut self, stream: StreamKey, signing: Signing, now: Now) -> Ticket {
        let staged = self.reserve(stream, 1, signing, now);
        let ticket = self.stage(staged);
        if let Some(waiter) = self
            .waiting
            .last_mut()
            .filter(|waiter| signing.is_busy && waiter.ticket == ticket)
        {
            waiter.busy = Some(Busy {
                used_ms: now.steady_ms,
                spent_ms: signing.spent_ms(stream.class, now),
            });
            self.release_covered(self.waiting.len() - 1);
        }
        ticket
    }

    /// Releases the busy reservations that a durable lease covers, among the open batch's calls from this index on.
    pub(super) fn release_covered(&mut self, from: usize) {
        let mut in_flight = self.in_flight.as_mut().map(|batch| &mut batch.touched);
        let open = &mut self.state.open;
        let covered: Vec<_> = self
            .waiting
            .extract_if(from.., |waiter| {
                take_covered(waiter, in_flight.as_deref_mut(), open)
            })
            .collect();
        self.release(covered);
    }
}

/// Takes a busy reservation's sequence from the durable lease, if that covers it.
fn take_covered<T>(
    waiter: &Waiter<T>,
    in_flight: Option<&mut Touched>,
    open: &mut Touched,
) -> bool {
    let (Some(busy), Staged::Reserve { stream, sequences }) = (waiter.busy, &waiter.staged) else {
        return false;
    };
    // The first of these is the durable state, and the second covers whatever the first does.
    let batches = in_flight.into_iter().chain([open]);
    let mut is_taken = false;
    for before in batches.filter_map(|batch| batch.sender_before(stream)) {
        let Some(sender) = before
            .as_mut()
            .filter(|sender| busy.spent_ms <= sender.record.spent_ms)
        else {
            return false;
        };
        if !sender.lease.take(sequences.start) {
            return false;
        }
        sender.used_ms = busy.used_ms;
        is_taken = true;
    }
    is_taken
}
