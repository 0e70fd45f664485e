//! Takes the records of a bundle that come next, as far as budgets and applications allow.

use std::mem::take;

use overlane_core::Did;
use overlane_core::ordered::{Entry, OrderedMap};

use super::naming::{Named, Naming, has_queued};
use super::passed::is_too_large;
use super::{Incoming, without_body};
use crate::id::ConversationId;
use crate::label::Role;
use crate::machine::Context;
use crate::queue::apps::{Move, namespace};
use crate::queue::pages::{Pages, Room, is_large};
use crate::rows::{Stored, Table};
use crate::wire::Record;

/// What a bundle added to its conversation.
pub(super) struct Appended {
    /// The messages that are now complete.
    pub(super) messages: Named,
    /// Whether every record of the bundle is stored.
    pub(super) all: bool,
    /// The application that the next message waits for room in, and for how many bytes.
    pub(super) needed: Option<(u64, u64)>,
    pub(super) denied: Option<Denied>,
    /// The size of the next message, if it can never fit.
    pub(super) rejected_bytes: Option<u64>,
}

/// The next messages of a bundle, whose applications do not allow their sender.
pub(super) struct Denied {
    /// The offset of their last record.
    pub(super) last: u64,
    /// Whether other records follow, which the sender must transmit again.
    pub(super) more: bool,
}

/// A sender's share of a budget, as one of its conversations may use it.
pub(super) struct Share {
    room: Room,
    /// Whether another conversation of the sender may be what fills it.
    contested: bool,
}

impl Share {
    pub(super) fn new(room: Room, has_siblings: bool) -> Self {
        let contested = has_siblings && room.own > 0;
        Self { room, contested }
    }

    /// A conversation with no message in the queue may go on until its sender holds twice what it
    /// leaves free. So an application that only its sender has declared passes another's backlog.
    pub(super) fn take(
        &mut self,
        cx: &mut Context,
        id: ConversationId,
        bytes: u64,
    ) -> Stored<bool> {
        if self.room.take(bytes) {
            return Ok(true);
        }
        let Room { own, free } = &mut self.room;
        let fits = self.contested
            && (free.checked_sub(bytes)).is_some_and(|left| *own + bytes <= left.saturating_mul(2))
            && !has_queued(cx, id)?;
        if fits {
            (*own, *free) = (*own + bytes, *free - bytes);
        }
        Ok(fits)
    }
}

pub(super) fn take_records(
    cx: &mut Context,
    pages: &mut Pages,
    incoming: &mut Incoming,
    (records, mut naming): (Vec<Record>, Naming<'_>),
    has_siblings: bool,
    is_dropped: impl Fn(&Record) -> bool,
) -> Stored<Appended> {
    let (id, from, mut charged) = (incoming.id(cx), incoming.from, 0);
    let (mut messages, mut needed, mut missing) = (Named::default(), None, records.len());
    let (mut shares, mut denied, mut records) = (OrderedMap::new(), None, records.into_iter());
    let mut rejected_bytes = None;
    while let Some(record) = records.next() {
        if record.offset < incoming.next {
            cx.counters.duplicates += u64::from(record.part == 0);
            missing -= usize::from(record.offset >= incoming.skipped_to);
            continue;
        }
        // A reply goes to the call that waits for it, so it needs no room.
        let reply = matches!(record.role(), Role::Reply(..));
        let dropped = is_dropped(&record);
        if record.part == 0 || reply || dropped {
            if incoming.partial.is_some() {
                pages.charge(cx, incoming.from, take(&mut charged), 0)?;
                incoming.drop_partial(cx, pages)?;
                shares.clear();
            }
            if record.offset > incoming.next {
                (incoming.next, incoming.skipped_to) = (record.offset, record.offset);
            }
            if dropped {
                (incoming.next, incoming.skipped_to) = (record.end(), record.end());
                continue;
            }
            if reply {
                (incoming.next, missing) = (incoming.next + 1, missing - 1);
                continue;
            }
            if !cx.allows(from, namespace(&record)) {
                denied = Some(deny(cx, from, &record, records.as_slice()));
                break;
            }
            let (app, cost) = (cx.apps.number_of(namespace(&record)), record.message_cost());
            if is_too_large(cx, &record) || incoming.rejected == Some(record.offset) {
                incoming.rejected = Some(record.offset);
                rejected_bytes = Some(u64::from(record.total_bytes));
                break;
            }
            let share = match shares.entry(app) {
                Entry::Occupied(entry) => entry.into_mut(),
                Entry::Vacant(entry) => {
                    entry.insert(Share::new(pages.room_in(cx, from, app)?, has_siblings))
                }
            };
            if !share.take(cx, id, cost)? {
                needed = Some((app, cost));
                break;
            }
            charged += cost;
            incoming.partial = is_large(&record).then(|| without_body(&record));
            if incoming.partial.is_some() {
                incoming.partial_id = Some(naming.id_at(record.offset));
                pages.charge(cx, from, take(&mut charged), 0)?;
                pages.move_partial(cx, from, &record, Move::ToApp)?;
            }
        } else {
            let begun = incoming
                .partial
                .as_ref()
                .map(|it| (it.offset, it.total_bytes));
            if record.offset != incoming.next || begun != Some((record.start(), record.total_bytes))
            {
                cx.counters.invalid_frames += 1;
                break;
            }
            if cx.rows.room_with_promised() < record.body.len() as u64 {
                needed = Some((cx.apps.number_of(namespace(&record)), 0));
                break;
            }
        }
        incoming.next += 1;
        missing -= 1;
        if is_large(&record) {
            let first = incoming.partial_id(cx);
            cx.rows.put(
                Table::Part.at(&first.conversation, first.offset + u64::from(record.part)),
                &record.body,
            );
            if let Some(complete) = incoming.partial.take_if(|_| record.is_last()) {
                incoming.partial_id = None;
                let is_repeat =
                    first.offset != complete.offset || naming.is_repeat(complete.offset);
                messages.push(first, complete, is_repeat);
            }
        } else {
            let is_repeat = naming.is_repeat(record.offset);
            messages.push(naming.id_at(record.offset), record, is_repeat);
        }
    }
    pages.charge(cx, from, charged, 0)?;
    let all = messages.pages.iter().flat_map(|(_, records)| records);
    for complete in all.filter(|record| is_large(record)) {
        // Its page is charged for it from now on.
        pages.move_partial(cx, from, complete, Move::Back)?;
    }
    Ok(Appended {
        messages,
        all: missing == 0,
        needed,
        denied,
        rejected_bytes,
    })
}

fn deny(cx: &mut Context, from: Did, first: &Record, rest: &[Record]) -> Denied {
    let mut denied = Denied {
        last: first.offset,
        more: false,
    };
    for record in std::iter::once(first).chain(rest) {
        if cx.allows(from, namespace(record)) || matches!(record.role(), Role::Reply(..)) {
            denied.more = true;
            break;
        }
        denied.last = record.offset;
        if record.part == 0 {
            cx.apps.count_refusal(namespace(record));
        }
    }
    denied
}
