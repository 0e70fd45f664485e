//! The state machine for a node's logs, both hosted and followed.
//!
//! [`Logs::handle_frame`] stages changes. [`Logs::flush`] commits them in one transaction, and only
//! then releases the resulting frames and [`Event`]s. The driver should pass in all available input
//! before flushing, so that one disk sync covers everything that arrived during the previous one.

use super::bounds::{BOOKS_CACHED, ENVELOPE_MAX_BYTES};
use super::clock::AgeClock;
use super::differences::{Difference, Overflow};
use super::evicted::{FLOOR_ROWS, SUMMARY_ROWS, TOMBSTONE_ROWS};
use super::exchange::Exchange;
use super::frame::{Frame, Refused, Turn};
use super::id::{EnvelopeId, LogId};
use super::late::{LATE_ROWS, RANK_ROWS};
use super::meta::{AUTHOR_ROWS, HANDOFF_SLOT, HEAD_ROWS, LogMeta, Numbering};
use super::mutant::Mutant;
use super::outbox::{Misdated, OUTBOX_ROWS, Outbox, PAGE_ROWS};
use super::output::{
    Counters, Event, Failure, LogsError, NumberSource, Peer, PeerState, QueuedFrame,
};
use super::refusal::{Refusal, TOO_OLD, is_passing};
use super::rules::{Access, Judged, Rules};
use super::send_queue::SEND_WORK_BYTES;
use super::stage::Stage;
use super::store::{Change, Entry, LogStore};
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::{Coded, Did};
use std::collections::VecDeque;

/// The logs of one node.
#[derive(Debug)]
pub struct Logs<S: LogStore, R> {
    pub(super) store: S,
    pub(super) rules: R,
    pub(super) metas: OrderedMap<LogId, LogMeta>,
    /// Bytes that each connection slot has added to logs with fair eviction.
    pub(super) slots: OrderedMap<u32, u64>,
    pub(super) stage: Stage,
    /// The indexes of the tables that have been used.
    pub(super) key_indexes: OrderedMap<LogId, super::table::KeyIndex>,
    pub(super) peers: OrderedMap<Did, PeerState>,
    /// The peer that was served last, for round-robin sending.
    pub(super) turn: Option<Did>,
    pub(super) exchanges: OrderedMap<(LogId, Did), Exchange>,
    pub(super) inventories: OrderedMap<(LogId, Did), super::tail::Inventory>,
    pub(super) overflows: OrderedMap<(LogId, Did), Overflow>,
    pub(super) differences: OrderedMap<(LogId, Did), Difference>,
    /// The outboxes that have been loaded.
    pub(super) outboxes: OrderedMap<LogId, Outbox>,
    /// The outboxes that may have unsent envelopes, so that a commit need not visit the others.
    pub(super) used_outboxes: OrderedSet<LogId>,
    /// Copies of small envelopes in the loaded outboxes.
    pub(super) cached_posts: OrderedMap<EnvelopeId, Vec<u8>>,
    pub(super) events: VecDeque<Event>,
    pub(super) counters: Counters,
    /// `None` until the first [`handle_clock`](Self::handle_clock).
    pub(super) clock: Option<AgeClock>,
    pub(super) usual_life_ms: u64,
    pub(super) misdated: Vec<Misdated>,
    closed: bool,
    #[cfg(feature = "testkit")]
    broken: Option<Mutant>,
}

/// The key prefix of the bytes that are charged to a slot. The slot follows (4 bytes), and the value has 8.
pub(super) const SLOT_ROWS: u8 = b'S';

/// The row kinds whose keys start with a log ID.
const LOG_ROWS: [u8; 9] = [
    HEAD_ROWS,
    AUTHOR_ROWS,
    OUTBOX_ROWS,
    PAGE_ROWS,
    TOMBSTONE_ROWS,
    SUMMARY_ROWS,
    FLOOR_ROWS,
    RANK_ROWS,
    LATE_ROWS,
];

pub(super) type Result<T, S> = std::result::Result<T, Failure<<S as LogStore>::Error>>;
pub(super) type Closing<T, S> = std::result::Result<T, LogsError<<S as LogStore>::Error>>;

impl<S: LogStore, R: Rules> Logs<S, R> {
    /// Opens the logs in `store`.
    ///
    /// # Errors
    /// The store fails, or its rows cannot be decoded.
    pub fn open(mut store: S, rules: R) -> Closing<Self, S> {
        let rows = store.rows(&[SLOT_ROWS]).map_err(LogsError::Store)?;
        let slot = |(key, value): &(Vec<u8>, Vec<u8>)| {
            let slot = u32::from_be_bytes(*key.get(1..)?.first_chunk()?);
            let bytes = u64::from_be_bytes(*value.first_chunk()?);
            Some((slot, bytes))
        };
        Ok(Self {
            slots: rows.iter().filter_map(slot).collect(),
            store,
            rules,
            metas: OrderedMap::new(),
            stage: Stage::default(),
            key_indexes: OrderedMap::new(),
            peers: OrderedMap::new(),
            turn: None,
            exchanges: OrderedMap::new(),
            inventories: OrderedMap::new(),
            differences: OrderedMap::new(),
            overflows: OrderedMap::new(),
            outboxes: OrderedMap::new(),
            used_outboxes: OrderedSet::new(),
            cached_posts: OrderedMap::new(),
            events: VecDeque::new(),
            counters: Counters::default(),
            clock: None,
            usual_life_ms: u64::MAX,
            misdated: Vec::new(),
            closed: false,
            #[cfg(feature = "testkit")]
            broken: None,
        })
    }

    /// Injects a deliberate fault, for mutation testing.
    #[cfg(feature = "testkit")]
    pub fn break_rule(&mut self, mutant: Mutant) {
        overlane_core::check_mutant_request(true);
        self.broken = Some(mutant);
    }

    /// Whether this fault is injected.
    #[cfg(feature = "testkit")]
    pub fn is_broken(&self, mutant: Mutant) -> bool {
        overlane_core::ALLOWS_MUTANTS && self.broken == Some(mutant)
    }

    /// No fault is injected without the test kit.
    #[cfg(not(feature = "testkit"))]
    pub fn is_broken(&self, _: Mutant) -> bool {
        false
    }

    /// The rules, for querying or updating.
    pub fn rules(&mut self) -> &mut R {
        &mut self.rules
    }

    /// The store, for reading.
    pub fn store(&mut self) -> &mut S {
        &mut self.store
    }

    /// Returns the store, so that it can be reopened.
    pub fn into_store(self) -> S {
        self.store
    }

    /// The counters since the logs were opened.
    pub fn counters(&self) -> Counters {
        self.counters
    }

    /// A log's envelope count and total bytes, including staged changes.
    ///
    /// # Errors
    /// The store fails.
    pub fn size(&mut self, log: &LogId) -> Closing<(u64, u64), S> {
        let whole = self.meta(log)?.whole;
        Ok((whole.entries, whole.bytes))
    }

    /// Makes this node follow a log that `host` numbers. Does nothing if the log has any envelopes
    /// or has evicted any, because readers have already seen their numbers.
    ///
    /// # Errors
    /// The store fails.
    pub fn follow(&mut self, log: LogId, host: Did) -> Closing<(), S> {
        let meta = self.meta(&log)?;
        if meta.whole.entries == 0 && !meta.evictions.any() {
            *meta = LogMeta::new(Numbering::Of(host));
            self.stage.metas.insert(log);
        }
        Ok(())
    }

    /// Makes a follower pass its host's numbers below `seq`, which it does not fetch.
    ///
    /// # Errors
    /// The store fails.
    pub fn skip_to(&mut self, log: LogId, seq: u64) -> Closing<(), S> {
        let meta = self.meta(&log)?;
        if meta.next_seq < seq {
            meta.next_seq = seq;
            self.stage.metas.insert(log);
        }
        Ok(())
    }

    /// Makes this node assign the log's numbers from now on. Stored envelopes keep theirs. Use it
    /// when this node becomes a host, or when the host has renumbered the log. The log is then
    /// reconciled in the shared sequence space.
    ///
    /// # Errors
    /// The store fails.
    pub fn hold(&mut self, log: LogId) -> Closing<(), S> {
        self.meta(&log)?.numbering = Numbering::Own;
        self.stage.metas.insert(log);
        Ok(())
    }

    /// Deletes the metadata and outbox of a log that has no envelopes left.
    ///
    /// # Errors
    /// The store fails.
    pub fn forget(&mut self, log: &LogId) -> Closing<(), S> {
        self.metas.remove(log);
        self.stage.metas.remove(log);
        self.key_indexes.remove(log);
        self.exchanges.retain(|(of, _), _| of != log);
        self.differences.retain(|(of, _), _| of != log);
        self.outboxes.remove(log);
        self.stage.pages.retain(|(of, _), _| of != log);
        for kind in LOG_ROWS {
            let prefix: Vec<u8> = std::iter::once(kind).chain(log.0).collect();
            let rows = self.store.rows(&prefix).map_err(LogsError::Store)?;
            for (key, _) in rows {
                self.stage.row(key, None);
            }
        }
        Ok(())
    }

    /// Whether the staged batch is full, and should be flushed before more input.
    pub fn is_full(&self) -> bool {
        self.stage.is_full()
    }

    /// Processes a peer's frame. Its outputs are released by the next [`flush`](Self::flush).
    ///
    /// # Errors
    /// The store fails, or the bytes are not a valid frame. Other refusals are sent to the peer.
    pub fn handle_frame(&mut self, peer: Peer, bytes: &[u8], now_ms: u64) -> Closing<(), S> {
        if self.closed {
            return Err(LogsError::Closed);
        }
        let frame = Frame::from_bytes(bytes).map_err(|error| LogsError::Peer(error.into()))?;
        let (log, what) = (frame.log(), self.subject(&frame));
        let sent = match what {
            Some(Refused::Envelope(id)) => Some(id),
            _ => None,
        };
        let handled = match self.charge(&peer.account, &log, sent, now_ms) {
            Ok(()) => self.handle(peer, frame, now_ms),
            Err(refusal) => Err(refusal.into()),
        };
        match handled {
            Ok(()) => Ok(()),
            Err(Failure::Failed(error)) => Err(self.close(error)),
            Err(Failure::Refused(refusal)) => {
                if let Some(id) = sent.filter(|_| is_passing(refusal.code())) {
                    self.await_retry(&peer.account, log, id, now_ms);
                }
                self.counters.refused += u64::from(sent.is_some());
                self.counters.not_answered += u64::from(what == Some(Refused::Recon));
                match what {
                    Some(what) => self.refuse(peer.account, log, what, &refusal),
                    None => self.counters.unexpected += 1,
                }
                Ok(())
            }
        }
    }

    /// Adds one of this node's own envelopes. In a followed log, it waits in the outbox for the
    /// host's number.
    ///
    /// # Errors
    /// It is refused, or the store fails.
    pub fn post(
        &mut self,
        log: LogId,
        envelope: Vec<u8>,
        own: Peer,
        now_ms: u64,
    ) -> Closing<EnvelopeId, S> {
        match self.try_post(log, envelope, own, now_ms) {
            Ok(id) => Ok(id),
            Err(Failure::Refused(refusal)) => Err(LogsError::Peer(refusal)),
            Err(Failure::Failed(error)) => Err(self.close(error)),
        }
    }

    /// Stages an envelope that the caller has already validated.
    pub fn keep(
        &mut self,
        log: LogId,
        judged: Judged,
        envelope: &[u8],
        slot: u32,
        now_ms: u64,
    ) -> Closing<u64, S> {
        if self.closed {
            return Err(LogsError::Closed);
        }
        match self.accept(log, judged, envelope, NumberSource::Next, slot, now_ms) {
            Ok(seq) => Ok(seq),
            Err(Failure::Refused(refusal)) => Err(LogsError::Peer(refusal)),
            Err(Failure::Failed(error)) => Err(self.close(error)),
        }
    }

    /// The events that the next transaction makes durable. A row added now is part of that transaction.
    pub fn staged(&self) -> &[Event] {
        &self.stage.events
    }

    /// The envelopes that the next transaction adds, in order. It may evict some of them again.
    pub fn staged_envelopes(&self) -> impl Iterator<Item = (&LogId, &Entry, &[u8])> {
        self.stage
            .changes()
            .iter()
            .filter_map(|change| match change {
                Change::Append {
                    log,
                    entry,
                    envelope,
                } => Some((log, entry, envelope.as_slice())),
                Change::Remove { .. } | Change::Row { .. } => None,
            })
    }

    /// The entries that the next transaction evicts, and whether each one expired.
    pub fn leaving(&self) -> impl Iterator<Item = (LogId, Entry, bool)> {
        self.stage.events.iter().filter_map(|event| match event {
            Event::LetGo {
                log,
                entry,
                expired,
            } => Some((*log, *entry, *expired)),
            _ => None,
        })
    }

    /// Deletes an envelope, and returns whether it was present.
    ///
    /// # Errors
    /// The store fails.
    pub fn remove(&mut self, log: &LogId, id: &EnvelopeId) -> Closing<bool, S> {
        match self.entry_of(log, id) {
            Ok(Some(entry)) => {
                self.unindex(log, &entry)
                    .and_then(|()| self.forget_key(log, &entry))
                    .map_err(|error| self.close(error))?;
                self.take_out(log, &entry)?;
                Ok(true)
            }
            Ok(None) => Ok(false),
            Err(error) => Err(self.close(error)),
        }
    }

    /// An envelope's metadata, staged or durable.
    ///
    /// # Errors
    /// The store fails.
    pub fn entry_of(&mut self, log: &LogId, id: &EnvelopeId) -> Closing<Option<Entry>, S> {
        let Some(seq) = self.find(log, id)? else {
            return Ok(None);
        };
        match self.stage.entry(log, seq) {
            Some(entry) => Ok(Some(*entry)),
            None => self.store.entry(log, seq).map_err(LogsError::Store),
        }
    }

    /// Writes or deletes a caller-defined row in the next transaction. `key` must start with a byte
    /// above 0x7f; lower ones are reserved for the logs.
    pub fn put_row(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) {
        debug_assert!(key.first().is_some_and(|it| *it > 0x7f));
        self.stage.row(key, value);
    }

    /// Commits all staged changes in one transaction, releases the outputs that depend on them,
    /// then answers pending requests.
    ///
    /// # Errors
    /// The store failed. No dependent output was released, and the logs must be reopened.
    pub fn flush(&mut self, now_ms: u64) -> Closing<(), S> {
        if self.closed {
            return Err(LogsError::Closed);
        }
        self.stage_clock();
        self.stage.room = None;
        if !self.stage.is_empty() || !self.stage.metas.is_empty() {
            self.commit()?;
        }
        let answered = self.answer_all(now_ms);
        self.stage.room = None;
        if self.metas.len() > BOOKS_CACHED {
            self.metas.clear();
        }
        answered.map_err(|error| self.close(error))
    }

    /// Returns the next event. Call it until it returns `None`.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    fn handle(&mut self, peer: Peer, frame: Frame<'_>, now_ms: u64) -> Result<(), S> {
        match frame {
            Frame::Send { log, envelope } => self.handle_send(peer, log, envelope, now_ms),
            Frame::SendAck { log, id, seq } => self.handle_ack(peer.account, log, id, seq, now_ms),
            Frame::Push { log, seq, envelope } => {
                self.handle_push(peer, log, seq, envelope, now_ms)
            }
            Frame::Recon {
                log,
                space,
                turn,
                payload,
            } => self.handle_recon(peer.account, log, space, turn, payload),
            Frame::Refuse {
                log,
                what,
                code,
                retry_ms,
            } => {
                if let Some(state) = self
                    .peers
                    .get_mut(&peer.account)
                    .filter(|_| is_passing(code))
                {
                    state.retry_ms = state.retry_ms.max(retry_ms);
                }
                self.handle_refused(peer.account, log, what, code, now_ms)
            }
            Frame::Feed { log, seq, envelope } => {
                self.handle_feed(peer.account, log, seq, envelope, now_ms)
            }
            Frame::Named { log, items } => self.handle_named(peer.account, log, items, now_ms),
        }
    }

    fn handle_send(
        &mut self,
        peer: Peer,
        log: LogId,
        envelope: &[u8],
        now_ms: u64,
    ) -> Result<(), S> {
        let access = self.rules.access(&log, &peer.account);
        let own = self.meta(&log)?.numbering == Numbering::Own;
        if access == Access::None || !own {
            let peer = peer.account;
            return Err(Refusal::NotHere { log, peer }.into());
        }
        self.check_caught_up(&log, &peer.account)?;
        let judged = match self.rules.judge(&log, envelope, &peer.account, now_ms) {
            Ok(judged) => judged,
            // Report an envelope that arrived earlier as evicted, so its author does not think it
            // was too late.
            Err(_) if self.is_evicted(&log, &self.rules.name(envelope))? => {
                return Err(Refusal::evicted(&log).into());
            }
            Err(refusal) => {
                let (id, is_late) = (self.rules.name(envelope), refusal.code() == TOO_OLD);
                let held = if is_late { self.find(&log, &id)? } else { None };
                let ack = QueuedFrame::Ack(log, id, held.ok_or(refusal)?);
                self.stage.owed.push((peer.account, ack));
                return Ok(());
            }
        };
        let anyone = self.rules.accepts_forwarded() || self.is_broken(Mutant::AnyAuthor);
        if access == Access::Member && judged.author != peer.account && !anyone {
            let (id, author) = (judged.id, judged.author);
            return Err(Refusal::NotItsAuthor { id, author }.into());
        }
        let slot = if access == Access::Holder {
            HANDOFF_SLOT
        } else {
            peer.slot
        };
        if let Err(refusal) = self.check_room(&log, envelope.len())
            && !self.has_seen(&log, &judged.id)?
        {
            return Err(refusal.into());
        }
        // What another holder has accepted is part of the log already.
        if access == Access::Member
            && self.has_used_quota(&log, &judged.author)?
            && !self.has_seen(&log, &judged.id)?
        {
            let author = judged.author;
            return Err(Refusal::AtLimit { author }.into());
        }
        let seq = self.accept(log, judged, envelope, NumberSource::Next, slot, now_ms)?;
        self.refund_valid(&peer.account, SEND_WORK_BYTES);
        let ack = QueuedFrame::Ack(log, judged.id, seq);
        if self.is_broken(Mutant::AckAtOnce) {
            self.owe(peer.account, ack);
            return Ok(());
        }
        self.stage.owed.push((peer.account, ack));
        Ok(())
    }

    fn try_post(
        &mut self,
        log: LogId,
        envelope: Vec<u8>,
        own: Peer,
        now_ms: u64,
    ) -> Result<EnvelopeId, S> {
        if self.closed {
            return Err(LogsError::Closed.into());
        }
        if self.stage.is_full() || envelope.len() > ENVELOPE_MAX_BYTES {
            return Err(Refusal::Busy.into());
        }
        let judged = self.rules.judge(&log, &envelope, &own.account, now_ms)?;
        let numbering = self.meta(&log)?.numbering;
        match numbering {
            Numbering::Own if self.find(&log, &judged.id)?.is_some() => self.counters.known += 1,
            Numbering::Own if self.is_evicted(&log, &judged.id)? => {
                return Err(Refusal::evicted(&log).into());
            }
            // Skip the floor check: the envelope is new, whatever date the clock gave it.
            Numbering::Own => {
                self.insert(log, judged, &envelope, NumberSource::Next, own.slot, now_ms)?;
            }
            Numbering::Of(_) => self.put_out(log, judged.id, &envelope, now_ms)?,
        }
        Ok(judged.id)
    }

    fn commit(&mut self) -> Closing<(), S> {
        for log in std::mem::take(&mut self.stage.metas) {
            self.compact_tombstones(&log)
                .map_err(|error| self.close(error))?;
            for (key, value) in self.meta(&log)?.changed_rows(&log) {
                self.stage.row(key, value);
            }
        }
        self.stage_pages().map_err(|error| self.close(error))?;
        let changes = self.stage.take_changes();
        if !changes.is_empty() {
            if let Err(error) = self.store.commit(changes) {
                return Err(self.close(LogsError::Store(error)));
            }
            self.counters.flushes += 1;
        }
        for (to, owed) in std::mem::take(&mut self.stage.owed) {
            self.owe(to, owed);
        }
        self.events.extend(std::mem::take(&mut self.stage.events));
        Ok(())
    }

    pub(super) fn is_closed(&self) -> bool {
        self.closed
    }

    pub(super) fn close(&mut self, error: LogsError<S::Error>) -> LogsError<S::Error> {
        if !matches!(error, LogsError::Peer(_)) {
            self.closed = true;
            self.peers.clear();
            self.outboxes.clear();
            self.stage = Stage::default();
        }
        error
    }

    /// The subject of a refusal of this frame, or `None` if such frames get no refusal.
    fn subject(&self, frame: &Frame<'_>) -> Option<Refused> {
        match frame {
            Frame::Send { envelope, .. } => Some(Refused::Envelope(self.rules.name(envelope))),
            Frame::Recon {
                turn: Turn::Ask | Turn::Plan,
                ..
            } => Some(Refused::Recon),
            _ => None,
        }
    }
}
