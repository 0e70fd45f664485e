//! The send pipeline: messages are paced, given a sequence, signed and queued in a lane.
//!
//! Invariant (**signing order**): within one stream, messages are reserved, signed and queued in
//! the order they were submitted, and a full lane delays the next one instead of dropping it. At
//! most [`SIGNING_MAX`] messages and [`SIGNING_MAX_BYTES`] bytes of a stream are between pacing and
//! the lane.
//!
//! A chunked message stays at the head of its lane until its last chunk is queued. That chunk waits
//! for the stream's pacing, because the destination charges the message when it is complete.

mod bulk;
mod cancel;
mod demand;
mod link_frames;
pub(crate) mod pace;
mod pipeline;
pub(crate) mod request;
mod runs;

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use overlane_core::lane::bounds::{
    LANE_PAYLOADS_MAX, LINK_WINDOW_WIDE_BYTES, QUEUED_MAX, QUEUED_MAX_BYTES, WINDOW_SCALE_MAX,
};
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::transaction::{Cutter, RelayFields};
use overlane_core::wire::bounds::FRAME_MAX_BYTES;
use overlane_core::{Class, Did, StreamKey, TransactionDigest};

use crate::fair_share::Shares;
use crate::live::is_live_send;
use crate::ring::is_own;
use crate::{LinkId, Outgoing, Receipt, SendId};
use demand::Demand;
use pace::{PIPE_BYTES, PIPE_FRAMES, Pace, PaceLimits};
pub(crate) use runs::Deferred;
pub use runs::RunCounts;

/// The maximum number of sends that wait for pacing, a sequence or room in a lane. Each destination
/// gets a fair share.
pub const PENDING_SENDS_MAX: usize = 1_024;

/// The byte limit of those sends. While none is pending, a message of any size is accepted.
pub const PENDING_SENDS_MAX_BYTES: u64 = 128 * 1024 * 1024;

/// The same limits for the frames of live messages.
const LIVE_PENDING_MAX: usize = 8_192;
const LIVE_PENDING_MAX_BYTES: u64 = 32 * 1024 * 1024;

/// The maximum number of messages per stream between pacing and the lane.
pub const SIGNING_MAX: usize = 128;

/// The byte limit of those messages. One message may cross it.
pub const SIGNING_MAX_BYTES: u64 = 2 * 1024 * 1024;

/// With this many streams, adding one first removes the idle ones.
const PACED_STREAMS_SWEEP: usize = 1_024;

const _: () = assert!(
    (SIGNING_MAX + QUEUED_MAX) as u64 + LANE_PAYLOADS_MAX <= PIPE_FRAMES,
    "what lies between a stream's pace and the destination's quota is within the pipe"
);
const _: () = assert!(
    SIGNING_MAX_BYTES
        + (FRAME_MAX_BYTES + QUEUED_MAX_BYTES) as u64
        + LINK_WINDOW_WIDE_BYTES as u64 / 2 * WINDOW_SCALE_MAX as u64
        <= PIPE_BYTES,
    "in bytes too"
);

/// The result of queueing a frame in a lane.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LaneAnswer {
    /// The lane took it.
    Placed,
    /// The lane is full; `handle_lane_room` says when it is not.
    Full,
    /// The link is gone.
    Gone,
}

/// The state of all outgoing messages.
#[derive(Debug, Default)]
pub(crate) struct Outbound {
    /// Sends that are signed but not routed.
    sign_only: OrderedSet<SendId>,
    streams: OrderedMap<OutKey, OutStream>,
    /// The streams that the last sweep left. The next one waits for twice as many.
    swept: usize,
    lanes: OrderedMap<LaneKey, VecDeque<LaneEntry>>,
    link_frames: OrderedMap<LaneKey, link_frames::Waiting>,
    bulk: bulk::Bulk,
    /// Lanes whose first frame is with the driver, and the number of messages in that frame.
    with_driver: OrderedMap<LaneKey, usize>,
    /// Lanes that reported being full.
    full: OrderedSet<LaneKey>,
    /// Streams with waiting messages that have regained room between pacing and the lane.
    freed: OrderedSet<OutKey>,
    pending: Pending,
    live: LivePending,
    runs: RunCounts,
    /// The application's pending sends, if its driver limits them. They are only counted here.
    permitted: Option<Shares>,
    /// A send that is signed and queued, but that no lane may take yet.
    pub(crate) withheld: Option<SendId>,
    /// Sends whose cancellation could not take effect at once.
    withdrawn: OrderedSet<SendId>,
    /// When each stream that waits for pacing may continue.
    paced_streams: OrderedMap<OutKey, u64>,
    /// When each lane whose next chunk waits for pacing may continue.
    paced_lanes: OrderedMap<LaneKey, u64>,
    /// Streams with messages queued for a link that is no longer on their route, each with its new
    /// link. `None` if links changed since it was computed. The number of queued messages bounds
    /// its size.
    pub(crate) strays: Option<OrderedSet<(StreamKey, LinkId)>>,
}

/// The sends that have no result yet, by destination.
#[derive(Debug)]
struct Pending(Shares);

impl Default for Pending {
    fn default() -> Self {
        Self(Shares::new(PENDING_SENDS_MAX, PENDING_SENDS_MAX_BYTES))
    }
}

/// The frames of live messages that no lane has taken. They have their own budget, so that they starve no other send.
#[derive(Debug)]
struct LivePending(Shares);

impl Default for LivePending {
    fn default() -> Self {
        Self(Shares::new(LIVE_PENDING_MAX, LIVE_PENDING_MAX_BYTES))
    }
}

/// The send id of forwarded messages, whose results nobody awaits.
pub(crate) const FORWARDED: SendId = SendId(u64::MAX);

/// A driver's send ids are below this, and the node's own are not.
const DRIVER_SENDS_END: u64 = 1 << 60;

/// One lane of one link.
pub(crate) type LaneKey = (LinkId, Class);

/// An outgoing stream: its destination and class.
pub(crate) type OutKey = (Did, Class);

#[derive(Debug)]
struct OutStream {
    pace: Pace,
    demand: Demand,
    waiting: VecDeque<(SendId, Outgoing)>,
    signing: usize,
    signing_bytes: u64,
}

/// A message that has its sequence, in the form in which it will wait in a [`LaneEntry`].
struct Form {
    receipt: Receipt,
    cut: Option<Chunking>,
    deferred: Option<Box<Deferred>>,
}

/// A message that waits for room in a lane.
#[derive(Debug)]
pub(crate) struct LaneEntry {
    pub(crate) id: SendId,
    pub(crate) receipt: Receipt,
    /// The payload, if its lane signs it. The receipt then has no bytes.
    pub(crate) deferred: Option<Box<Deferred>>,
    /// The inputs of its routing decision, kept in case it must be rerouted.
    pub(crate) route: RouteInput,
    /// The stream and bytes that pacing charged; `None` for a retransmitted or forwarded message.
    pub(crate) paced: Option<Paced>,
    /// The chunking state of a message that is too large for one frame.
    pub(crate) cut: Option<Chunking>,
    /// The bytes that it holds of the pending limit.
    pub(crate) bytes: u64,
}

/// The inputs for choosing a message's next hop.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RouteInput {
    /// Its relay fields before that choice. `handed_off` is set only if an earlier hop set it.
    pub(crate) relay: RelayFields,
    /// Its origin, if the route must avoid it.
    pub(crate) around: Option<Did>,
}

impl RouteInput {
    /// The inputs for a message whose route begins here.
    pub(crate) fn own(mut relay: RelayFields) -> Self {
        relay.handed_off = false;
        Self {
            relay,
            around: None,
        }
    }
}

/// The state of a chunked message: its chunker, next chunk and relay fields.
#[derive(Debug)]
pub(crate) struct Chunking {
    pub(crate) cutter: Arc<Cutter<Bytes>>,
    pub(crate) next: u32,
    pub(crate) relay: RelayFields,
}

impl Chunking {
    fn is_last(&self) -> bool {
        self.next.saturating_add(1) == self.cutter.total()
    }
}

/// The next frame for a lane.
#[derive(Debug)]
pub(crate) enum Next {
    /// A signed frame.
    Frame(Vec<u8>),
    /// The first message must be signed.
    Unsigned,
    /// This chunk of the message with this digest, to be signed now.
    Chunk(Arc<Cutter<Bytes>>, u32, RelayFields, TransactionDigest),
}

/// The progress of a message after the driver has answered for one frame.
#[derive(Debug)]
pub(crate) enum Placed {
    /// The message is in the lane, or its link is gone.
    Done(Box<LaneEntry>),
    /// A chunk is in the lane, and more follow: the send, the bytes queued, and the total bytes.
    More(SendId, u64, u64),
}

/// The stream and bytes that pacing charged for a message.
pub(crate) type Paced = (OutKey, u64);

impl Outbound {
    /// Sets the byte limit of pending sends.
    pub(crate) fn set_max_bytes(&mut self, max_bytes: u64) {
        self.pending.0.set_max_bytes(max_bytes);
    }

    /// The byte limit of pending sends, the bytes held, and their peak, for the fuller of two budgets.
    pub(crate) fn bytes(&self) -> [u64; 3] {
        let [max, held, peak] = self.pending.0.bytes();
        let [_, other_held, other_peak] = self.permitted.as_ref().map_or([0; 3], Shares::bytes);
        [max, held.max(other_held), peak.max(other_peak)]
    }

    /// Sends that have no result yet.
    pub(crate) fn pending(&self) -> usize {
        self.pending.0.places() + self.permitted.as_ref().map_or(0, Shares::places)
    }

    pub(crate) fn has_live_frames(&self) -> bool {
        self.live.0.places() > 0
    }

    /// Whether no send and no link frame waits.
    pub(crate) fn is_empty(&self) -> bool {
        self.pending() == 0
            && !self.has_live_frames()
            && self.link_frames.is_empty()
            && self.bulk.is_empty()
    }

    /// Whether a send is signed without being routed.
    pub(crate) fn is_sign_only(&self, id: SendId) -> bool {
        self.sign_only.contains(&id)
    }

    /// Registers a pending send. Returns `false` if `destination` has used up its share.
    pub(crate) fn begin(&mut self, id: SendId, destination: Did, bytes: u64) -> bool {
        self.budget_of(id).take(destination, bytes)
    }

    fn budget_of(&mut self, id: SendId) -> &mut Shares {
        if is_live_send(id) {
            return &mut self.live.0;
        }
        let permitted = self.permitted.as_mut().filter(|_| id.0 < DRIVER_SENDS_END);
        permitted.unwrap_or(&mut self.pending.0)
    }

    /// Releases a send that has its result. `paced` is as in [`LaneEntry`].
    pub(crate) fn end(&mut self, id: SendId, to: Did, bytes: u64, paced: Option<Paced>) {
        // Ring messages and forwarded messages do not count as pending sends.
        if !is_own(id) {
            self.budget_of(id).give_back(to, bytes);
            self.withdrawn.remove(&id);
        }
        let Some((key, bytes)) = paced else { return };
        if let Some(stream) = self.streams.get_mut(&key) {
            stream.signing = stream.signing.saturating_sub(1);
            stream.signing_bytes = stream.signing_bytes.saturating_sub(bytes);
            if !self.paced_streams.contains_key(&key) && !stream.waiting.is_empty() {
                self.freed.insert(key);
            }
        }
    }

    /// Takes a stream that has regained room between pacing and the lane.
    pub(crate) fn next_freed(&mut self) -> Option<OutKey> {
        self.freed.pop_first()
    }

    /// Lets the streams to a destination continue after a pause.
    pub(crate) fn resume(&mut self, destination: Did) {
        self.freed.extend(Class::ALL.map(|it| (destination, it)));
    }

    /// Whether a stream other than control leads to `destination`.
    pub(crate) fn sends_to(&self, destination: Did) -> bool {
        let mut classes = Class::ALL.into_iter().filter(|&it| it != Class::Control);
        classes.any(|class| self.streams.contains_key(&(destination, class)))
    }

    /// Appends a message to its stream's queue.
    pub(crate) fn wait(&mut self, key: OutKey, id: SendId, outgoing: Outgoing, steady_ms: u64) {
        let sweep_at = PACED_STREAMS_SWEEP.max(2 * self.swept);
        if !self.streams.contains_key(&key) && self.streams.len() >= sweep_at {
            self.streams.retain(|_, stream| !stream.is_idle(steady_ms));
            self.swept = self.streams.len();
            self.paced_streams
                .retain(|key, _| self.streams.contains_key(key));
        }
        let stream = self.streams.entry(key).or_insert_with(|| OutStream {
            pace: Pace::new(steady_ms),
            demand: Demand::default(),
            waiting: VecDeque::new(),
            signing: 0,
            signing_bytes: 0,
        });
        stream.waiting.push_back((id, outgoing));
    }

    /// The stream's next message, if it may be signed now.
    pub(crate) fn pass(
        &mut self,
        key: OutKey,
        mut limits: PaceLimits,
        steady_ms: u64,
    ) -> Option<(SendId, Outgoing)> {
        let stream = self.streams.get_mut(&key)?;
        self.paced_streams.remove(&key);
        if stream.signing >= SIGNING_MAX || stream.signing_bytes >= SIGNING_MAX_BYTES {
            return None;
        }
        let is_paused = steady_ms < limits.paused_until_ms;
        // A live message that overtakes others only leaves a gap, whereas a pause would make it late.
        let may_pass = |(id, outgoing): &(SendId, Outgoing)| {
            !is_paused || is_own(*id) || is_live_send(*id) || outgoing.via.is_some()
        };
        let Some((at, (_, outgoing))) = stream.waiting.iter().enumerate().find(|it| may_pass(it.1))
        else {
            if !stream.waiting.is_empty() {
                self.paced_streams.insert(key, limits.paused_until_ms);
            }
            return None;
        };
        let bytes = outgoing.data_bytes();
        if outgoing.via.is_some() {
            limits.direct = None;
        }
        stream.pace.set_limits(limits, steady_ms);
        // A chunked message pays when its last chunk leaves.
        let paid = match outgoing.data.is_large() {
            true => Ok(()),
            false => stream.pace.take(bytes, steady_ms),
        };
        match paid {
            Ok(()) => {
                stream.demand.count_message(steady_ms);
                stream.signing += 1;
                stream.signing_bytes = stream.signing_bytes.saturating_add(bytes);
                stream.waiting.remove(at)
            }
            Err(again_ms) => {
                self.paced_streams.insert(key, again_ms);
                None
            }
        }
    }

    fn is_busy(&self, key: OutKey) -> bool {
        self.streams
            .get(&key)
            .is_some_and(|stream| stream.demand.is_busy)
    }

    /// The streams whose next message may be signed by now.
    pub(crate) fn due(&self, steady_ms: u64) -> Vec<OutKey> {
        let due = self.paced_streams.iter();
        let due = due.filter(|&(_, &at_ms)| at_ms <= steady_ms);
        due.map(|(&key, _)| key).collect()
    }

    /// The lanes whose next chunk may be placed by now.
    pub(crate) fn due_lanes(&mut self, steady_ms: u64) -> Vec<LaneKey> {
        let due = |(&lane, &at_ms): (&LaneKey, &u64)| (at_ms <= steady_ms).then_some(lane);
        let due: Vec<_> = self.paced_lanes.iter().filter_map(due).collect();
        for lane in &due {
            self.paced_lanes.remove(lane);
        }
        due
    }

    /// When the next stream or lane is due.
    pub(crate) fn due_ms(&self) -> Option<u64> {
        let paced = self.paced_streams.values();
        paced.chain(self.paced_lanes.values()).copied().min()
    }

    /// Removes the messages to `destination` that have not passed pacing. Those that are only to be
    /// signed, and those that `stays` selects, remain.
    pub(crate) fn drain_waiting(
        &mut self,
        destination: Did,
        stays: impl Fn(SendId) -> bool,
    ) -> Vec<(SendId, u64)> {
        let mut drained = Vec::new();
        for class in Class::ALL {
            if let Some(stream) = self.streams.get_mut(&(destination, class)) {
                let waiting = std::mem::take(&mut stream.waiting).into_iter();
                let (stay, go): (Vec<_>, Vec<_>) =
                    waiting.partition(|it| stays(it.0) || self.sign_only.contains(&it.0));
                stream.waiting = stay.into();
                if stream.waiting.is_empty() {
                    self.paced_streams.remove(&(destination, class));
                }
                drained.extend(go.into_iter().map(|(id, it)| (id, it.data_bytes())));
            }
        }
        drained
    }

    /// The number of forwarded messages that wait for this lane.
    pub(crate) fn forwarded(&self, lane: LaneKey) -> usize {
        let waiting = self.lanes.get(&lane).into_iter().flatten();
        waiting.filter(|entry| entry.id == FORWARDED).count()
    }

    /// Appends a signed message to its lane's queue.
    pub(crate) fn queue(&mut self, lane: LaneKey, entry: LaneEntry) {
        self.lanes.entry(lane).or_default().push_back(entry);
    }

    /// Puts a signed message first in its lane's queue, behind only those that the driver has.
    pub(crate) fn queue_first(&mut self, lane: LaneKey, entry: LaneEntry) {
        let at = self.handed_over(lane);
        let queue = self.lanes.entry(lane).or_default();
        queue.insert(at.min(queue.len()), entry);
    }

    /// Moves the queue of one lane to another, except for the messages that the driver has.
    pub(crate) fn move_lane(&mut self, from: LaneKey, to: LaneKey) {
        let kept = self.handed_over(from);
        let Some(queue) = self.lanes.get_mut(&from) else {
            return;
        };
        let moved = queue.split_off(kept.min(queue.len()));
        if queue.is_empty() {
            self.lanes.remove(&from);
        }
        if !moved.is_empty() {
            self.lanes.entry(to).or_default().extend(moved);
        }
    }

    /// The lane's next frame for the driver. Each lane has at most one outstanding.
    pub(crate) fn next_frame(&mut self, lane: LaneKey, steady_ms: u64) -> Option<Next> {
        let waits = self.full.contains(&lane) || self.paced_lanes.contains_key(&lane);
        if waits || self.with_driver.contains_key(&lane) {
            return None;
        }
        let queue = self.lanes.get_mut(&lane)?;
        // A withheld message is signed while it waits.
        let is_withheld =
            |head: &&LaneEntry| Some(head.id) == self.withheld && !head.lacks_signature(lane.0);
        if let Some(head) = queue.front().filter(is_withheld) {
            // Other streams do not wait for this node's disk.
            let other = queue
                .iter()
                .position(|entry| entry.receipt.stream != head.receipt.stream)?;
            let other = queue.remove(other)?;
            queue.push_front(other);
        }
        let entry = queue.front()?;
        if entry.lacks_signature(lane.0) {
            return Some(Next::Unsigned);
        }
        let Some(cut) = &entry.cut else {
            self.with_driver.insert(lane, 1);
            return Some(Next::Frame(entry.frame()));
        };
        if let (true, Some((stream, bytes))) = (entry.is_last_chunk(), entry.paced)
            && let Some(stream) = self.streams.get_mut(&stream)
            && let Err(again_ms) = stream.pace.take(bytes, steady_ms)
        {
            self.paced_lanes.insert(lane, again_ms);
            return None;
        }
        self.with_driver.insert(lane, 1);
        let digest = entry.receipt.digest;
        let cutter = Arc::clone(&cut.cutter);
        Some(Next::Chunk(cutter, cut.next, cut.relay, digest))
    }

    /// Applies the driver's answer for the lane's first frame. Returns `None` if the frame must
    /// wait.
    pub(crate) fn answer(&mut self, lane: LaneKey, answer: LaneAnswer) -> Option<Placed> {
        self.with_driver.remove(&lane);
        let queue = self.lanes.get_mut(&lane)?;
        // The last chunk paid when it went to the driver, and will pay again at the next attempt.
        if answer != LaneAnswer::Placed
            && let Some(entry) = queue.front()
            && entry.is_last_chunk()
            && let Some((stream, bytes)) = entry.paced
            && let Some(stream) = self.streams.get_mut(&stream)
        {
            stream.pace.give_back(bytes);
        }
        if answer == LaneAnswer::Full {
            self.full.insert(lane);
            return None;
        }
        if let (LaneAnswer::Placed, Some(entry)) = (answer, queue.front_mut())
            && let Some(cut) = entry.cut.as_mut().filter(|cut| !cut.is_last())
        {
            cut.next += 1;
            let of = |bytes: usize| u64::try_from(bytes).unwrap_or(u64::MAX);
            let placed = of(cut.cutter.bytes_before(cut.next));
            let total = of(cut.cutter.whole_bytes());
            return Some(Placed::More(entry.id, placed, total));
        }
        let entry = queue.pop_front();
        if queue.is_empty() {
            self.lanes.remove(&lane);
        }
        entry.map(|entry| Placed::Done(Box::new(entry)))
    }

    /// The lane has room again.
    pub(crate) fn room(&mut self, lane: LaneKey) {
        self.full.remove(&lane);
    }

    /// Removes and returns everything that waits for a closed lane.
    pub(crate) fn drain_lane(&mut self, lane: LaneKey) -> VecDeque<LaneEntry> {
        self.with_driver.remove(&lane);
        self.full.remove(&lane);
        self.paced_lanes.remove(&lane);
        self.lanes.remove(&lane).unwrap_or_default()
    }

    /// Every queued message, with its lane and index.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = (LaneKey, usize, &LaneEntry)> {
        self.lanes.iter().flat_map(|(&lane, queue)| {
            let places = queue.iter().enumerate();
            places.map(move |(at, entry)| (lane, at, entry))
        })
    }

    /// Whether the driver has the message at this index.
    pub(crate) fn is_with_driver(&self, lane: LaneKey, at: usize) -> bool {
        at < self.handed_over(lane)
    }

    /// The number of the lane's first messages that the driver has.
    fn handed_over(&self, lane: LaneKey) -> usize {
        self.with_driver.get(&lane).copied().unwrap_or(0)
    }
}

/// The state in which a cancellation found its send.
#[derive(Debug)]
pub(crate) enum Withdrawn {
    /// It was not signed: its destination and its bytes.
    Unsigned(Did, u64),
    /// It was signed, and waited for this lane.
    Queued(LaneKey, Box<LaneEntry>),
    /// It is with the driver, whose answer decides.
    WithDriver,
    /// It is neither waiting nor signed.
    NotHere,
}

impl Outbound {
    /// Removes a send that is not in a lane yet. If the driver has it, it is cancelled only when
    /// the driver reports that the lane did not take it.
    pub(crate) fn withdraw(&mut self, id: SendId) -> Withdrawn {
        for (key, stream) in &mut self.streams {
            if let Some(at) = stream.waiting.iter().position(|(of, _)| *of == id)
                && let Some((_, outgoing)) = stream.waiting.remove(at)
            {
                return Withdrawn::Unsigned(key.0, outgoing.data_bytes());
            }
        }
        let found = self.lanes.iter().find_map(|(&lane, queue)| {
            let at = queue.iter().position(|entry| entry.id == id)?;
            Some((lane, at))
        });
        match found {
            Some((lane, at)) if self.is_with_driver(lane, at) => {
                self.withdrawn.insert(id);
                Withdrawn::WithDriver
            }
            Some((lane, at)) => match self.take_out(lane, at) {
                Some(entry) => Withdrawn::Queued(lane, Box::new(entry)),
                None => Withdrawn::NotHere,
            },
            None => Withdrawn::NotHere,
        }
    }

    /// Marks a send that is being sealed or signed, to be cancelled afterwards.
    pub(crate) fn withdraw_later(&mut self, id: SendId) {
        self.withdrawn.insert(id);
    }

    /// Whether the send is marked for cancellation.
    pub(crate) fn is_withdrawn(&self, id: SendId) -> bool {
        self.withdrawn.contains(&id)
    }

    /// Removes the lane's first message, if it is marked for cancellation and the driver does not
    /// have it.
    pub(crate) fn withdrawn_head(&mut self, lane: LaneKey) -> Option<LaneEntry> {
        let head = self.lanes.get(&lane)?.front()?;
        let back = self.withdrawn.contains(&head.id) && !self.is_with_driver(lane, 0);
        back.then(|| self.take_out(lane, 0))?
    }

    /// Refunds the pacing charge of a message that is not sent.
    pub(crate) fn give_back(&mut self, (key, bytes): Paced) {
        if let Some(stream) = self.streams.get_mut(&key) {
            stream.pace.give_back(bytes);
        }
    }

    /// Removes the message at this index.
    pub(crate) fn take_out(&mut self, lane: LaneKey, at: usize) -> Option<LaneEntry> {
        let queue = self.lanes.get_mut(&lane)?;
        let entry = queue.remove(at);
        if queue.is_empty() {
            self.lanes.remove(&lane);
        }
        if at == 0 {
            // The next message does not inherit this one's pacing delay.
            self.paced_lanes.remove(&lane);
        }
        entry
    }
}

impl LaneEntry {
    /// Whether only one chunk of the message is left.
    fn is_last_chunk(&self) -> bool {
        self.cut.as_ref().is_some_and(Chunking::is_last)
    }
}

impl OutStream {
    fn is_idle(&self, steady_ms: u64) -> bool {
        self.waiting.is_empty() && self.signing == 0 && self.pace.is_idle(steady_ms)
    }
}
