//! Revocable references to services on other nodes. They survive reconnects and restarts, and are
//! released on drop.
//!
//! [`Refs::export`] creates a [`Ref`]. Other nodes receive it in a call, in a
//! response or through a [`Ticket`]. Calls arrive once and in order as long as both nodes keep
//! their stores. A call that was in progress when its service's process ended is delivered again.
//!
//! This module passes bytes. [`objects`](crate::objects) adds methods with typed arguments.
//!
//! Dropping the last clone of a [`Ref`] only queues its release; the destructor does no other work.

mod blocks;
mod bridging;
mod call;
mod context;
mod handle;
mod holders;
mod of_node;
mod reach;
mod service;
mod shutdown;
mod starting;

pub use call::{Answer, Call, Pending, Reply};
pub use context::CallContext;
pub use handle::Ref;
#[doc(hidden)]
pub use handle::RefId;
pub(crate) use of_node::redemption_fault;
pub use of_node::{RedeemError, ReferenceStatus, Refs};
pub use service::Service;

pub use overlane_peer::refs::{
    BODY_MAX_BYTES, BadTicket, CALLS_MAX, CallError, EXPORTS_MAX, FARS_MAX, FarView, FatalCall,
    KEPT_MAX, KeptView, NOTE_MAX_BYTES, PeerView, RefState, ReferenceCounters, ReferenceError,
    ReferenceLoad, TICKET_MAX_CHARS, TICKET_URL_MAX_BYTES, TICKETS_MAX, TakenBack, Ticket, Token,
    UNANSWERED_MAX, UNANSWERED_MAX_BYTES,
};
pub use overlane_relay::refs::wire::{FRAME_MAX_BYTES, REFS_PER_BODY_MAX, Reason};

pub(crate) use blocks::{Blocks, SendBlocks};
pub(crate) use call::split_body;
pub(crate) use handle::{HandleInput, STALE_HANDLE, Shared};
pub(crate) use service::{Incoming, serve};

/// The maximum number of pending reference requests other than calls. Further callers wait.
pub const ASKS_MAX: usize = 1_024;
