//! Four encrypted lanes over one ordered message stream, such as a WebSocket.
//!
//! Each side puts a fresh X25519 key in its signed offer or answer ([`Keys::description`]). A Noise
//! KK handshake proves both keys. Its prologue contains the signed offer and answer, so it succeeds
//! only between their two signers. The stream, and any proxy on it, need not be trusted.
//!
//! The driver moves the bytes: one record is one message of the stream. It verifies the peer's
//! signature before it calls [`PeerKey::from_description`], and closes the stream on any error.

mod framing;
#[cfg(test)]
mod tests;

use std::fmt;

use snow::{HandshakeState, TransportState};
use x25519_dalek::{X25519_BASEPOINT_BYTES, x25519};
use zeroize::Zeroizing;

use crate::e2e::noise::{self, KEY_BYTES, TAG_BYTES};
pub use framing::{FRAGMENT_MAX_BYTES, Message, Reassembler};

/// The WebSocket subprotocol. It also labels descriptions and the Noise prologue.
pub const PROTOCOL: &str = "overlane.tunnel.v1";

/// First byte of a reply to an offer when the signed answer follows.
pub const REPLY_ANSWER: u8 = 0;

/// First byte of a reply to an offer when a refusal follows.
pub const REPLY_REFUSAL: u8 = 1;

/// The longest encrypted record: a header byte, a fragment and a tag.
pub const RECORD_MAX_BYTES: usize = 1 + FRAGMENT_MAX_BYTES + TAG_BYTES;

const NOISE_PATTERN: &str = "Noise_KK_25519_ChaChaPoly_SHA256";

/// Each handshake message is an ephemeral key and the tag of an empty payload.
const HANDSHAKE_BYTES: usize = KEY_BYTES + TAG_BYTES;

/// Why a tunnel failed. Every error is final.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TunnelError {
    /// The description names no key, or another protocol version.
    #[error("the description does not begin with \"{PROTOCOL} KEY\"")]
    Description,
    /// The peer lacks the signed key, or saw another offer or answer.
    #[error("the Noise handshake does not match the signed offer and answer")]
    Handshake,
    /// A record was changed, dropped, repeated or reordered.
    #[error("a record failed authentication")]
    Authentication,
    /// A record has an unknown header or an invalid length, or a frame is too long.
    #[error("a record violates the framing rules")]
    Framing,
}

/// The public key in the peer's description.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PeerKey([u8; KEY_BYTES]);

impl PeerKey {
    /// Reads the first line of a description. Later lines are ignored.
    ///
    /// # Errors
    /// [`TunnelError::Description`].
    pub fn from_description(description: &str) -> Result<Self, TunnelError> {
        let line = description.lines().next().unwrap_or_default();
        let mut key = [0; KEY_BYTES];
        match line.split_once(' ') {
            Some((PROTOCOL, text)) if bs58::decode(text).onto(&mut key) == Ok(KEY_BYTES) => {
                Ok(Self(key))
            }
            _ => Err(TunnelError::Description),
        }
    }
}

/// This side's secrets for one tunnel.
pub struct Keys {
    signed: Zeroizing<[u8; KEY_BYTES]>,
    ephemeral: Zeroizing<[u8; KEY_BYTES]>,
}

impl Keys {
    /// Both arguments must be fresh, secret random bytes.
    pub fn new(signed: Zeroizing<[u8; 32]>, ephemeral: Zeroizing<[u8; 32]>) -> Self {
        Self { signed, ephemeral }
    }

    /// The text to sign in an offer or answer, in place of an SDP.
    pub fn description(&self) -> String {
        let key = bs58::encode(x25519(*self.signed, X25519_BASEPOINT_BYTES));
        format!("{PROTOCOL} {}\r\n", key.into_string())
    }

    /// Starts the handshake on the answering side, which is the first to know both keys. Returns
    /// the message to send after the answer. `offer` and `answer` are the signed encodings.
    ///
    /// # Errors
    /// [`TunnelError::Handshake`] if the peer's key has small order.
    pub fn initiate(
        self,
        peer: PeerKey,
        offer: &[u8],
        answer: &[u8],
    ) -> Result<(Initiated, Vec<u8>), TunnelError> {
        let mut state = self.handshake(peer, offer, answer, |it| it.build_initiator())?;
        let first = write_handshake(&mut state)?;
        Ok((Initiated(state), first))
    }

    /// Completes the handshake on the offering side. Returns the message to send before any record.
    ///
    /// # Errors
    /// [`TunnelError::Handshake`].
    pub fn respond(
        self,
        peer: PeerKey,
        offer: &[u8],
        answer: &[u8],
        first: &[u8],
    ) -> Result<(Tunnel, Vec<u8>), TunnelError> {
        let mut state = self.handshake(peer, offer, answer, |it| it.build_responder())?;
        read_handshake(&mut state, first)?;
        let second = write_handshake(&mut state)?;
        Ok((Tunnel::new(state)?, second))
    }

    fn handshake(
        self,
        peer: PeerKey,
        offer: &[u8],
        answer: &[u8],
        build: fn(snow::Builder<'_>) -> Result<HandshakeState, snow::Error>,
    ) -> Result<HandshakeState, TunnelError> {
        // CBOR values delimit themselves, so the concatenation is unambiguous.
        let prologue = [PROTOCOL.as_bytes(), offer, answer].concat();
        noise::builder(NOISE_PATTERN, &prologue, self.ephemeral)
            .and_then(|builder| builder.local_private_key(self.signed.as_slice()))
            .and_then(|builder| builder.remote_public_key(&peer.0))
            .and_then(build)
            .map_err(|_| TunnelError::Handshake)
    }
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keys").finish_non_exhaustive()
    }
}

fn write_handshake(state: &mut HandshakeState) -> Result<Vec<u8>, TunnelError> {
    let mut message = vec![0; HANDSHAKE_BYTES];
    let written = state.write_message(&[], &mut message);
    written.map(|_| message).map_err(|_| TunnelError::Handshake)
}

fn read_handshake(state: &mut HandshakeState, message: &[u8]) -> Result<(), TunnelError> {
    let valid = message.len() == HANDSHAKE_BYTES && state.read_message(message, &mut []).is_ok();
    valid.then_some(()).ok_or(TunnelError::Handshake)
}

/// The answering side, waiting for the second handshake message.
#[derive(Debug)]
pub struct Initiated(HandshakeState);

impl Initiated {
    /// Completes the handshake.
    ///
    /// # Errors
    /// [`TunnelError::Handshake`].
    pub fn finish(mut self, second: &[u8]) -> Result<Tunnel, TunnelError> {
        read_handshake(&mut self.0, second)?;
        Tunnel::new(self.0)
    }
}

/// An established tunnel.
#[derive(Debug)]
pub struct Tunnel {
    cipher: TransportState,
    reassembler: Reassembler,
}

impl Tunnel {
    fn new(state: HandshakeState) -> Result<Self, TunnelError> {
        let cipher = state.into_transport_mode();
        Ok(Self {
            cipher: cipher.map_err(|_| TunnelError::Handshake)?,
            reassembler: Reassembler::default(),
        })
    }

    /// Encrypts a message. All records must be sent, in the order they were returned.
    ///
    /// # Errors
    /// [`TunnelError::Framing`] if the frame is too long.
    pub fn encrypt(&mut self, message: &Message) -> Result<Vec<Vec<u8>>, TunnelError> {
        let encrypt = |plain: Vec<u8>| {
            let mut record = vec![0; plain.len() + TAG_BYTES];
            let written = self.cipher.write_message(&plain, &mut record);
            written.map(|_| record).map_err(|_| TunnelError::Framing)
        };
        message.fragments()?.into_iter().map(encrypt).collect()
    }

    /// Decrypts the next record, and returns the message it completes.
    ///
    /// # Errors
    /// [`TunnelError::Authentication`], [`TunnelError::Framing`].
    pub fn decrypt(&mut self, record: &[u8]) -> Result<Option<Message>, TunnelError> {
        if !(TAG_BYTES..=RECORD_MAX_BYTES).contains(&record.len()) {
            return Err(TunnelError::Framing);
        }
        let mut plain = vec![0; record.len() - TAG_BYTES];
        let read = self.cipher.read_message(record, &mut plain);
        read.map_err(|_| TunnelError::Authentication)?;
        self.reassembler.push(&plain)
    }
}
