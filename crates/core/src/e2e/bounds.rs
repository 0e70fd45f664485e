//! Limits and timers of E2E sessions.

/// The most sessions kept per peer: a new unconfirmed one, the current one and the previous one.
pub const SESSIONS_KEPT: usize = 3;

/// A new session is started after this many messages in one direction.
pub const REKEY_MESSAGES: u64 = 1 << 16;

/// A new session is started once the current one is this old.
pub const REKEY_MS: u64 = 600_000;

/// A session's maximum lifetime. Its keys are then wiped, even if no new session has replaced it.
pub const SESSION_LIFE_MS: u64 = 1_200_000;

const _: () = assert!(REKEY_MS < SESSION_LIFE_MS);
