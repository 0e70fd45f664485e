//! Ends leases: acknowledges messages, returns them for a retry, or parks them.

use std::mem::take;

use overlane_core::ordered::OrderedMap;

use super::ReceiveQueue;
use super::consume::select;
use super::holds::Hold;
use super::leases::Lease;
use super::marks::Mark;
use super::suspects::{Ending, History};
use crate::lease::reason_bytes;
use crate::machine::Context;
use crate::rows::{Stored, Table};
use crate::{ConsumerId, DELAY_MAX_MS, Disposition, FAILURES_MAX, LeaseToken, MessageId, Nack};

/// Retries that become available in one round, at most.
const ROUND_RETRIES_MAX: usize = 1_024;

/// The shortest backoff of a stuck message. Without one, it would always be the oldest, and starve other senders.
const STUCK_BACKOFF_MIN_MS: u64 = 100;

/// The circumstances of a disposition.
#[derive(Clone, Copy)]
struct Terms<'r> {
    ending: Ending,
    /// The time until the next attempt, in place of the backoff.
    delay_ms: Option<u64>,
    reason: Option<&'r str>,
    /// A failure parks the message, however few it has had.
    parks: bool,
}

impl<'r> Terms<'r> {
    fn new(ending: Ending, reason: Option<&'r str>) -> Self {
        Self {
            ending,
            delay_ms: None,
            reason,
            parks: false,
        }
    }
}

impl ReceiveQueue {
    /// Returns the ids that the disposition did not apply to.
    pub(crate) fn settle_all(
        &mut self,
        cx: &mut Context,
        ids: Vec<MessageId>,
        how: Disposition,
        by: Option<ConsumerId>,
    ) -> Stored<Vec<MessageId>> {
        let mut missed = Vec::new();
        for id in ids {
            let lease = self.consumers.leases.get(id);
            let number = match (how, lease) {
                (Disposition::Ack | Disposition::Retry, None) => self.pages.find(cx, id)?,
                (Disposition::Ack, Some(lease)) => Some(lease.number),
                (Disposition::Retry, Some(_)) | (_, None) => None,
                (_, Some(lease)) => by
                    .is_none_or(|by| by == lease.consumer)
                    .then_some(lease.number),
            };
            if !number.map_or(Ok(false), |number| self.settle(cx, id, number, how))? {
                missed.push(id);
            }
        }
        Ok(missed)
    }

    /// Returns the ids of the tokens that name no current lease.
    pub(crate) fn nack(
        &mut self,
        cx: &mut Context,
        tokens: Vec<LeaseToken>,
        nack: &Nack,
    ) -> Stored<Vec<MessageId>> {
        let how = match nack.unread {
            true => Disposition::Unread,
            false => Disposition::Fail,
        };
        let terms = Terms {
            delay_ms: nack.delay_ms,
            parks: nack.park,
            ..Terms::new(Ending::Answer, nack.reason.as_deref())
        };
        let mut missed = Vec::new();
        for token in tokens {
            let number = match self.consumers.lease_of(token) {
                Some(lease) => Some(lease.number),
                // An operator parks a message between its attempts.
                None if nack.park && !nack.unread && token.serial.is_none() => {
                    self.pages.find(cx, token.id)?
                }
                None => None,
            };
            let apply = |number| self.apply(cx, (token.id, number), how, terms);
            if !number.map_or(Ok(false), apply)? {
                missed.push(token.id);
            }
        }
        Ok(missed)
    }

    /// Settles a message whoever has leased it, and says whether the disposition applied.
    pub(super) fn settle(
        &mut self,
        cx: &mut Context,
        id: MessageId,
        number: u64,
        how: Disposition,
    ) -> Stored<bool> {
        self.apply(cx, (id, number), how, Terms::new(Ending::Answer, None))
    }

    fn apply(
        &mut self,
        cx: &mut Context,
        (id, number): (MessageId, u64),
        how: Disposition,
        terms: Terms<'_>,
    ) -> Stored<bool> {
        let lease = self.consumers.end(id);
        let at_most_once = lease.is_some_and(|lease| lease.at_most_once);
        // A request ends at its deadline, so nothing waits for it.
        let is_ordered = how == Disposition::Fail
            && !at_most_once
            && lease.is_none_or(|lease| !lease.unordered)
            && !self.requests.contains(id);
        let never_skips = is_ordered && cx.limits.failures_max.is_none();
        self.trials.end(cx, number);
        let was_waiting = self.end_wait(cx, number);
        let Some(page) = self.pages.load(cx, number)? else {
            return Ok(false);
        };
        let mail = page.source.mail.is_some();
        let Some(mark) = page.mark_mut(number).filter(|mark| !mark.acked) else {
            return Ok(false);
        };
        let (was_parked, had_failed) = (take(&mut mark.parked), mark.failures > 0);
        match how {
            Disposition::Ack => (mark.acked, mark.failures) = (true, 0),
            Disposition::Fail => {
                History::fail(cx, number, mark, terms.ending, never_skips)?;
                mark.parked |= terms.parks;
                if let Some(reason) = terms.reason {
                    cx.rows
                        .put(Table::Reason.number(number), &reason_bytes(reason));
                }
            }
            Disposition::Unread => {
                mark.attempts = mark.attempts.saturating_sub(1);
                mark.shown &= !at_most_once;
            }
            Disposition::Retry if was_parked => (mark.failures, mark.shown) = (0, false),
            Disposition::Retry if was_waiting => {}
            Disposition::Retry => return Ok(false),
        }
        let has_history = mark.attempts > u32::from(lease.is_some());
        if has_history && (mark.acked || was_parked) {
            History::reset(cx, number, mark);
        }
        let Mark {
            acked,
            parked,
            failures,
            ..
        } = *mark;
        if acked {
            page.count_ack(&mut cx.apps, number);
            self.trials.set_silenced(number, false);
            if let Some(lease) = lease.filter(|lease| lease.is_suspect) {
                self.trials.note_cleared(lease.selection);
            }
        }
        if let Some(key) = page.source.subscription() {
            cx.subscriptions.count(key, |totals| {
                totals.queued = totals.queued.saturating_sub(acked.into());
                totals.acked += u64::from(acked);
                totals.parked =
                    (totals.parked + u64::from(parked)).saturating_sub(was_parked.into());
            });
        }
        if had_failed && failures == 0 {
            cx.rows.delete(Table::Reason.number(number));
        }
        let delay_ms = match (terms.delay_ms, terms.ending) {
            (Some(delay_ms), _) => delay_ms,
            // The restart was delay enough.
            (_, Ending::NodeCrash) => 0,
            // One crash says little about a message, so the first retry is immediate.
            (_, Ending::Silence | Ending::SharedSilence) if !had_failed => 0,
            // An at-most-once reader never gets the message again, so it has nothing to wait for.
            _ if how != Disposition::Fail || at_most_once => 0,
            _ if failures >= FAILURES_MAX && never_skips => {
                cx.limits.backoff_ms(failures).max(STUCK_BACKOFF_MIN_MS)
            }
            _ => cx.limits.backoff_ms(failures),
        };
        let holds_lane = match (acked, parked) {
            (true, _) => false,
            // Only crashes park a message of such a consumer, and nobody has chosen to skip it.
            (_, true) => never_skips && !terms.parks,
            _ if self.holds.contains(number) => true,
            // A crash may be the fault of any message in its batch, so only an answer begins a hold. If a whole batch
            // fails, its first message holds the others, which can then come as one batch again.
            _ => {
                let head = |lane| self.holds.head(&lane);
                is_ordered
                    && terms.ending == Ending::Answer
                    && page
                        .lane(number)
                        .and_then(head)
                        .is_none_or(|head| number < head)
            }
        };
        if let Some(lane) = holds_lane.then(|| page.lane(number)).flatten() {
            let hold = Hold {
                number,
                id,
                lane,
                subscription: page.source.subscription(),
                failures,
                is_parked: parked,
            };
            self.holds.insert(cx, hold);
        } else if self.holds.remove(cx, number) {
            self.consumers.cursors.release();
        }
        if how == Disposition::Fail {
            // A failed handler may have done its work, so only the caller or the handler itself may repeat a request.
            let is_final = parked || (terms.ending == Ending::Answer && terms.delay_ms.is_none());
            let retry_in_ms = (!is_final).then_some(delay_ms);
            self.requests
                .note_failure(cx, id, retry_in_ms, terms.reason);
        }
        let waits_in = (delay_ms > 0).then(|| page.lane(number)).flatten();
        let totals = &mut self.pages.totals;
        totals.parked = totals.parked + u64::from(parked) - u64::from(was_parked);
        self.pages.totals_changed |= acked || parked != was_parked;
        if acked {
            totals.messages -= 1;
            totals.mails -= u64::from(mail);
            cx.counters.acked += 1;
        } else if parked && terms.parks {
            tracing::warn!(%id, reason = terms.reason, "a consumer has parked a message");
        } else if parked {
            tracing::warn!(%id, "a message is parked after repeated failures");
        } else if let Some(lane) = waits_in {
            let holds = !self.requests.contains(id);
            self.retries
                .insert(cx, number, lane, delay_ms.min(DELAY_MAX_MS), holds);
        } else {
            self.offer_again(cx, number)?;
        }
        Ok(true)
    }

    /// Whether the message was waiting for a retry.
    fn end_wait(&mut self, cx: &mut Context, number: u64) -> bool {
        let was_waiting = self.retries.remove(cx, number);
        if was_waiting {
            self.consumers.cursors.release();
        }
        was_waiting
    }

    fn offer_again(&mut self, cx: &mut Context, number: u64) -> Stored {
        let restored_to = self.pages.totals.restored_to;
        if let Some(page) = self.pages.load(cx, number)? {
            self.consumers.cursors.revisit(number, |filter| {
                select(page, filter, number..number + 1, restored_to).count() > 0
            });
        }
        Ok(())
    }

    /// Ends expired leases, and offers the retries that are due.
    pub(super) fn expire(&mut self, cx: &mut Context) -> Stored {
        for (id, number) in take(&mut self.trials.interrupted) {
            cx.rows.delete(Table::Trial.number(number));
            let reason = "the node went down while it was being processed";
            self.apply(
                cx,
                (id, number),
                Disposition::Fail,
                Terms::new(Ending::NodeCrash, Some(reason)),
            )?;
        }
        let now_ms = cx.now.steady_ms;
        let is_due = |at_ms: Option<u64>| at_ms.is_some_and(|at_ms| at_ms <= now_ms);
        if is_due(self.consumers.expiry_ms) {
            self.end_leases(cx, "its lease expired", |lease| is_due(lease.until_ms))?;
            self.consumers.expiry_ms = self.consumers.leases.expiry_ms();
        }
        for _ in 0..ROUND_RETRIES_MAX {
            let Some((_, number)) = self.retries.next().filter(|it| it.0 <= now_ms) else {
                break;
            };
            self.end_wait(cx, number);
            self.offer_again(cx, number)?;
        }
        Ok(())
    }

    pub(crate) fn close(&mut self, cx: &mut Context, consumer: ConsumerId) -> Stored {
        self.consumers.dismiss(cx, consumer);
        let reason = "its consumer ended without an answer";
        self.end_leases(cx, reason, |lease| lease.consumer == consumer)
    }

    /// Ends a consumer's leases, and counts nothing against their messages.
    pub(crate) fn release_consumer(&mut self, cx: &mut Context, consumer: ConsumerId) -> Stored {
        self.consumers.dismiss(cx, consumer);
        let is_held = |lease: &Lease| lease.consumer == consumer;
        for (id, lease) in Vec::from_iter(self.consumers.leases.matching(is_held)) {
            self.consumers.end(id);
            self.trials.end(cx, lease.number);
            if let Some(page) = self.pages.load(cx, lease.number)?
                && let Some(mark) = page.mark_mut(lease.number)
            {
                History::reset(cx, lease.number, mark);
            }
            self.offer_again(cx, lease.number)?;
        }
        Ok(())
    }

    /// Only each consumer's oldest message counts as failed: it may never have reached the others.
    fn end_leases(
        &mut self,
        cx: &mut Context,
        reason: &str,
        ended: impl Fn(&Lease) -> bool,
    ) -> Stored {
        let leases = self.consumers.leases.matching(ended);
        let ended: OrderedMap<_, _> = leases
            .map(|(id, lease)| (lease.number, (id, lease)))
            .collect();
        let mut counts = OrderedMap::<_, usize>::new();
        for (_, lease) in ended.values() {
            *counts.entry(lease.consumer).or_default() += 1;
        }
        for (number, (id, lease)) in ended {
            self.trials.set_silenced(number, true);
            if let Some(count) = counts.remove(&lease.consumer) {
                self.trials.note_silence(lease.selection);
                let ending = match lease.isolates && count > 1 {
                    true => Ending::SharedSilence,
                    false => Ending::Silence,
                };
                self.apply(
                    cx,
                    (id, number),
                    Disposition::Fail,
                    Terms::new(ending, Some(reason)),
                )?;
            } else {
                self.consumers.end(id);
                self.offer_again(cx, number)?;
            }
        }
        Ok(())
    }
}
