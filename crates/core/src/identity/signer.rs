//! A delegatee with the delegation it signs under.

use super::batch::BatchSecret;
use super::delegatee::{Delegatee, Signature};
use super::delegation::Delegation;
use super::verified::Verified;
use crate::ids::{Did, NetworkId};
use std::sync::Arc;

/// The hash domain that derives the secret of a node's batches from its delegatee's.
const BATCH_SECRET_DOMAIN: &str = "overlane batch secret";

/// Signs transactions, hops and offers. It holds a delegatee and a verified delegation to it.
#[derive(Debug, Clone)]
pub struct Signer {
    delegatee: Delegatee,
    delegation: Arc<Verified<Delegation>>,
    batch_secret: BatchSecret,
    #[cfg(feature = "sim")]
    cache: Option<super::SignatureCache>,
}

/// The delegation was issued to a key other than the delegatee's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the delegation was issued to a different key")]
pub struct OtherDelegatee;

impl Signer {
    /// Signs with `delegatee` under `delegation`.
    ///
    /// # Errors
    /// The delegation is to another key.
    pub fn new(
        delegatee: Delegatee,
        delegation: Verified<Delegation>,
    ) -> Result<Self, OtherDelegatee> {
        if delegation.delegatee() != &delegatee.key() {
            return Err(OtherDelegatee);
        }
        let delegation = Arc::new(delegation);
        let batch_secret = blake3::derive_key(BATCH_SECRET_DOMAIN, &*delegatee.to_seed());
        Ok(Self {
            batch_secret: BatchSecret::new(batch_secret.into()),
            delegatee,
            delegation,
            #[cfg(feature = "sim")]
            cache: None,
        })
    }

    /// Records every signature that this signer makes as valid in `cache`.
    #[cfg(feature = "sim")]
    #[must_use]
    pub fn recording_in(mut self, cache: &super::SignatureCache) -> Self {
        self.cache = Some(cache.clone());
        self
    }

    /// The DID of the account that it signs for.
    pub fn did(&self) -> Did {
        self.delegation.did()
    }

    /// The network that it signs for.
    pub fn network(&self) -> NetworkId {
        self.delegation.network()
    }

    /// The delegation that it signs under.
    pub fn delegation(&self) -> &Arc<Verified<Delegation>> {
        &self.delegation
    }

    /// The secret with which its node verifies batches. It is derived from the delegatee's.
    #[doc(hidden)]
    pub fn batch_secret(&self) -> &BatchSecret {
        &self.batch_secret
    }

    pub(crate) fn sign(&self, transcript: &[u8; 32]) -> Signature {
        let signature = self.delegatee.sign(transcript);
        #[cfg(feature = "sim")]
        if let Some(cache) = &self.cache {
            cache.record((*self.delegatee.key().as_bytes(), *transcript, signature));
        }
        signature
    }
}
