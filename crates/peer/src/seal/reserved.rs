//! Sealing inside a reserved namespace.
//!
//! The outer namespace stays readable, so the destination knows before admission that the message
//! is not the application's: policies do not see it, and it cannot be held as mail. Such a message
//! fits one frame and is sealed in place, without a worker.

use overlane_core::Did;
use overlane_core::seal::{SealContext, open, seal_data};
use overlane_core::transaction::{Data, Message, Namespace};
use overlane_core::wire::bounds::DATA_MAX_BYTES;
use overlane_core::wire::cbor::to_vec;
use zeroize::Zeroizing;

use crate::{Now, Peer};

impl Peer {
    /// Whether this peer is in a ring and can open sealed messages.
    pub(crate) fn can_use_relays(&self) -> bool {
        self.ring.chord().is_some() && self.sealing.secret.is_some()
    }

    /// Seals `data` and wraps it in `namespace`. Returns `None` if that is not possible now; an
    /// unknown key is then requested for the caller's retry.
    pub(crate) fn seal_reserved(
        &mut self,
        destination: Did,
        namespace: &str,
        data: &Data,
        seed: Zeroizing<[u8; 32]>,
        now: Now,
    ) -> Option<Data> {
        self.check_card(destination, now);
        let Some(key) = self.sealing.sealing_key(destination, now.wall_ms) else {
            if let Err(error) = self.ask_key(destination, now) {
                tracing::debug!(%destination, %error, "cannot request a sealing key");
            }
            return None;
        };
        let context = SealContext {
            network: self.network,
            origin: self.did,
            destination,
        };
        let key = self.current_key(destination, key, now);
        let seed = self.fresh_seed().unwrap_or(seed);
        let sealed = seal_data(&key, &context, data, seed).ok()?;
        let (namespace, message) = (Namespace::new(namespace).ok()?, sealed.message());
        Data::parse(to_vec(&Message::Application {
            namespace,
            body: message.body(),
        }))
        .ok()
    }

    /// Opens the body of a message that `origin` made with [`seal_reserved`](Self::seal_reserved).
    pub(crate) fn open_reserved(&self, origin: Did, body: &[u8]) -> Option<Data> {
        let secrets = self.sealing.secrets(origin);
        let secrets = secrets.filter(|_| body.len() <= DATA_MAX_BYTES)?;
        let context = SealContext {
            network: self.network,
            origin,
            destination: self.did,
        };
        secrets.try_each(|it| open(it, &context, body)).ok()
    }
}
