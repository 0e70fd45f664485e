//! The final outcome of a mail for which the sender got a receipt.

use overlane_core::wire::cbor::{numbered, record};
use overlane_core::{Did, TransactionDigest};

numbered! {
    /// How a mail left its holder.
    #[derive(PartialOrd, Ord, Hash)]
    #[cfg_attr(
        feature = "serde",
        derive(serde::Serialize),
        serde(rename_all = "snake_case")
    )]
    pub enum OutcomeKind: u8 else "outcome" {
        /// Its destination took it and signed a removal.
        Taken = 0,
        /// Its lifetime ended.
        Expired = 1,
        /// It was evicted to make room for lighter users, or its destination rejected it for good.
        Evicted = 2,
    }
}

impl OutcomeKind {
    /// Its name in events and on the command line.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Taken => "taken",
            Self::Expired => "expired",
            Self::Evicted => "evicted",
        }
    }
}

record! {
    /// A holder's report on one mail, encoded as `[digest, destination, kind, at_ms]`.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub struct Outcome {
        /// The mail's transaction.
        pub digest: TransactionDigest,
        /// The mail's recipient.
        pub destination: Did,
        /// How it left the holder.
        pub kind: OutcomeKind,
        /// When it left, by the holder's clock.
        pub at_ms: u64,
    }
}
