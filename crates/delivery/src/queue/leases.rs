//! The current leases. Consecutive messages that are leased together share one entry.

use std::num::NonZeroU64;

use foldhash::HashMap;
use overlane_core::ordered::OrderedMap;

use super::suspects::Selection;
use crate::id::ConversationId;
use crate::{ConsumerId, MessageId};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Lease {
    pub(super) number: u64,
    pub(super) serial: Option<NonZeroU64>,
    pub(super) consumer: ConsumerId,
    pub(super) until_ms: Option<u64>,
    pub(super) at_most_once: bool,
    pub(super) unordered: bool,
    /// Whether its request takes suspects singly.
    pub(super) isolates: bool,
    pub(super) selection: Selection,
    /// Whether the message was a suspect when it was leased.
    pub(super) is_suspect: bool,
    pub(super) since_ms: u64,
}

/// The lease of a range's first message, and the length of the range.
#[derive(Clone, Copy)]
struct Range {
    first: Lease,
    count: u64,
}

impl Range {
    fn lease(&self, index: u64) -> Lease {
        Lease {
            number: self.first.number + index,
            ..self.first
        }
    }
}

fn after(id: MessageId, count: u64) -> MessageId {
    MessageId::new(id.conversation, id.offset + count)
}

/// The place of `id` among the messages from `first` on, which must not be greater.
fn index_of(id: MessageId, first: MessageId) -> Option<u64> {
    (id.conversation == first.conversation).then(|| id.offset - first.offset)
}

#[derive(Default)]
pub(super) struct Leases {
    /// The leases of messages at offset 0, as every single transaction is. Their ids are digests, which are slow to
    /// keep in order.
    firsts: HashMap<ConversationId, Lease>,
    /// The others, by the id of their first message.
    ranges: OrderedMap<MessageId, Range>,
    in_ranges: usize,
}

impl Leases {
    /// How many messages are leased.
    pub(super) fn len(&self) -> usize {
        self.firsts.len() + self.in_ranges
    }

    /// The range with this message: its first id, and the message's index in it.
    fn find(&self, id: MessageId) -> Option<(MessageId, Range, u64)> {
        let (&first, &range) = self.ranges.range(..=id).next_back()?;
        let index = index_of(id, first).filter(|index| *index < range.count)?;
        Some((first, range, index))
    }

    pub(super) fn get(&self, id: MessageId) -> Option<Lease> {
        if id.offset == 0 {
            return self.firsts.get(&id.conversation).copied();
        }
        self.find(id).map(|(_, range, index)| range.lease(index))
    }

    /// The message must have no lease.
    pub(super) fn insert(&mut self, id: MessageId, lease: Lease) {
        if id.offset == 0 {
            self.firsts.insert(id.conversation, lease);
            return;
        }
        self.in_ranges += 1;
        if let Some((&first, range)) = self.ranges.range_mut(..id).next_back()
            && index_of(id, first) == Some(range.count)
            && range.lease(range.count) == lease
        {
            range.count += 1;
        } else {
            let (first, count) = (lease, 1);
            self.ranges.insert(id, Range { first, count });
        }
    }

    pub(super) fn remove(&mut self, id: MessageId) -> Option<Lease> {
        if id.offset == 0 {
            return self.firsts.remove(&id.conversation);
        }
        let (first_id, mut range, index) = self.find(id)?;
        self.in_ranges -= 1;
        let (first, count) = (range.lease(index + 1), range.count - index - 1);
        range.count = index;
        match index {
            0 => self.ranges.remove(&first_id),
            _ => self.ranges.insert(first_id, range),
        };
        if count > 0 {
            self.ranges.insert(after(id, 1), Range { first, count });
        }
        Some(range.lease(index))
    }

    /// The leases that `selects` accepts, in the order of their ids. It sees only the first of each range.
    pub(super) fn matching(
        &self,
        selects: impl Fn(&Lease) -> bool,
    ) -> impl Iterator<Item = (MessageId, Lease)> {
        let ranges = self.ranges.iter();
        let ranges = ranges.filter(|(_, range)| selects(&range.first));
        let later = ranges.flat_map(|(&id, &range)| {
            (0..range.count).map(move |index| (after(id, index), range.lease(index)))
        });
        let firsts = self.firsts.iter().filter(|(_, lease)| selects(lease));
        let firsts = firsts.map(|(&conversation, &lease)| (MessageId::new(conversation, 0), lease));
        let mut leases = Vec::from_iter(firsts.chain(later));
        leases.sort_unstable_by_key(|&(id, _)| id);
        leases.into_iter()
    }

    /// When the first timed lease ends.
    pub(super) fn expiry_ms(&self) -> Option<u64> {
        let ranges = self.ranges.values().map(|range| &range.first);
        let leases = ranges.chain(self.firsts.values());
        leases.filter_map(|lease| lease.until_ms).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lease(number: u64, consumer: u64) -> Lease {
        Lease {
            number,
            serial: None,
            consumer: ConsumerId(consumer),
            until_ms: None,
            at_most_once: false,
            unordered: false,
            isolates: false,
            selection: Selection::default(),
            is_suspect: false,
            since_ms: 0,
        }
    }

    #[test]
    fn prop_ranges_of_leases_behave_as_single_ones() {
        let (mut leases, mut model) = (Leases::default(), OrderedMap::new());
        let mut random = overlane_core::Seeded::new(1);
        for _ in 0..2_000 {
            let (start, consumer) = (random.below(64), random.below(3));
            for number in start..start + random.below(9) {
                let id = MessageId::new([(number / 32) as u8; 12], number % 32);
                assert_eq!(leases.remove(id), model.remove(&id));
                if consumer > 0 {
                    leases.insert(id, lease(number, consumer));
                    model.insert(id, lease(number, consumer));
                }
                assert_eq!(leases.get(id), model.get(&id).copied());
            }
            assert!(leases.matching(|_| true).eq(model.clone()));
            assert_eq!(leases.len(), model.len());
        }
        assert!(leases.ranges.len() < model.len());
    }
}
