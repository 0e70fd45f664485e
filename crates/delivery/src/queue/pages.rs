//! The stored messages of the receive queue, numbered in order of arrival.
//!
//! The messages of one transaction share a page, which is written once and deleted when all of them
//! are acknowledged. Attempts and acknowledgements go in a small row of marks beside it. If some
//! messages stay, the room of the others is [reclaimed](super::reclaim). Small single transactions
//! [share pages](super::shared) too.

use std::sync::Arc;

use bytes::Bytes;
use overlane_core::Did;
use overlane_core::ordered::OrderedMap;
use overlane_core::wire::cbor::record;

use super::apps::Move;
use super::marks::{Mark, Run, from_runs, to_runs};
use super::receiptable::Receiptable;
use super::reclaim::expand;
use super::retries::Lane;
use super::shared::{Members, SharedPages, StoredPage, conversation_of};
use super::usage::{Ledger, Usage};
use crate::id::ConversationId;
use crate::machine::Context;
use crate::rows::{Stored, Table, corrupt};
use crate::wire::{Record, parts, split_label};
use crate::{Action, MessageId, QueuedMessage, Source};

/// Decoded pages in memory, at most.
const CACHED_MAX: usize = 128;

/// What a page costs beyond its messages and proofs.
const PAGE_OVERHEAD_BYTES: usize = 192;

/// What a transaction is charged for the proofs that it shares with its run: about what they add to a page of its own.
const RUN_SHARE_BYTES: usize = 576;

record! {
    #[derive(Default)]
    pub(super) struct Totals else "Totals" {
        /// The number of the next message.
        pub(super) next: u64,
        pub(super) messages: u64,
        pub(super) mails: u64,
        pub(super) parked: u64,
        /// Bytes that are charged to no application.
        pub(super) bytes: u64,
        /// Messages below this number came back from a backup.
        pub(super) restored_to: u64,
        /// The number of the next transaction that can get a receipt.
        pub(super) receiptable: u64,
    }
}

record! {
    pub(super) struct PageRow else "PageRow" {
        pub(super) conversation: ConversationId,
        pub(super) source: Source,
        /// One for each message. A large message has an empty body here and rows for its parts.
        pub(super) records: Vec<Record>,
    }
}

pub(super) struct Page {
    /// The number of its first message.
    pub(super) first: u64,
    pub(super) conversation: ConversationId,
    /// In a shared page, this and `conversation` are those of any one member.
    pub(super) source: Arc<Source>,
    /// Set for a shared page.
    pub(super) members: Option<Members>,
    pub(super) entries: Vec<(Record, Mark)>,
    /// Whether the marks must be written.
    pub(super) changed: bool,
    had_parked: bool,
}

impl Page {
    fn new(last: u64, row: StoredPage, marks: Vec<Run>) -> Stored<Self> {
        match row {
            StoredPage::Own(row) => {
                let entries = expand(row.records).into_iter().zip(from_runs(marks));
                Ok(Self::of_entries(
                    last,
                    row.conversation,
                    row.source,
                    entries.collect(),
                ))
            }
            StoredPage::Shared(row) => {
                Self::shared(last, row, marks).ok_or_else(|| corrupt("a shared page is empty"))
            }
        }
    }

    pub(super) fn of_entries(
        last: u64,
        conversation: ConversationId,
        source: Source,
        entries: Vec<(Record, Mark)>,
    ) -> Self {
        Self {
            first: (last + 1).saturating_sub(entries.len() as u64),
            conversation,
            source: Arc::new(source),
            members: None,
            changed: false,
            had_parked: entries.iter().any(|(_, mark)| mark.parked),
            entries,
        }
    }

    /// How an unacknowledged message of this page arrived.
    pub(super) fn source_of(&self, record: &Record) -> &Arc<Source> {
        let own = self
            .members
            .as_ref()
            .and_then(|members| members.source(record));
        own.unwrap_or(&self.source)
    }

    pub(super) fn end(&self) -> u64 {
        self.first + self.entries.len() as u64
    }

    pub(super) fn id(&self, record: &Record) -> MessageId {
        match self.members {
            Some(_) => MessageId::new(conversation_of(self.source_of(record)), 0),
            None => MessageId::new(self.conversation, record.offset),
        }
    }

    pub(super) fn entry(&self, number: u64) -> Option<&(Record, Mark)> {
        let index = usize::try_from(number.checked_sub(self.first)?).ok()?;
        self.entries.get(index)
    }

    pub(super) fn lane(&self, number: u64) -> Option<Lane> {
        let (record, _) = self.entry(number)?;
        let (namespace, _) = split_label(&record.namespace);
        // A slice would keep the whole page in memory.
        Some((
            self.source_of(record).from,
            Bytes::copy_from_slice(namespace),
        ))
    }

    pub(super) fn mark_mut(&mut self, number: u64) -> Option<&mut Mark> {
        self.changed = true;
        let index = usize::try_from(number.checked_sub(self.first)?).ok()?;
        self.entries.get_mut(index).map(|(_, mark)| mark)
    }

    pub(super) fn message(
        &self,
        cx: &Context,
        (record, mark): &(Record, Mark),
        body: Bytes,
    ) -> QueuedMessage {
        QueuedMessage {
            id: self.id(record),
            from: self.source_of(record).from,
            attempt: mark.attempts,
            lease: self.id(record).into(),
            failures: mark.failures,
            reason: None,
            retry_in_ms: None,
            parked: mark.parked,
            stuck: false,
            bytes: record.total_bytes.into(),
            body,
            source: Arc::clone(self.source_of(record)),
            timeout_ms: None,
            namespace: super::posts::shown_label(cx, self.source_of(record), record),
        }
    }

    pub(super) fn body(&self, cx: &mut Context, record: &Record) -> Stored<Bytes> {
        if !is_large(record) {
            return Ok(record.body.clone());
        }
        let mut body = Vec::with_capacity(record.total_bytes as usize);
        for offset in record.offset..record.end() {
            let part = cx
                .rows
                .get::<Bytes>(&Table::Part.at(&self.conversation, offset))?;
            body.extend_from_slice(&part.ok_or_else(|| corrupt("a part is missing"))?);
        }
        Ok(body.into())
    }
}

/// Adds the last reason that was given for a failure.
pub(super) fn add_reason(cx: &mut Context, number: u64, message: &mut QueuedMessage) -> Stored {
    if message.failures > 0 {
        let reason = cx.rows.get::<Bytes>(&Table::Reason.number(number))?;
        message.reason = reason.map(|it| String::from_utf8_lossy(&it).into_owned());
    }
    Ok(())
}

pub(super) fn is_large(record: &Record) -> bool {
    parts(record.total_bytes as usize) > 1
}

pub(super) fn delete_parts(
    cx: &mut Context,
    conversation: ConversationId,
    offsets: std::ops::Range<u64>,
) {
    offsets.for_each(|offset| cx.rows.delete(Table::Part.at(&conversation, offset)));
}

pub(super) fn overhead(source: &Source) -> u64 {
    let shared_bytes = source.run.as_ref().map_or(0, |_| RUN_SHARE_BYTES);
    (PAGE_OVERHEAD_BYTES + source.proofs.len() + shared_bytes) as u64
}

#[derive(Default)]
pub(super) struct Pages {
    pub(super) totals: Totals,
    pub(super) totals_changed: bool,
    /// By the number of their last message.
    pub(super) cache: OrderedMap<u64, Page>,
    /// Whether space was freed since senders that wait for it were looked at.
    pub(super) freed: bool,
    /// The pages below this number were examined for room to reclaim.
    examined_to: u64,
    pub(super) usage: Usage,
    pub(super) shared: SharedPages,
    pub(super) receiptable: Receiptable,
}

impl Pages {
    pub(super) fn open(cx: &mut Context, restored: bool) -> Stored<Self> {
        let mut totals: Totals = cx.rows.get(&Table::Totals.key(&[]))?.unwrap_or_default();
        if restored {
            totals.restored_to = totals.next;
            cx.rows.put(Table::Totals.key(&[]), &totals);
        }
        let mut pages = Self {
            totals,
            usage: Usage::open(cx)?,
            ..Self::default()
        };
        pages.open_shared(cx)?;
        Ok(pages)
    }

    /// What both the budget and the disk have left.
    pub(super) fn free(&self, cx: &mut Context) -> u64 {
        let free = cx.limits.queue_bytes.saturating_sub(self.totals.bytes);
        free.min(cx.rows.room())
    }

    /// How many more bytes a sender may store now. It may hold as much as it leaves free, and one
    /// that holds nothing may store one message of any size that fits.
    pub(super) fn room(&self, cx: &mut Context, from: Did) -> Stored<Room> {
        let own = self.usage.of(from);
        let free = self.free(cx);
        Ok(Room { own, free })
    }

    pub(super) fn charge(
        &mut self,
        cx: &mut Context,
        from: Did,
        added: u64,
        removed: u64,
    ) -> Stored {
        let key = Table::Usage.key(&from.0);
        match self.charge_in(cx, Ledger::Own, from, added, removed) {
            0 => cx.rows.delete(key),
            bytes => cx.rows.put(key, &bytes),
        }
        Ok(())
    }

    /// Returns the sender's new balance in that ledger, which the caller stores.
    pub(super) fn charge_in(
        &mut self,
        cx: &Context,
        ledger: Ledger,
        from: Did,
        added: u64,
        removed: u64,
    ) -> u64 {
        self.totals.bytes = (self.totals.bytes + added).saturating_sub(removed);
        self.totals_changed = true;
        self.freed |= removed > 0;
        self.usage.change(cx, ledger, from, added, removed)
    }

    /// Appends complete messages, whose own cost the caller has charged.
    pub(super) fn append(
        &mut self,
        cx: &mut Context,
        conversation: ConversationId,
        source: Source,
        records: Vec<Record>,
    ) -> Stored {
        if records.is_empty() {
            return Ok(());
        }
        self.store_gathered(cx)?;
        let source = source.standalone();
        match source.subscription() {
            Some(_) => self.totals_changed = true,
            None => self.charge(cx, source.from, overhead(&source), 0)?,
        }
        for record in &records {
            self.count_received(cx, &source, &record.namespace);
        }
        self.store(
            cx,
            StoredPage::Own(PageRow {
                conversation,
                source,
                records,
            }),
        )
    }

    /// Gives a new message the next number.
    pub(super) fn count_received(&mut self, cx: &mut Context, source: &Source, label: &[u8]) {
        self.totals.next += 1;
        self.totals.messages += 1;
        self.totals.mails += u64::from(source.mail.is_some());
        cx.counters.received += 1;
        cx.apps.count(Some(split_label(label).0), |counters| {
            counters.received += 1
        });
    }

    /// Stores the page of the latest messages.
    pub(super) fn store(&mut self, cx: &mut Context, mut row: StoredPage) -> Stored {
        let last = self.totals.next - 1;
        let key = Table::QueuePage.number(last);
        cx.rows.put(key.clone(), &row);
        // Each member may be a slice of a different, larger buffer, which the cache would keep allocated. Members that
        // are read back share one buffer of the page's size.
        if matches!(row, StoredPage::Shared(_)) && self.cache.len() < CACHED_MAX {
            row = cx.rows.get(&key)?.unwrap_or(row);
        }
        if let StoredPage::Own(row) = &row
            && let Some(newest) = row.records.last()
        {
            cx.rows
                .put(Table::Index.at(&row.conversation, newest.offset), &last);
        }
        let page = Page::new(last, row, Vec::new())?;
        let shares = page.shares(&cx.apps);
        if self.cache.len() < CACHED_MAX {
            self.cache.insert(last, page);
        }
        self.move_shares(cx, shares, Move::ToApp)
    }

    /// The page with message `number`, or else the next page.
    pub(super) fn load(&mut self, cx: &mut Context, number: u64) -> Stored<Option<&mut Page>> {
        if number >= self.totals.next {
            return Ok(None);
        }
        if number >= self.totals.next - self.shared.gathered() {
            self.store_gathered(cx)?;
        }
        let cached = self
            .cache
            .range(number..)
            .next()
            .filter(|(_, page)| page.first <= number);
        if let Some((&last, _)) = cached {
            return Ok(self.cache.get_mut(&last));
        }
        self.store_gathered(cx)?;
        if self.cache.len() >= CACHED_MAX {
            self.write(cx)?;
            self.cache.clear();
        }
        let Some((last, row)) = cx.rows.seek(Table::QueuePage, &[], number)? else {
            return Ok(None);
        };
        let marks = cx.rows.get(&Table::Marks.number(last))?.unwrap_or_default();
        let page = Page::new(last, row, marks)?;
        Ok(Some(self.cache.entry(last).or_insert(page)))
    }

    /// The number of a message whose page is still stored.
    pub(super) fn find(&mut self, cx: &mut Context, id: MessageId) -> Stored<Option<u64>> {
        if let Some(number) = self.shared.find(id) {
            return Ok(Some(number));
        }
        let Some((_, last)) = cx.rows.seek(Table::Index, &id.conversation, id.offset)? else {
            return Ok(None);
        };
        Ok(self.load(cx, last)?.and_then(|page| {
            let index = page
                .entries
                .binary_search_by_key(&id, |(record, _)| page.id(record));
            Some(page.first + index.ok()? as u64)
        }))
    }

    /// The next page that has marks and was not examined yet.
    pub(super) fn next_marked(&mut self, cx: &mut Context) -> Stored<Option<u64>> {
        let marks = cx
            .rows
            .seek::<Vec<Run>>(Table::Marks, &[], self.examined_to)?;
        let last = marks.map(|(last, _)| last);
        self.examined_to = last.map_or(u64::MAX, |last| last.saturating_add(1));
        Ok(last)
    }

    /// Writes changed marks, and deletes the pages that are fully acknowledged.
    pub(super) fn write(&mut self, cx: &mut Context) -> Stored {
        self.store_gathered(cx)?;
        self.receiptable
            .write(&mut cx.rows, self.totals.receiptable)?;
        let (mut done, mut sparse) = (Vec::new(), Vec::new());
        for (&last, page) in self.cache.iter_mut().filter(|(_, page)| page.changed) {
            page.changed = false;
            let marks = page.entries.iter().map(|(_, mark)| mark);
            let parked = marks.clone().any(|mark| mark.parked);
            match (std::mem::replace(&mut page.had_parked, parked), parked) {
                (false, true) => cx.rows.put(Table::Parked.number(last), &true),
                (true, false) => cx.rows.delete(Table::Parked.number(last)),
                _ => {}
            }
            let is_done = marks.clone().all(|mark| mark.acked);
            if !is_done {
                cx.rows.put(Table::Marks.number(last), &to_runs(marks));
            }
            if is_done || page.members.is_some() {
                done.push(last);
            } else if page.is_worth_reclaiming(cx) {
                sparse.push(last);
            }
        }
        for last in sparse {
            self.reclaim(cx, last)?;
        }
        for last in done {
            self.release(cx, last)?;
        }
        cx.apps.write_totals(&mut cx.rows);
        cx.subscriptions.write_totals(&mut cx.rows);
        if std::mem::take(&mut self.totals_changed) {
            cx.rows.put(Table::Totals.key(&[]), &self.totals);
        }
        Ok(())
    }

    /// Deletes a page that is fully acknowledged, or frees what is acknowledged in a shared one.
    fn release(&mut self, cx: &mut Context, last: u64) -> Stored {
        let Some(page) = self.cache.remove(&last) else {
            return Ok(());
        };
        if page.members.is_some() {
            self.release_members(cx, last, page);
            return Ok(());
        }
        let shares = page.shares(&cx.apps);
        self.move_shares(cx, shares, Move::Back)?;
        let records = page.entries.iter().map(|(record, _)| record);
        for record in records.clone().filter(|record| is_large(record)) {
            delete_parts(cx, page.conversation, record.offset..record.end());
        }
        if let Some((record, _)) = page.entries.last() {
            cx.rows
                .delete(Table::Index.at(&page.conversation, record.offset));
        }
        cx.rows.delete(Table::QueuePage.number(last));
        cx.rows.delete(Table::Marks.number(last));
        let cost = overhead(&page.source) + records.map(Record::queued_cost).sum::<u64>();
        if let Some(key) = page.source.subscription() {
            cx.subscriptions.count(key, |totals| {
                totals.bytes = totals.bytes.saturating_sub(cost)
            });
            return Ok(());
        }
        cx.act(Action::Consumed(
            page.source.carrier,
            page.entries.len() as u64,
        ));
        self.charge(cx, page.source.from, 0, cost)
    }
}

/// A sender's share of the budget.
pub(super) struct Room {
    pub(super) own: u64,
    pub(super) free: u64,
}

impl Room {
    /// Takes `bytes` if they fit.
    pub(super) fn take(&mut self, bytes: u64) -> bool {
        let fits = self.own + bytes <= self.free;
        if fits {
            self.own += bytes;
            self.free -= bytes;
        }
        fits
    }
}
