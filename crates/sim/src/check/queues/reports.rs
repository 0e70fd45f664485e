//! Invariant **a rollback is reported**: a node that has gone back in time says so, if the other end
//! of a conversation has kept the evidence.

use std::collections::{BTreeMap, BTreeSet};

use overlane_delivery::SendState;

use super::{Flow, QueueChecks, Serial};

#[derive(Debug, Default)]
pub(crate) struct Reports {
    /// The flows whose destination has reported that delivered messages are missing.
    pub(crate) gaps: BTreeSet<Flow>,
    /// The flows whose sender has reported that it has forgotten messages.
    pub(crate) reuses: BTreeSet<Flow>,
    /// The nodes that have gone back in time.
    pub(super) reverted: BTreeSet<usize>,
    /// The messages that their destination has stored, but not in its current history.
    pub(super) erased: BTreeSet<Serial>,
}

impl QueueChecks {
    /// Describes a missing report, once every flow has carried a last message. An operator who has
    /// restored a sender needs none.
    pub(crate) fn unreported_rollback(
        &self,
        is_restored: impl Fn(usize) -> bool,
    ) -> Option<String> {
        let (reports, mut ids) = (&self.reports, BTreeMap::new());
        let delivered = |ended| ended == Some(SendState::Delivered);
        let mut sent = self
            .sent
            .iter()
            .filter(|(_, sent)| sent.queued && delivered(sent.ended));
        for (serial, sent) in self.sent.iter().filter(|(_, sent)| sent.stored) {
            ids.extend(sent.id_in_other_copy.map(|id| (id, serial)));
        }
        sent.find_map(|(serial, sent)| {
            let flow @ (from, to) = (sent.from, sent.to);
            if reports.erased.contains(serial)
                && !reports.reverted.contains(&from)
                && !reports.gaps.contains(&flow)
            {
                return Some(format!(
                    "node {to} has silently lost message {serial} from node {from}"
                ));
            }
            let other = ids.get(&sent.id?)?;
            (!reports.reverted.contains(&to)
                && !is_restored(from)
                && !reports.reuses.contains(&flow))
            .then(|| format!("node {from} has silently given messages {other} and {serial} one id"))
        })
    }
}
