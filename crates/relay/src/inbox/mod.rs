//! Inboxes: mail that this node holds for offline accounts, and mail that others hold for it.
//!
//! An account's inbox is a [log](overlane_logs) replicated on its **chain** of holders: the first
//! three nodes after the account on the ring. A mail's ID is its transaction digest, so it is the
//! same at every holder, whichever hold proof it has. Holders reconcile in the shared sequence
//! space.
//!
//! - [`Inboxes`]: the holder's side.
//! - [`Drain`]: the owner's side, which fetches the mail.
//! - [`Frame`]: the messages that they and the sender exchange, in addition to log frames.
//!
//! Tests check these invariants:
//!
//! - **Durable receipts.** A receipt is sent only after the mail is durable.
//! - **Freshness.** A holder accepts a deposit only while the sender's proof is valid by the
//!   holder's clock. A copy from another holder is validated as of the time that it was first held.
//! - **Only the owner removes.** Mail is deleted by its owner's signed removal or [`Discard`], by expiry, or by
//!   eviction in favour of lighter users, and the sender is told which. A removal outlives the
//!   mail, so a holder that missed it cannot bring the mail back.
//! - **Copy, acknowledge, delete.** A holder that leaves the chain deletes only the mail that every
//!   current holder has acknowledged, and never mail that arrived during the hand-off.
//! - **Restricted writes.** An inbox accepts only signed deposits of sealed mail for its owner, and
//!   copies from members of the chain. Another node can neither add copies to it nor pose as its
//!   holder.
//! - **Silence proves nothing.** An empty or unresponsive holder changes no state at the owner.

pub mod bounds;
mod copy_frame;
mod discard;
mod drain;
mod frame;
mod holder;
mod outcome;
mod repair;
mod rules;

#[doc(hidden)]
pub use copy_frame::{CopyFrame, CopyTerms, CopyTotals, Listed, Listing, Survey};
pub use discard::Discard;
pub use drain::{Drain, DrainEvent};
pub use frame::Frame;
pub use holder::{Event, Inboxes, InboxesError};
pub use outcome::{Outcome, OutcomeKind};
pub use overlane_recon::{Bound, End};
pub use repair::repair;
pub use rules::{InboxRefusal, InboxRules, InboxSettings, MayHold, MayHoldFrom};
