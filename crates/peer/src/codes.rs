//! This crate's part of the error catalogue.

use overlane_core::Coded;
use overlane_core::catalogue::Entry;

/// The codes of the crates that this one re-exports.
pub const INHERITED: [&[&[Entry]]; 4] = [
    overlane_signal::codes::ENTRIES,
    overlane_policy::codes::ENTRIES,
    overlane_refs::codes::ENTRIES,
    overlane_groups::codes::ENTRIES,
];

/// The entries of each type that declares codes.
pub const ENTRIES: &[&[Entry]] = &[
    crate::Refusal::ENTRIES,
    crate::SendError::ENTRIES,
    crate::live::LiveError::ENTRIES,
    crate::mail::InboxError::ENTRIES,
    crate::mail::holders::Declined::ENTRIES,
    crate::ring::leaf::LeafRefusal::ENTRIES,
    crate::ring::requests::Declined::ENTRIES,
    crate::seal::key_lookup::KeyNotSupplied::ENTRIES,
    crate::streams::StreamError::ENTRIES,
    TabError::ENTRIES,
];

/// The errors that only a node in a browser tab raises. They stand here, because the command line explains them.
#[derive(Debug, Clone, Copy, Coded)]
pub enum TabError {
    /// The data given to a tab's `importIdentity` is not an exported identity that this version can read.
    #[code("key/bad_export", Usage)]
    #[remedy = "use the unmodified bytes from `exportIdentity`; a daemon's key does not import into a tab"]
    BadExport,
    /// A tab's node of this name has another identity. Nothing was imported.
    #[code("key/exists", Usage)]
    #[remedy = "import under another name, or call `deleteNode` first, which discards that identity and its messages"]
    KeyExists,
    /// The page was cached, or another tab took over its node, while a request waited for its reply.
    #[code("node/suspended", Usage)]
    #[remedy = "repeat the request if that is safe: a consumer may have handled it"]
    Suspended,
    /// A browser node asked for a receipt, but the message was not delivered or was sent without the receipt option, or
    /// its destination did not answer.
    #[code("receipt/unavailable", Usage)]
    #[remedy = "send with the receipt option, and ask for the receipt soon after delivery, while the destination is \
                online"]
    NoReceipt,
}
