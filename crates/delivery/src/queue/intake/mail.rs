//! Stores mailed bundles, including those from a sender whose home was reverted.
//!
//! A reverted sender reuses offsets, so its bundles conflict with the stored history. A sender that is online learns
//! that from the acknowledgement, and sends them again in a new epoch. The sender of mail may be offline, so the
//! receive queue derives that epoch itself and stores the bundle there.

use super::deferred::Obstacle;
use super::{MailRequest, ReceiveQueue, unread};
use crate::lineage::{BRANCHES_MAX, Lineage, Prerequisite};
use crate::machine::Context;
use crate::rows::Stored;
use crate::wire::{Bundle, Record};
use crate::{Arrival, Hint};

impl ReceiveQueue {
    /// Reports and defers the latest bundle if it came as mail and could not be stored in any epoch.
    pub(crate) fn conclude_bundle(&mut self, cx: &mut Context, arrival: &Arrival) {
        self.intake.unplaced.conclude(cx);
        self.intake.deferred.conclude(arrival, cx.now);
    }

    /// Returns the requests about unstored mail since the last call.
    pub(crate) fn take_mail_requests(&mut self, cx: &Context) -> Vec<MailRequest> {
        let intake = &mut self.intake;
        intake.deferred.request_due(cx.now, |key| {
            let next = intake
                .conversations
                .get(&key)
                .map_or(0, |incoming| incoming.next);
            (!intake.blocked.contains_key(&key)).then_some(next)
        });
        std::mem::take(&mut intake.deferred.requests)
    }

    /// Stores a mailed bundle, and returns the replies in it. Missing mail before it is skipped once that has expired,
    /// or has been [`unread`] for too long.
    pub(crate) fn take_mail(
        &mut self,
        cx: &mut Context,
        arrival: &Arrival,
        (mut bundle, mut lineage): (Bundle, Lineage),
        prerequisites: &[Prerequisite],
    ) -> Stored<Vec<Record>> {
        for &prerequisite in prerequisites {
            if self.defer_follower(cx, arrival, (&bundle, &lineage), prerequisite)? {
                return Ok(Vec::new());
            }
        }
        // The chain is tried first, because the earlier mail may have moved to another epoch.
        let mut replies = self.place_mail(cx, arrival, (bundle.clone(), lineage.clone()))?;
        let age_ms = lineage.age_ms(&arrival.source);
        let life_ms = lineage.life_before(bundle.from);
        let mut left_ms = life_ms.map(|life_ms| life_ms.saturating_sub(age_ms));
        let has_expired = left_ms == Some(0);
        if !matches!(self.intake.deferred.obstacle, Some(Obstacle::Gap(..))) {
            unread::note_placed(cx, arrival.source.from)?;
        } else if let Some(first) = bundle.records.first() {
            let wait_ms = unread::wait_ms(cx, &arrival.source, &lineage, first.offset)?;
            left_ms = left_ms.into_iter().chain(wait_ms).min();
        }
        if left_ms != Some(0) {
            self.intake.deferred.gap_life_ms = left_ms;
        } else if self.intake.unplaced.current.take().is_some() {
            self.intake.deferred.obstacle = None;
            // A large message that began in the missing mail has expired too.
            bundle
                .records
                .retain(|record| record.start() >= bundle.from);
            if let Some(first) = bundle.records.first() {
                lineage.low = first.offset;
                bundle.from = 0;
                self.intake.is_gap_unread = !has_expired;
                let placed = self.place_mail(cx, arrival, (bundle, lineage));
                self.intake.is_gap_unread = false;
                replies.extend(placed?);
            }
        }
        Ok(replies)
    }

    /// Returns whether a mail must wait for the earlier messages of its order, which are in another conversation.
    fn defer_follower(
        &mut self,
        cx: &mut Context,
        arrival: &Arrival,
        (bundle, lineage): (&Bundle, &Lineage),
        prerequisite: Prerequisite,
    ) -> Stored<bool> {
        let own = (arrival.source.from, bundle.epoch);
        self.revive(cx, own)?;
        let next = self.intake.next(own);
        let left_ms = prerequisite
            .left_ms
            .saturating_sub(lineage.age_ms(&arrival.source));
        // Its replacement may have been stored already.
        if left_ms == 0 || bundle.records.iter().all(|record| record.offset < next) {
            return Ok(false);
        }
        let earlier = (arrival.source.from, prerequisite.epoch);
        self.revive(cx, earlier)?;
        // A conversation passes the mail of a blocked account only when more of its own follows.
        let refused_to = self
            .intake
            .refusals
            .last(earlier)
            .map_or(0, |last| last + 1);
        if self.intake.next(earlier).max(refused_to) >= prerequisite.end {
            return Ok(false);
        }
        self.intake.deferred.obstacle =
            Some(Obstacle::Gap(earlier, prerequisite.end..prerequisite.end));
        self.intake.deferred.gap_life_ms = Some(left_ms);
        Ok(true)
    }

    /// Stores a mailed bundle with [`take_bundle`](Self::take_bundle), and returns the replies in it.
    ///
    /// If the bundle conflicts with its epoch's history, this moves it to the epoch that its sender would choose, and
    /// tries again. Every epoch that was tried sends an acknowledgement, from which the sender derives the same moves.
    fn place_mail(
        &mut self,
        cx: &mut Context,
        arrival: &Arrival,
        (mut bundle, mut lineage): (Bundle, Lineage),
    ) -> Stored<Vec<Record>> {
        let mut replies = Vec::new();
        for _ in 0..=BRANCHES_MAX {
            let conversation = (arrival.source.from, bundle.epoch);
            // Only the last attempt decides whether the mail is reported and deferred.
            self.intake.unplaced.current = None;
            self.intake.deferred.obstacle = None;
            replies.extend(self.take_bundle(
                cx,
                arrival,
                bundle.clone(),
                Some(&lineage),
                Hint::default(),
            )?);

            // A refused message must not arrive in another epoch, because its sender may have reported it as rejected.
            let first_offset = bundle.records.first().map(Record::start);
            let was_refused = self.intake.refusals.last(conversation) >= first_offset;
            let is_out_of_order = self.intake.gaps.contains(&conversation);
            if was_refused || !is_out_of_order {
                break;
            }
            let Some(moved) =
                self.intake
                    .histories
                    .move_mail(cx, conversation, (bundle, lineage))?
            else {
                break;
            };
            (bundle, lineage) = moved;
        }
        Ok(replies)
    }
}
