//! The engine's outcomes, and the proof types that they carry.
//!
//! Invariant (release): an outcome exists only once everything that it depends on is durable.
//! [`Admitted`], [`Custodial`] and [`Reservation`] have no public constructor and cannot be copied.
//! Only `Staged::release` creates them, once their batch is durable. The one exception is the
//! receive queue, which stores a released admission and restores it for its reader.

use std::ops::Range;
use std::sync::Arc;

use super::refusal::Refusal;
use super::window::Verdict;
use crate::ids::{StreamKey, TransactionDigest};
use crate::store::StoreError;

/// The engine's view of a transaction. A node uses `Verified<Payload>`, so that only payloads with
/// two valid signatures can be admitted.
///
/// # Contract
///
/// The engine checks no signature, and forgets a stream once its transactions have expired. It admits an item at most
/// once only if all of these hold:
///
/// - The origin has signed the stream, the sequence, the content and both times, and the caller has verified that.
///   Every copy of a transaction thus gives the same values. In particular, no time is counted from its receipt.
/// - The digest is a collision-resistant hash that covers the content.
/// - `issued_ms` is at most [`CLOCK_SKEW_MS`](crate::identity::CLOCK_SKEW_MS) ahead of the caller's clock.
/// - `last_ms` is at most [`PROOF_TTL_MAX_MS`](crate::transaction::PROOF_TTL_MAX_MS) after `issued_ms`.
///
/// [`Life::check`](crate::identity::Life::check) tests the last two.
pub trait Candidate {
    /// The transaction's stream.
    fn stream(&self) -> StreamKey;
    /// Its sequence.
    fn sequence(&self) -> u64;
    /// Its digest.
    fn digest(&self) -> TransactionDigest;
    /// The length of its signed data in bytes, which is charged to the quota.
    fn data_bytes(&self) -> u64;
    /// When its proof was issued, by its signer's clock.
    fn issued_ms(&self) -> u64;
    /// The earlier of the expiry times of its proof and of its signer's delegation.
    fn last_ms(&self) -> u64;
    /// The namespace of an application message.
    fn namespace(&self) -> Option<&str>;
    /// The encoding of everything that its signature covers except the data. It becomes half of the
    /// fork evidence if the origin signs the same sequence again.
    fn signed_header(&self) -> Vec<u8>;
    /// What stands for that header until a fork needs it, if the transaction came in a run frame.
    #[doc(hidden)]
    fn run_header(&self) -> Option<Box<crate::transaction::RunHeader>> {
        None
    }
    /// Whether its origin signed it together with the hop proof that it arrived under. A
    /// transaction that is forwarded or offered again gets a new hop proof.
    fn is_first_hand(&self) -> bool {
        false
    }
    /// Whether an application transaction can arrive as mail after its proof has expired. If not, its stream is not
    /// kept for that long, and such mail is refused. Every copy must give the same answer.
    fn may_be_mail(&self) -> bool {
        true
    }
}

/// Identifies a call within one engine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub(super) u64);

/// The outcome of one call.
#[derive(Debug)]
pub enum Outcome<T> {
    /// The transaction is durably in its window, and may be dispatched once.
    Admitted(Admitted<T>),
    /// The mail is durably in its window and in custody. It may be offered to the application, and
    /// dispatched once taken.
    InCustody(Custodial<T>),
    /// The sequences are durably reserved for this caller, and may be signed.
    Reserved(Reservation),
    /// The evidence is durably in the fork log.
    EvidenceKept(StreamKey),
    /// The call was refused and had no effect.
    Refused {
        /// The reason.
        refusal: Refusal,
        /// The transaction that the call passed in, if any.
        item: Option<T>,
    },
}

/// A transaction that may be dispatched.
#[derive(Debug, PartialEq, Eq)]
pub struct Admitted<T> {
    item: T,
    verdict: Verdict,
}

impl<T> Admitted<T> {
    /// An admission that was released earlier and has waited in the receive queue since.
    pub(crate) const fn restored(item: T, verdict: Verdict) -> Self {
        Self { item, verdict }
    }

    /// The window's verdict. For mail, this is the verdict on the copy that was taken, so it is
    /// [`Verdict::Replay`] for a duplicate that arrived during custody.
    pub const fn verdict(&self) -> Verdict {
        self.verdict
    }

    /// The transaction.
    pub const fn item(&self) -> &T {
        &self.item
    }

    /// Mutable access for changes that do not alter what was admitted.
    pub(crate) const fn item_mut(&mut self) -> &mut T {
        &mut self.item
    }

    /// The transaction, for its handler.
    pub fn into_item(self) -> T {
        self.item
    }
}

/// A mail that its application may take ([`Engine::stage_take`](super::Engine::stage_take)).
#[derive(Debug, PartialEq, Eq)]
pub struct Custodial<T> {
    pub(super) item: T,
    pub(super) verdict: Verdict,
}

impl<T> Custodial<T> {
    /// The mail.
    pub const fn item(&self) -> &T {
        &self.item
    }

    /// The window's verdict, which is [`Verdict::Replay`] for a duplicate.
    pub const fn verdict(&self) -> Verdict {
        self.verdict
    }
}

/// Sequences that a durable record covers and that no other caller was given.
#[derive(Debug, PartialEq, Eq)]
pub struct Reservation {
    stream: StreamKey,
    sequences: Range<u64>,
}

impl Reservation {
    /// The stream they belong to.
    pub const fn stream(&self) -> &StreamKey {
        &self.stream
    }

    /// The sequences.
    pub fn sequences(&self) -> Range<u64> {
        self.sequences.clone()
    }

    /// The first of them, for a reservation of one.
    pub const fn first(&self) -> u64 {
        self.sequences.start
    }
}

/// An outcome that is waiting for its batch.
#[derive(Debug, Clone)]
pub(super) enum Staged<T> {
    Admit {
        item: T,
        verdict: Verdict,
        local: bool,
    },
    Take {
        item: T,
        verdict: Verdict,
    },
    Hold {
        item: T,
        verdict: Verdict,
    },
    Reserve {
        stream: StreamKey,
        sequences: Range<u64>,
    },
    Keep(StreamKey),
    Refuse {
        refusal: Refusal,
        item: Option<T>,
    },
}

impl<T> Staged<T> {
    /// Converts it to an outcome, once its batch is durable.
    pub(super) fn release(self) -> Outcome<T> {
        match self {
            Self::Admit { item, verdict, .. } | Self::Take { item, verdict } => {
                Outcome::Admitted(Admitted { item, verdict })
            }
            Self::Hold { item, verdict } => Outcome::InCustody(Custodial { item, verdict }),
            Self::Reserve { stream, sequences } => {
                Outcome::Reserved(Reservation { stream, sequences })
            }
            Self::Keep(stream) => Outcome::EvidenceKept(stream),
            Self::Refuse { refusal, item } => Outcome::Refused { refusal, item },
        }
    }

    /// Converts it to a refusal, because its batch failed.
    pub(super) fn failed(self, cause: Arc<StoreError>) -> Self {
        let item = match self {
            Self::Admit { item, .. } | Self::Take { item, .. } | Self::Hold { item, .. } => {
                Some(item)
            }
            Self::Refuse { item, .. } => item,
            Self::Reserve { .. } | Self::Keep(_) => None,
        };
        let refusal = Refusal::StoreFailed { cause };
        Self::Refuse { refusal, item }
    }
}
