//! The initiator's side of reconciling a log with a peer that holds it.
//!
//! The node first sends its outbox: its own envelopes that the peer has not numbered yet. Once all
//! are acknowledged or refused, the exchange opens over the log's current contents. Each round
//! continues when its pushes are durable and its sends are answered.

use super::bounds::{EXCHANGE_ITEMS_MAX, EXCHANGES_MAX, FEW_ITEMS, PLAN_ITEMS_MAX};
use super::differences::{NOT_SENT, Progress, SHARE_FULL};
use super::evicted::{EVICTED, is_evicted};
use super::frame::{self, Named, Space, Turn};
use super::id::{EnvelopeId, LogId, shared_place};
use super::logs::{Closing, Logs, Result};
use super::meta::Numbering;
use super::mutant::Mutant;
use super::output::{Event, Failure, LogsError, NumberSource, Peer, Planned, QueuedFrame};
use super::refusal::{Refusal, TOO_OLD, is_numbered_anew, is_passing};
use super::rules::Rules;
use super::serve::limits;
use super::store::LogStore;
use overlane_core::{Coded, Did};
use overlane_recon::bounds::TOP;
use overlane_recon::{
    Bound, End, Initiator, Item, ItemSet, Patience, Record, Refused, Report, Request, Storage,
};
use std::collections::BTreeSet;

/// The size of the timestamp before an envelope in an outbox row. Timestamps strictly increase.
const WRITTEN_BYTES: usize = 8;

pub(super) const OUTBOX_ROWS: u8 = b'O';

/// An envelope of this node's own that was refused for its date, and removed.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Misdated {
    /// Its log.
    pub log: LogId,
    /// Its name.
    pub id: EnvelopeId,
    /// When it was written, by the store's time.
    pub stored_ms: u64,
    /// Its bytes.
    pub envelope: Vec<u8>,
}

impl Misdated {
    /// An envelope that was written at `stored_ms`, by the store's time.
    pub fn new(log: LogId, id: EnvelopeId, stored_ms: u64, envelope: Vec<u8>) -> Self {
        Self {
            log,
            id,
            stored_ms,
            envelope,
        }
    }
}

/// One reconciliation that this node initiated.
#[derive(Debug)]
pub(super) struct Exchange {
    space: Space,
    /// Outbox envelopes that the peer has not answered yet. `None` until the outbox has been read.
    posting: Option<BTreeSet<EnvelopeId>>,
    opened: Option<(Initiator, ItemSet)>,
    /// If set, only this author's envelopes are sent, because this node may not forward others'.
    sends_only: Option<Did>,
    /// For a dry run, the totals so far.
    plan: Option<Planned>,
    /// The first of this node's envelopes that the peer gave an invalid number, and the error code.
    anew: Option<(EnvelopeId, &'static str)>,
    since_ms: u64,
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
            opened: None,
            sends_only: None,
            plan: None,
            anew: None,
            since_ms: now_ms,
            progress: Progress::default(),
        };
        self.exchanges.insert((log, with), exchange);
        Ok(())
    }

    /// Starts a dry run, which finds what reconciling a log with a peer would transfer. It runs the
    /// same rounds, but the peer lists envelopes instead of pushing them. [`Event::Planned`]
    /// reports the result.
    ///
    /// # Errors
    /// As for [`start_sync`](Self::start_sync), or the log is already being reconciled with this
    /// peer.
    pub fn start_plan(&mut self, log: LogId, with: Did, now_ms: u64) -> Closing<(), S> {
        if self.exchanges.contains_key(&(log, with)) {
            return Err(LogsError::Peer(Refusal::ExchangesFull));
        }
        self.start_sync(log, with, now_ms)?;
        let mut plan = Planned::default();
        for (_, _, envelope) in self.waiting_in_order(&log)? {
            plan.send += 1;
            plan.send_bytes += envelope.len() as u64;
        }
        if let Some(exchange) = self.exchanges.get_mut(&(log, with)) {
            exchange.posting = Some(BTreeSet::new());
            exchange.plan = Some(plan);
        }
        Ok(())
    }

    /// Restricts a running reconciliation to sending `author`'s envelopes. A holder accepts only a
    /// member's own envelopes from that member.
    pub fn send_only(&mut self, log: LogId, with: Did, author: Did) {
        if let Some(exchange) = self.exchanges.get_mut(&(log, with)) {
            exchange.sends_only = Some(author);
        }
    }

    /// The number of this node's envelopes that await a number from the host, including staged
    /// ones. The store is read only on the first call.
    ///
    /// # Errors
    /// The store fails.
    pub fn waiting(&mut self, log: &LogId) -> Closing<usize, S> {
        if self.is_broken(Mutant::CountTheStored) {
            self.outboxes.remove(log);
        }
        Ok(self.outbox(log)?.len())
    }

    /// The IDs in a log's outbox, loaded on first use. Call this before staging a change to the
    /// outbox, because the store does not show staged changes.
    fn outbox(&mut self, log: &LogId) -> Closing<&mut BTreeSet<EnvelopeId>, S> {
        if !self.outboxes.contains_key(log) {
            let rows = self.store.rows(&outbox_key(log, None));
            let rows = rows.map_err(LogsError::Store)?;
            let names = rows.iter().filter_map(|(key, _)| outbox_id(key));
            self.outboxes.insert(*log, names.collect());
        }
        Ok(self.outboxes.entry(*log).or_default())
    }

    /// Removes an envelope from the outbox, once it has a number or can never get one.
    fn remove_from_outbox(&mut self, log: &LogId, id: &EnvelopeId) -> Closing<(), S> {
        self.outbox(log)?.remove(id);
        self.stage.row(outbox_key(log, Some(id)), None);
        Ok(())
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
        let due = |exchange: &Exchange| match &exchange.opened {
            Some(_) if !exchange.progress.vanished.is_empty() => Some(0),
            Some((initiator, _)) => initiator.poll_timeout(),
            None => Some(
                exchange
                    .since_ms
                    .saturating_add(Patience::default().idle_ms),
            ),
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

    /// Adds one of this node's envelopes to the outbox, to await a number from the host.
    pub(super) fn put_out(
        &mut self,
        log: LogId,
        id: EnvelopeId,
        envelope: &[u8],
        host: Did,
        now_ms: u64,
    ) -> Closing<(), S> {
        self.outbox(&log)?.insert(id);
        // The outbox is sent in write order, so timestamps must strictly increase.
        let next_ms = self.put_out_ms.saturating_add(1);
        self.put_out_ms = self.stamp_ms(now_ms).max(next_ms);
        let row = [&self.put_out_ms.to_be_bytes()[..], envelope].concat();
        self.stage.row(outbox_key(&log, Some(&id)), Some(row));
        if self.peers.contains_key(&host) {
            self.stage.owed.push((host, QueuedFrame::Post(log, id)));
        }
        Ok(())
    }

    /// Numbers the outbox locally, in write order, after this node has taken over a log's numbering
    /// from its former host. Envelopes that the rules no longer accept are refused.
    ///
    /// Stages at most one transaction's worth, and returns whether more remain. It reads only
    /// durable rows, so flush first.
    ///
    /// # Errors
    /// The store fails.
    pub fn number_waiting(&mut self, log: LogId, own: Peer, now_ms: u64) -> Closing<bool, S> {
        if self.meta(&log)?.numbering != Numbering::Own {
            return Ok(false);
        }
        for (written_ms, id, envelope) in self.waiting_in_order(&log)? {
            if self.stage.is_full() {
                return Ok(true);
            }
            self.remove_from_outbox(&log, &id)?;
            if self.is_broken(Mutant::LoseTheWaiting) {
                continue;
            }
            let judged = self.rules.judge(&log, &envelope, &own.account, now_ms);
            let kept = match judged {
                Ok(judged) => {
                    self.accept(log, judged, &envelope, NumberSource::Next, own.slot, now_ms)
                }
                Err(refusal) => Err(refusal.into()),
            };
            match kept {
                Ok(_) => {}
                // The former host had numbered it, and it was evicted here since.
                Err(Failure::Refused(refusal)) if refusal.code() == EVICTED => {}
                Err(Failure::Refused(Refusal::Busy)) => {
                    let row = [&written_ms.to_be_bytes()[..], &envelope].concat();
                    self.stage.row(outbox_key(&log, Some(&id)), Some(row));
                    self.outbox(&log)?.insert(id);
                    return Ok(true);
                }
                Err(Failure::Refused(refusal)) => {
                    let post = Misdated::new(log, id, written_ms, envelope);
                    self.refuse_waiting(post, refusal.code());
                }
                Err(Failure::Failed(error)) => return Err(self.close(error)),
            }
        }
        Ok(false)
    }

    fn refuse_waiting(&mut self, post: Misdated, code: &str) {
        if code == TOO_OLD && self.clock.is_some() {
            return self.misdated.push(post);
        }
        let (log, id, code) = (post.log, post.id, code.to_owned());
        self.stage.events.push(Event::PostRefused { log, id, code });
    }

    /// The waiting envelopes that were refused for their date. Logs with a [clock](Self::handle_clock) raise no event for
    /// these: the caller posts each again or reports it, before the next flush.
    pub fn take_misdated(&mut self) -> Vec<Misdated> {
        std::mem::take(&mut self.misdated)
    }

    /// Refuses the outbox envelopes that were written before `before_ms`, by the store's time.
    ///
    /// # Errors
    /// The store fails.
    pub fn give_up_waiting(&mut self, log: &LogId, before_ms: u64) -> Closing<(), S> {
        for (written_ms, id, _) in self.waiting_in_order(log)? {
            if written_ms < before_ms {
                let code = Refusal::TooOld { log: *log }.code().to_owned();
                self.remove_from_outbox(log, &id)?;
                let log = *log;
                self.stage.events.push(Event::PostRefused { log, id, code });
            }
        }
        Ok(())
    }

    /// The durable outbox in write order, as (timestamp, ID, envelope).
    fn waiting_in_order(&mut self, log: &LogId) -> Closing<Vec<(u64, EnvelopeId, Vec<u8>)>, S> {
        let rows = self.store.rows(&outbox_key(log, None));
        let rows = rows.map_err(LogsError::Store)?.into_iter();
        let waits = |(key, row): (Vec<u8>, Vec<u8>)| {
            let (written_ms, envelope) = row.split_first_chunk()?;
            let written_ms = u64::from_be_bytes(*written_ms);
            Some((written_ms, outbox_id(&key)?, envelope.to_vec()))
        };
        let mut waiting: Vec<_> = rows.filter_map(waits).collect();
        waiting.sort_by_key(|it| it.0);
        Ok(waiting)
    }

    pub(super) fn in_outbox(
        &mut self,
        log: &LogId,
        id: &EnvelopeId,
    ) -> Closing<Option<Vec<u8>>, S> {
        Ok(self.outbox_row(log, id)?.map(|(_, envelope)| envelope))
    }

    /// When a waiting envelope was written, and its bytes.
    fn outbox_row(&mut self, log: &LogId, id: &EnvelopeId) -> Closing<Option<(u64, Vec<u8>)>, S> {
        let key = outbox_key(log, Some(id));
        let rows = self.store.rows(&key).map_err(LogsError::Store)?;
        let row = rows.into_iter().find(|it| it.0 == key);
        Ok(row.and_then(|(_, row)| {
            let (written_ms, envelope) = row.split_first_chunk::<WRITTEN_BYTES>()?;
            Some((u64::from_be_bytes(*written_ms), envelope.to_vec()))
        }))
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
        let Some(space) = asked.filter(|it| it.opened.is_some()).map(|it| it.space) else {
            return Err(Refusal::NotAsked { log }.into());
        };
        let judged = self.rules.judge(&log, envelope, &with, now_ms);
        let place = match space {
            Space::Numbered => NumberSource::At(seq),
            Space::Shared => NumberSource::Next,
        };
        let (id, taken) = match judged {
            Err(refusal) => (self.rules.name(envelope), Err(refusal)),
            Ok(judged) => {
                let taken = self.take_pushed(log, envelope, judged, place, now_ms);
                match taken {
                    Ok(seq) => (judged.id, Ok(seq)),
                    Err(Failure::Refused(refusal)) => (judged.id, Err(refusal)),
                    Err(failed) => return Err(failed),
                }
            }
        };
        let evicted = taken.as_ref().is_err_and(|it| is_evicted(it.code()));
        let seq = match space {
            Space::Numbered => *taken.as_ref().unwrap_or(&seq),
            Space::Shared => shared_place(&id),
        };
        let (item, done) = (Item { seq, id }, taken.is_ok() || evicted);
        if done {
            self.note_pushed((log, with), item, !evicted);
        }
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
                if evicted {
                    // From here on the fingerprints match the peer's.
                    let _ = set.insert(item);
                }
                initiator.handle_push_refused(id, refusal.code().into());
                self.counters.refused += 1;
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
        let mut unnumbered = None;
        if self.meta(&log)?.numbering == Numbering::Of(from)
            && let Some(envelope) = self.in_outbox(&log, &id)?
        {
            let kept = match self.rules.judge(&log, &envelope, &from, now_ms) {
                Ok(own) => self.take_pushed(log, &envelope, own, NumberSource::At(seq), now_ms),
                Err(refusal) => Err(refusal.into()),
            };
            match kept {
                Ok(_) => self.remove_from_outbox(&log, &id)?,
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
        exchange.answered(&id);
        exchange.since_ms = now_ms;
        exchange.progress.acknowledged(exchange.space, id, seq);
        if let Some(code) = unnumbered.filter(|code| is_numbered_anew(code)) {
            exchange.anew.get_or_insert((id, code));
        }
        let seq = match exchange.space {
            Space::Numbered => seq,
            Space::Shared => shared_place(&id),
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
            (None, frame::Refused::Envelope(id)) => exchange.answered(&id),
            (None, frame::Refused::Recon) => {}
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
        payload: &[u8],
        now_ms: u64,
    ) -> Closing<(), S> {
        if let Some((initiator, set)) = self.opened(log, with) {
            // An invalid answer ends the exchange and is recorded in its report.
            let _ = initiator.handle_answer(set, payload, now_ms);
        }
        self.queue_output(log, with, now_ms)?;
        self.end_if_ended(log, with);
        Ok(())
    }

    /// Sends the outbox of each new exchange, and opens those whose outbox is fully answered.
    pub(super) fn open_exchanges(&mut self, now_ms: u64) -> Closing<(), S> {
        self.skip_vanished(now_ms)?;
        let unread = |(key, exchange): (&(LogId, Did), &Exchange)| {
            exchange.posting.is_none().then_some(*key)
        };
        let unread: Vec<_> = self.exchanges.iter().filter_map(unread).collect();
        for (log, with) in unread {
            self.post_outbox(log, with)?;
        }
        let ready = |(key, exchange): (&(LogId, Did), &Exchange)| {
            let answered = exchange.posting.as_ref().is_some_and(BTreeSet::is_empty);
            let ready = exchange.opened.is_none() && answered;
            ready.then_some((*key, exchange.space))
        };
        let ready: Vec<_> = self.exchanges.iter().filter_map(ready).collect();
        for ((log, with), space) in ready {
            self.welcome(&with);
            let index = match space {
                Space::Shared => self.store.shared_index(&log),
                Space::Numbered => self.store.index(&log),
            };
            let mut set = set_of(index.map_err(LogsError::Store)?)?;
            let progress = self.expect_at_peer((log, with), space, &mut set, now_ms)?;
            let (from, patience) = (progress.from, Patience::default());
            let mut initiator = Initiator::open_from(&mut set, from, limits(), patience, now_ms);
            if space == Space::Shared {
                initiator.assume_fixed_seqs();
            }
            if let Some(exchange) = self.exchanges.get_mut(&(log, with)) {
                exchange.progress = progress;
                exchange.opened = Some((initiator, set));
            }
            self.queue_output(log, with, now_ms)?;
        }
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

    fn post_outbox(&mut self, log: LogId, with: Did) -> Closing<(), S> {
        let mut posting = BTreeSet::new();
        if self.meta(&log)?.numbering == Numbering::Of(with) {
            for (_, id, _) in self.waiting_in_order(&log)? {
                posting.insert(id);
                self.owe(with, QueuedFrame::Post(log, id));
            }
        }
        if let Some(exchange) = self.exchanges.get_mut(&(log, with)) {
            exchange.posting = Some(posting);
        }
        Ok(())
    }

    pub(super) fn end_exchanges(&mut self, with: &Did) {
        let keys: Vec<_> = self.exchanges.keys().copied().collect();
        for (log, peer) in keys.into_iter().filter(|it| it.1 == *with) {
            self.give_up(log, peer);
        }
    }

    /// Ends the reconciliation of a log with a peer, if one runs, as if the link had closed.
    pub fn give_up(&mut self, log: LogId, with: Did) {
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

    fn opened(&mut self, log: LogId, with: Did) -> Option<&mut (Initiator, ItemSet)> {
        self.exchanges.get_mut(&(log, with))?.opened.as_mut()
    }

    /// Processes the list of envelopes that the peer would push, during a dry run.
    pub(super) fn handle_named(
        &mut self,
        from: Did,
        log: LogId,
        items: &[u8],
        now_ms: u64,
    ) -> Result<(), S> {
        let exchange = self.exchanges.get(&(log, from));
        let exchange = exchange.filter(|it| it.plan.is_some() && it.opened.is_some());
        let space = exchange.ok_or(Refusal::NotAsked { log })?.space;
        for Named { seq, id, bytes } in Named::read(items) {
            let seq = match space {
                Space::Numbered => seq,
                Space::Shared => shared_place(&id),
            };
            let held = self.find(&log, &id)?.is_some();
            let Some(exchange) = self.exchanges.get_mut(&(log, from)) else {
                break;
            };
            let (Some((initiator, set)), Some(plan)) = (&mut exchange.opened, &mut exchange.plan)
            else {
                break;
            };
            let item = Item { seq, id };
            let new = !held && !set.contains(&item);
            if initiator.handle_push(set, item, now_ms).is_err() {
                initiator.handle_push_refused(id, "recon/reserved_seq".into());
            } else if new {
                plan.receive += 1;
                plan.receive_bytes += u64::from(bytes);
                if plan.receive >= PLAN_ITEMS_MAX {
                    initiator.handle_closed();
                    break;
                }
            }
        }
        self.end_if_ended(log, from);
        Ok(())
    }

    /// Counts an item that a dry run would send. The peer never gets it, so it is marked as refused
    /// to stop it from keeping a range open.
    fn plan_send(&mut self, log: LogId, with: Did, id: EnvelopeId, now_ms: u64) -> Closing<(), S> {
        let entry = self.entry_of(&log, &id)?;
        let Some(exchange) = self.exchanges.get_mut(&(log, with)) else {
            return Ok(());
        };
        if let (Some((initiator, set)), Some(plan)) = (&mut exchange.opened, &mut exchange.plan) {
            plan.send += 1;
            plan.send_bytes += entry.map_or(0, |it| u64::from(it.bytes));
            initiator.handle_send_refused(set, id, "log/planned".into(), now_ms);
        }
        Ok(())
    }

    /// Moves the initiator's pending output to the peer's send queue.
    fn queue_output(&mut self, log: LogId, with: Did, now_ms: u64) -> Closing<(), S> {
        let mut sends = Vec::new();
        while let Some(exchange) = self.exchanges.get_mut(&(log, with)) {
            let (space, only) = (exchange.space, exchange.sends_only);
            let plans = exchange.plan.is_some();
            let turn = if plans { Turn::Plan } else { Turn::Ask };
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
            let entry = self.entry_of(&log, &item.id)?;
            let foreign = only.is_some_and(|author| entry.is_none_or(|it| it.author != author));
            let gone = self.note_lacked((log, with), &item, entry.as_ref(), foreign);
            let withheld = match () {
                () if gone => Some(NOT_SENT),
                () if foreign => Some("log/not_its_author"),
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
        // Oldest first, so that a peer whose log overflows keeps the newest.
        if sends.len() > FEW_ITEMS {
            sends.sort_unstable();
        }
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
            report.refused_by_peer.retain(|it| it.why != NOT_SENT);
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
        let exchange = self.exchanges.remove(&(log, with));
        let report = Report {
            end: Some(End::GaveUp(bound)),
            ..Report::default()
        };
        self.emit_end(log, with, report, exchange.and_then(|it| it.plan));
    }
}

impl Exchange {
    pub(super) fn is_open(&self) -> bool {
        self.opened.is_some()
    }

    fn answered(&mut self, id: &EnvelopeId) {
        if let Some(posting) = &mut self.posting {
            posting.remove(id);
        }
    }
}

/// Copies an index into an in-memory set, which the exchange can modify.
fn set_of<I: Storage>(mut index: I) -> std::result::Result<ItemSet, LogsError<I::Error>> {
    let count = index.position(TOP).map_err(LogsError::Store)?;
    let mut set = ItemSet::new();
    let mut add = |records: &[Record]| {
        for record in records {
            // No index has an item at the reserved top number.
            let _ = set.insert(Item::from_record(record));
        }
    };
    index.visit(0..count, &mut add).map_err(LogsError::Store)?;
    Ok(set)
}

fn outbox_key(log: &LogId, id: Option<&EnvelopeId>) -> Vec<u8> {
    let mut key = vec![OUTBOX_ROWS];
    key.extend_from_slice(&log.0);
    key.extend_from_slice(id.map_or(&[], |id| id.0.as_slice()));
    key
}

fn outbox_id(key: &[u8]) -> Option<EnvelopeId> {
    let id = key.get(33..)?.try_into().ok()?;
    Some(overlane_recon::Id(id))
}
