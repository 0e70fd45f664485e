//! Test accounts, signers and messages.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use overlane_core::identity::{
    Account, DELEGATION_TTL_DEFAULT_MS, DELEGATION_TTL_MAX_MS, Delegatee, Delegation, Life,
    SignatureCache, Signer, VerifyContext,
};
use overlane_core::transaction::{Data, Message, Namespace};
use overlane_core::wire::cbor::to_vec;
use overlane_core::{Class, NetworkId};
use zeroize::Zeroizing;

use super::NETWORK;

thread_local! {
    /// The signatures that this test has made. Verifying them again would take a third of its time.
    pub(super) static SIGNATURES: SignatureCache = SignatureCache::default();
}

/// A signer of its own account, under a delegation issued at `issued_ms`.
pub(crate) fn signer(number: u8, network: NetworkId, issued_ms: u64) -> Arc<Signer> {
    type Made = BTreeMap<(u8, NetworkId, u64), Arc<Signer>>;
    // Cached, because the meshes of one test share their accounts.
    thread_local!(static MADE: RefCell<Made> = RefCell::default());
    let make = || delegatee_of(number, number, network, issued_ms);
    MADE.with_borrow_mut(|made| {
        let named = made.entry((number, network, issued_ms));
        Arc::clone(named.or_insert_with(make))
    })
}

/// A signer of account `number` with another delegatee.
pub(crate) fn delegatee_of(
    number: u8,
    delegatee: u8,
    network: NetworkId,
    issued_ms: u64,
) -> Arc<Signer> {
    signer_of(&account(number), delegatee, network, issued_ms)
}

/// The account of this number.
pub(crate) fn account(number: u8) -> Account {
    Account::ed25519(Zeroizing::new([number + 1; 32])).unwrap()
}

/// A signer of this account.
pub(crate) fn signer_of(
    account: &Account,
    delegatee: u8,
    network: NetworkId,
    issued_ms: u64,
) -> Arc<Signer> {
    let ttl_ms = DELEGATION_TTL_DEFAULT_MS;
    delegate(account, delegatee, network, Life { issued_ms, ttl_ms })
}

/// A signer of account `number` under a delegation of the longest lifetime.
pub(crate) fn yearly_signer(number: u8, issued_ms: u64) -> Arc<Signer> {
    let ttl_ms = DELEGATION_TTL_MAX_MS;
    delegate(
        &account(number),
        number,
        NETWORK,
        Life { issued_ms, ttl_ms },
    )
}

fn delegate(account: &Account, delegatee: u8, network: NetworkId, life: Life) -> Arc<Signer> {
    let delegatee = Delegatee::from_seed(Zeroizing::new([delegatee + 101; 32]));
    let context = VerifyContext {
        network,
        now_ms: life.issued_ms,
    };
    let delegation = Delegation::issue(account, &delegatee, network, life).unwrap();
    let delegation = delegation.verify(&context).unwrap();
    let signer = Signer::new(delegatee, delegation).unwrap();
    Arc::new(SIGNATURES.with(|cache| signer.recording_in(cache)))
}

/// A message of this class.
pub(crate) fn data(class: Class, body: &[u8]) -> Data {
    let message = match class {
        Class::Control => Message::Control(body),
        Class::Storage => Message::Storage(body),
        Class::E2e => Message::E2e(body),
        Class::Application => return data_in("test", body),
    };
    Data::parse_large(to_vec(&message)).unwrap()
}

/// An application's message in this namespace.
pub(crate) fn data_in(namespace: &str, body: &[u8]) -> Data {
    let message = Message::Application {
        namespace: Namespace::new(namespace).unwrap(),
        body,
    };
    Data::parse_large(to_vec(&message)).unwrap()
}
