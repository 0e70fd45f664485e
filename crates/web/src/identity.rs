//! The account of a tab, and the delegatees that sign for it.

mod export;

use std::fmt::Display;
use std::sync::Arc;

use overlane_core::identity::{
    Account, AccountKey, DELEGATION_TTL_DEFAULT_MS, Delegatee, Delegation, Life, Signer,
    VerifyContext,
};
use overlane_core::seal::SealingSecret;
use overlane_core::{Fault, NetworkId};
use zeroize::Zeroizing;

use crate::error::{Error, Result};
#[cfg(target_family = "wasm")]
pub(crate) use export::{Export, SavedPeer};

pub(crate) struct Identity {
    secret: Zeroizing<[u8; 32]>,
    account: Account,
    pub(crate) network: NetworkId,
}

impl Identity {
    /// The Ed25519 account of this secret.
    pub(crate) fn new(secret: Zeroizing<[u8; 32]>, network: NetworkId) -> Result<Self> {
        let account = Account::ed25519(secret.clone()).map_err(failed)?;
        Ok(Self {
            secret,
            account,
            network,
        })
    }

    pub(crate) fn secret(&self) -> &[u8; 32] {
        &self.secret
    }

    /// The stored form: the secret, then the network as four big-endian bytes.
    pub(crate) fn to_row(&self) -> Vec<u8> {
        [&self.secret[..], &self.network.0.to_be_bytes()].concat()
    }

    pub(crate) fn key(&self) -> &AccountKey {
        self.account.key()
    }

    /// Opens sealed messages.
    pub(crate) fn sealing(&self) -> Result<SealingSecret> {
        SealingSecret::for_account(&self.account).map_err(failed)
    }

    /// Opens group keys.
    pub(crate) fn group_secret(&self) -> Option<SealingSecret> {
        SealingSecret::of_account(&self.account)
    }

    /// A new delegatee from a random `seed`. As in the daemon, it is never stored.
    pub(crate) fn delegate(&self, seed: Zeroizing<[u8; 32]>, now_ms: u64) -> Result<Arc<Signer>> {
        let (delegatee, network) = (Delegatee::from_seed(seed), self.network);
        let life = Life {
            issued_ms: now_ms,
            ttl_ms: DELEGATION_TTL_DEFAULT_MS,
        };
        let delegation = Delegation::issue(&self.account, &delegatee, network, life)
            .map_err(failed)?
            .verify(&VerifyContext { network, now_ms })
            .map_err(failed)?;
        let signer = Signer::new(delegatee, delegation).map_err(failed)?;
        Ok(Arc::new(signer))
    }
}

fn failed(cause: impl Display) -> Error {
    let message = format_args!("cannot use the node's account: {cause}");
    Error::new("node/delegation", Fault::Usage, message)
}
