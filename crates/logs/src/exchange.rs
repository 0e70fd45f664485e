//! The initiator's side of reconciling a log with a peer that holds it.
//!
//! The node first sends its outbox: its own envelopes that the peer has not numbered yet. Once those
//! are acknowledged or refused, the exchange opens over the log's current contents. Each round
//! continues when its pushes are durable and its sends are answered.

mod opening;
mod plan;

use super::bounds::{EXCHANGE_ITEMS_MAX, EXCHANGES_MAX, FRAME_WORK_BYTES};
use super::differences::{NOT_SENT, Progress, SHARE_FULL};
use super::evicted::{EVICTED, is_evicted};
use super::frame::{self, Space, Turn};
use super::id::{EnvelopeId, LogId, shared_place};
use super::logs::{Closing, Logs, Result};
use super::meta::Numbering;
use super::outbox::{Misdated, Posting};
use super::output::{Event, Failure, LogsError, NumberSource, Peer, Planned, QueuedFrame};
use super::refusal::{AT_LIMIT, NOT_ITS_AUTHOR, Refusal, is_numbered_anew, is_passing};
use super::room::NO_ROOM;
use super::rules::{Access, Rules};
use super::store::LogStore;
use super::tail::{Listing, Tail};
use overlane_core::{Coded, Did};
use overlane_recon::bounds::TOP;
use overlane_recon::{
    Bound, End, Initiator, Item, ItemSet, Message, Patience, Refused, Report, Request,
};

/// How an exchange may avoid loading the IDs of a large log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Shortcut {
    /// It skips the numbers that earlier reconciliations settled, or else a follower summarises them.
    Skip,
    /// It compares the older numbers by one fingerprint from the store's index.
    Summary,
    None,
}

/// One reconciliation that this node initiated.
#[derive(Debug)]
pub(super) struct Exchange {
    space: Space,
    /// Set once the outbox is being sent. A dry run sends none, and neither does a node that numbers for itself.
    pub(super) posting: Option<Posting>,
    shortcut: Shortcut,
    /// Set while it runs in the peer's numbered space, although `space` is the shared one.
    pub(super) tail: Option<Tail>,
    pub(super) listing: Option<Listing>,
    /// The number below which the opening message gave only a fingerprint, until it is answered.
    summarised_below: u64,
    /// The envelopes that were received and sent before a shortcut failed.
    earlier: (u64, u64),
    opened: Option<(Initiator, ItemSet)>,
    /// If set, only this author's envelopes are sent, because this node may not forward others'.
    sends_only: Option<Did>,
    /// If set, no envelope returns to its author. It lists this node's envelopes that other nodes store.
    own_elsewhere: Option<Vec<EnvelopeId>>,
    /// For a dry run, the totals so far.
    pub(super) plan: Option<Planned>,
    /// The first of this node's envelopes that the peer gave an invalid number, and the error code.
    anew: Option<(EnvelopeId, &'static str)>,
    since_ms: u64,
    /// When the peer last pushed for an earlier request about another log, which this exchange waits behind.
    queued_ms: u64,
    pub(super) progress: Progress,
}

impl<S: LogStore, R: Rules> Logs<S, R> {
    /// Starts reconciling a log with a peer that holds it, unless that is already in progress.
    /// [`Event::Synced`] reports the result.
    ///
    /// # Errors
    /// Too many reconciliations are running, the log is too large to load, or the store fails.
    pub fn start_sync(&mut self, log: LogId, with: Did, now_ms: u64) -> Closing<(), S> {
        if self.exchanges.contains_key(&(log, with)) {
            return Ok(());
        }
        if self.exchanges.len() >= EXCHANGES_MAX {
            return Err(LogsError::Peer(Refusal::ExchangesFull));
        }
        let meta = self.meta(&log)?;
        let (numbering, items) = (meta.numbering, meta.whole.entries);
        if items > EXCHANGE_ITEMS_MAX {
            return Err(LogsError::Peer(Refusal::TooLarge { log, items }));
        }
        let space = match numbering {
            Numbering::Of(host) if host == with => Space::Numbered,
            _ => Space::Shared,
        };
        let exchange = Exchange {
            space,
            posting: None,
            shortcut: Shortcut::Summary,
            tail: None,
            listing: None,
            summarised_below: 0,
            earlier: (0, 0),
            opened: None,
            sends_only: None,
            own_elsewhere: None,
            plan: None,
            anew: None,
            since_ms: now_ms,
            queued_ms: 0,
            progress: Progress::default(),
        };
        self.exchanges.insert((log, with), exchange);
        Ok(())
    }

    /// Restricts a running reconciliation to sending `author`'s envelopes. A holder accepts only a
    /// member's own envelopes from that member.
    pub fn send_only(&mut self, log: LogId, with: Did, author: Did) {
        if let Some(exchange) = self.exchanges.get_mut(&(log, with)) {
            exchange.sends_only = Some(author);
        }
    }

    /// Keeps a reconciliation in the shared space that has just been started from returning envelopes to their
    /// authors. It sends the peer none of the peer's own, and fetches none of `own`.
    #[doc(hidden)]
    pub fn skip_authors(&mut self, log: LogId, with: Did, own: Vec<EnvelopeId>) {
        if let Some(exchange) = self.exchanges.get_mut(&(log, with)) {
            exchange.own_elsewhere = Some(own);
        }
    }

    /// Lets a reconciliation that has just been started skip the numbers that earlier ones settled, so that its cost
    /// does not grow with the log. It still compares everything after a lost link, if the peer seems to have lost
    /// envelopes, and once in [`FULL_COMPARISON_MS`](super::bounds::FULL_COMPARISON_MS) or, for a log with its own
    /// numbers, in a [longer time](super::bounds::FULL_COMPARISON_MS_PER_ENVELOPE).
    pub fn skip_settled(&mut self, log: LogId, with: Did) {
        if let Some(exchange) = self.exchanges.get_mut(&(log, with)) {
            exchange.shortcut = Shortcut::Skip;
        }
    }

    /// Which node assigns the numbers of this node's copy of the log.
    ///
    /// # Errors
    /// The store fails.
    pub fn numbering(&mut self, log: &LogId) -> Closing<Numbering, S> {
        Ok(self.meta(log)?.numbering)
    }

    /// The number that the next envelope will get. It is above all stored numbers.
    ///
    /// # Errors
    /// The store fails.
    pub fn next_seq(&mut self, log: &LogId) -> Closing<u64, S> {
        Ok(self.meta(log)?.next_seq)
    }

    /// The number of running reconciliations that this node initiated.
    pub fn syncing(&self) -> usize {
        self.exchanges.len()
    }

    /// Whether the log is being reconciled with the peer.
    pub fn is_syncing(&self, log: &LogId, with: &Did) -> bool {
        self.exchanges.contains_key(&(*log, *with))
    }

    /// When to call [`Self::handle_timeout`] next, in the caller's milliseconds.
    pub fn poll_timeout(&self) -> Option<u64> {
        let idle_after = |at_ms: u64| at_ms.saturating_add(Patience::default().idle_ms);
        let due = |exchange: &Exchange| match &exchange.opened {
            Some(_) if !exchange.progress.vanished.is_empty() => Some(0),
            Some((initiator, _)) => Some(
                initiator
                    .poll_timeout()?
                    .max(idle_after(exchange.queued_ms)),
            ),
            None => Some(idle_after(exchange.since_ms.max(exchange.queued_ms))),
        };
        self.exchanges.values().filter_map(due).min()
    }

    /// Aborts each reconciliation whose idle timeout has expired, or whose clock has moved back by
    /// as much.
    pub fn handle_timeout(&mut self, now_ms: u64) {
        let due: Vec<_> = self.exchanges.keys().copied().collect();
        for (log, with) in due {
            let Some(exchange) = self.exchanges.get_mut(&(log, with)) else {
                continue;
            };
            match &mut exchange.opened {
                _ if now_ms.abs_diff(exchange.queued_ms) < Patience::default().idle_ms => {}
                Some((initiator, _)) => initiator.handle_timeout(now_ms),
                None if now_ms.abs_diff(exchange.since_ms) >= Patience::default().idle_ms => {
                    self.end_unopened(log, with, Bound::Idle);
                    continue;
                }
                None => {}
            }
            self.end_if_ended(log, with);
        }
    }

    pub(super) fn handle_push(
        &mut self,
        peer: Peer,
        log: LogId,
        seq: u64,
        envelope: &[u8],
        now_ms: u64,
    ) -> Result<(), S> {
        let with = peer.account;
        let asked = self.exchanges.get(&(log, with));
        let asked = asked.filter(|exchange| exchange.is_open());
        let Some((space, is_tail)) =
            asked.map(|exchange| (exchange.space, exchange.tail.is_some()))
        else {
            return Err(Refusal::NotAsked { log }.into());
        };
        if self.check_room(&log, envelope.len()).is_err() {
            if let Some((initiator, _)) = self.opened(log, with) {
                initiator.handle_refusal(NO_ROOM.into());
            }
            self.end_if_ended(log, with);
            return Ok(());
        }
        let judged = self.rules.judge(&log, envelope, &with, now_ms);
        let place = match space {
            Space::Numbered => NumberSource::At(seq),
            Space::Shared | Space::Recent(_) => NumberSource::Next,
        };
        let (id, taken) = match judged {
            Err(refusal) => (self.rules.name(envelope), Err(refusal)),
            Ok(judged) => {
                let mut taken = self.take_pushed(log, envelope, judged, place, now_ms);
                if space == Space::Numbered
                    && matches!(&taken, Err(Failure::Refused(refusal)) if refusal.code() == EVICTED)
                {
                    taken = self.check_not_moved(&log, &judged.id, seq).and(taken);
                }
                match taken {
                    Ok(seq) => (judged.id, Ok(seq)),
                    Err(Failure::Refused(refusal)) => (judged.id, Err(refusal)),
                    Err(failed) => return Err(failed),
                }
            }
        };
        let evicted = taken.as_ref().is_err_and(|it| is_evicted(it.code()));
        if taken.is_ok() {
            self.refund_valid(&with, FRAME_WORK_BYTES);
        }
        let position = match space {
            Space::Numbered => *taken.as_ref().unwrap_or(&seq),
            Space::Shared | Space::Recent(_) => shared_place(&id),
        };
        let done = taken.is_ok() || evicted;
        if done {
            self.note_pushed((log, with), Item { seq: position, id }, !evicted);
        }
        let exchange = self.exchanges.get_mut(&(log, with)).filter(|_| done);
        if let Some(tracking) = exchange.and_then(|exchange| exchange.progress.tracking.as_mut()) {
            tracking.note_transfer(id, seq);
        }
        let seq = if is_tail { seq } else { position };
        let item = Item { seq, id };
        self.note_at_peer((log, with), item);
        let Some(exchange) = self.exchanges.get_mut(&(log, with)) else {
            return Ok(());
        };
        if space == Space::Numbered {
            exchange.progress.pushed(seq, done);
        }
        let Some((initiator, set)) = &mut exchange.opened else {
            return Ok(());
        };
        match taken {
            Ok(_) => {
                if initiator.handle_push(set, item, now_ms).is_err() {
                    initiator.handle_push_refused(id, "recon/reserved_seq".into());
                }
            }
            Err(refusal) => {
                if evicted || refusal == Refusal::Superseded {
                    // From here on the fingerprints match the peer's.
                    let _ = set.insert(item);
                }
                initiator.handle_push_refused(id, refusal.code().into());
                self.counters.refused += 1;
            }
        }
        // The peer serves all logs through one queue, so a new envelope is also progress for later requests.
        if initiator.poll_timeout() == Some(now_ms.saturating_add(Patience::default().idle_ms)) {
            let asked_ms = exchange.since_ms;
            for (&(other_log, peer), other) in &mut self.exchanges {
                if peer == with && other_log != log && other.since_ms >= asked_ms {
                    other.queued_ms = now_ms;
                }
            }
        }
        self.end_if_ended(log, with);
        Ok(())
    }

    pub(super) fn handle_ack(
        &mut self,
        from: Did,
        log: LogId,
        id: EnvelopeId,
        seq: u64,
        now_ms: u64,
    ) -> Result<(), S> {
        self.meta(&log)?.is_at_hosts_limit = false;
        self.note_at_peer((log, from), Item { seq, id });
        let mut unnumbered = None;
        if self.meta(&log)?.numbering == Numbering::Of(from)
            && self.outbox(&log)?.contains(&id)
            && let Some(envelope) = self.in_outbox(&log, &id)?
        {
            self.outbox(&log)?.answered(&id, false, now_ms);
            let kept = match self.rules.judge(&log, &envelope, &from, now_ms) {
                Ok(_) if self.rules.wanted_from(&log) == TOP => Ok(seq),
                Ok(own) => self.take_pushed(log, &envelope, own, NumberSource::At(seq), now_ms),
                Err(refusal) => Err(refusal.into()),
            };
            match kept {
                Ok(_) => {
                    self.refund_valid(&from, FRAME_WORK_BYTES);
                    self.remove_from_outbox(&log, &id)?;
                }
                Err(Failure::Refused(refusal)) if is_evicted(refusal.code()) => {
                    self.remove_from_outbox(&log, &id)?;
                }
                // Ignore an invalid number; the envelope stays in the outbox.
                Err(Failure::Refused(refusal)) => unnumbered = Some(refusal.code()),
                Err(failed) => return Err(failed),
            }
        }
        let Some(exchange) = self.exchanges.get_mut(&(log, from)) else {
            return Ok(());
        };
        exchange.since_ms = now_ms;
        exchange.progress.acknowledged(exchange.space, id, seq);
        if let Some(code) = unnumbered.filter(|code| is_numbered_anew(code)) {
            exchange.anew.get_or_insert((id, code));
        }
        let seq = match exchange.wire_space() {
            Space::Numbered => seq,
            Space::Shared | Space::Recent(_) => shared_place(&id),
        };
        if let Some((initiator, set)) = &mut exchange.opened
            && initiator.handle_ack(set, id, seq, now_ms).is_err()
        {
            initiator.handle_send_refused(set, id, "recon/reserved_seq".into(), now_ms);
        }
        self.queue_output(log, from, now_ms)?;
        self.end_if_ended(log, from);
        Ok(())
    }

    pub(super) fn handle_refused(
        &mut self,
        from: Did,
        log: LogId,
        what: frame::Refused,
        code: &str,
        now_ms: u64,
    ) -> Result<(), S> {
        if code == AT_LIMIT && self.rules.access(&log, &from) == Access::Holder {
            self.meta(&log)?.is_at_hosts_limit = true;
        }
        if let frame::Refused::Envelope(id) = what
            && self.meta(&log)?.numbering == Numbering::Of(from)
        {
            self.outbox(&log)?.answered(&id, is_passing(code), now_ms);
        }
        // After a transient refusal, the envelope stays in the outbox for the next attempt.
        if let frame::Refused::Envelope(id) = what
            && !is_passing(code)
            && self.meta(&log)?.numbering == Numbering::Of(from)
            && self.outbox(&log)?.contains(&id)
            && let Some((written_ms, envelope)) = self.outbox_row(&log, &id)?
        {
            self.remove_from_outbox(&log, &id)?;
            // An evicted post did arrive; only its acknowledgement was lost.
            if code != EVICTED {
                self.refuse_waiting(Misdated::new(log, id, written_ms, envelope), code);
            }
        }
        if let frame::Refused::Envelope(id) = what
            && self.opened(log, from).is_some()
        {
            self.note_refused((log, from), &id, code, now_ms)?;
        }
        let Some(exchange) = self.exchanges.get_mut(&(log, from)) else {
            return Ok(());
        };
        exchange.since_ms = now_ms;
        match (&mut exchange.opened, what) {
            (Some((initiator, set)), frame::Refused::Envelope(id)) => {
                initiator.handle_send_refused(set, id, code.into(), now_ms);
            }
            (Some((initiator, _)), frame::Refused::Recon) => initiator.handle_refusal(code.into()),
            (None, _) => {}
        }
        self.queue_output(log, from, now_ms)?;
        self.end_if_ended(log, from);
        Ok(())
    }

    /// Processes the peer's answer. Everything received before it must already be durable.
    pub(super) fn advance(
        &mut self,
        with: Did,
        log: LogId,
        space: Space,
        payload: &[u8],
        now_ms: u64,
    ) -> Closing<(), S> {
        if let Some(exchange) = self.exchanges.get_mut(&(log, with))
            && let Some((initiator, set)) = &mut exchange.opened
        {
            exchange.since_ms = now_ms;
            if exchange.listing.as_ref().is_some_and(Listing::is_full) {
                exchange.end_listing();
                return Ok(());
            }
            let summarised_below = std::mem::take(&mut exchange.summarised_below);
            let differs = |answer: Message<'_>| answer.skipped_below() < summarised_below;
            if summarised_below > 0 && Message::decode(payload).is_ok_and(differs) {
                exchange.start_again(Shortcut::None);
                return Ok(());
            }
            if let (Some(tracking), Space::Recent(end)) = (&mut exchange.progress.tracking, space)
                && !tracking.note_answer(end)
            {
                exchange.start_again(Shortcut::None);
                return Ok(());
            }
            // An invalid answer ends the exchange and is recorded in its report.
            let _ = initiator.handle_answer(set, payload, now_ms);
            let is_numbered = exchange.space == Space::Numbered || exchange.tail.is_some();
            if is_numbered && exchange.listing.is_none() {
                // A long catch-up thus holds one round in memory.
                set.remove_before(initiator.settled_below());
            }
        }
        self.queue_output(log, with, now_ms)?;
        self.end_if_ended(log, with);
        Ok(())
    }

    /// Records that an envelope was evicted before its frame was sent, so the peer will not answer
    /// it.
    pub(super) fn note_vanished(&mut self, log: LogId, with: Did, id: EnvelopeId) {
        if self.differences.contains_key(&(log, with)) {
            self.note_unsent(log, with, id, NOT_SENT);
        }
    }

    /// Lets an exchange go on without an envelope that was not sent.
    pub(super) fn note_unsent(&mut self, log: LogId, with: Did, id: EnvelopeId, why: &'static str) {
        if let Some(exchange) = self.exchanges.get_mut(&(log, with)) {
            exchange.progress.vanished.push((id, why));
        }
    }

    fn skip_vanished(&mut self, now_ms: u64) -> Closing<(), S> {
        let keys: Vec<_> = self.exchanges.keys().copied().collect();
        for (log, with) in keys {
            let exchange = self.exchanges.get_mut(&(log, with));
            let vanished = exchange.map(|it| std::mem::take(&mut it.progress.vanished));
            for (id, why) in vanished.unwrap_or_default() {
                if let Some((initiator, set)) = self.opened(log, with) {
                    initiator.handle_send_refused(set, id, why.into(), now_ms);
                }
                self.queue_output(log, with, now_ms)?;
                self.end_if_ended(log, with);
            }
        }
        Ok(())
    }

    pub(super) fn end_exchanges(&mut self, with: &Did) {
        self.outboxes
            .values_mut()
            .for_each(|outbox| outbox.pause_for(with));
        self.distrust_settled(with);
        let keys: Vec<_> = self.exchanges.keys().copied().collect();
        for (log, peer) in keys.into_iter().filter(|it| it.1 == *with) {
            self.give_up(log, peer);
        }
    }

    /// Ends the reconciliation of a log with a peer, if one runs, as if the link had closed.
    pub fn give_up(&mut self, log: LogId, with: Did) {
        self.pause_outbox(&log, &with);
        if !self.exchanges.contains_key(&(log, with)) {
            return;
        }
        match self.opened(log, with) {
            Some((initiator, _)) => {
                initiator.handle_closed();
                self.end_if_ended(log, with);
            }
            None => self.end_unopened(log, with, Bound::Link),
        }
    }

    fn pause_outbox(&mut self, log: &LogId, host: &Did) {
        if let Some(outbox) = self.outboxes.get_mut(log) {
            outbox.pause_for(host);
        }
    }

    fn opened(&mut self, log: LogId, with: Did) -> Option<&mut (Initiator, ItemSet)> {
        self.exchanges.get_mut(&(log, with))?.opened.as_mut()
    }

    /// Moves the initiator's pending output to the peer's send queue.
    fn queue_output(&mut self, log: LogId, with: Did, now_ms: u64) -> Closing<(), S> {
        let mut sends = Vec::new();
        while let Some(exchange) = self.exchanges.get_mut(&(log, with)) {
            let (space, only) = (exchange.wire_space(), exchange.sends_only);
            let plans = exchange.plan.is_some();
            let turn = match plans || exchange.listing.is_some() {
                true => Turn::Plan,
                false => Turn::Ask,
            };
            let initiator = exchange.opened.as_mut().map(|it| &mut it.0);
            let Some(request) = initiator.and_then(Initiator::poll_transmit) else {
                break;
            };
            let item = match request {
                Request::Recon(payload) => {
                    self.owe(with, QueuedFrame::Recon(log, space, turn, payload));
                    continue;
                }
                Request::Send(item) => item,
            };
            let overflow = exchange.progress.overflow.as_ref();
            let full = overflow.is_some_and(|it| it.is_full_for(&item.id));
            let skips_authors = exchange.own_elsewhere.is_some();
            let entry = self.entry_of(&log, &item.id)?;
            let is_peers = skips_authors && entry.is_some_and(|entry| entry.author == with);
            let foreign = only.is_some_and(|author| entry.is_none_or(|it| it.author != author));
            let gone = self.note_lacked((log, with), &item, entry.as_ref(), foreign) || is_peers;
            let withheld = match () {
                () if gone => Some(NOT_SENT),
                () if foreign => Some(NOT_ITS_AUTHOR),
                () => full.then_some(SHARE_FULL),
            };
            if let Some(code) = withheld {
                if let Some((initiator, set)) = self.opened(log, with) {
                    if gone {
                        set.remove(&item);
                    }
                    initiator.handle_send_refused(set, item.id, code.into(), now_ms);
                }
            } else if plans {
                self.plan_send(log, with, item.id, now_ms)?;
            } else {
                sends.push((entry.map(|it| it.seq), item.id));
            }
        }
        // Oldest first, so that the peer numbers them in this order, and keeps the newest if its log overflows.
        sends.sort_unstable();
        for (_, id) in sends {
            self.owe(with, QueuedFrame::Send(log, id));
        }
        Ok(())
    }

    fn end_if_ended(&mut self, log: LogId, with: Did) {
        let ended = |it: &mut (Initiator, ItemSet)| it.0.ended().is_some();
        if self.opened(log, with).is_some_and(ended)
            && let Some(mut exchange) = self.exchanges.remove(&(log, with))
            && let Some((initiator, set)) = &exchange.opened
        {
            let mut report = initiator.report();
            if let Some(Listing::Running(lacked)) = &exchange.listing {
                if report.end == Some(End::Settled) && !lacked.is_empty()
                    || report.end == Some(End::GaveUp(Bound::Rounds))
                {
                    exchange.end_listing();
                    self.exchanges.insert((log, with), exchange);
                    return;
                }
                (report.received, report.received_again, report.pushes) = (0, 0, 0);
            }
            let has_caught_up = exchange.tail.is_some_and(|tail| tail.uploads.is_none());
            if report.end == Some(End::Settled)
                && (has_caught_up || exchange.progress.needs_full_comparison())
            {
                // A tail adds only envelopes that are recent on both sides.
                let shortcut = if has_caught_up {
                    exchange.shortcut
                } else {
                    Shortcut::Summary
                };
                exchange.start_again(shortcut);
                self.exchanges.insert((log, with), exchange);
                return;
            }
            report.received += exchange.earlier.0;
            report.sent += exchange.earlier.1;
            report.refused_by_peer.retain(|it| it.why != NOT_SENT);
            // The side that refused such an entry has a newer one, so nothing is missing there.
            for refusals in [&mut report.refused_by_peer, &mut report.refused_here] {
                refusals.retain(|refused| refused.why != Refusal::SUPERSEDED);
            }
            if let Some(overflow) = exchange.progress.overflow.take() {
                self.note_overflow((log, with), overflow, set, &report);
            }
            if exchange.plan.is_none() {
                self.note_end((log, with), &exchange.progress, &report);
            }
            if let Some((id, code)) = exchange.anew {
                let why = code.to_owned();
                report.refused_here.push(Refused { id, why });
            }
            self.emit_end(log, with, report, exchange.plan);
        }
    }

    fn emit_end(&mut self, log: LogId, with: Did, report: Report, plan: Option<Planned>) {
        let event = match plan {
            None => Event::Synced { log, with, report },
            Some(plan) => {
                let planned = Planned { report, ..plan };
                Event::Planned { log, with, planned }
            }
        };
        self.events.push_back(event);
    }

    /// Ends an exchange that never opened.
    fn end_unopened(&mut self, log: LogId, with: Did, bound: Bound) {
        self.pause_outbox(&log, &with);
        self.end_uncompared(log, with, End::GaveUp(bound));
    }

    fn end_uncompared(&mut self, log: LogId, with: Did, end: End) {
        let exchange = self.exchanges.remove(&(log, with));
        let report = Report {
            end: Some(end),
            ..Report::default()
        };
        self.emit_end(log, with, report, exchange.and_then(|it| it.plan));
    }
}

impl Exchange {
    pub(super) fn is_open(&self) -> bool {
        self.opened.is_some()
    }

    /// The peer has listed an envelope of a tail.
    pub(super) fn note_listed(&mut self, item: Item, is_lacked: bool, now_ms: u64) {
        if self.listing.as_ref().is_some_and(Listing::is_full) {
            return;
        }
        let (Some((initiator, set)), Some(Listing::Running(lacked))) =
            (&mut self.opened, &mut self.listing)
        else {
            return;
        };
        if initiator.handle_push(set, item, now_ms).is_err() {
            initiator.handle_push_refused(item.id, "recon/reserved_seq".into());
        } else if is_lacked {
            lacked.push(item);
        }
    }

    /// Makes the next flush open a tail again, to fetch the listed envelopes that the log lacks.
    fn end_listing(&mut self) {
        if let (Some((initiator, mut set)), Some(Listing::Running(lacked))) =
            (self.opened.take(), self.listing.take())
        {
            for item in &lacked {
                set.remove(item);
            }
            self.earlier.1 += initiator.report().sent;
            self.listing = Some(Listing::Done(set));
        }
    }

    fn wire_space(&self) -> Space {
        match (self.tail, &self.progress.tracking) {
            (Some(_), _) => Space::Numbered,
            (None, Some(tracking)) => Space::Recent(tracking.after),
            (None, None) => self.space,
        }
    }

    /// Makes the next flush open the exchange again, after a tail or a shortcut that failed.
    fn start_again(&mut self, shortcut: Shortcut) {
        if let Some((initiator, _)) = self.opened.take() {
            let (report, (received, sent)) = (initiator.report(), self.earlier);
            self.earlier = (received + report.received, sent + report.sent);
        }
        (self.shortcut, self.tail) = (shortcut, None);
        self.progress = Progress::default();
    }
}
