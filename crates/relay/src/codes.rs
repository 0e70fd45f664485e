//! This crate's part of the error catalogue.

use overlane_core::Codes;
use overlane_core::catalogue::Entry;

/// The entries of each type that declares codes.
pub const ENTRIES: &[&[Entry]] = &[
    crate::inbox::InboxRefusal::ENTRIES,
    crate::refs::LinkError::ENTRIES,
    crate::refs::SendError::ENTRIES,
    crate::refs::store::StoreError::<()>::ENTRIES,
    Problem::ENTRIES,
];

/// Why a server declines a copy of a mail.
#[derive(Debug, Clone, Copy, Codes)]
pub enum Problem {
    /// A server had no room for its copy of a mail. The message stays in its sender's outbox.
    #[code("inbox/copies_full")]
    #[remedy = "raise `inbox.copies` on the server, free space on its disk, or bring the recipient online."]
    CopiesFull,
}
