//! The rows about repeated calls and owners' addresses. The first item of each is its version.

use overlane_core::Did;
use overlane_core::wire::cbor::record;

const VERSION: u8 = 1;

/// The most failed calls that a node remembers. The oldest is dropped first.
pub const FATAL_CALLS_MAX: usize = 8;

record! {
    /// The repeats of one call: `[1, crashes, strikes, position]`.
    #[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
    pub(crate) struct RepeatRow: [VERSION else "version of a row"] {
        /// How many of its repeats a crash has interrupted.
        pub(crate) crashes: u8,
        /// How many of those crashes were blamed on it.
        pub(crate) strikes: u8,
        /// Its position among the repeats that its process has started; `None` unless it is running.
        pub(crate) position: Option<u64>,
    }
}

record! {
    /// A call during which its owner's program has ended repeatedly.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct FatalCall {
        /// The name of its object, or `reference NUMBER` if that is not published.
        pub object: String,
        /// Its method; empty for a call of raw bytes.
        pub method: String,
        /// The node that sent or forwarded it; `None` for a local call.
        pub caller: Option<Did>,
        /// When the node failed it, in Unix milliseconds; `None` while it is still stored.
        pub failed_ms: Option<u64>,
    }
}

record! {
    /// `[1, [[object, method, caller, time], …]]`, oldest first.
    #[derive(Debug, Default)]
    pub(crate) struct FatalCalls(pub(crate) Vec<FatalCall> [max FATAL_CALLS_MAX]):
        [VERSION else "version of a row"];
}

record! {
    /// The URL in the latest ticket that was redeemed at a peer, which may be empty: `[1, URL]`.
    #[derive(Debug)]
    pub(crate) struct AddressRow(pub(crate) String): [VERSION else "version of a row"];
}
