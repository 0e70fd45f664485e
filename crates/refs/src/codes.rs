//! This crate's part of the error catalogue.

use overlane_core::catalogue::Entry;

/// The entries of each type that declares codes.
pub const ENTRIES: &[&[Entry]] = &[
    crate::CallError::ENTRIES,
    crate::ReferenceError::ENTRIES,
    crate::call_error::Breakage::ENTRIES,
];
