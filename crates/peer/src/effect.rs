//! A peer's outputs: effects for its driver, and events for observers.

use overlane_core::identity::Verified;
use overlane_core::replay::{Admitted, Batch, Verdict};
use overlane_core::ring::{RingAnswer, RingError, WhyUnreachable};
use overlane_core::store::StoreError;
use overlane_core::transaction::Payload;
use overlane_core::{Class, Did, StreamKey, TransactionDigest};

use crate::{
    Admission, AskId, Heard, LinkId, OfferId, PlaceId, Receipt, ReceivedReceipt, Refusal, SealJob,
    SealTicket, SendError, VerifyJob, VerifyTicket, inbox, refs,
};

/// An admitted message.
pub type Delivery = Admitted<Verified<Payload>>;

/// Identifies a send until its result is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SendId(pub u64);

/// An action for the driver. Effects must be carried out in order.
#[derive(Debug)]
pub enum Effect {
    /// Queue the frame in the link's lane, and report the result with `handle_lane`. Each lane has
    /// at most one frame outstanding.
    Send {
        /// The link.
        link: LinkId,
        /// The lane.
        class: Class,
        /// The payload frame.
        frame: Vec<u8>,
    },
    /// Verify the signatures, and answer with `handle_verified`. Jobs may finish in any order.
    Verify {
        /// Identifies the job in the answer.
        ticket: VerifyTicket,
        /// The job, which may run on any thread.
        job: VerifyJob,
    },
    /// Seal or open a message, and answer with `handle_sealed`. Jobs may finish in any order.
    Seal {
        /// Identifies the job in the answer.
        ticket: SealTicket,
        /// The job, which may run on any thread.
        job: SealJob,
    },
    /// Make the batch durable, and answer with `handle_batch_done`. At most one is outstanding.
    Write(Batch),
    /// Deliver the message to the application. It holds a dispatch slot until
    /// `handle_dispatch_taken`.
    Dispatch {
        /// Its dispatch slot.
        place: PlaceId,
        /// The message's class.
        class: Class,
        /// The message.
        delivery: Box<Delivery>,
    },
    /// A frame of this lane was consumed: return its flow control credit.
    Taken {
        /// The link.
        link: LinkId,
        /// The lane.
        class: Class,
    },
    /// Answer with `handle_lane_room` once the transport has accepted the frames that are in the lane now.
    AwaitDrain {
        /// The link.
        link: LinkId,
        /// The lane.
        class: Class,
    },
    /// Close the link, for example because no connection slot is free.
    Close {
        /// The link.
        link: LinkId,
    },
    /// Abort the link: its peer violated the protocol.
    Cut {
        /// The link.
        link: LinkId,
        /// The refusal's code.
        code: &'static str,
    },
    /// The ring needs a link to this node: make an offer ([`Ask::Offer`](crate::Ask::Offer)).
    /// Report the result with `handle_link_up` or `handle_connect_failed`.
    Connect {
        /// The node.
        peer: Did,
    },
    /// A node offers a link via the ring. Answer with `handle_offer_answered`.
    Offered {
        /// Identifies the offer until it is answered.
        offer: OfferId,
        /// The origin of the message that carried the offer. It must also be the offer's signer.
        from: Did,
        /// The linked peer that delivered the offer, and whose share it is charged to.
        by: Did,
        /// The signed offer, not verified.
        bytes: Vec<u8>,
    },
    /// The result of a request to another node.
    Asked {
        /// The request.
        id: AskId,
        /// The answer.
        result: Result<RingAnswer, RingError>,
    },
    /// A send's result.
    Sent {
        /// The send.
        id: SendId,
        /// The local result, which is no proof of delivery.
        result: Result<Receipt, SendError>,
    },
    /// A requested admission receipt arrived.
    Receipt {
        /// The admission that it confirms.
        of: Admission,
        /// The receipt, verified.
        receipt: ReceivedReceipt,
    },
    /// Commit the changes to references, and answer with `handle_committed`. At most one commit is
    /// outstanding.
    Commit(refs::Commit),
    /// A reply or event about references, for the application.
    References(refs::Effect),
    /// An input for the worker of the groups.
    Groups(Heard),
    /// Pass this job to the mail store's worker, and report its output with `handle_kept`.
    Keep(inbox::Work),
    /// A result of a mail operation, for the application.
    Mail(inbox::Effect),
    /// An event for observers.
    Event(Event),
}

/// A node event. Events are informational, and the node does not wait for them to be read.
#[derive(Debug, Clone)]
pub enum Event {
    /// A link opened.
    LinkUp {
        /// The link.
        link: LinkId,
        /// The peer.
        peer: Did,
    },
    /// A link closed.
    LinkDown {
        /// The link.
        link: LinkId,
        /// The peer.
        peer: Did,
        /// The reason.
        reason: String,
    },
    /// A message was admitted for the application.
    Admitted {
        /// Its stream.
        stream: StreamKey,
        /// Its sequence.
        sequence: u64,
        /// Its digest.
        digest: TransactionDigest,
        /// The replay window's verdict.
        verdict: Verdict,
    },
    /// A frame was refused.
    Refused {
        /// The link on which it arrived.
        link: LinkId,
        /// The peer.
        peer: Did,
        /// The lane on which it arrived.
        class: Class,
        /// The reason.
        refusal: Refusal,
    },
    /// A node on the route reported that a message from this node cannot reach its destination.
    Unreachable {
        /// The message's stream.
        stream: StreamKey,
        /// Its sequence.
        sequence: u64,
        /// Its digest.
        digest: TransactionDigest,
        /// The node at which the route ended.
        reporter: Did,
        /// The reason.
        why: WhyUnreachable,
    },
    /// Part of a large message has been queued on a link.
    SendProgress {
        /// The send.
        id: SendId,
        /// The bytes queued so far.
        placed_bytes: u64,
        /// The total size in bytes.
        total_bytes: u64,
    },
    /// A mail event.
    Mail(inbox::MailEvent),
    /// The replay store failed. The node refuses sends and admissions until it is reopened.
    StoreFailed {
        /// The store's error.
        error: StoreError,
    },
}
