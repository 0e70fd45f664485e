//! Requesting a delegation from an account whose key is stored elsewhere, and the text forms of the
//! request and the delegation.
//!
//! The delegatee signs the terms first, including the validity period. The account therefore signs
//! exactly what it was shown, and nobody can attach an account to someone else's key. Neither text
//! contains a secret.

use super::account::{Account, AccountKey, KeyError};
use super::delegatee::{Delegatee, DelegateeKey, Signature};
use super::delegation::{Delegation, DelegationError, Terms, possession};
use super::life::Life;
use crate::fault::Coded;
use crate::ids::{Did, NetworkId};
use crate::wire::cbor::record;
use crate::wire::word;
use std::fmt;
use std::str::FromStr;

const REQUEST_PREFIX: &str = "delegate:";
const DELEGATION_PREFIX: &str = "delegation:";

/// The maximum text length of a request or delegation. Longer text is not decoded.
const TEXT_MAX_BYTES: usize = 512;

record! {
    /// A request for a delegation: its terms, and the delegatee's proof of possession.
    ///
    /// Its encoding is the input of the account's signature: the terms and the proof of possession.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct DelegationRequest {
        terms: Terms [flat],
        possession: Signature,
    }
}

/// Why a request was not granted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Coded)]
pub enum GrantError {
    /// The delegation request is addressed to a different account.
    #[code("delegation/other_account", Usage)]
    #[remedy = "run `overlane key delegate REQUEST` in the home of that account"]
    #[error(
        "the request is addressed to account {asked}, but this is {own}: grant it where that \
         account's key is"
    )]
    OtherAccount {
        /// The account that the request names.
        asked: Did,
        /// The account that tried to grant it.
        own: Did,
    },
    /// The resulting delegation would be invalid.
    #[error(transparent)]
    Delegation(#[from] DelegationError),
    /// The account's key cannot sign.
    #[error(transparent)]
    Key(#[from] KeyError),
}

/// An error parsing a delegation request or a delegation from text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Coded)]
pub enum NotDelegationText {
    /// The text is not a complete delegation or delegation request.
    #[code("delegation/malformed", Usage)]
    #[remedy = "copy the whole output of `overlane key request`, or the whole output of `overlane key delegate`"]
    #[error(
        "invalid or incomplete delegation request: copy the whole output of `overlane key request`"
    )]
    Request,
    /// The text is not a delegation.
    #[code(like = Self::Request)]
    #[error("invalid or incomplete delegation: copy the whole output of `overlane key delegate`")]
    Delegation,
}

impl DelegationRequest {
    /// Creates a request for `account` to let `delegatee` sign for it.
    pub fn new(
        account: &AccountKey,
        delegatee: &Delegatee,
        network: NetworkId,
        life: Life,
    ) -> Self {
        let terms = Terms {
            delegatee: delegatee.key(),
            account: account.clone(),
            network,
            life,
        };
        let possession = possession(&terms, delegatee);
        Self { terms, possession }
    }

    /// The account that the request is addressed to.
    pub fn account(&self) -> &AccountKey {
        &self.terms.account
    }

    /// The key that would sign for it.
    pub fn delegatee(&self) -> &DelegateeKey {
        &self.terms.delegatee
    }

    /// The network on which the delegation would be valid.
    pub fn network(&self) -> NetworkId {
        self.terms.network
    }

    /// The requested validity period.
    pub fn life(&self) -> Life {
        self.terms.life
    }

    /// Signs the delegation with `account`, provided that it would be valid at `now_ms`.
    ///
    /// # Errors
    /// [`GrantError`]
    pub fn grant(self, account: &Account, now_ms: u64) -> Result<Delegation, GrantError> {
        let (asked, own) = (self.terms.account.did(), account.did());
        if asked != own {
            return Err(GrantError::OtherAccount { asked, own });
        }
        let granted = Delegation::grant(self.terms, self.possession, account)?;
        granted.check_life(now_ms)?;
        granted.check_signatures()?;
        Ok(granted)
    }
}

impl fmt::Display for DelegationRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&word::write(REQUEST_PREFIX, self))
    }
}

impl FromStr for DelegationRequest {
    type Err = NotDelegationText;

    fn from_str(text: &str) -> Result<Self, NotDelegationText> {
        word::read(REQUEST_PREFIX, text, TEXT_MAX_BYTES).ok_or(NotDelegationText::Request)
    }
}

impl fmt::Display for Delegation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&word::write(DELEGATION_PREFIX, self))
    }
}

impl FromStr for Delegation {
    type Err = NotDelegationText;

    fn from_str(text: &str) -> Result<Self, NotDelegationText> {
        word::read(DELEGATION_PREFIX, text, TEXT_MAX_BYTES).ok_or(NotDelegationText::Delegation)
    }
}

#[cfg(test)]
mod tests {
    use zeroize::Zeroizing;

    use super::*;
    use crate::identity::{DELEGATION_TTL_MAX_MS, DelegationReason, LifeError, VerifyContext};

    const NETWORK: NetworkId = NetworkId(7);
    const NOW_MS: u64 = 1_900_000_000_000;

    fn account(number: u8) -> Account {
        Account::secp256k1(Zeroizing::new([number; 32])).expect("an account")
    }

    fn request(of: &Account, ttl_ms: u64) -> (Delegatee, DelegationRequest) {
        let delegatee = Delegatee::from_seed(Zeroizing::new([9; 32]));
        let life = Life {
            issued_ms: NOW_MS,
            ttl_ms,
        };
        let request = DelegationRequest::new(of.key(), &delegatee, NETWORK, life);
        (delegatee, request)
    }

    #[test]
    fn a_grant_equals_a_direct_delegation() {
        let account = account(1);
        let (delegatee, request) = request(&account, 60_000);
        let text = request.to_string();
        let carried: DelegationRequest = text.parse().expect("a request");
        assert_eq!(carried, request);
        let granted = carried.grant(&account, NOW_MS + 10).expect("granted");
        let issued = Delegation::issue(&account, &delegatee, NETWORK, request.life());
        assert_eq!(Ok(&granted), issued.as_ref());
        let text = format!(" {granted}\n");
        let back: Delegation = text.parse().expect("a delegation");
        assert_eq!(back, granted);
        let context = |now_ms| VerifyContext {
            network: NETWORK,
            now_ms,
        };
        assert!(back.clone().verify(&context(NOW_MS + 60_000)).is_ok());
        let refused = back.verify(&context(NOW_MS + 60_001)).expect_err("over");
        assert_eq!(refused.code(), "delegation/expired");
    }

    #[test]
    fn an_account_grants_no_invalid_delegation() {
        let own = account(1);
        let (_, asked) = request(&account(2), 60_000);
        let refused = asked.grant(&own, NOW_MS).expect_err("another's");
        assert_eq!(refused.code(), "delegation/other_account");
        let (_, late) = request(&own, 60_000);
        let refused = late.grant(&own, NOW_MS + 60_001).expect_err("late");
        assert_eq!(refused.code(), "delegation/expired");
        let (_, long) = request(&own, DELEGATION_TTL_MAX_MS + 1);
        let Err(GrantError::Delegation(refused)) = long.grant(&own, NOW_MS) else {
            panic!("granted");
        };
        assert!(matches!(
            refused.reason,
            DelegationReason::Life(LifeError::TooLong { .. })
        ));
        // Substitute another delegatee key, or change terms that the delegatee has signed.
        let (_, honest) = request(&own, 60_000);
        let other = Delegatee::from_seed(Zeroizing::new([8; 32]));
        for change in [0, 1] {
            let mut forged = honest.clone();
            match change {
                0 => forged.terms.delegatee = other.key(),
                _ => forged.terms.life.ttl_ms += 1,
            }
            let refused = forged.grant(&own, NOW_MS).expect_err("forged");
            assert_eq!(refused.code(), "delegation/wrong_possession");
        }
    }

    #[test]
    fn corrupt_requests_and_delegations_are_refused() {
        let account = account(1);
        let (_, request) = request(&account, 60_000);
        let granted = request.clone().grant(&account, NOW_MS).expect("granted");
        let texts = [request.to_string(), granted.to_string()];
        for text in &texts {
            assert!(text.len() < TEXT_MAX_BYTES);
            for at in 0..text.len() {
                let other = if &text[at..=at] == "2" { "3" } else { "2" };
                let mut changed = text.clone();
                changed.replace_range(at..=at, other);
                assert!(changed.parse::<DelegationRequest>().is_err(), "{changed}");
                assert!(changed.parse::<Delegation>().is_err(), "{changed}");
            }
        }
        // Neither text parses as the other type.
        assert!(texts[0].parse::<Delegation>().is_err());
        assert!(texts[1].parse::<DelegationRequest>().is_err());
        let refused = "delegation:".parse::<Delegation>().expect_err("empty");
        assert_eq!(refused.code(), "delegation/malformed");
    }
}
