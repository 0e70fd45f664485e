//! Invariant **at most once**: no message is dispatched twice, across all restarts of its destination,
//! and every dispatched message was signed by some node.

use overlane_core::TransactionDigest;

use super::{Checker, Map, Observation, Set};

#[derive(Default)]
pub(super) struct Once {
    signed: Set<TransactionDigest>,
    /// When each node dispatched each message.
    dispatched: Map<(usize, TransactionDigest), u64>,
}

impl Checker for Once {
    fn law(&self) -> &'static str {
        "at most once"
    }

    fn check(&mut self, at_ms: u64, observation: &Observation<'_>) -> Result<(), String> {
        match *observation {
            // Mail that its sender holds is on no link until it is fetched.
            Observation::OnTheWire { signed, .. }
            | Observation::Receipt(signed)
            | Observation::Presigned(signed) => {
                self.signed.insert(signed.digest);
                Ok(())
            }
            Observation::Dispatched { node, signed } => {
                let (stream, sequence) = (signed.stream, signed.sequence);
                if !self.signed.contains(&signed.digest) {
                    return Err(format!(
                        "node {node} was handed sequence {sequence} of {stream}, which nobody sent"
                    ));
                }
                if self
                    .dispatched
                    .insert((node, signed.digest), at_ms)
                    .is_some()
                {
                    return Err(format!(
                        "node {node} was handed sequence {sequence} of {stream} twice"
                    ));
                }
                Ok(())
            }
            Observation::Reverted { node, to_ms } => {
                self.dispatched
                    .retain(|(by, _), dispatched_ms| *by != node || *dispatched_ms < to_ms);
                Ok(())
            }
            _ => Ok(()),
        }
    }
}
