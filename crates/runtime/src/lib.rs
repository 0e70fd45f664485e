//! Runs an Overlane peer on tokio: [`Node`], its builder and its store workers.
//!
//! Programs use it through the `overlane-node` crate.

// Rustdoc lists the methods of `Node` in the order of these modules, so those with the durable calls come first.
mod essentials;

pub mod delivery;

mod addresses;
mod builder;
mod cancel;
#[doc(hidden)]
pub mod codes;
mod config_edits;
pub mod contacts;
#[doc(hidden)]
pub mod deadline;
mod delegatees;
mod diagnosis;
mod error;
pub mod groups;
pub mod home;
mod inspect;
#[doc(hidden)]
pub mod internal;
mod leaf;
mod lifecycle;
pub mod live;
mod locks;
mod mail;
pub mod membership;
mod messages;
mod node;
pub mod objects;
mod outcome;
mod overlay;
mod permits;
mod quota;
pub mod refs;
mod runtime;
mod send_builder;
mod sending;
pub mod servers;
pub mod share;
mod status;
mod store_times;
pub mod streams;
pub mod testing;
mod until_error;
mod watch;
mod web;

// The calls that can lose a message come last.
mod at_most_once;

pub use builder::NodeBuilder;
pub use delegatees::Delegatees;
pub use diagnosis::{ClockOffset, Diagnosis, DuplicateIdentity};
pub use error::NodeError;
pub use inspect::Inspect;
pub use leaf::RoleStatus;
pub use lifecycle::SHUTDOWN_GRACE_DEFAULT;
pub use mail::{Mailbox, SentMail};
pub use messages::Messages;
pub use node::Node;
pub use outcome::{Outcome, Outcomes};
#[doc(hidden)]
pub use overlane_home::words;
pub use overlane_home::{Profile, input};
pub use overlane_peer::inbox;
pub use overlane_peer::membership::OtherProtocol;
pub use overlane_peer::{
    Delivery, Event, LeafStatus, Limits, NeighbourStatus, Quota, Quotas, Receipt, Refusal,
    Relaying, Role, SendError,
};
pub use overlay::Pong;
pub use runtime::{EVENTS_KEPT_MAX, NEIGHBOURS_MAX, Neighbour, PEERS_MAX, Progress};
pub use send_builder::{Presigned, SendBuilder, Single};
pub use sending::{Sealing, Sending};
pub use status::{PeerState, PeerStatus, QueueStatus, Status, StoreStatus};
pub use store_times::{Distribution, StoreTimes};
pub use watch::{Health, Waiting};
