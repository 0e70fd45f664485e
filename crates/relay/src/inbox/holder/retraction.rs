//! Retractions: a sender's request to delete its own copies.
//!
//! Invariants:
//!
//! - Only a mail's origin can retract it.
//! - A retracted copy does not come back from another server before it would have expired.
//! - A replaced copy is deleted only in the transaction that stores its replacement.

use overlane_core::mail::REMOVAL_DIGESTS_MAX;
use overlane_core::ordered::OrderedSet;
use overlane_core::{Did, TransactionDigest};

use super::{Inboxes, Result};
use crate::inbox::{CopyFrame, OutcomeKind};
use overlane_logs::{
    Entry, EnvelopeId, LogId, LogStore, LogsError, Refusal, Rules, Transmit, mail_id,
};

/// The key prefix of the tombstones, with their version. The digest follows, and the value is the copy's expiry.
const TOMBSTONE_ROWS: [u8; 2] = [0x89, 1];

/// The most tombstones. A copy without one can come back from a server that has missed its retraction.
const TOMBSTONES_MAX: usize = 65_536;

fn row(digest: TransactionDigest) -> Vec<u8> {
    [&TOMBSTONE_ROWS[..], &digest.0].concat()
}

#[doc(hidden)]
impl<S: LogStore> Inboxes<S> {
    /// Deletes those of an origin's mails for `owner` that have these [short digests](CopyFrame::short_digest).
    /// Returns the digests of the deleted copies.
    pub fn retract(
        &mut self,
        owner: Did,
        origin: Did,
        mails: &[u64],
        now_ms: u64,
    ) -> Result<Vec<TransactionDigest>, S> {
        // The store lists only committed mail.
        self.flush(now_ms)?;
        let named: OrderedSet<u64> = mails.iter().copied().collect();
        let mut copies = Vec::new();
        for log in self.logs.rules().logs_of(&owner) {
            let entries = self.logs.store().entries(&log, 0, usize::MAX);
            for entry in entries.map_err(LogsError::Store)? {
                let digest = TransactionDigest(entry.id.0);
                if entry.author != origin || !named.contains(&CopyFrame::short_digest(digest)) {
                    continue;
                }
                if self.logs.is_full() {
                    self.flush(now_ms)?;
                }
                if self.logs.rules().is_copies(&log) {
                    self.put_tombstone(&entry);
                    copies.push(digest);
                }
                self.delete(log, owner, &[digest], OutcomeKind::Evicted, now_ms)?;
            }
        }
        Ok(copies)
    }

    /// Whether a copy was retracted or replaced here.
    pub fn is_retracted(&mut self, digest: TransactionDigest) -> bool {
        self.logs.rules().retracted.contains_key(&digest)
    }

    /// The copy with this digest, if it is from `origin`.
    pub(super) fn copy_from(
        &mut self,
        log: &LogId,
        origin: Did,
        digest: TransactionDigest,
    ) -> Result<Option<Entry>, S> {
        let entry = self.logs.entry_of(log, &mail_id(digest))?;
        Ok(entry.filter(|entry| entry.author == origin))
    }

    /// Deletes a copy, provided that a new one of this size then fits.
    pub(super) fn make_way(
        &mut self,
        owner: Did,
        replaced: &Entry,
        bytes: usize,
        now_ms: u64,
    ) -> Result<(), S> {
        let log = LogId::copies(&owner);
        // The limit may have been lowered.
        if self.logs.size(&log)?.0 > self.logs.rules().retention(&log).entries {
            let author = replaced.author;
            return Err(Refusal::ShareFull { log, author }.into());
        }
        if self.logs.is_full() {
            self.flush(now_ms)?;
        }
        self.logs.check_swap(&log, replaced.bytes, bytes)?;
        self.put_tombstone(replaced);
        let digests = [TransactionDigest(replaced.id.0)];
        self.delete(log, owner, &digests, OutcomeKind::Evicted, now_ms)
    }

    fn put_tombstone(&mut self, entry: &Entry) {
        if self.logs.rules().retracted.len() >= TOMBSTONES_MAX
            && let Some((forgotten, _)) = self.logs.rules().retracted.pop_first()
        {
            self.logs.put_row(row(forgotten), None);
        }
        let digest = TransactionDigest(entry.id.0);
        self.logs.rules().retracted.insert(digest, entry.expires_ms);
        let expiry = entry.expires_ms.to_be_bytes().to_vec();
        self.logs.put_row(row(digest), Some(expiry));
    }

    /// Loads the tombstones. One with a malformed time counts as expired.
    pub(super) fn read_tombstones(&mut self) -> Result<(), S> {
        let rows = self.logs.store().rows(&TOMBSTONE_ROWS);
        for (key, expiry) in rows.map_err(LogsError::Store)? {
            let digest = key.last_chunk().copied().map(TransactionDigest);
            let expires_ms = expiry.try_into().map_or(0, u64::from_be_bytes);
            let retracted = &mut self.logs.rules().retracted;
            retracted.extend(digest.map(|digest| (digest, expires_ms)));
        }
        Ok(())
    }

    pub(super) fn expire_tombstones(&mut self, now_ms: u64) {
        let mut expired = Vec::new();
        self.logs.rules().retracted.retain(|digest, expires_ms| {
            expired.extend((*expires_ms < now_ms).then_some(*digest));
            *expires_ms >= now_ms
        });
        for digest in expired {
            self.logs.put_row(row(digest), None);
        }
    }

    /// Has a server that offers retracted copies delete them.
    pub(super) fn repeat_retractions(
        &mut self,
        log: &LogId,
        server: Did,
        offered: impl IntoIterator<Item = EnvelopeId>,
    ) {
        let is_copies = self.logs.rules().is_copies(log);
        let Some(owner) = self.owner_of(log).filter(|_| is_copies) else {
            return;
        };
        let digests = offered.into_iter().map(|id| TransactionDigest(id.0));
        let retracted = Vec::from_iter(digests.filter(|digest| self.is_retracted(*digest)));
        for digests in retracted.chunks(REMOVAL_DIGESTS_MAX) {
            let frame = CopyFrame::Discarded(owner, digests.to_vec()).to_bytes();
            self.due.push_back(Transmit { to: server, frame });
        }
    }
}
