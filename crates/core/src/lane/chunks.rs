//! Reassembles messages that are too large for one frame from their chunks.
//!
//! A **set** is the chunks of one incomplete message. Chunks are verified first, so only a
//! message's origin can add to its set. Expiry is checked before anything else.
//!
//! Invariants:
//!
//! - **Bounded.** Sets and bytes are limited per link and per node, and a message to
//!   [`MESSAGE_MAX_BYTES`]. A set is dropped after [`CHUNKS_IDLE_MS`] without a chunk, after
//!   [`CHUNKS_PASSED_MS`] behind a later message of its lane, or when its message expires. A
//!   complete message counts against the limits until it is released.
//! - **Once.** A message completes once. Its ID stays among the last [`TOMBSTONES_MAX`] tombstones,
//!   and the replay window refuses it after that.
//! - **Again.** A complete message that was refused for a transient reason may be sent again.

use std::collections::VecDeque;

use crate::fault::Coded;
use crate::ids::{Class, Did, TxId};
use crate::ordered::OrderedMap;
use crate::replay::Now;
use crate::transaction::{Chunk, ChunkHead};
use crate::wire::bounds::{MESSAGE_MAX_BYTES, PAYLOAD_OVERHEAD_MAX_BYTES};

/// The maximum number of incomplete messages per link. More are refused with `chunk/link_sets`.
pub const SETS_PER_LINK_MAX: usize = 64;

/// The maximum number of incomplete messages across all links. More are refused with `chunk/node_sets`.
pub const SETS_MAX: usize = 512;

/// The maximum bytes per link of messages that are incomplete or not yet released. More are refused with
/// `chunk/link_bytes`.
pub const LINK_CHUNKS_MAX_BYTES: u64 = 64 * 1024 * 1024;

/// The maximum bytes across all links of messages that are incomplete or not yet released. More are refused with
/// `chunk/node_bytes`.
pub const CHUNKS_MAX_BYTES: u64 = 256 * 1024 * 1024;

/// The number of finished messages whose IDs are remembered. The oldest is forgotten, and the replay window still
/// rejects it.
pub const TOMBSTONES_MAX: usize = 1_024;

/// A set is dropped after this long without a chunk.
pub const CHUNKS_IDLE_MS: u64 = 30_000;

/// The shorter timeout for a set that a later message of the same origin, class and link has
/// overtaken. Lanes are ordered, so the rest of the set must have been cancelled.
pub const CHUNKS_PASSED_MS: u64 = 500;

/// The accounting overhead of one chunk.
const CHUNK_COST_BYTES: u64 = 64;

/// The maximum size of a reassembled payload.
const WHOLE_MAX_BYTES: u64 = (MESSAGE_MAX_BYTES + PAYLOAD_OVERHEAD_MAX_BYTES) as u64;

const _: () = assert!(
    LINK_CHUNKS_MAX_BYTES
        >= WHOLE_MAX_BYTES + crate::wire::bounds::CHUNKS_MAX as u64 * CHUNK_COST_BYTES,
    "the largest message fits its link's share"
);
const _: () = assert!(LINK_CHUNKS_MAX_BYTES * 2 <= CHUNKS_MAX_BYTES);
const _: () = assert!(SETS_PER_LINK_MAX < SETS_MAX);

/// Identifies the message that a chunk belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChunksOf {
    /// Its origin.
    pub origin: Did,
    /// Its class.
    pub class: Class,
    /// The sequence that was reserved for it.
    pub sequence: u64,
    /// Its transaction ID.
    pub tx_id: TxId,
}

/// The result of adding a chunk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Gathered {
    /// More chunks are needed.
    Waits,
    /// The chunk is a duplicate.
    Again,
    /// The complete payload. It counts against the limits until [`Chunks::release`].
    Whole(Vec<u8>),
}

/// Why a chunk was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Coded)]
pub enum ChunkRefusal {
    /// A chunk belongs to a message that has expired.
    #[code("chunk/expired", RefusedByBound)]
    #[remedy = "check the clocks of both nodes with `date -u`; the outbox retries automatically"]
    #[error("chunk belongs to a message that expired at {expiry_ms}")]
    Expired {
        /// Its expiry time.
        expiry_ms: u64,
    },
    /// A duplicate chunk arrived after its message was complete, which is normal after a reconnect.
    ///
    /// The message may also have been rejected.
    #[code("chunk/finished", RefusedByBound)]
    #[remedy(NOTHING)]
    #[error("chunk belongs to a message that is already complete")]
    Finished,
    /// A chunk's total, expiry or content conflicts with earlier chunks of the same message.
    #[code("chunk/disagrees", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("chunk conflicts with earlier chunks of its message")]
    Disagrees,
    /// The chunks of one message exceed 60 MB.
    #[code("chunk/too_large", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("chunked message too large (limit {MESSAGE_MAX_BYTES} bytes)")]
    TooLarge,
    /// This link has too many incomplete messages.
    #[code("chunk/link_sets", RefusedByBound)]
    #[remedy(STALLED)]
    #[error("too many incomplete messages on this link (limit {SETS_PER_LINK_MAX})")]
    LinkSets,
    /// The node has too many incomplete messages.
    #[code("chunk/node_sets", RefusedByBound)]
    #[remedy(STALLED)]
    #[error("too many incomplete messages on this node (limit {SETS_MAX})")]
    NodeSets,
    /// Incomplete messages from this link have reached their byte limit.
    #[code("chunk/link_bytes", RefusedByBound)]
    #[remedy(STALLED)]
    #[error("reassembly buffer of this link is full (limit {LINK_CHUNKS_MAX_BYTES} bytes)")]
    LinkBytes,
    /// Incomplete messages from all links have reached their byte limit.
    #[code("chunk/node_bytes", RefusedByBound)]
    #[remedy = "wait, because stalled messages are dropped after 30 seconds, or raise `limits.chunks_max_bytes`"]
    #[error("reassembly buffer of this node is full (limits.chunks_max_bytes)")]
    NodeBytes,
    /// The reassembled chunks are not a valid message from their sender.
    #[code("chunk/not_whole", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("reassembled chunks are not a valid payload from their sender")]
    NotWhole,
}

/// The reassembly buffer. `L` identifies the link that is charged for a message.
#[derive(Debug)]
pub struct Chunks<L> {
    sets: OrderedMap<ChunksOf, Set<L>>,
    /// The link and cost of each complete message that has not been released.
    wholes: OrderedMap<ChunksOf, (L, u64)>,
    held: OrderedMap<L, LinkUsage>,
    held_bytes: u64,
    high_water_bytes: u64,
    max_bytes: u64,
    tombstones: VecDeque<ChunksOf>,
    given_up: u64,
}

#[derive(Debug)]
struct Set<L> {
    link: L,
    total: u32,
    expiry_ms: u64,
    parts: OrderedMap<u32, Vec<u8>>,
    bytes: u64,
    last_steady_ms: u64,
    /// Since when it is idle: its last chunk, or the last time that its link moved a backlog.
    idle_since_ms: u64,
}

impl<L> Set<L> {
    fn cost_bytes(&self) -> u64 {
        self.bytes
            .saturating_add(self.parts.len() as u64 * CHUNK_COST_BYTES)
    }
}

/// One link's usage.
#[derive(Debug, Default)]
struct LinkUsage {
    sets: usize,
    bytes: u64,
}

impl<L> Default for Chunks<L> {
    fn default() -> Self {
        Self {
            sets: OrderedMap::new(),
            wholes: OrderedMap::new(),
            held: OrderedMap::new(),
            held_bytes: 0,
            high_water_bytes: 0,
            max_bytes: CHUNKS_MAX_BYTES,
            tombstones: VecDeque::new(),
            given_up: 0,
        }
    }
}

impl<L: Copy + Ord> Chunks<L> {
    /// Replaces the limit [`CHUNKS_MAX_BYTES`]. It is never below twice the limit of one link.
    pub fn set_max_bytes(&mut self, max_bytes: u64) {
        self.max_bytes = max_bytes.max(2 * LINK_CHUNKS_MAX_BYTES);
    }

    /// The byte limit, and the peak usage.
    pub fn max_and_high_water_bytes(&self) -> (u64, u64) {
        (self.max_bytes, self.high_water_bytes)
    }

    /// Adds a chunk of message `of` that arrived on `link`.
    ///
    /// # Errors
    /// [`ChunkRefusal`]; nothing of the chunk is kept.
    pub fn take(
        &mut self,
        link: L,
        of: ChunksOf,
        chunk: &Chunk<'_>,
        now: Now,
    ) -> Result<Gathered, ChunkRefusal> {
        let ChunkHead {
            index,
            total,
            expiry_ms,
            ..
        } = chunk.head;
        self.give_up(now);
        if now.wall_ms > expiry_ms {
            return Err(ChunkRefusal::Expired { expiry_ms });
        }
        if self.tombstones.contains(&of) || self.wholes.contains_key(&of) {
            return Err(ChunkRefusal::Finished);
        }
        if let Some(set) = self.sets.get(&of) {
            if set.total != total || set.expiry_ms != expiry_ms {
                return Err(ChunkRefusal::Disagrees);
            }
            match set.parts.get(&index) {
                Some(before) if before == chunk.bytes => return Ok(Gathered::Again),
                Some(_) => return Err(ChunkRefusal::Disagrees),
                None => {}
            }
        }
        self.has_room(link, &of, chunk.bytes.len() as u64)?;
        Ok(self.add(link, of, chunk, now))
    }

    /// Checks that a chunk of `bytes` fits every limit. A message that is too large is dropped.
    fn has_room(&mut self, link: L, of: &ChunksOf, bytes: u64) -> Result<(), ChunkRefusal> {
        let set = self.sets.get(of);
        let of_set = set.map_or(0, |set| set.bytes);
        if of_set.saturating_add(bytes) > WHOLE_MAX_BYTES {
            self.forget(*of);
            self.bury(*of);
            return Err(ChunkRefusal::TooLarge);
        }
        let charged = set.map_or(link, |set| set.link);
        let held = self.held.get(&charged);
        if set.is_none() {
            if held.is_some_and(|held| held.sets >= SETS_PER_LINK_MAX) {
                return Err(ChunkRefusal::LinkSets);
            }
            if self.sets.len() >= SETS_MAX {
                return Err(ChunkRefusal::NodeSets);
            }
        }
        let cost = bytes.saturating_add(CHUNK_COST_BYTES);
        let of_link = held.map_or(0, |held| held.bytes);
        if of_link.saturating_add(cost) > LINK_CHUNKS_MAX_BYTES {
            return Err(ChunkRefusal::LinkBytes);
        }
        if self.held_bytes.saturating_add(cost) > self.max_bytes {
            return Err(ChunkRefusal::NodeBytes);
        }
        Ok(())
    }

    fn add(&mut self, link: L, of: ChunksOf, chunk: &Chunk<'_>, now: Now) -> Gathered {
        let bytes = chunk.bytes.len() as u64;
        let cost = bytes.saturating_add(CHUNK_COST_BYTES);
        let fresh = !self.sets.contains_key(&of);
        let set = self.sets.entry(of).or_insert_with(|| Set {
            link,
            total: chunk.head.total,
            expiry_ms: chunk.head.expiry_ms,
            parts: OrderedMap::new(),
            bytes: 0,
            last_steady_ms: now.steady_ms,
            idle_since_ms: now.steady_ms,
        });
        set.parts.insert(chunk.head.index, chunk.bytes.to_vec());
        set.bytes = set.bytes.saturating_add(bytes);
        (set.last_steady_ms, set.idle_since_ms) = (now.steady_ms, now.steady_ms);
        let whole = set.parts.len() as u64 == u64::from(set.total);
        let held = self.held.entry(set.link).or_default();
        held.sets += usize::from(fresh);
        held.bytes = held.bytes.saturating_add(cost);
        self.held_bytes = self.held_bytes.saturating_add(cost);
        self.high_water_bytes = self.high_water_bytes.max(self.held_bytes);
        if !whole {
            return Gathered::Waits;
        }
        let Some(set) = self.sets.remove(&of) else {
            return Gathered::Waits;
        };
        if let Some(held) = self.held.get_mut(&set.link) {
            held.sets = held.sets.saturating_sub(1);
        }
        self.wholes.insert(of, (set.link, set.cost_bytes()));
        self.bury(of);
        // Free each part as it is copied.
        let mut payload = Vec::with_capacity(usize::try_from(set.bytes).unwrap_or_default());
        for (_, part) in set.parts {
            payload.extend_from_slice(&part);
        }
        Gathered::Whole(payload)
    }

    /// Releases a complete message once it has been admitted or refused.
    pub fn release(&mut self, of: &ChunksOf) {
        if let Some((link, cost)) = self.wholes.remove(of) {
            self.uncharge(link, cost, 0);
        }
    }

    /// Like [`release`](Self::release), but lets the message be sent again.
    pub fn reopen(&mut self, of: &ChunksOf) {
        self.release(of);
        self.tombstones.retain(|finished| finished != of);
    }

    /// Releases the complete messages of a link, and lets them be sent again.
    pub fn drop_link(&mut self, link: L) {
        let of_link = self.wholes.iter().filter(|(_, (of, _))| *of == link);
        let of_link: Vec<_> = of_link.map(|(&of, _)| of).collect();
        for of in of_link {
            self.reopen(&of);
        }
    }

    /// `link` is moving a backlog, which the next chunks may be waiting behind. Its sets are not idle
    /// meanwhile, and end with their messages' expiry.
    pub fn handle_backlog(&mut self, link: L, now: Now) {
        for set in self.sets.values_mut().filter(|set| set.link == link) {
            set.idle_since_ms = now.steady_ms;
        }
    }

    /// Drops the sets that have expired, been idle for [`CHUNKS_IDLE_MS`], or been overtaken for
    /// [`CHUNKS_PASSED_MS`].
    pub fn give_up(&mut self, now: Now) {
        let mut over = Vec::new();
        let mut later: Option<(&ChunksOf, &Set<L>)> = None;
        // Within one origin and class, sets are ordered by sequence.
        for (of, set) in self.sets.iter().rev() {
            let passed = later.is_some_and(|(later, its)| {
                (later.origin, later.class, its.link) == (of.origin, of.class, set.link)
                    && its.last_steady_ms > set.last_steady_ms
            });
            let (since_ms, bound_ms) = if passed {
                (set.last_steady_ms, CHUNKS_PASSED_MS)
            } else {
                (set.idle_since_ms, CHUNKS_IDLE_MS)
            };
            let idle_ms = now.steady_ms.saturating_sub(since_ms);
            if now.wall_ms > set.expiry_ms || idle_ms >= bound_ms {
                over.push(*of);
            }
            later = Some((of, set));
        }
        for of in over {
            self.given_up = self.given_up.saturating_add(1);
            self.forget(of);
        }
    }

    /// The earliest idle deadline for [`give_up`](Self::give_up), on the monotonic clock. Expiry is
    /// checked against the wall clock when a chunk arrives.
    pub fn due_ms(&self) -> Option<u64> {
        let sets = self.sets.values();
        sets.map(|set| set.idle_since_ms.saturating_add(CHUNKS_IDLE_MS))
            .min()
    }

    /// The number of incomplete messages.
    pub fn sets(&self) -> usize {
        self.sets.len()
    }

    /// The bytes of messages that are incomplete or not yet released.
    pub fn held_bytes(&self) -> u64 {
        self.held_bytes
    }

    /// The total number of incomplete messages that were dropped.
    pub fn given_up(&self) -> u64 {
        self.given_up
    }

    fn forget(&mut self, of: ChunksOf) {
        if let Some(set) = self.sets.remove(&of) {
            self.uncharge(set.link, set.cost_bytes(), 1);
        }
    }

    fn uncharge(&mut self, link: L, cost: u64, sets: usize) {
        self.held_bytes = self.held_bytes.saturating_sub(cost);
        let Some(held) = self.held.get_mut(&link) else {
            return;
        };
        held.bytes = held.bytes.saturating_sub(cost);
        held.sets = held.sets.saturating_sub(sets);
        if held.bytes == 0 && held.sets == 0 {
            self.held.remove(&link);
        }
    }

    fn bury(&mut self, of: ChunksOf) {
        if self.tombstones.len() >= TOMBSTONES_MAX {
            self.tombstones.pop_front();
        }
        self.tombstones.push_back(of);
    }
}
