//! One node's transport as a sans-I/O state machine.
//!
//! A [`Peer`] reads no clock, uses no randomness and does no I/O. Its driver reports inputs and the
//! time through `handle_*`, issues commands such as [`send`](Peer::send), drains
//! [`poll_effect`](Peer::poll_effect), and sets a timer from [`poll_timeout`](Peer::poll_timeout).
//! The runtime drives one peer on tokio; tests drive many on virtual time.
//!
//! The modules follow a message's path:
//!
//! ```text
//! in:   links → inbound (verify, reorder, admit) → seal (open) → services, queues, application
//! out:  seal → outbound (pace, reserve, sign) → ring (next hop) → links, or mail if offline
//! ```
//!
//! Each inbound step returns a type that the next one requires: verification yields `Verified`, and
//! durable admission yields `Admitted`. Each module's header states its invariants.
//!
//! Routing and the services cannot reach the peer's fields. Each works through a context that lists
//! what it may do: `services::Context` for a service, and `ring::Context` for routing. `ring_glue`
//! implements the latter, and `ring_api` forwards the public routing methods.
//!
//! Without a replay store, every send and admission is refused with `Refusal::StorageUnavailable`,
//! because state in memory would not survive a restart.

#[doc(hidden)]
pub mod bounds;
mod clock;
#[doc(hidden)]
pub mod codes;
mod counters;
#[doc(hidden)]
pub mod driver;
mod effect;
mod inbound;
mod limits;
mod links;
#[doc(hidden)]
pub mod live;
mod mail;
mod outbound;
pub mod parts;
mod positions;
mod queues;
mod quota;
mod receipts;
mod recovery;
#[doc(hidden)]
pub mod restore;
mod reverts;
mod ring;
mod ring_api;
mod ring_glue;
mod seal;
mod services;
#[doc(hidden)]
pub mod streams;
mod suspension;
mod trace;

/// Mail: messages that other nodes hold for an offline destination.
pub mod inbox {
    pub use crate::mail::*;
}

use std::collections::VecDeque;
use std::sync::Arc;

use overlane_core::e2e::live::LiveFrame;
use overlane_core::identity::{Signer, Verified, VerifyContext};
use overlane_core::ordered::OrderedMap;
use overlane_core::replay::{BatchId, Engine, EngineConfig, Gather, Introducer, Outcome, Ticket};
use overlane_core::store::{Scan, StoreError};
use overlane_core::transaction::{Message, Payload};
use overlane_core::{Class, Did, NetworkId, TransactionDigest};

use overlane_policy::membership::Denied;
use overlane_policy::{Arriving, Policies, PolicyRefusal, fair_share};

pub use clock::CLOCK_CHECK_MS;
pub use counters::Counters;
pub use effect::{Delivery, Effect, Event, SendId};
#[doc(hidden)]
pub use fair_share::Shares;
pub use inbound::dispatch::{DISPATCH_QUEUE_MAX, DISPATCH_QUEUE_MAX_BYTES, PlaceId};
pub use inbound::pipeline::PIPELINE_MAX;
pub use inbound::refusal::Refusal;
pub use inbound::reorder::VerifyTicket;
pub use inbound::{ORPHAN_FRAMES_MAX, VerifyJob, VerifyResult};
pub use limits::Limits;
pub use links::visits::{NEW_VISITS_MIN, VISIT_IDLE_MS, VISITS_MAX};
pub use links::{BAD_ORIGINS, DELEGATIONS_MAX, SlotUse};
pub use outbound::pace::{PACE, PIPE_BYTES, PIPE_FRAMES};
pub use outbound::request::{Outgoing, Receipt, SendError};
pub use outbound::{
    LaneAnswer, PENDING_SENDS_MAX, PENDING_SENDS_MAX_BYTES, RunCounts, SIGNING_MAX,
    SIGNING_MAX_BYTES,
};
pub use overlane_core::replay::Now;
pub use overlane_groups as groups;
pub use overlane_policy::{self as policy, membership};
pub use overlane_refs as refs;
pub use overlane_signal::LinkId;
pub use quota::{QUOTA_NAMESPACE, Quota, Quotas};
pub use receipts::{
    ADMISSIONS_REMEMBERED_MAX, Admission, RECEIPTS_NAMESPACE, RECEIPTS_OWED_MAX,
    RECEIPTS_WAITED_MAX, ReceivedReceipt,
};
pub use ring::neighbour::{NeighbourStatus, Role};
pub use ring::relay_limit::Relaying;
pub use ring::{
    Ask, AskId, FORWARDED_MAX, LEAF_LEASE_MS, LEAF_ROUTES_MAX, LINKS_DEFAULT_MAX, LeafStatus,
    OFFERS_MAX, OWN_SENDS_MAX, OfferId, RECENT_CHUNKS_MAX, RECENT_MAX, REPORTS, RING_RESERVE,
};
pub use seal::{
    ASKED_KEYS_MAX, DAILY_KEY_KEPT_MS, DAILY_KEY_MS, DailyKeyStatus, KEYS_MAX, SealJob, SealResult,
    SealSeed, SealTicket,
};
#[doc(hidden)]
pub use seal::{DailyKeys, claims_sealed};
#[doc(hidden)]
pub use services::blocks::BlockEvent;
pub use services::groups::Heard;
#[doc(hidden)]
pub use services::is_reserved;
pub use trace::{STORIES_MAX, STORY_STEPS_MAX, Step, Story, StoryOf};

use inbound::InboundState;
use inbound::dispatch::Charge;
use inbound::reorder::InboundLane;
use links::LinkTable;
use mail::TakeId;
use outbound::{OutKey, Outbound};
use quota::QuotaState;
use ring::RingState;
use seal::Sealing;
use services::{SUBSYSTEMS, Services};
use trace::Traces;

/// One node's transport: links, admission, routing, sealing and mail.
#[derive(Debug)]
pub struct Peer {
    network: NetworkId,
    did: Did,
    signer: Arc<Signer>,
    engine: Engine<Verified<Payload>>,
    clock: clock::ClockWatch,
    positions: positions::Positions,
    gather: Gather,
    has_store: bool,
    links: LinkTable,
    inbound: InboundState,
    staged: OrderedMap<Ticket, Staged>,
    outbound: Outbound,
    ring: RingState,
    sealing: Sealing,
    live: live::LiveState,
    streams: streams::StreamState,
    counters: Counters,
    failure_reported: bool,
    services: Services,
    quota: QuotaState,
    stories: Traces,
    policies: Policies,
    effects: VecDeque<Effect>,
}

/// The replay engine's outcome for a staged operation.
type Released = Outcome<Verified<Payload>>;

/// The purpose of an operation that is staged in the engine.
#[derive(Debug)]
enum Staged {
    /// Admitting a frame from this link and lane.
    Admission(LinkId, InboundLane, Charge),
    /// Reserving a sequence for a message.
    Reservation(OutKey, SendId, Box<Outgoing>),
    /// Admitting a fetched mail.
    Mail(TransactionDigest),
    /// Ending a mail's custody, for the application or, without an id, for the receive queue.
    Take(Option<TakeId>, TransactionDigest),
}

impl Peer {
    /// Creates a peer that signs with `signer`. `scan` is the content of its replay store, or
    /// `None` if it has no store.
    pub fn new(signer: Arc<Signer>, scan: Option<Scan>, now: Now) -> Self {
        let network = signer.network();
        let did = signer.did();
        let config = EngineConfig::default();
        let has_store = scan.is_some();
        let mut engine = match scan {
            Some(scan) => Engine::restore(config, scan, now),
            None => Engine::new(config),
        };
        engine.distrust_steps(now);
        engine.evict_senders();
        Self {
            network,
            did,
            signer,
            positions: positions::Positions::new(&engine),
            engine,
            clock: clock::ClockWatch::new(now),
            gather: Gather::default(),
            has_store,
            links: LinkTable::default(),
            inbound: InboundState::default(),
            staged: OrderedMap::new(),
            outbound: Outbound::default(),
            ring: RingState::new(did, now.steady_ms),
            sealing: Sealing::default(),
            live: live::LiveState::default(),
            streams: streams::StreamState::default(),
            counters: Counters::default(),
            failure_reported: false,
            services: Services::default(),
            quota: QuotaState::default(),
            stories: Traces::default(),
            policies: Policies::default(),
            effects: VecDeque::new(),
        }
    }

    // State.

    /// This node's DID, which is also its position on the ring.
    pub fn did(&self) -> Did {
        self.did
    }

    /// Counts since the start.
    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// The admitted links, in the order they came up.
    pub fn links(&self) -> impl Iterator<Item = (LinkId, Did)> {
        self.links.iter()
    }

    /// The connection slot of each admitted link, and the number of streams charged to it.
    pub fn slots(&self) -> impl Iterator<Item = (LinkId, SlotUse)> {
        self.links.slots().map(|(link, slot)| {
            let of = SlotUse {
                slot,
                streams: self.engine.charged(Introducer::Slot(slot)),
            };
            (link, of)
        })
    }

    /// The replay engine: its counters, its bounds, its streams.
    pub fn engine(&self) -> &Engine<Verified<Payload>> {
        &self.engine
    }

    /// Whether this node has a replay store, even a failed one.
    pub fn has_store(&self) -> bool {
        self.has_store
    }

    /// The number of partly reassembled messages, their bytes, and how many were abandoned since
    /// the start.
    pub fn in_part(&self) -> (usize, u64, u64) {
        let chunks = &self.inbound.chunks;
        (chunks.sets(), chunks.held_bytes(), chunks.given_up())
    }

    /// Sends that have no result yet.
    pub fn pending_sends(&self) -> usize {
        self.outbound.pending()
    }

    /// The current and peak number of messages that are staged, or admitted and not yet consumed or stored, by class.
    pub fn queues(&self) -> [(usize, usize); Class::ALL.len()] {
        self.inbound.dispatch.occupancy()
    }

    /// Whether no write to a store is outstanding.
    pub fn is_durable(&self) -> bool {
        let staged = self.engine.pending() == 0 && self.staged.is_empty();
        // An admitted message that a worker is opening has yet to reach the receive queue.
        staged && !self.sealing.is_opening() && SUBSYSTEMS.iter().all(|it| it.is_durable(self))
    }

    /// Whether no write, send or effect is outstanding. Frames that await verification or a
    /// dispatch slot do not count, because they are not admitted yet.
    pub fn is_settled(&self) -> bool {
        let staged = self.engine.pending() == 0 && self.staged.is_empty();
        let sent = self.outbound.is_empty() && self.effects.is_empty();
        let parts = SUBSYSTEMS.iter().all(|it| it.is_settled(self));
        staged && sent && self.sealing.is_settled() && parts
    }

    // Configuration, before the first link.

    /// Sets the hooks that run before a message is admitted, and before mail is held for others.
    #[doc(hidden)]
    pub fn ask_policy(&mut self, policies: Policies) {
        self.policies = policies;
        self.share_policy_with_references();
    }

    /// Asks the policy whether a verified payload from the neighbour `from` may be admitted. The
    /// hooks do not see the node's own protocols, forwarded messages or chunks.
    fn policy_allows(&self, payload: &Verified<Payload>, from: Did) -> Result<(), Refusal> {
        let stream = payload.stream();
        if self.links.is_visitor(from) {
            if !self.visit_carries(payload, from) {
                return Err(PolicyRefusal::from(Denied::NotMember(from)).into());
            }
            if self.withholds(from, &payload.message()) {
                return Err(PolicyRefusal::Suspended.into());
            }
            return Ok(());
        }
        self.policies.member(stream.origin)?;
        if stream.destination != self.did || payload.chunk().is_some() {
            return Ok(());
        }
        let message = payload.message();
        if self.withholds(stream.origin, &message) {
            return Err(policy::PolicyRefusal::Suspended.into());
        }
        if stream.class == Class::Control {
            return Ok(());
        }
        // The hook sees a live message once it is open, so that it does not see acknowledgements and probes.
        if is_reserved(&message) || LiveFrame::is_claimed_by(&message) {
            return Ok(());
        }
        self.check_queue()?;
        let is_sealed = payload.is_sealed();
        let arriving = Arriving {
            origin: stream.origin,
            from,
            class: stream.class,
            sequence: payload.sequence(),
            bytes: payload.data_bytes(),
            namespace: match &message {
                Message::Application { namespace, .. } if !is_sealed => Some(namespace.as_str()),
                _ => None,
            },
            is_sealed,
        };
        Ok(self.policies.admit(&arriving)?)
    }

    // Inputs.

    /// A link to `peer` was admitted. `witness_ms` is the peer's current time, if it signed one of
    /// our nonces for the link. It confirms this node's wall clock, which retiring a stream
    /// requires.
    pub fn handle_link_up(&mut self, link: LinkId, peer: Did, witness_ms: Option<u64>, now: Now) {
        if let Some(visit) = self.policies.gate().visit(peer) {
            return self.visit_up(link, peer, visit, now);
        }
        // The peer may have been removed since its handshake.
        if self.policies.member(peer).is_err() {
            return self.effects.push_back(Effect::Close { link });
        }
        if let Some(witness_ms) = witness_ms {
            self.engine.handle_witness(witness_ms, now);
        }
        let Some(slot) = self.engine.claim_slot(peer) else {
            self.counters.links_without_slot = self.counters.links_without_slot.saturating_add(1);
            return self.effects.push_back(Effect::Close { link });
        };
        self.links.up(link, peer, slot, now.steady_ms);
        self.emit(Event::LinkUp { link, peer });
        self.ring.routing_link_up(peer, now);
        self.router().links_changed(peer, now);
        self.check_linked(peer, now);
        self.live_link_changed(peer, now);
        self.streams.note_change();
        for subsystem in SUBSYSTEMS {
            subsystem.link_up(self, peer, now);
        }
        self.settle(now);
    }

    /// A link is superseded by another. It accepts no more frames, but may still deliver some.
    pub fn handle_link_leaving(&mut self, link: LinkId) {
        self.links.gone(link);
        self.outbound.strays = None;
    }

    /// A link went down. Its complete frames are still admitted, within [`ORPHAN_FRAMES_MAX`].
    /// Sends that wait for its lanes are rerouted or fail.
    pub fn handle_link_down(&mut self, link: LinkId, reason: &str, now: Now) {
        let Some(peer) = self.links.down(link) else {
            return;
        };
        if self
            .links
            .link(link)
            .is_some_and(|state| state.visit.is_some())
        {
            return self.visit_down(link, peer, now);
        }
        let reason = reason.to_owned();
        self.emit(Event::LinkDown { link, peer, reason });
        self.router().links_changed(peer, now);
        self.handle_orphans(link, peer, now);
        self.abandon_lanes(link, peer, now);
        self.streams.note_change();
        if self.links.to(peer).is_none() {
            self.ring.routing_link_down(peer, now);
            // A refused leaf closes its link.
            self.share_leaf_refusals(now);
            self.live_link_changed(peer, now);
            for subsystem in SUBSYSTEMS {
                subsystem.link_down(self, peer, now);
            }
        }
        self.settle(now);
    }

    /// The write of a batch finished.
    pub fn handle_batch_done(&mut self, batch: BatchId, result: Result<(), StoreError>, now: Now) {
        if let Err(error) = &result {
            tracing::error!(%error, "cannot commit a batch of replay records");
        }
        if let Err(stray) = self.engine.batch_done(batch, result) {
            tracing::error!(%stray, "internal error: a batch was reported twice");
        }
        if let (false, Some(error)) = (self.failure_reported, self.engine.failure()) {
            let error = error.clone();
            self.failure_reported = true;
            self.emit(Event::StoreFailed { error });
        }
        self.settle(now);
    }

    /// Handles timers. Call it at [`poll_timeout`](Self::poll_timeout) or later.
    pub fn handle_timeout(&mut self, now: Now) {
        for stream in self.outbound.due(now.steady_ms) {
            self.reserve(stream, now);
        }
        self.live_timeout(now);
        self.checks_timeout(now);
        self.visits_timeout(now);
        self.router().timeout(now);
        for subsystem in SUBSYSTEMS {
            subsystem.timeout(self, now);
        }
        for lane in self.outbound.due_lanes(now.steady_ms) {
            self.pump_out_lane(lane, now);
        }
        self.inbound.chunks.give_up(now);
        self.settle(now);
    }

    // Commands.

    /// Switches to another delegation of the same account, which affects no stream. Returns `false`
    /// and changes nothing if `signer` is for another account or network.
    #[must_use]
    pub fn rotate(&mut self, signer: Arc<Signer>) -> bool {
        let same = signer.did() == self.did && signer.network() == self.network;
        if same {
            self.signer = signer;
        }
        same
    }

    // Outputs.

    /// The next effect. A batch comes last, so that all earlier inputs share it. It may also wait,
    /// for a bounded time, for frames that are being verified.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        let next = self.effects.pop_front();
        let next = next.or_else(|| {
            let verifying = self.inbound.arrivals.verifying();
            let batch = self.gather.take_batch(&mut self.engine, verifying);
            batch.map(Effect::Write)
        });
        next.or_else(|| SUBSYSTEMS.iter().find_map(|it| it.poll_commit(self)))
    }

    /// When [`handle_timeout`](Self::handle_timeout) is next due, on the monotonic clock.
    pub fn poll_timeout(&self) -> Option<u64> {
        let due = [
            self.outbound.due_ms(),
            self.ring.due_ms(),
            self.live.due_ms(),
            self.streams.due_ms(),
            self.checks_due_ms(),
            self.links.visits_due_ms,
            self.inbound.chunks.due_ms(),
            SUBSYSTEMS.iter().filter_map(|it| it.due_ms(self)).min(),
        ];
        due.into_iter().flatten().min()
    }

    /// Does all pending work.
    fn settle(&mut self, now: Now) {
        loop {
            self.settle_engine(now);
            let has_worked = SUBSYSTEMS
                .iter()
                .any(|subsystem| subsystem.settle(self, now));
            if !has_worked && !self.settle_streams(now) {
                return;
            }
        }
    }

    /// Handles the engine's outcomes in the order they were staged, and resumes the work that
    /// waited for them.
    fn settle_engine(&mut self, now: Now) {
        loop {
            while let Some((ticket, outcome)) = self.engine.poll_outcome() {
                match self.staged.remove(&ticket) {
                    Some(Staged::Admission(link, lane, charge)) => {
                        self.released(link, lane, charge, outcome, now);
                    }
                    Some(Staged::Reservation(stream, id, outgoing)) => {
                        self.reserved(stream, id, *outgoing, outcome, now);
                    }
                    Some(Staged::Mail(digest)) => {
                        self.mail_service(now).admitted_mail(digest, outcome)
                    }
                    Some(Staged::Take(id, digest)) => {
                        self.mail_service(now).taken_mail(id, digest, outcome)
                    }
                    None => {}
                }
            }
            match self.outbound.next_freed() {
                Some(stream) => self.reserve(stream, now),
                None if self.resume_bulk(now) || self.router().pump(now) => {}
                None => return,
            }
        }
    }

    fn emit(&mut self, event: Event) {
        self.services.delivery.observe(&event);
        self.live.observe(&event);
        self.effects.push_back(Effect::Event(event));
    }

    fn verify_context(&self, now: Now) -> VerifyContext {
        VerifyContext {
            network: self.network,
            now_ms: now.wall_ms,
        }
    }
}
