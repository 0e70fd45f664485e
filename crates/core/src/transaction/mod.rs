//! Transactions, the payloads that carry them, and the evidence that an origin forked its stream.
//!
//! Invariants:
//!
//! - A transaction verifies for only one stream. Its digest covers the network, the origin account
//!   and the class, and its signature covers the delegation.
//! - Anyone can verify a [`SignedHeader`] at any time, because the digest covers the data only
//!   through its hash. The header of a verified transaction always verifies too.
//! - A `Verified<Payload>` comes only from [`Payload::verify`] or its forms for batches and runs, after both
//!   proofs, both delegations and all limits are checked.
//!
//! The class is in the digest so that a third party without the data can distinguish a fork from
//! two classes that legitimately use the same sequence. The delegation's digest is signed so that
//! nobody can substitute a renewed delegation, which would keep the transaction valid after its
//! stream was retired as expired.

mod batch;
mod chunk;
mod data;
mod error;
mod fork;
mod header;
mod named;
mod payload;
mod pending;
mod proof;
mod run;
mod stored;
mod verify;

#[doc(hidden)]
pub use batch::{Unverified, verify_batch};
pub use chunk::{Chunk, ChunkHead, Cutter};
pub use data::{Data, Message, Namespace, NamespaceTooLong};
pub(crate) use error::MalformedPayload;
pub use error::{Role, SignError, VerifyError};
pub use fork::{Accepted, Fork, ForkError, ForkEvidence};
pub use header::{HeaderFacts, SignedHeader};
pub(crate) use named::{NamedBy, named};
pub use payload::{Draft, HOP_BUDGET_MAX, Payload, RelayFields, Terms, Transaction};
#[doc(hidden)]
pub use pending::PendingPayload;
pub use proof::{DelegationRef, PROOF_TTL_DEFAULT_MS, PROOF_TTL_MAX_MS, Proof};
#[doc(hidden)]
pub use run::{Run, RunHeader, payloads_in};
#[doc(hidden)]
pub use stored::{stored_alone, stored_delegations};
pub use verify::PayloadFacts;
