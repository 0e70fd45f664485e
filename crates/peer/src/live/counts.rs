//! What has become of a node's live messages.

/// A node's live messages since its start, in all namespaces.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct LiveCounts {
    /// Messages that have left this node. They include the `undelivered` and `unconfirmed` ones.
    pub sent: u64,
    /// Dropped here, because the destination's name was not yet current.
    pub not_ready: u64,
    /// Dropped here, because the destination did not answer.
    pub offline: u64,
    /// Dropped here, because the line was too slow.
    pub congested: u64,
    /// Dropped here, because the destination refuses them.
    pub refused: u64,
    /// Sent, but the destination has reported that none of its listeners got them.
    pub undelivered: u64,
    /// Sent, but their session ended before the destination had reported on them.
    pub unconfirmed: u64,
    /// Messages that were given to this node's listeners. They include the `overrun` ones.
    pub received: u64,
    /// Gaps in what has arrived: messages that their sender dropped, or that were lost in transit.
    pub lost: u64,
    /// Dropped here, because they had been delayed in transit.
    pub late: u64,
    /// Dropped here, because nobody was listening.
    pub no_listener: u64,
    /// Dropped here by a block, a policy, a quota or an application's list of senders.
    pub rejected: u64,
    /// Dropped by at least one listener that had fallen behind.
    pub overrun: u64,
}

impl LiveCounts {
    /// The counts of this node as a sender, with the names of their fields.
    pub fn outgoing(&self) -> [(&'static str, u64); 7] {
        [
            ("sent", self.sent),
            ("not_ready", self.not_ready),
            ("offline", self.offline),
            ("congested", self.congested),
            ("refused", self.refused),
            ("undelivered", self.undelivered),
            ("unconfirmed", self.unconfirmed),
        ]
    }

    /// The counts of this node as a receiver, with the names of their fields.
    pub fn incoming(&self) -> [(&'static str, u64); 6] {
        [
            ("received", self.received),
            ("lost", self.lost),
            ("late", self.late),
            ("no_listener", self.no_listener),
            ("rejected", self.rejected),
            ("overrun", self.overrun),
        ]
    }
}

/// Adds a number that another node or a client has supplied.
pub(super) fn add(count: &mut u64, messages: u64) {
    *count = count.saturating_add(messages);
}
