//! The stored results of one tab's calls in one round.

use overlane_core::wire::cbor::record;

const VERSION: u8 = 1;

record! {
    /// `[1, written_ms, [[number, [id, …]], …]]`.
    #[derive(Debug)]
    pub(crate) struct Record: [VERSION else "call record version"] {
        pub(crate) written_ms: u64,
        pub(crate) results: Vec<CallResult>,
    }
}

record! {
    #[derive(Debug)]
    pub(crate) struct CallResult {
        pub(crate) number: u64,
        /// The text of each message's id, or the bytes of each post's id.
        pub(crate) ids: Vec<Vec<u8>>,
    }
}
