//! The protocols that run on top of admission, and how the [`Peer`] dispatches to them.
//!
//! A [`Service`] uses the transport, and sees only a [`Context`]. To add one, put its state in
//! [`Services`] and list it in [`SUBSYSTEMS`]. The transport's own notices (quotas, declined relays
//! and clock steps) control its lanes and links, so they implement [`Subsystem`] directly.
//!
//! A message in a reserved namespace never reaches the application. It goes to the subsystem that
//! claims it, or is counted and dropped. It holds its dispatch slot until the subsystem frees it,
//! so a slow store applies backpressure to the sender.

pub(crate) mod blocks;
mod context;
pub(crate) mod groups;
mod refs;
pub(crate) mod roster;

use std::fmt::Debug;

use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::transaction::{Data, Message};
use overlane_core::{Class, Did, TransactionDigest, TxId};

use crate::clock::ClockSubsystem;
use crate::inbound::dispatch::Charge;
use crate::inbound::reorder::InboundLane;
use crate::mail::{MailState, is_mail_protocol};
use crate::positions::PositionSubsystem;
use crate::queues::QueuePort;
use crate::quota::QuotaSubsystem;
use crate::receipts::Receipts;
use crate::refs::{RESERVED_NAMESPACES, notice_in};
use crate::ring_glue::RelaySubsystem;
use crate::{Delivery, Effect, LinkId, Now, Outgoing, Peer, Receipt, SendError, SendId};
use blocks::BlockService;
use context::attach;
pub(crate) use context::{Context, Service};
use groups::GroupService;
use refs::ReferenceService;
use roster::RosterService;

/// Every subsystem, in the order that its hooks run.
pub(crate) const SUBSYSTEMS: &[&dyn Subsystem] = &[
    attach::<ReferenceService>(),
    attach::<BlockService>(),
    attach::<GroupService>(),
    attach::<MailState>(),
    attach::<Receipts>(),
    attach::<QueuePort>(),
    &QuotaSubsystem,
    attach::<RosterService>(),
    &RelaySubsystem,
    &ClockSubsystem,
    &PositionSubsystem,
];

/// The state of all services.
#[derive(Debug, Default)]
pub(crate) struct Services {
    own_sends: OwnSends,
    references: ReferenceService,
    blocks: BlockService,
    groups: GroupService,
    roster: RosterService,
    pub(crate) mail: MailState,
    pub(crate) receipts: Receipts,
    pub(crate) delivery: QueuePort,
}

impl Services {
    pub(crate) fn may_take_visit(&self, id: SendId) -> bool {
        self.own_sends.for_visits.contains(&id)
    }

    /// Whether admitting this transaction left its body here. With a queue, a crash can come
    /// between admission and storage.
    fn has_body_of(&self, digest: &TransactionDigest) -> bool {
        !self.delivery.attached || self.mail.is_confirmed(digest)
    }
}

/// The result of a send: the message is in a lane, or it was not sent.
pub(crate) type SendResult = Result<Receipt, SendError>;

/// When a subsystem receives its messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Directly after admission. The message is not unsealed and raises no `Admitted` event.
    Admitted,
    /// After unsealing, in order with the origin's other messages of that class.
    Opened,
}

/// An admitted message that holds a dispatch slot.
#[derive(Debug)]
pub(crate) struct Inbound {
    pub(crate) delivery: Delivery,
    /// The link that it arrived on, which may be down by now.
    pub(crate) link: LinkId,
    /// The lane that its dispatch slot is charged to.
    pub(crate) lane: InboundLane,
}

/// A protocol attached to a [`Peer`]. Hooks must not call `Peer::settle`: their caller does.
pub(crate) trait Subsystem: Debug + Sync {
    /// When it receives its messages.
    fn stage(&self) -> Stage {
        Stage::Opened
    }

    /// Whether other messages may overtake its large ones.
    fn is_bulk(&self) -> bool {
        false
    }

    /// Whether it handles this message.
    fn claims(&self, peer: &Peer, message: &Message<'_>) -> bool;

    /// Handles a claimed message. It must call `peer.free_slot(lane, Charge::Service, now)` once, now or later.
    fn receive(&self, peer: &mut Peer, inbound: Inbound, now: Now);

    /// A link to `remote` came up. Another may be up already.
    fn link_up(&self, _peer: &mut Peer, _remote: Did, _now: Now) {}

    /// The last usable link to `remote` went down.
    fn link_down(&self, _peer: &mut Peer, _remote: Did, _now: Now) {}

    /// When it next needs [`timeout`](Self::timeout), on the monotonic clock.
    fn due_ms(&self, _peer: &Peer) -> Option<u64> {
        None
    }

    /// A timer of the peer fired, not necessarily its own.
    fn timeout(&self, _peer: &mut Peer, _now: Now) {}

    /// Does pending work after any input. It is called again as long as it returns `true`.
    fn settle(&self, _peer: &mut Peer, _now: Now) -> bool {
        false
    }

    /// Its next commit. Polled only when no other effect is left, so that changes share a commit.
    fn poll_commit(&self, _peer: &mut Peer) -> Option<Effect> {
        None
    }

    /// One of its own sends finished. This can happen inside [`Peer::send_own`].
    fn own_send_done(&self, _peer: &mut Peer, _id: SendId, _to: Did, _result: &SendResult) {}

    /// Whether it has no commit outstanding. Shutdown always waits for this.
    fn is_durable(&self, _peer: &Peer) -> bool {
        true
    }

    /// Whether it has no work outstanding. Shutdown waits briefly for this.
    fn is_settled(&self, peer: &Peer) -> bool {
        self.is_durable(peer)
    }
}

/// The subsystems' sends in flight, and the source of their ids.
#[derive(Debug, Default)]
struct OwnSends {
    /// Secret, so that transaction ids are unpredictable.
    seed: [u8; 32],
    drawn: u64,
    in_flight: OrderedMap<SendId, (&'static dyn Subsystem, Did)>,
    /// Unsealed sends that must not pass through a relay.
    direct_only: OrderedSet<SendId>,
    /// Those of them that a visit may carry.
    for_visits: OrderedSet<SendId>,
}

/// Key derivation context of [`OwnSends::seed`].
const SEED_CONTEXT: &str = "overlane names of own sends";

/// Marks the range of send ids that neither a driver nor the ring uses.
const OWN_SENDS: u64 = 1 << 62;

impl Peer {
    /// Mixes a random `seed` into the transaction ids of the node's own messages.
    pub(crate) fn name_own_messages(&mut self, seed: [u8; 32]) {
        let seeds = [self.services.own_sends.seed, seed].concat();
        self.services.own_sends.seed = blake3::derive_key(SEED_CONTEXT, &seeds);
    }

    /// Allocates the ids for [`submit_own`](Self::submit_own).
    pub(crate) fn next_own_send(&mut self) -> (SendId, TxId) {
        let sends = &mut self.services.own_sends;
        let id = SendId(OWN_SENDS | sends.drawn);
        let hash = blake3::keyed_hash(&sends.seed, &sends.drawn.to_be_bytes());
        sends.drawn = sends.drawn.wrapping_add(1) % OWN_SENDS;
        (
            id,
            TxId(hash.as_bytes().first_chunk().copied().unwrap_or_default()),
        )
    }

    /// Sends an unsealed message. The result goes to [`Subsystem::own_send_done`] of `owner`.
    pub(crate) fn send_own(
        &mut self,
        owner: &'static dyn Subsystem,
        to: Did,
        data: Data,
        now: Now,
    ) {
        let (id, tx_id) = self.next_own_send();
        self.submit_own(owner, id, Outgoing::new(to, data, tx_id), now);
    }

    /// Like [`send_own`](Self::send_own), with the caller's id and options, such as sealing.
    pub(crate) fn submit_own(
        &mut self,
        owner: &'static dyn Subsystem,
        id: SendId,
        outgoing: Outgoing,
        now: Now,
    ) {
        let to = outgoing.destination;
        self.claim_send(owner, id, to);
        if self.withholds_outgoing(to, &outgoing.data.message()) {
            return self.sent(id, Err(SendError::Suspended));
        }
        match self.check_send(to, now) {
            Ok(()) => {}
            Err(SendError::Unreachable { .. }) if self.visit_route(id, to).is_some() => {}
            Err(error) => return self.sent(id, Err(error)),
        }
        if !self.outbound.begin(id, to, outgoing.data_bytes()) {
            return self.sent(id, Err(SendError::TooManyPending));
        }
        // A control message has a lane of its own, so it need not keep its place behind a download.
        if owner.is_bulk() && outgoing.data.class() != Class::Control {
            self.begin_bulk_send(id, outgoing, now);
        } else {
            self.begin_send(id, outgoing, now);
        }
    }

    /// Routes the result of send `id` to `owner`.
    pub(crate) fn claim_send(&mut self, owner: &'static dyn Subsystem, id: SendId, to: Did) {
        self.services.own_sends.in_flight.insert(id, (owner, to));
    }

    /// Whether a send may be handed to `next_hop`.
    pub(crate) fn may_route(&self, id: SendId, destination: Did, next_hop: Did) -> bool {
        next_hop == destination || !self.services.own_sends.direct_only.contains(&id)
    }

    /// Reports a send's result to the subsystem that owns it, or else to the application.
    pub(crate) fn route_result(&mut self, id: SendId, result: SendResult) {
        self.services.mail.note_sent(id, &result);
        if let Some((owner, to)) = self.services.own_sends.in_flight.remove(&id) {
            self.services.own_sends.direct_only.remove(&id);
            self.services.own_sends.for_visits.remove(&id);
            return owner.own_send_done(self, id, to, &result);
        }
        self.effects.push_back(Effect::Sent { id, result });
    }

    /// Passes a message to the subsystem that claims it at this stage, or returns it.
    pub(crate) fn route_inbound(
        &mut self,
        stage: Stage,
        inbound: Inbound,
        charge: Charge,
        now: Now,
    ) -> Option<Delivery> {
        let message = inbound.delivery.item().message();
        let owner = SUBSYSTEMS
            .iter()
            .find(|it| it.stage() == stage && it.claims(self, &message));
        let reserved = stage == Stage::Opened && in_reserved_namespace(&message);
        if owner.is_none() && !reserved {
            return Some(inbound.delivery);
        }
        self.counters.own_received = self.counters.own_received.saturating_add(1);
        let (neighbour, class) = inbound.lane;
        self.inbound
            .dispatch
            .pass_to_service(class, neighbour, charge);
        match owner {
            Some(owner) => owner.receive(self, inbound, now),
            None => {
                self.counters.unclaimed = self.counters.unclaimed.saturating_add(1);
                self.free_slot(inbound.lane, Charge::Service, now);
            }
        }
        None
    }
}

/// The namespace of an application message.
pub(crate) fn namespace_of<'m>(message: &'m Message<'_>) -> Option<&'m str> {
    match message {
        Message::Application { namespace, .. } => Some(namespace.as_str()),
        _ => None,
    }
}

fn in_reserved_namespace(message: &Message<'_>) -> bool {
    namespace_of(message).is_some_and(|it| it.starts_with(RESERVED_NAMESPACES))
}

/// Whether only the node itself may send this message.
pub fn is_reserved(message: &Message<'_>) -> bool {
    is_mail_protocol(message) || in_reserved_namespace(message) || notice_in(message).is_some()
}
