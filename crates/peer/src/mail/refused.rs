//! Mail and notices of senders that this node does not accept, and mail that it cannot use.

use overlane_core::identity::Verified;
use overlane_core::mail::Mail;
use overlane_core::replay::DELIVERY_NAMESPACE;
use overlane_core::seal::SealError;
use overlane_core::transaction::{Data, Payload};
use overlane_core::{Coded, Did, TransactionDigest};
use overlane_delivery::{Input, REFUSED};
use overlane_relay::inbox::{Discard, Frame, Outcome, OutcomeKind};

use super::{MailContext, MailEvent, MailState, Said};
use crate::Event;
use crate::counters::count;
use crate::services::namespace_of;

/// The number of senders of lost mail that are remembered. The mail of others is only counted.
const LOST_SENDERS_MAX: usize = 1_024;

impl MailState {
    /// A sender that is online sends the messages of its lost mail again.
    pub(crate) fn note_online(&mut self, sender: Did) {
        self.lost_from.remove(&sender);
    }
}

impl MailContext<'_> {
    /// Whether a mail comes from an outbox, and so is no message for the application.
    pub(super) fn is_delivery_frame(&self, payload: &Verified<Payload>) -> bool {
        let opened = self.open_now(payload);
        opened.is_some_and(|data| namespace_of(&data.message()) == Some(DELIVERY_NAMESPACE))
    }

    /// Rejects a fetched mail for good: its holders delete it, and its sender learns that it was evicted.
    pub(super) fn reject_mail(&mut self, origin: Did, digest: TransactionDigest) {
        self.submit_own_frame(Discard::of(digest).to_bytes());
        self.sign_removals_soon();
        // The holders report it too, but the sender would wait for one that is offline.
        let outcome = Outcome {
            digest,
            destination: self.did(),
            kind: OutcomeKind::Evicted,
            at_ms: self.now().wall_ms,
        };
        if origin != self.did() {
            self.send_mail_message(
                origin,
                &Said::Inbox(Frame::Outcomes(vec![outcome]).to_bytes()),
            );
        }
    }

    /// Tells a sender that waits for a confirmation that none will come.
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
        self.report_unread(origin, true);
        if self.state().lost_from.len() < LOST_SENDERS_MAX {
            self.state().lost_from.insert(origin);
        }
        self.notify(Event::Mail(MailEvent::Lost {
            origin,
            digest,
            code,
        }));
    }

    /// Keeps the receive queue from waiting for a mail until the mail behind it expires.
    pub(super) fn report_unread(&mut self, from: Did, is_final: bool) {
        // Without servers no mail is deferred, and no sender was told that it may leave.
        if self.uses_copies() {
            self.queues_mut()
                .report(Input::MailUnread { from, is_final });
        }
    }

    /// Drops a fetched mail of a refused sender, unless the receive queue must answer it.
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
        self.reject_mail(payload.origin(), payload.digest());
        true
    }
}
