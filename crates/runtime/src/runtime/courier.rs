//! Overlay signalling: link offers and answers travel through the ring as control messages.
//!
//! Signatures and DTLS authenticate the other end, so the nodes that forward them need no trust. Tasks hold
//! the driver's channel weakly, so that none keeps a node running.

use async_trait::async_trait;
use overlane_core::ring::RingError;
use overlane_core::signal::Source;
use overlane_core::{Coded, Did};
use overlane_link::{Carrier, LinkError, Links};
use overlane_peer::driver::link::claims;
use overlane_peer::driver::link::handshake::overlay_answer;
use overlane_peer::{Ask, OfferId};

use super::WeakDriver;
use super::driver::{Command, DialReply};
use crate::diagnosis::{Observer, REPLACED};

#[derive(Clone)]
pub(crate) struct Signalling {
    links: Links,
    commands: WeakDriver,
    observer: Observer,
}

impl Signalling {
    pub(crate) fn new(links: Links, commands: WeakDriver, observer: Observer) -> Self {
        Self {
            links,
            commands,
            observer,
        }
    }

    /// Dials a node through the ring. The host learns of the new link, or of the failure.
    pub(crate) fn dial(&self, peer: Did, reply: Option<DialReply>) {
        let courier = self.clone();
        tokio::spawn(async move {
            // A caller that asks for the link is not delayed, only the ring's own redialling.
            if reply.is_none() && courier.observer.holdoff(peer).is_some() {
                return courier.failed(peer, REPLACED).await;
            }
            let carry = |offer| courier.commands.carry(peer, offer);
            let dialed = courier.links.dial_peer(peer, carry).await;
            if let Err(error) = &dialed {
                tracing::debug!(%peer, %error, "no link by way of the ring");
                // Only another node's report shows that the peer is offline, not a lack of links here.
                if let LinkError::Ring(RingError::Unreachable { reporter, .. }) = error
                    && *reporter != courier.links.did()
                {
                    courier.observer.dial_failed(peer, error);
                }
                courier.failed(peer, error.code()).await;
            }
            if let Some(reply) = reply {
                let _ = reply.send(dialed);
            }
        });
    }

    /// Answers an offer from `from`, which the linked node `by` forwarded.
    pub(crate) fn answer(&self, offer: OfferId, from: Did, by: Did, bytes: Vec<u8>) {
        let courier = self.clone();
        tokio::spawn(async move {
            let source = Source::Carrier(by);
            let answered = match claims::offer_in(&bytes) {
                Some(offer) => courier.links.answer_claim(from, offer, source).await,
                None => courier.links.answer_peer(from, &bytes, source).await,
            };
            if let Err(error) = &answered {
                tracing::debug!(%from, %error, "offer by way of the ring refused");
                courier.links.count_refused(error.code());
            }
            let answer = answered.map_err(|error| error.code());
            let answered = courier
                .commands
                .post(move |host, now| host.peer_mut().handle_offer_answered(offer, answer, now));
            answered.await;
        });
    }

    async fn failed(&self, peer: Did, code: &'static str) {
        self.commands
            .post(move |host, now| host.peer_mut().handle_connect_failed(peer, code, now))
            .await;
    }
}

#[async_trait]
impl Carrier for WeakDriver {
    async fn carry(&self, peer: Did, offer: Vec<u8>) -> Result<Vec<u8>, LinkError> {
        let request = |reply| Command::Request(Ask::Offer(peer, offer), reply);
        let answer = self.request(request).await;
        overlay_answer(peer, answer.ok_or(LinkError::ShuttingDown)?)
    }
}
