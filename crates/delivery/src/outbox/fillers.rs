//! Remembers the *fillers* of a conversation: the offsets of later parts, requests and replies, at which no message begins.
//!
//! Invariant: every ended filler from [`Conversation::tracked_from`] on has its bit, so a loss names only messages.

use std::ops::Range;

use bytes::Bytes;
use overlane_core::ordered::OrderedMap;

use super::Outbox;
use super::conversation::Conversation;
use crate::TTL_MAX_MS;
use crate::id::ConversationId;
use crate::machine::Context;
use crate::rows::{Rows, Stored, Table};
use crate::wire::Record;

/// The most delivered offsets whose loss is reported. The states of earlier lost ones are forgotten.
pub(super) const LOST_MAX: u64 = 1 << 20;

/// The offsets that one row has bits for.
const BLOCK_OFFSETS: u64 = 1_024;

/// The index of an offset's byte in its block, and its bit there.
fn locate(offset: u64) -> (usize, u8) {
    ((offset % BLOCK_OFFSETS / 8) as usize, 1 << (offset % 8))
}

/// Sets the bits of these offsets, and returns whether that has added a row.
pub(super) fn add(
    rows: &mut Rows,
    id: ConversationId,
    offsets: impl Iterator<Item = u64>,
) -> Stored<bool> {
    let mut blocks = OrderedMap::<u64, Vec<u64>>::new();
    for offset in offsets {
        blocks
            .entry(offset / BLOCK_OFFSETS)
            .or_default()
            .push(offset);
    }
    let mut has_grown = false;
    for (block, offsets) in blocks {
        let key = Table::Fillers.at(&id, block);
        let mut bits = rows.get::<Bytes>(&key)?.unwrap_or_default().to_vec();
        has_grown |= bits.is_empty();
        for (index, bit) in offsets.into_iter().map(locate) {
            bits.resize(bits.len().max(index + 1), 0);
            if let Some(byte) = bits.get_mut(index) {
                *byte |= bit;
            }
        }
        rows.put(key, &Bytes::from(bits));
    }
    Ok(has_grown)
}

/// The offsets in a range that are no fillers.
pub(super) fn messages_in(
    rows: &mut Rows,
    id: ConversationId,
    offsets: Range<u64>,
) -> Stored<Vec<u64>> {
    let mut messages = Vec::new();
    let mut bits = Bytes::new();
    for offset in offsets.clone() {
        if offset == offsets.start || offset.is_multiple_of(BLOCK_OFFSETS) {
            let key = Table::Fillers.at(&id, offset / BLOCK_OFFSETS);
            bits = rows.get(&key)?.unwrap_or_default();
        }
        let (index, bit) = locate(offset);
        if bits.get(index).is_none_or(|byte| byte & bit == 0) {
            messages.push(offset);
        }
    }
    Ok(messages)
}

/// Deletes the rows that have only offsets below `end`.
fn delete_below(rows: &mut Rows, id: ConversationId, end: u64) -> Stored {
    let mut from = 0;
    while let Some((block, _)) = rows.seek::<Bytes>(Table::Fillers, &id, from)?
        && block < end / BLOCK_OFFSETS
    {
        rows.delete(Table::Fillers.at(&id, block));
        from = block + 1;
    }
    Ok(())
}

impl Conversation {
    /// The lowest offset whose loss is reported.
    pub(super) fn tracked_from(&self) -> u64 {
        let progress = self.progress();
        progress
            .known_from
            .max(progress.acked.saturating_sub(LOST_MAX))
    }

    /// Notes the fillers among records that have ended, in whichever state.
    pub(super) fn note_fillers(&mut self, cx: &mut Context, records: &[Record]) -> Stored {
        let is_filler = |record: &&Record| record.part > 0 || record.is_call();
        let mut fillers = records.iter().filter(is_filler).peekable();
        if fillers.peek().is_none() {
            return Ok(());
        }
        if !std::mem::replace(&mut self.losses.has_fillers, true)
            && cx.rows.first_key(Table::Fillers, &self.id)?.is_none()
        {
            // One timer stands for all rows of the conversation.
            let timer = Table::Fillers.key(&self.id);
            cx.rows
                .expire_at(cx.clock.after(TTL_MAX_MS), vec![timer.into()]);
        }
        if add(&mut cx.rows, self.id, fillers.map(|record| record.offset))? {
            delete_below(&mut cx.rows, self.id, self.tracked_from())?;
        }
        Ok(())
    }
}

impl Outbox {
    /// The timer of a conversation's fillers has fired. Deletes them if it has long been idle, and returns whether it has.
    pub(super) fn expire_fillers(&mut self, cx: &mut Context, id: ConversationId) -> Stored<bool> {
        if let Some(conversation) = self.touch(id) {
            let progress = conversation.progress();
            if progress.messages > 0 || cx.clock.since_ms(progress.since) <= TTL_MAX_MS {
                return Ok(false);
            }
            conversation.progress_mut().known_from = conversation.progress().low;
            conversation.losses.has_fillers = false;
        }
        delete_below(&mut cx.rows, id, u64::MAX)?;
        Ok(true)
    }
}
