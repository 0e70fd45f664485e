//! Lets small messages share a path with a transfer by bytes.
//!
//! A data lane normally takes a turn: it waits until the backlog is short, and then adds one message. A lane of small
//! messages would thus send only one for each frame of a transfer. So every turn allows each other lane as many bytes
//! of small messages, without a wait.
//!
//! Invariant: between two turns, a lane sends at most one largest frame's worth of bytes without waiting, and in total
//! no more than the other lanes sent in their turns. The backlog therefore stays bounded, and a transfer keeps its share.

use overlane_core::Class;
use overlane_core::lane::PerLane;
use overlane_core::wire::bounds::BATCH_MAX_BYTES;

/// A larger message always takes a turn. Otherwise two transfers would double the backlog that small messages wait behind.
const SMALL_MESSAGE_MAX_BYTES: usize = BATCH_MAX_BYTES;

/// The bytes that each lane may send without a turn.
#[derive(Debug, Default)]
pub(super) struct Allowances(PerLane<usize>);

impl Allowances {
    /// Charges a message to its lane's allowance. Returns `false` if the message needs a turn instead.
    pub(super) fn spend(&mut self, class: Class, message_bytes: usize) -> bool {
        let allowance = self.0.of_mut(class);
        let is_covered = message_bytes <= SMALL_MESSAGE_MAX_BYTES.min(*allowance);
        if is_covered {
            *allowance -= message_bytes;
        }
        is_covered
    }

    /// Records a message that took a turn.
    pub(super) fn on_turn(&mut self, class: Class, message_bytes: usize) {
        for (lane, allowance) in self.0.each_mut() {
            // Allowances do not add up, so an idle lane saves nothing for a burst.
            *allowance = if lane == class {
                0
            } else {
                message_bytes.max(*allowance)
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use overlane_core::wire::bounds::FRAME_MAX_BYTES;

    use super::*;

    /// The bytes that a lane gets to send in messages of this size before it needs a turn.
    fn flood(allowances: &mut Allowances, class: Class, message_bytes: usize) -> usize {
        let passed = (0..).take_while(|_| allowances.spend(class, message_bytes));
        passed.count() * message_bytes
    }

    #[test]
    fn law_a_turn_allows_each_other_lane_its_bytes_once() {
        for turns in [1, 100] {
            let mut allowances = Allowances::default();
            for _ in 0..turns {
                allowances.on_turn(Class::Application, FRAME_MAX_BYTES);
            }
            assert_eq!(flood(&mut allowances, Class::Application, 512), 0);
            for class in [Class::Storage, Class::E2e] {
                assert_eq!(flood(&mut allowances, class, 512), FRAME_MAX_BYTES);
            }
        }
    }

    #[test]
    fn a_small_turn_cuts_no_allowance() {
        let mut allowances = Allowances::default();
        allowances.on_turn(Class::Application, FRAME_MAX_BYTES);
        allowances.on_turn(Class::Storage, 100);
        assert_eq!(flood(&mut allowances, Class::E2e, 512), FRAME_MAX_BYTES);
    }

    #[test]
    fn a_large_message_always_takes_a_turn() {
        let mut allowances = Allowances::default();
        allowances.on_turn(Class::Application, FRAME_MAX_BYTES);
        assert!(!allowances.spend(Class::Storage, SMALL_MESSAGE_MAX_BYTES + 1));
        assert!(allowances.spend(Class::Storage, SMALL_MESSAGE_MAX_BYTES));
    }
}
