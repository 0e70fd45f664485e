//! Asks servers which of the outbox's mails they have, and to delete those that it retracts.

use overlane_core::{Did, TransactionDigest};
use overlane_delivery::wire::{Inventory, Retraction};
use overlane_delivery::{Input, Stock};
use overlane_relay::inbox::CopyFrame;

use crate::mail::MailContext;

/// The most unanswered checks. The oldest is forgotten, and the outbox repeats it.
const CHECKS_MAX: usize = 1_024;

/// An unanswered check at one server.
#[derive(Debug)]
pub(super) struct Check {
    recipient: Did,
    mails: Vec<TransactionDigest>,
}

/// A digest that no mail has, and whose short form is `nonce`.
fn absent_digest(nonce: u64) -> TransactionDigest {
    let mut digest = [0; 32];
    if let Some(start) = digest.first_chunk_mut() {
        *start = nonce.to_be_bytes();
    }
    TransactionDigest(digest)
}

impl MailContext<'_> {
    pub(crate) fn check_copies(&mut self, recipient: Did, nonce: u64, mut inventory: Inventory) {
        // A server forgets that a mail was taken once this node has stored that outcome.
        inventory
            .mails
            .retain(|digest| !self.view().sender.is_taken(digest));
        let mails = inventory
            .mails
            .iter()
            .copied()
            .map(CopyFrame::short_digest)
            .collect();
        let request = CopyFrame::Check {
            nonce,
            recipient,
            mails,
        };
        for server in inventory.servers {
            let copies = &mut self.state().copies;
            if copies.servers.ready().all(|ready| ready != server) {
                // Its first answer makes the outbox ask again.
                self.seek_server();
                continue;
            }
            if copies.checks.len() >= CHECKS_MAX {
                copies.checks.pop_first();
            }
            let mails = inventory.mails.clone();
            copies
                .checks
                .insert((nonce, server), Check { recipient, mails });
            self.send_copy_frame(server, &request);
            // Release 0.8.0 answers only this request, which tells it apart from a server behind a slow line.
            self.send_copy_frame(server, &CopyFrame::Get(vec![absent_digest(nonce)]));
        }
    }

    pub(crate) fn retract_copies(&mut self, recipient: Did, nonce: u64, retraction: Retraction) {
        let mails = retraction
            .mails
            .into_iter()
            .map(CopyFrame::short_digest)
            .collect();
        let request = CopyFrame::Retract {
            nonce,
            recipient,
            mails,
        };
        for server in retraction.servers {
            self.send_copy_frame(server, &request);
        }
        let retractions = &mut self.state().copies.retractions;
        if retractions.len() >= CHECKS_MAX {
            retractions.pop_first();
        }
        retractions.insert(recipient, request);
    }

    pub(super) fn handle_retracted(&mut self, server: Did, token: u64, to: Did) {
        if self.view().copies.servers.contains(server) {
            // If this node is a holder, it may have replicated the mail from that server since it withdrew its own.
            if let Some(request) = self.state().copies.retractions.remove(&to) {
                self.submit_own_frame(request.to_bytes());
            }
            self.queues_mut()
                .report(Input::Retracted { to, token, server });
        }
    }

    /// Reports a frame to the outbox if it answers a check.
    pub(super) fn note_check_answer(&mut self, server: Did, frame: &CopyFrame) -> Option<()> {
        let token = match *frame {
            CopyFrame::Checked { nonce, .. } => nonce,
            CopyFrame::Gone(digest) => CopyFrame::short_digest(digest),
            _ => return None,
        };
        let Check { recipient, mails } = self.state().copies.checks.remove(&(token, server))?;
        let stock = match *frame {
            CopyFrame::Checked { missing: None, .. } => Stock::Complete,
            CopyFrame::Checked {
                missing, has_room, ..
            } => {
                let is_missing =
                    |mail: &TransactionDigest| Some(CopyFrame::short_digest(*mail)) == missing;
                let first = mails.into_iter().find(is_missing)?;
                Stock::Lacks { first, has_room }
            }
            _ => Stock::Unknown,
        };
        self.queues_mut().report(Input::Checked {
            to: recipient,
            token,
            server,
            stock,
        });
        Some(())
    }
}
