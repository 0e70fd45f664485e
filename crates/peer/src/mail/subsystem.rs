//! Attaches mail to the peer.

use overlane_core::Did;
use overlane_core::transaction::Message;

use super::{Job, Said};
use crate::services::{Inbound, SendResult, Stage, Subsystem};
use crate::{Now, Peer, SendId};

/// The mail protocol. It also runs without a mail store, to refuse deposits and confirm arrivals.
#[derive(Debug)]
pub(crate) struct MailSubsystem;

impl Subsystem for MailSubsystem {
    fn stage(&self) -> Stage {
        Stage::Admitted
    }

    fn claims(&self, _: &Peer, message: &Message<'_>) -> bool {
        matches!(message, Message::Storage(body) if Said::is_said(body))
    }

    fn receive(&self, peer: &mut Peer, inbound: Inbound, now: Now) {
        let slot = peer.links.link(inbound.link).map(|link| link.slot.number());
        peer.handle_mail_message(&inbound.delivery, inbound.lane, slot, now);
    }

    fn link_up(&self, peer: &mut Peer, remote: Did, now: Now) {
        peer.submit_mail_job(Job::Met(remote), false, now);
    }

    fn link_down(&self, peer: &mut Peer, remote: Did, now: Now) {
        peer.submit_mail_job(Job::Unlinked(remote), false, now);
    }

    fn due_ms(&self, peer: &Peer) -> Option<u64> {
        let mail = &peer.mail;
        let tick_ms = mail.open.then_some(mail.next_tick_ms);
        let due = [tick_ms, mail.sender.due_ms(), mail.recipient.due_ms()];
        due.into_iter().flatten().min()
    }

    fn timeout(&self, peer: &mut Peer, now: Now) {
        peer.mail_timeout(now);
    }

    fn settle(&self, peer: &mut Peer, now: Now) -> bool {
        peer.serve_mail(now)
    }

    fn own_send_done(&self, peer: &mut Peer, _: SendId, to: Did, result: &SendResult) {
        peer.mail.out.send_done(to, result);
        peer.mail.freed.insert(to);
    }

    fn user_send_done(&self, peer: &mut Peer, id: SendId, result: &SendResult) {
        peer.note_mail_sent(id, result);
    }

    fn is_settled(&self, peer: &Peer) -> bool {
        let mail = &peer.mail;
        mail.places.is_empty() && mail.out.is_empty() && mail.begun.is_empty()
    }
}
