//! Invariant **at most once**: no message is dispatched twice, across all restarts of its destination,
//! and every dispatched message was signed by some node.

use overlane_core::TransactionDigest;

use super::{Checker, Observation, Set};

#[derive(Default)]
pub(super) struct Once {
    signed: Set<TransactionDigest>,
    dispatched: Set<(usize, TransactionDigest)>,
}

impl Checker for Once {
    fn law(&self) -> &'static str {
        "at most once"
    }

    fn check(&mut self, _: u64, observation: &Observation<'_>) -> Result<(), String> {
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
                if !self.dispatched.insert((node, signed.digest)) {
                    return Err(format!(
                        "node {node} was handed sequence {sequence} of {stream} twice"
                    ));
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }
}
