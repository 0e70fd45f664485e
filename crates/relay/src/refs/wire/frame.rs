//! Frames: numbered frames carry operations, and three unnumbered kinds control the link.
//!
//! Invariant: a numbered frame is encoded once, when its contents are decided, and retransmitted
//! byte for byte. A DROP is validated against the acknowledgement in its frame, so updating that
//! acknowledgement later could free a reference that is in use.

use super::op::some;
use super::{CLOSE_TEXT_MAX_BYTES, Epoch, FRAME_MAX_BYTES, OPS_PER_FRAME_MAX, Op, Seq};
use overlane_core::wire::cbor::{CborError, CborReason, Writer, from_slice, record, to_vec};

record! {
    /// A frame of the reference protocol.
    #[derive(Debug, Clone, PartialEq, Eq, Hash)]
    pub enum Frame else "frame" {
        /// Operations that are applied in order and atomically.
        Numbered(Numbered [flat]) = 0,
        /// A standalone acknowledgement, for when there are no operations to send.
        AckOnly(AckOnly [flat]) = 1,
        /// The sender's position, sent after a reconnect or a gap.
        Resume(Resume [flat]) = 2,
        /// The sender ended the epoch.
        Close(Close [flat]) = 3,
    }
}

record! {
    /// A frame that has a sequence number.
    #[derive(Debug, Clone, PartialEq, Eq, Hash)]
    pub struct Numbered: flat {
        /// The link's epoch.
        pub epoch: Epoch,
        /// The sequence number, one more than the previous frame's. If it is omitted, the frame still
        /// counts.
        pub seq: Option<Seq>,
        /// How many of the receiver's frames the sender processed since its previous numbered frame.
        pub ack_delta: u64,
        /// The operations, in order.
        pub ops: Vec<Op> [read |reader| some(reader, OPS_PER_FRAME_MAX)],
    }
}

record! {
    /// An unnumbered acknowledgement. It consumes no sequence number and is not itself acknowledged.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
    pub struct AckOnly: flat {
        /// The link's epoch.
        pub epoch: Epoch,
        /// The sender's newest numbered frame. A receiver that has not processed that frame must ignore
        /// `recv`: the missing frames may mention ids that this acknowledgement would let it forget.
        pub after: Seq,
        /// The receiver's newest frame that the sender processed.
        pub recv: Seq,
    }
}

record! {
    /// One end's frame counters. Both ends send it after a reconnect, and either sends it on a gap.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
    pub struct Resume: flat {
        /// The sender's current epoch.
        pub epoch: Epoch,
        /// The sender's newest numbered frame.
        pub sent: Seq,
        /// The receiver's newest frame that the sender processed.
        pub recv: Seq,
        /// The sender's newest frame that it knows the receiver processed.
        pub acked: Seq,
    }
}

record! {
    /// Ends an epoch. It is not retransmitted.
    #[derive(Debug, Clone, PartialEq, Eq, Hash)]
    pub struct Close: flat {
        /// The epoch that ended.
        pub epoch: Epoch,
        /// The stable code of the cause.
        pub code: String [max CLOSE_TEXT_MAX_BYTES],
        /// The human-readable cause.
        pub text: String [max CLOSE_TEXT_MAX_BYTES],
    }
}

impl Frame {
    /// Encodes the frame.
    pub fn to_bytes(&self) -> Vec<u8> {
        to_vec(self)
    }

    /// Decodes a frame.
    ///
    /// # Errors
    /// The input exceeds [`FRAME_MAX_BYTES`], or is not what [`Frame::to_bytes`] would write.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, CborError> {
        if bytes.len() > FRAME_MAX_BYTES {
            let (found, bound) = (bytes.len(), FRAME_MAX_BYTES);
            let reason = CborReason::OverBound { bound, found };
            return Err(CborError { at: 0, reason });
        }
        from_slice(bytes)
    }

    /// The frame's epoch.
    pub fn epoch(&self) -> Epoch {
        match self {
            Self::Numbered(frame) => frame.epoch,
            Self::AckOnly(frame) => frame.epoch,
            Self::Resume(frame) => frame.epoch,
            Self::Close(frame) => frame.epoch,
        }
    }
}

impl Numbered {
    /// Encodes a numbered frame from operations that are already encoded and concatenated.
    pub(crate) fn assemble(
        epoch: Epoch,
        seq: Option<Seq>,
        ack_delta: u64,
        ops: usize,
        encoded_ops: &[u8],
    ) -> Vec<u8> {
        let mut writer = Writer::append(Vec::with_capacity(encoded_ops.len() + 16));
        writer.array(1 + Self::FIELDS).uint(0).value(&epoch);
        writer.value(&seq).uint(ack_delta).array(ops);
        let mut bytes = writer.into_bytes();
        bytes.extend_from_slice(encoded_ops);
        bytes
    }
}
