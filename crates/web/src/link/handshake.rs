//! Offers and answers: from a new connection to a running link.
//!
//! Invariants: no session starts before the peer's description is verified and admitted. A
//! handshake that is dropped at any point releases its slot and its connection.

use futures_channel::oneshot;
use overlane_core::Did;
use overlane_core::identity::Verified;
use overlane_core::lane::CloseReason;
use overlane_core::lane::bounds::HANDSHAKE_DEADLINE_MS;
use overlane_core::signal::{Answer, Source};
use overlane_host::lifecycle::Dial;
use overlane_peer::LinkId;
use overlane_peer::driver::SIGNAL_DEADLINE_MS;
use overlane_peer::driver::link::claims;
use overlane_peer::driver::link::error::LinkError;
use overlane_peer::driver::link::handshake::{Signing, mark};
use overlane_peer::driver::link::sdp::Description;
use overlane_peer::driver::link::transport::{Ended, TransportError, tunnel_key};
use overlane_peer::driver::link::url::NodeUrl;
use overlane_peer::driver::link::visit;
use overlane_peer::driver::registry::Direction;
use overlane_peer::membership::Visit;

use super::connection::Remote;
use super::http::within;
use super::platform::{random, steady_ms, timeout, wall_ms};
use super::transport::Transport;
use super::webrtc::{Gather, WebRtc};
use super::websocket::{self, Socket};
use super::{Links, WebSocketMode};

/// The target of a dial.
#[derive(Debug, Clone, Copy)]
pub(super) struct Target<'a> {
    /// The account that must sign the answer, if it is known.
    pub(super) did: Option<Did>,
    /// Its URLs in canonical form, unless it is dialled through the overlay.
    pub(super) address: Option<&'a str>,
}

/// An entry in the registry, which is released when this is dropped.
pub(super) struct Slot {
    links: Links,
    pub(super) id: LinkId,
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.links.0.registry.borrow_mut().remove(self.id);
        self.links.changed();
    }
}

impl Links {
    /// Dials over WebRTC, and returns the peer once the link is open. `carry` takes the offer to the
    /// peer and returns its answer; it need not be trusted.
    pub(super) async fn dial_webrtc(
        &self,
        target: Target<'_>,
        gather: Gather,
        carry: impl AsyncFnOnce(Vec<u8>) -> Result<Vec<u8>, LinkError>,
    ) -> Result<Did, LinkError> {
        let slot = self.begin(Direction::Outbound)?;
        let connection = WebRtc::open(&self.0.options)?;
        let sdp = negotiated(connection.offer(gather)).await?;
        let (remote, _, answer) = self.exchange(&slot, target, sdp, carry).await?;
        negotiated(connection.conclude(&self.read(answer.sdp())?)).await?;
        let peer = self.open(slot, remote, Box::new(connection)).await?;
        self.note_transport(target, false);
        Ok(peer)
    }

    fn note_transport(&self, target: Target<'_>, is_websocket: bool) {
        // A configured transport says nothing about the network.
        if let Some(address) = target.address
            && self.0.options.websocket == WebSocketMode::Fallback
        {
            self.note_path(|paths| paths.note_link(address, is_websocket));
        }
    }

    /// Dials over a WebSocket, and returns the peer once the link is open.
    pub(super) async fn dial_websocket(
        &self,
        target: Target<'_>,
        url: &NodeUrl,
    ) -> Result<Did, LinkError> {
        let slot = self.begin(Direction::Outbound)?;
        let keys = websocket::keys()?;
        let mut socket = within(url, Socket::connect(url)).await?;
        let carry = async |offer: Vec<u8>| within(url, socket.offer(url, &offer)).await;
        let exchanged = self.exchange(&slot, target, keys.description(), carry);
        let (remote, offer, answer) = exchanged.await?;
        let (key, answer) = (tunnel_key(answer.sdp())?, answer.to_bytes());
        let secured = socket.secure(keys, key, &offer, &answer);
        let secured = timeout(HANDSHAKE_DEADLINE_MS, secured).await;
        match secured.unwrap_or(Err(Ended::Lost)) {
            Ok(transport) => {
                let peer = self.open(slot, remote, Box::new(transport)).await?;
                self.note_transport(target, true);
                Ok(peer)
            }
            Err(ended) => Err(LinkError::NotOpened {
                peer: remote.did,
                reason: ended.into(),
            }),
        }
    }

    /// Answers an offer that `from` sent through the overlay, and that the neighbour `by` delivered.
    pub(super) async fn answer(
        &self,
        from: Did,
        by: Did,
        offer: &[u8],
    ) -> Result<Vec<u8>, LinkError> {
        let source = Source::Carrier(by);
        let slot = self.begin(Direction::Inbound(source))?;
        let signing = self.signing();
        let offer = signing
            .verify_offer(offer, Some(from))
            .inspect_err(|error| self.note_protocol(error, false))?;
        let credential = self.admit_offer(from, offer.sdp())?;
        self.gate().note_handshake(from, None);
        let remote_sdp = self.read(offer.sdp())?;
        {
            // The guard records each offer that it admits, so the stateless checks come first.
            let (mut registry, mut guard) =
                (self.0.registry.borrow_mut(), self.0.guard.borrow_mut());
            registry.may_admit(slot.id, from, mark(&offer))?;
            guard.admit(&offer, source, signing.now_ms)?;
            registry.admit(slot.id, from, mark(&offer))?;
        }
        let connection = WebRtc::open(&self.0.options)?;
        let sdp = negotiated(connection.answer(&remote_sdp)).await?;
        let answer = self.signing().answer(&offer, sdp, credential, random()?)?;
        let remote = Remote {
            did: from,
            account: offer.account().clone(),
            is_pinned: false,
            witness_ms: None,
        };
        self.start(slot, remote, Box::new(connection), None)?;
        Ok(answer.to_bytes())
    }

    fn begin(&self, direction: Direction) -> Result<Slot, LinkError> {
        let id = self.0.registry.borrow_mut().begin(direction)?;
        let links = self.clone();
        Ok(Slot { links, id })
    }

    fn signing(&self) -> Signing {
        Signing {
            signer: self.0.host.signer(),
            now_ms: wall_ms(),
        }
    }

    /// The part of a peer's verified description that the browser gets.
    fn read(&self, sdp: &str) -> Result<String, TransportError> {
        Ok(Description::parse(sdp)?.to_browser_sdp(self.0.uses_loopback.get()))
    }

    /// Offers `sdp`, and admits the answer. Also returns the encoded offer.
    async fn exchange(
        &self,
        slot: &Slot,
        target: Target<'_>,
        sdp: String,
        carry: impl AsyncFnOnce(Vec<u8>) -> Result<Vec<u8>, LinkError>,
    ) -> Result<(Remote, Vec<u8>, Verified<Answer>), LinkError> {
        let visited = target
            .address
            .and_then(|url| self.gate().visit_at(url, target.did));
        let sdp = visit::mark(sdp, visited.is_some());
        let (offer, mark) = self.signing().offer(sdp, self.credential(), random()?)?;
        let answer = carry(offer.to_bytes()).await?;
        let answer = self
            .signing()
            .verify_answer(&answer, &offer, target.did)
            .inspect_err(|error| self.note_protocol(error, true))?;
        let remote = Remote {
            did: answer.signer(),
            account: answer.account().clone(),
            is_pinned: target.address.is_some(),
            witness_ms: Some((answer.life().issued_ms, steady_ms())),
        };
        let is_visit = visited == Some(remote.did) && visit::is_marked(answer.sdp());
        if !is_visit {
            if let Some(bytes) = claims::extract(answer.sdp()) {
                let admission = self.signing().verify_answer(&bytes, &offer, None)?;
                self.admit_answer(admission.signer(), admission.sdp())?;
            }
            self.admit_answer(remote.did, answer.sdp())?;
        }
        self.gate()
            .note_handshake(remote.did, is_visit.then_some(Visit::Made));
        if let Some(address) = target.address {
            self.report(address, Dial::Answered(remote.did));
        }
        let mut registry = self.0.registry.borrow_mut();
        registry.admit(slot.id, remote.did, mark)?;
        Ok((remote, offer.to_bytes(), answer))
    }

    async fn open(
        &self,
        slot: Slot,
        remote: Remote,
        transport: Box<dyn Transport>,
    ) -> Result<Did, LinkError> {
        let (peer, (opened, result)) = (remote.did, oneshot::channel());
        self.start(slot, remote, transport, Some(opened))?;
        match result.await.unwrap_or(Err(CloseReason::Local.into())) {
            Ok(()) => Ok(peer),
            Err(reason) => Err(LinkError::NotOpened { peer, reason }),
        }
    }
}

/// Limits a step of the browser's negotiation, whose promise may never settle.
async fn negotiated<T>(
    step: impl Future<Output = Result<T, TransportError>>,
) -> Result<T, TransportError> {
    let result = timeout(SIGNAL_DEADLINE_MS, step).await;
    result.unwrap_or(Err(TransportError::Closed))
}
