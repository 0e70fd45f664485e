//! Reuses one HPKE context for the large mails of an upload, which spares each of them a key agreement at both ends.
//!
//! Invariant: every mail still opens alone, so either end may drop its key at any time.

use std::sync::Arc;

use overlane_core::Did;
use overlane_core::mail::MAIL_DATA_MAX_BYTES;
use overlane_core::replay::DELIVERY_NAMESPACE;
use overlane_core::seal::{ContextKey, SealContext, SealingKey};

use crate::Outgoing;
use crate::links::fast_path::CONTEXT_LIFE_MS;
use crate::mail::SMALL_MAIL_BYTES;
use crate::services::namespace_of;

/// The latest context in each direction.
#[derive(Debug, Default)]
pub(super) struct MailContexts {
    sealing: Option<Current>,
    pub(super) opening: Option<ContextKey>,
}

#[derive(Debug)]
struct Current {
    key: Arc<ContextKey>,
    /// The destination, and the public key that the context is for.
    recipient: (Did, SealingKey),
    /// When it is replaced, on the monotonic clock.
    until_ms: u64,
}

impl MailContexts {
    /// The key for a mail, if it is a large one from the outbox. A small one is seldom followed by another.
    pub(super) fn sealing_key(
        &mut self,
        (key, context): (SealingKey, &SealContext),
        mail: &Outgoing,
        steady_ms: u64,
    ) -> Option<Arc<ContextKey>> {
        let sizes = SMALL_MAIL_BYTES..=MAIL_DATA_MAX_BYTES;
        if !sizes.contains(&ContextKey::sealed_bytes(&mail.data))
            || namespace_of(&mail.data.message()) != Some(DELIVERY_NAMESPACE)
        {
            return None;
        }
        let seed = mail.seal.as_ref()?;
        let recipient = (context.destination, key);
        self.sealing
            .take_if(|current| current.recipient != recipient || current.until_ms <= steady_ms);
        if self.sealing.is_none() {
            self.sealing = Some(Current {
                key: Arc::new(ContextKey::establish(&key, context, &seed.0).ok()?),
                recipient,
                until_ms: steady_ms.saturating_add(CONTEXT_LIFE_MS),
            });
        }
        Some(Arc::clone(&self.sealing.as_ref()?.key))
    }
}

#[cfg(test)]
mod tests {
    use overlane_core::seal::SealingSecret;
    use overlane_core::transaction::{Data, Message, Namespace};
    use overlane_core::wire::cbor::to_vec;
    use overlane_core::{NetworkId, TxId};
    use zeroize::Zeroizing;

    use super::*;
    use crate::SealSeed;

    /// The key of a mail with this many bytes, to this destination and public key.
    fn key_of(
        contexts: &mut MailContexts,
        bytes: usize,
        [destination, key]: [u8; 2],
        steady_ms: u64,
    ) -> Option<Arc<ContextKey>> {
        let context = SealContext {
            network: NetworkId(7),
            origin: Did([0; 20]),
            destination: Did([destination; 20]),
        };
        let message = to_vec(&Message::Application {
            namespace: Namespace::new(DELIVERY_NAMESPACE).unwrap(),
            body: &vec![0; bytes],
        });
        let data = Data::parse(message).unwrap();
        let mut mail = Outgoing::new(context.destination, data, TxId([0; 16]));
        mail.seal = Some(SealSeed::new(Zeroizing::new([9; 32])));
        let key = SealingSecret::from_seed(Zeroizing::new([key; 32])).key();
        contexts.sealing_key((key, &context), &mail, steady_ms)
    }

    #[test]
    fn law_a_context_serves_one_recipient_and_key_for_a_limited_time() {
        for (recipient, steady_ms, is_reused) in [
            ([1, 1], CONTEXT_LIFE_MS - 1, true),
            ([1, 1], CONTEXT_LIFE_MS, false),
            ([2, 1], 0, false),
            ([1, 2], 0, false),
        ] {
            let mut contexts = MailContexts::default();
            let first = key_of(&mut contexts, SMALL_MAIL_BYTES, [1, 1], 0).unwrap();
            let second = key_of(&mut contexts, SMALL_MAIL_BYTES, recipient, steady_ms).unwrap();
            assert_eq!(Arc::ptr_eq(&first, &second), is_reused, "{recipient:?}");
        }
    }

    #[test]
    fn a_mail_that_is_small_or_has_no_room_for_a_nonce_gets_no_context() {
        for bytes in [100, MAIL_DATA_MAX_BYTES] {
            assert!(key_of(&mut MailContexts::default(), bytes, [1, 1], 0).is_none());
        }
    }
}
