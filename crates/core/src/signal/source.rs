//! The sources of offers, and each source's share of a limited resource.
//!
//! Shares are per address, because identities cost nothing to create. A source may take a slot only
//! while more slots are free than it holds. One source therefore gets at most half, and `k` sources
//! leave one slot in `k + 1` free. A new source always finds a slot while there are fewer sources
//! than slots.

use std::net::IpAddr;

use crate::ids::Did;

/// The source that an offer is charged to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Source {
    /// This machine. It has no share limit, since a local attacker could do worse than take slots.
    Local,
    /// An IPv4 address.
    V4([u8; 4]),
    /// An IPv6 site: the first 48 bits of the address, which is the usual allocation.
    V6([u8; 6]),
    /// A linked peer that forwarded the offer over the ring, or the member of a private overlay that
    /// signed it. Links and memberships are scarce, like addresses.
    Carrier(Did),
}

impl Source {
    /// The source that an offer from `address` is charged to.
    pub fn of(address: IpAddr) -> Self {
        match address.to_canonical() {
            address if address.is_loopback() => Self::Local,
            IpAddr::V4(address) => Self::V4(address.octets()),
            IpAddr::V6(address) => {
                let [a, b, c, d, e, f, ..] = address.octets();
                Self::V6([a, b, c, d, e, f])
            }
        }
    }

    /// Whether this source may take another of `max` slots, when `used` are taken and it holds
    /// `held` of them.
    pub const fn may_take(self, held: usize, used: usize, max: usize) -> bool {
        let free = max.saturating_sub(used);
        match self {
            Self::Local => free > 0,
            Self::V4(_) | Self::V6(_) | Self::Carrier(_) => held < free,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    const MAX: usize = 64;

    /// Lets `greedy` sources take slots in turn until none may. Returns the slots left free.
    fn free_after_greedy(greedy: u8) -> usize {
        let mut held = BTreeMap::new();
        loop {
            let mut took = false;
            for source in (0..greedy).map(|at| Source::V4([10, 0, 0, at])) {
                let used = held.values().sum();
                let own = held.entry(source).or_insert(0);
                if source.may_take(*own, used, MAX) {
                    *own += 1;
                    took = true;
                }
            }
            if !took {
                return MAX - held.values().sum::<usize>();
            }
        }
    }

    #[test]
    fn law_greedy_sources_leave_slots_free() {
        assert_eq!(free_after_greedy(1), MAX / 2);
        for greedy in 1..MAX as u8 {
            let free = free_after_greedy(greedy);
            assert!(free >= MAX / (usize::from(greedy) + 1), "{greedy}: {free}");
            assert!(Source::V4([9; 4]).may_take(0, MAX - free, MAX));
        }
    }

    #[test]
    fn a_bound_is_never_passed_and_this_machine_may_fill_it() {
        for source in [Source::Local, Source::V4([9; 4]), Source::V6([9; 6])] {
            assert!(!source.may_take(0, MAX, MAX));
            assert!(source.may_take(0, MAX - 1, MAX));
        }
        assert!(Source::Local.may_take(MAX - 1, MAX - 1, MAX));
    }

    #[test]
    fn sources_are_grouped_by_site_and_normalised() {
        let of = |text: &str| Source::of(text.parse().unwrap());
        assert_eq!(of("127.0.0.9"), Source::Local);
        assert_eq!(of("::1"), Source::Local);
        assert_eq!(of("::ffff:127.0.0.1"), Source::Local);
        assert_eq!(of("::ffff:192.0.2.1"), of("192.0.2.1"));
        assert_ne!(of("192.0.2.1"), of("192.0.2.2"));
        assert_eq!(of("2001:db8:1:2::3"), of("2001:db8:1:ffff::"));
        assert_ne!(of("2001:db8:1::"), of("2001:db8:2::"));
    }
}
