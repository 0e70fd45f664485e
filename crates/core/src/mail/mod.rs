//! Mail: transactions that other nodes store for an offline destination.
//!
//! A holder stores the payload with a signed statement of when it accepted it, the **hold time**.
//! The payload is verified as of that time ([`HeldMail`]). The same statement without the payload
//! is the sender's receipt ([`HoldProof`]). Only the destination can remove mail that it has
//! received ([`Removal`]).
//!
//! Invariant (bounded delay): whatever hold time a holder states, mail verifies only while its
//! stream's replay record exists. The hold time must fall within the validity of the sender's
//! proof, the mail expires at most [`MAIL_LIFE_MAX_MS`] later, and an application stream is
//! retained for longer than both together ([`spent_ms`](crate::replay::spent_ms)). A holder that
//! backdates mail or has a wrong clock can therefore delay a message, but cannot replay it.
//!
//! Invariant (sealed only): mail is a sealed application message of at most
//! [`MAIL_DATA_MAX_BYTES`], so a holder cannot read it.

mod error;
mod held;
mod hold;
mod removal;

pub use crate::replay::MAIL_LIFE_MAX_MS;
pub use error::MailError;
pub use held::{HELD_MAIL_MAX_BYTES, HeldMail, MAIL_DATA_MAX_BYTES, Mail, check_holdable};
pub use hold::{HoldProof, HoldSubject, MAIL_LIFE_DEFAULT_MS};
pub use removal::{REMOVAL_DIGESTS_MAX, Removal, RemovalSubject};
