//! Deterministic range-based set reconciliation (RECON). Two peers find the difference between
//! their sets, at a cost that depends on the size of the difference.
//!
//! Tests check these guarantees:
//!
//! - The output matches every published test vector byte for byte.
//! - Every exchange ends: it settles, aborts at a named limit, or is refused with a code.
//! - No message exceeds the caller's size limit.
//! - Any input either decodes or is rejected.
//! - Memory and work per received byte are bounded.
//!
//! Start with [`Initiator`] and [`Responder`], or with the stateless functions that they use:
//! [`initiate`], [`respond`] and [`advance`]. The crate's README has an example, and specifies the wire format.
//! The crate uses no I/O, clock or randomness, and is `no_std` with `alloc`.
#![no_std]

extern crate alloc;
#[cfg(test)]
extern crate self as overlane_recon;
#[cfg(test)]
extern crate std;

mod answer;
pub mod bounds;
mod budget;
mod codec;
pub mod fingerprint;
pub mod frames;
mod initiator;
mod item;
mod limits;
pub mod pair;
mod plan;
mod report;
mod responder;
mod set;
mod storage;

pub use answer::StepError;
pub use budget::{Budget, Exhausted};
pub use codec::{CborFault, Content, HeaderFault, IdList, Message, Range, Refusal};
pub use initiator::{Initiator, Moved, Patience, Renumbered, Request, Step, advance, initiate};
pub use item::{Fingerprint, Id, Item, RECORD_BYTES, Record, ReservedSeq, record_id, record_seq};
pub use limits::{LimitTooSmall, Limits};
pub use plan::{Differences, Plan, plan};
pub use report::{Bound, End, Refused, Report};
pub use responder::{
    NotAnswered, Outgoing, Responder, Response, Served, respond, respond_in_order, respond_sized,
};
pub use set::ItemSet;
pub use storage::{Storage, StorageMut};

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
