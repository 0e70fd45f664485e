//! Invariant **no sequence twice**: a node never signs two messages with the same stream and sequence,
//! even across restarts.

use overlane_core::{StreamKey, TransactionDigest};

use super::{Checker, Map, Observation, Signed};

#[derive(Default)]
pub(super) struct Sequence {
    used: Map<StreamKey, Map<u64, TransactionDigest>>,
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
