//! Decryption of admitted messages.
//!
//! Invariant: a message is decrypted only after admission. One that fails to decrypt is therefore
//! consumed like any other: it is recorded in the replay window, charged to the quota, and never
//! admitted again.

use super::direct::{SEALED_NAMESPACE, SealContext, open};
use super::error::SealError;
use super::key::SealingSecret;
use crate::identity::Verified;
use crate::replay::Admitted;
use crate::transaction::{Message, Payload};

impl Admitted<Verified<Payload>> {
    /// Decrypts a sealed message, so that its payload's [`message`](Verified::<Payload>::message)
    /// returns the inner message. Does nothing if it is not sealed or is already open.
    ///
    /// # Errors
    /// It cannot be decrypted with this secret and its signer's context, or does not contain an
    /// application message.
    pub fn open(&mut self, secret: &SealingSecret) -> Result<(), SealError> {
        let payload = self.item();
        if !payload.is_sealed() || payload.is_open() {
            return Ok(());
        }
        let stream = payload.stream();
        let context = SealContext {
            network: stream.network,
            origin: stream.origin,
            destination: stream.destination,
        };
        let opened = open(
            secret,
            &context,
            payload.transaction().data().message().body(),
        )?;
        self.item_mut().set_open(opened);
        Ok(())
    }
}

impl Verified<Payload> {
    /// Whether its message travels sealed.
    pub fn is_sealed(&self) -> bool {
        match self.transaction().data().message() {
            Message::Application { namespace, .. } => namespace.as_str() == SEALED_NAMESPACE,
            _ => false,
        }
    }
}
