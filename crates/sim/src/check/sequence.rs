//! Invariant **no sequence twice**: a node never signs two messages with the same stream and sequence,
//! even across restarts and rollbacks.

use overlane_core::replay::Refusal::Stale;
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

    /// Whether a transaction is stale because of a position that its origin can learn only from
    /// the destination. That excuses it only until the network has healed.
    pub(crate) fn explains(&self, refusal: &Refusal) -> bool {
        matches!(refusal, Refusal::Replay(Stale { stream, sequence, .. })
            if self.misdated.contains(&stream.origin) && self.forgotten.get(stream) > Some(sequence))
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
        if *used != digest {
            return Err(format!(
                "sequence {sequence} of {stream} was signed for two messages"
            ));
        }
        Ok(())
    }
}
