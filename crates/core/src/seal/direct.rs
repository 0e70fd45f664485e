//! Seals one message to one account.

use super::error::SealError;
use super::key::{SealingKey, SealingSecret};
use super::reuse::open_reusing;
use crate::identity::transcript;
use crate::ids::{Class, Did, NetworkId};
use crate::transaction::{Data, Message, Namespace};
use crate::wire::bounds::MESSAGE_MAX_BYTES;
use crate::wire::cbor::{CborError, CborReason, Reader, Writer, from_slice, record, to_vec};
use hpke::aead::{AeadTag, ChaCha20Poly1305};
use hpke::kdf::HkdfSha256;
use hpke::kem::{Kem, X25519HkdfSha256};
use hpke::rand_core::{TryCryptoRng, TryRng};
use hpke::{
    Deserializable, OpModeR, OpModeS, Serializable, single_shot_open_inout_detached,
    single_shot_seal_inout_detached_with_rng,
};
use std::convert::Infallible;
use zeroize::Zeroizing;

/// The outer namespace of every sealed message. The real namespace is encrypted inside.
pub const SEALED_NAMESPACE: &str = "sealed";

/// The hash context for the HPKE `info` that a sealed message is bound to.
const SEALED_CONTEXT: &str = "overlane sealed message";

/// The size of an encapsulated key.
pub(super) const ENC_BYTES: usize = 32;

/// The size of the authentication tag.
pub(super) const TAG_BYTES: usize = 16;

/// The most that sealing adds to a message: the key, the tag, the CBOR heads and the outer namespace. [`sealed_bytes`]
/// gives the exact size. A result above the largest message fails with `seal/too_large`.
pub const SEALED_OVERHEAD_BYTES: usize = ENC_BYTES + TAG_BYTES + 32;

record! {
    /// The network, sender and recipient that a sealed message is bound to.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct SealContext {
        /// The network.
        pub network: NetworkId,
        /// The account that signs the enclosing transaction.
        pub origin: Did,
        /// The recipient.
        pub destination: Did,
    }
}

record! {
    /// `[encapsulated key (32 bytes), ciphertext]`: the body of a sealed message.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct SealedMessage<'a> {
        pub(super) enc: &'a [u8] [read |reader| some_bytes(reader, ENC_BYTES..=ENC_BYTES)],
        pub(super) ciphertext: &'a [u8]
            [read |reader| some_bytes(reader, TAG_BYTES..=MESSAGE_MAX_BYTES)],
    }
}

impl<'a> SealedMessage<'a> {
    /// Parses a sealed message without decrypting it; [`open`] does that.
    ///
    /// # Errors
    /// The bytes are not a canonical sealed message.
    pub fn parse(body: &'a [u8]) -> Result<Self, CborError> {
        from_slice(body)
    }
}

/// Whether a message has the structure of a sealed one. A holder checks this before storing it.
pub fn is_sealed(message: &Message<'_>) -> bool {
    match message {
        Message::Application { namespace, body } => {
            namespace.as_str() == SEALED_NAMESPACE && SealedMessage::parse(body).is_ok()
        }
        _ => false,
    }
}

/// The size of a message's data after sealing, given its size before.
pub fn sealed_bytes(plain_bytes: usize) -> usize {
    // An array of three, the class, the namespace and the body, each with its head.
    1 + 1 + 1 + SEALED_NAMESPACE.len() + counted(body_bytes(plain_bytes))
}

/// The length of a sealed message's body: an array of two, the encapsulated key, the ciphertext.
fn body_bytes(plain_bytes: usize) -> usize {
    1 + counted(ENC_BYTES) + counted(plain_bytes.saturating_add(TAG_BYTES))
}

/// The length of a byte string with its head.
fn counted(bytes: usize) -> usize {
    let head = match bytes {
        0..24 => 1,
        24..0x100 => 2,
        0x100..0x1_0000 => 3,
        _ => 5,
    };
    bytes.saturating_add(head)
}

/// Seals `body` in `namespace`, and returns only the sealed message's body. [`seal_data`] returns
/// the whole transaction data.
///
/// # Errors
/// As [`seal_data`].
pub fn seal(
    recipient: &SealingKey,
    context: &SealContext,
    namespace: Namespace<'_>,
    body: &[u8],
    seed: Zeroizing<[u8; 32]>,
) -> Result<Vec<u8>, SealError> {
    let message = Zeroizing::new(to_vec(&Message::Application { namespace, body }));
    let data = seal_encoded(recipient, context, &message, seed)?;
    Ok(data.message().body().to_vec())
}

/// Seals `message`, and returns the data of an application message in [`SEALED_NAMESPACE`]. The
/// result is the same whether it is sent directly or held as mail. `seed` must be fresh random
/// bytes; it is used once and wiped.
///
/// # Errors
/// The key is weak, or the message is not an application message, is already sealed, or would be
/// too large.
pub fn seal_data(
    recipient: &SealingKey,
    context: &SealContext,
    message: &Data,
    seed: Zeroizing<[u8; 32]>,
) -> Result<Data, SealError> {
    check_inner(&message.message())?;
    seal_encoded(recipient, context, message.as_bytes(), seed)
}

/// Decrypts a sealed message's body, and returns the application message inside.
///
/// # Errors
/// It is malformed, cannot be decrypted with this secret and context, or does not contain an
/// application message.
pub fn open(
    secret: &SealingSecret,
    context: &SealContext,
    sealed: &[u8],
) -> Result<Data, SealError> {
    open_reusing(secret, context, sealed, None).map(|(opened, _)| opened)
}

/// Parses and checks what was decrypted.
pub(super) fn inner_message(opened: Vec<u8>) -> Result<Data, SealError> {
    let data = Data::parse_large(opened).map_err(SealError::NotAMessage)?;
    check_inner(&data.message())?;
    Ok(data)
}

/// Checks that the inner message is an application message that is not itself sealed.
pub(super) fn check_inner(message: &Message<'_>) -> Result<(), SealError> {
    let wrong = |what| Err(SealError::NotAMessage(Reader::invalid(0, what)));
    match message {
        Message::Application { namespace, .. } if namespace.as_str() == SEALED_NAMESPACE => {
            wrong("namespace: sealed twice")
        }
        Message::Application { .. } => Ok(()),
        _ => wrong("class"),
    }
}

/// Seals an encoded message, and returns the outer message's data.
fn seal_encoded(
    recipient: &SealingKey,
    context: &SealContext,
    message: &[u8],
    seed: Zeroizing<[u8; 32]>,
) -> Result<Data, SealError> {
    let (size_bytes, bound_bytes) = (sealed_bytes(message.len()), MESSAGE_MAX_BYTES);
    if size_bytes > bound_bytes {
        return Err(SealError::TooLarge {
            size_bytes,
            bound_bytes,
        });
    }
    let mut writer = Writer::append(Vec::with_capacity(size_bytes));
    writer.array(3).value(&Class::Application);
    writer.text(SEALED_NAMESPACE);
    writer.bytes_head(body_bytes(message.len()));
    let data = seal_onto(
        writer.into_bytes(),
        recipient,
        &context.info(),
        message,
        seed,
    )?;
    Data::parse_large(data).map_err(SealError::Malformed)
}

/// Seals arbitrary bytes, bound to `info`.
pub(crate) fn seal_bytes(
    recipient: &SealingKey,
    info: &[u8],
    plain: &[u8],
    seed: Zeroizing<[u8; 32]>,
) -> Result<Vec<u8>, SealError> {
    let out = Vec::with_capacity(body_bytes(plain.len()));
    seal_onto(out, recipient, info, plain, seed)
}

/// Like [`seal_bytes`], but appends to `out`. If `out` has the capacity, the bytes are copied only
/// once.
fn seal_onto(
    out: Vec<u8>,
    recipient: &SealingKey,
    info: &[u8],
    plain: &[u8],
    seed: Zeroizing<[u8; 32]>,
) -> Result<Vec<u8>, SealError> {
    let public = recipient.public()?;
    // Write the structure with a blank key, then encrypt in place.
    let mut writer = Writer::append(out);
    writer.array(2).bytes_head(ENC_BYTES);
    let mut sealed = writer.into_bytes();
    let enc_at = sealed.len();
    sealed.extend_from_slice(&[0; ENC_BYTES]);
    let mut writer = Writer::append(sealed);
    writer.bytes_head(plain.len().saturating_add(TAG_BYTES));
    let mut sealed = writer.into_bytes();
    let at = sealed.len();
    sealed.extend_from_slice(plain);
    let (enc, tag) =
        single_shot_seal_inout_detached_with_rng::<ChaCha20Poly1305, HkdfSha256, X25519HkdfSha256>(
            &OpModeS::Base,
            &public,
            info,
            sealed.get_mut(at..).unwrap_or_default().into(),
            &[],
            &mut Seed(seed),
        )
        .map_err(|_| SealError::WeakKey)?;
    if let Some(blank) = sealed.get_mut(enc_at..enc_at + ENC_BYTES) {
        blank.copy_from_slice(&enc.to_bytes());
    }
    sealed.extend_from_slice(&tag.to_bytes());
    Ok(sealed)
}

/// Decrypts the output of [`seal_bytes`] for the same `info`.
pub(crate) fn open_bytes(
    secret: &SealingSecret,
    info: &[u8],
    sealed: &[u8],
) -> Result<Vec<u8>, SealError> {
    let sealed = SealedMessage::parse(sealed).map_err(SealError::Malformed)?;
    let does_not = |_| SealError::DoesNotOpen;
    let enc = <X25519HkdfSha256 as Kem>::EncappedKey::from_bytes(sealed.enc).map_err(does_not)?;
    let text = sealed.ciphertext.len().saturating_sub(TAG_BYTES);
    let (text, tag) = sealed.ciphertext.split_at(text);
    let tag = AeadTag::<ChaCha20Poly1305>::from_bytes(tag).map_err(does_not)?;
    let mut plain = text.to_vec();
    single_shot_open_inout_detached::<ChaCha20Poly1305, HkdfSha256, X25519HkdfSha256>(
        &OpModeR::Base,
        secret.secret(),
        &enc,
        info,
        plain.as_mut_slice().into(),
        &[],
        &tag,
    )
    .map_err(does_not)?;
    Ok(plain)
}

impl SealContext {
    pub(super) fn info(&self) -> [u8; 32] {
        transcript(SEALED_CONTEXT, self)
    }
}

fn some_bytes<'a>(
    reader: &mut Reader<'a>,
    length: std::ops::RangeInclusive<usize>,
) -> Result<&'a [u8], CborError> {
    let at = reader.at();
    let bytes = reader.bytes()?;
    let (wanted, found) = (*length.start(), bytes.len());
    if length.contains(&found) {
        return Ok(bytes);
    }
    let reason = CborReason::Length { wanted, found };
    Err(CborError { at, reason })
}

/// An RNG that yields the caller's random bytes once. Any further output is derived from them.
pub(crate) struct Seed(pub(crate) Zeroizing<[u8; 32]>);

impl Seed {
    fn next(&mut self) -> Zeroizing<[u8; 32]> {
        let next = blake3::derive_key("overlane seal randomness", self.0.as_slice());
        std::mem::replace(&mut self.0, Zeroizing::new(next))
    }

    fn word<const N: usize>(&mut self) -> [u8; N] {
        let mut word = [0; N];
        let source = self.next();
        word.iter_mut()
            .zip(source.iter())
            .for_each(|(to, from)| *to = *from);
        word
    }
}

impl TryRng for Seed {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok(u32::from_le_bytes(self.word()))
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(u64::from_le_bytes(self.word()))
    }

    fn try_fill_bytes(&mut self, out: &mut [u8]) -> Result<(), Infallible> {
        for chunk in out.chunks_mut(32) {
            let source = self.next();
            chunk
                .iter_mut()
                .zip(source.iter())
                .for_each(|(to, from)| *to = *from);
        }
        Ok(())
    }
}

impl TryCryptoRng for Seed {}

#[cfg(test)]
mod tests;
