//! The Chord ring: neighbour maintenance and routing.
//!
//! [`Ring`] is one node's state machine. Its requests and responses are [`RingMessage`]s, which
//! travel as control transactions. It also reports the links that it needs. [`route()`] chooses a
//! message's next hop.
//!
//! The invariants are documented where they are enforced: list order and Zave's invariants in
//! `members` and `rounds`, finger resolution in `fingers`, and route termination in `route`.
//! [`Ring`] itself accepts a response only once, only from the queried node, and only if its
//! content is possible for the request.

#[macro_use]
mod mutant;

pub mod bounds;
mod chain;
mod error;
#[cfg(test)]
mod explore;
mod fingers;
mod leaf;
pub(crate) mod leaf_message;
mod lookup;
mod machine;
mod members;
mod message;
mod place;
mod requests;
mod rounds;
mod route;
mod routing_message;
mod ticket;
mod trace;
mod wants;

pub use chain::CHAIN_NAMED;
pub use error::{RingError, RingRefusal};
pub use fingers::Fingers;
pub use leaf_message::{LeafMessage, RenewalMessage};
pub use machine::{Counters, Ring, RingAction, RingConfig};
pub use members::Members;
pub use message::{RING_MARKER, RequestId, RingMessage, WhyUnreachable};
#[cfg(any(test, feature = "sim"))]
pub use mutant::Mutant as RingMutant;
#[cfg(feature = "sim")]
pub use mutant::with as with_mutant;
pub use place::{Distance, PLACE_BITS, is_between, is_owned};
pub use requests::RingAnswer;
pub use route::{Route, is_progress, route};
pub use routing_message::{RoutingMessage, ServerAddress};
pub use ticket::{NotATicket, TICKET_URL_MAX_BYTES, TICKET_URLS_MAX, Ticket};
pub use trace::{Path, PathEnd};
