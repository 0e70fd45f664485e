//! Link signalling without I/O: offers and answers, session descriptions, the link registry and
//! redialling. Native links, browser links and the simulator all build on it.

mod budget;
#[doc(hidden)]
pub mod codes;
pub mod credential;
pub mod error;
pub mod fallback;
pub mod handshake;
pub mod http;
mod link_id;
pub mod listening;
pub mod path;
mod reason;
mod redial;
pub mod registry;
pub mod rule;
pub mod sdp;
pub mod transport;
pub mod url;

pub use budget::{LEAVES_MAX, LinkBudget};
pub use link_id::LinkId;
pub use redial::{QUICK_PAUSE_MS, Redial};
