//! The order of waiting sends, against a plain list.

use std::rc::Rc;

use overlane_core::Did;
use overlane_host::lifecycle::SendLine;
use overlane_storage_native::testkit::Seeded;

#[test]
fn law_no_send_overtakes_a_waiting_one_whichever_others_are_cancelled() {
    let destinations = [None, Some(Did([1; 20])), Some(Did([2; 20]))];
    for seed in 0..50 {
        let mut random = Seeded::new(seed);
        let mut below = |count: usize| usize::try_from(random.below(count as u64)).unwrap();
        let mut line = SendLine::default();
        let mut waiting = Vec::new();
        for _ in 0..100 {
            if waiting.is_empty() || below(2) == 0 {
                let to = destinations[below(destinations.len())];
                let hold = Rc::new(());
                let held = Rc::downgrade(&hold);
                waiting.push((line.join(to, hold), to, held));
            } else {
                line.leave(waiting.remove(below(waiting.len())).0);
            }
            for (position, (place, _, held)) in waiting.iter().enumerate() {
                assert_eq!(held.upgrade().is_none(), position == 0, "seed {seed}");
                assert_eq!(line.is_first(*place), position == 0, "seed {seed}");
            }
            for to in destinations {
                let mut earlier = waiting.iter().map(|(_, earlier, _)| *earlier);
                let may_meet =
                    earlier.any(|earlier| earlier.is_none() || to.is_none() || earlier == to);
                assert_eq!(line.is_blocked(to), may_meet, "seed {seed}");
            }
        }
    }
}
