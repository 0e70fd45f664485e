//! Invariant **delivery after healing**: once faults have ended, every message that a node reports as
//! signed and queued reaches its destination's application. The exceptions are reported congestion,
//! after which the sender resends, and an explicit refusal by a destination that was restored or whose
//! receive queue is full.
//!
//! A burst through a relay can overflow a lane without any fault, so only the fourth congestion is a violation.

use std::collections::{BTreeMap, BTreeSet};

use overlane_core::replay::Refusal::Fenced;
use overlane_core::{Did, TransactionDigest};
use overlane_peer::Refusal;

use super::{Checker, Observation, Signed};

#[derive(Default)]
pub(super) struct Delivery {
    healed_ms: Option<u64>,
    due: BTreeMap<TransactionDigest, Signed>,
    /// Messages that were dispatched before their sender reported them as signed.
    early: BTreeSet<TransactionDigest>,
}

impl Delivery {
    pub(super) fn healed(&mut self, at_ms: u64) {
        self.healed_ms.get_or_insert(at_ms);
    }

    /// Excuses a message whose sender was notified of a transient failure. Returns whether it was due.
    pub(super) fn excuse(&mut self, digest: TransactionDigest) -> bool {
        self.due.remove(&digest).is_some()
    }

    /// Excuses the messages to `by` that it has itself recorded as refused.
    pub(super) fn excuse_refused(
        &mut self,
        by: Did,
        is_refused: impl Fn(TransactionDigest) -> bool,
    ) {
        self.due
            .retain(|&digest, signed| signed.stream.destination != by || !is_refused(digest));
    }

    pub(super) fn undelivered(&self) -> usize {
        self.due.len()
    }
}

impl Checker for Delivery {
    fn law(&self) -> &'static str {
        "delivery after healing"
    }

    fn check(&mut self, at_ms: u64, observation: &Observation<'_>) -> Result<(), String> {
        if self.healed_ms.is_none_or(|healed_ms| at_ms < healed_ms) {
            return Ok(());
        }
        match *observation {
            Observation::Receipt(signed) if !self.early.remove(&signed.digest) => {
                self.due.insert(signed.digest, signed);
            }
            Observation::Dispatched { signed, .. } if self.due.remove(&signed.digest).is_none() => {
                self.early.insert(signed.digest);
            }
            Observation::Refused {
                refusal:
                    Refusal::Replay(Fenced {
                        stream, sequence, ..
                    }),
                ..
            } => {
                self.due
                    .retain(|_, it| (it.stream, it.sequence) != (*stream, *sequence));
            }
            _ => {}
        }
        Ok(())
    }

    fn end(&mut self) -> Result<(), String> {
        let Some(first) = self.due.values().next() else {
            return Ok(());
        };
        let (count, stream, sequence) = (self.undelivered(), first.stream, first.sequence);
        Err(format!(
            "{count} messages that were sent after everything had healed never arrived, one of \
             them sequence {sequence} of {stream}"
        ))
    }
}
