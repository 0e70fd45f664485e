//! The mail of members that the overlay has removed, which a recipient that was offline would still accept.
//!
//! An inbox deletes such mail. A server's copy is **set aside** instead, because its sender was told that it may leave.
//! Only the roster says which copies are set aside, so a readmission releases them.
//!
//! Invariant: a copy that is set aside is not given to its recipient, and takes none of the recipient's room.

use overlane_core::ordered::OrderedMap;
use overlane_core::{Did, TransactionDigest};
use overlane_logs::{Entry, LogId, LogStore};

use super::{Inboxes, Result};
use crate::inbox::OutcomeKind;

#[doc(hidden)]
impl<S: LogStore> Inboxes<S> {
    /// Sets the removed accounts, and deletes their mail from the inboxes. A sender gets the outcome only if it is
    /// readmitted and makes contact.
    pub fn set_removed(
        &mut self,
        accounts: impl IntoIterator<Item = Did>,
        now_ms: u64,
    ) -> Result<(), S> {
        self.logs.rules().removed = accounts.into_iter().collect();
        // The store lists only committed mail.
        self.flush(now_ms)?;
        for owner in self.owners() {
            let log = LogId::inbox(&owner);
            for entry in self.entries(&log)? {
                if !self.logs.rules().removed.contains(&entry.author) {
                    continue;
                }
                if self.logs.is_full() {
                    self.flush(now_ms)?;
                }
                let digest = TransactionDigest(entry.id.0);
                // A mail that is still here as a copy has no outcome yet.
                if self.is_in_other_log(&log, &owner, &entry.id)? {
                    self.logs.remove(&log, &entry.id)?;
                } else {
                    self.delete(log, owner, &[digest], OutcomeKind::Evicted, now_ms)?;
                }
                self.fresh.remove(&entry.author);
            }
        }
        self.flush(now_ms)
    }

    /// The number of copies that are set aside, by sender.
    pub fn set_aside(&mut self) -> Result<OrderedMap<Did, u64>, S> {
        let mut senders = OrderedMap::new();
        for owner in self.copy_owners() {
            for (sender, mails) in self.set_aside_in(&LogId::copies(&owner))? {
                *senders.entry(sender).or_default() += mails;
            }
        }
        Ok(senders)
    }

    /// One sender's durable copies for `owner`.
    pub fn copies_from(&mut self, sender: Did, owner: &Did) -> Result<Vec<Entry>, S> {
        let log = LogId::copies(owner);
        if self.logs.entries_by(&log, &sender)? == 0 {
            return Ok(Vec::new());
        }
        let mut entries = self.entries(&log)?;
        entries.retain(|entry| entry.author == sender);
        Ok(entries)
    }

    pub(super) fn is_set_aside(&mut self, copy: &Entry) -> bool {
        self.logs.rules().removed.contains(&copy.author)
    }

    /// Counts the copies that a log has set aside, and raises its limit by that number.
    pub(super) fn count_set_aside(&mut self, log: LogId) -> Result<u64, S> {
        let mails = self.set_aside_in(&log)?.values().sum();
        let counts = &mut self.logs.rules().set_aside;
        match mails {
            0 => counts.remove(&log),
            _ => counts.insert(log, mails),
        };
        Ok(mails)
    }

    fn set_aside_in(&mut self, log: &LogId) -> Result<OrderedMap<Did, u64>, S> {
        let mut senders = OrderedMap::new();
        for sender in self.logs.present_authors(log)? {
            if self.logs.rules().removed.contains(&sender) {
                senders.insert(sender, self.logs.entries_by(log, &sender)?);
            }
        }
        Ok(senders)
    }
}
