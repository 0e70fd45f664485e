//! This crate's part of the error catalogue.

use overlane_core::catalogue::Entry;

/// The entries of each type that declares codes.
pub const ENTRIES: &[&[Entry]] = &[
    crate::BackupError::ENTRIES,
    crate::HomeError::ENTRIES,
    crate::database::Mismatch::ENTRIES,
    crate::encryption::cipher::Unreadable::ENTRIES,
];
