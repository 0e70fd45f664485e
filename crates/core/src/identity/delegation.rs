//! Delegations: an account authorises a delegatee to sign for it on one network for a limited time.

use super::account::{ACCOUNT_SIGNATURE_MAX_BYTES, Account, AccountKey, KeyError};
use super::delegatee::{Delegatee, DelegateeKey, Signature};
use super::life::{Life, LifeError};
use super::run::SignerCache;
use super::{
    Checked, Domain, Strict, Verified, Verifier, VerifyContext, recent, sealed, transcript,
};
use crate::codes::DelegationLife;
use crate::fault::Coded;
use crate::ids::{Did, NetworkId};
use crate::wire::cbor::{Bounded, CborError, Decode, Encode, Reader, Writer, record};
use std::fmt;

/// The default lifetime of a delegation: 30 days.
pub const DELEGATION_TTL_DEFAULT_MS: u64 = 30 * 24 * 60 * 60 * 1_000;

/// The maximum lifetime of a delegation: one year. It bounds the harm of a leaked delegatee key. A longer one is
/// refused with `delegation/life_too_long`.
pub const DELEGATION_TTL_MAX_MS: u64 = 365 * 24 * 60 * 60 * 1_000;

const _: () = assert!(DELEGATION_TTL_DEFAULT_MS <= DELEGATION_TTL_MAX_MS);

/// The hash domain of a delegation's digest.
static DIGEST_DOMAIN: Domain = Domain::new("overlane delegation digest");

/// The hash domain of the account's signature.
const DELEGATION_DOMAIN: &str = "overlane delegation";

/// The hash domain of the delegatee's proof of possession.
const POSSESSION_DOMAIN: &str = "overlane delegation possession";

record! {
    /// The first 20 bytes of a delegation's BLAKE3 hash. A frame uses it to refer to a delegation that
    /// the receiver already has.
    #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub struct DelegationDigest(pub [u8; 20]);
}

impl DelegationDigest {
    /// The digest of a delegation's bytes.
    pub(crate) fn of(delegation: &[u8]) -> Self {
        let [digest @ .., _, _, _, _, _, _, _, _, _, _, _, _] = *DIGEST_DOMAIN
            .hasher()
            .update(delegation)
            .finalize()
            .as_bytes();
        Self(digest)
    }
}

impl fmt::Display for DelegationDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for DelegationDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "DelegationDigest({self})")
    }
}

/// An unverified delegation. Check it with [`Delegation::verify`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Delegation {
    terms: Terms,
    possession: Signature,
    account_signature: Vec<u8>,
    /// Every transaction repeats this several times, so it is encoded once.
    encoded: Box<[u8]>,
    digest: DelegationDigest,
    did: Did,
    pub(super) cache: SignerCache,
}

record! {
    /// The fields that both keys sign.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub(super) struct Terms: flat {
        pub(super) delegatee: DelegateeKey,
        pub(super) account: AccountKey,
        pub(super) network: NetworkId,
        pub(super) life: Life [flat],
    }
}

/// Signs the terms to prove that the delegatee holds its key.
pub(super) fn possession(terms: &Terms, delegatee: &Delegatee) -> Signature {
    delegatee.sign(&transcript(POSSESSION_DOMAIN, terms))
}

impl Delegation {
    /// Delegates from `account` to `delegatee`.
    ///
    /// # Errors
    /// The account's key cannot sign. This does not happen with accounts created by this crate.
    pub fn issue(
        account: &Account,
        delegatee: &Delegatee,
        network: NetworkId,
        life: Life,
    ) -> Result<Self, KeyError> {
        let terms = Terms {
            delegatee: delegatee.key(),
            account: account.key().clone(),
            network,
            life,
        };
        let possession = possession(&terms, delegatee);
        Self::grant(terms, possession, account)
    }

    /// Signs the terms and the proof of possession with the account, without validating either.
    pub(super) fn grant(
        terms: Terms,
        possession: Signature,
        account: &Account,
    ) -> Result<Self, KeyError> {
        let signed = transcript(DELEGATION_DOMAIN, &TermsWithProof(&terms, &possession));
        let account_signature = account.sign(&signed)?;
        Ok(Self::new(terms, possession, account_signature))
    }

    fn new(terms: Terms, possession: Signature, account_signature: Vec<u8>) -> Self {
        let mut writer = Writer::new();
        terms
            .encode_fields(writer.array(Terms::FIELDS + 2))
            .value(&possession)
            .bytes(&account_signature);
        Self {
            did: terms.account.did(),
            terms,
            possession,
            account_signature,
            encoded: writer.as_bytes().into(),
            digest: DelegationDigest::of(writer.as_bytes()),
            cache: SignerCache::default(),
        }
    }

    pub(crate) fn encoded(&self) -> &[u8] {
        &self.encoded
    }

    /// The account's DID. Everything that the delegatee signs belongs to this DID's streams.
    pub fn did(&self) -> Did {
        self.did
    }

    /// The account's key.
    pub fn account(&self) -> &AccountKey {
        &self.terms.account
    }

    /// The delegatee's public key.
    pub fn delegatee(&self) -> &DelegateeKey {
        &self.terms.delegatee
    }

    /// The network on which it is valid.
    pub fn network(&self) -> NetworkId {
        self.terms.network
    }

    /// Its validity period.
    pub fn life(&self) -> Life {
        self.terms.life
    }

    /// The digest by which frames refer to it.
    pub fn digest(&self) -> DelegationDigest {
        self.digest
    }

    /// Checks the network, validity period, proof of possession and account signature.
    ///
    /// # Errors
    /// The first check that fails.
    pub fn verify(self, context: &VerifyContext) -> Result<Verified<Self>, DelegationError> {
        Verified::verify(self, context)
    }

    /// Checks only the network and validity period, for a delegation that was verified earlier.
    ///
    /// # Errors
    /// The delegation is for another network, or is outside its validity period.
    pub fn check_live(&self, context: &VerifyContext) -> Result<(), DelegationError> {
        let found = self.terms.network;
        if found != context.network {
            let wanted = context.network;
            return Err(self.refuse(DelegationReason::WrongNetwork { wanted, found }));
        }
        self.check_life(context.now_ms)
    }

    /// Checks only the validity period.
    pub(crate) fn check_life(&self, now_ms: u64) -> Result<(), DelegationError> {
        let live = self.terms.life.check(now_ms, DELEGATION_TTL_MAX_MS);
        live.map_err(|error| self.refuse(error.into()))
    }

    /// Checks both signatures, ignoring the time and the network.
    pub(crate) fn check_signatures(&self) -> Result<(), DelegationError> {
        self.check_signatures_by(&Strict)
    }

    /// [`Checked::check`] with the given verifier.
    pub(crate) fn check_by(
        &self,
        verifier: &impl Verifier,
        context: &VerifyContext,
    ) -> Result<(), DelegationError> {
        self.check_live(context)?;
        self.check_signatures_by(verifier)
    }

    fn check_signatures_by(&self, verifier: &impl Verifier) -> Result<(), DelegationError> {
        if recent::contains(self) {
            return Ok(());
        }
        let possessed = transcript(POSSESSION_DOMAIN, &self.terms);
        if !self
            .terms
            .delegatee
            .verifies_by(verifier, &possessed, &self.possession)
        {
            return Err(self.refuse(DelegationReason::WrongPossession));
        }
        let signed = transcript(
            DELEGATION_DOMAIN,
            &TermsWithProof(&self.terms, &self.possession),
        );
        if !self
            .terms
            .account
            .verifies_by(verifier, &signed, &self.account_signature)
        {
            return Err(self.refuse(DelegationReason::BadSignature));
        }
        recent::insert(self);
        Ok(())
    }

    fn refuse(&self, reason: DelegationReason) -> DelegationError {
        let account = self.did;
        DelegationError { account, reason }
    }
}

impl sealed::Sealed for Delegation {}

impl Checked for Delegation {
    type Context<'c> = &'c VerifyContext;
    type Facts = ();
    type Error = DelegationError;

    fn check(&self, context: &VerifyContext) -> Result<(), DelegationError> {
        self.check_by(&Strict, context)
    }
}

impl Encode for Terms {
    fn encode(&self, writer: &mut Writer) {
        self.encode_fields(writer.array(Self::FIELDS));
    }
}

/// The input of the account's signature: the terms and the proof of possession.
struct TermsWithProof<'a>(&'a Terms, &'a Signature);

impl Encode for TermsWithProof<'_> {
    fn encode(&self, writer: &mut Writer) {
        let Self(terms, possession) = self;
        terms
            .encode_fields(writer.array(Terms::FIELDS + 1))
            .value(*possession);
    }
}

impl Encode for Delegation {
    fn encode(&self, writer: &mut Writer) {
        writer.encoded(&self.encoded);
    }
}

impl<'a> Decode<'a> for Delegation {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let mut ahead = reader.clone();
        if ahead.skip().is_ok()
            && let Some(known) = recent::decode(ahead.since(reader.at()))
        {
            *reader = ahead;
            return Ok(known);
        }
        reader.expect_array(Terms::FIELDS + 2)?;
        let terms = Terms::decode_fields(reader)?;
        let possession = reader.value()?;
        let signature = Vec::decode_at_most(reader, ACCOUNT_SIGNATURE_MAX_BYTES)?;
        Ok(Self::new(terms, possession, signature))
    }
}

/// An invalid delegation, with the account that it claims to be from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Coded)]
#[code(of = reason)]
#[error("invalid delegation from {account}: {reason}")]
pub struct DelegationError {
    /// The account the delegation claims.
    pub account: Did,
    /// Why it is invalid.
    pub reason: DelegationReason,
}

/// Why a delegation is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Coded)]
pub enum DelegationReason {
    /// The delegation belongs to a different network.
    #[code("delegation/wrong_network", PeerMisbehaved)]
    #[remedy(NETWORK)]
    #[error("issued for network {found}, but this node is on network {wanted}")]
    WrongNetwork {
        /// This node's network.
        wanted: NetworkId,
        /// The delegation's network.
        found: NetworkId,
    },
    /// Its validity period is too long, has not begun or has ended.
    #[code(of = DelegationLife::from(inner))]
    #[error(transparent)]
    Life(#[from] LifeError),
    /// The delegatee's proof of key possession is invalid.
    #[code("delegation/wrong_possession", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("the delegatee's proof of possession is invalid")]
    WrongPossession,
    /// The delegation has an invalid signature.
    #[code("delegation/bad_signature", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("the account's signature is invalid")]
    BadSignature,
}
