//! How a sender learns what its destination supports.
//!
//! The top 16 bits of a probe's nonce are the sender's features. An older node echoes the nonce in
//! an ordinary acknowledgement, and a newer one answers with a [`Report`]. So no node is sent a
//! frame of a kind that it does not know, and every probe corrects what the sender believes.
//!
//! A node's daily card names its features too, so a sender knows them before its first message, and while the
//! node is offline. They are the milliseconds by which the card's lifetime falls short of the maximum. That number
//! is signed, and older nodes accept, store and forward it.

use overlane_core::seal::CARD_TTL_MAX_MS;

use crate::codec::record;
use crate::wire::Ack;

/// Headers, requests and replies.
pub(crate) const EXTENSIONS: u64 = 1;

/// Frames with an annex: see [`lineage`](crate::lineage).
pub(crate) const LINEAGE: u64 = 2;

/// A lineage also describes acknowledged offsets, in case the destination has lost them: it has the start of its first
/// term, and [skips](crate::skip) for earlier epochs. Release 0.4.0 would take those for conflicts and cancellations.
pub(crate) const LOST_TAILS: u64 = 4;

/// A mailed bundle is stored without the mail before it, once the messages in that mail have expired.
pub(crate) const EXPIRED_GAPS: u64 = 8;

/// Refused mail is passed, and reported in steps. A refusal whose proof starts above the lowest pending offset therefore
/// follows a step that its sender has missed.
pub(crate) const REFUSAL_STEPS: u64 = 16;

/// As a server, it deletes the copies of mail that their sender retracts or replaces.
#[doc(hidden)]
pub const RETRACTIONS: u64 = 32;

/// A mailed bundle may have [prerequisites](crate::lineage::Prerequisite).
pub(crate) const PREREQUISITES: u64 = 64;

/// This node's features.
pub(crate) const OWN: u64 =
    EXTENSIONS | LINEAGE | LOST_TAILS | EXPIRED_GAPS | REFUSAL_STEPS | RETRACTIONS | PREREQUISITES;

/// The lifetime of this node's daily cards, which announces its features.
pub const CARD_TTL_MS: u64 = CARD_TTL_MAX_MS - OWN;

/// The features that a daily card with this lifetime announces. Every release with such cards accepts headers.
pub fn card_features(ttl_ms: u64) -> u64 {
    let announced = u16::try_from(CARD_TTL_MAX_MS.saturating_sub(ttl_ms)).unwrap_or(0);
    EXTENSIONS | u64::from(announced)
}

/// The position of the features in a nonce. Older nodes' nonces have 33 bits.
pub(crate) const NONCE_SHIFT: u32 = 48;

/// Ranges in a [`Report`]. The oldest is forgotten, and its headers then count as dropped.
pub(crate) const INTACT_MAX: usize = 256;

record! {
    /// An acknowledgement for a sender that has features.
    #[derive(Debug)]
    pub(crate) struct Report {
        pub(crate) ack: Ack,
        pub(crate) features: u64,
        /// The starts and ends of recent offsets that were stored with their headers.
        pub(crate) intact: Vec<(u64, u64)>,
    }
}

/// Whether an acknowledgement answers a probe that announced features.
pub(crate) fn is_asked(ack: &Ack) -> bool {
    ack.echo.is_some_and(|nonce| nonce >> NONCE_SHIFT != 0)
}
