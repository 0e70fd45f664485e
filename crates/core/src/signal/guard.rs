//! A replay cache that admits each offer once. It is in memory, so a restart forgets its offers.
//!
//! An unexpired offer is never forgotten, so a full guard must refuse new ones. Each [`Source`] has
//! a limited share, so no one source can fill it.

use super::description::{Offer, accepted_until_ms};
use super::error::{SignalError, SignalRefusal};
use super::source::Source;
use crate::identity::Verified;
use crate::ids::Did;
use crate::ordered::{OrderedMap, OrderedSet};

/// The most unexpired offers remembered. Further offers are refused, because forgetting one would allow its replay. An
/// offer is remembered for its lifetime plus the tolerated clock skew, so this sustains about 25 offers a second. The
/// refusal's code is `signal/guard_full`.
pub const OFFER_GUARD_MAX: usize = 8_192;

/// The most ranges that describe the forgotten offers. Beyond it the two closest are merged.
const FORGOTTEN_RANGES_MAX: usize = 32;

/// Remembers unexpired offers, by nonce and by session description.
#[derive(Debug, Clone, Default)]
pub struct OfferGuard {
    nonces: OrderedSet<[u8; 32]>,
    /// The signer of each session description, by hash.
    descriptions: OrderedMap<[u8; 32], Did>,
    /// Ordered by last accepted instant and nonce.
    expiries: OrderedMap<(u64, [u8; 32]), SeenOffer>,
    held: OrderedMap<Source, usize>,
    forgotten: EvictedRanges,
}

/// Ranges that cover the last instant of every forgotten offer. An offer that ends in one is refused, so setting the
/// clock back revives none. A single floor would also refuse every new offer once the clock had been ahead.
#[derive(Debug, Clone, Default)]
struct EvictedRanges(OrderedMap<u64, u64>);

impl EvictedRanges {
    /// The end of the range that contains this instant.
    fn covers(&self, last_ms: u64) -> Option<u64> {
        let (_, &end_ms) = self.0.range(..=last_ms).next_back()?;
        (last_ms <= end_ms).then_some(end_ms)
    }

    fn add(&mut self, last_ms: u64) {
        if self.covers(last_ms).is_none() {
            self.0.insert(last_ms, last_ms);
        }
        if self.0.len() <= FORGOTTEN_RANGES_MAX {
            return;
        }
        let pairs = self.0.iter().zip(self.0.iter().skip(1));
        let closest = pairs.min_by_key(|(lower, upper)| upper.0.saturating_sub(*lower.1));
        if let Some(((&start_ms, _), (&upper_ms, &end_ms))) = closest {
            self.0.remove(&upper_ms);
            self.0.insert(start_ms, end_ms);
        }
    }
}

#[derive(Debug, Clone, Copy)]
struct SeenOffer {
    description: [u8; 32],
    source: Source,
}

impl OfferGuard {
    /// Creates an empty guard.
    pub fn new() -> Self {
        Self::default()
    }

    /// How many offers are remembered.
    pub fn len(&self) -> usize {
        self.nonces.len()
    }

    /// Whether none is remembered.
    pub fn is_empty(&self) -> bool {
        self.nonces.is_empty()
    }

    /// Admits `offer` from `source`, at most once.
    ///
    /// # Errors
    /// The offer is a replay, another account signed its description, it is too old to check, or
    /// the guard or the source's share is full.
    pub fn admit(
        &mut self,
        offer: &Verified<Offer>,
        source: Source,
        now_ms: u64,
    ) -> Result<(), SignalError> {
        self.forget_before(now_ms);
        let (signer, last_ms) = (offer.signer(), accepted_until_ms(offer.life()));
        let description = *blake3::hash(offer.sdp().as_bytes()).as_bytes();
        if let Some(floor_ms) = self.forgotten.covers(last_ms) {
            return Err(offer.refuse(SignalRefusal::BeforeFloor { last_ms, floor_ms }));
        }
        match self.descriptions.get(&description) {
            Some(&first) if first != signer => {
                return Err(offer.refuse(SignalRefusal::Resigned { first }));
            }
            Some(_) => return Err(offer.refuse(SignalRefusal::Replayed)),
            None if self.nonces.contains(offer.nonce()) => {
                return Err(offer.refuse(SignalRefusal::Replayed));
            }
            None => {}
        }
        let used = self.nonces.len();
        if used >= OFFER_GUARD_MAX {
            return Err(offer.refuse(SignalRefusal::GuardFull));
        }
        let held = self.held.get(&source).copied().unwrap_or_default();
        if !source.may_take(held, used, OFFER_GUARD_MAX) {
            return Err(offer.refuse(SignalRefusal::ShareFull { held }));
        }
        self.nonces.insert(*offer.nonce());
        self.descriptions.insert(description, signer);
        let remembered = SeenOffer {
            description,
            source,
        };
        self.expiries.insert((last_ms, *offer.nonce()), remembered);
        self.held.insert(source, held + 1);
        Ok(())
    }

    fn forget_before(&mut self, now_ms: u64) {
        while let Some(first) = self.expiries.first_entry().filter(|it| it.key().0 < now_ms) {
            let ((last_ms, nonce), offer) = first.remove_entry();
            self.forgotten.add(last_ms);
            self.nonces.remove(&nonce);
            self.descriptions.remove(&offer.description);
            if let Some(held @ 2..) = self.held.remove(&offer.source) {
                self.held.insert(offer.source, held - 1);
            }
        }
    }
}
