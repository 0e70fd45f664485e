//! Rows that hold several small envelopes of an outbox.
//!
//! Writing and deleting a row for each envelope would cost a busy follower more than its log does.
//!
//! Invariant: after each commit, a page holds exactly those of its envelopes that still wait.

use crate::id::envelope_id;
use overlane_core::wire::cbor::{from_slice, record, to_vec};

use crate::id::{EnvelopeId, LogId};
use crate::logs::{Closing, Logs};
use crate::output::LogsError;
use crate::rules::Rules;
use crate::store::LogStore;

pub(crate) const PAGE_ROWS: u8 = b'P';

/// The most bytes in a page. With its key, it fits 32 KiB of a database.
const PAGE_BYTES: usize = 32 * 1_024 - 128;

/// The most that a page adds to an envelope.
const ENTRY_BYTES: usize = 48;

const VERSION: u8 = 1;

record! {
    /// An envelope in an outbox.
    #[derive(Debug)]
    pub(crate) struct Waiting {
        pub(crate) written_ms: u64,
        pub(crate) id: EnvelopeId [via envelope_id],
        pub(crate) envelope: Vec<u8>,
    }
}

record! {
    /// Envelopes in the order in which they were written. Among the staged changes, an empty page stands for a stored one
    /// that has lost envelopes.
    #[derive(Debug, Default)]
    pub(crate) struct Page(pub(super) Vec<Waiting> [max PAGE_BYTES / ENTRY_BYTES]):
        [VERSION else "outbox page version"];
}

impl Page {
    fn has_room(&self, envelope: &[u8]) -> bool {
        let bytes: usize = self
            .0
            .iter()
            .map(|waiting| ENTRY_BYTES + waiting.envelope.len())
            .sum();
        bytes > 0 && bytes + ENTRY_BYTES + envelope.len() <= PAGE_BYTES
    }
}

impl<S: LogStore, R: Rules> Logs<S, R> {
    /// Adds an envelope to a page of the next commit, and returns the page's number.
    pub(super) fn add_to_page(&mut self, log: LogId, waiting: Waiting) -> Closing<u64, S> {
        let last = self.outbox(&log)?.last_page;
        let open = self.stage.pages.get(&(log, last));
        let number = match open.is_some_and(|page| page.has_room(&waiting.envelope)) {
            true => last,
            false => last.saturating_add(1),
        };
        self.stage.reserve(waiting.envelope.len());
        self.stage
            .pages
            .entry((log, number))
            .or_default()
            .0
            .push(waiting);
        Ok(number)
    }

    /// Turns the changed pages into rows. It must run before each commit.
    pub(crate) fn stage_pages(&mut self) -> Closing<(), S> {
        for ((log, number), mut page) in std::mem::take(&mut self.stage.pages) {
            let left = self
                .outbox(&log)?
                .page_sizes
                .get(&number)
                .copied()
                .unwrap_or_default();
            if left > 0 && page.0.is_empty() {
                page = self.stored_page(&log, number)?;
            }
            if page.0.len() > left {
                let outbox = self.outbox(&log)?;
                page.0.retain(|waiting| {
                    let slot = outbox.waiting.get(&waiting.id);
                    slot.is_some_and(|slot| {
                        (slot.page, slot.written_ms) == (Some(number), waiting.written_ms)
                    })
                });
            }
            let row = (!page.0.is_empty()).then(|| to_vec(&page));
            self.stage.row(page_key(&log, Some(number)), row);
        }
        Ok(())
    }

    pub(super) fn stored_page(&mut self, log: &LogId, number: u64) -> Closing<Page, S> {
        let found = self.stored_pages(log, Some(number))?.pop();
        Ok(found.map(|(_, page)| page).unwrap_or_default())
    }

    /// The durable pages of a log with their numbers, or `only` one of them.
    pub(super) fn stored_pages(
        &mut self,
        log: &LogId,
        only: Option<u64>,
    ) -> Closing<Vec<(u64, Page)>, S> {
        let rows = self
            .store
            .rows(&page_key(log, only))
            .map_err(LogsError::Store)?;
        let pages = rows.iter().map(|(key, row)| {
            Some((
                u64::from_be_bytes(*key.last_chunk()?),
                from_slice(row).ok()?,
            ))
        });
        pages
            .collect::<Option<_>>()
            .ok_or(LogsError::Corrupt { log: *log })
    }
}

fn page_key(log: &LogId, number: Option<u64>) -> Vec<u8> {
    let number = number.into_iter().flat_map(u64::to_be_bytes);
    [PAGE_ROWS].into_iter().chain(log.0).chain(number).collect()
}
