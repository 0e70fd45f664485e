//! An LRU cache of accounts' public keys, and the sealing keys derived from them.
//!
//! A DID is the hash of its account's key, so a key with that hash is authentic from any source. An
//! Ed25519 account's sealing key is always the X25519 form of that key, whatever card is presented.
//! Other accounts use their contact card while it is valid.

use std::collections::BTreeMap;

use overlane_core::Did;
use overlane_core::identity::{AccountKey, Verified};
use overlane_core::seal::{ContactCard, SealingKey};
use overlane_core::wire::cbor::to_vec;

/// The maximum number of cached keys. The least recently used is evicted, and looked up again when
/// it is next needed.
pub const KEYS_MAX: usize = 4_096;

/// The cached accounts.
#[derive(Debug, Default)]
pub(super) struct Keys {
    known: BTreeMap<Did, Known>,
    /// The accounts in order of last use.
    order: BTreeMap<u64, Did>,
    uses: u64,
}

#[derive(Debug)]
struct Known {
    account: AccountKey,
    card: Option<Card>,
    used: u64,
}

#[derive(Debug)]
struct Card {
    key: SealingKey,
    bytes: Vec<u8>,
    last_ms: u64,
}

impl Keys {
    /// Caches an account. Returns whether it is new.
    pub(super) fn learn(&mut self, did: Did, account: &AccountKey) -> bool {
        if self.known.contains_key(&did) {
            return false;
        }
        if self.known.len() >= KEYS_MAX
            && let Some((_, earliest)) = self.order.pop_first()
        {
            self.known.remove(&earliest);
        }
        self.uses += 1;
        let known = Known {
            account: account.clone(),
            card: None,
            used: self.uses,
        };
        self.order.insert(self.uses, did);
        self.known.insert(did, known);
        true
    }

    /// Stores the card of a cached account.
    pub(super) fn learn_card(&mut self, card: &Verified<ContactCard>) {
        if let Some(known) = self.known.get_mut(&card.signer()) {
            known.card = Some(Card {
                key: card.subject().0,
                bytes: to_vec(card),
                last_ms: card.life().last_ms(),
            });
        }
    }

    /// The sealing key of this account.
    pub(super) fn sealing_key(&mut self, did: Did, now_ms: u64) -> Option<SealingKey> {
        self.uses += 1;
        let uses = self.uses;
        let known = self.known.get_mut(&did)?;
        self.order.remove(&known.used);
        known.used = uses;
        self.order.insert(uses, did);
        let of_card = |card: &Card| (card.last_ms >= now_ms).then_some(card.key);
        let own = SealingKey::of_account(&known.account);
        own.or_else(|| known.card.as_ref().and_then(of_card))
    }

    /// The encoded key and card of an account, for answering a lookup.
    pub(super) fn answer(&self, did: Did) -> (Option<Vec<u8>>, Option<Vec<u8>>) {
        let Some(known) = self.known.get(&did) else {
            return (None, None);
        };
        let card = known.card.as_ref().map(|card| card.bytes.clone());
        (Some(known.account.to_protobuf().to_vec()), card)
    }

    pub(super) fn account(&self, did: Did) -> Option<&AccountKey> {
        Some(&self.known.get(&did)?.account)
    }

    pub(super) fn len(&self) -> usize {
        self.known.len()
    }
}

#[cfg(test)]
mod tests {
    use overlane_core::identity::Account;
    use zeroize::Zeroizing;

    use super::*;

    fn account(number: usize) -> Account {
        let mut seed = [1; 32];
        seed[..8].copy_from_slice(&number.to_be_bytes());
        Account::ed25519(Zeroizing::new(seed)).unwrap()
    }

    #[test]
    fn law_the_least_recently_used_key_is_evicted() {
        let mut keys = Keys::default();
        let kept = account(0);
        assert!(keys.learn(kept.did(), kept.key()));
        assert!(!keys.learn(kept.did(), kept.key()));
        let first = account(1);
        for number in 1..KEYS_MAX {
            let account = account(number);
            assert!(keys.learn(account.did(), account.key()));
        }
        assert_eq!(keys.len(), KEYS_MAX);
        let key = SealingKey::of_account(kept.key());
        assert_eq!(keys.sealing_key(kept.did(), 0), key);
        let another = account(KEYS_MAX);
        assert!(keys.learn(another.did(), another.key()));
        assert_eq!((keys.len(), keys.order.len()), (KEYS_MAX, KEYS_MAX));
        assert_eq!(keys.sealing_key(kept.did(), 0), key);
        assert_eq!(keys.sealing_key(first.did(), 0), None);
    }
}
