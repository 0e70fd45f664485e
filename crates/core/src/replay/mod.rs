//! Replay protection: a signed transaction takes effect at most once, across restarts and crashes. It is recorded for as
//! long as a copy could take effect, unless it comes on its origin's link and its handler survives repeats.
//!
//! A **stream** is the traffic from one account to another in one class. The destination keeps a
//! [`Window`] of admitted sequences, and the origin keeps a [`Lease`] on the sequences that it may
//! sign. Both are records in one store. Nothing that depends on a record is released before the
//! batch that contains the record is durable.
//!
//! A transaction is **spent**, or expired, once it can no longer be delivered. A stream is
//! **retired**, which deletes its record, once all its transactions are spent. The **floors**
//! outlive retired streams and keep their transactions from being admitted or signed again.

#[macro_use]
mod mutant;

mod admissible;
mod bounds;
mod clock;
mod counters;
mod custody;
mod engine;
#[cfg(test)]
mod explore;
mod fence;
mod forks;
mod gaps;
mod gather;
#[cfg(feature = "inspect")]
pub mod inspect;
mod lease;
pub mod marker;
mod outcome;
mod quota;
pub mod record;
mod refusal;
#[doc(hidden)]
pub mod resume;
mod skip;
mod slots;
mod spent;
mod unrestorable;
mod verdicts;
mod volatile;
mod window;

pub use admissible::{DELIVERY_NAMESPACE, LINK_LOCAL_TAG};
pub use bounds::Bound;
pub use clock::{Now, START_PROBATION_MS, STEP_PROBATION_MS, WITNESS_LIFE_MS, WITNESS_WITHIN_MS};
pub use counters::Counters;
pub use custody::{CUSTODY_CAPACITY, CustodyEntry};
pub use engine::{
    Batch, BatchId, Engine, EngineConfig, LEASE_LIFE_MS, NotInFlight, SIGN_WITHIN_MS, Signing,
    restored,
};
pub use fence::{CLOCK_READINGS_MAX, ClockReading, FENCED_RECORDS_MAX, Fence, NextSequences};
pub use forks::{FORK_LOG_CAPACITY, HEADER_MAX_BYTES, HEADER_RING_CAPACITY};
pub use gaps::{GAPS_MAX, GAPS_MAX_BYTES, Gaps};
pub use gather::{GATHER_RESULTS, Gather};
pub use lease::{
    BUSY_LEASE_SEQUENCES, LEASE_SEQUENCES, Lease, RESERVATION_MAX, START_SHIFT, SequencesExhausted,
};
pub use outcome::{Admitted, Candidate, Custodial, Outcome, Reservation, Ticket};
pub use quota::{Bucket, QUOTA_RECORDS, QuotaLimits, QuotaRefusal, RelayedLimits};
pub use refusal::{Forked, PENDING_MAX, Refusal};
pub use skip::Unused;
pub use slots::{
    INBOX_SHARE, Introducer, LEAF_SHARE, LEAF_SLOT_STREAMS, LEAF_SLOTS, OWN_SHARE, SLOT_FLOOR,
    SLOT_POOL, SLOTS, STREAM_CAPACITY, SUCCESSORS, Share, ShareFull, Slot, slot_count,
};
pub use spent::{MAIL_LIFE_MAX_MS, RIPE_MS, retire_after_ms, spent_ms};
pub use unrestorable::{Bad, Unrestorable};
pub use verdicts::VERDICTS;
pub use volatile::{DELEGATING_NAMESPACES, VOLATILE_STREAMS};
pub use window::{InvalidWindow, Verdict, WINDOW_SLOTS, Window, observe};
