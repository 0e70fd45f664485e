//! The finger table: for each power of two, the first node at least that far ahead on the ring.
//!
//! The owner of a slot's ID also owns every ID from there up to its own. One lookup therefore
//! resolves all slots up to its result, and the 160 slots need only one lookup per distinct node.

use std::collections::BTreeSet;

use super::bounds::FINGER_SLOTS;
use super::place::Distance;
use crate::ids::Did;

/// The finger table of one node.
#[derive(Debug, Clone)]
pub struct Fingers {
    own: Did,
    slots: Vec<Option<Did>>,
}

impl Fingers {
    pub(super) fn new(own: Did) -> Self {
        let slots = vec![None; usize::from(FINGER_SLOTS)];
        Self { own, slots }
    }

    /// The ring ID that a slot targets.
    pub(super) fn place(&self, slot: u8) -> Did {
        Distance::power_of_two(slot).after(self.own)
    }

    /// The slot's node, if it is resolved. This node's own ID means that no other node qualifies.
    pub fn slot(&self, slot: u8) -> Option<Did> {
        self.slots.get(usize::from(slot)).copied().flatten()
    }

    /// The distinct nodes in the table, in ID order, excluding this node.
    pub fn nodes(&self) -> BTreeSet<Did> {
        let nodes = self.slots.iter().flatten().copied();
        nodes.filter(|&node| node != self.own).collect()
    }

    /// The number of resolved slots.
    pub fn proven(&self) -> usize {
        self.slots.iter().flatten().count()
    }

    /// The first unresolved slot.
    pub(super) fn unproven(&self) -> Option<u8> {
        (0..FINGER_SLOTS).find(|&slot| self.slot(slot).is_none())
    }

    /// The next slot whose node differs from this slot's, wrapping around to slot 0.
    pub(super) fn next_run(&self, slot: u8) -> u8 {
        let node = self.slot(slot);
        let after = slot.saturating_add(1)..FINGER_SLOTS;
        let mut others = after.filter(|&other| self.slot(other) != node);
        others.next().unwrap_or_default()
    }

    /// Records `owner` for `slot`, and for every later slot whose ID it also owns.
    pub(super) fn prove(&mut self, slot: u8, owner: Did) {
        let reach = Distance::between(self.own, owner);
        for slot in slot..FINGER_SLOTS {
            let all = owner == self.own;
            if !all && Distance::power_of_two(slot) > reach {
                return;
            }
            if let Some(of) = self.slots.get_mut(usize::from(slot)) {
                *of = Some(owner);
            }
        }
    }

    /// Fills the slots that the successor list covers, which need no lookup.
    pub(super) fn prove_successors(&mut self, successors: &[Did]) {
        let mut slot = 0;
        for &successor in successors {
            let reach = Distance::between(self.own, successor);
            while slot < FINGER_SLOTS && Distance::power_of_two(slot) <= reach {
                if let Some(of) = self.slots.get_mut(usize::from(slot)) {
                    *of = Some(successor);
                }
                slot = slot.saturating_add(1);
            }
        }
    }

    /// Clears a failed node's slots, so that they are looked up again.
    pub(super) fn forget(&mut self, node: Did) {
        for slot in &mut self.slots {
            if *slot == Some(node) {
                *slot = None;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(bit: u8) -> Did {
        Distance::power_of_two(bit).after(Did([7; 20]))
    }

    #[test]
    fn law_one_lookup_proves_every_slot_up_to_its_answer() {
        let mut fingers = Fingers::new(Did([7; 20]));
        assert_eq!(fingers.unproven(), Some(0));
        fingers.prove(0, after(150));
        assert_eq!(fingers.proven(), 151);
        assert_eq!(fingers.unproven(), Some(151));
        fingers.prove(151, after(157));
        assert_eq!(
            (fingers.slot(150), fingers.slot(157)),
            (Some(after(150)), Some(after(157)))
        );
        // No node lies between the slot's ID and this node, so the same holds for all later slots.
        fingers.prove(158, Did([7; 20]));
        assert_eq!(fingers.unproven(), None);
        assert_eq!(fingers.nodes(), BTreeSet::from([after(150), after(157)]));
        assert_eq!((fingers.next_run(0), fingers.next_run(151)), (151, 158));
        assert_eq!(fingers.next_run(159), 0);
    }

    #[test]
    fn a_finger_answer_proves_only_its_own_range() {
        let mut fingers = Fingers::new(Did([7; 20]));
        fingers.prove_successors(&[after(140), after(145), after(152)]);
        assert_eq!(fingers.slot(140), Some(after(140)));
        assert_eq!(fingers.slot(141), Some(after(145)));
        assert_eq!(fingers.unproven(), Some(153));
        fingers.forget(after(145));
        assert_eq!(fingers.unproven(), Some(141));
        assert_eq!(fingers.slot(146), Some(after(152)));
    }
}
