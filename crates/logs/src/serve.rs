//! The responder's side: answers reconciliation requests and encodes queued frames.
//!
//! Invariant: work is bounded. A request is charged to the peer's limits on bytes hashed and
//! pushed, and is answered only after the previous answer has been sent in full. Envelopes are read
//! when their frames are sent, so the queue of a slow peer holds only identifiers. Both sequence
//! spaces are served from the store's index, which reads only the records of open ranges.

use super::bounds::{NAMED_MAX, NAMED_WORK_BYTES, PUSH_IDS, RECON_MAX_BYTES, SHARED_PUSH_IDS};
use super::frame::{Frame, NAMED_BYTES, Named, Refused, Space, Turn};
use super::id::LogId;
use super::logs::{Closing, Logs, Result};
use super::mutant::Mutant;
use super::output::{Failure, LogsError, NumberSource, QueuedFrame};
use super::refusal::Refusal;
use super::rules::{Access, Rules};
use super::store::LogStore;
use overlane_core::Did;
use overlane_recon::bounds::TOP;
use overlane_recon::{
    Limits, RECORD_BYTES, Response, StepError, Storage, respond, respond_in_order,
};

/// The limits on outgoing RECON messages.
pub(super) fn limits() -> Limits {
    Limits::frugal()
        .message_bytes(RECON_MAX_BYTES)
        .push_ids(SHARED_PUSH_IDS)
}

impl<S: LogStore, R: Rules> Logs<S, R> {
    /// Queues a RECON message until the next flush, so that earlier frames take effect first.
    pub(super) fn handle_recon(
        &mut self,
        peer: Did,
        log: LogId,
        space: Space,
        turn: Turn,
        payload: &[u8],
    ) -> Result<(), S> {
        match turn {
            Turn::Ask | Turn::Plan if self.rules.access(&log, &peer) == Access::None => {
                return Err(Refusal::NotHere { log, peer }.into());
            }
            Turn::Ask | Turn::Plan => self.may_ask(&peer)?,
            Turn::Answer if !self.exchanges.contains_key(&(log, peer)) => {
                return Err(Refusal::NotAsked { log }.into());
            }
            Turn::Answer => {}
        }
        let asked = &mut self.peer(&peer)?.asked;
        asked.push_back((log, space, turn, payload.to_vec()));
        Ok(())
    }

    /// Answers pending requests, and advances the exchanges that have received an answer.
    pub(super) fn answer_all(&mut self, now_ms: u64) -> Closing<(), S> {
        let asking = self.peers.iter().filter(|it| !it.1.asked.is_empty());
        let asking: Vec<Did> = asking.map(|it| *it.0).collect();
        for peer in asking {
            while let Some((log, space, turn, payload)) = self
                .peers
                .get_mut(&peer)
                .and_then(|it| it.asked.pop_front())
            {
                match turn {
                    Turn::Ask | Turn::Plan => self.answer(peer, log, space, turn, &payload)?,
                    Turn::Answer => self.advance(peer, log, space, &payload, now_ms)?,
                }
            }
        }
        self.open_exchanges(now_ms)
    }

    fn answer(
        &mut self,
        peer: Did,
        log: LogId,
        space: Space,
        turn: Turn,
        payload: &[u8],
    ) -> Closing<(), S> {
        let response = match self.check_caught_up(&log, &peer) {
            Err(refusal) if space != Space::Numbered => Err(refusal.into()),
            _ => self.respond(peer, log, space, payload),
        };
        match response {
            Ok(None) => {
                // The initiator then compares everything.
                let space = Space::Recent(None);
                self.owe(
                    peer,
                    QueuedFrame::Recon(log, space, Turn::Answer, Vec::new()),
                );
                Ok(())
            }
            Ok(Some(response)) => {
                self.counters.answered += 1;
                let space = match space {
                    Space::Recent(_) => Space::Recent(self.own_end(&log)?),
                    space => space,
                };
                let answer = QueuedFrame::Recon(log, space, Turn::Answer, response.reply);
                if self.is_broken(Mutant::AnswerFirst) {
                    self.owe(peer, answer.clone());
                }
                let plans = turn == Turn::Plan && !self.is_broken(Mutant::PushThePlanned);
                let mut named = Vec::new();
                let mut numbers = Vec::with_capacity(response.push.len());
                for item in response.push {
                    // In the shared space, an item's position is not its sequence number.
                    numbers.extend(match space {
                        Space::Numbered => Some(item.seq),
                        Space::Shared | Space::Recent(_) => self.find(&log, &item.id)?,
                    });
                }
                // Oldest first, so that the peer stores them in this order, and keeps the newest if its log overflows.
                numbers.sort_unstable();
                for seq in numbers {
                    match plans {
                        true => self.name(&log, seq, &mut named)?,
                        false => self.owe(peer, QueuedFrame::Push(log, seq)),
                    }
                }
                if !named.is_empty() {
                    let names = (named.len() / NAMED_BYTES) as u64;
                    if let Ok(peer) = self.peer(&peer) {
                        peer.budget
                            .charge(names.saturating_mul(NAMED_WORK_BYTES), 0);
                    }
                    for items in named.chunks(NAMED_MAX * NAMED_BYTES) {
                        self.owe(peer, QueuedFrame::Named(log, items.to_vec()));
                    }
                }
                self.owe(peer, answer);
                Ok(())
            }
            Err(Failure::Refused(refusal)) => {
                self.counters.not_answered += 1;
                self.refuse(peer, log, Refused::Recon, &refusal);
                Ok(())
            }
            Err(Failure::Failed(error)) => Err(error),
        }
    }

    /// Appends an envelope to a dry run's list.
    fn name(&mut self, log: &LogId, seq: u64, named: &mut Vec<u8>) -> Closing<(), S> {
        if let Some(entry) = self.store.entry(log, seq).map_err(LogsError::Store)? {
            let (id, bytes) = (entry.id, entry.bytes);
            Named { seq, id, bytes }.write(named);
        }
        Ok(())
    }

    /// Returns `None` if the request starts at a point that this log cannot compare from.
    fn respond(
        &mut self,
        peer: Did,
        log: LogId,
        space: Space,
        payload: &[u8],
    ) -> Result<Option<Response>, S> {
        let loads = space != Space::Numbered && self.is_broken(Mutant::LoadTheShared);
        let shared_limits = self.shared_limits(&log);
        if let Space::Recent(Some(end)) = space {
            let Some(mut set) = self.stored_after(&log, end)? else {
                return Ok(None);
            };
            let work = set.len() * RECORD_BYTES + payload.len();
            self.peer(&peer)?.budget.charge(work as u64, 0);
            return match respond(&mut set, payload, &shared_limits) {
                Ok(response) => Ok(Some(response)),
                Err(StepError::Refused(refusal)) => Err(of_payload(&refusal).into()),
                Err(StepError::Storage(never)) => match never {},
            };
        }
        let index = match space {
            Space::Numbered => self.store.index(&log),
            Space::Shared | Space::Recent(_) => self.store.shared_index(&log),
        };
        let mut index = index.map_err(LogsError::Store)?;
        let before = index.work_bytes();
        if loads {
            let all = 0..index.position(TOP).map_err(LogsError::Store)?;
            index.visit(all, &mut |_| {}).map_err(LogsError::Store)?;
        }
        let response = match space {
            Space::Numbered => respond_in_order(&mut index, payload, &limits().push_ids(PUSH_IDS)),
            Space::Shared | Space::Recent(_) => respond(&mut index, payload, &shared_limits),
        };
        let work = index.work_bytes().saturating_sub(before);
        drop(index);
        let response = response.map_err(|error| match error {
            StepError::Refused(refusal) => Failure::Refused(of_payload(&refusal)),
            StepError::Storage(error) => Failure::Failed(LogsError::Store(error)),
        });
        let budget = &mut self.peer(&peer)?.budget;
        budget.charge(work.saturating_add(payload.len() as u64), 0);
        response.map(Some)
    }

    /// Encodes a queued frame, reading its envelope now. Returns `None` if the envelope is gone or
    /// withheld, or the peer has lost access.
    pub(super) fn frame(&mut self, to: Did, owed: QueuedFrame) -> Closing<Option<Vec<u8>>, S> {
        let frame = match owed {
            QueuedFrame::Ack(log, id, seq) => Frame::SendAck { log, id, seq }.to_bytes(),
            QueuedFrame::Recon(log, space, turn, payload) => {
                // A peer that has lost access must not learn the log's IDs either.
                let answers = turn == Turn::Answer && !self.is_broken(Mutant::ServeTheRemoved);
                if answers && self.rules.access(&log, &to) == Access::None {
                    return Ok(None);
                }
                let payload = payload.as_slice();
                Frame::Recon {
                    log,
                    space,
                    turn,
                    payload,
                }
                .to_bytes()
            }
            QueuedFrame::Refuse(log, what, code, retry_ms) => {
                let code = code.as_str();
                Frame::Refuse {
                    log,
                    what,
                    code,
                    retry_ms,
                }
                .to_bytes()
            }
            QueuedFrame::Push(log, seq) | QueuedFrame::Feed(log, seq) => {
                if self.is_withheld(&log, seq)? {
                    return Ok(None);
                }
                // A member removed during a reconciliation receives nothing more.
                let allowed = self.rules.access(&log, &to) != Access::None
                    || self.is_broken(Mutant::ServeTheRemoved);
                let envelope = self.store.envelope(&log, seq).map_err(LogsError::Store)?;
                let Some(envelope) = envelope.filter(|_| allowed) else {
                    return Ok(None);
                };
                self.counters.pushed += 1;
                if let Ok(peer) = self.peer(&to) {
                    peer.budget.charge(0, envelope.len() as u64);
                }
                let envelope = envelope.as_slice();
                if matches!(owed, QueuedFrame::Feed(..)) {
                    Frame::Feed { log, seq, envelope }.to_bytes()
                } else {
                    Frame::Push { log, seq, envelope }.to_bytes()
                }
            }
            QueuedFrame::Named(log, items) => {
                if self.rules.access(&log, &to) == Access::None {
                    return Ok(None);
                }
                let items = items.as_slice();
                Frame::Named { log, items }.to_bytes()
            }
            QueuedFrame::Send(log, id) => {
                let seq = self.find(&log, &id)?;
                if let Some(seq) = seq
                    && self.is_withheld(&log, seq)?
                {
                    // It counts as refused, so a hand-off does not delete it.
                    self.note_unsent(log, to, id, "withheld");
                    return Ok(None);
                }
                let envelope = match seq {
                    Some(seq) => self.store.envelope(&log, seq).map_err(LogsError::Store)?,
                    None => None,
                };
                let Some(envelope) = envelope else {
                    self.note_vanished(log, to, id);
                    return Ok(None);
                };
                let envelope = envelope.as_slice();
                Frame::Send { log, envelope }.to_bytes()
            }
            QueuedFrame::Post(log, id) => {
                let Some(envelope) = self.in_outbox(&log, &id)? else {
                    return Ok(None);
                };
                let envelope = envelope.as_slice();
                Frame::Send { log, envelope }.to_bytes()
            }
        };
        Ok(Some(frame))
    }

    /// Stages an envelope that a peer pushed at this node's request.
    pub(super) fn take_pushed(
        &mut self,
        log: LogId,
        envelope: &[u8],
        judged: super::Judged,
        place: NumberSource,
        now_ms: u64,
    ) -> Result<u64, S> {
        let slot = super::meta::HANDOFF_SLOT;
        self.accept(log, judged, envelope, place, slot, now_ms)
    }
}

fn of_payload(refusal: &overlane_recon::Refusal) -> Refusal {
    Refusal::Recon {
        code: refusal.code(),
        reason: refusal.to_string(),
    }
}
