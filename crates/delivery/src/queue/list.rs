//! Reads the receive queue without leasing.

use bytes::Bytes;

use super::ReceiveQueue;
use super::consume::{cursor_of, select};
use super::holds::Holds;
use super::pages::{add_reason, is_large};
use super::retries::Retries;
use crate::machine::Context;
use crate::rows::{Stored, Table};
use crate::{BATCH_MAX, BATCH_MAX_BYTES, Filter, MessageId, PART_BYTES, QueuedMessage};

/// Adds the last reason, the time until the retry, and whether it is stuck.
fn add_history(
    cx: &mut Context,
    (retries, holds): (&Retries, &Holds),
    number: u64,
    message: &mut QueuedMessage,
) -> Stored {
    let due_ms = retries.due_ms(number);
    message.retry_in_ms = due_ms.map(|due_ms| due_ms.saturating_sub(cx.now.steady_ms));
    message.stuck = holds.is_stuck(cx, number);
    add_reason(cx, number, message)
}

impl ReceiveQueue {
    /// Lists the parked messages, or those that wait for a consumer or a retry.
    pub(crate) fn list(
        &mut self,
        cx: &mut Context,
        filter: &Filter,
        parked: bool,
        limit: usize,
        bodies: bool,
    ) -> Stored<Vec<QueuedMessage>> {
        self.pages.write(cx)?;
        let (restored_to, mails) = (self.pages.totals.restored_to, self.pages.totals.mails);
        let most = match bodies {
            true => BATCH_MAX_BYTES / PART_BYTES,
            false => BATCH_MAX,
        };
        let limit = limit
            .min(most)
            .min(if filter.mail { mails as usize } else { limit });
        let cursor = cursor_of(&mut self.consumers.cursors, filter, &self.pages.totals);
        let mut retries = self.retries.selected(filter).peekable();
        let (mut listed, mut from) = (Vec::new(), 0);
        while listed.len() < limit {
            if parked {
                from = cx
                    .rows
                    .seek::<bool>(Table::Parked, &[], from)?
                    .map_or(u64::MAX, |(last, _)| last);
            } else {
                while retries.next_if(|number| *number < from).is_some() {}
                let unsearched = cursor.first_queued(from);
                from = retries.peek().map_or(unsearched, |it| unsearched.min(*it));
                if listed.is_empty() {
                    cursor.advance(from, &|_| None);
                }
            }
            let Some(page) = self.pages.load(cx, from)? else {
                break;
            };
            for (number, entry) in select(page, filter, 0..u64::MAX, restored_to) {
                let body = bodies.then(|| entry.0.body.clone());
                let mut message = page.message(cx, entry, body.unwrap_or_default());
                if message.parked == parked && self.consumers.leases.get(message.id).is_none() {
                    add_history(cx, (&self.retries, &self.holds), number, &mut message)?;
                    listed.push(message);
                }
                if listed.len() == limit {
                    break;
                }
            }
            from = page.end();
        }
        Ok(listed)
    }

    /// An unacknowledged message in any state.
    pub(crate) fn inspect(
        &mut self,
        cx: &mut Context,
        id: MessageId,
        body: bool,
    ) -> Stored<Option<QueuedMessage>> {
        let Some(number) = self.pages.find(cx, id)? else {
            return Ok(None);
        };
        let Some(page) = self.pages.load(cx, number)? else {
            return Ok(None);
        };
        let Some(entry) = page.entry(number).filter(|(_, mark)| !mark.acked) else {
            return Ok(None);
        };
        let body = match body && !(cx.reads_parts && is_large(&entry.0)) {
            true => page.body(cx, &entry.0)?,
            false => Bytes::new(),
        };
        let mut message = page.message(cx, entry, body);
        add_history(cx, (&self.retries, &self.holds), number, &mut message)?;
        Ok(Some(message))
    }
}
