//! One channel of a link: its HELLO and FIN state, and the messages awaiting its send buffer.
//!
//! Invariant (hello): a channel sends only HELLO and HELLO-ACK until its own HELLO is acknowledged.
//! If the transport drops messages before the peer has opened the channel, only a HELLO is lost,
//! and that is retransmitted.
//!
//! Invariant (fin): a lane's FIN follows everything that was queued, and is acknowledged once all
//! of that has arrived.

use std::collections::VecDeque;

/// One channel of a link.
#[derive(Debug, Default)]
pub(super) struct Channel {
    /// The transport can send on it.
    pub(super) opened: bool,
    /// The number of HELLOs sent.
    pub(super) hellos_sent: u32,
    pub(super) hello_due_ms: u64,
    /// When the last one was sent.
    pub(super) hello_sent_ms: u64,
    pub(super) hello_answered: bool,
    /// The number of HELLOs received.
    pub(super) hellos_taken: u32,
    pub(super) hello_ack_owed: bool,
    pub(super) fin: Fin,
    /// The payload frame count announced by the peer's FIN.
    pub(super) peer_fin: Option<u64>,
    pub(super) fin_ack_owed: bool,
    pub(super) fin_ack_sent: bool,
    in_flight: VecDeque<Kind>,
    pub(super) drain: Option<Drain>,
}

/// A wait for the transport to accept the frames that a lane held at one time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Drain {
    /// They are handed out once the lane has sent this many frames in all.
    Queued(u64),
    /// They are among the first this many messages in flight.
    InFlight(usize),
}

/// The state of this side's FIN.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Fin {
    /// Not sent.
    #[default]
    Unsent,
    /// Sent. With `after_ack`, it followed this side's FIN-ACK on the same ordered channel, so its
    /// acknowledgement proves that the FIN-ACK arrived.
    Sent { after_ack: bool },
    /// Acknowledged.
    Answered { after_ack: bool },
}

/// The kind of a message that was handed to the transport.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Payload,
    Control,
}

impl Channel {
    /// Whether the channel is open and HELLOs have been exchanged in both directions.
    pub(super) const fn is_ready(&self) -> bool {
        self.opened && self.hello_answered && self.hellos_taken > 0
    }

    /// Whether a HELLO is scheduled. None is while a control frame still waits for the send buffer.
    pub(super) fn awaits_hello(&self, quick: u32) -> bool {
        let again = quick > 0 || self.hellos_sent == 0;
        self.opened && !self.hello_answered && again && self.in_flight(Kind::Control) == 0
    }

    /// Records that a message was handed to the transport.
    pub(super) fn handed_out(&mut self, kind: Kind) {
        self.in_flight.push_back(kind);
    }

    /// Records that the send buffer accepted the oldest message. Returns `false` if there is none.
    pub(super) fn accepted(&mut self) -> bool {
        if let Some(Drain::InFlight(left)) = &mut self.drain {
            *left = left.saturating_sub(1);
        }
        self.in_flight.pop_front().is_some()
    }

    /// Whether the awaited frames have been accepted, after `sent` frames in all. It is true once for each wait.
    pub(super) fn poll_drained(&mut self, sent: u64) -> bool {
        if matches!(self.drain, Some(Drain::Queued(awaited)) if awaited <= sent) {
            self.drain = Some(Drain::InFlight(self.in_flight.len()));
        }
        let drained = self.drain.take_if(|drain| *drain == Drain::InFlight(0));
        drained.is_some()
    }

    /// The number of messages of one kind that the send buffer has not yet accepted.
    pub(super) fn in_flight(&self, kind: Kind) -> usize {
        self.in_flight
            .iter()
            .filter(|&&other| other == kind)
            .count()
    }

    /// Whether this side's FIN was acknowledged and the peer's FIN has arrived.
    pub(super) const fn is_finished(&self) -> bool {
        matches!(self.fin, Fin::Answered { .. }) && self.peer_fin.is_some()
    }

    /// Whether the peer is known to have received everything, including this side's FIN-ACK.
    pub(super) const fn is_known_finished(&self) -> bool {
        self.is_finished() && matches!(self.fin, Fin::Answered { after_ack: true })
    }
}
