//! A follower's outbox: its own envelopes that wait for the host's numbers.
//!
//! Invariant: envelopes are sent in the order in which they were written, and only once they are durable. After a
//! start, a transient refusal or a lost link, nothing is sent until the next reconciliation, which starts from the oldest.
//! A dry run therefore sends none.
//!
//! | key | value |
//! |---|---|
//! | `O`, log, envelope | a timestamp that strictly increases within the log, then the envelope |
//! | `P`, log, page | `[1, [[timestamp, ID, envelope], …]]`: small envelopes that were written together |

mod pages;

use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::{Coded, Did};

use super::bounds::{
    IN_FLIGHT_FEW, IN_FLIGHT_MAX, OWED_MAX, POSTING_MAX_MS, POSTING_MS, POSTING_ROUND_TRIPS,
};
use super::evicted::EVICTED;
use super::id::{EnvelopeId, LogId};
use super::logs::{Closing, Logs};
use super::meta::Numbering;
use super::mutant::Mutant;
use super::output::{Event, Failure, LogsError, NumberSource, Peer, QueuedFrame};
use super::refusal::{Refusal, TOO_OLD};
use super::rules::Rules;
use super::store::LogStore;
pub(super) use pages::{PAGE_ROWS, Page, Waiting};

/// The size of the timestamp before an envelope in an outbox row.
const WRITTEN_BYTES: usize = 8;

/// The most waiting envelopes, over all logs, that also stay in memory. That saves reading each twice: to send it, and
/// to store it under its number. At the limit, all are dropped.
const CACHED_MAX: usize = 4_096;

/// Larger envelopes are not cached, and have a row of their own.
const CACHED_ENVELOPE_MAX_BYTES: usize = 1_024;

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

/// The state of one log's outbox. The envelopes themselves stay in the store.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    waiting: OrderedMap<EnvelopeId, Slot>,
    /// How many envelopes wait in each page.
    page_sizes: OrderedMap<u64, usize>,
    last_page: u64,
    newest_ms: u64,
    unsent: OrderedSet<(u64, EnvelopeId)>,
    /// Sent, and not answered yet.
    in_flight: OrderedSet<(u64, EnvelopeId)>,
    /// The host that they were sent to.
    sent_to: Option<Did>,
    /// When the host last answered, or when the first of the envelopes in flight was sent.
    active_ms: u64,
    /// An envelope in flight and when it was sent, to measure the next round trip.
    timed: Option<(EnvelopeId, u64)>,
    /// The time that the host last took to answer, including the syncs at both ends.
    round_trip_ms: u64,
    /// Whether sending waits for the next reconciliation.
    paused: bool,
}

/// When a waiting envelope was written, and where it is stored.
#[derive(Debug, Clone, Copy)]
struct Slot {
    written_ms: u64,
    /// `None` if it has a row of its own.
    page: Option<u64>,
}

/// The first step of a reconciliation, which sends the outbox.
#[derive(Debug, Clone, Copy)]
pub(super) struct Posting {
    /// The newest timestamp in the outbox when the step began.
    through_ms: u64,
    began_ms: u64,
}

impl Posting {
    /// Whether later envelopes have delayed the comparison for long enough.
    fn is_overdue(&self, now_ms: u64, round_trip_ms: u64) -> bool {
        let allowed_ms = round_trip_ms.saturating_mul(POSTING_ROUND_TRIPS);
        now_ms.abs_diff(self.began_ms) >= allowed_ms.clamp(POSTING_MS, POSTING_MAX_MS)
    }

    fn includes_any(&self, envelopes: &OrderedSet<(u64, EnvelopeId)>) -> bool {
        envelopes
            .first()
            .is_some_and(|(written_ms, _)| *written_ms <= self.through_ms)
    }
}

impl Outbox {
    pub(super) fn contains(&self, id: &EnvelopeId) -> bool {
        self.waiting.contains_key(id)
    }

    fn insert(&mut self, id: EnvelopeId, written_ms: u64, page: Option<u64>) {
        self.waiting.insert(id, Slot { written_ms, page });
        self.unsent.insert((written_ms, id));
        self.newest_ms = self.newest_ms.max(written_ms);
        if let Some(page) = page {
            *self.page_sizes.entry(page).or_default() += 1;
            self.last_page = self.last_page.max(page);
        }
    }

    /// Returns the page that held the envelope.
    fn remove(&mut self, id: &EnvelopeId) -> Option<u64> {
        let Slot { written_ms, page } = self.waiting.remove(id)?;
        self.unsent.remove(&(written_ms, *id));
        self.in_flight.remove(&(written_ms, *id));
        if self.waiting.is_empty() {
            self.newest_ms = 0;
        }
        let page = page?;
        match self.page_sizes.get_mut(&page) {
            Some(size) if *size > 1 => *size -= 1,
            _ => _ = self.page_sizes.remove(&page),
        }
        Some(page)
    }

    /// The host acknowledged or refused an envelope. `must_retry` says that it refused it for now.
    pub(super) fn answered(&mut self, id: &EnvelopeId, must_retry: bool, now_ms: u64) {
        if let Some(Slot { written_ms, .. }) = self.waiting.get(id) {
            self.in_flight.remove(&(*written_ms, *id));
            self.paused |= must_retry;
            self.active_ms = now_ms;
        }
        if let Some((_, sent_ms)) = self.timed.take_if(|(timed, _)| timed == id) {
            self.round_trip_ms = now_ms.saturating_sub(sent_ms);
        }
    }

    /// Stops sending to a host that may not have received what is in flight.
    pub(super) fn pause_for(&mut self, host: &Did) {
        self.paused |= self.sent_to == Some(*host);
    }

    /// Whether the comparison may begin. The host would push back whatever is still in flight then.
    pub(super) fn has_posted(&self, posting: &Posting, now_ms: u64) -> bool {
        if self.paused {
            return self.in_flight.is_empty();
        }
        let unsent = if posting.is_overdue(now_ms, self.round_trip_ms) {
            0
        } else {
            self.unsent.len()
        };
        !posting.includes_any(&self.unsent)
            && !posting.includes_any(&self.in_flight)
            && self.in_flight.len() + unsent <= IN_FLIGHT_FEW
    }
}

impl<S: LogStore, R: Rules> Logs<S, R> {
    /// The number of this node's envelopes that await a number from the host, including staged
    /// ones. The store is read only on the first call.
    ///
    /// # Errors
    /// The store fails.
    pub fn waiting(&mut self, log: &LogId) -> Closing<usize, S> {
        if self.is_broken(Mutant::CountTheStored) && self.stage.pages.is_empty() {
            self.outboxes.remove(log);
        }
        Ok(self.outbox(log)?.waiting.len())
    }

    /// Whether the outbox waits for the next reconciliation, instead of sending new envelopes at once.
    pub fn is_outbox_paused(&self, log: &LogId) -> bool {
        self.outboxes.get(log).is_some_and(|outbox| outbox.paused)
    }

    /// The committed envelopes of a log's outbox with their ids, in the order in which they were written.
    ///
    /// # Errors
    /// The store cannot be read.
    pub fn waiting_envelopes(&mut self, log: &LogId) -> Closing<Vec<(EnvelopeId, Vec<u8>)>, S> {
        let pages = self.stored_pages(log, None)?.into_iter();
        let mut all = Vec::from_iter(pages.flat_map(|(_, page)| page.0));
        for single in self.stored_singles(log, None)? {
            let at = all.partition_point(|other| other.written_ms < single.written_ms);
            all.insert(at, single);
        }
        let envelopes = all
            .into_iter()
            .map(|waiting| (waiting.id, waiting.envelope));
        Ok(envelopes.collect())
    }

    /// A log's outbox, loaded on first use. Call this before staging a change to the outbox, because the store does
    /// not show staged changes.
    pub(super) fn outbox(&mut self, log: &LogId) -> Closing<&mut Outbox, S> {
        if !self.outboxes.contains_key(log) {
            let mut outbox = Outbox::default();
            for waiting in self.stored_singles(log, None)? {
                outbox.insert(waiting.id, waiting.written_ms, None);
            }
            for (number, page) in self.stored_pages(log, None)? {
                for waiting in page.0 {
                    outbox.insert(waiting.id, waiting.written_ms, Some(number));
                }
            }
            outbox.paused = !outbox.waiting.is_empty();
            self.outboxes.insert(*log, outbox);
        }
        self.used_outboxes.insert(*log);
        Ok(self.outboxes.entry(*log).or_default())
    }

    /// Adds one of this node's envelopes to the outbox, to await a number from the host.
    pub(super) fn put_out(
        &mut self,
        log: LogId,
        id: EnvelopeId,
        envelope: &[u8],
        now_ms: u64,
    ) -> Closing<(), S> {
        let stamp_ms = self.stamp_ms(now_ms);
        let outbox = self.outbox(&log)?;
        if outbox.contains(&id) {
            return Ok(());
        }
        let written_ms = stamp_ms.max(outbox.newest_ms.saturating_add(1));
        let envelope = envelope.to_vec();
        self.stage_waiting(
            log,
            Waiting {
                written_ms,
                id,
                envelope,
            },
        )
    }

    fn stage_waiting(&mut self, log: LogId, waiting: Waiting) -> Closing<(), S> {
        let Waiting { written_ms, id, .. } = waiting;
        let page = if waiting.envelope.len() <= CACHED_ENVELOPE_MAX_BYTES {
            if self.cached_posts.len() >= CACHED_MAX {
                self.cached_posts.clear();
            }
            self.cached_posts.insert(id, waiting.envelope.clone());
            Some(self.add_to_page(log, waiting)?)
        } else {
            let row = [&written_ms.to_be_bytes()[..], &waiting.envelope].concat();
            self.stage.row(outbox_key(&log, Some(&id)), Some(row));
            None
        };
        self.outbox(&log)?.insert(id, written_ms, page);
        Ok(())
    }

    /// Removes an envelope from the outbox, once it has a number or can never get one.
    pub(super) fn remove_from_outbox(&mut self, log: &LogId, id: &EnvelopeId) -> Closing<(), S> {
        self.cached_posts.remove(id);
        match self.outbox(log)?.remove(id) {
            Some(page) => _ = self.stage.pages.entry((*log, page)).or_default(),
            None => self.stage.row(outbox_key(log, Some(id)), None),
        }
        Ok(())
    }

    /// Begins a reconciliation's first step. Unanswered envelopes are sent again, unless many are in flight to a host
    /// that is answering.
    pub(super) fn begin_posting(
        &mut self,
        log: LogId,
        host: Did,
        now_ms: u64,
    ) -> Closing<Posting, S> {
        self.welcome(&host);
        let outbox = self.outbox(&log)?;
        let posting = Posting {
            through_ms: outbox.newest_ms,
            began_ms: now_ms,
        };
        let is_active = now_ms.abs_diff(outbox.active_ms) < POSTING_MS;
        if !outbox.paused && is_active && outbox.in_flight.len() > IN_FLIGHT_FEW {
            return Ok(posting);
        }
        outbox.paused = false;
        outbox.in_flight.clear();
        outbox.timed = None;
        outbox.unsent = outbox
            .waiting
            .iter()
            .map(|(id, slot)| (slot.written_ms, *id))
            .collect();
        if let Some(peer) = self.peers.get_mut(&host) {
            peer.owed
                .retain(|frame| !matches!(frame, QueuedFrame::Post(of, _) if *of == log));
        }
        Ok(posting)
    }

    /// Sends own envelopes that were just posted to a host once they are durable, without a reconciliation.
    ///
    /// # Errors
    /// The store fails.
    #[doc(hidden)]
    pub fn send_posted(&mut self, log: LogId, host: Did, ids: &[EnvelopeId]) -> Closing<(), S> {
        // A follower's outbox sends to any host that has a queue.
        self.welcome(&host);
        if self.meta(&log)?.numbering == Numbering::Own {
            self.stage
                .owed
                .extend(ids.iter().map(|id| (host, QueuedFrame::Send(log, *id))));
        }
        Ok(())
    }

    /// Queues the next envelopes of each outbox for its host. It must follow a commit.
    pub(super) fn send_outboxes(&mut self, now_ms: u64) -> Closing<(), S> {
        for log in self.used_outboxes.iter().copied().collect::<Vec<_>>() {
            match self
                .outboxes
                .get(&log)
                .filter(|outbox| !outbox.unsent.is_empty())
            {
                Some(outbox) if outbox.paused => continue,
                Some(_) => {}
                None => {
                    self.used_outboxes.remove(&log);
                    continue;
                }
            }
            let Numbering::Of(host) = self.meta(&log)?.numbering else {
                continue;
            };
            let Some(outbox) = self.outboxes.get_mut(&log) else {
                continue;
            };
            let Some(peer) = self.peers.get_mut(&host) else {
                outbox.paused = true;
                continue;
            };
            let exchange = self.exchanges.get(&(log, host));
            let is_comparing = exchange.is_some_and(|exchange| exchange.is_open());
            let posting = exchange.and_then(|exchange| exchange.posting);
            while peer.owed.len() < OWED_MAX - IN_FLIGHT_FEW {
                let yields = |posting: Posting| {
                    posting.is_overdue(now_ms, outbox.round_trip_ms)
                        && !posting.includes_any(&outbox.unsent)
                };
                let window = if is_comparing || posting.is_some_and(yields) {
                    IN_FLIGHT_FEW
                } else {
                    IN_FLIGHT_MAX
                };
                if outbox.in_flight.len() >= window {
                    break;
                }
                let Some((written_ms, id)) = outbox.unsent.pop_first() else {
                    break;
                };
                if outbox.in_flight.is_empty() {
                    outbox.active_ms = now_ms;
                }
                outbox.in_flight.insert((written_ms, id));
                outbox.timed.get_or_insert((id, now_ms));
                outbox.sent_to = Some(host);
                peer.owed.push_back(QueuedFrame::Post(log, id));
            }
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
        for Waiting {
            written_ms,
            id,
            envelope,
        } in self.waiting_in_order(&log)?
        {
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
                    self.stage_waiting(
                        log,
                        Waiting {
                            written_ms,
                            id,
                            envelope,
                        },
                    )?;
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

    pub(super) fn refuse_waiting(&mut self, post: Misdated, code: &str) {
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
        for Waiting { written_ms, id, .. } in self.waiting_in_order(log)? {
            if written_ms < before_ms {
                let code = Refusal::TooOld { log: *log }.code().to_owned();
                self.remove_from_outbox(log, &id)?;
                let log = *log;
                self.stage.events.push(Event::PostRefused { log, id, code });
            }
        }
        Ok(())
    }

    /// The durable outbox in write order.
    pub(super) fn waiting_in_order(&mut self, log: &LogId) -> Closing<Vec<Waiting>, S> {
        let mut all = self.stored_singles(log, None)?;
        all.extend(
            self.stored_pages(log, None)?
                .into_iter()
                .flat_map(|(_, page)| page.0),
        );
        all.sort_by_key(|waiting| waiting.written_ms);
        Ok(all)
    }

    /// The durable envelopes that have a row of their own, or `only` one of them.
    fn stored_singles(
        &mut self,
        log: &LogId,
        only: Option<&EnvelopeId>,
    ) -> Closing<Vec<Waiting>, S> {
        let rows = self
            .store
            .rows(&outbox_key(log, only))
            .map_err(LogsError::Store)?;
        let singles = rows.iter().filter_map(|(key, row)| {
            let (written_ms, envelope) = row.split_first_chunk::<WRITTEN_BYTES>()?;
            Some(Waiting {
                written_ms: u64::from_be_bytes(*written_ms),
                id: outbox_id(key)?,
                envelope: envelope.to_vec(),
            })
        });
        Ok(singles.collect())
    }

    pub(super) fn in_outbox(
        &mut self,
        log: &LogId,
        id: &EnvelopeId,
    ) -> Closing<Option<Vec<u8>>, S> {
        if self.outbox(log)?.contains(id)
            && let Some(envelope) = self.cached_posts.get(id)
        {
            return Ok(Some(envelope.clone()));
        }
        Ok(self.outbox_row(log, id)?.map(|(_, envelope)| envelope))
    }

    /// When a waiting envelope was written, and its bytes.
    pub(super) fn outbox_row(
        &mut self,
        log: &LogId,
        id: &EnvelopeId,
    ) -> Closing<Option<(u64, Vec<u8>)>, S> {
        let stored = match self.outbox(log)?.waiting.get(id).and_then(|slot| slot.page) {
            Some(page) => self.stored_page(log, page)?.0,
            None => self.stored_singles(log, Some(id))?,
        };
        let found = stored.into_iter().find(|waiting| waiting.id == *id);
        Ok(found.map(|waiting| (waiting.written_ms, waiting.envelope)))
    }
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
