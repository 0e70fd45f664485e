//! Remembers which cancelled or expired messages their destination has confirmed afterwards. Their states are final.

use overlane_core::wire::cbor::record;
use std::ops::Range;

use super::page::Page;
use crate::id::ConversationId;
use crate::machine::Context;
use crate::rows::{Stored, Table};

record! {
    /// A message that ended after it may have left. Those of one page share a row, whose key is their last offset.
    struct Unconfirmed else "Unconfirmed" {
        first: u64,
        /// The offset of its last record.
        last: u64,
        has_arrived: bool,
    }
}

/// Notes the messages whose last record is in a page that has ended unconfirmed, until a stamp.
pub(super) fn expect(cx: &mut Context, id: ConversationId, page: &Page, until: u64) {
    let lasts = (page.records.iter()).filter(|record| record.is_last() && !record.is_call());
    let messages = Vec::from_iter(lasts.map(|record| Unconfirmed {
        first: record.start(),
        last: record.offset,
        has_arrived: false,
    }));
    if let Some(last) = messages.last() {
        let key = Table::Late.at(&id, last.last);
        cx.rows.put_until(key, &messages, until);
    }
}

/// The destination has stored these offsets.
pub(super) fn confirm(cx: &mut Context, id: ConversationId, stored: &Range<u64>) -> Stored {
    let mut from = stored.start;
    while from < stored.end
        && let Some((last, mut messages)) =
            (cx.rows).seek::<Vec<Unconfirmed>>(Table::Late, &id, from)?
    {
        let mut has_changed = false;
        for message in messages
            .iter_mut()
            .filter(|message| stored.contains(&message.last))
        {
            has_changed |= !std::mem::replace(&mut message.has_arrived, true);
        }
        if has_changed {
            cx.rows.put(Table::Late.at(&id, last), &messages);
        }
        from = last + 1;
    }
    Ok(())
}

pub(super) fn has_arrived(cx: &mut Context, id: ConversationId, offset: u64) -> Stored<bool> {
    let row = cx.rows.seek::<Vec<Unconfirmed>>(Table::Late, &id, offset)?;
    let mut messages = row.into_iter().flat_map(|(_, messages)| messages);
    Ok(messages.any(|message| message.first == offset && message.has_arrived))
}
