//! Evicts the bodies of [expired](super::expired) messages, oldest first, when pending messages or the disk need the room.
//!
//! Invariant: each evicted message that had the default time to live is counted, until its destination's messages are
//! discarded.

use overlane_core::ordered::OrderedMap;

use super::expired::{self, ExpiredPage};
use super::page::Page;
use crate::apps::UNDECLARED;
use crate::id::ConversationId;
use crate::machine::Context;
use crate::rows::{Rows, Stored, Table, position};

pub(crate) struct Evictions {
    /// For each conversation with expired pages, a stamp before which none was accepted. It is read at the first eviction.
    oldest: Option<OrderedMap<ConversationId, u64>>,
    /// The number of evicted messages of each conversation.
    pub(super) counts: OrderedMap<ConversationId, u64>,
}

impl Evictions {
    pub(crate) fn open(rows: &mut Rows) -> Stored<Self> {
        Ok(Self {
            oldest: None,
            counts: rows.all(Table::Evicted)?.into_iter().collect(),
        })
    }

    pub(super) fn note_kept(&mut self, id: ConversationId, page: &Page) {
        if let Some(oldest) = &mut self.oldest {
            let stamp = oldest.entry(id).or_insert(page.accepted);
            *stamp = page.accepted.min(*stamp);
        }
    }
}

/// Resets a conversation's count.
pub(super) fn forget(cx: &mut Context, id: ConversationId) {
    if cx.evictions.counts.remove(&id).is_some() {
        cx.rows.delete(Table::Evicted.key(&id));
    }
}

/// Evicts messages until the rest fits the budget and takes no more disk space than it leaves free.
pub(super) fn trim(cx: &mut Context) -> Stored {
    let used = cx.outbox_used(UNDECLARED);
    while cx.expired_bytes > cx.limits.outbox_bytes.saturating_sub(used)
        || (cx.expired_bytes > 0 && cx.expired_bytes > cx.rows.room())
    {
        evict_oldest(cx)?;
    }
    Ok(())
}

/// Evicts messages if that gives the disk room for an incoming one of this size.
pub(crate) fn make_room(cx: &mut Context, bytes: u64) -> Stored {
    let lacking_bytes = bytes.saturating_sub(cx.rows.room());
    let kept_bytes = cx.expired_bytes.checked_sub(lacking_bytes);
    while kept_bytes.is_some_and(|kept_bytes| cx.expired_bytes > kept_bytes) {
        evict_oldest(cx)?;
    }
    Ok(())
}

/// The conversations that have expired pages, each with the lowest stamp.
fn find_conversations(rows: &mut Rows) -> Stored<OrderedMap<ConversationId, u64>> {
    let keys = rows.keys(Table::Expired)?;
    Ok(keys
        .iter()
        .filter_map(|key| Some((position(key)?.0, 0)))
        .collect())
}

/// The oldest expired page. Within a conversation, that is the first.
fn oldest_page(cx: &mut Context) -> Stored<Option<(ConversationId, Page)>> {
    let oldest = match &mut cx.evictions.oldest {
        Some(oldest) => oldest,
        unread => unread.insert(find_conversations(&mut cx.rows)?),
    };
    while let Some((&id, &stamp)) = oldest.iter().min_by_key(|(_, stamp)| **stamp) {
        match cx.rows.seek::<ExpiredPage>(Table::Expired, &id, 0)? {
            Some((_, row)) if row.page.accepted <= stamp => return Ok(Some((id, row.page))),
            Some((_, row)) => oldest.insert(id, row.page.accepted),
            None => oldest.remove(&id),
        };
    }
    Ok(None)
}

/// Evicts the messages of the oldest page, with all their parts.
fn evict_oldest(cx: &mut Context) -> Stored {
    let Some((id, page)) = oldest_page(cx)? else {
        // Only a damaged total counts bytes without a page.
        expired::account(cx, 0, u64::MAX);
        return Ok(());
    };
    let end = page.records.last().map_or(u64::MAX, |last| last.end());
    expired::release(cx, id, 0..end)?;
    let messages = page
        .records
        .iter()
        .filter(|record| record.part == 0)
        .count() as u64;
    if page.is_kept() && messages > 0 {
        let count = cx.evictions.counts.entry(id).or_default();
        *count += messages;
        cx.rows.put(Table::Evicted.key(&id), &(id, *count));
    }
    Ok(())
}
