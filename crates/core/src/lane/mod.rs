//! Links and lanes: four ordered channels between two nodes, one per class, with flow control.
//!
//! A **link** is one generation of an admitted connection, and [`Session`] is its state machine. A
//! **lane** is one class's share of a link: a queue, a scheduling turn, and credit.

mod batch;
pub mod bounds;
mod channel;
pub mod chunks;
mod control;
mod credit;
mod delegations;
mod liveness;
mod notice;
mod numbers;
mod per_lane;
mod queue;
mod reason;
mod receive;
mod rules;
mod session;
mod status;
#[cfg(test)]
mod tests;
mod transmit;
mod waiting;

pub use control::{ControlFrame, Credit, Hello, Numbered, QuotaHint, Windows};
pub use delegations::Statements;
pub use notice::QuotaNotice;
pub use per_lane::PerLane;
pub use reason::{CloseReason, SendError, Violation};
pub use session::{Phase, Session, SessionConfig, SessionEvent, Transmit};
pub use status::{Counters, LaneStatus, SessionStatus};
