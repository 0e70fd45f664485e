//! Connects the [`Inflow`]s to the peer: handshakes, access rules, quotas and listeners.
//!
//! Invariant (**paid for**): only an admitted Open whose handshake is valid creates state. A frame of an unknown session
//! gets no reply, because that would need a stream and a lease. A stranger displaces only a stranger that has fallen idle.

use overlane_core::e2e::SessionRefusal;
use overlane_core::e2e::keys::{First, Second, SessionKeys};
use overlane_core::e2e::live::{LiveData, LiveFrame, LiveHandshake};
use overlane_core::e2e::stream::StreamFrame;
use overlane_core::identity::Verified;
use overlane_core::ordered::OrderedMap;
use overlane_core::transaction::Payload;
use overlane_core::wire::cbor::from_slice;
use overlane_core::{Coded, Defect, Did};
use overlane_policy::Arriving;
use overlane_signal::LEAVES_MAX;

use super::LiveError;
use super::counts::add;
use super::gaps::Gaps;
use super::inflow::{Inflow, Opened};
use super::timers::Timers;
use crate::counters::count;
use crate::inbound::reorder::InboundLane;
use crate::inbound::slot_bytes;
use crate::ring::Requester;
use crate::{Now, Peer, Refusal};

/// The most senders with a session. Each takes at most 4 KiB. At the limit, a member or contact displaces a stranger,
/// or one of its own rank that has been idle for a minute. A stranger displaces only an idle stranger. Any other sender
/// is refused with `live/full`.
pub const SENDERS_MAX: usize = 4_096;

const _: () = assert!(SENDERS_MAX >= 2 * LEAVES_MAX);

/// After this long without a frame, a sender may be displaced by one of its own rank.
const IDLE_MS: u64 = 60_000;

#[derive(Debug, Default)]
pub(super) struct Receiver {
    inflows: OrderedMap<Did, Box<Inflow>>,
    gaps: Gaps,
    timers: Timers,
    pub(super) takes_repeats: Defect,
}

impl Receiver {
    pub(super) fn due_ms(&self) -> Option<u64> {
        self.timers.due_ms()
    }

    /// The sender that a newcomer may displace.
    fn displaceable(&self, is_stranger: bool, now_ms: u64) -> Option<Did> {
        let candidates = self.inflows.iter().filter(|(_, flow)| {
            let is_idle = now_ms >= flow.used_ms + IDLE_MS;
            if is_stranger {
                flow.is_stranger && is_idle
            } else {
                flow.is_stranger || is_idle
            }
        });
        let first = candidates.min_by_key(|(_, flow)| (!flow.is_stranger, flow.used_ms));
        first.map(|(sender, _)| *sender)
    }

    fn remove(&mut self, sender: Did) {
        self.inflows.remove(&sender);
        self.timers.set(sender, None);
    }
}

impl Peer {
    /// Answers an admitted ring request if it is an Open, and returns whether it was.
    pub(crate) fn take_live_open(&mut self, requester: Requester, bytes: &[u8], now: Now) -> bool {
        let (from, via, id) = requester;
        let Ok(LiveHandshake::Open { first, elapsed_ms }) = LiveHandshake::from_bytes(bytes) else {
            return false;
        };
        if self.live.seed.is_none() {
            return false;
        }
        let answer = self.accept_live(from, &first, elapsed_ms, now);
        if let Err(code) = answer {
            count(&mut self.counters.refused, code);
        }
        let answer = answer.map(|second| LiveHandshake::Accept(second).to_bytes());
        if let Some(ring) = self.ring.chord_mut() {
            ring.answer(from, via, id, answer.map_err(str::to_owned));
        }
        true
    }

    /// Returns the answer, or the code with which to decline.
    fn accept_live(
        &mut self,
        from: Did,
        first: &First,
        elapsed_ms: u64,
        now: Now,
    ) -> Result<Second, &'static str> {
        let now_ms = now.steady_ms;
        let refused = LiveError::Refused { to: self.did };
        if !self.accepts_session(from) {
            return Err(refused.code());
        }
        if self.is_suspended_for(from) {
            return Err(crate::policy::PolicyRefusal::Suspended.code());
        }
        let is_stranger = self.policies.is_stranger(from);
        let receiver = &mut self.live.receiver;
        let mut displaced = None;
        if let Some(flow) = receiver.inflows.get_mut(&from) {
            if let Some(second) = flow.answer_to(first, now) {
                return Ok(second);
            }
            let paced = flow.opens.take(0, now_ms);
            paced.map_err(|_| SessionRefusal::Paced.code())?;
        } else if receiver.inflows.len() >= SENDERS_MAX {
            let sender = receiver.displaceable(is_stranger, now_ms);
            displaced = Some(sender.ok_or(LiveError::Full.code())?);
        }

        let Some(key) = self.sealing.sealing_key(from, now.wall_ms) else {
            // The account is not Ed25519. Its card will be here for the next Open, if the lookup can begin.
            let _ = self.ask_key(from, now);
            return Err(Refusal::NoSessionKey { from }.code());
        };
        let secrets = self.account_secret().zip(self.draw_live_ephemeral());
        let (secret, ephemeral) = secrets.ok_or(SessionRefusal::Handshake.code())?;
        let prologue = self.live_prologue(from, self.did);
        let accepted = SessionKeys::accept(&secret, &key, &prologue, ephemeral, first);
        let (keys, second) = accepted.map_err(|refusal| refusal.code())?;

        let receiver = &mut self.live.receiver;
        if let Some(sender) = displaced {
            receiver.remove(sender);
        }
        let new = || Box::new(Inflow::new(self.quota.relayed_limits(from), now_ms));
        let flow = receiver.inflows.entry(from).or_insert_with(new);
        flow.is_stranger = is_stranger;
        flow.accept(first, (keys, second), elapsed_ms, now);
        self.advance_inflow(from, now);
        Ok(second)
    }

    /// Takes the frame at the head of a lane, unless its sender's direct quota makes it wait. Returns whether it did.
    pub(crate) fn take_live_head(&mut self, lane: InboundLane, now: Now) -> bool {
        let Some(Ok(payload)) = self.inbound.arrivals.head(lane) else {
            return false;
        };
        let from = payload.origin();
        let bytes = slot_bytes(payload);
        if self.quota.defers(lane, from, bytes, now.steady_ms) {
            return false;
        }
        self.quota.charge(lane, from, bytes, now.steady_ms);
        let Some((carrier, Ok(payload))) = self.inbound.arrivals.pop(lane) else {
            return false;
        };
        self.ring.routing_heard_from(from, now);
        let taken = match LiveFrame::from_body(payload.message().body()) {
            Err(_) if StreamFrame::is_claimed_by(&payload.message()) => {
                self.take_stream_frame(lane.0, &payload, now)
            }
            Ok(frame) if frame.is_ack => self.take_live_ack(from, &frame, now),
            Ok(frame) => self.take_live_data(lane.0, &payload, &frame, now),
            Err(error) => Err(error.into()),
        };
        match taken {
            Ok(()) => self.live.seen.note(from, now.steady_ms),
            // These follow each restart and each change of route. They show as a gap, unless they are repeats.
            Err(SessionRefusal::Unknown(_) | SessionRefusal::Again { .. }) => {}
            Err(refusal) => self.refuse(carrier.link, lane, Refusal::Session(refusal)),
        }
        self.return_credit(carrier, lane);
        true
    }

    fn take_live_data(
        &mut self,
        neighbour: Did,
        payload: &Verified<Payload>,
        frame: &LiveFrame<'_>,
        now: Now,
    ) -> Result<(), SessionRefusal> {
        let from = payload.origin();
        let receiver = &mut self.live.receiver;
        let flow = receiver.inflows.get_mut(&from);
        let flow = flow.ok_or(SessionRefusal::Unknown(frame.session))?;
        let Opened { plain, last_ack } = flow.open(frame, receiver.takes_repeats, now)?;
        let data = from_slice::<LiveData<'_>>(&plain);
        if let Some(ack) = last_ack {
            self.send_live_frame(from, &ack, now);
        }
        if let Ok(data) = &data {
            self.take_plaintext(neighbour, payload, frame.number, data, now);
        }
        self.advance_inflow(from, now);
        let note = data?.note;
        if !note.is_empty() {
            self.take_note(from, note, Some(frame.number), now)?;
        }
        Ok(())
    }

    fn take_plaintext(
        &mut self,
        neighbour: Did,
        payload: &Verified<Payload>,
        number: u64,
        data: &LiveData<'_>,
        now: Now,
    ) -> Option<()> {
        let from = payload.origin();
        let has_session = self.accepts_session(from);
        let namespace = data
            .message
            .map_or(data.probed, |message| message.namespace);
        let is_accepted = self.accepts_stream(from, namespace);
        let is_app_sender = self.live.port.is_app_sender(from, namespace);
        // A queue store that has never opened may hold a list of senders.
        let is_allowed = is_accepted
            && is_app_sender.unwrap_or(!self.services.delivery.attached)
            && data.message.is_some()
            && self.allows_live(neighbour, payload, now);
        let is_refused = !is_accepted || is_app_sender == Some(false);
        let Receiver { inflows, gaps, .. } = &mut self.live.receiver;
        let flow = inflows.get_mut(&from)?;
        let is_late = flow.note_data(number, data, is_refused, now.steady_ms);
        if !has_session {
            flow.end_sessions();
        }
        let message = data.message?;
        let gap = gaps.advance(from, &message, is_late || !is_allowed);
        let mut shared = self.live.port.lock();
        if gap.lost > 0 && shared.is_gap_lost(from, message.namespace) {
            add(&mut shared.counts.lost, gap.lost);
        }
        if is_late || !is_allowed {
            shared.counts.rejected += u64::from(!is_allowed);
            shared.counts.late += u64::from(is_allowed);
            return None;
        }
        let undelivered = shared.deliver(from, &message, gap.missed)?;
        flow.note_delivered();
        for sender in undelivered {
            if let Some(flow) = inflows.get_mut(&sender) {
                flow.note_undelivered();
            }
        }
        Some(())
    }

    /// Applies the policy and the quota, which an ordinary message meets between its verification and the receive queue.
    fn allows_live(&mut self, neighbour: Did, payload: &Verified<Payload>, now: Now) -> bool {
        let stream = payload.stream();
        let from = stream.origin;
        let arriving = Arriving {
            origin: from,
            from: neighbour,
            class: stream.class,
            sequence: payload.sequence(),
            bytes: payload.data_bytes(),
            namespace: None,
            is_sealed: true,
        };
        if self.policies.admit(&arriving).is_err() {
            return false;
        }
        if from == neighbour && self.quota.has_direct_quota() {
            return true;
        }
        let flow = self.live.receiver.inflows.get_mut(&from);
        let is_within =
            flow.is_some_and(|flow| flow.quota.take(slot_bytes(payload), now.steady_ms).is_ok());
        self.quota.observe(stream, neighbour, !is_within, now);
        is_within
    }

    pub(super) fn advance_inflows(&mut self, now: Now) {
        for sender in self.live.receiver.timers.due(now.steady_ms) {
            self.advance_inflow(sender, now);
        }
    }

    fn advance_inflow(&mut self, sender: Did, now: Now) {
        let receiver = &mut self.live.receiver;
        let flow = receiver.inflows.get_mut(&sender);
        let Some(flow) = flow.filter(|flow| now.steady_ms < flow.ends_ms()) else {
            return receiver.remove(sender);
        };
        let ack = flow.advance(now);
        receiver.timers.set(sender, Some(flow.due_ms()));
        if let Some(ack) = ack {
            self.send_live_frame(sender, &ack, now);
        }
    }
}

#[cfg(test)]
mod tests {
    use overlane_core::replay::QuotaLimits;

    use super::*;

    #[test]
    fn law_a_stranger_displaces_no_member_and_no_active_sender() {
        let (member, stranger) = (Did([1; 20]), Did([2; 20]));
        let mut receiver = Receiver::default();
        for (sender, used_ms) in [(member, 0), (stranger, 10)] {
            let mut flow = Inflow::new(QuotaLimits::DEFAULT, used_ms);
            flow.is_stranger = sender == stranger;
            receiver.inflows.insert(sender, Box::new(flow));
        }
        assert_eq!(receiver.displaceable(true, IDLE_MS), None);
        assert_eq!(receiver.displaceable(true, IDLE_MS + 10), Some(stranger));
        assert_eq!(receiver.displaceable(false, 10), Some(stranger));
        assert_eq!(receiver.displaceable(false, IDLE_MS), Some(stranger));

        receiver.remove(stranger);
        assert_eq!(receiver.displaceable(true, u64::MAX / 2), None);
        assert_eq!(receiver.displaceable(false, IDLE_MS - 1), None);
        assert_eq!(receiver.displaceable(false, IDLE_MS), Some(member));
    }
}
