//! Connection slots: accounting for new receiver streams.
//!
//! Invariant (slots): an attacker with `k` connections and any number of origins can cause new
//! streams to be refused only on those `k` slots.
//!
//! Origins cost nothing to create, so no limit is per origin. Each stream is charged to the
//! connection that introduced it, and each slot has a reserved floor that no other slot can use. A
//! stream stays charged to its slot after the connection closes, so reconnecting cannot grow the
//! table.
//!
//! Invariant (leaves): leaves have slots of their own, outside the table and the pool. They take
//! nothing from ring links, and ring links take nothing from them.

use std::fmt;

use crate::ids::Did;
use crate::wire::cbor::record;

/// The default length of a node's successor list.
pub const SUCCESSORS: u16 = 3;

/// The number of slots with the default successor count. A further connection gets none.
pub const SLOTS: u16 = slot_count(SUCCESSORS);

/// The number of streams reserved for each slot.
pub const SLOT_FLOOR: usize = 32;

/// The number of streams shared by the slots that exceed their floor.
pub const SLOT_POOL: usize = 3_328;

/// The maximum number of streams introduced by mail from this node's relay inbox.
pub const INBOX_SHARE: usize = 768;

/// The maximum number of streams of [`Introducer::Own`]. A node starts none.
pub const OWN_SHARE: usize = 1_024;

/// The maximum number of streams in a table, including damaged records. Each stream that is charged to a leaf slot adds
/// one to it. A further incoming stream is refused with `replay/stream_share_full`, as it is beyond the share of a slot
/// or of the inbox. A further outgoing one evicts another, or else fails with `replay/sender_streams_full`.
pub const STREAM_CAPACITY: usize = 4 * 4_096;

/// The number of slots for leaves. A further leaf keeps its other slot.
pub const LEAF_SLOTS: usize = 2_048;

/// The number of streams in each leaf slot. A leaf forwards nothing, so it needs one per class. The
/// rest is for the unexpired streams of earlier leaves.
pub const LEAF_SLOT_STREAMS: usize = 8;

/// The maximum number of streams introduced by leaves.
pub const LEAF_SHARE: usize = LEAF_SLOTS * LEAF_SLOT_STREAMS;

/// The number of the first leaf slot. Records store it, so it must not change.
const LEAF_SLOT_FIRST: u16 = 0x8000;

const _: () = assert!(SLOTS == 328);
const _: () = assert!(
    SLOTS as usize * SLOT_FLOOR + SLOT_POOL + INBOX_SHARE + OWN_SHARE <= STREAM_CAPACITY,
    "the shares fit the table"
);

/// The number of slots: one for each connection, in either direction, of a ring node with 160
/// fingers and `successors` successors.
pub const fn slot_count(successors: u16) -> u16 {
    2 * (160 + successors + 1)
}

record! {
    /// The accounting slot of a connection. Slot numbers are local to this node.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
    #[cfg_attr(feature = "inspect", derive(serde::Serialize))]
    pub struct Slot(pub(super) u16);
}

impl Slot {
    /// The slot's number.
    pub const fn number(self) -> u16 {
        self.0
    }

    /// Whether it is one of the [`LEAF_SLOTS`].
    pub fn is_leaf(self) -> bool {
        self.leaf_index().is_some()
    }

    fn leaf_index(self) -> Option<usize> {
        let index = usize::from(self.0.checked_sub(LEAF_SLOT_FIRST)?);
        (index < LEAF_SLOTS).then_some(index)
    }
}

record! {
    /// The source that a new stream is charged to.
    ///
    /// `[0, slot]`, `[1]` or `[2]`.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub enum Introducer else "introducer" {
        /// The connection that delivered its first transaction.
        Slot(Slot) = 0,
        /// Mail from this node's relay inbox.
        Inbox = 1,
        /// The engine's caller, for a transaction that arrived on no connection.
        Own = 2,
    }
}

impl fmt::Display for Introducer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Slot(Slot(number)) => write!(f, "slot {number}"),
            Self::Inbox => f.write_str("the inbox"),
            Self::Own => f.write_str("this node"),
        }
    }
}

/// The limit that a new stream would exceed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Share {
    /// The slot's floor and its fair claim on the pool.
    FairClaim,
    /// The pool itself.
    Pool,
    /// The inbox's share.
    Inbox,
    /// This node's own share.
    Own,
    /// The table's capacity, which includes damaged records.
    Table,
}

/// A new stream was refused because its introducer's share is used up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{introducer} holds {held} streams and its {} is {limit}; idle streams expire over time", share.name())]
pub struct ShareFull {
    /// The introducer.
    pub introducer: Introducer,
    /// The limit that was reached.
    pub share: Share,
    /// The current usage of that limit.
    pub held: usize,
    /// The limit's value.
    pub limit: usize,
}

impl Share {
    /// The limit's stable name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::FairClaim => "fair claim",
            Self::Pool => "shared pool",
            Self::Inbox => "inbox share",
            Self::Own => "own share",
            Self::Table => "table",
        }
    }
}

/// The stream counts of every introducer.
#[derive(Debug, Clone)]
pub(super) struct Slots {
    /// By slot number: streams charged, and the peer connected there.
    slots: Vec<Account>,
    /// The same for leaf slots, up to the highest one that has been used.
    leaves: Vec<Account>,
    leaf_streams: usize,
    inbox: usize,
    own: usize,
    /// Streams charged to slots that this node no longer has. They count only towards the table.
    beyond: usize,
    over_floor: usize,
    pool: usize,
    connected: usize,
    fullest_ever: usize,
    /// Streams that the table may hold.
    pub(super) capacity: usize,
    /// Streams that [`Introducer::Own`] may hold.
    pub(super) own_share: usize,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Account {
    streams: usize,
    peer: Option<Did>,
}

impl Slots {
    pub(super) fn new(count: u16) -> Self {
        Self {
            slots: vec![Account::default(); usize::from(count)],
            leaves: Vec::new(),
            leaf_streams: 0,
            inbox: 0,
            own: 0,
            beyond: 0,
            over_floor: 0,
            pool: 0,
            connected: 0,
            fullest_ever: 0,
            capacity: STREAM_CAPACITY,
            own_share: OWN_SHARE,
        }
    }

    /// A copy with the same connections in the same slots, and no charges.
    pub(super) fn without_charges(&self) -> Self {
        let count = u16::try_from(self.slots.len()).unwrap_or(u16::MAX);
        let mut fresh = Self::new(count);
        let emptied = |it: &Account| Account { streams: 0, ..*it };
        fresh.slots = self.slots.iter().map(emptied).collect();
        fresh.leaves = self.leaves.iter().map(emptied).collect();
        fresh.connected = self.connected;
        fresh.capacity = self.capacity;
        fresh.own_share = self.own_share;
        fresh.fullest_ever = self.fullest_ever;
        fresh
    }

    /// Gives a connection the free slot with the fewest streams.
    pub(super) fn claim(&mut self, peer: Did) -> Option<Slot> {
        let slot = claim_emptiest(&mut self.slots, 0, peer)?;
        self.connected += 1;
        Some(slot)
    }

    /// Gives a leaf's connection the free leaf slot with the fewest streams.
    pub(super) fn claim_leaf(&mut self, peer: Did) -> Option<Slot> {
        if self.leaves.len() < LEAF_SLOTS && !self.leaves.contains(&Account::default()) {
            self.leaves.push(Account::default());
        }
        claim_emptiest(&mut self.leaves, LEAF_SLOT_FIRST, peer)
    }

    /// Frees a connection's slot. Its streams stay charged to it.
    pub(super) fn release(&mut self, slot: Slot) {
        let held = self.account_mut(slot).and_then(|it| it.peer.take());
        self.connected -= usize::from(held.is_some() && !slot.is_leaf());
    }

    /// The peer connected in this slot.
    pub(super) fn peer(&self, slot: Slot) -> Option<Did> {
        match slot.leaf_index() {
            Some(index) => self.leaves.get(index)?.peer,
            None => self.slots.get(usize::from(slot.0))?.peer,
        }
    }

    /// Checks that one more stream may be charged, given `used` entries in the table.
    pub(super) fn check(&self, introducer: Introducer, used: usize) -> Result<(), ShareFull> {
        let refuse = |share, held, limit| {
            Err(ShareFull {
                introducer,
                share,
                held,
                limit,
            })
        };
        match introducer {
            Introducer::Inbox if self.inbox >= INBOX_SHARE => {
                return refuse(Share::Inbox, self.inbox, INBOX_SHARE);
            }
            Introducer::Own if self.own >= self.own_share => {
                return refuse(Share::Own, self.own, self.own_share);
            }
            Introducer::Slot(slot) if slot.is_leaf() => {
                let held = self.charged(introducer);
                if held >= LEAF_SLOT_STREAMS {
                    return refuse(Share::FairClaim, held, LEAF_SLOT_STREAMS);
                }
                return Ok(());
            }
            Introducer::Slot(slot) => {
                let held = self.charged(introducer);
                let claim = SLOT_FLOOR + self.fair_claim(slot);
                if held >= claim {
                    return refuse(Share::FairClaim, held, claim);
                }
                if held >= SLOT_FLOOR && self.pool >= SLOT_POOL {
                    return refuse(Share::Pool, self.pool, SLOT_POOL);
                }
            }
            Introducer::Inbox | Introducer::Own => {}
        }
        let capacity = self.capacity + self.leaf_streams;
        if used >= capacity {
            return refuse(Share::Table, used, capacity);
        }
        Ok(())
    }

    /// The slot's fair share of the pool, assuming that it exceeds its floor.
    fn fair_claim(&self, slot: Slot) -> usize {
        let counted = self.charged(Introducer::Slot(slot)) > SLOT_FLOOR;
        SLOT_POOL.div_ceil(self.over_floor + usize::from(!counted))
    }

    pub(super) fn charge(&mut self, introducer: Introducer) {
        match introducer {
            Introducer::Inbox => self.inbox += 1,
            Introducer::Own => self.own += 1,
            Introducer::Slot(slot) if slot.is_leaf() => {
                self.leaf_streams += 1;
                if let Some(account) = self.account_mut(slot) {
                    account.streams += 1;
                }
            }
            Introducer::Slot(slot) => match self.account_mut(slot) {
                None => self.beyond += 1,
                Some(account) => {
                    account.streams += 1;
                    let streams = account.streams;
                    self.pool += usize::from(streams > SLOT_FLOOR);
                    self.over_floor += usize::from(streams == SLOT_FLOOR + 1);
                    self.fullest_ever = self.fullest_ever.max(streams);
                }
            },
        }
    }

    pub(super) fn discharge(&mut self, introducer: Introducer) {
        match introducer {
            Introducer::Inbox => self.inbox -= 1,
            Introducer::Own => self.own -= 1,
            Introducer::Slot(slot) if slot.is_leaf() => {
                self.leaf_streams -= 1;
                if let Some(account) = self.account_mut(slot) {
                    account.streams -= 1;
                }
            }
            Introducer::Slot(slot) => match self.account_mut(slot) {
                None => self.beyond -= 1,
                Some(account) => {
                    let streams = account.streams;
                    account.streams -= 1;
                    self.pool -= usize::from(streams > SLOT_FLOOR);
                    self.over_floor -= usize::from(streams == SLOT_FLOOR + 1);
                }
            },
        }
    }

    /// How many streams an introducer is charged.
    pub(super) fn charged(&self, introducer: Introducer) -> usize {
        match introducer {
            Introducer::Inbox => self.inbox,
            Introducer::Own => self.own,
            Introducer::Slot(slot) => match slot.leaf_index() {
                Some(index) => self.leaves.get(index).map_or(0, |it| it.streams),
                None => {
                    let account = self.slots.get(usize::from(slot.0));
                    account.map_or(self.beyond, |it| it.streams)
                }
            },
        }
    }

    /// How many streams the leaf slots are charged.
    pub(super) const fn leaf_streams(&self) -> usize {
        self.leaf_streams
    }

    /// How many slots there are for ring links.
    pub(super) fn count(&self) -> usize {
        self.slots.len()
    }

    /// How many slots hold a connection.
    pub(super) fn connected(&self) -> usize {
        self.connected
    }

    /// How many streams the pool is charged.
    pub(super) fn pool(&self) -> usize {
        self.pool
    }

    /// The most streams any slot is charged.
    pub(super) fn fullest(&self) -> usize {
        let charged = self.slots.iter().map(|account| account.streams);
        charged.max().unwrap_or(0)
    }

    /// The most streams any slot has been charged.
    pub(super) const fn fullest_ever(&self) -> usize {
        self.fullest_ever
    }

    fn account_mut(&mut self, slot: Slot) -> Option<&mut Account> {
        let Some(index) = slot.leaf_index() else {
            return self.slots.get_mut(usize::from(slot.0));
        };
        if self.leaves.len() <= index {
            self.leaves.resize(index + 1, Account::default());
        }
        self.leaves.get_mut(index)
    }
}

/// Connects `peer` in the free account with the fewest streams. The accounts are numbered from
/// `first`.
fn claim_emptiest(accounts: &mut [Account], first: u16, peer: Did) -> Option<Slot> {
    let (number, account) = (first..=u16::MAX)
        .zip(accounts)
        .filter(|(_, account)| account.peer.is_none())
        .min_by_key(|(_, account)| account.streams)?;
    account.peer = Some(peer);
    Some(Slot(number))
}
