//! What the delivery checkers see: requests, responses, and the bytes on each node's disk.

mod invariants;

use std::collections::BTreeMap;
use std::fmt::Debug;

use overlane_delivery::{DeliveryError, MessageId, QueuedMessage, Response, SendState};

pub(crate) const FULL_MEANS_WAIT: &str = "full means wait";
pub(crate) const PROGRESS: &str = "queues drain and fall silent";

/// Numbers the workload's messages in the order of their first submission.
pub(crate) type Serial = u64;

/// Every body ends in this tag and its serial, so it can be found without knowing the row format.
const TAG: &[u8; 8] = b"\xf5serial:";

/// Sizes are multiples of this, so that no boundary between parts splits the trailer.
const TRAILER_BYTES: u64 = 16;

/// The body of a message.
pub(crate) fn body(serial: Serial, bytes: u64) -> Vec<u8> {
    let (mut body, serial) = (
        vec![0; (bytes - TRAILER_BYTES) as usize],
        serial.to_be_bytes(),
    );
    blake3::Hasher::new()
        .update(&serial)
        .finalize_xof()
        .fill(&mut body);
    [body.as_slice(), TAG, &serial].concat()
}

/// The messages whose bodies end within these bytes.
pub(crate) fn serials_in(bytes: &[u8]) -> impl Iterator<Item = Serial> {
    memchr::memmem::find_iter(bytes, TAG).filter_map(|at| {
        Some(Serial::from_be_bytes(
            *bytes.get(at + TAG.len()..)?.first_chunk()?,
        ))
    })
}

/// What the sending program knows about a message.
#[derive(Debug, Clone, Default)]
pub(crate) struct Sent {
    pub(crate) from: usize,
    pub(crate) to: usize,
    /// Whether the destination has a receive queue.
    pub(crate) queued: bool,
    pub(crate) bytes: u64,
    pub(crate) keyed: bool,
    pub(crate) alone: bool,
    /// Set if it is shorter than the default.
    pub(crate) ttl_ms: Option<u64>,
    /// Whether the program asked to cancel it.
    pub(crate) cancelled: bool,
    /// Whether more time has passed than the outbox remembers it.
    pub(crate) outlived: bool,
    pub(crate) id: Option<MessageId>,
    /// The first final state that was reported.
    pub(crate) ended: Option<SendState>,
}

impl Sent {
    pub(crate) fn new(from: usize, to: usize, queued: bool, bytes: u64) -> Self {
        Self {
            from,
            to,
            queued,
            bytes: bytes.next_multiple_of(TRAILER_BYTES),
            ..Self::default()
        }
    }

    pub(crate) fn is_pending(&self) -> bool {
        self.id.is_some() && self.ended.is_none()
    }
}

#[derive(Debug)]
pub(crate) enum Observed<'a> {
    Accepted(Serial, MessageId),
    /// The send failed with an error that means "not sent".
    Refused(Serial),
    State(Serial, SendState),
    /// The outbox has no record of an accepted message.
    Unknown(Serial),
    /// The answer to the same key and body.
    Repeated(Serial, &'a Result<Response, DeliveryError>),
    /// The answer to the same key with another body.
    KeyReused(Serial, &'a Result<Response, DeliveryError>),
    /// A transaction that was sent without the outbox was reported as delivered.
    Confirmed(MessageId),
    /// The end of a body became durable at this node.
    OnDisk(usize, Serial),
    /// A consumer at this node got a message.
    Leased(usize, &'a QueuedMessage),
    /// The application of a node without queues got a message.
    Dispatched(Serial),
    /// A consumer gives a message back without counting the attempt.
    Unread(MessageId),
    /// A consumer sends its acknowledgement.
    Acking(MessageId),
    /// The acknowledgement was answered.
    Acked {
        id: MessageId,
        found: bool,
    },
    /// All queues are empty and the run ends.
    End,
}

impl Observed<'_> {
    fn serial(&self) -> Option<Serial> {
        match *self {
            Self::Accepted(serial, _)
            | Self::Refused(serial)
            | Self::State(serial, _)
            | Self::Unknown(serial)
            | Self::Repeated(serial, _)
            | Self::KeyReused(serial, _)
            | Self::OnDisk(_, serial)
            | Self::Dispatched(serial) => Some(serial),
            Self::Leased(_, message) => serials_in(&message.body).next(),
            _ => None,
        }
    }
}

/// The checker of one invariant.
trait Invariant: Debug {
    /// Describes the violation, if this is one. `sent` is the workload's message that it concerns.
    fn see(&mut self, observed: &Observed<'_>, sent: Option<(Serial, &Sent)>) -> Option<String>;
}

#[derive(Debug)]
pub(crate) struct QueueChecks {
    pub(crate) sent: BTreeMap<Serial, Sent>,
    invariants: [(&'static str, Box<dyn Invariant>); 7],
}

impl Default for QueueChecks {
    fn default() -> Self {
        Self::new(crate::delivery::Budgets::default().queue_bytes)
    }
}

impl QueueChecks {
    pub(crate) fn new(queue_bytes: u64) -> Self {
        Self {
            sent: BTreeMap::new(),
            invariants: invariants::all(queue_bytes),
        }
    }

    pub(crate) fn next_serial(&self) -> Serial {
        self.sent.len() as Serial
    }

    pub(crate) fn add(&mut self, sent: Sent) -> Serial {
        let serial = self.next_serial();
        self.sent.insert(serial, sent);
        serial
    }

    /// The invariants that this violates, each with a description.
    pub(crate) fn see(&mut self, observed: &Observed<'_>) -> Vec<(&'static str, String)> {
        let serial = observed.serial();
        let sent = serial.and_then(|serial| Some((serial, self.sent.get(&serial)?)));
        let violations = self.invariants.iter_mut().filter_map(|(name, invariant)| {
            let text = invariant.see(observed, sent)?;
            let subject = sent.map(|(serial, it)| {
                format!("message {serial} from node {} to node {}: ", it.from, it.to)
            });
            Some((*name, subject.unwrap_or_default() + &text))
        });
        let violations = violations.collect();
        match (
            observed,
            serial.and_then(|serial| self.sent.get_mut(&serial)),
        ) {
            (&Observed::Accepted(_, id), Some(sent)) => sent.id = Some(id),
            (&Observed::State(_, state), Some(sent)) if state.is_final() => {
                sent.ended = sent.ended.or(Some(state))
            }
            (Observed::Unknown(_), Some(sent)) if sent.outlived => {
                sent.ended = sent.ended.or(Some(SendState::ExpiredUnconfirmed));
            }
            _ => {}
        }
        violations
    }
}
