//! Logs: sets of sealed envelopes that nodes store for others. Envelopes are numbered on arrival,
//! and peers reconcile their copies when they reconnect.
//!
//! - [`Frame`]: the wire messages.
//! - [`LogStore`]: stores envelopes, with an index that reconciliation reads without loading them.
//! - [`Rules`]: access control and envelope validation.
//! - [`Logs`]: one node's state machine for the logs that it hosts and follows.
//!
//! Tests check these invariants:
//!
//! - **Content addressing.** An envelope's ID is derived from its content, and each receiver
//!   computes it.
//! - **Numbered once.** The holder numbers an envelope in the transaction that first stores it. A
//!   duplicate is acknowledged with the existing number.
//! - **Evicted once.** An evicted envelope is never accepted again, and transfers stop even if the
//!   two sides have different retention limits.
//! - **Durable first.** No acknowledgement, push or answer is sent before the data that it refers
//!   to is durable. After a store failure, nothing is sent until the logs are reopened.
//! - **Pushes before the answer.** A round's envelopes are sent before its answer.
//! - **Acknowledgements before advancing.** A side starts its next round only when everything that
//!   it sent is acknowledged or refused.
//! - **Never overtaken.** After a holder refuses a member's envelope for now, it accepts no other from that member
//!   until that one is sent again.
//! - **No silent refusal.** Every refusal, on either side, is reported with a reason.
//! - **Bounded cost.** The bytes that a peer can make a node store, hash or send are limited, and
//!   charged to that peer.

mod any_logs;
mod append;
pub mod bounds;
mod clock;
#[doc(hidden)]
pub mod codes;
mod differences;
mod evicted;
mod exchange;
mod expiry;
mod feed;
mod frame;
pub mod group;
mod id;
mod image;
mod late;
mod locate;
mod logs;
mod meta;
mod mutant;
mod outbox;
mod output;
mod recount;
mod refusal;
mod retention;
mod room;
mod rules;
mod send_queue;
mod separate;
mod serve;
mod stage;
mod store;
mod table;
mod tail;
#[cfg(feature = "testkit")]
pub mod testkit;

pub use any_logs::{AnyError, AnyIndex, AnyLogs};
pub use clock::{EARLIEST_MS, PROBATION_MS};
pub use evicted::{BELOW_FLOOR, EVICTED, is_evicted};
pub use frame::{Frame, Named, Refused, Space, Turn};
pub use id::{EnvelopeId, LogId, address, envelope_id, mail_id, shared_place};
pub use image::{ImageIndex, LogImage};
#[doc(hidden)]
pub use late::Rank;
#[doc(hidden)]
pub use locate::{Bookmark, Located, Wanted};
pub use logs::Logs;
pub use meta::Numbering;
#[doc(hidden)]
pub use mutant::Mutant;
pub use outbox::Misdated;
pub use output::{Counters, Event, LogsError, Peer, Planned, Transmit};
pub use recount::recount;
pub use refusal::{AT_LIMIT, NOT_ITS_AUTHOR, Refusal, TOO_OLD, is_numbered_anew, is_passing};
pub use retention::{Full, Quota, Retention};
pub use room::NO_ROOM;
pub use rules::{Access, Allowance, Judged, Rules};
#[doc(hidden)]
pub use separate::SEPARATE_SLOT;
pub use store::{Change, Entry, LogStore, Row};
pub use table::{Newest, TableLimits};
