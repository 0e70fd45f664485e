//! Lives of a table: a few keys that three laptops write, between removals, restores and outages of the hosts.

use overlane_storage_native::disk::Seeded;

use super::Draw;
use crate::life::steps::{Verb, Who};

impl Draw {
    /// Draws the whole life of some seeds, and returns whether this is one.
    pub(super) fn table(&mut self, seed: u64) -> bool {
        // With a stream of its own, this choice leaves the lives of the other seeds as they are.
        if Seeded::new(seed ^ 0x7ab1e).below(100) >= 6 {
            return false;
        }
        for who in [Who::Server, Who::Ann, Who::Ben] {
            self.add(Verb::BackUpTable, who, [0; 2]);
        }
        for _ in 0..self.logarithmic(10, 40) {
            let laptop = self.laptop();
            let anybody = self.any(&[laptop, Who::Server]).unwrap_or(laptop);
            let key = self.rng.below(3);
            match self.rng.below(20) {
                0..6 => self.add(Verb::Put, laptop, [key, 0]),
                6..9 => self.add(Verb::Delete, laptop, [key, 0]),
                9..12 => self.add(Verb::Start, anybody, [0; 2]),
                12 => self.add(Verb::Kill, anybody, [0; 2]),
                13 => self.add(Verb::CutOff, anybody, [20 + 30 * key, 0]),
                14 | 15 => self.add(Verb::Wait, laptop, [1 + 20 * key, 0]),
                16 => self.add(Verb::Unlist, laptop, [0; 2]),
                17 => self.add(Verb::Relist, laptop, [0; 2]),
                18 => self.add(Verb::BackUpTable, anybody, [0; 2]),
                _ => self.add(Verb::RestoreTable, anybody, [0; 2]),
            }
        }
        self.add(Verb::Converge, Who::Server, [0; 2]);
        true
    }
}
