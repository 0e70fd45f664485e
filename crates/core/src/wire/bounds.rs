//! Size limits on the wire. Relations between them are checked at compile time.

/// The largest frame of any kind, including its marker. Larger ones are refused before decoding. The code is
/// `frame/oversized`, as for a control frame or a batch that is too large.
pub const FRAME_MAX_BYTES: usize = 64 * 1024;

/// The marker at the head of every frame.
pub const MARKER_BYTES: usize = 4;

/// The largest link control frame, its marker included.
pub const CONTROL_FRAME_MAX_BYTES: usize = 1024;

/// The largest batch of payload frames, including its marker. It delays other lanes no longer than
/// a chunk does.
pub const BATCH_MAX_BYTES: usize = 16 * 1024;

/// The most payload frames in one batch. More are refused with `link/control_malformed`.
pub const BATCH_MAX_FRAMES: usize = 32;

/// The most that a payload adds to its data: the marker, two inline delegations, two proofs, relay
/// fields, digests and CBOR heads. A test checks that the largest payload fits.
pub const PAYLOAD_OVERHEAD_MAX_BYTES: usize = 2 * 1024;

/// The most data one payload frame carries. Larger messages are cut into chunks. A frame with more is refused with
/// `payload/malformed`.
pub const DATA_MAX_BYTES: usize = FRAME_MAX_BYTES - PAYLOAD_OVERHEAD_MAX_BYTES;

/// The most data of a message that travels in chunks. More fails with `sign/oversized`, or on receipt with
/// `chunk/too_large`.
pub const MESSAGE_MAX_BYTES: usize = 60_000_000;

/// The size of a chunk's frame. It delays other lanes no longer than a batch does.
pub const CHUNK_FRAME_BYTES: usize = BATCH_MAX_BYTES;

/// The most chunks in one message: enough for the largest message at the maximum envelope overhead. A higher total is
/// refused with `payload/malformed`.
pub const CHUNKS_MAX: u32 = (MESSAGE_MAX_BYTES + PAYLOAD_OVERHEAD_MAX_BYTES)
    .div_ceil(CHUNK_FRAME_BYTES - PAYLOAD_OVERHEAD_MAX_BYTES) as u32;

/// The most siblings in the path of a signed run. More are refused with `payload/malformed_path`.
pub const RUN_DEPTH_MAX: usize = 7;

/// The most payloads under one signature. Each has up to two statements, which take one level of the tree.
pub const RUN_PAYLOADS_MAX: usize = 1 << (RUN_DEPTH_MAX - 1);

/// The longest namespace of an application message. A longer one is refused with `payload/malformed`.
pub const NAMESPACE_MAX_BYTES: usize = 64;

/// The longest SDP in an offer or answer. This is checked first. A longer one is refused with
/// `signal/description_too_long`.
pub const SDP_MAX_BYTES: usize = 16 * 1024;

/// The largest encoded offer or answer: its SDP, one inline delegation and the signed fields. A larger one is refused
/// with `signal/oversized`.
pub const SIGNAL_MAX_BYTES: usize = SDP_MAX_BYTES + 1024;

const _: () = assert!(CONTROL_FRAME_MAX_BYTES <= FRAME_MAX_BYTES);
const _: () = assert!(BATCH_MAX_BYTES <= FRAME_MAX_BYTES);
const _: () = assert!(
    SIGNAL_MAX_BYTES < DATA_MAX_BYTES,
    "a routed offer must fit a frame"
);
const _: () = assert!(PAYLOAD_OVERHEAD_MAX_BYTES < FRAME_MAX_BYTES);
