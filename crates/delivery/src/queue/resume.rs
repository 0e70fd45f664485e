//! Lets a consumer that has outlived its node take its leases back, so that a job which still runs
//! does not also start elsewhere.

use super::ReceiveQueue;
use super::leases::Lease;
use super::marks::Mark;
use super::suspects::Selection;
use crate::machine::Context;
use crate::rows::Stored;
use crate::{ConsumerId, LEASES_MAX, LeaseToken, MessageId};

/// Holds all resumed leases.
const RETURNED: ConsumerId = ConsumerId(u64::MAX);

/// How long interrupted messages wait for their consumers, once another consumer has come.
const GRACE_MS: u64 = 1_500;

/// They wait no longer than this after the queue has opened.
const GRACE_LATEST_MS: u64 = 15_000;

/// The time in which requests that can wait get no message whose lease a restart has ended.
#[derive(Default)]
pub(super) struct Grace {
    /// The number of the first message of this run.
    first_new: u64,
    until_ms: u64,
}

impl Grace {
    /// Until when a message waits, if it does.
    pub(super) fn withholds(&mut self, number: u64, mark: &Mark, now_ms: u64) -> Option<u64> {
        (now_ms < self.until_ms && number < self.first_new && is_unanswered(mark)).then(|| {
            self.until_ms = self.until_ms.min(now_ms + GRACE_MS);
            self.until_ms
        })
    }
}

fn is_unanswered(mark: &Mark) -> bool {
    mark.attempts > mark.failures && !mark.acked && !mark.parked
}

impl ReceiveQueue {
    pub(crate) fn begin_grace(&mut self, cx: &Context) {
        self.grace = Grace {
            first_new: self.pages.totals.next,
            until_ms: cx.after(GRACE_LATEST_MS),
        };
    }

    /// Like [`extend`](Self::extend), but first renews the leases that ended without an answer and
    /// have no successor.
    pub(crate) fn resume(
        &mut self,
        cx: &mut Context,
        tokens: Vec<LeaseToken>,
        lease_ms: u64,
    ) -> Stored<Vec<MessageId>> {
        self.reclaim_leases(cx, RETURNED, &tokens, Some(lease_ms))?;
        Ok(self.extend(cx, tokens, lease_ms))
    }

    /// Renews those leases for `consumer`. Returns the ids of the tokens that name no current lease even then.
    pub(crate) fn reclaim_leases(
        &mut self,
        cx: &mut Context,
        consumer: ConsumerId,
        tokens: &[LeaseToken],
        lease_ms: Option<u64>,
    ) -> Stored<Vec<MessageId>> {
        let mut missed = Vec::new();
        for token in tokens {
            if self.consumers.leases.len() < LEASES_MAX
                && self.consumers.leases.get(token.id).is_none()
                && let Some(number) = self.pages.find(cx, token.id)?
                && self.retries.due_ms(number).is_none()
                && let Some(page) = self.pages.load(cx, number)?
                && page
                    .mark_mut(number)
                    .is_some_and(|mark| is_unanswered(mark))
            {
                let lease = Lease {
                    number,
                    serial: token.serial,
                    consumer,
                    until_ms: lease_ms.map(|lease_ms| cx.after(lease_ms)),
                    at_most_once: false,
                    unordered: self
                        .requests
                        .filter_of(consumer)
                        .is_some_and(|filter| filter.unordered),
                    isolates: true,
                    selection: Selection::default(),
                    is_suspect: false,
                    since_ms: cx.now.steady_ms,
                };
                self.consumers.begin(token.id, lease);
            }
            if self.consumers.lease_of(*token).is_none() {
                missed.push(token.id);
            }
        }
        Ok(missed)
    }
}
