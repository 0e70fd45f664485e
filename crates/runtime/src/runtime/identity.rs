//! A node's account, and the rotating delegatee that signs for it.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use overlane_core::identity::{
    Account, AccountKey, Delegatee, Delegation, Life, Signer, VerifyContext,
};
use overlane_core::seal::{self, SEALED_NAMESPACE, SealContext, SealError, SealingSecret};
use overlane_core::transaction::{
    Data, Draft, Message, Namespace, PROOF_TTL_DEFAULT_MS, Payload, RelayFields, SignError,
    Transaction,
};
use overlane_core::{Did, NetworkId, TransactionDigest, TxId};
use overlane_link::LinkIdentity;
use overlane_peer::SealSeed;
use parking_lot::{Mutex, RwLock};
use zeroize::Zeroizing;

use super::clock::Clock;
use crate::error::NodeError;

/// More probes than a node can sign in a millisecond.
const PROBE_SEQUENCES_PER_MS: u64 = 1_000;

/// Keeps concurrent probes from signing the same sequence.
static NEXT_PROBE_SEQUENCE: AtomicU64 = AtomicU64::new(0);

pub(crate) struct Identity {
    own: Own,
    network: NetworkId,
    signer: RwLock<Arc<Signer>>,
    sealing: Arc<SealingSecret>,
    /// Stands in for the system's generator if that fails after the start. Each use replaces it.
    reserve: Mutex<Zeroizing<[u8; 32]>>,
}

enum Own {
    /// The account's key is here, and signs each new delegation.
    Account { account: Box<Account>, ttl_ms: u64 },
    /// The account is offline. The node has only its public key and a delegation.
    Delegated(Box<AccountKey>),
}

impl Identity {
    /// An identity with a fresh delegatee.
    pub(crate) fn new(
        account: Account,
        network: NetworkId,
        ttl_ms: u64,
    ) -> Result<Self, NodeError> {
        let signer = issue(&account, network, ttl_ms)?;
        let sealing = SealingSecret::for_account(&account).map_err(|error| {
            let cause = error.to_string();
            NodeError::Delegation { cause }
        })?;
        let account = Box::new(account);
        Self::of(Own::Account { account, ttl_ms }, network, signer, sealing)
    }

    /// The identity of an offline account. Fails unless the delegation is valid now and on this network.
    pub(crate) fn delegated(
        signer: Signer,
        sealing: SealingSecret,
        network: NetworkId,
    ) -> Result<Self, NodeError> {
        let delegation = signer.delegation();
        // A clock that is behind may be corrected while the node runs.
        let now_ms = Clock::wall_ms().max(delegation.life().issued_ms);
        delegation.check_live(&VerifyContext { network, now_ms })?;
        let own = Own::Delegated(Box::new(delegation.account().clone()));
        Self::of(own, network, Arc::new(signer), sealing)
    }

    fn of(
        own: Own,
        network: NetworkId,
        signer: Arc<Signer>,
        sealing: SealingSecret,
    ) -> Result<Self, NodeError> {
        let mut reserve = Zeroizing::new([0; 32]);
        super::random(&mut *reserve)?;
        Ok(Self {
            sealing: Arc::new(sealing),
            reserve: Mutex::new(reserve),
            own,
            network,
            signer: RwLock::new(signer),
        })
    }

    pub(crate) fn did(&self) -> Did {
        self.account().did()
    }

    pub(crate) fn account(&self) -> &AccountKey {
        match &self.own {
            Own::Account { account, .. } => account.key(),
            Own::Delegated(account) => account,
        }
    }

    /// The decryption key derived from the account's key. `None` if the account is offline, or its key type
    /// has none.
    pub(crate) fn sealing_secret(&self) -> Option<SealingSecret> {
        match &self.own {
            Own::Account { account, .. } => SealingSecret::of_account(account),
            Own::Delegated(_) => None,
        }
    }

    pub(crate) fn network(&self) -> NetworkId {
        self.network
    }

    /// Secret random bytes.
    pub(crate) fn nonce(&self) -> [u8; 32] {
        if let Some(fresh) = super::entropy() {
            return *fresh;
        }
        let mut reserve = self.reserve.lock();
        let drawn = blake3::derive_key("overlane reserve output", reserve.as_slice());
        **reserve = blake3::derive_key("overlane reserve state", reserve.as_slice());
        drawn
    }

    /// The key that opens messages sealed to this node.
    pub(crate) fn sealing(&self) -> Arc<SealingSecret> {
        Arc::clone(&self.sealing)
    }

    /// A transaction id and the seed for sealing its message, from one request to the system's generator.
    pub(crate) fn tx_id_and_seal_seed(&self) -> (TxId, SealSeed) {
        let seed = Zeroizing::new(self.nonce());
        let hash = blake3::keyed_hash(&seed, b"overlane transaction id");
        let tx_id = TxId(hash.as_bytes().first_chunk().copied().unwrap_or_default());
        (tx_id, SealSeed::new(seed))
    }

    /// A random transaction id.
    pub(crate) fn tx_id(&self) -> TxId {
        let [name @ .., _, _, _, _, _, _, _, _, _, _, _, _, _, _, _, _] = self.nonce();
        TxId(name)
    }

    /// The current signer.
    pub(crate) fn signer(&self) -> Arc<Signer> {
        let signer = self.signer.read();
        Arc::clone(&signer)
    }

    /// Delegates to a new key, and signs with it from now on. Fails if the account is offline. After an
    /// error, the old signer stays.
    pub(crate) fn rotate(&self) -> Result<Arc<Signer>, NodeError> {
        let Own::Account { account, ttl_ms } = &self.own else {
            return Err(NodeError::Delegated);
        };
        let fresh = issue(account, self.network, *ttl_ms)?;
        let mut signer = self.signer.write();
        *signer = Arc::clone(&fresh);
        Ok(fresh)
    }

    /// Installs a signer that the offline account has delegated to. After an error, the old signer stays.
    ///
    /// # Errors
    /// [`NodeError::OtherAccount`] for another account or network, or if the account's key is here;
    /// [`NodeError::NotDelegated`] if the delegation is not valid now.
    pub(crate) fn renew(&self, fresh: Signer) -> Result<Arc<Signer>, NodeError> {
        let delegation = fresh.delegation();
        let same = match &self.own {
            Own::Delegated(account) => delegation.account() == &**account,
            Own::Account { .. } => false,
        };
        if !same || fresh.network() != self.network {
            return Err(NodeError::OtherAccount);
        }
        let (network, now_ms) = (self.network, Clock::wall_ms());
        delegation.check_live(&VerifyContext { network, now_ms })?;
        let fresh = Arc::new(fresh);
        let mut signer = self.signer.write();
        *signer = Arc::clone(&fresh);
        Ok(fresh)
    }

    /// Decrypts a message that is sealed to this node.
    pub(crate) fn open(&self, context: &SealContext, sealed: &[u8]) -> Result<Data, SealError> {
        seal::open(&self.sealing, context, sealed)
    }

    /// Creates `count` sealed mails from this node to itself. Those of another account could be refused by the overlay
    /// or the contacts, and would be handed to consumers.
    pub(crate) fn probes(
        &self,
        count: usize,
    ) -> Result<Vec<(TransactionDigest, Vec<u8>)>, NodeError> {
        let refused = |cause: String| NodeError::Delegation { cause };
        let signer = self.signer();
        let context = SealContext {
            network: self.network,
            origin: self.did(),
            destination: self.did(),
        };
        let key = self.sealing.key();
        let (probe, sealed) = (Namespace::new("probe"), Namespace::new(SEALED_NAMESPACE));
        let (Ok(probe), Ok(sealed)) = (probe, sealed) else {
            return Err(refused("a namespace is too long".to_owned()));
        };
        let life = Life {
            issued_ms: Clock::wall_ms(),
            ttl_ms: PROOF_TTL_DEFAULT_MS,
        };
        let one = |sequence| {
            let seed = Zeroizing::new(self.nonce());
            let body = seal::seal(&key, &context, probe, b"probe", seed);
            let body = body.map_err(|error| refused(error.to_string()))?;
            let draft = Draft {
                destination: self.did(),
                tx_id: self.tx_id(),
                sequence,
                message: Message::Application {
                    namespace: sealed,
                    body: &body,
                },
                life,
            };
            let refused = |error: SignError| refused(error.to_string());
            let transaction = Transaction::sign(&draft, &signer).map_err(refused)?;
            let (_, digest) = transaction.claims().map_err(refused)?;
            let relay = RelayFields::direct(self.did());
            let payload = Payload::carry(transaction, relay, &signer, life).map_err(refused)?;
            Ok((digest, payload.to_frame(|_| false)))
        };
        let count = u64::try_from(count).unwrap_or(u64::MAX);
        // Only probes use the stream from a node to itself, so it has no lease. The clock orders them across restarts.
        let earliest = life.issued_ms.saturating_mul(PROBE_SEQUENCES_PER_MS);
        NEXT_PROBE_SEQUENCE.fetch_max(earliest, Ordering::Relaxed);
        let first = NEXT_PROBE_SEQUENCE.fetch_add(count, Ordering::Relaxed);
        (first..first.saturating_add(count)).map(one).collect()
    }

    /// Whether the account's key is here to sign delegations.
    pub(crate) fn renews_itself(&self) -> bool {
        matches!(self.own, Own::Account { .. })
    }

    /// Whether the delegatee is due for rotation, and the node can rotate it.
    pub(crate) fn is_rotation_due(&self, wall_ms: u64) -> bool {
        self.renews_itself() && self.signer().delegation().life().is_rotation_due(wall_ms)
    }
}

fn issue(account: &Account, network: NetworkId, ttl_ms: u64) -> Result<Arc<Signer>, NodeError> {
    let mut seed = Zeroizing::new([0; 32]);
    super::random(&mut *seed)?;
    let delegatee = Delegatee::from_seed(seed);
    let now_ms = Clock::wall_ms();
    let life = Life {
        issued_ms: now_ms,
        ttl_ms,
    };
    let refused = |cause: String| NodeError::Delegation { cause };
    let delegation = Delegation::issue(account, &delegatee, network, life)
        .map_err(|error| refused(error.to_string()))?
        .verify(&VerifyContext { network, now_ms })
        .map_err(|error| refused(error.to_string()))?;
    let signer = Signer::new(delegatee, delegation).map_err(|error| refused(error.to_string()))?;
    Ok(Arc::new(signer))
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Identity")
            .field("did", &self.did())
            .field("network", &self.network)
            .finish_non_exhaustive()
    }
}

impl LinkIdentity for Identity {
    fn signer(&self) -> Signer {
        Signer::clone(&Identity::signer(self))
    }

    fn now_ms(&self) -> u64 {
        Clock::wall_ms()
    }

    fn nonce(&self) -> [u8; 32] {
        Identity::nonce(self)
    }
}

#[cfg(test)]
mod tests {
    use overlane_core::identity::CLOCK_SLACK_MS;

    use super::*;

    /// Other nodes refuse a delegation that was issued under a fast clock, so it is replaced once the clock
    /// is corrected.
    #[test]
    fn a_delegation_from_the_future_is_followed_by_one_of_now() {
        let life = Life {
            issued_ms: 1_900_000_000_000,
            ttl_ms: 1_000_000,
        };
        let due = |wall_ms| life.is_rotation_due(wall_ms);
        assert!(due(life.issued_ms - CLOCK_SLACK_MS - 1));
        assert!(!due(life.issued_ms - CLOCK_SLACK_MS));
        assert!(!due(life.issued_ms + life.ttl_ms / 2 - 1));
        assert!(due(life.issued_ms + life.ttl_ms / 2));
    }
}
