//! Invariant **order per class**: messages of one stream that were offered once and took the same links
//! are dispatched in sequence order.
//!
//! Routes change with the ring, so a message may overtake one that took other links.

use overlane_core::{StreamKey, TransactionDigest};

use super::{Checker, Map, Observation, Set};

#[derive(Default)]
pub(super) struct Order {
    /// The links that each message has crossed.
    took: Map<TransactionDigest, Path>,
    again: Set<TransactionDigest>,
    last: Map<(StreamKey, Path), u64>,
}

/// A hash of a route's links.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub(super) struct Path(u64);

impl Path {
    pub(super) fn then(self, link: usize) -> Self {
        let link = u64::try_from(link).unwrap_or(u64::MAX);
        Self((self.0 ^ link.wrapping_add(1)).wrapping_mul(0x9e37_79b9_7f4a_7c15))
    }
}

impl Checker for Order {
    fn law(&self) -> &'static str {
        "order per class"
    }

    fn check(&mut self, _: u64, observation: &Observation<'_>) -> Result<(), String> {
        match *observation {
            Observation::OnTheWire { signed, link, .. } if !self.again.contains(&signed.digest) => {
                let path = self.took.entry(signed.digest).or_default();
                *path = path.then(link);
            }
            Observation::OfferedAgain(digest) => {
                self.again.insert(digest);
                self.took.remove(&digest);
            }
            Observation::Dispatched { node, signed } => {
                let Some(path) = self.took.remove(&signed.digest) else {
                    return Ok(());
                };
                let last = self.last.entry((signed.stream, path)).or_default();
                if signed.sequence <= *last {
                    return Err(format!(
                        "node {node} was handed sequence {} of {} after {last}",
                        signed.sequence, signed.stream
                    ));
                }
                *last = signed.sequence;
            }
            _ => {}
        }
        Ok(())
    }
}
