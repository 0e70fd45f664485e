//! Fetches the end of a peer's log in the peer's order, into a log that this node numbers itself.
//!
//! Two such logs are compared in the shared space, whose batches are chosen by ID. That would store a long run of
//! missing envelopes in a random order, and so evict them in one. It also cannot skip the older envelopes. A **tail** is
//! a reconciliation in the peer's numbered space instead, which starts from an empty set.
//!
//! A log that runs only tails may hold much of the range, under other numbers. It therefore has the peer list the range
//! first, as in a dry run, and then fetches what it lacks.

use overlane_core::Did;
use overlane_core::ordered::OrderedMap;
use overlane_recon::{Item, ItemSet};

use super::bounds::{EXCHANGE_ITEMS_MAX, PLAN_ITEMS_MAX, SHARED_PUSH_IDS};
use super::differences::Progress;
use super::frame::{Named, Space};
use super::id::{EnvelopeId, LogId};
use super::logs::{Closing, Logs};
use super::output::{LogsError, Peer};
use super::refusal::Refusal;
use super::rules::{Access, Rules};
use super::store::LogStore;

#[derive(Debug, Clone, Copy)]
pub(super) struct Tail {
    /// The peer's number at which it starts.
    pub(super) from: u64,
    /// Set if no comparison follows, so that the tail must also send this node's envelopes.
    pub(super) uploads: Option<Uploads>,
}

/// The record of a tail that no comparison follows.
#[derive(Debug, Default)]
pub(super) struct Inventory {
    /// Further envelopes to send if the peer lacks them.
    offered: Vec<EnvelopeId>,
    /// The envelopes that the peer has listed, pushed or acknowledged, with its numbers.
    at_peer: OrderedMap<EnvelopeId, u64>,
}

/// The two passes of a tail that no comparison follows.
#[derive(Debug)]
pub(super) enum Listing {
    /// The peer names its envelopes. This log lacks these of them.
    Running(Vec<Item>),
    /// The second pass opens with this set of those that the log has.
    Done(ItemSet),
}

impl Listing {
    /// Whether the log lacks so much that the rest of the range is not worth listing.
    pub(super) fn is_full(&self) -> bool {
        matches!(self, Self::Running(lacked) if lacked.len() as u64 >= PLAN_ITEMS_MAX)
    }
}

/// The envelopes that `own` has written, from this node's number `from` on.
#[derive(Debug, Clone, Copy)]
pub(super) struct Uploads {
    own: Peer,
    from: u64,
}

impl<S: LogStore, R: Rules> Logs<S, R> {
    /// Makes a reconciliation that has just been started fetch the peer's envelopes from its number `from` on, oldest
    /// first, before it compares the logs. Other holders are refused meanwhile, because they would send in any order.
    pub fn catch_up_first(&mut self, log: LogId, with: Did, from: u64) {
        self.set_tail(
            log,
            with,
            Tail {
                from,
                uploads: None,
            },
        );
    }

    /// Makes a reconciliation that has just been started fetch only the peer's envelopes from its number `from` on.
    /// It sends those that `own` has written from this node's number `unsent_from` on.
    pub fn fetch_only(&mut self, log: LogId, with: Did, from: u64, own: Peer, unsent_from: u64) {
        let uploads = Some(Uploads {
            own,
            from: unsent_from,
        });
        self.set_tail(log, with, Tail { from, uploads });
    }

    /// After [`fetch_only`](Self::fetch_only): also sends these envelopes, as far as they fit one batch, and records
    /// what the peer has. Call [`take_inventory`](Self::take_inventory) when the reconciliation has ended.
    #[doc(hidden)]
    pub fn begin_inventory(&mut self, log: LogId, with: Did, offered: Vec<EnvelopeId>) {
        self.inventories.insert(
            (log, with),
            Inventory {
                offered,
                ..Inventory::default()
            },
        );
    }

    /// The envelopes that the peer has proved to hold, with its numbers.
    #[doc(hidden)]
    pub fn take_inventory(&mut self, log: LogId, with: Did) -> OrderedMap<EnvelopeId, u64> {
        self.inventories
            .remove(&(log, with))
            .unwrap_or_default()
            .at_peer
    }

    pub(super) fn note_at_peer(&mut self, key: (LogId, Did), item: Item) {
        if let Some(inventory) = self.inventories.get_mut(&key)
            && (inventory.at_peer.len() as u64) < EXCHANGE_ITEMS_MAX
        {
            inventory.at_peer.insert(item.id, item.seq);
        }
    }

    /// Whether the log holds an envelope, or remembers that it has evicted it.
    ///
    /// # Errors
    /// The store fails.
    pub fn has_seen(&mut self, log: &LogId, id: &EnvelopeId) -> Closing<bool, S> {
        Ok(self.find(log, id)?.is_some() || self.is_evicted(log, id)?)
    }

    fn set_tail(&mut self, log: LogId, with: Did, tail: Tail) {
        if let Some(exchange) = self.exchanges.get_mut(&(log, with)) {
            exchange.tail = Some(tail);
            exchange.listing = tail
                .uploads
                .filter(|_| exchange.plan.is_none())
                .map(|_| Listing::Running(Vec::new()));
        }
    }

    /// Processes a part of the peer's list of a tail.
    pub(super) fn take_listed(
        &mut self,
        key: (LogId, Did),
        items: &[u8],
        now_ms: u64,
    ) -> Closing<(), S> {
        for Named { seq, id, .. } in Named::read(items) {
            let is_lacked = !self.has_seen(&key.0, &id)?;
            self.note_at_peer(key, Item { seq, id });
            if let Some(exchange) = self.exchanges.get_mut(&key) {
                exchange.note_listed(Item { seq, id }, is_lacked, now_ms);
            }
        }
        Ok(())
    }

    /// Refuses another holder's turn while the log is catching up.
    pub(super) fn check_caught_up(&self, log: &LogId, peer: &Did) -> Result<(), Refusal> {
        let mut tails = self.exchanges.iter().filter(|((of, _), _)| of == log);
        let catches_up =
            tails.any(|(_, exchange)| exchange.tail.is_some_and(|tail| tail.uploads.is_none()));
        match catches_up && self.rules.access(log, peer) == Access::Holder {
            true => Err(Refusal::Busy),
            false => Ok(()),
        }
    }

    /// The set with which a tail opens. This node's envelopes stand at its start until the peer numbers them.
    pub(super) fn tail_set(
        &mut self,
        key: (LogId, Did),
        tail: Tail,
        now_ms: u64,
    ) -> Closing<(ItemSet, Progress), S> {
        // This records what the tail evicts, so that the next comparison does not fetch it again.
        let mut progress =
            self.expect_at_peer(key, Space::Shared, &mut ItemSet::new(), None, now_ms)?;
        let mut set = ItemSet::new();
        let Some(Uploads { own, mut from }) = tail.uploads else {
            return Ok((set, progress));
        };
        loop {
            let entries = self
                .store
                .entries(&key.0, from, SHARED_PUSH_IDS)
                .map_err(LogsError::Store)?;
            let Some(last) = entries.last() else {
                let offered = self
                    .inventories
                    .get(&key)
                    .into_iter()
                    .flat_map(|inventory| &inventory.offered);
                for &id in offered.take(SHARED_PUSH_IDS.saturating_sub(set.len())) {
                    // No peer's number is the reserved one.
                    let _ = set.insert(Item { seq: tail.from, id });
                }

                return Ok((set, progress));
            };
            from = last.seq.saturating_add(1);
            for entry in entries
                .iter()
                .filter(|entry| (entry.author, entry.slot) == (own.account, own.slot))
            {
                if set.len() >= SHARED_PUSH_IDS {
                    progress.covered_below = entry.seq;
                    return Ok((set, progress));
                }
                // No peer's number is the reserved one.
                let _ = set.insert(Item {
                    seq: tail.from,
                    id: entry.id,
                });
            }
        }
    }
}
