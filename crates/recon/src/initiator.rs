//! The sans-I/O state machine of the side that drives an exchange.
//!
//! Invariants:
//!
//! - The next message is computed only after every SEND is acknowledged or refused, so sent items
//!   do not come back as pushes.
//! - Every exchange ends with a reason: it settles, aborts at a named limit, or is refused with a
//!   code.
//!
//! An item that the peer lacks at one seq may exist there at another. Its SEND is therefore
//! deferred while the peer has unlisted ranges. If the peer pushes the id, the SEND is dropped and
//! the item takes the peer's seq.

mod refused;
mod renumbered;

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;

use self::refused::{WithRefused, placeholders};
use self::renumbered::Detector;
pub use self::renumbered::{Moved, Renumbered};
use crate::answer::{Role, SettleRule, SmallestIds, StepError, answer, judge, open};
use crate::bounds::{
    EXCHANGE_BYTES_MAX, IDLE_MS, MISSING_TRACKED_MAX, PUSHES_MAX, REASON_BYTES_MAX, REPEATS_MAX,
    ROUNDS_MAX, TOP,
};
use crate::codec::{Content, Encoder, Message, Refusal, fingerprint_bytes};
use crate::item::{Fingerprint, Id, Item, ReservedSeq};
use crate::limits::Limits;
use crate::report::{Bound, End, Refused, Report};
use crate::set::ItemSet;
use crate::storage::{Storage, StorageMut, infallible};

/// The result of processing one answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    /// The next payload, or `None` if all ranges are settled.
    pub reply: Option<Vec<u8>>,
    /// Ids that only the peer has, ascending and unique. The peer pushes them after the reply.
    pub want: Vec<Id>,
    /// Items that the peer lacks, in ascending order of id, one per id.
    pub send: Vec<Item>,
    /// Whether the planner produced the reply, because the plain one would exceed a limit.
    pub planned: bool,
}

/// The opening payload of an exchange.
pub fn initiate<S: Storage>(set: &mut S, limits: &Limits) -> Result<Vec<u8>, S::Error> {
    open(set, limits)
}

/// Performs one stateless initiator step: compares an answer with the current set.
pub fn advance<S: Storage>(
    set: &mut S,
    payload: &[u8],
    limits: &Limits,
) -> Result<Step, StepError<S::Error>> {
    let nobody = |_: &Id| false;
    let settling = SettleRule::Equal {
        refused_by_peer: &nobody,
        refused_here: &nobody,
    };
    let stepped = step(set, &Message::decode(payload)?, limits, &settling);
    stepped.map(|(step, _)| step).map_err(StepError::Storage)
}

/// Returns the step, and whether the peer has a differing range that it has not listed yet.
fn step<S: Storage>(
    set: &mut S,
    message: &Message<'_>,
    limits: &Limits,
    settling: &SettleRule<'_>,
) -> Result<(Step, bool), S::Error> {
    let mut lacked = SmallestIds::new(limits.ids());
    let mut want = Vec::new();
    let judged = judge(set, message.ranges(), settling, &mut lacked, &mut |id| {
        want.push(*id)
    })?;
    want.sort_unstable();
    want.dedup();
    let (send, _) = lacked.finish(u64::MAX, &mut |_| 0);
    let answered = answer(set, &judged, None, Role::Initiator, limits)?;
    let unlisted = judged.iter().any(|range| !range.settled && !range.named);
    let step = Step {
        reply: answered.open.then_some(answered.payload),
        want,
        send,
        planned: answered.planned,
    };
    Ok((step, unlisted))
}

/// The initiator's limits for a whole exchange. Reaching one aborts the exchange.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Patience {
    /// Rounds, each a message and its answer.
    pub rounds: u32,
    /// Payload bytes, both directions.
    pub bytes: u64,
    /// Pushes received, whether accepted or not.
    pub pushes: u64,
    /// Milliseconds without an answer, a push of a new item or an acknowledgement.
    pub idle_ms: u64,
}

impl Default for Patience {
    fn default() -> Self {
        Self {
            rounds: ROUNDS_MAX,
            bytes: EXCHANGE_BYTES_MAX,
            pushes: PUSHES_MAX,
            idle_ms: IDLE_MS,
        }
    }
}

/// An output of the initiator, for the caller to transmit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Request {
    /// A RECON payload.
    Recon(Vec<u8>),
    /// An item's envelope. The peer must acknowledge or refuse it.
    Send(Item),
}

/// Drives one exchange from its opening message to its end.
///
/// The methods whose names end in `_on` take any [`StorageMut`] instead of an [`ItemSet`]. If that storage fails, they
/// return its error and end the exchange with the code `retry/backpressure`. A new exchange is then safe.
#[derive(Debug)]
pub struct Initiator {
    limits: Limits,
    patience: Patience,
    due: VecDeque<Request>,
    /// Whether a transmitted message is awaiting its answer.
    asked: bool,
    /// The latest answer, retained until the sends that it caused are acknowledged.
    answer: Option<Vec<u8>>,
    unacknowledged: BTreeMap<Id, Item>,
    refused_by_peer: BTreeMap<Id, String>,
    refused_here: BTreeMap<Id, String>,
    /// The refused pushes whose seqs are known, up to [`Patience::pushes`].
    refused_items: ItemSet,
    /// The pushes since the last answer.
    round: RoundPushes,
    /// The items that the retained answer lacks, ascending by id.
    lacked: Vec<Item>,
    /// Those of them that wait for a later batch of sends.
    unsent: VecDeque<Item>,
    renumbering: Detector,
    wanted: BTreeSet<Id>,
    /// Whether the peer may hold an item of ours at another seq.
    may_renumber: bool,
    /// The seqs of pushed ids, up to [`MISSING_TRACKED_MAX`].
    pushed: BTreeMap<Id, u64>,
    /// Items that are sent at the end unless the peer pushes their id, up to [`MISSING_TRACKED_MAX`].
    deferred: BTreeMap<Id, Item>,
    /// The result to report once the deferred items have been sent.
    ending: Option<End>,
    last: Vec<u8>,
    repeats: u32,
    progress_ms: u64,
    /// Items gained, renumbered, deferred or refused since the last message.
    changes: u64,
    report: Report,
}

#[derive(Debug, Default)]
struct RoundPushes {
    all: u64,
    refused_again: u64,
}

impl Initiator {
    /// Starts an exchange over the set and queues the opening message.
    pub fn open(set: &mut ItemSet, limits: Limits, patience: Patience, now_ms: u64) -> Self {
        Self::open_from(set, 0, limits, patience, now_ms)
    }

    /// As [`open`](Self::open), over any storage.
    pub fn open_on<S: Storage>(
        set: &mut S,
        limits: Limits,
        patience: Patience,
        now_ms: u64,
    ) -> Result<Self, S::Error> {
        let mut this = Self::new(initiate(set, &limits)?, limits, patience, now_ms);
        this.may_renumber = set.position(TOP)? > 0;
        Ok(this)
    }

    /// Opens an exchange that skips every seq below `from` on both sides, and removes those items from the set.
    pub fn open_from(
        set: &mut ItemSet,
        from: u64,
        limits: Limits,
        patience: Patience,
        now_ms: u64,
    ) -> Self {
        Self::open_between(set, from..TOP, None, limits, patience, now_ms)
    }

    /// As [`open_from`](Self::open_from), for a peer that appends to its set. The opening message says that this side
    /// has nothing above its last item, so the peer pushes its newer items in the first round.
    ///
    /// `below` is the fingerprint of this side's items below `from`, if they are to be compared without being in the
    /// set. Unless the first answer [skips](crate::Message::skipped_below) them, the caller must open a new exchange.
    pub fn open_following(
        set: &mut ItemSet,
        from: u64,
        below: Option<Fingerprint>,
        limits: Limits,
        patience: Patience,
        now_ms: u64,
    ) -> Self {
        let end = set.last().map_or(TOP, |last| last.seq.saturating_add(1));
        Self::open_between(set, from..end, below, limits, patience, now_ms)
    }

    fn open_between(
        set: &mut ItemSet,
        held: Range<u64>,
        below: Option<Fingerprint>,
        limits: Limits,
        patience: Patience,
        now_ms: u64,
    ) -> Self {
        set.remove_before(held.start);
        let opening = infallible(initiate(set, &limits));
        let opening = narrowed(held, below, &opening).unwrap_or(opening);
        let mut this = Self::new(opening, limits, patience, now_ms);
        this.may_renumber = !set.is_empty();
        this
    }

    fn new(opening: Vec<u8>, limits: Limits, patience: Patience, now_ms: u64) -> Self {
        let mut this = Self {
            limits,
            patience,
            due: VecDeque::new(),
            asked: false,
            answer: None,
            unacknowledged: BTreeMap::new(),
            refused_by_peer: BTreeMap::new(),
            refused_here: BTreeMap::new(),
            refused_items: ItemSet::new(),
            round: RoundPushes::default(),
            lacked: Vec::new(),
            unsent: VecDeque::new(),
            renumbering: Detector::default(),
            wanted: BTreeSet::new(),
            may_renumber: false,
            pushed: BTreeMap::new(),
            deferred: BTreeMap::new(),
            ending: None,
            last: Vec::new(),
            repeats: 0,
            progress_ms: now_ms,
            changes: 0,
            report: Report::default(),
        };
        this.queue_message(opening);
        this
    }

    /// Declares that an id has the same seq on both sides, so that no SEND is deferred.
    pub fn assume_fixed_seqs(&mut self) {
        self.may_renumber = false;
    }

    /// Returns the next output to transmit. Call it until it returns `None`.
    pub fn poll_transmit(&mut self) -> Option<Request> {
        let request = self.due.pop_front();
        self.asked |= matches!(request, Some(Request::Recon(_)));
        request
    }

    /// When to call [`Self::handle_timeout`], in milliseconds on the caller's clock. Returns `None`
    /// once the exchange has ended.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<u64> {
        let due = self.progress_ms.saturating_add(self.patience.idle_ms);
        self.report.end.is_none().then_some(due)
    }

    /// Adds a pushed item to the set. The caller must have verified its content address. A
    /// duplicate does not count as progress.
    pub fn handle_push(
        &mut self,
        set: &mut ItemSet,
        item: Item,
        now_ms: u64,
    ) -> Result<(), ReservedSeq> {
        item.record()?;
        infallible(self.handle_push_on(set, item, now_ms));
        Ok(())
    }

    /// As [`handle_push`](Self::handle_push), over any storage. An item at the reserved seq counts as refused.
    pub fn handle_push_on<S: StorageMut>(
        &mut self,
        set: &mut S,
        item: Item,
        now_ms: u64,
    ) -> Result<(), S::Error> {
        if let Err(reserved) = item.record() {
            self.handle_push_refused(item.id, reserved.code().into());
            return Ok(());
        }
        let new = set.insert_item(item).inspect_err(|_| self.fail())?;
        self.count_push();
        self.renumbering.note_change(item.seq);
        if let Some(old) = self.deferred.remove(&item.id).filter(|old| *old != item) {
            set.remove_item(&old).inspect_err(|_| self.fail())?;
            self.renumbering.note_moved(old, item.seq);
        } else if self.may_renumber && self.pushed.len() < MISSING_TRACKED_MAX {
            self.pushed.insert(item.id, item.seq);
        }
        if new {
            self.progress_ms = now_ms;
            self.wanted.remove(&item.id);
            self.changes += 1;
            self.report.received += 1;
        } else {
            self.report.received_again += 1;
        }
        Ok(())
    }

    /// Records that this side refused a pushed item. It stays out of the set, but counts as held until the exchange
    /// ends, so the peer goes on to other items.
    pub fn handle_item_refused(&mut self, item: Item, reason: String) {
        self.note_refused(item.id, reason);
        self.renumbering.note_change(item.seq);
        if self.report.end.is_none() && self.refused_items.insert(item) == Ok(true) {
            self.changes += 1;
        }
    }

    /// As [`handle_item_refused`](Self::handle_item_refused), for an envelope whose seq is unknown. If such envelopes
    /// fill the peer's rounds, the exchange finds them in the peer's lists, which takes more rounds. It tracks
    /// [`MISSING_TRACKED_MAX`] ids; further refusals are only counted, and may keep it from settling.
    pub fn handle_push_refused(&mut self, id: Id, reason: String) {
        self.round.refused_again += u64::from(self.refused_here.contains_key(&id));
        self.note_refused(id, reason);
        self.renumbering.note_refusal();
    }

    fn note_refused(&mut self, id: Id, reason: String) {
        self.count_push();
        self.wanted.remove(&id);
        if self.refused_here.len() < MISSING_TRACKED_MAX {
            self.refused_here.insert(id, shortened(reason));
        } else {
            self.report.refused_untracked += 1;
        }
    }

    /// Processes the peer's answer. An invalid payload returns an error and ends the exchange
    /// without changing the set. An answer is ignored, and counted as unexpected, unless a polled
    /// message awaits it.
    pub fn handle_answer(
        &mut self,
        set: &mut ItemSet,
        payload: &[u8],
        now_ms: u64,
    ) -> Result<(), Refusal> {
        self.handle_answer_on(set, payload, now_ms)
            .map_err(|error| match error {
                StepError::Refused(refusal) => refusal,
                StepError::Storage(never) => match never {},
            })
    }

    /// As [`handle_answer`](Self::handle_answer), over any storage.
    pub fn handle_answer_on<S: StorageMut>(
        &mut self,
        set: &mut S,
        payload: &[u8],
        now_ms: u64,
    ) -> Result<(), StepError<S::Error>> {
        if self.report.end.is_some() || !self.asked {
            self.report.unexpected += 1;
            return Ok(());
        }
        self.asked = false;
        self.progress_ms = now_ms;
        self.count_bytes(payload.len());
        let answer = Message::decode(payload)
            .inspect_err(|&refusal| self.end(End::BrokeRules { refusal }))?;
        let round = core::mem::take(&mut self.round);
        if round.refused_again > round.all / 2 {
            self.limits = self.limits.listing_second();
        }
        let taken = self.take_answer(set, &answer, payload);
        taken
            .inspect_err(|_| self.fail())
            .map_err(StepError::Storage)
    }

    fn take_answer<S: StorageMut>(
        &mut self,
        set: &mut S,
        answer: &Message<'_>,
        payload: &[u8],
    ) -> Result<(), S::Error> {
        if let Ok(ours) = Message::decode(&self.last) {
            // An item whose two seqs fall into one listed range is never pushed.
            self.deferred
                .retain(|_, item| !is_held_by_peer(item, &ours, answer));
            // Placeholders for refused ids make fingerprints differ too.
            if !self.limits.lists_second() {
                let refused = &mut self.refused_items;
                self.renumbering
                    .note_answer(&mut WithRefused { set, refused }, &ours, answer)?;
            }
        }
        let (step, unlisted) = self.advance(set, answer)?;
        if step.send.is_empty() {
            self.proceed(step);
            return Ok(());
        }
        for item in &step.send {
            let id = &item.id;
            let named = step.want.binary_search(id).is_ok()
                || self.wanted.contains(id)
                || self.refused_here.contains_key(id);
            let defers = self.may_renumber && self.deferred.len() < MISSING_TRACKED_MAX;
            if self.refused_items.remove(item) {
                // The peer has dropped it since its push.
                self.changes += 1;
            } else if let Some(&seq) = self.pushed.get(id).filter(|seq| **seq != item.seq) {
                set.remove_item(item)?;
                self.renumbering.note_moved(*item, seq);
                self.changes += 1;
            } else if defers && (named || unlisted) {
                self.deferred.insert(*id, *item);
                self.changes += 1;
            } else {
                self.unsent.push_back(*item);
            }
        }
        self.lacked = step.send;
        self.answer = Some(payload.to_vec());
        self.advance_if_acknowledged(set)
    }

    /// Moves a sent item to the `seq` that the peer acknowledged. The exchange advances after the
    /// last outstanding acknowledgement.
    pub fn handle_ack(
        &mut self,
        set: &mut ItemSet,
        id: Id,
        seq: u64,
        now_ms: u64,
    ) -> Result<(), ReservedSeq> {
        if self.unacknowledged.contains_key(&id) {
            Item { seq, id }.record()?;
        }
        infallible(self.handle_ack_on(set, id, seq, now_ms));
        Ok(())
    }

    /// As [`handle_ack`](Self::handle_ack), over any storage. The reserved seq counts as a refusal.
    pub fn handle_ack_on<S: StorageMut>(
        &mut self,
        set: &mut S,
        id: Id,
        seq: u64,
        now_ms: u64,
    ) -> Result<(), S::Error> {
        let Some(&sent) = self.unacknowledged.get(&id) else {
            self.report.unexpected += 1;
            return Ok(());
        };
        let item = Item { seq, id };
        if let Err(reserved) = item.record() {
            return self.handle_send_refused_on(set, id, reserved.code().into(), now_ms);
        }
        // In this order, a failure cannot lose the item.
        set.insert_item(item).inspect_err(|_| self.fail())?;
        if sent != item {
            set.remove_item(&sent).inspect_err(|_| self.fail())?;
        }
        self.renumbering.note_change(seq);
        self.unacknowledged.remove(&id);
        // The peer may have listed this id at its own seq, while we had it at another.
        self.wanted.remove(&id);
        self.progress_ms = now_ms;
        self.changes += 1;
        self.report.sent += 1;
        self.advance_if_acknowledged(set)
    }

    /// Records that the peer refused a sent item. The item stays in the local set, but no longer
    /// keeps a range open.
    pub fn handle_send_refused(&mut self, set: &mut ItemSet, id: Id, code: String, now_ms: u64) {
        infallible(self.handle_send_refused_on(set, id, code, now_ms));
    }

    /// As [`handle_send_refused`](Self::handle_send_refused), over any storage.
    pub fn handle_send_refused_on<S: Storage>(
        &mut self,
        set: &mut S,
        id: Id,
        code: String,
        now_ms: u64,
    ) -> Result<(), S::Error> {
        if self.unacknowledged.remove(&id).is_none() {
            self.report.unexpected += 1;
            return Ok(());
        }
        self.progress_ms = now_ms;
        self.refused_by_peer.insert(id, shortened(code));
        self.changes += 1;
        self.advance_if_acknowledged(set)
    }

    /// Ends the exchange because the peer refused a message with `code`.
    pub fn handle_refusal(&mut self, code: String) {
        let code = shortened(code);
        self.end(End::Refused { code });
    }

    /// Ends the exchange because the link closed.
    pub fn handle_closed(&mut self) {
        self.end(End::GaveUp(Bound::Link));
    }

    /// Aborts the exchange if the idle timeout has expired. It also aborts if the clock moved back
    /// by that much, since a lost answer would otherwise be awaited until the clock caught up.
    pub fn handle_timeout(&mut self, now_ms: u64) {
        if now_ms.abs_diff(self.progress_ms) >= self.patience.idle_ms {
            self.end(End::GaveUp(Bound::Idle));
        }
    }

    /// The seq below which every range is settled. The caller may remove those items from the set, to save memory.
    #[must_use]
    pub fn settled_below(&self) -> u64 {
        Message::decode(&self.last).map_or(0, |message| message.skipped_below())
    }

    /// How the exchange ended, once it has.
    #[must_use]
    pub fn ended(&self) -> Option<&End> {
        self.report.end.as_ref()
    }

    /// The exchange's progress so far. It is final once the exchange has ended.
    #[must_use]
    pub fn report(&self) -> Report {
        let refused = |(id, why): (&Id, &String)| Refused {
            id: *id,
            why: why.clone(),
        };
        Report {
            missing: self.wanted.iter().copied().collect(),
            unacknowledged: self.unacknowledged.keys().copied().collect(),
            refused_by_peer: self.refused_by_peer.iter().map(refused).collect(),
            refused_here: self.refused_here.iter().map(refused).collect(),
            ..self.report.clone()
        }
    }

    /// The items found at different seqs on the two sides. An exchange settles once the ids are equal, so check this
    /// too if the seqs matter.
    #[must_use]
    pub fn renumbered(&self) -> &Renumbered {
        &self.renumbering.found
    }

    fn advance_if_acknowledged<S: Storage>(&mut self, set: &mut S) -> Result<(), S::Error> {
        if !self.unacknowledged.is_empty() || self.report.end.is_some() {
            return Ok(());
        }
        if !self.unsent.is_empty() {
            while self.unacknowledged.len() < self.limits.ids()
                && let Some(item) = self.unsent.pop_front()
            {
                self.send(item);
            }
        } else if let Some(end) = self.ending.take() {
            self.finish(end);
        } else if let Some(payload) = self.answer.take()
            && let Ok(answer) = Message::decode(&payload)
        {
            let (step, _) = self.advance(set, &answer).inspect_err(|_| self.fail())?;
            self.proceed(step);
        }
        Ok(())
    }

    fn advance<S: Storage>(
        &mut self,
        set: &mut S,
        answer: &Message<'_>,
    ) -> Result<(Step, bool), S::Error> {
        // The peer has answered each of these sends, so a frugal exchange does not compare them again.
        let lacked = core::mem::take(&mut self.lacked);
        let is_done = |id: &Id| {
            self.limits.is_frugal() && lacked.binary_search_by(|item| item.id.cmp(id)).is_ok()
        };
        let is_refused = |id: &Id| self.refused_here.contains_key(id);
        let settling = SettleRule::Equal {
            refused_by_peer: &|id| {
                self.refused_by_peer.contains_key(id)
                    || self.deferred.contains_key(id)
                    || is_done(id)
            },
            refused_here: &is_refused,
        };
        let refused = &mut self.refused_items;
        let mut added = Vec::new();
        if self.limits.lists_second() {
            added = placeholders(answer, is_refused);
            added.retain(|item| refused.insert(*item) == Ok(true));
        }
        let limits = self.limits.push_ids(self.limits.sends_per_answer());
        let stepped = step(
            &mut WithRefused { set, refused },
            answer,
            &limits,
            &settling,
        );
        for item in &added {
            refused.remove(item);
        }
        stepped
    }

    fn proceed(&mut self, step: Step) {
        self.report.planned += u64::from(step.planned);
        for id in step.want {
            if self.wanted.len() < MISSING_TRACKED_MAX {
                self.wanted.insert(id);
            } else {
                self.report.missing_untracked += 1;
            }
        }
        match step.reply {
            None => self.finish(End::Settled),
            Some(_) if self.report.rounds >= self.patience.rounds => {
                self.finish(End::GaveUp(Bound::Rounds));
            }
            Some(_) if self.report.bytes() >= self.patience.bytes => {
                self.finish(End::GaveUp(Bound::Bytes));
            }
            Some(payload) => self.queue_message(payload),
        }
    }

    fn send(&mut self, item: Item) {
        self.unacknowledged.insert(item.id, item);
        self.due.push_back(Request::Send(item));
    }

    /// Sends the deferred items, a batch at a time, and then ends.
    fn finish(&mut self, end: End) {
        while self.unacknowledged.len() < self.limits.ids().max(1)
            && let Some((id, item)) = self.deferred.pop_first()
        {
            if !self.refused_here.contains_key(&id) {
                self.send(item);
            }
        }
        match self.unacknowledged.is_empty() {
            true => self.end(end),
            false => self.ending = Some(end),
        }
    }

    /// Queues a message, or ends the exchange as stalled if the message has repeated too often over
    /// an unchanged set.
    fn queue_message(&mut self, payload: Vec<u8>) {
        self.repeats = if payload == self.last && self.changes == 0 {
            self.repeats + 1
        } else {
            0
        };
        if self.repeats >= REPEATS_MAX {
            self.finish(End::GaveUp(Bound::Stalled));
            return;
        }
        self.changes = 0;
        self.report.rounds += 1;
        self.report.bytes_out += payload.len() as u64;
        self.report.largest_message = self.report.largest_message.max(payload.len());
        if let Ok(message) = Message::decode(&payload) {
            self.renumbering.note_message(&message);
        }
        self.last.clone_from(&payload);
        self.due.push_back(Request::Recon(payload));
    }

    fn count_push(&mut self) {
        self.round.all += 1;
        self.report.pushes += 1;
        if self.report.pushes > self.patience.pushes {
            self.end(End::GaveUp(Bound::Pushes));
        }
    }

    fn count_bytes(&mut self, bytes: usize) {
        self.report.bytes_in += bytes as u64;
        self.report.largest_message = self.report.largest_message.max(bytes);
    }

    /// Ends the exchange because the storage failed.
    fn fail(&mut self) {
        self.handle_refusal("retry/backpressure".into());
    }

    fn end(&mut self, end: End) {
        if self.report.end.is_none() {
            self.report.end = Some(end);
            self.due.clear();
            self.answer = None;
        }
    }
}

/// Whether the peer lists the item's id in its range, or settles a range in which we listed it.
fn is_held_by_peer(item: &Item, ours: &Message<'_>, answer: &Message<'_>) -> bool {
    let content = match content_at(answer, item.seq) {
        Some(Content::Skip) => content_at(ours, item.seq),
        content => content,
    };
    matches!(content, Some(Content::Ids(list)) if list.find(&item.id).is_some())
}

/// The seqs and the content of each range.
fn ranges<'a>(message: &Message<'a>) -> impl Iterator<Item = (Range<u64>, Content<'a>)> {
    message.ranges().iter().scan(0, |lower, range| {
        Some((
            core::mem::replace(lower, range.upper)..range.upper,
            range.content,
        ))
    })
}

/// The content of the message's range that contains `seq`.
fn content_at<'a>(message: &Message<'a>, seq: u64) -> Option<Content<'a>> {
    let ranges = message.ranges();
    let range = ranges.get(ranges.partition_point(|range| range.upper <= seq))?;
    Some(range.content)
}

/// Rewrites an opening message for a set whose items all lie in `held`. It skips or summarises the seqs below, and
/// lists nothing for those above unless the last range is a list already. Returns `None` if that changes nothing.
fn narrowed(held: Range<u64>, below: Option<Fingerprint>, opening: &[u8]) -> Option<Vec<u8>> {
    let message = Message::decode(opening).ok()?;
    let skips = (1..TOP).contains(&held.start);
    let ends =
        held.end < TOP && matches!(message.ranges().last()?.content, Content::Fingerprint(_));
    if !skips && !ends {
        return None;
    }
    let ranges = message.ranges().len() + usize::from(skips) + usize::from(ends);
    let mut encoder = Encoder::new(ranges, opening.len() + 2 * fingerprint_bytes(TOP));
    match below {
        Some(below) if skips => encoder.fingerprint(held.start, &below.0),
        None if skips => encoder.skip(held.start),
        _ => {}
    }
    for range in message.ranges() {
        let upper = if ends {
            range.upper.min(held.end)
        } else {
            range.upper
        };
        match range.content {
            Content::Skip => encoder.skip(upper),
            Content::Fingerprint(fingerprint) => encoder.fingerprint(upper, fingerprint),
            Content::Ids(list) => infallible(encoder.ids_in_any_order(upper, list.len(), |out| {
                list.iter().for_each(|id| out.add(id));
                Ok(())
            })),
        }
    }
    if ends {
        infallible(encoder.ids_in_any_order(TOP, 0, |_| Ok(())));
    }
    Some(encoder.finish())
}

/// Truncates a peer's text to [`REASON_BYTES_MAX`], at a character boundary.
fn shortened(mut words: String) -> String {
    let most = words.len().min(REASON_BYTES_MAX);
    let end = (0..=most).rev().find(|end| words.is_char_boundary(*end));
    words.truncate(end.unwrap_or(0));
    words.shrink_to_fit();
    words
}
