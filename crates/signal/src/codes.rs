//! This crate's part of the error catalogue.

use overlane_core::catalogue::Entry;

/// The entries of each type that declares codes.
pub const ENTRIES: &[&[Entry]] = &[
    crate::error::DownReason::ENTRIES,
    crate::error::LinkError::ENTRIES,
    crate::http::HttpError::ENTRIES,
    crate::sdp::SdpError::ENTRIES,
    crate::transport::Ended::ENTRIES,
    crate::transport::TransportError::ENTRIES,
    crate::url::MixedContent::ENTRIES,
];
