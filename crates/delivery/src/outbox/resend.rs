//! Sends expired messages again when their destination returns, if the limits ask for that.
//!
//! Invariant: only messages that never left the node are sent, so none arrives twice.

use overlane_core::Did;
use overlane_core::ordered::OrderedMap;

use super::Outbox;
use super::expired::{self, ExpiredPage};
use crate::machine::Context;
use crate::rows::{Stored, Table};
use crate::{DeliveryError, SendState};

/// The delay before a full outbox is tried again.
const FULL_RETRY_MS: u64 = 1_000;

/// A destination's expired pages that one round reads, at most.
const ROUND_PAGES_MAX: usize = 32;

/// How far the search for one destination's expired messages has come.
#[derive(Default, Clone, Copy)]
struct Progress {
    /// An index into its conversations.
    conversation: usize,
    from: u64,
    not_before_ms: u64,
}

/// The destinations that may have expired messages.
#[derive(Default)]
pub(super) struct Resends(OrderedMap<Did, Progress>);

impl Resends {
    pub(super) fn note(&mut self, cx: &Context, to: Did) {
        if cx.limits.resends_expired {
            self.0.insert(to, Progress::default());
        }
    }
}

/// Whether an expired page outlasts its timer, because it is still to be sent.
pub(super) fn is_awaited(cx: &Context, row: &ExpiredPage) -> bool {
    cx.limits.resends_expired && row.state == SendState::Expired
}

impl Outbox {
    /// The online destination whose turn comes first.
    fn next_resend(&self, cx: &Context) -> Option<(Did, Progress)> {
        let is_online =
            |to: &Did| cx.linked.contains(to) || self.answered.get(to) > Some(&cx.now.steady_ms);
        let online = self
            .resends
            .0
            .iter()
            .filter(|(to, _)| is_online(to) && !self.is_cancelling(**to));
        online
            .map(|(to, progress)| (*to, *progress))
            .min_by_key(|(_, progress)| progress.not_before_ms)
    }

    pub(super) fn resend_due_ms(&self, cx: &Context) -> Option<u64> {
        self.next_resend(cx)
            .map(|(_, progress)| progress.not_before_ms.max(cx.now.steady_ms))
    }

    pub(super) fn resend_expired(&mut self, cx: &mut Context) -> Stored {
        let next = self.next_resend(cx);
        let Some((to, mut progress)) =
            next.filter(|(_, progress)| progress.not_before_ms <= cx.now.steady_ms)
        else {
            return Ok(());
        };
        for _ in 0..ROUND_PAGES_MAX {
            let Some(id) = self
                .to(to)
                .nth(progress.conversation)
                .map(|conversation| conversation.id)
            else {
                self.resends.0.remove(&to);
                return Ok(());
            };
            let Some((last, mut row)) =
                cx.rows
                    .seek::<ExpiredPage>(Table::Expired, &id, progress.from)?
            else {
                (progress.conversation, progress.from) = (progress.conversation + 1, 0);
                continue;
            };
            if row.state == SendState::Expired {
                // With a very short time to live of its own, a message would circle while its destination is full.
                row.page.expires = row
                    .page
                    .expires
                    .max(row.page.accepted.saturating_add(cx.limits.ttl_ms));
                match self.resend(cx, id, &row, 0..u64::MAX) {
                    // Anything that is left belongs to a partly evicted message.
                    Ok(_) => expired::evict(cx, &Table::Expired.at(&id, last))?,
                    Err(DeliveryError::StoreFailed(error)) => return Err(error),
                    Err(_) => {
                        progress.not_before_ms = cx.after(FULL_RETRY_MS);
                        break;
                    }
                }
            }
            progress.from = last + 1;
        }
        self.resends.0.insert(to, progress);
        Ok(())
    }
}
