//! Finds the [ids](crate::id) of a bundle's messages.
//!
//! Invariant: no two messages in the queue have one id, whatever their sender claims.

use overlane_core::Did;
use overlane_core::ordered::OrderedMap;

use super::{Intake, Key};
use crate::MessageId;
use crate::id::{ConversationId, Origin, conversation_id, prefix_of};
use crate::label::Extension;
use crate::lineage::Lineage;
use crate::machine::Context;
use crate::queue::pages::Pages;
use crate::rows::{Stored, Table};
use crate::wire::{Bundle, Record};

/// Whether the queue may have a message of a conversation.
pub(super) fn has_queued(cx: &mut Context, id: ConversationId) -> Stored<bool> {
    Ok(cx.rows.first_key(Table::Index, prefix_of(&id))?.is_some())
}

/// The ids of the new messages in one bundle.
pub(super) struct Naming<'a> {
    conversation: ConversationId,
    lineage: Option<&'a Lineage>,
    /// The first part of the latest id, and the offset up to which it applies.
    latest: (ConversationId, u64),
    /// The first ids of repeated messages, by their new offsets.
    repeats: OrderedMap<u64, MessageId>,
    /// The offsets of the repeats that the queue has already.
    pub(super) duplicates: Vec<u64>,
}

impl Naming<'_> {
    /// The id of the message at an offset. Offsets must not decrease from call to call.
    pub(super) fn id_at(&mut self, offset: u64) -> MessageId {
        if let Some(id) = self.repeats.get(&offset) {
            return *id;
        }
        if let Some(lineage) = self.lineage.filter(|_| offset >= self.latest.1) {
            let term_end = lineage.term_at(offset).1;
            let named_from = lineage.named_from.filter(|from| *from > offset);
            let run = lineage.id_at(self.conversation, offset).conversation;
            self.latest = (run, term_end.min(named_from.unwrap_or(u64::MAX)));
        }
        MessageId::new(self.latest.0, offset)
    }

    pub(super) fn is_repeat(&self, offset: u64) -> bool {
        self.repeats.contains_key(&offset)
    }
}

impl Intake {
    pub(super) fn name<'a>(
        &self,
        cx: &mut Context,
        pages: &mut Pages,
        key: Key,
        (bundle, lineage): (&Bundle, Option<&'a Lineage>),
    ) -> Stored<Naming<'a>> {
        let conversation = conversation_id(key.0, cx.own, key.1);
        let mut naming = Naming {
            conversation,
            lineage,
            latest: (conversation, 0),
            repeats: OrderedMap::new(),
            duplicates: Vec::new(),
        };
        let next = self.next(key);
        // The conversation passes the offsets before the first record as soon as it takes that.
        let skipped_to = bundle
            .records
            .first()
            .map_or(next, |first| first.start().max(next));
        // Each id with the offset after its last part.
        let mut taken = OrderedMap::<MessageId, u64>::new();
        for record in bundle
            .records
            .iter()
            .filter(|record| record.part == 0 && record.offset >= next)
        {
            let Some(origin) = Extension::of(&record.namespace).repeats else {
                continue;
            };
            let id = origin.id(key.0, cx.own);
            let end = origin.offset.saturating_add(record.end() - record.offset);
            let passed_to = if origin.epoch == key.1 {
                skipped_to
            } else {
                self.passed_to(key.0, origin)
            };
            let before = taken
                .range(..MessageId::new(id.conversation, end))
                .next_back();
            let overlaps = before.is_some_and(|(other, other_end)| {
                other.conversation == id.conversation && *other_end > id.offset
            });
            if pages.find(cx, id)?.is_some() {
                naming.duplicates.push(record.offset);
            } else if end <= passed_to && !overlaps && is_vacant(cx, pages, id, end)? {
                taken.insert(id, end);
                naming.repeats.insert(record.offset, id);
            }
        }
        Ok(naming)
    }

    /// The offset below which a message's first conversation takes nothing any more.
    fn passed_to(&self, from: Did, origin: Origin) -> u64 {
        let incoming = self.conversations.get(&(from, origin.epoch));
        incoming.map_or(0, super::Incoming::complete_to)
    }
}

/// Whether no page and no incomplete message spans any of the offsets from an id up to `end`.
fn is_vacant(cx: &mut Context, pages: &mut Pages, id: MessageId, end: u64) -> Stored<bool> {
    let part = cx
        .rows
        .seek::<bytes::Bytes>(Table::Part, &id.conversation, id.offset)?;
    if part.is_some_and(|(offset, _)| offset < end) {
        return Ok(false);
    }
    let Some((_, last)) = cx.rows.seek(Table::Index, &id.conversation, id.offset)? else {
        return Ok(true);
    };
    let first = pages.load(cx, last)?.and_then(|page| page.entries.first());
    Ok(first.is_none_or(|(record, _)| record.offset >= end))
}

/// Complete messages in their order, divided into pages. The offsets of their records are those of their ids.
#[derive(Default)]
pub(super) struct Named {
    pub(super) pages: Vec<(ConversationId, Vec<Record>)>,
    has_repeat: bool,
}

impl Named {
    pub(super) fn push(&mut self, id: MessageId, mut record: Record, is_repeat: bool) {
        record.offset = id.offset;
        // Another page may have the ids between a repeat and its neighbour.
        let must_adjoin = std::mem::replace(&mut self.has_repeat, is_repeat) || is_repeat;
        match self.pages.last_mut() {
            Some((run, records))
                if *run == id.conversation
                    && (!must_adjoin || records.last().map(Record::end) == Some(id.offset)) =>
            {
                records.push(record);
            }
            _ => self.pages.push((id.conversation, vec![record])),
        }
    }
}
