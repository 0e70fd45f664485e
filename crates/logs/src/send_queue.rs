//! Per-peer send queues and rate limits.

use super::bounds::{
    ASKED_MAX, CHECK_WORK_BYTES, FRAME_WORK_BYTES, OWED_MAX, PEER_IDLE_MS, PEERS_MAX,
    RETRY_AWAITED_MS,
};
use super::frame::{Frame, Refused};
use super::id::{EnvelopeId, LogId};
use super::logs::{Closing, Logs};
use super::meta::{Numbering, is_few};
use super::mutant::Mutant;
use super::output::{AwaitedRetry, LogsError, PeerState, QueuedFrame, Transmit};
use super::refusal::Refusal;
use super::rules::{Access, Rules};
use super::store::LogStore;
use overlane_core::ordered::OrderedMap;
use overlane_core::{Coded, Did};
use overlane_recon::Budget;
use std::collections::VecDeque;

/// The charge for a SEND frame, until its envelope proves valid.
pub(super) const SEND_WORK_BYTES: u64 = FRAME_WORK_BYTES + CHECK_WORK_BYTES;

impl PeerState {
    /// The envelope that this peer must send again before any other.
    fn awaits(&self, log: &LogId, now_ms: u64) -> Option<EnvelopeId> {
        let awaited = self.awaited.get(log)?;
        (now_ms.abs_diff(awaited.refused_ms) < RETRY_AWAITED_MS).then_some(awaited.id)
    }
}

impl<S: LogStore, R: Rules> Logs<S, R> {
    /// Returns the next frame to send, serving peers round-robin and each peer's frames in order.
    /// Call it until it returns `None`.
    ///
    /// # Errors
    /// The store fails.
    pub fn poll_transmit(&mut self) -> Closing<Option<Transmit>, S> {
        if self.is_closed() {
            return Err(LogsError::Closed);
        }
        while let Some(to) = self.next_peer() {
            let Some(owed) = self.peers.get_mut(&to).and_then(|it| it.owed.pop_front()) else {
                continue;
            };
            let framed = self.frame(to, owed);
            if let Some(frame) = framed.map_err(|error| self.close(error))? {
                return Ok(Some(Transmit { to, frame }));
            }
        }
        Ok(None)
    }

    /// Returns the next frame queued for one peer, if any.
    ///
    /// # Errors
    /// The store fails.
    pub fn poll_transmit_to(&mut self, to: &Did) -> Closing<Option<Transmit>, S> {
        if self.is_closed() {
            return Err(LogsError::Closed);
        }
        while let Some(owed) = self.peers.get_mut(to).and_then(|it| it.owed.pop_front()) {
            let framed = self.frame(*to, owed);
            if let Some(frame) = framed.map_err(|error| self.close(error))? {
                return Ok(Some(Transmit { to: *to, frame }));
            }
        }
        Ok(None)
    }

    /// The peers that have queued frames.
    pub fn owing(&self) -> impl Iterator<Item = Did> {
        let peers = self.peers.iter();
        peers
            .filter(|(_, peer)| !peer.owed.is_empty())
            .map(|(did, _)| *did)
    }

    /// Drops a disconnected peer's queued frames and pending requests, and ends its
    /// reconciliations.
    pub fn handle_disconnected(&mut self, peer: &Did) {
        self.peers.remove(peer);
        self.end_exchanges(peer);
    }

    /// The pause in milliseconds that a peer has asked for since the last call, when it refused an envelope for now.
    pub fn take_retry_ms(&mut self, peer: &Did) -> u64 {
        let peer = self.peers.get_mut(peer);
        peer.map_or(0, |peer| std::mem::take(&mut peer.retry_ms))
    }

    /// Forgets peers that have nothing queued and have been silent for [`PEER_IDLE_MS`]. Their rate
    /// limits have fully refilled by then.
    pub fn forget_idle(&mut self, now_ms: u64) {
        let exchanges = &self.exchanges;
        self.peers.retain(|did, peer| {
            let idle = now_ms.abs_diff(peer.received_ms) > PEER_IDLE_MS;
            let drives = exchanges.keys().any(|(_, with)| with == did);
            drives || !idle || !peer.owed.is_empty() || !peer.asked.is_empty()
        });
    }

    /// Charges a frame to the peer's rate limit, before it is processed. `sent` is the envelope of a SEND frame, which
    /// is refused if it would overtake an earlier one.
    pub(super) fn charge(
        &mut self,
        account: &Did,
        log: &LogId,
        sent: Option<EnvelopeId>,
        now_ms: u64,
    ) -> std::result::Result<(), Refusal> {
        if self.rules.access(log, account) != Access::None {
            self.welcome(account);
        }
        let peer = self.peer(account)?;
        peer.received_ms = now_ms;
        peer.budget.ask(now_ms).map_err(|it| Refusal::Exhausted {
            of: it.of,
            retry_ms: it.retry_ms,
        })?;
        peer.budget.charge(FRAME_WORK_BYTES, 0);
        if let Some(id) = sent {
            if peer
                .awaits(log, now_ms)
                .is_some_and(|awaited| awaited != id)
            {
                return Err(Refusal::Busy);
            }
            peer.awaited.remove(log);
            peer.budget.charge(CHECK_WORK_BYTES, 0);
        }
        Ok(())
    }

    /// Lowers a frame's charge once its envelope has proved valid.
    pub(super) fn refund_valid(&mut self, account: &Did, charged: u64) {
        if let Some(peer) = self.peers.get_mut(account) {
            peer.budget
                .refund(charged.saturating_sub(self.rules.valid_work_bytes()));
        }
    }

    /// Keeps a member's later envelopes from overtaking one that was refused for now. Mail has no order to keep.
    pub(super) fn await_retry(&mut self, account: &Did, log: LogId, id: EnvelopeId, now_ms: u64) {
        if self.rules.access(&log, account) == Access::Member
            && !is_few(&self.rules.retention(&log))
            && let Some(peer) = self.peers.get_mut(account)
            && peer.awaits(&log, now_ms).is_none()
        {
            let refused_ms = now_ms;
            peer.awaited.insert(log, AwaitedRetry { id, refused_ms });
        }
    }

    /// The envelopes in a peer's next frames that the rules will be asked to judge, so that the caller can verify them
    /// in parallel first. It omits those that the peer's rate limit may not cover.
    pub fn to_be_judged<'f>(
        &mut self,
        account: &Did,
        frames: impl IntoIterator<Item = &'f [u8]>,
        now_ms: u64,
    ) -> Vec<&'f [u8]> {
        let mut envelopes = Vec::new();
        let Some(peer) = self.peers.get_mut(account) else {
            return envelopes;
        };
        if peer.budget.ask(now_ms).is_err() {
            return envelopes;
        }
        let mut work_bytes = 0;
        for frame in frames {
            let (is_judged, envelope) = match Frame::from_bytes(frame) {
                Ok(Frame::Push { log, envelope, .. }) => {
                    let exchange = self.exchanges.get(&(log, *account));
                    (
                        exchange.is_some_and(|exchange| exchange.is_open()),
                        envelope,
                    )
                }
                Ok(Frame::Feed { log, envelope, .. }) => {
                    let numbering = self.metas.get(&log).map(|meta| meta.numbering);
                    (numbering == Some(Numbering::Of(*account)), envelope)
                }
                Ok(Frame::Send { log, envelope }) => {
                    let numbers = self
                        .metas
                        .get(&log)
                        .is_some_and(|meta| meta.numbering == Numbering::Own);
                    let has_access = self.rules.access(&log, account) != Access::None;
                    (
                        numbers && has_access && peer.awaits(&log, now_ms).is_none(),
                        envelope,
                    )
                }
                _ => break,
            };
            work_bytes += SEND_WORK_BYTES;
            if !is_judged || !peer.budget.covers(work_bytes) {
                break;
            }
            envelopes.push(envelope);
        }
        envelopes
    }

    /// Allocates state for a peer that shares a log with this node. If the table is full, evicts
    /// the least recently heard peer that shares none. Failing that, evicts a peer with nothing
    /// pending, because anyone can have an inbox and so fill the table.
    pub(super) fn welcome(&mut self, account: &Did) {
        if self.peer(account).is_err() {
            let at_rest = |it: &PeerState| it.owed.is_empty() && it.asked.is_empty();
            let spare = self
                .peers
                .iter()
                .filter(|it| !it.1.welcome || at_rest(it.1));
            if let Some((&other, _)) = spare.min_by_key(|it| (it.1.welcome, it.1.received_ms)) {
                self.peers.remove(&other);
            }
        }
        if let Ok(peer) = self.peer(account) {
            peer.welcome = true;
        }
    }

    pub(super) fn peer(&mut self, account: &Did) -> std::result::Result<&mut PeerState, Refusal> {
        if !self.peers.contains_key(account) && self.peers.len() >= PEERS_MAX {
            return Err(Refusal::PeersFull);
        }
        let allowance = self.rules.allowance();
        Ok(self.peers.entry(*account).or_insert_with(|| PeerState {
            owed: VecDeque::new(),
            asked: VecDeque::new(),
            received_ms: 0,
            welcome: false,
            retry_ms: 0,
            awaited: OrderedMap::new(),
            budget: Budget::per_minute(allowance.work_bytes, allowance.push_bytes),
        }))
    }

    /// Queues a frame for a peer. If the peer's queue is full, the frame is dropped and the peer
    /// must retry.
    pub(super) fn owe(&mut self, to: Did, owed: QueuedFrame) {
        if let Ok(peer) = self.peer(&to) {
            if peer.owed.len() < OWED_MAX {
                peer.owed.push_back(owed);
            } else {
                self.counters.unexpected += 1;
            }
        }
    }

    pub(super) fn refuse(&mut self, to: Did, log: LogId, what: Refused, refusal: &Refusal) {
        let code = refusal.code().to_owned();
        self.owe(to, QueuedFrame::Refuse(log, what, code, refusal.retry_ms()));
    }

    /// The next peer with queued frames, in round-robin order.
    fn next_peer(&mut self) -> Option<Did> {
        let owing = |(did, peer): (&Did, &PeerState)| (!peer.owed.is_empty()).then_some(*did);
        let after = self.turn.and_then(|turn| {
            let bounds = (std::ops::Bound::Excluded(turn), std::ops::Bound::Unbounded);
            self.peers.range(bounds).find_map(owing)
        });
        let next = after.or_else(|| self.peers.iter().find_map(owing));
        self.turn = next;
        next
    }

    pub(super) fn may_ask(&mut self, account: &Did) -> std::result::Result<(), Refusal> {
        let anyway = self.is_broken(Mutant::AnswerTheUnread);
        let peer = self.peer(account)?;
        let pushes = peer.owed.iter().filter(|it| {
            matches!(
                it,
                QueuedFrame::Push(..) | QueuedFrame::Named(..) | QueuedFrame::Recon(..)
            )
        });
        let owed = pushes.count();
        if owed > 0 && !anyway {
            return Err(Refusal::Unread { owed });
        }
        if peer.asked.len() >= ASKED_MAX {
            return Err(Refusal::Unread {
                owed: peer.asked.len(),
            });
        }
        Ok(())
    }
}
