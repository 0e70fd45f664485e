//! Codes that only a node in a browser tab reports.

use super::{Entry, entry};

pub(super) const ENTRIES: &[Entry] = &[entry(
    "receipt/unavailable",
    "A browser node asked for a receipt, but the message was not delivered or was sent without the receipt option, or its destination did not answer.",
    "send with the receipt option, and ask for the receipt soon after delivery, while the destination is online",
)];
