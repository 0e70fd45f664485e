//! Seals many messages under one HPKE context, which saves each of them the X25519 operations.
//!
//! The context is export-only (RFC 9180, section 5.3). Its exported key encrypts every message with
//! ChaCha20-Poly1305 and a random nonce, because messages may be lost or reordered.
//!
//! Invariant (self-contained): every message carries the encapsulated key, so its recipient can
//! open it alone, by any route and after a restart. Keeping a [`ContextKey`] only saves work.
//!
//! Mail is stored in this form too, so every later release must open it.
//!
//! The body has the structure of every [`SealedMessage`], so relays and holders need not know the form.
//! The top bit of the encapsulated key, which X25519 never sets, marks this form, and the
//! ciphertext ends with the nonce.

use std::fmt;

use chacha20poly1305::aead::{Aead, AeadInOut, KeyInit};
use chacha20poly1305::{ChaCha20Poly1305, Nonce};
use hpke::aead::ExportOnlyAead;
use hpke::kdf::HkdfSha256;
use hpke::kem::{Kem, X25519HkdfSha256};
use hpke::{Deserializable, OpModeR, OpModeS, Serializable, setup_receiver, setup_sender_with_rng};
use zeroize::Zeroizing;

use super::direct::{
    ENC_BYTES, SEALED_NAMESPACE, SealContext, SealedMessage, Seed, TAG_BYTES, check_inner,
    inner_message, open_bytes, sealed_bytes,
};
use super::error::SealError;
use super::key::{SealingKey, SealingSecret};
use crate::ids::Class;
use crate::transaction::Data;
use crate::wire::bounds::DATA_MAX_BYTES;
use crate::wire::cbor::Writer;

/// The exporter context of the key.
const EXPORT_CONTEXT: &[u8] = b"overlane reused context 1";

const NONCE_BYTES: usize = 12;

/// Marks this form in the last byte of the encapsulated key.
const MARK: u8 = 0x80;

/// The key that an HPKE context exported, for the messages of one sender to one recipient.
#[derive(Clone)]
pub struct ContextKey {
    context: SealContext,
    /// The encapsulated key, marked.
    enc: [u8; ENC_BYTES],
    key: Zeroizing<[u8; 32]>,
}

impl ContextKey {
    /// Sets up a context to `recipient`. `seed` must be fresh random bytes.
    ///
    /// # Errors
    /// The recipient's key is weak.
    pub fn establish(
        recipient: &SealingKey,
        context: &SealContext,
        seed: &Zeroizing<[u8; 32]>,
    ) -> Result<Self, SealError> {
        let seed = blake3::derive_key("overlane reused context seed", seed.as_slice());
        let (enc, sender) = setup_sender_with_rng::<ExportOnlyAead, HkdfSha256, X25519HkdfSha256>(
            &OpModeS::Base,
            &recipient.public()?,
            &context.info(),
            &mut Seed(Zeroizing::new(seed)),
        )
        .map_err(|_| SealError::WeakKey)?;
        let mut key = Zeroizing::new([0; 32]);
        let exported = sender.export(EXPORT_CONTEXT, key.as_mut_slice());
        exported.map_err(|_| SealError::WeakKey)?;
        let enc = toggle_mark(enc.to_bytes().into());
        let context = *context;
        Ok(Self { context, enc, key })
    }

    /// The size of a message's data after it is sealed this way.
    pub fn sealed_bytes(message: &Data) -> usize {
        sealed_bytes(message.as_bytes().len() + NONCE_BYTES)
    }

    /// Whether a message sealed this way fits one frame. Larger ones gain nothing from it.
    pub fn can_seal(message: &Data) -> bool {
        Self::sealed_bytes(message) <= DATA_MAX_BYTES
    }

    /// Like [`seal_data`](super::seal_data). `seed` must be fresh random bytes.
    ///
    /// # Errors
    /// The message is not an application message, is already sealed, or does not fit a frame.
    pub fn seal(&self, message: &Data, seed: &Zeroizing<[u8; 32]>) -> Result<Data, SealError> {
        check_inner(&message.message())?;
        let too_large = SealError::TooLarge {
            size_bytes: Self::sealed_bytes(message),
            bound_bytes: DATA_MAX_BYTES,
        };
        let random = blake3::derive_key("overlane reused context nonce", seed.as_slice());
        let nonce: [u8; NONCE_BYTES] = random.first_chunk().copied().unwrap_or_default();
        // An application message around a `SealedMessage`, encrypted where it is written.
        let plain = message.as_bytes();
        let (mut head, ciphertext_bytes) = (Writer::new(), plain.len() + TAG_BYTES + NONCE_BYTES);
        head.array(2).bytes(&self.enc).bytes_head(ciphertext_bytes);
        let mut body = Writer::append(Vec::with_capacity(sealed_bytes(plain.len() + NONCE_BYTES)));
        body.array(3)
            .value(&Class::Application)
            .text(SEALED_NAMESPACE)
            .bytes_head(head.as_bytes().len() + ciphertext_bytes);
        let mut body = body.into_bytes();
        body.extend_from_slice(head.as_bytes());
        let start = body.len();
        body.extend_from_slice(plain);
        let text = body.get_mut(start..).ok_or(too_large)?;
        let tag = self
            .cipher()
            .encrypt_inout_detached(&Nonce::from(nonce), &[], text.into());
        body.extend_from_slice(&tag.map_err(|_| too_large)?);
        body.extend_from_slice(&nonce);
        Data::parse(body).map_err(|_| too_large)
    }

    /// Whether this is the key of the sealed message with this body.
    pub fn opens(&self, context: &SealContext, body: &[u8]) -> bool {
        self.context == *context && marked_enc(body) == Some(self.enc)
    }

    /// The key of a sealed message's body, or `None` if it has a context of its own.
    fn recover(
        secret: &SealingSecret,
        context: &SealContext,
        body: &[u8],
    ) -> Result<Option<Self>, SealError> {
        let Some(enc) = marked_enc(body) else {
            return Ok(None);
        };
        let does_not = |_| SealError::DoesNotOpen;
        let unmarked = <X25519HkdfSha256 as Kem>::EncappedKey::from_bytes(&toggle_mark(enc));
        let receiver = setup_receiver::<ExportOnlyAead, HkdfSha256, X25519HkdfSha256>(
            &OpModeR::Base,
            secret.secret(),
            &unmarked.map_err(does_not)?,
            &context.info(),
        );
        let mut key = Zeroizing::new([0; 32]);
        let exported = receiver.and_then(|it| it.export(EXPORT_CONTEXT, key.as_mut_slice()));
        exported.map_err(does_not)?;
        let context = *context;
        Ok(Some(Self { context, enc, key }))
    }

    fn open(&self, body: &[u8]) -> Result<Data, SealError> {
        let sealed = SealedMessage::parse(body).map_err(SealError::Malformed)?;
        let split = sealed.ciphertext.split_last_chunk::<NONCE_BYTES>();
        let (ciphertext, nonce) = split.ok_or(SealError::DoesNotOpen)?;
        let plain = self.cipher().decrypt(&Nonce::from(*nonce), ciphertext);
        inner_message(plain.map_err(|_| SealError::DoesNotOpen)?)
    }

    fn cipher(&self) -> ChaCha20Poly1305 {
        ChaCha20Poly1305::new((&*self.key).into())
    }
}

/// Like [`open`](super::open), but needs no key agreement if `known` is the message's key. Also returns a key that it
/// had to recover, and that opens later messages of the same context.
///
/// # Errors
/// As `open`.
pub fn open_reusing(
    secret: &SealingSecret,
    context: &SealContext,
    sealed: &[u8],
    known: Option<&ContextKey>,
) -> Result<(Data, Option<ContextKey>), SealError> {
    if let Some(key) = known.filter(|key| key.opens(context, sealed)) {
        return Ok((key.open(sealed)?, None));
    }
    let recovered = ContextKey::recover(secret, context, sealed)?;
    let opened = match &recovered {
        Some(key) => key.open(sealed)?,
        None => inner_message(open_bytes(secret, &context.info(), sealed)?)?,
    };
    Ok((opened, recovered))
}

impl fmt::Debug for ContextKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ContextKey({:?})", self.context)
    }
}

fn marked_enc(body: &[u8]) -> Option<[u8; ENC_BYTES]> {
    let enc: [u8; ENC_BYTES] = SealedMessage::parse(body).ok()?.enc.try_into().ok()?;
    let [.., last] = enc;
    (last & MARK != 0).then_some(enc)
}

fn toggle_mark(mut enc: [u8; ENC_BYTES]) -> [u8; ENC_BYTES] {
    let [.., last] = &mut enc;
    *last ^= MARK;
    enc
}

#[cfg(test)]
mod tests {
    #![allow(
        clippy::unwrap_used,
        clippy::indexing_slicing,
        reason = "a test fails by panicking"
    )]

    use super::*;
    use crate::seal::{is_sealed, open};
    use crate::transaction::{Message, Namespace};
    use crate::wire::cbor::to_vec;
    use crate::{Did, NetworkId};

    const CONTEXT: SealContext = SealContext {
        network: NetworkId(7),
        origin: Did([1; 20]),
        destination: Did([2; 20]),
    };

    fn seed(byte: u8) -> Zeroizing<[u8; 32]> {
        Zeroizing::new([byte; 32])
    }

    fn message(body: &[u8]) -> Data {
        let namespace = Namespace::default();
        Data::parse(to_vec(&Message::Application { namespace, body })).unwrap()
    }

    fn keys() -> (SealingSecret, ContextKey) {
        let secret = SealingSecret::from_seed(seed(1));
        let key = ContextKey::establish(&secret.key(), &CONTEXT, &seed(2)).unwrap();
        (secret, key)
    }

    #[test]
    fn law_each_message_opens_alone_and_with_the_kept_key() {
        let ((secret, key), plain) = (keys(), message(b"hello"));
        let [first, second] = [3, 4].map(|it| key.seal(&plain, &seed(it)).unwrap());
        assert_ne!(first, second);
        assert!(is_sealed(&first.message()));
        let (first, second) = (first.message().body(), second.message().body());
        assert_eq!(open(&secret, &CONTEXT, second), Ok(plain.clone()));
        let kept = ContextKey::recover(&secret, &CONTEXT, second).unwrap();
        assert_eq!(kept.unwrap().open(first), Ok(plain));
    }

    /// Holders store mail in this form. Another implementation has sealed this message.
    #[test]
    fn golden_a_message_of_a_reused_context_opens() {
        let body = hex::decode(concat!(
            "82582050a61409b1ddd0325e9b16b700e719e9772c07000b1bd7786e907c653d2049dd",
            "5825eae9a100f8c2927a987fcf18e862097cdb169d41c0a3ad87eb060606060606060606060606",
        ));
        let opened = open(&keys().0, &CONTEXT, &body.unwrap());
        assert_eq!(opened, Ok(message(b"hello")));
    }

    #[test]
    fn law_a_message_opens_only_unchanged_and_in_its_context() {
        let (secret, key) = keys();
        let sealed = key.seal(&message(b"hello"), &seed(3)).unwrap();
        let body = sealed.message().body();
        for at in 0..body.len() {
            for bit in [1, MARK] {
                let mut changed = body.to_vec();
                changed[at] ^= bit;
                assert!(open(&secret, &CONTEXT, &changed).is_err(), "byte {at}");
            }
        }
        let origin = Did([3; 20]);
        let other = SealContext { origin, ..CONTEXT };
        assert_eq!(open(&secret, &other, body), Err(SealError::DoesNotOpen));
        assert!(key.opens(&CONTEXT, body) && !key.opens(&other, body));
        let stranger = SealingSecret::from_seed(seed(9));
        assert_eq!(open(&stranger, &CONTEXT, body), Err(SealError::DoesNotOpen));
    }

    #[test]
    fn can_seal_says_exactly_what_fits_a_frame() {
        let (_, key) = keys();
        for bytes in DATA_MAX_BYTES - 100..DATA_MAX_BYTES - 70 {
            let plain = message(&vec![0; bytes]);
            let sealed = key.seal(&plain, &seed(3));
            assert_eq!(sealed.is_ok(), ContextKey::can_seal(&plain), "{bytes}");
        }
    }
}
