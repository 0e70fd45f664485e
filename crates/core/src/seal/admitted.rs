//! Decryption of admitted messages.
//!
//! Invariant: a message is decrypted only after admission. One that fails to decrypt is therefore
//! consumed like any other: it is recorded in the replay window, charged to the quota, and never
//! admitted again.

use super::direct::{SEALED_NAMESPACE, SealContext};
use super::error::SealError;
use super::key::SealingSecret;
use super::reuse::{ContextKey, open_reusing};
use crate::identity::Verified;
use crate::replay::Admitted;
use crate::transaction::Payload;

impl Admitted<Verified<Payload>> {
    /// Decrypts a sealed message, so that its payload's [`message`](Verified::<Payload>::message)
    /// returns the inner message. Does nothing if it is not sealed or is already open.
    ///
    /// # Errors
    /// It cannot be decrypted with this secret and its signer's context, or does not contain an
    /// application message.
    pub fn open(&mut self, secret: &SealingSecret) -> Result<(), SealError> {
        self.open_reusing(secret, None).map(drop)
    }

    /// Like [`open`](Self::open), but needs no key agreement if `known` is the message's key.
    /// Returns a key that it had to recover, and that opens later messages of the same context.
    ///
    /// # Errors
    /// As `open`.
    pub fn open_reusing(
        &mut self,
        secret: &SealingSecret,
        known: Option<&ContextKey>,
    ) -> Result<Option<ContextKey>, SealError> {
        let payload = self.item();
        if !payload.is_sealed() || payload.is_open() {
            return Ok(None);
        }
        let (context, body) = (payload.seal_context(), payload.message().body());
        let (opened, recovered) = open_reusing(secret, &context, body, known)?;
        self.item_mut().set_open(opened);
        Ok(recovered)
    }
}

impl Verified<Payload> {
    /// The context that its message is bound to, if it is sealed.
    pub fn seal_context(&self) -> SealContext {
        let stream = self.stream();
        SealContext {
            network: stream.network,
            origin: stream.origin,
            destination: stream.destination,
        }
    }

    /// Whether its message travels sealed.
    pub fn is_sealed(&self) -> bool {
        self.transaction().data().namespace_bytes() == SEALED_NAMESPACE.as_bytes()
    }
}
