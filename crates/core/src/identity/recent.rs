//! Remembers the delegations that a thread has verified last.
//!
//! Mail, hold proofs and stored messages carry their delegations in full, and most repeat those of the one before.
//! Decoding a delegation decompresses its keys, and checking it takes two signatures.
//!
//! Invariant: the cache changes no result. It matches whole delegations, and vouches only for their signatures, which
//! depend on neither the time nor the network.

use std::cell::RefCell;
use std::collections::VecDeque;

use super::Delegation;

/// The most delegations that one thread remembers. The oldest is forgotten, and verified again when it returns.
const RECENT_MAX: usize = 16;

thread_local! {
    /// The newest comes first.
    static RECENT: RefCell<VecDeque<Delegation>> = const { RefCell::new(VecDeque::new()) };
}

/// Returns `None` while the thread ends.
fn with<T>(action: impl FnOnce(&mut VecDeque<Delegation>) -> Option<T>) -> Option<T> {
    let result = RECENT.try_with(|recent| action(&mut *recent.try_borrow_mut().ok()?));
    result.ok().flatten()
}

/// The remembered delegation that has this encoding.
pub(super) fn decode(encoded: &[u8]) -> Option<Delegation> {
    with(|recent| {
        let found = recent.iter().find(|known| known.encoded() == encoded);
        found.cloned()
    })
}

/// Whether both signatures of this delegation are known to be valid.
pub(super) fn contains(delegation: &Delegation) -> bool {
    with(|recent| Some(recent.contains(delegation))) == Some(true)
}

/// Remembers a delegation whose signatures are both valid.
pub(super) fn insert(delegation: &Delegation) {
    with(|recent| {
        recent.truncate(RECENT_MAX - 1);
        recent.push_front(delegation.clone());
        Some(())
    });
}

#[cfg(test)]
mod tests {
    use super::super::run::tests::{CONTEXT, signer};
    use super::super::{DelegationReason, VerifyContext};
    use super::*;
    use crate::NetworkId;
    use crate::wire::cbor::{from_slice, to_vec};

    #[test]
    fn law_a_remembered_delegation_vouches_for_no_other_bytes() {
        let known = Delegation::clone(signer(1).delegation());
        let bytes = to_vec(&known);
        assert!(contains(&known));
        assert_eq!(decode(&bytes), Some(known));
        for position in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[position] ^= 1;
            if let Ok(forged) = from_slice::<Delegation>(&changed) {
                assert_eq!(to_vec(&forged), changed);
                assert!(forged.check_signatures().is_err(), "byte {position}");
                assert!(!contains(&forged), "byte {position}");
            }
        }
    }

    #[test]
    fn law_a_remembered_delegation_is_still_bound_to_its_time_and_network() {
        let known = Delegation::clone(signer(1).delegation());
        let reason = |context| known.clone().verify(&context).unwrap_err().reason;
        let later = VerifyContext {
            now_ms: known.life().last_ms() + 1,
            ..CONTEXT
        };
        let elsewhere = VerifyContext {
            network: NetworkId(8),
            ..CONTEXT
        };
        assert!(matches!(reason(later), DelegationReason::Life(_)));
        assert!(matches!(
            reason(elsewhere),
            DelegationReason::WrongNetwork { .. }
        ));
    }

    #[test]
    fn the_oldest_delegation_is_forgotten() {
        let all = Vec::from_iter((0..=RECENT_MAX as u8).map(signer));
        assert!(!contains(all[0].delegation()));
        assert!(all[1..].iter().all(|signer| contains(signer.delegation())));
        assert!(all[0].delegation().check_signatures().is_ok());
    }
}
