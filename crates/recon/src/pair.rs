//! Runs both sides of an exchange in one process, for tests, examples and benchmarks, or to merge
//! two local sets.
//!
//! The driver performs the client's and the relay's steps in protocol order, without a transport or
//! a clock.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::budget::Budget;
use crate::initiator::{Initiator, Patience, Request};
use crate::item::{Id, Item, ReservedSeq};
use crate::limits::Limits;
use crate::report::Report;
use crate::responder::{NotAnswered, Outgoing, Responder};
use crate::set::ItemSet;

/// The relay's state: a set in which each id has one seq, and the next seq to assign.
#[derive(Debug, Clone, Default)]
pub struct Relay {
    /// The items it holds.
    pub set: ItemSet,
    /// A sorted index of the initial items: the first eight bytes of each id, and its seq. It takes
    /// 16 bytes per item and is built on the first send, since most exchanges send nothing.
    places: Option<Vec<(u64, u64)>>,
    accepted: BTreeMap<Id, u64>,
    next: u64,
}

impl Relay {
    /// Creates a relay with these items. If several share an id, the first is kept.
    #[must_use]
    pub fn new(items: impl IntoIterator<Item = Item>) -> Self {
        let mut seen = BTreeSet::new();
        Self::over(
            items
                .into_iter()
                .filter(|item| seen.insert(item.id))
                .collect(),
        )
    }

    /// Creates a relay from a set in which no id has two seqs.
    #[must_use]
    pub fn over(set: ItemSet) -> Self {
        Self {
            next: set.last().map_or(1, |last| last.seq + 1),
            set,
            ..Self::default()
        }
    }

    /// Accepts a sent item and returns its seq: the existing one for a known id, otherwise the
    /// next.
    pub fn accept(&mut self, id: Id) -> Result<u64, ReservedSeq> {
        if let Some(seq) = self.seq_of(id) {
            return Ok(seq);
        }
        let seq = self.next;
        self.set.insert(Item { seq, id })?;
        self.accepted.insert(id, seq);
        self.next += 1;
        Ok(seq)
    }

    fn seq_of(&mut self, id: Id) -> Option<u64> {
        if let Some(seq) = self.accepted.get(&id) {
            return Some(*seq);
        }
        let set = &self.set;
        let places = self.places.get_or_insert_with(|| {
            let mut places = Vec::with_capacity(set.len());
            places.extend(set.iter().map(|item| (prefix(&item.id), item.seq)));
            places.sort_unstable();
            places
        });
        let first = places.partition_point(|place| place.0 < prefix(&id));
        let alike = places.iter().skip(first);
        alike
            .take_while(|place| place.0 == prefix(&id))
            .map(|place| place.1)
            .find(|seq| set.contains(&Item { seq: *seq, id }))
    }
}

fn prefix(id: &Id) -> u64 {
    u64::from_be_bytes(*id.0.first_chunk().unwrap_or(&[0; 8]))
}

/// An event that is reported to the observer of an exchange.
#[derive(Debug, Clone, Copy)]
pub enum Event<'a> {
    /// A side starts working. All work until the next `Turn` is attributed to it.
    Turn(Side),
    /// A side sends a payload.
    Said(Side, &'a [u8]),
    /// The relay pushes an item.
    Pushed(Item),
    /// The client sends an item.
    Sent(Item),
}

/// One of the two sides.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    /// The initiator.
    Client,
    /// The responder.
    Relay,
    /// Neither side: data is in transit.
    Between,
}

/// Runs one exchange to its end. Time does not advance, so the idle timeout never applies.
pub fn reconcile(
    client: &mut ItemSet,
    relay: &mut Relay,
    limits: Limits,
    relay_limits: Limits,
    patience: Patience,
    observe: &mut dyn FnMut(Event<'_>),
) -> Result<Report, NotAnswered<core::convert::Infallible>> {
    observe(Event::Turn(Side::Client));
    let mut initiator = Initiator::open(client, limits, patience, 0);
    let mut responder = Responder::new(relay_limits, Budget::per_minute(u64::MAX, u64::MAX));
    loop {
        observe(Event::Turn(Side::Between));
        match initiator.poll_transmit() {
            None => return Ok(initiator.report()),
            Some(Request::Send(item)) => {
                observe(Event::Sent(item));
                let acknowledged = relay.accept(item.id);
                observe(Event::Turn(Side::Client));
                match acknowledged {
                    Ok(seq) if initiator.handle_ack(client, item.id, seq, 0).is_ok() => {}
                    _ => {
                        let code = "reject/malformed_header".into();
                        initiator.handle_send_refused(client, item.id, code, 0);
                    }
                }
            }
            Some(Request::Recon(payload)) => {
                observe(Event::Said(Side::Client, &payload));
                observe(Event::Turn(Side::Relay));
                responder.handle_message(&mut relay.set, &payload, &mut |_| 0, 0)?;
                for outgoing in
                    core::iter::from_fn(|| responder.poll_transmit()).collect::<Vec<_>>()
                {
                    observe(Event::Turn(Side::Between));
                    match outgoing {
                        Outgoing::Push(item) => {
                            observe(Event::Pushed(item));
                            if initiator.handle_push(client, item, 0).is_err() {
                                initiator.handle_push_refused(item.id, "reserved seq".into());
                            }
                        }
                        Outgoing::Reply(reply) => {
                            observe(Event::Said(Side::Relay, &reply));
                            observe(Event::Turn(Side::Client));
                            // An error ends the exchange and is recorded in the report.
                            let _ = initiator.handle_answer(client, &reply, 0);
                        }
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An id's seq never changes, whether the relay started with the item or accepted it later.
    #[test]
    fn law_an_id_is_numbered_once() {
        let id = |first: u8, last: u8| {
            let mut id = [first; 32];
            id[31] = last;
            Id(id)
        };
        // All ids share a prefix, so the index alone cannot identify them.
        let items = (1..=9).map(|seq| Item {
            seq,
            id: id(7, seq as u8),
        });
        let twice = Item {
            seq: 40,
            id: id(7, 3),
        };
        let mut relay = Relay::new(items.chain([twice]));
        assert_eq!(relay.set.len(), 9);
        assert_eq!(relay.accept(id(7, 3)), Ok(3));
        assert_eq!(relay.accept(id(7, 200)), Ok(10));
        assert_eq!(relay.accept(id(1, 1)), Ok(11));
        assert_eq!(relay.accept(id(7, 200)), Ok(10));
        assert_eq!(relay.set.len(), 11);
    }
}
