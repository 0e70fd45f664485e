//! Admission receipts: a destination's signed statement that it admitted a transaction.
//!
//! Invariant: a destination signs a receipt only once the admission is durable, so no crash can
//! cause the transaction to be admitted again.
//!
//! Anyone can verify a receipt, even years later. It names the stream, sequence and digest, and
//! includes the delegation that it is signed under. It does not show that the application processed
//! the message.

use crate::fault::Coded;
use crate::identity::{Statement, StatementError, Subject, Verified, VerifyContext, sealed};
use crate::ids::{Did, StreamKey, TransactionDigest};
use crate::replay::Verdict;
use crate::wire::cbor::{numbered, record};

/// A receipt's maximum lifetime: ten years of 365 days. A longer one is refused with `statement/life_too_long`.
pub const RECEIPT_TTL_MAX_MS: u64 = 10 * 365 * 24 * 60 * 60 * 1_000;

/// The largest encoded receipt.
pub const RECEIPT_MAX_BYTES: usize = 1_024;

numbered! {
    /// The admission verdict, as far as the destination remembers it.
    #[derive(Hash)]
    #[repr(u8)]
    pub enum Entered: u8 else "admission verdict" {
        /// It started its stream.
        First = 0,
        /// It advanced the replay window.
        Advance = 1,
        /// It filled a gap in the replay window.
        Late = 2,
        /// It was admitted before the destination's last restart, so the verdict is no longer known.
        Before = 3,
    }
}

impl Entered {
    /// Converts a verdict. Returns `None` if the verdict does not admit.
    pub const fn of(verdict: Verdict) -> Option<Self> {
        match verdict {
            Verdict::First => Some(Self::First),
            Verdict::Advance { .. } => Some(Self::Advance),
            Verdict::Late => Some(Self::Late),
            Verdict::Replay | Verdict::Fork { .. } | Verdict::Stale { .. } => None,
        }
    }

    /// Its display name.
    pub const fn word(self) -> &'static str {
        match self {
            Self::First => "First",
            Self::Advance => "Advance",
            Self::Late => "Late",
            Self::Before => "Before",
        }
    }
}

record! {
    /// `[stream, sequence, digest, entered, durable_ms]`.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
    pub struct AdmissionSubject {
        /// The stream; its destination signs.
        pub stream: StreamKey,
        /// The sequence.
        pub sequence: u64,
        /// The transaction's digest.
        pub digest: TransactionDigest,
        /// How it was admitted.
        pub entered: Entered,
        /// A time by which the admission was durable, in Unix milliseconds on the destination's clock.
        pub durable_ms: u64,
    }
}

/// A destination's signed receipt for an admitted transaction.
pub type AdmissionReceipt = Statement<AdmissionSubject>;

/// Why a receipt is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Coded)]
pub enum ReceiptError {
    /// The signed statement is invalid.
    #[error(transparent)]
    Statement(#[from] StatementError),
    /// The receipt was not signed by the message's destination.
    #[code("receipt/not_the_destination", PeerMisbehaved)]
    #[remedy = "do not accept it as proof of delivery"]
    #[error("the receipt is signed by {signer}, not by the destination {destination}")]
    NotTheDestination {
        /// The signer.
        signer: Did,
        /// The stream's destination.
        destination: Did,
    },
}

/// Verifies a receipt's signatures and lifetime at `now_ms`, and that the stream's destination
/// signed it. The network is taken from the stream.
///
/// # Errors
/// [`ReceiptError`]
pub fn verify(
    receipt: AdmissionReceipt,
    now_ms: u64,
) -> Result<Verified<AdmissionReceipt>, ReceiptError> {
    let (signer, stream) = (receipt.signer(), receipt.subject().stream);
    let destination = stream.destination;
    if signer != destination {
        return Err(ReceiptError::NotTheDestination {
            signer,
            destination,
        });
    }
    let network = stream.network;
    Ok(Verified::verify(
        receipt,
        &VerifyContext { network, now_ms },
    )?)
}

impl sealed::Sealed for AdmissionSubject {}

impl Subject for AdmissionSubject {
    const NAME: &'static str = "admission receipt";
    const CONTEXT: &'static str = "overlane admission receipt";
    const TTL_MAX_MS: u64 = RECEIPT_TTL_MAX_MS;
}

#[cfg(test)]
mod tests {
    use zeroize::Zeroizing;

    use super::*;
    use crate::identity::{Account, Delegatee, Delegation, Life, Signer};
    use crate::ids::{Class, NetworkId};
    use crate::wire::cbor::{from_slice, to_vec};

    const NOW: u64 = 1_900_000_000_000;
    const NETWORK: NetworkId = NetworkId(7);

    fn signer(number: u8) -> Signer {
        let account = Account::ed25519(Zeroizing::new([number; 32])).expect("an account");
        let delegatee = Delegatee::from_seed(Zeroizing::new([number + 100; 32]));
        let life = Life {
            issued_ms: NOW,
            ttl_ms: 1_000_000,
        };
        let context = VerifyContext {
            network: NETWORK,
            now_ms: NOW,
        };
        let delegation = Delegation::issue(&account, &delegatee, NETWORK, life).expect("issued");
        let delegation = delegation.verify(&context).expect("verified");
        Signer::new(delegatee, delegation).expect("its delegatee")
    }

    fn receipt(by: &Signer, destination: Did) -> AdmissionReceipt {
        let subject = AdmissionSubject {
            stream: StreamKey {
                network: NETWORK,
                origin: signer(9).did(),
                destination,
                class: Class::Application,
            },
            sequence: 5,
            digest: TransactionDigest([3; 32]),
            entered: Entered::Late,
            durable_ms: NOW,
        };
        let life = Life {
            issued_ms: NOW + 10,
            ttl_ms: RECEIPT_TTL_MAX_MS,
        };
        Statement::sign(subject, by, life).expect("signed")
    }

    #[test]
    fn law_a_receipt_outlives_its_delegation() {
        let (one, other) = (signer(1), signer(2));
        let good = receipt(&one, one.did());
        let later = NOW + 9 * 365 * 24 * 3_600_000;
        assert!(verify(good.clone(), later).is_ok());
        let refused = |receipt, now| verify(receipt, now).expect_err("refused").code();
        assert_eq!(
            refused(good.clone(), NOW + 11 * 365 * 24 * 3_600_000),
            "statement/expired"
        );
        assert_eq!(refused(good, NOW - 310_000), "statement/from_the_future");
        let shadow = receipt(&other, one.did());
        assert_eq!(refused(shadow, later), "receipt/not_the_destination");
    }

    #[test]
    fn law_any_changed_byte_of_a_receipt_is_refused() {
        let one = signer(1);
        let bytes = to_vec(&receipt(&one, one.did()));
        assert!(bytes.len() <= RECEIPT_MAX_BYTES);
        for at in 0..bytes.len() {
            for bit in [1, 128] {
                let mut changed = bytes.clone();
                changed[at] ^= bit;
                let taken = from_slice::<AdmissionReceipt>(&changed);
                let taken = taken.ok().and_then(|it| verify(it, NOW + 20).ok());
                assert!(taken.is_none(), "byte {at}");
            }
        }
        let whole: AdmissionReceipt = from_slice(&bytes).expect("a receipt");
        assert_eq!(to_vec(&whole), bytes);
    }
}
