//! Takes mail in the epoch that has its history, so that it arrives while its sender is offline.

use super::ReceiveQueue;
use crate::lineage::{BRANCHES_MAX, Lineage};
use crate::machine::Context;
use crate::rows::Stored;
use crate::wire::{Bundle, Record};
use crate::{Arrival, Hint};

impl ReceiveQueue {
    /// Reports the latest bundle if it was mail that no epoch has taken.
    pub(crate) fn report_unplaced(&mut self, cx: &mut Context) {
        self.intake.unplaced.conclude(cx);
    }

    /// Like [`take_bundle`](Self::take_bundle). Each epoch that the mail passes through
    /// acknowledges it, so its sender makes the same moves.
    pub(crate) fn take_mail(
        &mut self,
        cx: &mut Context,
        arrival: &Arrival,
        mut mail: (Bundle, Lineage),
    ) -> Stored<Vec<Record>> {
        let mut replies = Vec::new();
        for _ in 0..=BRANCHES_MAX {
            let (bundle, lineage) = &mail;
            let key = (arrival.source.from, bundle.epoch);
            self.intake.unplaced.current = None;
            replies.extend(self.take_bundle(
                cx,
                arrival,
                bundle.clone(),
                Some(lineage),
                Hint::default(),
            )?);
            // Its sender may have reported refused messages as rejected.
            let refused =
                self.intake.refusals.last(key) >= bundle.records.first().map(Record::start);
            if refused || !self.intake.gaps.contains(&key) {
                break;
            }
            match self.intake.histories.move_mail(cx, key, mail)? {
                Some(moved) => mail = moved,
                None => break,
            }
        }
        Ok(replies)
    }
}
