//! A node's event counters.

use std::collections::BTreeMap;

/// Monotonic counters since the node started. The replay engine counts its own verdicts and
/// batches.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize)]
pub struct Counters {
    /// Payload frames that arrived on links.
    pub frames_received: u64,
    /// Frames that carried a chunk of a large message.
    pub chunks_received: u64,
    /// Admitted messages that the application consumed.
    pub dispatched: u64,
    /// Admitted messages in a reserved namespace that no protocol of the node could use.
    pub unclaimed: u64,
    /// Admitted ring control messages. They never reach the application.
    pub ring_received: u64,
    /// Admitted messages of the node's own protocols, such as mail, groups, references and
    /// receipts.
    pub own_received: u64,
    /// Receipt requests that were evicted because too many were waiting.
    pub receipts_forgotten: u64,
    /// Messages signed and put in a lane.
    pub sent: u64,
    /// Outgoing messages that were sealed.
    pub sealed: u64,
    /// Admitted sealed messages that were opened.
    pub opened: u64,
    /// Lookups of a destination's sealing key.
    pub keys_asked: u64,
    /// Ring control messages signed and put in a lane.
    pub ring_sent: u64,
    /// Signed messages that were retransmitted.
    pub offered_again: u64,
    /// Messages forwarded for other nodes, by class.
    pub forwarded: BTreeMap<&'static str, u64>,
    /// This node's messages that a relay reported as undeliverable, by code.
    pub unreachable: BTreeMap<&'static str, u64>,
    /// Link offers via the ring that were declined before verification, by code.
    pub offers_declined: BTreeMap<&'static str, u64>,
    /// Messages dropped in transit without a report, because reports are rate-limited.
    pub unreported: u64,
    /// Message traces that were evicted.
    pub stories_forgotten: u64,
    /// Links closed to make room for others.
    pub links_evicted: u64,
    /// Links closed as they came up, because every connection slot was taken.
    pub links_without_slot: u64,
    /// Refused frames by code.
    pub refused: BTreeMap<&'static str, u64>,
    /// Links cut for what their peer sent, by the refusal's code.
    pub links_cut: BTreeMap<&'static str, u64>,
    /// Refused sends by code.
    pub sends_refused: BTreeMap<&'static str, u64>,
}

/// Increments the counter of `code`. Codes are constants of this program, so the table is bounded.
pub(crate) fn count(table: &mut BTreeMap<&'static str, u64>, code: &'static str) {
    let counter = table.entry(code).or_default();
    *counter = counter.saturating_add(1);
}
