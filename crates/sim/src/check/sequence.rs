//! Invariant **no sequence twice**: a node never signs two messages with the same stream and sequence,
//! even across restarts.

use overlane_core::replay::Refusal::{Fork, Stale};
use overlane_core::{Did, StreamKey, TransactionDigest};
use overlane_peer::Refusal;

use super::{Checker, Map, Observation, Set, Signed};

#[derive(Default)]
pub(crate) struct Sequence {
    used: Map<StreamKey, Map<u64, TransactionDigest>>,
    /// The highest sequence of each stream when its origin was reverted.
    forgotten: Map<StreamKey, u64>,
    /// The nodes whose clock has been wrong. Any other finds unused sequences from its clock.
    pub(crate) misdated: Set<Did>,
}

impl Sequence {
    /// The replay store of `origin` has gone back in time.
    pub(crate) fn forget(&mut self, origin: Did) {
        let own = self
            .used
            .iter()
            .filter(|(stream, _)| stream.origin == origin);
        self.forgotten
            .extend(own.filter_map(|(stream, used)| Some((*stream, *used.keys().max()?))));
    }

    /// Whether the origin cannot know that it has passed this sequence.
    pub(crate) fn is_forgotten(&self, stream: StreamKey, sequence: u64) -> bool {
        self.misdated.contains(&stream.origin)
            && self
                .forgotten
                .get(&stream)
                .is_some_and(|&highest| sequence <= highest)
    }

    /// Whether replay protection rightly refuses a reverted origin.
    pub(crate) fn explains(&self, refusal: &Refusal) -> bool {
        match refusal {
            Refusal::Replay(Stale {
                stream, sequence, ..
            }) => self.is_forgotten(*stream, *sequence),
            Refusal::Replay(Fork(fork)) => self.is_forgotten(fork.stream, fork.sequence),
            _ => false,
        }
    }
}

impl Checker for Sequence {
    fn law(&self) -> &'static str {
        "no sequence twice"
    }

    fn check(&mut self, _: u64, observation: &Observation<'_>) -> Result<(), String> {
        let (Observation::OnTheWire { signed, .. }
        | Observation::Receipt(signed)
        | Observation::Presigned(signed)) = observation
        else {
            return Ok(());
        };
        let Signed {
            stream,
            sequence,
            digest,
        } = *signed;
        let of_stream = self.used.entry(stream).or_default();
        let used = of_stream.entry(sequence).or_insert(digest);
        if *used != digest && !self.is_forgotten(stream, sequence) {
            return Err(format!(
                "sequence {sequence} of {stream} was signed for two messages"
            ));
        }
        Ok(())
    }
}
