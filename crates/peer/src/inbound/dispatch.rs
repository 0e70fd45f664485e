//! The application's bounded queues, one per class.
//!
//! Invariant (**room**): a message is staged for admission only while it holds a slot in its
//! class's queue, so an admitted message is never dropped. When a queue is full, the class's next
//! frames wait, verified but not admitted. Their credit is not returned, so the sender stops.
//!
//! Peers take turns for freed slots, each within its **share**, so that a lane whose messages are
//! not consumed leaves room for the others.
//!
//! A single transaction for the receive queue needs a slot only while the [`Pipeline`] has no room for it.

use std::collections::VecDeque;

use overlane_core::ordered::OrderedSet;
use overlane_core::{Class, Did};

use super::pipeline::Pipeline;
use crate::fair_share::Shares;

/// The maximum number of messages per class that are staged, or admitted and not yet consumed. Each
/// lane gets a fair share. Up to [`PIPELINE_MAX`](crate::PIPELINE_MAX) more may be on their way to a receive queue.
pub const DISPATCH_QUEUE_MAX: usize = 256;

/// The byte limit of those messages. An empty queue accepts a message of any size.
pub const DISPATCH_QUEUE_MAX_BYTES: u64 = 64 * 1024 * 1024;

/// Identifies a message's dispatch slot until the slot is freed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PlaceId(pub u64);

/// What a message holds, or asks for, from staging until it is consumed or stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Charge {
    /// A dispatch slot and this many bytes.
    Slot(u64),
    /// This many bytes in the pipeline.
    Pipeline(u64),
    /// What is left of either once a service has the message.
    Service,
}

impl Charge {
    pub(crate) fn bytes(self) -> u64 {
        match self {
            Self::Slot(bytes) | Self::Pipeline(bytes) => bytes,
            Self::Service => 0,
        }
    }
}

/// The dispatch slots of all classes, and the lanes that wait for one.
#[derive(Debug, Default)]
pub(crate) struct Dispatch {
    classes: [ClassSlots; Class::ALL.len()],
}

#[derive(Debug)]
struct ClassSlots {
    shares: Shares,
    pipeline: Pipeline,
    /// The most messages that both have held together.
    high_water: usize,
    waiting: VecDeque<Waiter>,
    /// The peers in `waiting`.
    waiters: OrderedSet<Did>,
}

/// A lane that waits for its turn.
///
/// Busy lanes are mostly over their shares, and each freed message starts a search among them. The search reads what
/// a lane holds from here, because looking that up for hundreds of lanes costs more than admitting the message.
///
/// Invariant: `slots` and `pipeline_bytes` are never more than the lane holds, so the search skips no lane that fits.
#[derive(Debug, Clone, Copy)]
struct Waiter {
    peer: Did,
    wanted: Charge,
    slots: usize,
    pipeline_bytes: u64,
}

impl Default for ClassSlots {
    fn default() -> Self {
        Self {
            shares: Shares::new(DISPATCH_QUEUE_MAX, DISPATCH_QUEUE_MAX_BYTES),
            pipeline: Pipeline::default(),
            high_water: 0,
            waiting: VecDeque::new(),
            waiters: OrderedSet::new(),
        }
    }
}

impl ClassSlots {
    fn messages(&self) -> usize {
        self.shares.places() + self.pipeline.transactions()
    }

    fn waiter(&self, peer: Did, wanted: Charge) -> Waiter {
        Waiter {
            peer,
            wanted,
            slots: self.shares.places_of(peer),
            pipeline_bytes: self.pipeline.bytes_of(peer),
        }
    }

    /// Records that a lane holds less than before, if it waits.
    fn update_waiter(&mut self, peer: Did) {
        if self.waiters.contains(&peer)
            && let Some(waiter) = self.waiting.iter_mut().find(|waiter| waiter.peer == peer)
        {
            waiter.slots = self.shares.places_of(peer);
            waiter.pipeline_bytes = self.pipeline.bytes_of(peer);
        }
    }

    fn may_fit(&self, waiter: &Waiter) -> bool {
        self.shares.has_place(waiter.slots)
            || matches!(waiter.wanted, Charge::Pipeline(bytes) if self.pipeline.has_room(waiter.pipeline_bytes, bytes))
    }

    fn take(&mut self, peer: Did, wanted: Charge) -> Option<Charge> {
        let bytes = wanted.bytes();
        let is_pipelined = matches!(wanted, Charge::Pipeline(_))
            && self.pipeline.has_room(self.pipeline.bytes_of(peer), bytes);
        let charge = if is_pipelined && self.shares.take_bytes(peer, bytes) {
            self.pipeline.enter(peer, bytes);
            wanted
        } else {
            self.shares
                .take(peer, bytes)
                .then_some(Charge::Slot(bytes))?
        };
        self.high_water = self.high_water.max(self.messages());
        Some(charge)
    }
}

impl Dispatch {
    /// Sets the byte limit of each class.
    pub(crate) fn set_max_bytes(&mut self, max_bytes: u64) {
        for slots in &mut self.classes {
            slots.shares.set_max_bytes(max_bytes);
            slots.pipeline.limit(max_bytes);
        }
    }

    /// The byte limit, the bytes held and their peak, each as the maximum over all classes.
    pub(crate) fn bytes(&self) -> [u64; 3] {
        let classes = self.classes.iter().map(|slots| slots.shares.bytes());
        classes.fold([0; 3], |[max, held, most], [a, b, c]| {
            [max.max(a), held.max(b), most.max(c)]
        })
    }

    /// Takes room for a lane's next message, or else queues the lane for its turn.
    pub(crate) fn take(&mut self, class: Class, peer: Did, wanted: Charge) -> Option<Charge> {
        let slots = self.of(class);
        if slots.waiters.contains(&peer) {
            return None;
        }
        let charge = slots.take(peer, wanted);
        if charge.is_none() {
            slots.waiters.insert(peer);
            slots.waiting.push_back(slots.waiter(peer, wanted));
        }
        charge
    }

    /// Takes a slot without bytes and never waits for one. A peer's first is never refused, so that
    /// a whole fleet can acknowledge a message at once.
    pub(crate) fn try_slot(&mut self, class: Class, peer: Did) -> bool {
        let shares = &mut self.of(class).shares;
        shares.take_first(peer) || shares.take(peer, 0)
    }

    /// Takes room for the first waiting lane that is within its share, and returns that lane.
    pub(crate) fn next_turn(&mut self, class: Class) -> Option<(Did, Charge)> {
        let slots = self.of(class);
        if slots.shares.is_full() && slots.pipeline.is_full() {
            return None;
        }
        (0..slots.waiting.len()).find_map(|turn| {
            let waiter = slots.waiting.get(turn);
            let &Waiter { peer, wanted, .. } = waiter.filter(|waiter| slots.may_fit(waiter))?;
            let charge = slots.take(peer, wanted)?;
            slots.waiting.remove(turn);
            slots.waiters.remove(&peer);
            Some((peer, charge))
        })
    }

    /// Frees what a message holds.
    pub(crate) fn free(&mut self, class: Class, peer: Did, charge: Charge) {
        let slots = self.of(class);
        match charge {
            Charge::Pipeline(bytes) => {
                slots.shares.give_back_bytes(peer, bytes);
                slots.pipeline.leave(peer, bytes);
            }
            Charge::Service if slots.pipeline.leave_service(peer) => {}
            Charge::Service | Charge::Slot(_) => slots.shares.give_back(peer, charge.bytes()),
        }
        slots.update_waiter(peer);
    }

    /// Frees a message's bytes, and turns its charge into [`Charge::Service`].
    pub(crate) fn pass_to_service(&mut self, class: Class, peer: Did, charge: Charge) {
        let slots = self.of(class);
        slots.shares.give_back_bytes(peer, charge.bytes());
        if let Charge::Pipeline(bytes) = charge {
            slots.pipeline.pass_to_service(peer, bytes);
        }
    }

    /// Whether the lane waits for its turn.
    pub(crate) fn is_waiting(&self, class: Class, peer: Did) -> bool {
        self.get(class).waiters.contains(&peer)
    }

    /// The peers whose lanes wait for their turn.
    pub(crate) fn waiters(&self, class: Class) -> impl Iterator<Item = Did> {
        self.get(class).waiters.iter().copied()
    }

    /// Whether the lane has a message that is staged, or admitted and not yet consumed.
    pub(crate) fn holds(&self, class: Class, peer: Did) -> bool {
        let slots = self.get(class);
        slots.pipeline.holds(peer) || slots.shares.holds(peer)
    }

    /// The messages and bytes held in the classes that feed the receive queue.
    pub(crate) fn held(&self) -> (usize, u64) {
        let classes = [Class::Storage, Class::Application].map(|class| self.get(class));
        classes.iter().fold((0, 0), |(messages, bytes), slots| {
            let [_, held, _] = slots.shares.bytes();
            (messages + slots.messages(), bytes + held)
        })
    }

    /// The current and peak number of messages held, by class.
    pub(crate) fn occupancy(&self) -> [(usize, usize); Class::ALL.len()] {
        self.classes.each_ref().map(|slots| {
            (
                slots.messages(),
                slots.high_water.max(slots.shares.high_water()),
            )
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
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::sample::Index;

    use super::*;
    use crate::PIPELINE_MAX;

    const CLASS: Class = Class::Application;

    impl Dispatch {
        fn take_slot(&mut self, class: Class, peer: Did, bytes: u64) -> bool {
            self.take(class, peer, Charge::Slot(bytes)).is_some()
        }

        fn free_slot(&mut self, class: Class, peer: Did, bytes: u64) {
            self.free(class, peer, Charge::Slot(bytes));
        }

        /// Takes all the room that a lane of single transactions gets.
        fn fill(&mut self, peer: Did, bytes: u64) -> Vec<Charge> {
            std::iter::from_fn(|| self.take(CLASS, peer, Charge::Pipeline(bytes))).collect()
        }
    }

    #[test]
    fn the_pipeline_is_bounded_by_bytes() {
        let depth = |max_bytes, bytes| {
            let mut dispatch = Dispatch::default();
            dispatch.set_max_bytes(max_bytes);
            dispatch.fill(Did([1; 20]), bytes).len()
        };
        let slots = DISPATCH_QUEUE_MAX / 2;
        assert_eq!(depth(u64::MAX, 0), PIPELINE_MAX / 2 + slots);
        assert_eq!(depth(DISPATCH_QUEUE_MAX_BYTES, 30 << 10), 128 + slots);
        assert_eq!(depth(DISPATCH_QUEUE_MAX_BYTES, 1 << 20), 32);
        assert_eq!(
            depth(1 << 20, 16 << 10),
            32,
            "the operator's budget covers both"
        );
    }

    #[test]
    fn a_lane_whose_service_is_stuck_leaves_slots_to_the_others() {
        let mut dispatch = Dispatch::default();
        let (stuck, other) = (Did([1; 20]), Did([2; 20]));
        let charges = dispatch.fill(stuck, 100);
        for &charge in &charges {
            dispatch.pass_to_service(CLASS, stuck, charge);
        }
        assert_eq!(dispatch.next_turn(CLASS), None);
        assert_eq!(
            dispatch.fill(other, 100),
            [Charge::Slot(100); DISPATCH_QUEUE_MAX / 4]
        );

        for _ in &charges {
            dispatch.free(CLASS, stuck, Charge::Service);
        }
        assert!(!dispatch.holds(CLASS, stuck));
        assert_eq!(dispatch.held(), (64, 6_400));
        assert_eq!(
            dispatch.next_turn(CLASS),
            Some((stuck, Charge::Pipeline(100)))
        );
    }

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
        assert_eq!(
            dispatch.next_turn(Class::Application),
            Some((first, Charge::Slot(10)))
        );
        assert!(dispatch.take_slot(Class::Application, third, 10));
        assert_eq!(
            dispatch.next_turn(Class::Application),
            Some((second, Charge::Slot(10)))
        );
        assert_eq!(dispatch.next_turn(Class::Application), None);
        assert_eq!(dispatch.occupancy()[3], (half + 3, half + half / 2));
    }

    proptest! {
        #[test]
        fn prop_the_first_waiting_lane_that_fits_has_the_next_turn(
            steps in vec((0..12_u8, 0..4_u8, any::<Index>()), 0..400),
        ) {
            let mut dispatch = Dispatch::default();
            dispatch.set_max_bytes(1 << 20);
            let mut held: Vec<(Did, Charge)> = Vec::new();
            for (peer, step, index) in steps {
                let peer = Did([peer; 20]);
                if step < 2 || held.is_empty() {
                    let wanted = [Charge::Slot, Charge::Pipeline][index.index(2)](100);
                    let taken = std::iter::from_fn(|| dispatch.take(CLASS, peer, wanted));
                    held.extend(taken.map(|charge| (peer, charge)));
                    continue;
                }
                let (peer, mut charge) = held.swap_remove(index.index(held.len()));
                if step == 2 {
                    dispatch.pass_to_service(CLASS, peer, charge);
                    charge = Charge::Service;
                }
                dispatch.free(CLASS, peer, charge);
                loop {
                    let ClassSlots { shares, pipeline, waiting, .. } = dispatch.get(CLASS);
                    let fits = |waiter: &&Waiter| {
                        shares.has_place(shares.places_of(waiter.peer))
                            || waiter.wanted == Charge::Pipeline(100)
                                && pipeline.has_room(pipeline.bytes_of(waiter.peer), 100)
                    };
                    let first = waiting.iter().find(fits).map(|waiter| waiter.peer);
                    let turn = dispatch.next_turn(CLASS);
                    prop_assert_eq!(turn.map(|(peer, _)| peer), first);
                    let Some(turn) = turn else { break };
                    held.push(turn);
                }
            }
        }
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
        assert_eq!(
            dispatch.next_turn(Class::Storage),
            Some((first, Charge::Slot(1)))
        );
        // An empty queue accepts any size.
        dispatch.free_slot(Class::Storage, second, half);
        dispatch.free_slot(Class::Storage, first, 1);
        assert_eq!(
            dispatch.next_turn(Class::Storage),
            Some((second, Charge::Slot(1)))
        );
        dispatch.free_slot(Class::Storage, second, 1);
        assert!(dispatch.take_slot(Class::Storage, first, 2 * DISPATCH_QUEUE_MAX_BYTES));
        assert!(!dispatch.take_slot(Class::Storage, second, 1));
    }
}
