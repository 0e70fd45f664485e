//! Fixtures for the unit tests of mail, here and in the peer.
#![allow(clippy::unwrap_used, reason = "a broken fixture must fail its test")]

use std::sync::Arc;

use overlane_core::identity::{
    Account, DELEGATION_TTL_DEFAULT_MS, Delegatee, Delegation, Life, Signer, Verified,
    VerifyContext,
};
use overlane_core::overlay::{OverlayId, Roster, Standing};
use overlane_core::replay::Now;
use overlane_core::seal::{SEALED_NAMESPACE, SealContext, SealingKey, seal};
use overlane_core::transaction::{
    Draft, Message, Namespace, PROOF_TTL_DEFAULT_MS, Payload, RelayFields, Transaction,
};
use overlane_core::{Did, NetworkId, TxId};
use overlane_policy::membership::Membership;
use zeroize::Zeroizing;

pub const NOW: Now = Now {
    wall_ms: 1_900_000_000_000,
    steady_ms: 1_000,
};

pub const NETWORK: NetworkId = NetworkId(7);
pub const AT: VerifyContext = VerifyContext {
    network: NETWORK,
    now_ms: NOW.wall_ms,
};

pub fn account(seed: u8) -> Account {
    Account::ed25519(Zeroizing::new([seed; 32])).unwrap()
}

pub fn signer(seed: u8) -> Arc<Signer> {
    let life = Life {
        issued_ms: NOW.wall_ms,
        ttl_ms: DELEGATION_TTL_DEFAULT_MS,
    };
    let delegatee = Delegatee::from_seed(Zeroizing::new([seed ^ 0x80; 32]));
    let delegation = Delegation::issue(&account(seed), &delegatee, NETWORK, life).unwrap();
    Arc::new(Signer::new(delegatee, delegation.verify(&AT).unwrap()).unwrap())
}

/// A payload that one account signs for another in this namespace.
pub fn signed(from: u8, destination: Did, namespace: &str, body: &[u8]) -> Payload {
    let life = Life {
        issued_ms: NOW.wall_ms,
        ttl_ms: PROOF_TTL_DEFAULT_MS,
    };
    let draft = Draft {
        destination,
        tx_id: TxId([1; 16]),
        sequence: 1,
        message: Message::Application {
            namespace: Namespace::new(namespace).unwrap(),
            body,
        },
        life,
    };
    let signer = signer(from);
    let transaction = Transaction::sign(&draft, &signer).unwrap();
    let relay = RelayFields::direct(destination);
    Payload::carry(transaction, relay, &signer, life).unwrap()
}

/// The body of a sealed mail from one account to another.
pub fn sealed(from: u8, to: u8, body: &[u8]) -> Vec<u8> {
    let (origin, destination) = (account(from).did(), account(to).did());
    let context = SealContext {
        network: NETWORK,
        origin,
        destination,
    };
    let key = SealingKey::of_account(account(to).key()).unwrap();
    let chat = Namespace::new("chat").unwrap();
    seal(&key, &context, chat, body, Zeroizing::new([9; 32])).unwrap()
}

/// A sealed mail from one account to another.
pub fn mail(from: u8, to: u8) -> Verified<Payload> {
    let body = sealed(from, to, b"hello");
    let payload = signed(from, account(to).did(), SEALED_NAMESPACE, &body);
    payload.verify(&AT).unwrap()
}

/// The view of account `own` in an overlay of accounts 1 to 4, of which `removed` are removed.
pub fn membership(own: u8, removed: &[u8]) -> Membership {
    let (owner, mut roster) = (signer(9), Roster::default());
    for seed in 1..=4 {
        let (since_ms, removed) = (1, removed.contains(&seed));
        roster.set(account(seed).did(), Standing { since_ms, removed });
    }
    let overlay = OverlayId {
        network: NETWORK,
        owner: owner.did(),
    };
    let mut membership = Membership::new(overlay, account(own).did());
    let roster = roster.sign(&owner).unwrap().into_inner();
    membership.handle_roster(roster, &signer(own)).unwrap();
    membership
}
