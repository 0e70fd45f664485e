//! Per-link state: the c-list (the map between wire ids and local references), the actions that
//! await an acknowledgement, and the frames kept for retransmission.

use super::names::{Allocator, Id, Local, LocalObject, LocalPromise, Packed};
use super::rows::{Logged, Rows};
use crate::refs::limits::Limits;
use crate::refs::wire::{Epoch, Hardness, Kind, Reason, Seq};
use overlane_core::wire::cbor::{numbered, record};
use std::sync::Arc;

record! {
    /// Counters of one link.
    #[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
    pub(super) struct Head {
        /// Our newest numbered frame.
        pub(super) sent: Seq,
        /// The peer's newest numbered frame that we processed.
        pub(super) recv: Seq,
        /// The peer's frames processed since our newest numbered frame.
        pub(super) unacked_in: u64,
        /// Our newest frame that the peer acknowledged in a numbered frame.
        pub(super) acked_by_frames: Seq,
        /// Our newest frame that the peer acknowledged in any kind of frame.
        pub(super) peer_acked: Seq,
        /// The next ids that we allocate.
        pub(super) next_object: u64,
        pub(super) next_promise: u64,
        /// The highest id the peer has introduced.
        pub(super) high_object: u64,
        pub(super) high_promise: u64,
        /// Objects of ours that the peer holds.
        pub(super) exports: u32,
        /// Objects of the peer's that we hold.
        pub(super) imports: u32,
        /// Promises that we introduced and that still have an id, including tombstones.
        pub(super) our_promises: u32,
        /// Promises that the peer introduced, except those that we are retiring.
        pub(super) peer_promises: u32,
        /// The peer's minor violations, such as messages to an object that it knew was revoked.
        pub(super) soft_violations: u32,
        /// The start of the current rate window for introductions, and their count in it.
        pub(super) introductions_since_ms: u64,
        pub(super) introductions: u32,
        /// The start of the current rate window for the peer's frames, and their count in it.
        pub(super) frames_since_ms: u64,
        pub(super) frames: u32,
        /// When to send a standalone acknowledgement, if the peer is waiting for one.
        pub(super) ack_due_ms: Option<u64>,
        /// When to probe the peer about unacknowledged frames.
        pub(super) probe_due_ms: Option<u64>,
        /// When the peer became reachable, if it is.
        pub(super) connected_since_ms: Option<u64>,
        /// When we last requested missing frames, if none has arrived since.
        pub(super) asked_ms: Option<u64>,
        /// When we last retransmitted on this connection.
        pub(super) resent_ms: Option<u64>,
    }
}

impl Head {
    /// Counts one event in the current rate window, and returns whether the limit is exceeded.
    pub(super) fn is_over(since_ms: &mut u64, count: &mut u32, now_ms: u64, limit: u32) -> bool {
        // A window stored by a process whose clock was ahead also counts as over.
        if now_ms.abs_diff(*since_ms) >= RATE_WINDOW_MS {
            *since_ms = now_ms;
            *count = 0;
        }
        *count = count.saturating_add(1);
        *count > limit
    }
}

/// The rate window for a peer's frames and introductions.
const RATE_WINDOW_MS: u64 = 1_000;

numbered! {
    /// The direction of a c-list entry. Promises have none.
    #[derive(Hash)]
    pub(super) enum Direction: u8 else "way" {
        Export = 0,
        Import = 1,
        Promise = 2,
    }
}

record! {
    /// A c-list entry: a reference for which both ends have a wire id.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
    pub(super) struct Entry {
        /// Read it with [`Entry::local`].
        pub(super) local: Packed,
        pub(super) direction: Direction,
        /// Our newest frame that mentions it. A DROP is ignored unless the peer has processed that
        /// frame.
        pub(super) last_mentioned: Seq,
        /// Our newest frame that sends a message to this promise.
        pub(super) last_targeted: Seq,
        /// The frame that made the peer the decider of this promise, if it already knew the promise.
        pub(super) passed: Seq,
        /// For a promise: its RESOLVE is in flight.
        pub(super) retiring: bool,
        /// For an export: the level at which it is revoked.
        pub(super) revoked: Option<Hardness>,
        /// For an export: messages that cross the REVOKE in flight must still get its error.
        pub(super) needs_error: bool,
    }
}

impl Entry {
    pub(super) fn new(local: Local, direction: Direction, last_mentioned: Seq) -> Self {
        Self {
            local: local.into(),
            direction,
            last_mentioned,
            last_targeted: Seq(0),
            passed: Seq(0),
            retiring: false,
            revoked: None,
            needs_error: false,
        }
    }

    pub(super) fn local(&self) -> Local {
        self.local.into()
    }
}

record! {
    /// An id that we dropped, kept until the peer acknowledges the DROP. A mention that crosses the
    /// DROP restores the reference, including any revocation that also crossed it.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
    pub(super) struct Tombstone {
        /// The frame with the DROP.
        pub(super) dropped: Seq,
        pub(super) last_mentioned: Seq,
        pub(super) revoked: Option<(Hardness, Reason)>,
    }
}

record! {
    /// An action to take when the peer acknowledges a frame.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
    pub(super) enum Pending else "pending row" {
        RetirePromise(Id) = 0,
        Revoked(Id, Hardness) = 1,
        DropSent(Id) = 2,
    }
}

/// An operation to send once the window has room.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Due {
    Revoke(LocalObject),
    Resolve(LocalPromise),
    Drop(Id),
}

record! {
    /// A numbered frame that the peer has not acknowledged.
    #[derive(Debug, Clone, PartialEq, Eq, Hash)]
    pub(super) struct Sent {
        pub(super) bytes: Arc<[u8]>,
        pub(super) at_ms: u64,
    }
}

/// The tables of one link in one epoch.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct LinkTable {
    pub(super) epoch: Epoch,
    pub(super) limits: Limits,
    pub(super) head: Logged<Head>,
    pub(super) entries: Rows<Id, Entry>,
    pub(super) by_local: Rows<Packed, Id>,
    pub(super) pending: Rows<(Seq, u32), Pending>,
    pub(super) tombstones: Rows<Id, Tombstone>,
    pub(super) outbox: Rows<Seq, Sent>,
    pub(super) due: Rows<Due, ()>,
    /// Promises that are held until this link acknowledges.
    pub(super) holds: Rows<(Seq, LocalPromise), ()>,
}

/// A position in each of a link's undo logs.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct LinkSavepoint([usize; 8]);

impl LinkTable {
    pub(super) fn new(epoch: Epoch, limits: Limits) -> Self {
        Self {
            epoch,
            limits,
            head: Logged::new(Head {
                next_object: 1,
                next_promise: 1,
                ..Head::default()
            }),
            entries: Rows::default(),
            by_local: Rows::default(),
            pending: Rows::default(),
            tombstones: Rows::default(),
            outbox: Rows::default(),
            due: Rows::default(),
            holds: Rows::default(),
        }
    }

    /// The number the next frame gets.
    pub(super) fn next_seq(&self) -> Seq {
        Seq(self.head.get().sent.0 + 1)
    }

    /// Adds an entry and counts it.
    pub(super) fn enter(&mut self, id: Id, entry: Entry) {
        if !entry.retiring {
            self.by_local.insert(entry.local, id);
        }
        self.count(id, entry, 1);
        self.entries.insert(id, entry);
    }

    /// Removes an entry, and its count with it.
    pub(super) fn leave(&mut self, id: Id) -> Option<Entry> {
        let entry = self.entries.remove(&id)?;
        if self.by_local.get(&entry.local) == Some(&id) {
            self.by_local.remove(&entry.local);
        }
        self.count(id, entry, -1);
        Some(entry)
    }

    /// Starts retiring a promise whose RESOLVE is in frame `seq`. We never send its id again.
    pub(super) fn retire(&mut self, id: Id, seq: Seq) {
        let Some(&entry) = self.entries.get(&id) else {
            return;
        };
        if self.by_local.get(&entry.local) == Some(&id) {
            self.by_local.remove(&entry.local);
        }
        self.count(id, entry, -1);
        let entry = Entry {
            retiring: true,
            last_mentioned: seq,
            ..entry
        };
        self.count(id, entry, 1);
        self.entries.insert(id, entry);
        self.wait(seq, Pending::RetirePromise(id));
    }

    pub(super) fn bury(&mut self, id: Id, tombstone: Tombstone) {
        if id.kind() == Kind::Promise && id.by() == Allocator::Us {
            self.head.change().our_promises += 1;
        }
        self.tombstones.insert(id, tombstone);
    }

    pub(super) fn unbury(&mut self, id: Id) -> Option<Tombstone> {
        let tombstone = self.tombstones.remove(&id)?;
        if id.kind() == Kind::Promise && id.by() == Allocator::Us {
            let head = self.head.change();
            head.our_promises = head.our_promises.saturating_sub(1);
        }
        Some(tombstone)
    }

    /// Appends a row that waits for the acknowledgement of frame `seq`.
    pub(super) fn wait(&mut self, seq: Seq, row: Pending) {
        let index = self
            .pending
            .starting_at(&(seq, 0))
            .next_back()
            .map_or(0, |(&(_, index), _)| index + 1);
        self.pending.insert((seq, index), row);
    }

    fn count(&mut self, id: Id, entry: Entry, by: i32) {
        let head = self.head.change();
        let counter = match (entry.direction, id.by()) {
            (Direction::Export, _) => &mut head.exports,
            (Direction::Import, _) => &mut head.imports,
            (Direction::Promise, Allocator::Us) => &mut head.our_promises,
            (Direction::Promise, Allocator::Peer) if entry.retiring => return,
            (Direction::Promise, Allocator::Peer) => &mut head.peer_promises,
        };
        *counter = counter.saturating_add_signed(by);
    }

    pub(super) fn savepoint(&self) -> LinkSavepoint {
        LinkSavepoint([
            self.head.savepoint(),
            self.entries.savepoint(),
            self.by_local.savepoint(),
            self.pending.savepoint(),
            self.tombstones.savepoint(),
            self.outbox.savepoint(),
            self.due.savepoint(),
            self.holds.savepoint(),
        ])
    }

    pub(super) fn rollback_to(&mut self, LinkSavepoint(at): LinkSavepoint) {
        let [
            head,
            entries,
            by_local,
            pending,
            tombstones,
            outbox,
            due,
            holds,
        ] = at;
        self.head.rollback_to(head);
        self.entries.rollback_to(entries);
        self.by_local.rollback_to(by_local);
        self.pending.rollback_to(pending);
        self.tombstones.rollback_to(tombstones);
        self.outbox.rollback_to(outbox);
        self.due.rollback_to(due);
        self.holds.rollback_to(holds);
    }

    pub(super) fn commit(&mut self) {
        self.head.commit();
        self.entries.commit();
        self.by_local.commit();
        self.pending.commit();
        self.tombstones.commit();
        self.outbox.commit();
        self.due.commit();
        self.holds.commit();
    }
}
