//! Attaches mail to the peer. It also runs without a mail store, to refuse deposits and confirm
//! arrivals.

use overlane_core::Did;
use overlane_core::transaction::Message;
use overlane_policy::membership::Gate;

use super::{Job, MailContext, MailState, Said};
use crate::services::{Inbound, SendResult, Service, Services, Stage};
use crate::{Effect, SendId};

/// Whether a message belongs to the mail protocol.
pub(crate) fn is_mail_protocol(message: &Message<'_>) -> bool {
    matches!(message, Message::Storage(body) if Said::is_said(body))
}

impl Service for MailState {
    const STAGE: Stage = Stage::Admitted;

    fn of(services: &Services) -> &Self {
        &services.mail
    }

    fn of_mut(services: &mut Services) -> &mut Self {
        &mut services.mail
    }

    fn claims(&self, _: &Gate, message: &Message<'_>) -> bool {
        is_mail_protocol(message)
    }

    fn receive(cx: &mut MailContext<'_>, inbound: Inbound) {
        let slot = cx.connection_slot(inbound.link);
        cx.handle_mail_message(&inbound.delivery, inbound.lane, slot);
    }

    fn link_up(cx: &mut MailContext<'_>, remote: Did) {
        cx.submit_mail_job(Job::Met(remote), false);
        cx.copies_link_up(remote);
        cx.begin_first_read();
    }

    fn link_down(cx: &mut MailContext<'_>, remote: Did) {
        cx.submit_mail_job(Job::Unlinked(remote), false);
        cx.state().copies.servers.early_offers.remove(&remote);
        cx.server_is_silent(remote);
    }

    fn due_ms(&self) -> Option<u64> {
        let tick_ms = self.open.then_some(self.next_tick_ms);
        let due = [
            tick_ms,
            self.first_read.discovery_ms,
            self.sender.due_ms(),
            self.recipient.due_ms(),
            self.copies.servers.due_ms(),
        ];
        due.into_iter().flatten().min()
    }

    fn timeout(cx: &mut MailContext<'_>) {
        cx.mail_timeout();
    }

    fn settle(cx: &mut MailContext<'_>) -> bool {
        let has_worked = cx.serve_mail();
        if !has_worked {
            cx.finish_first_read();
        }
        has_worked
    }

    fn send_done(&mut self, _: SendId, to: Did, result: &SendResult) -> Option<Effect> {
        self.out.send_done(to, result);
        self.freed.insert(to);
        None
    }

    fn is_settled(&self) -> bool {
        self.places.is_empty() && self.out.is_empty() && self.begun.is_empty()
    }
}
