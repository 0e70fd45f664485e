//! The end-to-end (E2E) sessions that carry live messages and byte streams: their handshake, keys and wire formats.
//!
//! Invariants:
//!
//! - **Forward secrecy.** Session keys derive from ephemeral keys on both sides, and are wiped when
//!   the session ends. An account secret that leaks later reveals no earlier session traffic.
//! - **Authentication.** A session's peer is the account that signed the enclosing messages, and
//!   the handshake must prove that account's static key.
//!
//! The handshake is Noise IK (`Noise_IK_25519_ChaChaPoly_SHA256`). It carries no payloads, because
//! data in its first message would have no forward secrecy. The static keys are the accounts'
//! sealing keys ([`SealingKey`](crate::seal::SealingKey)).

pub mod bounds;
mod error;
mod id;
#[doc(hidden)]
pub mod keys;
#[doc(hidden)]
pub mod live;
pub(crate) mod noise;
#[doc(hidden)]
pub mod stream;

pub use error::SessionRefusal;
pub use id::SessionId;

use crate::wire::cbor::{CborError, Decode, Encode, Reader, Writer, from_slice};

/// The prefix of a session's frames.
pub const E2E_MARKER: [u8; 4] = *b"OvEs";

fn encode_frame(frame: &impl Encode) -> Vec<u8> {
    let mut writer = Writer::append(E2E_MARKER.to_vec());
    writer.value(frame);
    writer.into_bytes()
}

fn decode_frame<'a, T: Decode<'a>>(body: &'a [u8]) -> Result<T, CborError> {
    match body.strip_prefix(&E2E_MARKER) {
        Some(frame) => from_slice(frame),
        None => Err(Reader::invalid(0, "marker of a session")),
    }
}
