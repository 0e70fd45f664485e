//! This crate's part of the error catalogue.

use overlane_core::Codes;
use overlane_core::catalogue::Entry;

/// The entries of each type that declares codes.
pub const ENTRIES: &[&[Entry]] = &[
    crate::LogsError::<()>::ENTRIES,
    crate::Refusal::ENTRIES,
    Eviction::ENTRIES,
    ReconEnd::ENTRIES,
];

/// Why a log no longer has an envelope.
#[derive(Debug, Clone, Copy, Codes)]
pub enum Eviction {
    /// The post is older than what the log has evicted, so the log cannot tell whether it held the post before.
    #[code("log/below_floor")]
    #[remedy = "if `{overlane} group refused GROUP` lists the post, post it again"]
    BelowFloor,
    /// The log held this post and evicted it. It does not accept the post again.
    #[code("log/evicted")]
    #[remedy = "no action needed; `groups.keep_posts`, `groups.keep_max_bytes` and `groups.keep_ms` set how much a \
                node keeps"]
    Evicted,
}

/// The codes of [`overlane_recon::End`], whose crate depends on no other.
#[derive(Debug, Clone, Copy, Codes)]
pub enum ReconEnd {
    /// A peer sent an invalid reply during a sync.
    #[code("recon/broke_rules")]
    #[remedy(THEIRS)]
    BrokeRules,
    /// A sync was aborted because it exceeded its byte limit.
    #[code("recon/gave_up_bytes")]
    #[remedy(RETRIED)]
    GaveUpBytes,
    /// A sync timed out because the peer made no progress.
    #[code("recon/gave_up_idle")]
    #[remedy(RETRIED)]
    GaveUpIdle,
    /// The link closed during a sync.
    #[code("recon/gave_up_link")]
    #[remedy(RETRIED)]
    GaveUpLink,
    /// A sync was aborted because the peer pushed too many entries.
    #[code("recon/gave_up_pushes")]
    #[remedy(THEIRS)]
    GaveUpPushes,
    /// A sync was aborted because it exceeded its round limit.
    #[code("recon/gave_up_rounds")]
    #[remedy(RETRIED)]
    GaveUpRounds,
    /// A sync was aborted because the peer kept announcing entries without sending them.
    #[code("recon/gave_up_stalled")]
    #[remedy(THEIRS)]
    GaveUpStalled,
    /// The peer refused to sync.
    #[code("recon/refused")]
    #[remedy(PEER_CODE)]
    Refused,
}
