//! Cancels, retries, discards or moves everything for one destination, a few pages in each commit.

use std::collections::VecDeque;

use overlane_core::Did;

use super::expired::{self, ExpiredPage, unretried};
use super::{Outbox, eviction};
use crate::id::ConversationId;
use crate::machine::Context;
use crate::rows::{Stored, Table};
use crate::{DeliveryError, RequestId, Response, SendState, Tally};

/// Pages in one round, at most.
const ROUND_PAGES_MAX: usize = 32;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    Cancel,
    /// With `true`, also messages that may have arrived.
    Retry(bool),
    Discard,
    Move {
        to: Did,
        unconfirmed: bool,
    },
}

/// A request in progress.
pub(super) struct Bulk {
    request: RequestId,
    pub(super) to: Did,
    operation: Operation,
    /// The conversations that are left, each with the end of the messages that the request covers.
    left: VecDeque<(ConversationId, u64)>,
    pub(super) from: u64,
    pub(super) tally: Tally,
    /// The size of the messages that this round has moved.
    pub(super) round_bytes: u64,
    /// Whether it waits for the mail store.
    pub(super) waits: bool,
}

impl Outbox {
    /// With `app`, the request covers only that application's messages.
    pub(crate) fn begin_bulk(
        &mut self,
        request: RequestId,
        to: Did,
        app: Option<&[u8]>,
        operation: Operation,
    ) {
        let covered = self.to(to).filter(|it| app.is_none() || it.is_for(app));
        let left = covered.map(|it| (it.id, it.progress().next)).collect();
        self.bulk.push_back(Bulk {
            request,
            to,
            operation,
            left,
            from: 0,
            tally: Tally::default(),
            round_bytes: 0,
            waits: false,
        });
    }

    /// Whether the pending messages to a destination are being cancelled or moved.
    pub(super) fn is_cancelling(&self, to: Did) -> bool {
        let mut all = self.bulk.iter();
        all.any(|bulk| {
            bulk.to == to && matches!(bulk.operation, Operation::Cancel | Operation::Move { .. })
        })
    }

    pub(super) fn advance_bulk(&mut self, cx: &mut Context) -> Stored {
        let Some(mut bulk) = self.bulk.pop_front() else {
            return Ok(());
        };
        (bulk.waits, bulk.round_bytes) = (false, 0);
        self.touched.insert(bulk.to);
        for _ in 0..ROUND_PAGES_MAX {
            let Some(&(id, end)) = bulk.left.front() else {
                cx.respond(bulk.request, Response::Tally(bulk.tally));
                return Ok(());
            };
            let stepped = match bulk.operation {
                Operation::Move { .. } if bulk.round_bytes >= crate::BATCH_MAX_BYTES as u64 => {
                    break;
                }
                Operation::Move { to, unconfirmed } => {
                    self.move_page(cx, &mut bulk, (id, end), to, unconfirmed)
                }
                Operation::Cancel => self.cancel_page(cx, &mut bulk, id, end),
                Operation::Discard => discard_page(cx, &mut bulk, id, end),
                Operation::Retry(all) => self.retry_page(cx, &mut bulk, (id, end), all),
            };
            match stepped {
                Ok(_) if bulk.waits => break,
                Ok(Some(next)) => bulk.from = next,
                Ok(None) => (_, bulk.from) = (bulk.left.pop_front(), 0),
                Err(DeliveryError::StoreFailed(error)) => return Err(error),
                Err(error) => {
                    cx.refuse(bulk.request, error);
                    return Ok(());
                }
            }
        }
        self.bulk.push_front(bulk);
        Ok(())
    }

    /// Returns the offset to continue at, or `None` at the end of the conversation.
    fn cancel_page(
        &mut self,
        cx: &mut Context,
        bulk: &mut Bulk,
        id: ConversationId,
        end: u64,
    ) -> Result<Option<u64>, DeliveryError> {
        let Some(conversation) = self.conversations.get_mut(&id) else {
            return Ok(None);
        };
        let page = conversation.page(cx, bulk.from)?;
        let Some((last, page)) = page.filter(|_| bulk.from < end) else {
            return Ok(None);
        };
        bulk.waits = !conversation.recall(&(0..end));
        if bulk.waits {
            return Ok(Some(bulk.from));
        }
        let next = end.min(last + 1);
        let unsent = conversation.unsent(&(0..next));
        for first in page
            .records
            .iter()
            .filter(|it| it.part == 0 && it.offset < next)
        {
            bulk.tally.messages += 1;
            let stayed = unsent
                .iter()
                .any(|&(from, to)| (from..to).contains(&first.offset));
            bulk.tally.unconfirmed += u64::from(!stayed);
        }
        let (unsent, sent) = (SendState::Cancelled, SendState::CancelledUnconfirmed);
        conversation.give_up(cx, 0..next, unsent, sent)?;
        Ok(Some(next))
    }

    /// Like [`cancel_page`](Self::cancel_page).
    fn retry_page(
        &mut self,
        cx: &mut Context,
        bulk: &mut Bulk,
        (id, end): (ConversationId, u64),
        all: bool,
    ) -> Result<Option<u64>, DeliveryError> {
        let row = cx
            .rows
            .seek::<ExpiredPage>(Table::Expired, &id, bulk.from)?;
        let Some((last, row)) = row.filter(|_| bulk.from < end) else {
            return Ok(None);
        };
        let certain = row.state == SendState::Expired;
        let count = match certain || all {
            true => self.resend(cx, id, &row, 0..end)?.len() as u64,
            false => unretried(cx, id, &row)?.len() as u64,
        };
        bulk.tally.messages += if certain || all { count } else { 0 };
        bulk.tally.unconfirmed += if certain { 0 } else { count };
        Ok(Some(last + 1))
    }
}

/// Like [`cancel_page`](Outbox::cancel_page).
fn discard_page(
    cx: &mut Context,
    bulk: &mut Bulk,
    id: ConversationId,
    end: u64,
) -> Result<Option<u64>, DeliveryError> {
    let row = cx
        .rows
        .seek::<ExpiredPage>(Table::Expired, &id, bulk.from)?;
    let Some((last, row)) = row.filter(|_| bulk.from < end) else {
        eviction::forget(cx, id);
        cx.peers.losses.remove(&bulk.to);
        return Ok(None);
    };
    bulk.tally.messages += unretried(cx, id, &row)?.len() as u64;
    expired::evict(cx, &Table::Expired.at(&id, last))?;
    Ok(Some(last + 1))
}
