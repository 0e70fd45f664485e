//! Invariant **a rollback is reported**: a node that has gone back in time says so, if the other end
//! of a conversation has kept the evidence.
//!
//! Invariant **an exception is reported**: so is each effect that no node could have prevented.
//!
//! Two effects are excused. A reverted sender may call a message cancelled or expired that it sent before the
//! rollback, until an answer reveals the rollback. A message may arrive under a second id if both ends went back; the
//! sender must report that id, unless it had the message both before and after. A sender need not report a rollback
//! that an operator made, or one whose cancelled or expired message either end has forgotten.

use std::collections::{BTreeMap, BTreeSet};

use overlane_delivery::{MessageId, SendState};

use super::{Flow, QueueChecks, Serial, never_arrives};

#[derive(Debug, Default)]
pub(crate) struct Reports {
    /// The flows whose destination has reported that delivered messages are missing.
    pub(crate) gaps: BTreeSet<Flow>,
    /// The flows whose sender has reported that it has forgotten messages.
    pub(crate) reuses: BTreeSet<Flow>,
    /// The nodes that have reported that messages may have expired early.
    pub(crate) undated: BTreeSet<usize>,
    /// The nodes at which some did.
    pub(super) expired_early: BTreeSet<usize>,
    /// The ids under which consumers got each message.
    pub(super) ids: BTreeMap<Serial, BTreeSet<MessageId>>,
    /// The other ids that senders have given for their messages.
    pub(crate) named: BTreeSet<(Serial, MessageId)>,
    /// The nodes that have gone back in time.
    pub(super) reverted: BTreeSet<usize>,
    /// The messages that their destination has stored, but not in its current history.
    pub(super) erased: BTreeSet<Serial>,
    /// The messages that were ever in `erased`. Their destination may have forgotten their first id.
    pub(super) once_erased: BTreeSet<Serial>,
}

impl QueueChecks {
    /// Describes an exception to the guarantees that its sender has not reported, once every flow
    /// has carried a last message.
    pub(crate) fn unreported_exception(
        &self,
        is_restored: impl Fn(usize) -> bool,
    ) -> Option<String> {
        let reports = &self.reports;
        if let Some(node) = reports.expired_early.difference(&reports.undated).next() {
            return Some(format!("node {node} has silently expired a message early"));
        }
        self.sent.iter().find_map(|(serial, sent)| {
            let (ids, flow @ (from, to)) = (reports.ids.get(serial)?, (sent.from, sent.to));
            // A sender that has had the message in only one history must name its new id. If the destination has forgotten
            // the message, an old mail can bring it again under an id that the sender never learns; that only warns.
            let is_named = |id: &MessageId| reports.named.contains(&(*serial, *id));
            let is_remembered = !sent.forgotten
                && !reports.once_erased.contains(serial)
                && sent.ended == Some(SendState::Delivered);
            if ids.len() > 1 && is_remembered && !ids.iter().any(is_named) && sent.restores == 0 {
                return Some(format!(
                    "node {from} does not name the second id of message {serial}"
                ));
            }
            if reports.reuses.contains(&flow) || is_restored(from) {
                return None;
            }
            if ids.len() > 1 {
                return Some(format!(
                    "node {from} has silently given message {serial} a second id"
                ));
            }
            let has_evidence = !sent.forgotten && !reports.erased.contains(serial);
            let state = sent
                .ended
                .filter(|state| has_evidence && never_arrives(*state))?;
            Some(format!(
                "node {from} still calls message {serial} {state}, which node {to} has"
            ))
        })
    }

    /// Describes a missing report, once every flow has carried a last message. An operator who has
    /// restored a sender needs none.
    pub(crate) fn unreported_rollback(
        &self,
        is_restored: impl Fn(usize) -> bool,
    ) -> Option<String> {
        let (reports, mut ids) = (&self.reports, BTreeMap::new());
        let delivered = |ended| ended == Some(SendState::Delivered);
        let mut sent = self.sent.iter().filter(|(_, sent)| delivered(sent.ended));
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
