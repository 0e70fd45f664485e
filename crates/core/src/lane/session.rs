//! The state machine of one link generation, from its first HELLO to its last FIN.
//!
//! The driver reports events on four ordered, reliable channels with the `handle_…` methods. The
//! user queues frames and reports those that it has consumed. The `poll_…` methods return the
//! session's outputs; call each until it returns `None`. Payload frames are not interpreted.
//!
//! Tests check these invariants: order per class, no loss or duplication while the link is open,
//! credit, progress, liveness, bounded memory with any peer, and that a stalled handler blocks only
//! its own lane.

use bytes::Bytes;

use super::bounds::{
    BATCH_MAX_FRAMES, FIN_DEADLINE_MS, HANDSHAKE_DEADLINE_MS, HANDSHAKE_STRETCH_MAX,
    HELLO_RESEND_MAX_MS, HELLO_RESEND_MIN_MS, HELLO_RESEND_SLOW_MS, LINGER_MS,
    LINK_WINDOW_DEFAULT_BYTES, MISSED_WAITS_MS, WINDOW_SCALE_MAX, WINDOW_SCALE_STEP_MS,
    WINDOW_SCALE_WIDE_STEP_MS,
};
use super::channel::{Channel, Drain, Fin, Kind};
use super::control::{Hello, QuotaHint, Windows};
use super::credit::{Incoming, Outgoing};
use super::delegations::{DelegationCache, SentDelegations};
use super::liveness::{Liveness, ProbeIntervals};
use super::numbers::Numbers;
use super::per_lane::PerLane;
use super::queue::Outbound;
use super::reason::{CloseReason, SendError};
use super::rules::Rules;
use super::status::{Counters, LaneStatus, SessionStatus};
use crate::ids::{Class, NetworkId};
use crate::wire::frame::{Frame, FrameError};

/// The configuration of a session.
#[derive(Debug, Clone)]
pub struct SessionConfig {
    /// This node's network.
    pub network: NetworkId,
    /// This side's receive windows.
    pub windows: Windows,
    /// The quota that this node applies as a destination.
    pub quota: QuotaHint,
    /// The maximum window scale for a distant peer. Lower it if the socket buffer cannot hold
    /// [`WINDOW_SCALE_MAX`] windows.
    pub window_scale_max: u8,
    /// An arbitrary seed for the jitter of HELLO retransmissions.
    pub jitter_seed: u64,
    /// How long the handshake may take.
    pub handshake_deadline_ms: u64,
    /// How long closing may take.
    pub fin_deadline_ms: u64,
    pub(super) rules: Rules,
}

impl SessionConfig {
    /// The defaults, for a node of this network.
    pub fn new(network: NetworkId) -> Self {
        Self {
            network,
            windows: Windows::default(),
            window_scale_max: WINDOW_SCALE_MAX,
            quota: QuotaHint::default(),
            jitter_seed: 0,
            handshake_deadline_ms: HANDSHAKE_DEADLINE_MS,
            fin_deadline_ms: FIN_DEADLINE_MS,
            rules: Rules::PROTOCOL,
        }
    }

    /// Sends each HELLO once, for a transport that loses nothing while its channels open. On a slow
    /// line repeats delay the opening, and make TCP overestimate the path.
    pub fn send_hello_once(&mut self) {
        self.rules.hello_quick = 0;
    }
}

/// A message to send on a channel. The driver calls [`Session::handle_accepted`] once for each, in
/// order, when the send buffer has accepted it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transmit {
    /// The channel.
    pub class: Class,
    /// The whole message.
    pub bytes: Vec<u8>,
}

/// An event for the session's user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SessionEvent {
    /// All four channels work in both directions. Emitted once, before any frame.
    Open {
        /// The peer's parameters.
        peer: Hello,
    },
    /// Received payload frames, in lane order. The user must report each with [`Session::taken`]
    /// once it is consumed.
    Frames {
        /// The lane that they arrived on.
        class: Class,
        /// One or more whole frames, including their markers.
        frames: Vec<Bytes>,
    },
    /// A lane that refused a frame ([`SendError::LaneFull`]) has room again, or has drained as
    /// [`Session::await_drain`] asked.
    Room {
        /// The lane.
        class: Class,
    },
    /// The link has ended, and the driver must close the transport. Emitted once, after every
    /// received frame.
    Closed {
        /// The reason.
        reason: CloseReason,
    },
}

/// The lifecycle phase of a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(
    feature = "inspect",
    derive(serde::Serialize),
    serde(rename_all = "snake_case")
)]
pub enum Phase {
    /// HELLOs are being exchanged.
    Opening,
    /// Data flows.
    Open,
    /// Queued frames are being sent, and then the link ends.
    Closing,
    /// Nothing more is sent.
    Ended,
}

/// The initiator and deadlines of a graceful close.
#[derive(Debug, Clone)]
pub(super) struct Closing {
    pub(super) clean: CloseReason,
    pub(super) deadline_ms: u64,
    pub(super) linger_until_ms: Option<u64>,
}

/// The state machine of one link generation. The driver feeds it with the `handle_…` methods and
/// drains the `poll_…` methods.
#[derive(Debug)]
pub struct Session {
    pub(super) config: SessionConfig,
    pub(super) now_ms: u64,
    pub(super) started_ms: u64,
    pub(super) phase: Phase,
    pub(super) closing: Option<Closing>,
    pub(super) ended: Option<CloseReason>,
    pub(super) open_unreported: bool,
    /// The link was open before it ended.
    pub(super) was_open: bool,
    pub(super) peer: Option<Hello>,
    pub(super) channels: PerLane<Channel>,
    pub(super) outbound: Outbound,
    pub(super) outgoing: Outgoing,
    pub(super) incoming: Incoming,
    /// The delegations that this side has sent inline. `held` has those that it has received.
    pub(super) shown: SentDelegations,
    pub(super) held: DelegationCache,
    pub(super) numbers: Numbers,
    /// This side has signalled that it grants early, so the peer relies on that.
    pub(super) early_shown: bool,
    pub(super) liveness: Liveness,
    /// The latest PING received. One PONG also answers all earlier ones.
    pub(super) pong_owed: Option<u64>,
    pub(super) jitter: u64,
    pub(super) next_out: usize,
    pub(super) counters: Counters,
}

impl Session {
    /// Creates a session whose transport is still connecting.
    pub fn new(config: SessionConfig, now_ms: u64) -> Self {
        let rules = config.rules;
        Self {
            now_ms,
            started_ms: now_ms,
            phase: Phase::Opening,
            closing: None,
            ended: None,
            open_unreported: false,
            was_open: false,
            peer: None,
            channels: PerLane::default(),
            outbound: Outbound::new(rules),
            outgoing: Outgoing::default(),
            incoming: Incoming::new(config.windows, rules),
            shown: SentDelegations::new(rules),
            held: DelegationCache::new(rules),
            numbers: Numbers::default(),
            early_shown: false,
            liveness: Liveness::default(),
            pong_owed: None,
            jitter: config.jitter_seed,
            next_out: 0,
            counters: Counters::default(),
            config,
        }
    }

    /// Probes less often, for a transport that detects a dead path itself. A probe is due `active_ms`
    /// after the last answer if payload was sent since, and otherwise after `idle_ms`.
    pub fn set_probe_intervals(&mut self, active_ms: u64, idle_ms: u64) {
        self.liveness.intervals = ProbeIntervals { active_ms, idle_ms };
    }

    // Inputs from the driver.

    /// The transport can send on this class's channel.
    pub fn handle_channel_open(&mut self, class: Class, now_ms: u64) {
        self.advance(now_ms);
        let now_ms = self.now_ms;
        let channel = self.channels.of_mut(class);
        if !channel.opened {
            channel.opened = true;
            channel.hello_due_ms = now_ms;
        }
    }

    /// Handles a message from this class's channel. It is always accepted at once.
    pub fn handle_message(&mut self, class: Class, message: impl Into<Bytes>, now_ms: u64) {
        self.take_message(class, message.into(), now_ms);
    }

    fn take_message(&mut self, class: Class, message: Bytes, now_ms: u64) {
        self.advance(now_ms);
        if self.phase == Phase::Ended {
            self.counters.messages_after_end += 1;
            return;
        }
        self.counters.messages_received += 1;
        match self.receive(class, message) {
            Ok(()) => self.settle(),
            Err(violation) => self.end(violation.into()),
        }
    }

    /// The channel's send buffer has accepted the oldest message that was handed out for it.
    pub fn handle_accepted(&mut self, class: Class, now_ms: u64) {
        self.advance(now_ms);
        self.channels.of_mut(class).accepted();
    }

    /// The transport made progress at `at_ms`: it completed a stage of its own handshake, or moved
    /// part of a backlog in either direction. Timeouts then count from that time, within a bound.
    /// Keepalives are no progress. One call before each [`Session::handle_timeout`] is enough.
    pub fn handle_progress(&mut self, at_ms: u64) {
        self.liveness.progressed(at_ms);
    }

    /// Runs the timers. Call it at or after [`Session::poll_timeout`].
    pub fn handle_timeout(&mut self, now_ms: u64) {
        self.advance(now_ms);
        match self.phase {
            Phase::Opening if self.now_ms >= self.handshake_deadline_ms() => {
                let reason = CloseReason::HandshakeTimeout {
                    deadline_ms: self.config.handshake_deadline_ms,
                    waiting: self.waiting_lanes(),
                };
                self.end(reason);
            }
            Phase::Opening | Phase::Ended => {}
            Phase::Open | Phase::Closing => {
                self.liveness.handle_timeout(self.now_ms);
                let undrained_bytes = self.outgoing.undrained_bytes();
                if let Some(unanswered_ms) = self.liveness.gone(self.now_ms, undrained_bytes) {
                    self.end(CloseReason::Gone { unanswered_ms });
                }
                self.settle();
            }
        }
    }

    /// The transport has closed. Frames that have already arrived are still delivered.
    pub fn handle_transport_closed(&mut self, reason: String, now_ms: u64) {
        self.advance(now_ms);
        let clean = self.closing.as_ref().filter(|_| self.is_finished());
        let reason = match clean {
            Some(closing) => closing.clean.clone(),
            None => CloseReason::Transport(reason),
        };
        self.end(reason);
    }

    // Calls from the user.

    /// Queues a payload frame, its marker included. Never waits; may be called before the link is
    /// open.
    ///
    /// # Errors
    /// [`SendError`]; the frame was not queued.
    pub fn send(&mut self, class: Class, frame: Vec<u8>) -> Result<(), SendError> {
        if !self.takes_frames() {
            return Err(SendError::Ended);
        }
        match Frame::split(&frame) {
            Ok(Frame::Payload(_)) => {}
            Ok(Frame::Control(_) | Frame::Batch(_)) => {
                return Err(SendError::NotPayload(FrameError::UnknownMarker));
            }
            Err(error) => return Err(SendError::NotPayload(error)),
        }
        let pushed = self.outbound.push(class, frame);
        self.counters.sends_refused += u64::from(pushed.is_err());
        pushed
    }

    /// Asks for a [`SessionEvent::Room`] once the transport has accepted the frames that are in the lane now.
    pub fn await_drain(&mut self, class: Class) {
        let queued = self.outbound.queued(class) as u64;
        let awaited = self.outgoing.payloads(class).saturating_add(queued);
        self.channels.of_mut(class).drain = Some(Drain::Queued(awaited));
    }

    /// Sets how many bytes this link may queue beyond its lanes' reserves, so that a node can bound
    /// all its links together.
    pub fn spare(&mut self, bytes: usize) {
        self.outbound.spare(bytes);
    }

    /// Reports that the application has consumed the oldest `frames` delivered frames of a lane.
    pub fn taken(&mut self, class: Class, frames: usize, now_ms: u64) {
        self.advance(now_ms);
        let without = self.incoming.taken(class, frames) as u64;
        let counted = &mut self.counters.takes_without_frame;
        *counted = counted.saturating_add(without);
    }

    /// Ends the link once everything that is queued was delivered, or the deadline passes. A link
    /// that is not open yet ends at once.
    pub fn close(&mut self, now_ms: u64) {
        self.advance(now_ms);
        match self.phase {
            Phase::Opening => self.end(CloseReason::Local),
            Phase::Open => self.begin_closing(CloseReason::Local),
            Phase::Closing | Phase::Ended => {}
        }
        self.settle();
    }

    // Outputs.

    /// Returns the next event for the user. Frames come one at a time, round robin across lanes.
    pub fn poll_event(&mut self) -> Option<SessionEvent> {
        self.next_event(1)
    }

    /// Like [`poll_event`](Self::poll_event), but returns the frames of one message together.
    pub fn poll_event_together(&mut self) -> Option<SessionEvent> {
        self.next_event(BATCH_MAX_FRAMES)
    }

    fn next_event(&mut self, frames_max: usize) -> Option<SessionEvent> {
        if let Some(peer) = self.peer.filter(|_| self.open_unreported) {
            self.open_unreported = false;
            return Some(SessionEvent::Open { peer });
        }
        if let Some(class) = self
            .takes_frames()
            .then(|| self.outbound.poll_room())
            .flatten()
        {
            return Some(SessionEvent::Room { class });
        }
        for (class, channel) in self.channels.each_mut() {
            if channel.poll_drained(self.outgoing.payloads(class)) {
                return Some(SessionEvent::Room { class });
            }
        }
        if self.was_opened() {
            for turn in 0..Class::ALL.len() {
                let at = (self.next_out + turn) % Class::ALL.len();
                let Some(&class) = Class::ALL.get(at) else {
                    continue;
                };
                if let Some(frames) = self.next_frames(class, frames_max) {
                    self.next_out = at + 1;
                    return Some(SessionEvent::Frames { class, frames });
                }
            }
        }
        let reason = self.ended.take()?;
        Some(SessionEvent::Closed { reason })
    }

    /// When [`Session::handle_timeout`] is next due, in the clock that the driver passes in.
    pub fn poll_timeout(&self) -> Option<u64> {
        match self.phase {
            Phase::Ended => None,
            Phase::Opening => {
                let quick = self.config.rules.hello_quick;
                let hellos = self.channels.iter();
                let hellos = hellos.filter(|channel| channel.awaits_hello(quick));
                let hellos = hellos.map(|channel| channel.hello_due_ms);
                hellos.chain([self.handshake_deadline_ms()]).min()
            }
            Phase::Open | Phase::Closing => {
                let closing = self.closing.as_ref();
                let until = |closing: &Closing| {
                    let linger_ms = closing.linger_until_ms.unwrap_or(u64::MAX);
                    linger_ms.min(closing.deadline_ms)
                };
                let closing = closing.map_or(u64::MAX, until);
                let missed = self.incoming.missed_since_ms();
                let missed = missed.map_or(u64::MAX, |at| at.saturating_add(MISSED_WAITS_MS));
                let probe = self.liveness.timeout_ms(self.outgoing.undrained_bytes());
                Some(closing.min(missed).min(probe))
            }
        }
    }

    /// The lane's next frames. A frame that is missing a delegation is held until the delegation
    /// arrives, the wait times out, or the link ends.
    fn next_frames(&mut self, class: Class, most: usize) -> Option<Vec<Bytes>> {
        if let Some(since_ms) = self.incoming.head_missed_since_ms(class) {
            let waits = since_ms.saturating_add(MISSED_WAITS_MS) > self.now_ms;
            if waits && self.phase != Phase::Ended {
                return None;
            }
            self.held.lost = self.held.lost.saturating_add(1);
        }
        self.incoming.hand_out(class, most)
    }

    // State queries.

    /// The current phase.
    pub fn phase(&self) -> Phase {
        self.phase
    }

    /// The peer's parameters, once its HELLO has arrived.
    pub fn peer(&self) -> Option<&Hello> {
        self.peer.as_ref()
    }

    /// Frames that were queued or sent and that the other side has not confirmed.
    pub fn unconfirmed(&self) -> u64 {
        let lanes = self.channels.each();
        let open = lanes.filter(|(_, channel)| !matches!(channel.fin, Fin::Answered { .. }));
        let sent: u64 = open
            .map(|(class, _)| self.outgoing.unpassed_payloads(class))
            .sum();
        sent.saturating_add(self.outbound.queued_total() as u64)
    }

    /// The bytes queued beyond the lanes' reserves.
    pub fn shared_queued_bytes(&self) -> usize {
        self.outbound.shared_bytes()
    }

    /// Whether a frame of this size would take the lane over its reserve. Only such frames count
    /// against the node's budget.
    pub fn exceeds_reserve(&self, class: Class, size_bytes: usize) -> bool {
        self.outbound.exceeds_reserve(class, size_bytes)
    }

    /// The number of frames queued in a lane.
    pub fn queued(&self, class: Class) -> usize {
        self.outbound.queued(class)
    }

    /// Whether a grant is due or the link is not in the open phase. The driver should then poll for
    /// messages to send.
    pub fn owes_grant(&self) -> bool {
        self.phase != Phase::Open || self.incoming.grant_due()
    }

    /// Whether a lane has refused a frame and not yet reported room.
    pub fn owes_room(&self) -> bool {
        self.takes_frames() && self.outbound.has_refused()
    }

    /// The bytes that this session buffers: queued for sending, or received but not yet consumed.
    pub fn held_bytes(&self) -> u64 {
        let queued = self.outbound.queued_bytes() as u64;
        queued.saturating_add(self.incoming.untaken_bytes())
    }

    /// Queues, windows and counters, for an operator.
    pub fn status(&self) -> SessionStatus {
        let windows = self.peer.map(|hello| hello.windows);
        let lane = |class| {
            let under_way = self.outgoing.unpassed_frames(class);
            let scale = self.outgoing.scale();
            let granted = windows.map_or(0, |windows| windows.times(scale).lane_frames);
            LaneStatus {
                queued: self.outbound.queued_frames(class),
                queued_bytes: self.outbound.queued_lane_bytes(class),
                in_flight: self.channels.of(class).in_flight(Kind::Payload),
                credit: granted.saturating_sub(under_way),
                untaken: self.incoming.untaken_frames(class),
                sent: self.outgoing.payloads(class),
                received: self.incoming.received_payloads(class),
            }
        };
        SessionStatus {
            phase: self.phase,
            lanes: PerLane(Class::ALL.map(lane)),
            undrained_bytes: self.outgoing.undrained_bytes(),
            unanswered_control: self.numbers.unanswered(),
            round_trip_ms: self.liveness.round_trip_ms(),
            window_scales: (self.incoming.granted_scale(), self.outgoing.scale()),
            counters: Counters {
                references_sent: self.shown.referred,
                references_missed: self.held.missed,
                references_lost: self.held.lost,
                ..self.counters
            },
        }
    }

    // State transitions.

    pub(super) fn advance(&mut self, now_ms: u64) {
        self.now_ms = self.now_ms.max(now_ms);
    }

    /// Moves to the next phase if its conditions are met.
    pub(super) fn settle(&mut self) {
        if self.phase == Phase::Opening && self.channels.iter().all(Channel::is_ready) {
            self.phase = Phase::Open;
            self.open_unreported = true;
            self.widen();
            self.liveness.answered(self.now_ms);
            self.liveness.opened(self.now_ms);
        }
        let peer_fin = self
            .channels
            .iter()
            .any(|channel| channel.peer_fin.is_some());
        if self.phase == Phase::Open && peer_fin {
            self.begin_closing(CloseReason::Peer);
        }
        self.settle_closing();
    }

    fn begin_closing(&mut self, clean: CloseReason) {
        if !self.config.rules.fin_waits {
            return self.end(clean);
        }
        self.phase = Phase::Closing;
        self.closing = Some(Closing {
            clean,
            deadline_ms: self.now_ms.saturating_add(self.config.fin_deadline_ms),
            linger_until_ms: None,
        });
    }

    /// Ends a closing link: at once if the peer is known to have everything, after a linger if only
    /// this side's last FIN-ACKs may be in flight, and at the deadline in any case.
    fn settle_closing(&mut self) {
        let finished = self.is_finished();
        let known = self.channels.iter().all(Channel::is_known_finished);
        let unconfirmed = self.unconfirmed();
        let Some(closing) = self
            .closing
            .as_mut()
            .filter(|_| self.phase == Phase::Closing)
        else {
            return;
        };
        if finished && !known && closing.linger_until_ms.is_none() {
            closing.linger_until_ms = Some(self.now_ms.saturating_add(LINGER_MS));
        }
        let lingered = closing
            .linger_until_ms
            .is_some_and(|until| self.now_ms >= until);
        let late = self.now_ms >= closing.deadline_ms;
        if finished && (known || lingered || late) {
            let clean = closing.clean.clone();
            self.end(clean);
        } else if late {
            let deadline_ms = self.config.fin_deadline_ms;
            self.end(CloseReason::FinTimeout {
                deadline_ms,
                unconfirmed,
            });
        }
    }

    /// Ends the link, keeping the first reason. Queued frames are counted and dropped. Received
    /// frames are still delivered if the link was open.
    pub(super) fn end(&mut self, reason: CloseReason) {
        if self.phase == Phase::Ended {
            return;
        }
        if matches!(reason, CloseReason::Violation(_)) {
            self.counters.violations += 1;
        }
        self.counters.unconfirmed_at_end = self.unconfirmed();
        self.was_open |= self.phase != Phase::Opening;
        self.phase = Phase::Ended;
        self.outbound.clear();
        self.ended = Some(reason);
    }

    /// Scales the receive windows to the round-trip time.
    pub(super) fn widen(&mut self) {
        let round_trip_ms = self.liveness.round_trip_ms().unwrap_or(0);
        let step_ms = match self.config.windows.link_bytes() > u64::from(LINK_WINDOW_DEFAULT_BYTES)
        {
            true => WINDOW_SCALE_WIDE_STEP_MS,
            false => WINDOW_SCALE_STEP_MS,
        };
        let times = 1 + round_trip_ms / step_ms;
        let most = self.config.window_scale_max.clamp(1, WINDOW_SCALE_MAX);
        let scale = u8::try_from(times).unwrap_or(most).min(most);
        self.incoming.scale_to(scale);
    }

    fn takes_frames(&self) -> bool {
        matches!(self.phase, Phase::Opening | Phase::Open)
    }

    fn was_opened(&self) -> bool {
        self.was_open || matches!(self.phase, Phase::Open | Phase::Closing)
    }

    fn is_finished(&self) -> bool {
        self.channels.iter().all(Channel::is_finished)
    }

    fn handshake_deadline_ms(&self) -> u64 {
        let deadline_ms = self.config.handshake_deadline_ms;
        let longest_ms = deadline_ms.saturating_mul(HANDSHAKE_STRETCH_MAX);
        let from_ms = self.liveness.progress_ms().unwrap_or(0);
        let due_ms = from_ms.max(self.started_ms).saturating_add(deadline_ms);
        due_ms.min(self.started_ms.saturating_add(longest_ms))
    }

    fn waiting_lanes(&self) -> String {
        let waiting = self.channels.each();
        let waiting = waiting.filter(|(_, channel)| !channel.is_ready());
        let names: Vec<_> = waiting.map(|(class, _)| class.name()).collect();
        names.join(", ")
    }

    /// The delay before a HELLO that is sent now is retransmitted.
    pub(super) fn hello_wait_ms(&mut self, hellos_sent: u32) -> u64 {
        if hellos_sent >= self.config.rules.hello_quick {
            return HELLO_RESEND_SLOW_MS;
        }
        // splitmix64: spreads the channels and the peers of a node over the interval
        self.jitter = self.jitter.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.jitter;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        let spread_ms = HELLO_RESEND_MAX_MS - HELLO_RESEND_MIN_MS + 1;
        let quick_ms = HELLO_RESEND_MIN_MS + (mixed ^ (mixed >> 31)) % spread_ms;
        // Quick repeats would flood a slow path. The transport took at least four round trips to connect.
        let connected_ms = self.liveness.progress_ms().unwrap_or(0);
        let round_trip_ms = connected_ms.saturating_sub(self.started_ms) / 4;
        quick_ms.max(round_trip_ms.min(HELLO_RESEND_SLOW_MS))
    }
}
