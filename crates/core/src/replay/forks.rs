//! Retains what is needed to prove a fork to other nodes.
//!
//! The headers of recently admitted transactions stay in memory, so that evidence of a fork can
//! include both signatures. The store keeps only the first evidence for each stream and never
//! evicts any, so a flood of forks causes a bounded number of writes.

use std::collections::VecDeque;
use std::sync::Arc;

use super::outcome::Candidate;
use crate::ids::TransactionDigest;
use crate::transaction::RunHeader;

/// The number of admitted transactions whose headers are kept in memory. The oldest is dropped.
pub const HEADER_RING_CAPACITY: usize = 4_096;

/// The maximum size of a header that is kept.
pub const HEADER_MAX_BYTES: usize = 1_024;

/// The maximum number of fork evidence records in the store. More fail with `replay/fork_log_full`.
pub const FORK_LOG_CAPACITY: usize = 128;

/// The headers of the most recently admitted transactions, oldest first.
#[derive(Debug, Clone, Default)]
pub(super) struct HeaderRing {
    headers: VecDeque<(TransactionDigest, Header)>,
}

#[derive(Debug, Clone)]
enum Header {
    Encoded(Vec<u8>),
    InRun(Box<RunHeader>),
}

impl HeaderRing {
    /// Adds a header, evicting the oldest if the ring is full.
    pub(super) fn hold(&mut self, item: &impl Candidate) {
        let encoded = || Header::Encoded(item.signed_header());
        let header = item.run_header().map_or_else(encoded, Header::InRun);
        if matches!(&header, Header::Encoded(bytes) if bytes.len() > HEADER_MAX_BYTES) {
            return;
        }
        while self.headers.len() >= HEADER_RING_CAPACITY {
            self.headers.pop_front();
        }
        self.headers.push_back((item.digest(), header));
    }

    /// Finds a header by linear search. Inserts are frequent and lookups rare, so there is no
    /// index.
    pub(super) fn header(&self, digest: &TransactionDigest) -> Option<Arc<[u8]>> {
        let mut newest_first = self.headers.iter().rev();
        let (_, header) = newest_first.find(|(held, _)| held == digest)?;
        Some(match header {
            Header::Encoded(bytes) => bytes.as_slice().into(),
            Header::InRun(header) => header.to_bytes().into(),
        })
    }

    pub(super) fn len(&self) -> usize {
        self.headers.len()
    }
}
