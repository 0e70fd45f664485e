//! Delivers or holds a transaction that was signed earlier.

use bytes::Bytes;
use overlane_core::transaction::Payload;

use super::{InboxError, MailContext, SENDING_MAX};
use crate::{Receipt, SendId};

impl MailContext<'_> {
    /// Unless `live`, the transaction goes straight to the holders.
    pub(crate) fn deliver_or_hold(&mut self, id: SendId, signed: Bytes, live: bool) {
        let holdable = Payload::from_frame(&signed)
            .ok()
            .filter(|payload| !payload.has_run());
        let receipt = holdable.and_then(|payload| {
            let (stream, digest) = payload.transaction().claims().ok()?;
            let sequence = payload.transaction().sequence();
            Some(Receipt {
                stream,
                sequence,
                digest,
                signed: signed.clone(),
            })
        });
        let sender = &self.state().sender;
        let twice = receipt.as_ref().is_some_and(|it| {
            sender.sending.contains_key(&it.digest) || sender.recording.contains_key(&it.digest)
        });
        if let Some(refused) = self
            .cannot_hold()
            .or(twice.then_some(InboxError::TooManySends))
        {
            match receipt.filter(|_| !live) {
                // On a link, it would follow transactions that were signed after it.
                Some(receipt) => self.sent(id, Ok(receipt)),
                None => self.offer_again(id, &signed),
            }
            if !live && !twice {
                self.queues_mut().note_deposited_locally(id);
            }
            return self.arrived(id, Err(refused));
        }
        self.state().sender.asked.insert(id);
        let Some(receipt) = receipt.filter(|it| it.stream.destination != self.did()) else {
            return self.offer_again(id, &signed);
        };
        self.state().sender.holdable.insert(id);
        // A suspended node refuses the offer, and must not mail the transaction either.
        if self.gate().is_suspended() || live && self.has_route(receipt.stream.destination) {
            return self.offer_again(id, &signed);
        }
        let digest = receipt.digest;
        self.sent(id, Ok(receipt));
        self.state().begun.retain(|begun| *begun != digest);
        self.look_for_holders(digest);
    }

    /// Why no further message can be given to holders now.
    pub(super) fn cannot_hold(&self) -> Option<InboxError> {
        if !self.view().open {
            Some(InboxError::NoStore)
        } else if self.view().sender.sending() >= SENDING_MAX {
            Some(InboxError::TooManySends)
        } else {
            self.view().failure()
        }
    }
}

#[cfg(test)]
mod tests {
    use overlane_core::Did;
    use overlane_core::mail::{MAIL_LIFE_DEFAULT_MS, Mail};

    use super::super::HeldElsewhere;
    use super::*;
    use crate::mail::fixture::{NOW, mail, peer, signer};

    #[test]
    fn a_second_deposit_accepts_only_known_holders() {
        let held = Mail::hold(mail(3, 1), &signer(4), NOW.wall_ms, MAIL_LIFE_DEFAULT_MS).unwrap();
        let (proof, stream) = (held.hold_proof(), held.payload().stream());
        let (digest, destination) = (proof.digest(), stream.destination);
        for (earlier, accepted) in [(proof.signer(), 1), (Did([5; 20]), 0)] {
            let (mut peer, by) = (peer(), [(earlier, proof.until_ms())].into());
            peer.mail_service(NOW).note_held(
                digest,
                Some(HeldElsewhere {
                    digest,
                    destination,
                    by,
                    end: None,
                }),
            );
            let receipt = Receipt {
                stream,
                sequence: 1,
                digest,
                signed: Bytes::new(),
            };
            peer.services.mail.sender.asked.insert(SendId(1));
            peer.services.mail.note_sent(SendId(1), &Ok(receipt));
            peer.mail_service(NOW).deposit_with(digest, &[Did([6; 20])]);
            peer.mail_service(NOW).handle_receipt(proof.clone());
            peer.mail_service(NOW).end_deposit(digest);
            assert_eq!(peer.services.mail.counters.held, accepted);
        }
    }
}
