//! Replay admission without a node: a [`Sender`] signs requests, and a [`Receiver`] admits each at most once.
//!
//! Carry the frames over any transport. They are not encrypted. Calls block until their changes are durable, and
//! threads that share a receiver or a sender share its commits. The [crate's page](crate) has an example.
//!
//! # Events
//!
//! | Event | Result |
//! |---|---|
//! | A crash | Nothing is admitted twice. A request that was admitted but not yet handled is lost |
//! | A failed write | Its requests are refused, and may be lost in the same way. A later call reopens the store |
//! | One clock is wrong | Requests are refused as expired or as dated in the future, until it is corrected |
//! | All clocks step together | Nothing is admitted twice; see below |
//! | A record is damaged | Its sender is refused until [`repair`] |
//! | The store is lost, or older than its marker | Opening fails until [`repair`] |
//! | A receiver's whole folder is lost or restored | **Nothing detects this.** Call [`recover`] before opening it |
//! | A sender's whole folder is lost or restored | It continues from the clock; see [`Sender::skip_past`] |
//!
//! # Forgetting senders
//!
//! A receiver has no second clock, so its safety depends on none. It forgets a sender only to make room for another,
//! and then refuses every request that expires no later than that sender's did, with `replay/clock_suspect`. It first
//! fills a quarter of its [capacity](Options::capacity), and forgets the senders that expired first.
//!
//! Honest requests meet that refusal only if all clocks are set back past that many senders. If the clocks are right
//! now, delete `replay` in the folder and call [`recover`]. Requests that were signed while the clocks were ahead can
//! then be admitted again when their date comes.

mod commit;
mod error;
mod options;
mod receiver;
mod sender;
mod stored;

pub use error::Error;
pub use options::{CAPACITY_DEFAULT, CAPACITY_MAX, Options};
pub use receiver::{Receiver, Request, Senders, Status};
pub use sender::Sender;
pub use stored::{recover, repair};
