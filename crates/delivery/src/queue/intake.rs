//! Stores arriving messages once and in order, and acknowledges them.

mod answers;
mod deferred;
pub(crate) mod dormant;
mod mail;
mod naming;
mod passed;
mod records;
mod unplaced;
mod unread;

use std::mem::take;

use bytes::Bytes;
use overlane_core::Did;
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::replay::{DELIVERY_NAMESPACE, MAIL_LIFE_MAX_MS, RIPE_MS};
use overlane_core::wire::cbor::{from_shared, record};

use super::ReceiveQueue;
use super::apps::{Move, namespace};
use super::history::{Histories, extents_of, fingerprints_of, is_first_contact};
use super::pages::{Pages, delete_parts, is_large};
use super::refusals::Refusals;
use crate::apps::UNDECLARED;
use crate::id::{ConversationId, conversation_id};
use crate::lineage::{Extent, Fate, Lineage};
use crate::machine::{Context, UNTRACKED};
use crate::rows::{Stored, Table};
use crate::skip::Skip;
use crate::wire::{Bundle, Flow, Probe, Record};
use crate::{
    Action, Arrival, CONVERSATION_IDLE_MS, CONVERSATIONS_MAX, EPOCHS_MAX, Hint, MailInfo,
    MessageId, PART_BYTES, Route,
};
use answers::{Cause, send_answer};
pub use deferred::MailRequest;
use deferred::{DeferredMail, Obstacle};
use naming::has_queued;
use passed::{NewRuns, Passed};
use records::{Denied, Share, take_records};
pub(crate) use unread::note_unread;

/// When space is short, a large message that has stalled this long must start again.
const PARTIAL_IDLE_MS: u64 = 3_600_000;

/// The same once its sender uses its namespace in another epoch, as it does after a restore.
const SUPERSEDED_IDLE_MS: u64 = 5_000;

/// The same if another epoch of its sender waits for the room. The two may belong to different
/// applications, so this is longer than a window of bundles takes on the slowest line.
const DISPLACED_IDLE_MS: u64 = 300_000;

/// The least time between two searches for idle state.
const SWEEP_EVERY_MS: u64 = 60_000;

record! {
    /// The durable state of an incoming conversation.
    pub(super) struct Incoming else "Incoming" {
        from: Did,
        epoch: u64,
        /// The linked peer or holder that it is charged to.
        via: Did,
        /// Every record below this offset is stored or was skipped.
        next: u64,
        /// No record at or above this offset was skipped.
        skipped_to: u64,
        rejected: Option<u64>,
        /// The first record, without its body, of a large message that is incomplete.
        partial: Option<Record>,
        /// The stamp of its latest bundle.
        active: u64,
    } later {
        /// The id of the incomplete message. One that was stored without it has the id of its offset.
        partial_id: Option<MessageId>,
        /// See [`Ack::lost`](crate::wire::Ack::lost). It is kept until its sender has had an acknowledgement beyond it.
        lost: Option<(u64, u64)>,
    }
}

/// Whether a stored [`Incoming`] may hold the headers of an incomplete message.
pub(crate) fn may_hold_headers(value: &[u8]) -> bool {
    let incoming = from_shared::<Incoming>(&value.to_vec().into());
    !incoming.is_ok_and(|it| it.partial.is_none())
}

impl Incoming {
    fn id(&self, cx: &Context) -> ConversationId {
        conversation_id(self.from, cx.own, self.epoch)
    }

    /// What its [history](super::history) must cover.
    fn position(&self) -> (Key, (u64, u64)) {
        ((self.from, self.epoch), (self.next, self.skipped_to))
    }

    /// The id of its incomplete message, which names the rows of the parts.
    fn partial_id(&self, cx: &Context) -> MessageId {
        self.partial_id
            .unwrap_or_else(|| MessageId::new(self.id(cx), self.complete_to()))
    }

    /// The offset below which every message is complete or was skipped.
    fn complete_to(&self) -> u64 {
        self.partial
            .as_ref()
            .map_or(self.next, |first| first.offset)
    }

    /// The lost offsets that a sender must be told of, given what it has had acknowledged.
    fn loss(&self, acked: u64) -> Option<(u64, u64)> {
        let unreported = self.lost.filter(|&(_, end)| acked <= end);
        if acked <= self.next {
            return unreported;
        }
        let first = unreported.map_or(u64::MAX, |(first, _)| first);
        Some((first.min(self.complete_to()), acked))
    }

    /// Adds its sender to `restore_gaps` if that has had more acknowledged than this store knows.
    fn report_loss(
        &mut self,
        cx: &mut Context,
        acked: u64,
        is_evictable: bool,
        restore_gaps: &mut OrderedSet<Did>,
    ) -> Stored {
        self.lost = self.loss(acked);
        // An evicted conversation begins again at zero, and has lost nothing.
        let may_be_evicted = is_evictable
            && self.next == 0
            && cx.rows.get::<bool>(&self.eviction_row(cx))?.is_some();
        if acked > self.next && !may_be_evicted {
            cx.counters.restore_gaps += 1;
            if restore_gaps.len() < CONVERSATIONS_MAX {
                restore_gaps.insert(self.from);
            }
            let (from, at_most) = (self.from, acked - self.next);
            tracing::warn!(%from, at_most, "messages that were delivered after this node's backup are not in its queue");
        }
        Ok(())
    }

    /// Conversations share these rows, so that clients which never return cannot fill the store with them.
    fn eviction_row(&self, cx: &Context) -> Vec<u8> {
        let [first, ..] = self.id(cx);
        Table::EvictedIncoming.key(&[first])
    }

    /// Records that the store forgets this conversation on purpose.
    fn note_eviction(&self, cx: &mut Context) {
        cx.rows.put(self.eviction_row(cx), &true);
    }

    /// Sets disk space aside for the parts that are still to come.
    fn promise_room(&self, cx: &mut Context) {
        let parts = self.partial.as_ref().map_or(0, Record::end);
        let bytes = parts.saturating_sub(self.next) * PART_BYTES as u64;
        cx.rows.promise(self.id(cx), bytes);
    }

    /// Expects an incomplete message again from its start. The caller deletes its parts.
    pub(super) fn forget_partial(&mut self) {
        self.next = self.complete_to();
        self.partial = None;
        self.partial_id = None;
    }

    fn drop_partial(&mut self, cx: &mut Context, pages: &mut Pages) -> Stored {
        let Some(first) = self.partial.clone() else {
            return Ok(());
        };
        let id = self.partial_id(cx);
        delete_parts(
            cx,
            id.conversation,
            id.offset..id.offset + (self.next - first.offset),
        );
        self.forget_partial();
        self.promise_room(cx);
        pages.move_partial(cx, self.from, &first, Move::Back)?;
        pages.charge(cx, self.from, 0, first.message_cost())
    }
}

/// A sender and its epoch.
type Key = (Did, u64);

#[derive(Default)]
pub(super) struct Intake {
    conversations: OrderedMap<Key, Incoming>,
    /// Conversations by the peer that introduced them.
    introduced: OrderedMap<Did, usize>,
    /// Conversations that wait for room: in which application, and how many bytes.
    blocked: OrderedMap<Key, (u64, u64)>,
    /// Conversations whose latest bundle came out of order.
    gaps: OrderedSet<Key>,
    /// This round's acknowledgements, each with its introducer and the probe that it answers.
    owed: OrderedMap<Key, (Did, Option<Probe>)>,
    refusals: Refusals,
    passed: Passed,
    /// Whether the gap before the current mail may be [`unread`] mail, which its sender has not ended.
    is_gap_unread: bool,
    histories: Histories,
    pub(super) unplaced: unplaced::Unplaced,
    pub(super) deferred: DeferredMail,
    /// Conversations that a bundle has extended in this round.
    extended: OrderedSet<Key>,
    /// The senders whose single transactions have filled their share.
    held: OrderedSet<Did>,
    sweep_at_ms: u64,
    /// Senders that had more acknowledged than this restored store knows; at most [`CONVERSATIONS_MAX`].
    pub(super) restore_gaps: OrderedSet<Did>,
    pub(super) skips: super::skips::Skips,
}

impl Intake {
    pub(super) fn open(cx: &mut Context) -> Stored<Self> {
        let mut intake = Self {
            refusals: Refusals::open(cx)?,
            histories: Histories::open(cx)?,
            ..Self::default()
        };
        for incoming in cx.rows.all::<Incoming>(Table::Incoming)? {
            incoming.promise_room(cx);
            intake.insert(incoming);
        }
        intake.passed = Passed::open(cx, &intake.conversations)?;
        Ok(intake)
    }

    fn insert(&mut self, incoming: Incoming) {
        *self.introduced.entry(incoming.via).or_default() += 1;
        self.conversations
            .insert((incoming.from, incoming.epoch), incoming);
    }

    pub(super) fn epochs(&self, from: Did) -> usize {
        self.conversations
            .range((from, 0)..=(from, u64::MAX))
            .count()
    }

    /// The offset that a conversation expects.
    pub(super) fn next(&self, key: Key) -> u64 {
        self.conversations.get(&key).map_or(0, |it| it.next)
    }

    /// The first offset and the id of a conversation's incomplete message.
    pub(super) fn begun(&self, cx: &Context, key: Key) -> Option<(u64, MessageId)> {
        let incoming = self.conversations.get(&key)?;
        Some((incoming.partial.as_ref()?.offset, incoming.partial_id(cx)))
    }

    /// Whether the message at an offset was refused and passed.
    pub(super) fn has_passed(&self, key: Key, offset: u64) -> bool {
        self.passed.contains(key, offset)
    }

    pub(super) fn len(&self) -> usize {
        self.conversations.len()
    }

    /// How many conversations and senders wait for room.
    pub(super) fn held_back(&self) -> usize {
        self.blocked.len() + self.held.len()
    }

    pub(super) fn blocked_senders(&self) -> OrderedSet<Did> {
        self.blocked
            .keys()
            .map(|key| &key.0)
            .chain(&self.held)
            .copied()
            .collect()
    }

    /// The first record of each incomplete message, and its sender.
    pub(super) fn partials(&self) -> impl Iterator<Item = (Did, &Record)> {
        let all = self.conversations.values();
        all.filter_map(|it| Some((it.from, it.partial.as_ref()?)))
    }

    /// An introducer may hold as many conversations as it leaves free.
    fn may_begin(&self, from: Did, via: Did) -> bool {
        let own = self.introduced.get(&via).copied().unwrap_or_default();
        own + self.len() < CONVERSATIONS_MAX && self.epochs(from) < EPOCHS_MAX
    }

    /// Starts a conversation if it is new and there is room for it.
    fn begin(&mut self, cx: &Context, (from, epoch): Key, via: Did) {
        if !self.conversations.contains_key(&(from, epoch)) && self.may_begin(from, via) {
            self.insert(Incoming {
                from,
                epoch,
                via,
                next: 0,
                skipped_to: 0,
                rejected: None,
                partial: None,
                active: cx.clock.now(),
                partial_id: None,
                lost: None,
            });
        }
    }

    /// Whether a bundle continues the history of its conversation.
    fn admits(
        &mut self,
        cx: &mut Context,
        arrival: &Arrival,
        bundle: &Bundle,
        lineage: Option<&Lineage>,
        hint: Hint,
    ) -> Stored<bool> {
        let key = (arrival.source.from, bundle.epoch);
        if let Some((incoming, lineage)) = self.conversations.get(&key).zip(lineage) {
            return self
                .histories
                .admits(cx, incoming.position(), bundle, lineage);
        }
        match self.conversations.get(&key) {
            Some(incoming) if is_first_contact(bundle) => {
                let agrees =
                    self.histories
                        .admits_contact(cx, incoming.position(), bundle, hint)?;
                // A single transaction that passed for a duplicate would get a receipt.
                let is_doubtful = arrival.namespace != DELIVERY_NAMESPACE
                    && self.histories.has_other_tag(cx, key, bundle, hint)?;
                Ok(agrees && !is_doubtful)
            }
            _ => Ok(self.histories.admits_plain(key, bundle)),
        }
    }
}

/// The record that stands for a large message in its page.
pub(super) fn without_body(record: &Record) -> Record {
    Record {
        namespace: Bytes::copy_from_slice(&record.namespace),
        body: Bytes::new(),
        ..*record
    }
}

impl ReceiveQueue {
    /// Stores a transaction that did not come from an outbox. It is admitted and will not come
    /// again, so it is stored even beyond the budget; its sender is then held back.
    pub(super) fn store_single(&mut self, cx: &mut Context, arrival: &Arrival) -> Stored {
        let (source, digest) = (&arrival.source, arrival.source.carrier.digest);
        let id = MessageId::of_transaction(digest);
        let mail_key = || Table::Mail.key(&digest.0);
        if !cx.allows(source.from, &arrival.namespace) {
            cx.apps.count_refusal(&arrival.namespace);
            cx.act(Action::Release(arrival.ticket));
            return Ok(());
        }
        // Mail is fetched again if the node crashes before it leaves custody.
        let fetched = source.mail.is_some() && cx.rows.get::<bool>(&mail_key())?.is_some();
        let new = !fetched && self.pages.find(cx, id)?.is_none();
        if new && self.pages.shared.accepts(cx, arrival) {
            self.pages.gather(cx, arrival)?;
        } else if new {
            if source.mail.is_some() {
                cx.rows.put_until(
                    mail_key(),
                    &true,
                    cx.clock.after(MAIL_LIFE_MAX_MS + RIPE_MS),
                );
            }
            for mut record in Record::split(0, arrival.namespace.clone(), arrival.body.clone()) {
                if is_large(&record) {
                    cx.rows.put(
                        Table::Part.at(&id.conversation, record.offset),
                        &record.body,
                    );
                    record = without_body(&record);
                }
                if record.part == 0 {
                    self.pages
                        .charge(cx, source.from, record.message_cost(), 0)?;
                    self.pages
                        .append(cx, id.conversation, source.clone(), vec![record])?;
                }
            }
        }
        cx.counters.duplicates += u64::from(!new);
        self.confirm(cx, arrival, new && source.mail.is_some());
        if !self.pages.room(cx, source.from)?.take(1) {
            self.intake.held.insert(source.from);
        }
        cx.act(Action::Release(arrival.ticket));
        Ok(())
    }

    fn confirm(&mut self, cx: &mut Context, arrival: &Arrival, mail: bool) {
        cx.act(Action::Stored {
            ticket: arrival.ticket,
            mail,
        });
        if arrival
            .tx_id
            .0
            .starts_with(&overlane_core::replay::LINK_LOCAL_TAG)
        {
            return;
        }
        self.pages.totals.receiptable += 1;
        self.pages.totals_changed = true;
        self.pages
            .receiptable
            .unwritten
            .push((arrival.source.from, arrival.source.carrier.digest));
    }

    pub(crate) fn handle_probe(
        &mut self,
        cx: &mut Context,
        arrival: &Arrival,
        probe: Probe,
    ) -> Stored {
        let key = (arrival.source.from, probe.epoch);
        self.prepare(cx, key, arrival.via)?;
        let Some((first, to)) = probe.ended else {
            self.intake.owed.insert(key, (arrival.via, Some(probe)));
            return Ok(());
        };
        let epoch = probe.epoch;
        self.skip(cx, arrival, (Skip { epoch, to }, probe.acked), false)?;
        self.intake.histories.prove_from(key, first);
        // A later bundle of this round would move the start of the proof again.
        self.send_answers(cx, key, arrival.via, Cause::Probe(probe))
            .map(drop)
    }

    /// Drops the incomplete messages in a sender's other epochs. They would keep its share of the queue.
    /// `current` is the namespace that the sender is transmitting in, if that is known.
    fn drop_superseded(
        &mut self,
        cx: &mut Context,
        (from, epoch): Key,
        current: Option<&[u8]>,
    ) -> Stored {
        for (key, incoming) in self
            .intake
            .conversations
            .range_mut((from, 0)..=(from, u64::MAX))
        {
            let limit_ms = match (&incoming.partial, current) {
                (Some(first), Some(current)) if namespace(first) == current => SUPERSEDED_IDLE_MS,
                (Some(_), None) => DISPLACED_IDLE_MS,
                _ => continue,
            };
            if key.1 != epoch && cx.clock.since_ms(incoming.active) > limit_ms {
                incoming.drop_partial(cx, &mut self.pages)?;
                cx.rows.put(Table::Incoming.key(&incoming.id(cx)), incoming);
            }
        }
        Ok(())
    }

    /// Stores the records that come next in their conversation, in the same commit as its offset.
    pub(crate) fn store_bundle(
        &mut self,
        cx: &mut Context,
        arrival: &Arrival,
        bundle: Bundle,
        lineage: Option<&Lineage>,
        hint: Hint,
    ) -> Stored {
        let (from, via, epoch) = (arrival.source.from, arrival.via, bundle.epoch);
        if let (None, Some(first)) = (arrival.source.mail, bundle.records.first()) {
            self.drop_superseded(cx, (from, epoch), Some(namespace(first)))?;
        }
        let (key, intake) = ((from, epoch), &mut self.intake);
        intake.begin(cx, key, via);
        let admitted = intake.admits(cx, arrival, &bundle, lineage, hint)?;
        let is_mail = arrival.source.mail.is_some();
        // A bundle is not admitted if its extents were evicted. With proofs, forgetting a run confirms nothing falsely.
        let settles = (admitted || lineage.is_some()) && !intake.is_gap_unread;
        intake.passed.review(cx, key, (&bundle, lineage), settles);
        if let Some(run) = intake.passed.runs(key).first()
            && !is_mail
            && !intake.histories.gives_proofs(key)
        {
            // An ordinary answer without a proof stops before the run.
            let last = run.end - 1;
            self.send_answers(cx, key, via, Cause::Refusal(last))?;
        }
        let intake = &mut self.intake;
        let mut inherited = match lineage.filter(|_| admitted) {
            Some(lineage) => intake.histories.inherited(cx, from, &bundle, lineage)?,
            None => OrderedMap::new(),
        };
        let naming = intake.name(cx, &mut self.pages, key, (&bundle, lineage))?;
        inherited.extend(naming.duplicates.iter().map(|&offset| (offset, epoch)));
        let is_obsolete = |record: &Record| {
            inherited.contains_key(&record.start())
                || lineage.is_some_and(|lineage| lineage.has_expired(record, &arrival.source))
        };
        // Without a proof, a run that is not on record would count as delivered.
        let may_pass = is_mail && admitted && (lineage.is_some() || intake.passed.has_room(key));
        let runs = may_pass
            .then(|| intake.runs_in(cx, key, &bundle, is_obsolete))
            .flatten();
        if let Some(last) = intake.refusals.last(key)
            && admitted
            && runs.is_none()
        {
            // Its sender may have reported these messages as rejected.
            let next = intake.next(key);
            let refused = |it: &Record| it.offset >= next && it.start() <= last;
            if bundle.records.iter().any(refused) {
                return self.send_refusal(cx, arrival, key, last);
            }
        }
        // The sender of a very large mailed message is probably offline, and a live answer to each part would seek a route.
        let expects_more = arrival.source.mail.is_some()
            && bundle
                .records
                .last()
                .is_some_and(|last| last.is_bulk() && !last.is_last());
        if !expects_more {
            intake.owed.entry(key).or_insert((via, None));
        }
        let has_siblings = intake.epochs(from) > 1;
        let mailed = arrival
            .source
            .mail
            .and(bundle.records.last())
            .map(|last| (key, last.offset + 1));
        let offsets = bundle.from..mailed.map_or(0, |(_, end)| end);
        let Some(incoming) = intake.conversations.get_mut(&key) else {
            intake.deferred.obstacle = Some(Obstacle::TooManyConversations);
            intake.unplaced.current = mailed;
            return Ok(());
        };
        if arrival.source.mail.is_some() {
            self.mailed_acks.owe(cx, key, expects_more);
        }
        if (bundle.from > incoming.next && runs.is_none()) || !admitted {
            // The mail of a first contact often comes after the bundles that have replaced it.
            let is_old = lineage.is_none()
                && bundle
                    .records
                    .iter()
                    .all(|record| record.offset < incoming.next);
            cx.counters.duplicates += u64::from(is_old);
            intake.gaps.extend((!is_old).then_some(key));
            intake.unplaced.current =
                mailed.filter(|_| !is_old || !intake.histories.may_be_copy(key, &bundle));
            // No earlier mail can help a part of a rejected message, or a bundle that only counts as following a gap.
            let is_rejected = incoming.rejected == bundle.records.last().map(Record::start);
            if bundle.from > incoming.next && bundle.from != u64::MAX && !is_rejected {
                intake.deferred.obstacle = Some(Obstacle::Gap(key, offsets));
            }
            return Ok(());
        }
        let is_evictable = lineage.is_some_and(|lineage| lineage.is_evictable(None));
        incoming.report_loss(cx, bundle.acked, is_evictable, &mut intake.restore_gaps)?;
        // Another history of its sender may have a smaller message at that offset.
        incoming.rejected.take_if(|offset| {
            let record = bundle
                .records
                .iter()
                .find(|record| record.offset == *offset);
            let sizes = record.zip(intake.histories.rejected_bytes(key));
            sizes.is_some_and(|(record, bytes)| u64::from(record.total_bytes) != bytes)
        });
        let (before, position, source) = (incoming.next, incoming.position(), &arrival.source);
        let runs = runs.unwrap_or_default();
        let is_passed = |record: &Record| runs.contains_key(&record.start());
        let mut extents = match lineage {
            Some(lineage) => Some(extents_of(
                &bundle.records,
                (lineage, &inherited),
                (source, is_passed),
                before,
            )),
            None => {
                is_first_contact(&bundle).then(|| fingerprints_of(&bundle, hint, is_passed, before))
            }
        };
        if let (true, Some(lineage)) = (intake.is_gap_unread, lineage) {
            // Its sender would take a skip for the work of a lost history. It believes an unknown fate of plain records.
            let gap = lineage.plain_to..lineage.low;
            for extent in extents
                .iter_mut()
                .flatten()
                .filter(|extent| gap.contains(&extent.first))
            {
                *extent = Extent::without_term(extent.first, extent.end, Fate::Unknown);
            }
        }
        let is_dropped = |record: &Record| is_obsolete(record) || is_passed(record);
        let denied: Vec<_> = (bundle.records.iter())
            .filter(|record| record.part == 0 && is_passed(record))
            .filter(|record| !cx.allows(from, namespace(record)))
            .map(without_body)
            .collect();
        let holes = super::skips::holes(before, &bundle, lineage, |record| {
            is_dropped(record) && !inherited.contains_key(&record.start())
        });
        let taken = take_records(
            cx,
            &mut self.pages,
            incoming,
            (bundle.records, naming),
            has_siblings,
            is_dropped,
        )?;
        if let Some(extents) = extents {
            intake
                .histories
                .append(cx, position, extents, incoming.next)?;
        }
        intake.skips.note(cx, from, holes, incoming.next);
        if let Some(bytes) = taken.rejected_bytes {
            intake.histories.note_rejected(cx, key, bytes);
        }
        if incoming.next > before {
            intake.extended.extend(source.mail.is_none().then_some(key));
            intake.gaps.remove(&key);
            intake
                .unplaced
                .note_progress(key, incoming.next, source.mail.is_none());
            intake.blocked.remove(&key);
        }
        if let Some(needed) = taken.needed {
            intake.blocked.insert(key, needed);
            intake.deferred.obstacle = Some(Obstacle::Full(key, offsets));
        }
        incoming.active = cx.clock.now();
        incoming.promise_room(cx);
        let id = incoming.id(cx);
        cx.rows.put(Table::Incoming.key(&id), incoming);
        self.note_passed(cx, key, &runs, &denied);
        let mut source = arrival.source.clone();
        if bundle.delayed {
            source.mail.get_or_insert(MailInfo {
                holder: from,
                held_ms: cx.now.wall_ms,
            });
        }
        if taken.all {
            self.confirm(
                cx,
                arrival,
                source.mail.is_some() && !taken.messages.pages.is_empty(),
            );
        }
        if let Some(Denied { last, more }) = taken.denied {
            self.intake.blocked.remove(&key);
            self.intake.gaps.extend(more.then_some(key));
            self.note_refusal(cx, key, last, source.mail.is_some());
            self.send_refusal(cx, arrival, key, last)?;
        }
        for (run, records) in taken.messages.pages {
            self.pages.append(cx, run, source.clone(), records)?;
        }
        Ok(())
    }

    /// Records the runs that a conversation has reached. Applications count the messages that they have `denied`.
    fn note_passed(&mut self, cx: &mut Context, key: Key, runs: &NewRuns, denied: &[Record]) {
        let next = self.intake.next(key);
        for record in denied.iter().filter(|record| record.offset < next) {
            cx.apps.count_refusal(namespace(record));
        }
        let reached: Vec<_> = runs
            .values()
            .copied()
            .filter(|run| run.end <= next)
            .collect();
        if let Some(run) = reached.iter().rfind(|run| run.bytes.is_none()) {
            self.note_refusal(cx, key, run.end - 1, true);
        }
        self.intake.passed.add(cx, key, reached);
    }

    fn note_refusal(&mut self, cx: &mut Context, key: Key, last: u64, mailed: bool) {
        let evicted = self.intake.refusals.note(cx, key, last, mailed);
        // Nothing else bounds the answers that are owed to blocked accounts.
        if let Some(evicted) = evicted.filter(|key| !self.intake.conversations.contains_key(key)) {
            self.mailed_acks.forget(cx, evicted);
        }
    }

    pub(crate) fn skip(
        &mut self,
        cx: &mut Context,
        arrival: &Arrival,
        (skip, acked): (Skip, u64),
        is_evictable: bool,
    ) -> Stored {
        let key = (arrival.source.from, skip.epoch);
        self.prepare(cx, key, arrival.via)?;
        self.intake.begin(cx, key, arrival.via);
        if self
            .intake
            .conversations
            .get(&key)
            .is_some_and(|incoming| incoming.next < skip.to)
        {
            // Without a history, the skipped offsets would later pass for stored ones.
            self.intake.histories.begin(cx, key);
        }
        self.intake.passed.settle(cx, key, skip.to);
        if acked < skip.to {
            self.intake.histories.note_skip(cx, key, skip.to);
        }
        let incoming = self.intake.conversations.get_mut(&key);
        if let Some(incoming) = incoming.filter(|it| it.next < skip.to) {
            if acked > incoming.next {
                // No bundle of this epoch follows, whose answer would report the loss.
                self.intake.owed.entry(key).or_insert((arrival.via, None));
                if arrival.source.mail.is_some() {
                    self.mailed_acks.owe(cx, key, false);
                }
            }
            incoming.report_loss(cx, acked, is_evictable, &mut self.intake.restore_gaps)?;
            incoming.drop_partial(cx, &mut self.pages)?;
            self.intake
                .skips
                .note(cx, key.0, Some(incoming.next.max(acked)..skip.to), skip.to);
            let skipped = vec![Extent::without_term(incoming.next, skip.to, Fate::Skipped)];
            self.intake
                .histories
                .append(cx, incoming.position(), skipped, skip.to)?;
            (incoming.next, incoming.skipped_to) = (skip.to, skip.to);
            cx.rows.put(Table::Incoming.key(&incoming.id(cx)), incoming);
        }
        Ok(())
    }

    /// Answers a bundle without storing it.
    pub(crate) fn refuse_bundle(
        &mut self,
        cx: &mut Context,
        arrival: &Arrival,
        bundle: &Bundle,
        lineage: Option<&Lineage>,
    ) -> Stored {
        let last = bundle.records.last().map_or(0, |record| record.offset);
        let mailed = bundle.delayed || arrival.source.mail.is_some();
        let key = (arrival.source.from, bundle.epoch);
        if let Some(lineage) = lineage {
            self.intake.histories.lower_base(key, lineage.base);
        }
        // Its history is not compared. At worst, another history's sender finds a refused message unconfirmed.
        self.intake.passed.review(cx, key, (bundle, lineage), true);
        self.note_refusal(cx, key, last, mailed);
        self.send_refusal(cx, arrival, key, last)
    }

    /// Refuses the offsets up to `last`. The acknowledgement still confirms what was stored earlier.
    fn send_refusal(&mut self, cx: &mut Context, arrival: &Arrival, key: Key, last: u64) -> Stored {
        if arrival.source.mail.is_some() {
            // The mail is removed, so the debt must survive a stop.
            self.mailed_acks.owe(cx, key, false);
            return Ok(());
        }
        // A lost refusal is not retried: the sender retransmits, and is refused again.
        self.send_answers(cx, key, arrival.via, Cause::Refusal(last))
            .map(drop)
    }

    /// Answers live. Returns whether the sender was told that there is no room.
    fn send_answers(&mut self, cx: &mut Context, key: Key, via: Did, cause: Cause) -> Stored<bool> {
        let mut lacks_room = false;
        for answer in self.intake.answers(cx, key, via, cause)? {
            lacks_room |= matches!(answer.0.flow, Flow::Full | Flow::TooManyConversations);
            send_answer(cx, key.0, UNTRACKED, answer, Route::Control);
        }
        Ok(lacks_room)
    }

    /// The senders that wait for room in an application, or in the undeclared namespaces.
    pub(crate) fn blocked_in(&self, app: u64) -> Vec<Did> {
        let blocked = self.intake.blocked.iter().filter(|(_, it)| it.0 == app);
        let held = self.intake.held.iter().filter(|_| app == UNDECLARED);
        let senders: OrderedSet<_> = blocked.map(|(key, _)| &key.0).chain(held).collect();
        senders.into_iter().copied().collect()
    }

    /// Lets every blocked sender try again, because the budgets have changed.
    pub(crate) fn retry_blocked(&mut self) {
        let blocked = self.intake.blocked.values_mut();
        blocked.for_each(|it| *it = (UNDECLARED, 0));
        self.pages.freed = true;
    }

    /// Resumes the senders that have room again.
    pub(super) fn unblock(&mut self, cx: &mut Context) -> Stored {
        for key in self.intake.blocked.keys().copied().collect::<Vec<_>>() {
            self.drop_superseded(cx, key, None)?;
        }
        if self.pages.totals_changed {
            self.pages.write(cx)?;
        }
        let intake = &mut self.intake;
        for (key, (app, bytes)) in take(&mut intake.blocked) {
            // Zero stands for a part of a message that is charged already.
            let fits = match bytes {
                0 => cx.rows.room_with_promised() >= PART_BYTES as u64,
                bytes => {
                    let (id, has_siblings) = (
                        conversation_id(key.0, cx.own, key.1),
                        intake.epochs(key.0) > 1,
                    );
                    Share::new(self.pages.room_in(cx, key.0, app)?, has_siblings)
                        .take(cx, id, bytes)?
                }
            };
            if fits {
                // What was refused is missing, so the sender must go back.
                intake.gaps.insert(key);
                intake.owed.entry(key).or_insert((key.0, None));
            } else {
                crate::outbox::make_room(cx, bytes)?;
                intake.blocked.insert(key, (app, bytes));
            }
        }
        for from in take(&mut intake.held) {
            if !self.pages.room(cx, from)?.take(1) {
                intake.held.insert(from);
            }
        }
        Ok(())
    }

    /// Sends the acknowledgements that are due. They leave after the commit.
    pub(super) fn acknowledge(&mut self, cx: &mut Context) -> Stored {
        let mut refused = false;
        for (key, (via, probe)) in take(&mut self.intake.owed) {
            refused |=
                self.send_answers(cx, key, via, probe.map_or(Cause::Progress, Cause::Probe))?;
        }
        for due in self.mailed_acks.take_due(cx) {
            if due.retries > 0 {
                self.intake.passed.set_mailed_to(due.key, 0);
            }
            for answer in self.intake.answers(cx, due.key, due.key.0, Cause::Mail)? {
                let token = self.mailed_acks.track(cx, &due);
                send_answer(cx, due.key.0, token, answer, due.route);
            }
        }
        self.mailed_acks.answer_waiting(cx);
        if refused {
            self.sweep(cx)?;
        }
        Ok(())
    }

    /// Evicts idle state. This happens only when a limit is reached, because its offsets prevent
    /// duplicates.
    fn sweep(&mut self, cx: &mut Context) -> Stored {
        if cx.now.steady_ms < self.intake.sweep_at_ms {
            return Ok(());
        }
        self.intake.sweep_at_ms = cx.after(SWEEP_EVERY_MS);
        self.intake.introduced.clear();
        for (key, mut incoming) in take(&mut self.intake.conversations) {
            let idle_ms = cx.clock.since_ms(incoming.active);
            if idle_ms > PARTIAL_IDLE_MS && incoming.partial.is_some() {
                incoming.drop_partial(cx, &mut self.pages)?;
                cx.rows
                    .put(Table::Incoming.key(&incoming.id(cx)), &incoming);
            }
            // Unread messages keep their conversation: a new one could reuse their ids.
            if idle_ms > CONVERSATION_IDLE_MS && !has_queued(cx, incoming.id(cx))? {
                incoming.note_eviction(cx);
                self.intake.passed.settle(cx, key, u64::MAX);
                self.unload(cx, key)?;
            } else {
                self.intake.insert(incoming);
            }
        }
        self.pages.write(cx)
    }
}
