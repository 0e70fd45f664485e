//! Mail and notices of senders that this node does not accept, and mail that it cannot use.

use overlane_core::mail::Mail;
use overlane_core::seal::SealError;
use overlane_core::transaction::Data;
use overlane_core::{Coded, Did, TransactionDigest};
use overlane_delivery::REFUSED;

use super::{Job, MailContext, MailEvent, MailState, Said};
use crate::Event;
use crate::counters::count;

/// The number of senders of lost mail that are remembered. The mail of others is only counted.
const LOST_SENDERS_MAX: usize = 1_024;

impl MailState {
    /// A sender that is online sends the messages of its lost mail again.
    pub(crate) fn note_online(&mut self, sender: Did) {
        self.lost_from.remove(&sender);
    }
}

impl MailContext<'_> {
    /// Tells a sender that waits for a confirmation that none will come. Older releases ignore it.
    pub(crate) fn notify_refused(&mut self, sender: Did, digest: TransactionDigest) {
        self.send_mail_message(sender, &Said::Refused(digest, REFUSED.to_owned()));
    }

    /// Tells a sender that waits for a confirmation that its message was sealed to a lost key.
    pub(crate) fn notify_unopened(&mut self, sender: Did, digest: TransactionDigest) {
        let code = SealError::DoesNotOpen.code().to_owned();
        self.send_mail_message(sender, &Said::Refused(digest, code));
    }

    /// Reports a mail that can never reach the application.
    pub(crate) fn report_lost(
        &mut self,
        origin: Did,
        digest: TransactionDigest,
        code: &'static str,
    ) {
        count(&mut self.state().counters.lost, code);
        if self.state().lost_from.len() < LOST_SENDERS_MAX {
            self.state().lost_from.insert(origin);
        }
        self.notify(Event::Mail(MailEvent::Lost {
            origin,
            digest,
            code,
        }));
    }

    /// Drops a fetched mail of a refused sender, unless the receive queue must answer it.
    ///
    /// Its holders keep it until it expires: if they released it, they would report it as taken.
    pub(super) fn refuses_mail(&mut self, mail: &Mail) -> bool {
        let payload = mail.payload();
        let Err(refusal) = self.accepts(payload.origin()) else {
            return false;
        };
        let opened = self.open_now(payload);
        let message = opened
            .as_ref()
            .map_or_else(|| payload.message(), Data::message);
        // Mail for a lost key may be a reply or an acknowledgement, and its sender needs the current card.
        if self.is_from_outbox(payload, &message) || (opened.is_none() && self.has_daily_keys()) {
            return false;
        }
        self.note_refused_mail(payload, refusal);
        self.notify_refused(payload.origin(), payload.digest());
        self.submit_mail_job(Job::Lost(payload.digest()), false);
        true
    }
}
