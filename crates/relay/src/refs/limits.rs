//! Per-link limits. Both ends announce the first four before any frame, and the lower value applies
//! in each direction, so an honest peer never exceeds them. The others are local policy.
//!
//! Invariant: no table of a link grows past its limit. A frame that would exceed one ends only that
//! link's epoch, before any of its effects are released.

use super::wire::{OPS_PER_FRAME_MAX, RESOLUTIONS_PER_OP_MAX};
use overlane_core::wire::cbor::{CborError, Decode, Encode, Reader, Writer};

/// The limits of one link.
///
/// The two rates and the acknowledgement deadline are off by default, which is the highest value of their types. The
/// peer never learns them, so setting one also ends the epoch of an honest peer that is fast or delayed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Limits {
    /// The most objects of ours that the peer may hold. At this limit or that of `imports`, a send fails with
    /// `refs/table_full`, and a peer that exceeds it is refused with `refs/limit_exceeded`.
    pub exports: u32,
    /// The most objects of the peer's that we may hold.
    pub imports: u32,
    /// The most promises that each end may have introduced on the link at one time.
    pub promises: u32,
    /// The send window: the application must wait once this many frames are unacknowledged. Frames
    /// caused by the peer's frames may use as many again.
    pub unacked_frames: u32,
    /// The most messages queued on one promise. A further call waits, and one that arrives is undeliverable.
    pub queued_messages: u32,
    /// The most references that the peer may introduce per second.
    pub introductions_per_s: u32,
    /// The most frames processed from the peer per second, regardless of size.
    pub frames_per_s: u32,
    /// Minor protocol violations tolerated before the epoch ends, such as messages to a target that the peer knows is
    /// revoked or is data. The code is `refs/soft_violations`.
    pub soft_violations: u32,
    /// How long an acknowledgement waits to be piggybacked on a frame, in milliseconds.
    pub ack_delay_ms: u64,
    /// How long unacknowledged frames wait without progress before the first probe, in milliseconds. The wait doubles
    /// after each probe, up to four times this value.
    pub probe_ms: u64,
    /// How long a frame may stay unacknowledged while connected, in milliseconds.
    pub ack_deadline_ms: u64,
    /// Whether frames carry their sequence number. If not, both ends count frames, and the
    /// transport must be lossless.
    pub explicit_seq: bool,
}

impl Default for Limits {
    /// The default limits.
    fn default() -> Self {
        Self {
            exports: 4_096,
            imports: 4_096,
            promises: 1_024,
            unacked_frames: 256,
            queued_messages: 256,
            introductions_per_s: u32::MAX,
            frames_per_s: u32::MAX,
            soft_violations: 16,
            ack_delay_ms: 50,
            probe_ms: 5_000,
            ack_deadline_ms: u64::MAX,
            explicit_seq: true,
        }
    }
}

impl Limits {
    /// The limits negotiated with `peer`, as seen from this end.
    #[must_use]
    pub fn with(self, peer: Self) -> Self {
        Self {
            exports: self.exports.min(peer.imports),
            imports: self.imports.min(peer.exports),
            promises: self.promises.min(peer.promises),
            unacked_frames: self.unacked_frames.min(peer.unacked_frames).max(1),
            ..self
        }
    }

    /// The most frames in the outbox.
    pub fn outbox_frames(self) -> usize {
        (self.unacked_frames as usize).saturating_mul(2)
    }

    /// The most rows that can await an acknowledgement. An operation adds at most one for each
    /// reference in it.
    pub fn pending_rows(self) -> usize {
        self.outbox_frames()
            .saturating_mul(OPS_PER_FRAME_MAX * RESOLUTIONS_PER_OP_MAX)
    }
}

impl Encode for Limits {
    fn encode(&self, writer: &mut Writer) {
        writer
            .array(4)
            .value(&self.exports)
            .value(&self.imports)
            .value(&self.promises)
            .value(&self.unacked_frames);
    }
}

/// Decodes a peer's announced limits. The other fields are local policy, and are not transmitted.
impl<'a> Decode<'a> for Limits {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.expect_array(4)?;
        Ok(Self {
            exports: reader.value()?,
            imports: reader.value()?,
            promises: reader.value()?,
            unacked_frames: reader.value()?,
            ..Self::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use overlane_core::wire::cbor::{from_slice, to_vec};

    #[test]
    fn law_both_ends_keep_to_the_same_limits() {
        let generous = Limits::default();
        let careful = Limits {
            exports: 7,
            imports: 9,
            promises: 3,
            unacked_frames: 0,
            soft_violations: 1,
            ..Limits::default()
        };
        let said: Limits = from_slice(&to_vec(&careful)).unwrap();
        let (here, there) = (generous.with(said), careful.with(generous));
        assert_eq!((here.exports, here.imports), (9, 7));
        assert_eq!((there.exports, there.imports), (7, 9));
        assert_eq!((here.promises, there.promises), (3, 3));
        // The window is at least one frame, or the link would be unusable.
        assert_eq!((here.unacked_frames, there.unacked_frames), (1, 1));
        // Tolerance for violations is local policy.
        assert_eq!(here.soft_violations, generous.soft_violations);
    }
}
