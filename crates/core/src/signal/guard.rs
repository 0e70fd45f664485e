//! The memory of offers: each is let through once.
//!
//! A live offer is never forgotten, so that a full guard must refuse; that no source can fill it alone
//! is the law of [`Source`]s.

use super::description::{Offer, accepted_until_ms};
use super::error::{SignalError, SignalRefusal};
use super::source::Source;
use crate::identity::Verified;
use crate::ids::Did;
use std::collections::{BTreeMap, BTreeSet};

/// The most live offers remembered at a time. Beyond it new offers are refused, since forgetting a
/// live one would let it through again.
/// An offer is remembered for its life plus σ, so this sustains about 25 offers a second.
pub const OFFER_GUARD_MAX: usize = 8_192;

/// Remembers the offers that are still live, by nonce and by session description.
#[derive(Debug, Clone, Default)]
pub struct OfferGuard {
    nonces: BTreeSet<[u8; 32]>,
    /// The signer of each session description, by hash.
    descriptions: BTreeMap<[u8; 32], Did>,
    /// Ordered by last accepted instant and nonce.
    expiries: BTreeMap<(u64, [u8; 32]), Remembered>,
    held: BTreeMap<Source, usize>,
    /// The latest last instant of the offers forgotten. What was over by then is never let through
    /// again, even if the clock goes back; offers made after a wrong jump of the clock are.
    floor_ms: u64,
}

#[derive(Debug, Clone, Copy)]
struct Remembered {
    description: [u8; 32],
    source: Source,
}

impl OfferGuard {
    /// A guard that has seen nothing.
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

    /// Lets `offer`, which came from `source`, through, once.
    ///
    /// # Errors
    /// It came before, or its description did under another account, or it was over before what is
    /// forgotten, or the guard is full, or has no more places for this source.
    pub fn admit(
        &mut self,
        offer: &Verified<Offer>,
        source: Source,
        now_ms: u64,
    ) -> Result<(), SignalError> {
        self.forget_before(now_ms);
        let (signer, last_ms) = (offer.signer(), accepted_until_ms(offer.life()));
        let description = *blake3::hash(offer.sdp().as_bytes()).as_bytes();
        let floor_ms = self.floor_ms;
        if last_ms <= floor_ms {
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
        let remembered = Remembered {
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
            self.floor_ms = self.floor_ms.max(last_ms);
            self.nonces.remove(&nonce);
            self.descriptions.remove(&offer.description);
            if let Some(held @ 2..) = self.held.remove(&offer.source) {
                self.held.insert(offer.source, held - 1);
            }
        }
    }
}
