//! Fair shares of a limit that many peers compete for.
//!
//! Invariant (**share**): a holder gets a slot only while more slots are free than it holds, and
//! gets bytes only if it then holds no more than is free. One holder thus gets at most half of the
//! limit, and `k` holders leave `1 / (k + 1)` of it free. A newcomer finds a slot while there are
//! fewer holders than slots, so a stalled peer cannot block the others. Signalling limits its
//! sources by the same rule.

use overlane_core::Did;
use overlane_core::ordered::OrderedMap;

/// A limit on slots and bytes, and each holder's share of it.
#[derive(Debug)]
#[doc(hidden)]
pub struct Shares {
    most: Usage,
    all: Usage,
    high_water: Usage,
    held: OrderedMap<Did, Usage>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Usage {
    places: usize,
    bytes: u64,
}

impl Shares {
    /// Creates a limit of `places` slots and `bytes` bytes in total.
    pub fn new(places: usize, bytes: u64) -> Self {
        Self {
            most: Usage { places, bytes },
            all: Usage::default(),
            high_water: Usage::default(),
            held: OrderedMap::new(),
        }
    }

    /// Takes one slot and `bytes` bytes if that is within the share of `of`. While nothing is held,
    /// any size is accepted.
    pub fn take(&mut self, of: Did, bytes: u64) -> bool {
        let own = self.held.get(&of).copied().unwrap_or_default();
        let may = self.has_place(own.places) && self.fits(own, bytes);
        if may {
            self.add(of, 1, bytes);
        }
        may
    }

    /// Takes `bytes` bytes without a slot, if that is within the share of `of`.
    pub fn take_bytes(&mut self, of: Did, bytes: u64) -> bool {
        let may = self.fits(self.held.get(&of).copied().unwrap_or_default(), bytes);
        if may {
            self.add(of, 0, bytes);
        }
        may
    }

    /// Whether a holder of `own_places` slots gets one more.
    pub fn has_place(&self, own_places: usize) -> bool {
        own_places < self.most.places.saturating_sub(self.all.places)
    }

    fn fits(&self, own: Usage, bytes: u64) -> bool {
        let free_bytes = self.most.bytes.saturating_sub(self.all.bytes);
        self.all == Usage::default() || own.bytes.saturating_add(bytes) <= free_bytes
    }

    /// Takes one slot, even beyond the limit, if `of` holds none. The number of holders must be bounded.
    pub fn take_first(&mut self, of: Did) -> bool {
        let may = !self.holds(of);
        if may {
            self.add(of, 1, 0);
        }
        may
    }

    fn add(&mut self, of: Did, places: usize, bytes: u64) {
        let own = self.held.entry(of).or_default();
        for held in [own, &mut self.all] {
            held.places += places;
            held.bytes = held.bytes.saturating_add(bytes);
        }
        let high_water = &mut self.high_water;
        high_water.places = high_water.places.max(self.all.places);
        high_water.bytes = high_water.bytes.max(self.all.bytes);
    }

    /// Returns one slot and `bytes` bytes.
    pub fn give_back(&mut self, of: Did, bytes: u64) {
        self.change(of, 1, bytes);
    }

    /// Returns `bytes` bytes but keeps their slot.
    pub fn give_back_bytes(&mut self, of: Did, bytes: u64) {
        self.change(of, 0, bytes);
    }

    /// Whether `of` holds a slot.
    pub fn holds(&self, of: Did) -> bool {
        self.places_of(of) > 0
    }

    /// The number of slots that `of` holds.
    pub fn places_of(&self, of: Did) -> usize {
        self.held.get(&of).map_or(0, |held| held.places)
    }

    /// Whether every slot is held.
    pub fn is_full(&self) -> bool {
        self.all.places >= self.most.places
    }

    /// The number of slots held.
    pub fn places(&self) -> usize {
        self.all.places
    }

    /// The peak number of slots held.
    pub fn high_water(&self) -> usize {
        self.high_water.places
    }

    /// The byte limit, the bytes held, and their peak.
    pub fn bytes(&self) -> [u64; 3] {
        [self.most.bytes, self.all.bytes, self.high_water.bytes]
    }

    /// Sets the byte limit.
    pub fn set_max_bytes(&mut self, max_bytes: u64) {
        self.most.bytes = max_bytes;
    }

    fn change(&mut self, of: Did, places: usize, bytes: u64) {
        let Some(own) = self.held.get_mut(&of) else {
            return;
        };
        let (places, bytes) = (places.min(own.places), bytes.min(own.bytes));
        for held in [own, &mut self.all] {
            held.places = held.places.saturating_sub(places);
            held.bytes = held.bytes.saturating_sub(bytes);
        }
        if self.held.get(&of) == Some(&Usage::default()) {
            self.held.remove(&of);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn did(number: usize) -> Did {
        let mut did = [0; 20];
        did[..8].copy_from_slice(&number.to_be_bytes());
        Did(did)
    }

    /// How many slots each of `greedy` holders gets if, in turn, each takes all that it can.
    fn taken(shares: &mut Shares, greedy: usize) -> Vec<usize> {
        let mut take = |of| (0..2_000).filter(|_| shares.take(did(of), 1)).count();
        (0..greedy).map(&mut take).collect()
    }

    #[test]
    fn law_share_a_greedy_holder_leaves_slots_free() {
        let mut shares = Shares::new(1_024, 1 << 30);
        assert_eq!(taken(&mut shares, 4), [512, 256, 128, 64]);
        assert!(shares.take(did(9), 1), "whoever holds none finds a place");
        assert_eq!(shares.places(), 961);
        assert_eq!(shares.high_water(), 961);
        for _ in 0..512 {
            shares.give_back(did(0), 1);
        }
        // A holder cannot return more than it took.
        shares.give_back(did(0), 1);
        assert_eq!(shares.places(), 449);
        assert!(shares.take(did(0), 1));
    }

    #[test]
    fn each_holder_can_take_one_slot_of_a_full_limit() {
        let mut shares = Shares::new(1, 0);
        assert!(shares.take(did(0), 0) && !shares.take(did(1), 0));
        assert!(shares.take_first(did(1)) && !shares.take_first(did(1)));
        shares.give_back(did(0), 0);
        assert!(shares.is_full());
        shares.give_back(did(1), 0);
        assert_eq!(shares.places(), 0);
    }

    #[test]
    fn law_share_applies_to_bytes() {
        let mut shares = Shares::new(1_024, 100);
        assert!(shares.take(did(0), 101));
        assert!(!shares.take(did(1), 1));
        shares.give_back(did(0), 101);
        assert!(shares.take(did(0), 50));
        assert!(!shares.take(did(0), 1));
        assert!(shares.take(did(1), 25));
        assert!(!shares.take(did(1), 1));
        assert!(shares.take(did(2), 12));
        shares.give_back_bytes(did(0), 50);
        assert!(shares.take(did(1), 19));
        shares.give_back(did(0), 0);
        shares.give_back(did(1), 25);
        shares.give_back(did(1), 19);
        shares.give_back(did(2), 12);
        assert_eq!((shares.places(), shares.held.len()), (0, 0));
    }
}
