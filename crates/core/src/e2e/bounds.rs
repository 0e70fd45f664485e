//! Limits and timers of E2E sessions.

use crate::wire::bounds::DATA_MAX_BYTES;

/// The largest body that can be sent in a session. With its framing, it fits in one frame.
pub const BODY_MAX_BYTES: usize = 61_440;

/// The largest session message, excluding its marker.
pub(super) const SAID_MAX_BYTES: usize = BODY_MAX_BYTES + 64;

/// The most peers with sessions at once. At the limit, the least recently used peer is evicted and
/// its sessions end. Peers that this node has sent nothing to are evicted first.
pub const SESSION_PEERS_MAX: usize = 256;

/// The most sessions kept per peer: a new unconfirmed one, the current one and the previous one.
pub const SESSIONS_KEPT: usize = 3;

/// The most bodies that may wait for a session with one peer. More are refused with
/// `e2e/waiting_full`.
pub const SESSION_WAITING_MAX: usize = 64;

/// The most bytes of bodies that may wait for a session with one peer.
pub const SESSION_WAITING_MAX_BYTES: usize = 1024 * 1024;

/// How long to wait for a handshake response before retransmitting the first message.
pub const SESSION_ANSWER_MS: u64 = 5_000;

/// The most times that the first handshake message is sent.
pub const SESSION_TRIES: u8 = 3;

/// A new session is started after this many messages in one direction.
pub const REKEY_MESSAGES: u64 = 1 << 16;

/// A new session is started once the current one is this old.
pub const REKEY_MS: u64 = 600_000;

/// A session's maximum lifetime. Its keys are then wiped, even if no new session has replaced it.
pub const SESSION_LIFE_MS: u64 = 1_200_000;

/// The most handshakes that one peer may start per minute. Each costs four Diffie-Hellman
/// operations.
pub const SESSION_OPENS: u64 = 8;

/// The most unknown-session notices sent to one peer per minute.
pub const SESSION_LOSTS: u64 = 8;

const _: () = assert!(
    BODY_MAX_BYTES + 64 + 64 <= DATA_MAX_BYTES,
    "a message of a session fits one frame"
);
const _: () = assert!(REKEY_MS < SESSION_LIFE_MS);
const _: () = assert!(SESSION_ANSWER_MS * (SESSION_TRIES as u64) < REKEY_MS);
