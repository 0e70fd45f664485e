//! Notices steps of the wall clock, and resumes the work that a wrong clock held up.
//!
//! Nodes whose clocks disagree refuse each other's messages but stay linked, so both ends back off. After a step the node
//! treats every link as new, and sends a notice that makes the other end do the same.

use overlane_core::Did;
use overlane_core::identity::CLOCK_SLACK_MS;
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::transaction::{Data, Message, Namespace};
use overlane_core::wire::cbor::to_vec;

use crate::inbound::dispatch::Charge;
use crate::services::{Inbound, SUBSYSTEMS, Subsystem, namespace_of};
use crate::{Now, Peer};

/// The namespace of the notice. Its body is empty, and ignored.
const CLOCK_NAMESPACE: &str = "overlane/clock";

/// The longest time between two calls of [`Peer::handle_clock`].
pub const CLOCK_CHECK_MS: u64 = 1_000;

/// The least time between two notices of one peer that take effect.
const NOTICE_PAUSE_MS: u64 = 1_000;

#[derive(Debug)]
pub(crate) struct ClockWatch {
    last: Now,
    /// When each linked peer's notice last took effect, on the monotonic clock.
    notices: OrderedMap<Did, u64>,
}

impl ClockWatch {
    pub(crate) fn new(now: Now) -> Self {
        Self {
            last: now,
            notices: OrderedMap::new(),
        }
    }

    /// The wall clock's expected reading if it has not stepped.
    fn expected_ms(&self, now: Now) -> u64 {
        let elapsed_ms = now.steady_ms.saturating_sub(self.last.steady_ms);
        self.last.wall_ms.saturating_add(elapsed_ms)
    }
}

impl Peer {
    /// Whether [`handle_clock`](Self::handle_clock) would find a step.
    pub fn has_clock_stepped(&self, now: Now) -> bool {
        now.wall_ms.abs_diff(self.clock.expected_ms(now)) > CLOCK_SLACK_MS
    }

    /// Checks whether the wall clock has stepped since the last call, and retries everything at once if so. Call it every
    /// [`CLOCK_CHECK_MS`], after rotating the delegatee if that is due. After `true`, end the redial backoffs too.
    pub fn handle_clock(&mut self, now: Now) -> bool {
        let (has_stepped, expected_ms) = (self.has_clock_stepped(now), self.clock.expected_ms(now));
        self.clock.last = now;
        self.advance_keys(now);
        self.share_leaf_refusals(now);
        self.policies.gate().expire_other_protocols(now.wall_ms);
        if !has_stepped {
            return false;
        }
        let seconds = now.wall_ms.abs_diff(expected_ms) / 1_000;
        match now.wall_ms > expected_ms {
            true => tracing::warn!(seconds, "the clock jumped forward, or the machine slept"),
            false => tracing::warn!(seconds, "the clock jumped back"),
        }
        if now.wall_ms > expected_ms {
            self.follow_clock();
        }
        self.services.mail.restart_round(now);
        for remote in OrderedSet::from_iter(self.links.iter().map(|(_, remote)| remote)) {
            if let Some(notice) = notice() {
                self.send_own(&ClockSubsystem, remote, notice, now);
            }
            self.resume_link(remote, now);
        }
        self.settle(now);
        true
    }

    fn resume_link(&mut self, remote: Did, now: Now) {
        if self.links.to(remote).is_none() {
            return;
        }
        if let Some(ring) = self.ring.chord_mut() {
            ring.handle_resumed(remote, now.steady_ms);
        }
        self.router().restart_registration(remote, now);
        for subsystem in SUBSYSTEMS {
            subsystem.link_up(self, remote, now);
        }
    }
}

fn notice() -> Option<Data> {
    let (namespace, body) = (Namespace::new(CLOCK_NAMESPACE).ok()?, &[]);
    Data::parse(to_vec(&Message::Application { namespace, body })).ok()
}

/// Receives the notices of linked peers.
#[derive(Debug)]
pub(crate) struct ClockSubsystem;

impl Subsystem for ClockSubsystem {
    fn claims(&self, _: &Peer, message: &Message<'_>) -> bool {
        namespace_of(message) == Some(CLOCK_NAMESPACE)
    }

    fn receive(&self, peer: &mut Peer, inbound: Inbound, now: Now) {
        let from = inbound.delivery.item().origin();
        let last_ms = peer.clock.notices.get(&from);
        let is_due = last_ms.is_none_or(|it| it.saturating_add(NOTICE_PAUSE_MS) <= now.steady_ms);
        if is_due && peer.links.to(from).is_some() {
            peer.clock.notices.insert(from, now.steady_ms);
            peer.resume_link(from, now);
        }
        peer.free_slot(inbound.lane, Charge::Service, now);
    }

    fn link_down(&self, peer: &mut Peer, remote: Did, _: Now) {
        peer.clock.notices.remove(&remote);
    }
}
