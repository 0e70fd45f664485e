//! The application's bounded queues, one per class.
//!
//! Invariant (**room**): a message is staged for admission only while it holds a slot in its
//! class's queue, so an admitted message is never dropped. When a queue is full, the class's next
//! frames wait, verified but not admitted. Their credit is not returned, so the sender stops.
//!
//! Peers take turns for freed slots, each within its **share**, so that a lane whose messages are
//! not consumed leaves room for the others.

use std::collections::VecDeque;

use overlane_core::ordered::OrderedSet;
use overlane_core::{Class, Did};

use crate::fair_share::Shares;

/// The maximum number of messages per class that are staged, or admitted and not yet consumed. Each
/// lane gets a fair share.
pub const DISPATCH_QUEUE_MAX: usize = 256;

/// The byte limit of those messages. An empty queue accepts a message of any size.
pub const DISPATCH_QUEUE_MAX_BYTES: u64 = 64 * 1024 * 1024;

/// Identifies a message's dispatch slot until the slot is freed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PlaceId(pub u64);

impl PlaceId {
    /// Stands for a message of the receive queue, which holds no dispatch slot.
    pub const QUEUED: Self = Self(u64::MAX);
}

/// The dispatch slots of all classes, and the lanes that wait for one.
#[derive(Debug, Default)]
pub(crate) struct Dispatch {
    classes: [ClassSlots; Class::ALL.len()],
}

#[derive(Debug)]
struct ClassSlots {
    shares: Shares,
    waiting: VecDeque<(Did, u64)>,
    /// The peers in `waiting`.
    waiters: OrderedSet<Did>,
}

impl Default for ClassSlots {
    fn default() -> Self {
        Self {
            shares: Shares::new(DISPATCH_QUEUE_MAX, DISPATCH_QUEUE_MAX_BYTES),
            waiting: VecDeque::new(),
            waiters: OrderedSet::new(),
        }
    }
}

impl Dispatch {
    /// Sets the byte limit of each class.
    pub(crate) fn set_max_bytes(&mut self, max_bytes: u64) {
        for slots in &mut self.classes {
            slots.shares.set_max_bytes(max_bytes);
        }
    }

    /// The byte limit, the bytes held and their peak, each as the maximum over all classes.
    pub(crate) fn bytes(&self) -> [u64; 3] {
        let classes = self.classes.iter().map(|slots| slots.shares.bytes());
        classes.fold([0; 3], |[max, held, most], [a, b, c]| {
            [max.max(a), held.max(b), most.max(c)]
        })
    }

    /// Takes a slot for a lane's next message, or else queues the lane for its turn.
    pub(crate) fn take_slot(&mut self, class: Class, peer: Did, bytes: u64) -> bool {
        let slots = self.of(class);
        let waits = slots.waiters.contains(&peer);
        if !waits && slots.shares.take(peer, bytes) {
            return true;
        }
        if slots.waiters.insert(peer) {
            slots.waiting.push_back((peer, bytes));
        }
        false
    }

    /// Takes a slot without bytes and never waits for one. A peer's first is never refused, so that
    /// a whole fleet can acknowledge a message at once.
    pub(crate) fn try_slot(&mut self, class: Class, peer: Did) -> bool {
        let shares = &mut self.of(class).shares;
        shares.take_first(peer) || shares.take(peer, 0)
    }

    /// Takes a slot for the first waiting lane that is within its share, and returns that lane.
    pub(crate) fn next_turn(&mut self, class: Class) -> Option<(Did, u64)> {
        let slots = self.of(class);
        let shares = Some(&mut slots.shares).filter(|it| !it.is_full())?;
        let turn = slots
            .waiting
            .iter()
            .position(|&(peer, bytes)| shares.take(peer, bytes))?;
        let (peer, bytes) = slots.waiting.remove(turn)?;
        slots.waiters.remove(&peer);
        Some((peer, bytes))
    }

    /// Frees a message's slot and its bytes.
    pub(crate) fn free_slot(&mut self, class: Class, peer: Did, bytes: u64) {
        self.of(class).shares.give_back(peer, bytes);
    }

    /// Frees a message's bytes, but not its slot.
    pub(crate) fn free_bytes(&mut self, class: Class, peer: Did, bytes: u64) {
        self.of(class).shares.give_back_bytes(peer, bytes);
    }

    /// Whether the lane waits for its turn.
    pub(crate) fn is_waiting(&self, class: Class, peer: Did) -> bool {
        self.get(class).waiters.contains(&peer)
    }

    /// Whether the lane holds a slot.
    pub(crate) fn holds(&self, class: Class, peer: Did) -> bool {
        self.get(class).shares.holds(peer)
    }

    /// The slots and bytes held in the classes that feed the receive queue.
    pub(crate) fn held(&self) -> (usize, u64) {
        let classes = [Class::Storage, Class::Application].map(|class| &self.get(class).shares);
        classes.iter().fold((0, 0), |(slots, bytes), shares| {
            let [_, held, _] = shares.bytes();
            (slots + shares.places(), bytes + held)
        })
    }

    /// The current and peak number of slots held, by class.
    pub(crate) fn occupancy(&self) -> [(usize, usize); Class::ALL.len()] {
        [0, 1, 2, 3].map(|index| {
            self.classes
                .get(index)
                .map_or((0, 0), |slots: &ClassSlots| {
                    (slots.shares.places(), slots.shares.high_water())
                })
        })
    }

    fn get(&self, class: Class) -> &ClassSlots {
        let [control, storage, e2e, application] = &self.classes;
        match class {
            Class::Control => control,
            Class::Storage => storage,
            Class::E2e => e2e,
            Class::Application => application,
        }
    }

    fn of(&mut self, class: Class) -> &mut ClassSlots {
        let [control, storage, e2e, application] = &mut self.classes;
        match class {
            Class::Control => control,
            Class::Storage => storage,
            Class::E2e => e2e,
            Class::Application => application,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn law_room_a_full_class_blocks_only_itself() {
        let mut dispatch = Dispatch::default();
        let (first, second, third) = (Did([1; 20]), Did([2; 20]), Did([3; 20]));
        let half = DISPATCH_QUEUE_MAX / 2;
        for _ in 0..half {
            assert!(dispatch.take_slot(Class::Application, first, 10));
        }
        // A lane over its share waits without blocking the others.
        assert!(!dispatch.take_slot(Class::Application, first, 10));
        for _ in 0..half / 2 {
            assert!(dispatch.take_slot(Class::Application, second, 10));
        }
        assert!(!dispatch.take_slot(Class::Application, second, 10));
        assert!(dispatch.take_slot(Class::Control, first, 10));
        assert_eq!(dispatch.next_turn(Class::Application), None);

        // Freed slots go to the lane that has waited longest, within its share.
        for _ in 0..half / 2 {
            dispatch.free_slot(Class::Application, first, 10);
        }
        assert_eq!(dispatch.next_turn(Class::Application), Some((first, 10)));
        assert!(dispatch.take_slot(Class::Application, third, 10));
        assert_eq!(dispatch.next_turn(Class::Application), Some((second, 10)));
        assert_eq!(dispatch.next_turn(Class::Application), None);
        assert_eq!(dispatch.occupancy()[3], (half + 3, half + half / 2));
    }

    #[test]
    fn law_room_a_class_holds_no_more_bytes_than_its_bound() {
        let mut dispatch = Dispatch::default();
        let (first, second) = (Did([1; 20]), Did([2; 20]));
        let half = DISPATCH_QUEUE_MAX_BYTES / 2;
        assert!(dispatch.take_slot(Class::Storage, first, half));
        assert!(!dispatch.take_slot(Class::Storage, first, 1));
        assert!(dispatch.take_slot(Class::Storage, second, half));
        assert!(!dispatch.take_slot(Class::Storage, second, 1));
        assert!(dispatch.take_slot(Class::E2e, second, half));
        dispatch.free_slot(Class::Storage, first, half);
        assert_eq!(dispatch.next_turn(Class::Storage), Some((first, 1)));
        // An empty queue accepts any size.
        dispatch.free_slot(Class::Storage, second, half);
        dispatch.free_slot(Class::Storage, first, 1);
        assert_eq!(dispatch.next_turn(Class::Storage), Some((second, 1)));
        dispatch.free_slot(Class::Storage, second, 1);
        assert!(dispatch.take_slot(Class::Storage, first, 2 * DISPATCH_QUEUE_MAX_BYTES));
        assert!(!dispatch.take_slot(Class::Storage, second, 1));
    }
}
