//! Frees the room of acknowledged messages whose page has others that stay.
//!
//! The page is written again with *tombstones* in their place, so every message keeps its number. A
//! tombstone costs nothing, and a run of them is stored as one record whose `part` is their count.

use bytes::Bytes;

use super::apps::{Move, namespace};
use super::pages::{Page, PageRow, Pages, delete_parts, is_large};
use crate::machine::Context;
use crate::rows::{Stored, Table};
use crate::wire::Record;
use crate::{BUNDLE_BYTES, Source};

/// The namespace of a tombstone. It is not UTF-8, so no message has it.
const TOMBSTONE: &[u8] = &[0xfd];

/// A rewrite must free one part in this many of what it writes.
const REWRITE_FACTOR: u64 = 16;

/// Pages from before the start that are examined in one round.
const ROUND_PAGES_MAX: usize = 64;

impl Record {
    pub(super) fn tombstone(offset: u64) -> Self {
        Self {
            offset,
            part: 0,
            total_bytes: 0,
            namespace: Bytes::from_static(TOMBSTONE),
            body: Bytes::new(),
        }
    }

    pub(super) fn is_tombstone(&self) -> bool {
        self.namespace == TOMBSTONE
    }

    /// What a record of a page counts against a budget.
    pub(super) fn queued_cost(&self) -> u64 {
        if self.is_tombstone() {
            0
        } else {
            self.message_cost()
        }
    }
}

/// The stored records of a page, as one for each message.
pub(super) fn expand(stored: Vec<Record>) -> Vec<Record> {
    if !stored.iter().any(Record::is_tombstone) {
        return stored;
    }
    let runs = stored.into_iter().flat_map(|mut record| {
        let count = std::mem::take(&mut record.part).max(1);
        std::iter::repeat_n(record, count as usize)
    });
    // A page comes from one bundle, so only a damaged row counts more.
    runs.take(BUNDLE_BYTES).collect()
}

impl Page {
    /// Whether to write it again. That is wasted on a page that a consumer is about to finish.
    pub(super) fn is_worth_reclaiming(&self, cx: &mut Context) -> bool {
        let (mut freed, mut kept, mut next_in_line, mut consumed) = (0, 0, 0, None);
        for (record, mark) in &self.entries {
            if !mark.acked {
                kept += record.cost() as u64;
                let follows = |last: &Record| {
                    last.namespace == record.namespace || namespace(last) == namespace(record)
                };
                if mark.failures == 0 && !mark.parked && consumed.is_some_and(follows) {
                    next_in_line += record.cost() as u64;
                }
            } else if !record.is_tombstone() {
                (freed, next_in_line, consumed) = (freed + record.message_cost(), 0, Some(record));
            }
        }
        freed * REWRITE_FACTOR >= kept
            && next_in_line * REWRITE_FACTOR <= freed
            && (kept * REWRITE_FACTOR <= freed || kept <= cx.rows.room())
    }
}

impl Pages {
    /// Replaces the acknowledged messages of the cached page that ends with message `last`.
    pub(super) fn reclaim(&mut self, cx: &mut Context, last: u64) -> Stored {
        let Some(page) = self.load(cx, last)? else {
            return Ok(());
        };
        let (before, mut freed, mut records) = (page.shares(&cx.apps), 0, Vec::<Record>::new());
        for (record, mark) in &mut page.entries {
            let mut part = 0;
            if mark.acked {
                freed += record.queued_cost();
                if is_large(record) {
                    delete_parts(cx, page.conversation, record.offset..record.end());
                }
                *record = Record::tombstone(record.offset);
                part = 1 + records
                    .pop_if(|run| run.is_tombstone())
                    .map_or(0, |run| run.part);
            }
            records.push(Record {
                part,
                ..record.clone()
            });
        }
        let row = PageRow {
            conversation: page.conversation,
            source: Source::clone(&page.source),
            records,
        };
        cx.rows.put(Table::QueuePage.number(last), &row);
        let after = page.shares(&cx.apps);
        self.move_shares(cx, before, Move::Back)?;
        self.move_shares(cx, after, Move::ToApp)?;
        self.charge(cx, row.source.from, 0, freed)
    }

    /// Examines some of the pages that an earlier release or a full disk may have left unreclaimed.
    /// Each is read once in a process.
    pub(super) fn reclaim_older(&mut self, cx: &mut Context) -> Stored {
        for _ in 0..ROUND_PAGES_MAX {
            let Some(last) = self.next_marked(cx)? else {
                break;
            };
            if let Some(page) = self.load(cx, last)? {
                page.changed |= page.is_worth_reclaiming(cx);
            }
        }
        Ok(())
    }
}
