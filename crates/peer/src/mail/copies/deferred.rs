//! Leaves the mail that the receive queue cannot store yet with its holders, and fetches it again when it can.
//!
//! Such mail does not stay in custody, where it could shut out the mail that it waits for. So the replay engine refuses
//! it when it comes again, and the receive queue decides by its offsets, as it does for a retransmitted bundle.
//!
//! Invariant: no removal is signed for a mail that the receive queue has asked to leave.

use overlane_core::TransactionDigest;
use overlane_core::ordered::OrderedSet;
use overlane_delivery::MailRequest;
use overlane_mailstore::CopyNote;

use crate::mail::{Job, MailContext};

#[derive(Debug, Default)]
pub(in crate::mail) struct Deferred {
    /// The mail that the receive queue will ask for again. The queue bounds it.
    awaited: OrderedSet<TransactionDigest>,
    /// The unstored mail whose arrival has not ended yet.
    pub(in crate::mail) unstored: OrderedSet<TransactionDigest>,
}

impl MailContext<'_> {
    pub(crate) fn handle_mail_requests(&mut self, requests: Vec<MailRequest>) {
        let mut due = Vec::new();
        for request in requests {
            match request {
                MailRequest::Fetch(digest) => due.push(digest),
                MailRequest::Defer(ticket) => {
                    if let Some(digest) = self.leave_with_holders(ticket) {
                        self.state().copies.deferred.awaited.insert(digest);
                        self.notify_store(&CopyNote::Deferred(digest));
                    }
                }
                MailRequest::Leave(ticket) => {
                    if let Some(digest) = self.leave_with_holders(ticket) {
                        self.submit_mail_job(Job::NotKept(digest), false);
                    }
                }
            }
        }
        self.fetch_again(due);
    }

    /// Returns the mail of an arrival, if it stays with its holders.
    fn leave_with_holders(&mut self, ticket: u64) -> Option<TransactionDigest> {
        // Without servers no sender was told that it may leave, and its next deposits need the ring's small inbox.
        if !self.uses_copies() {
            return None;
        }
        let digest = self.queues().mail_of(ticket)?;
        self.state().copies.deferred.unstored.insert(digest);
        Some(digest)
    }

    /// Fetches all deferred mail again, because a reopened receive queue has forgotten it.
    pub(crate) fn fetch_deferred(&mut self) {
        let awaited = &self.view().copies.deferred.awaited;
        self.fetch_again(awaited.iter().copied().collect());
    }

    fn fetch_again(&mut self, mut mails: Vec<TransactionDigest>) {
        mails.retain(|digest| self.state().copies.deferred.awaited.remove(digest));
        if mails.is_empty() {
            return;
        }
        for digest in mails {
            self.submit_mail_job(Job::NotKept(digest), false);
        }
        self.state().copies.servers.list_again();
        self.fetch_mail();
    }
}
