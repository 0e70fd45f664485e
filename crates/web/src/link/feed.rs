//! The boundary between the links and the [`Host`]: its inputs from links, and its commands to them.

use bytes::Bytes;
use futures_channel::oneshot;
use overlane_core::lane::{CloseReason, QuotaHint};
use overlane_core::ordered::OrderedMap;
use overlane_core::ring::{RingAnswer, RingError};
use overlane_core::{Class, Coded, Did};
use overlane_host::{Host, LinkCommand, NewLink};
use overlane_peer::driver::link::error::{DownReason, LinkError};
use overlane_peer::driver::link::handshake::overlay_answer;
use overlane_peer::{Ask, AskId, LaneAnswer, LinkId, Now, OfferId};

use super::Links;
use super::connection::Link;
use super::platform::steady_ms;

/// The first id of an offer through the overlay. The driver counts its requests from 0, and the
/// peer uses the upper half of the range.
const ASK_ID_FIRST: u64 = 1 << 62;

type RingReply = oneshot::Sender<Result<RingAnswer, RingError>>;

/// An input that is queued for the peer.
pub(super) enum Input {
    Up {
        link: Link,
        quota: QuotaHint,
        /// The link was replaced, and only delivers what it has already received.
        is_leaving: bool,
    },
    Frames(LinkId, Class, Vec<Bytes>),
    Room(LinkId, Class),
    Down(Link, DownReason),
    Offer(Did, Vec<u8>, RingReply),
    Answered(OfferId, Result<Vec<u8>, &'static str>),
    ConnectFailed(Did, &'static str),
    MembershipChanged,
    /// Every link has closed for a stop.
    Closed,
    /// Signalled when every earlier input has been fed.
    Barrier(oneshot::Sender<()>),
}

/// The offers that wait for an answer through the overlay. The peer ends each with a result.
#[derive(Default)]
pub(super) struct RingRequests {
    count: u64,
    replies: OrderedMap<AskId, RingReply>,
}

impl Links {
    /// Gives the peer one input, of at most one batch of frames. Returns `false` if there is none.
    /// While the driver does not call this, credit holds the other ends back.
    pub(crate) fn feed(&self, host: &mut Host, now: Now) -> bool {
        let Some(input) = self.0.inputs.borrow_mut().pop_front() else {
            return false;
        };
        match input {
            Input::Up {
                link,
                quota,
                is_leaving,
            } => {
                let remote = link.remote();
                let advanced = |(issued_ms, at_ms): (u64, u64)| {
                    issued_ms.saturating_add(steady_ms().saturating_sub(at_ms))
                };
                let new = NewLink {
                    link: link.id(),
                    remote: remote.did,
                    account: Some(&remote.account),
                    witness_ms: remote.witness_ms.map(advanced),
                    quota: Some(quota),
                    is_pinned: remote.is_pinned,
                    is_leaving,
                    // A tab's links do not read the announcement.
                    has_fast_path: false,
                    is_metered: false,
                };
                host.link_up(&new, now);
            }
            Input::Frames(link, class, frames) => {
                host.receive(link, class, frames);
                while host.read_frame(now) {}
            }
            Input::Room(link, class) => host.handle_lane_room(link, class, now),
            Input::Down(link, reason) => {
                let did = link.remote().did;
                host.link_down(link.id(), did, &reason.to_string(), now);
                if let Some(retry_ms) = host.peer().leaf_retry_ms(did) {
                    self.hold_off(did, retry_ms.saturating_sub(now.steady_ms));
                }
            }
            Input::Offer(to, offer, reply) => {
                let mut asks = self.0.asks.borrow_mut();
                let id = AskId(ASK_ID_FIRST + asks.count);
                asks.count += 1;
                asks.replies.insert(id, reply);
                host.peer_mut().ask(id, Ask::Offer(to, offer), now);
            }
            Input::Answered(offer, answer) => {
                host.peer_mut().handle_offer_answered(offer, answer, now)
            }
            Input::ConnectFailed(did, code) => {
                host.peer_mut().handle_connect_failed(did, code, now)
            }
            Input::Closed => host.links_closed(now),
            Input::MembershipChanged => host.peer_mut().handle_membership_changed(now),
            Input::Barrier(fed) => {
                let _ = fed.send(());
            }
        }
        true
    }

    pub(crate) fn command(&self, host: &mut Host, command: LinkCommand, now: Now) {
        match command {
            LinkCommand::Send(link, class, frame) => {
                let answer = self.link(link).map(|it| it.send(class, frame));
                host.peer_mut()
                    .handle_lane(link, class, answer.unwrap_or(LaneAnswer::Gone), now);
            }
            LinkCommand::AwaitDrain(link, class) => {
                if let Some(link) = self.link(link) {
                    link.await_drain(class);
                }
            }
            LinkCommand::Credit(link, class) => {
                if let Some(link) = self.link(link) {
                    link.taken(class);
                }
            }
            LinkCommand::Close(link) => {
                let mut registry = self.0.registry.borrow_mut();
                registry.leave(link, CloseReason::Local.into());
            }
            LinkCommand::CloseAll { within_ms } => {
                // The shutdown would cancel a task of the links.
                let links = self.clone();
                wasm_bindgen_futures::spawn_local(async move {
                    super::platform::timeout(within_ms, links.shutdown()).await;
                    links.cut_all("the node has closed");
                    links.push(Input::Closed);
                });
            }
            LinkCommand::Cut(link, code) => {
                let mut registry = self.0.registry.borrow_mut();
                registry.cut(link, DownReason::Payload { code });
            }
            LinkCommand::Connect(peer) => self.spawn(async move |links| {
                if let Err(error) = links.dial_overlay(peer).await {
                    links.push(Input::ConnectFailed(peer, error.code()));
                }
            }),
            LinkCommand::Answer {
                offer,
                from,
                by,
                bytes,
            } => self.spawn(async move |links| {
                let answer = links.answer(from, by, &bytes).await;
                links.push(Input::Answered(offer, answer.map_err(|it| it.code())));
            }),
        }
    }

    /// Takes the result of an offer through the overlay. Other ids are ignored.
    pub(crate) fn handle_answer(&self, id: AskId, result: Result<RingAnswer, RingError>) {
        let reply = self.0.asks.borrow_mut().replies.remove(&id);
        let _ = reply.map(|reply| reply.send(result));
    }

    pub(super) fn push(&self, input: Input) {
        self.0.inputs.borrow_mut().push_back(input);
        self.0.host.wake();
    }

    /// Sends an offer through the overlay, and returns the unverified answer.
    pub(super) async fn ask(&self, peer: Did, offer: Vec<u8>) -> Result<Vec<u8>, LinkError> {
        let (reply, result) = oneshot::channel();
        self.push(Input::Offer(peer, offer, reply));
        overlay_answer(peer, result.await.map_err(|_| LinkError::ShuttingDown)?)
    }

    /// Waits until the peer has received every input queued so far.
    pub(super) async fn fed(&self) -> Result<(), LinkError> {
        let (barrier, fed) = oneshot::channel();
        self.push(Input::Barrier(barrier));
        fed.await.map_err(|_| LinkError::ShuttingDown)
    }
}
