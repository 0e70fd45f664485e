//! This crate's part of the error catalogue.

use crate::Coded;
use crate::catalogue::Entry;
use crate::identity::LifeError;

/// The entries of each type that declares codes.
pub const ENTRIES: &[&[Entry]] = &[
    crate::e2e::SessionRefusal::ENTRIES,
    crate::group::GroupError::ENTRIES,
    crate::identity::DelegationReason::ENTRIES,
    crate::identity::GrantError::ENTRIES,
    crate::identity::KeyError::ENTRIES,
    crate::identity::NotDelegationText::ENTRIES,
    crate::identity::StatementReason::ENTRIES,
    crate::lane::CloseReason::ENTRIES,
    crate::lane::SendError::ENTRIES,
    crate::lane::Violation::ENTRIES,
    crate::lane::chunks::ChunkRefusal::ENTRIES,
    crate::mail::MailError::ENTRIES,
    crate::receipt::ReceiptError::ENTRIES,
    crate::replay::QuotaRefusal::ENTRIES,
    crate::replay::Refusal::ENTRIES,
    crate::ring::NotATicket::ENTRIES,
    crate::ring::RingError::ENTRIES,
    crate::ring::RingRefusal::ENTRIES,
    crate::ring::WhyUnreachable::ENTRIES,
    crate::seal::SealError::ENTRIES,
    crate::signal::SignalError::ENTRIES,
    crate::signal::SignalRefusal::ENTRIES,
    crate::store::StoreError::ENTRIES,
    crate::transaction::ForkError::ENTRIES,
    crate::transaction::MalformedPayload::ENTRIES,
    crate::transaction::SignError::ENTRIES,
    crate::transaction::VerifyError::ENTRIES,
    crate::wire::cbor::CborReason::ENTRIES,
    crate::wire::frame::FrameError::ENTRIES,
    DelegationLife::ENTRIES,
    PayloadLife::ENTRIES,
    SharedCode::ENTRIES,
    SignalLife::ENTRIES,
    StatementLife::ENTRIES,
];

/// The codes of errors in crates that do not depend on each other.
#[derive(Debug, Clone, Copy, Coded)]
pub enum SharedCode {
    /// The node has shut down.
    #[code("node/closed", Usage)]
    #[remedy(START)]
    NodeClosed,
    /// The delegation's lifetime is invalid.
    #[code("node/delegation", Usage)]
    #[remedy = "choose a lifetime of at most 30 days"]
    Delegation,
    /// The system's random number generator failed.
    #[code("node/random", RefusedByBound)]
    #[remedy(RANDOM)]
    Random,
    /// The overlay's owner or an administrator removed the named account. Its links, messages and mail are refused.
    #[code("overlay/removed", Rejected)]
    #[remedy = "if this node owns or administers the overlay, `{overlane} member readmit DID` undoes the removal; \
                otherwise ask the owner for that, or for a new ticket; if this node is the removed one, `{overlane} \
                doctor` says how to leave"]
    Removed,
    /// The transaction is addressed to another node, and this node cannot forward it.
    #[code("payload/wrong_destination", PeerMisbehaved)]
    #[remedy = "link the sender directly to the destination, with `overlane peer add URL` on the sender"]
    WrongDestination,
    /// The node's policy rejected the message. The replay window is unchanged, so the message can be admitted later.
    #[code("policy/refused_message", RefusedByBound)]
    #[remedy(NOTHING)]
    RefusedMessage,
    /// This node refused a message because its sender is blocked, or is not a contact while `accept` is "contacts". The
    /// sender was notified.
    #[code("policy/refused_sender", Rejected)]
    #[remedy = "to accept that sender, use `{overlane} contact add NAME DID` or `{overlane} contact unblock DID`"]
    RefusedSender,
    /// This node was restored, recovered or imported, so it may have forgotten that access was revoked. Until that is
    /// confirmed, it exchanges no messages, posts or calls with other nodes, hands out no mail, and accepts no
    /// application's token. Queued messages wait.
    #[code("policy/suspended", RefusedByBound)]
    #[remedy = "review the access that `{overlane} doctor` lists, then run `{overlane} restore --confirm`"]
    Suspended,
}

/// The codes of a [`LifeError`] of a delegation.
#[derive(Debug, Clone, Copy, Coded)]
pub(crate) enum DelegationLife {
    /// The delegation is dated in the future.
    #[code("delegation/from_the_future", RefusedByBound)]
    #[remedy(CLOCKS)]
    FromTheFuture,
    /// The delegation has expired.
    #[code("delegation/expired", RefusedByBound)]
    #[remedy = "a node with its own account key renews it automatically, so check the clocks; otherwise run \
                `{overlane} key request`, then `overlane key delegate REQUEST` where the account key is, then \
                `{overlane} key accept DELEGATION`"]
    Expired,
    /// The delegation has a longer lifetime than the protocol allows.
    #[code("delegation/life_too_long", RefusedByBound)]
    #[remedy(THEIRS)]
    TooLong,
}

impl From<&LifeError> for DelegationLife {
    fn from(error: &LifeError) -> Self {
        match error {
            LifeError::FromTheFuture { .. } => Self::FromTheFuture,
            LifeError::Expired { .. } => Self::Expired,
            LifeError::TooLong { .. } => Self::TooLong,
        }
    }
}

/// The codes of a [`LifeError`] of a statement.
#[derive(Debug, Clone, Copy, Coded)]
pub(crate) enum StatementLife {
    /// A signed statement is dated in the future.
    #[code("statement/from_the_future", RefusedByBound)]
    #[remedy(CLOCKS)]
    FromTheFuture,
    /// A contact card, hold proof, removal or roster has expired.
    #[code("statement/expired", RefusedByBound)]
    #[remedy = "check the clocks of both nodes with `date -u`; otherwise its issuer must renew it"]
    Expired,
    /// A signed statement has a longer lifetime than the protocol allows.
    #[code("statement/life_too_long", RefusedByBound)]
    #[remedy(THEIRS)]
    TooLong,
}

impl From<&LifeError> for StatementLife {
    fn from(error: &LifeError) -> Self {
        match error {
            LifeError::FromTheFuture { .. } => Self::FromTheFuture,
            LifeError::Expired { .. } => Self::Expired,
            LifeError::TooLong { .. } => Self::TooLong,
        }
    }
}

/// The codes of a [`LifeError`] of a payload.
#[derive(Debug, Clone, Copy, Coded)]
pub(crate) enum PayloadLife {
    /// The message's signature is dated in the future.
    #[code("payload/from_the_future", RefusedByBound)]
    #[remedy(CLOCKS)]
    FromTheFuture,
    /// The message's signature has expired.
    #[code("payload/expired", RefusedByBound)]
    #[remedy = "check the clocks of both nodes with `date -u`; send a new message only if the receiver confirms that \
                no copy arrived"]
    Expired,
    /// The message's signature has a longer lifetime than the protocol allows.
    #[code("payload/life_too_long", RefusedByBound)]
    #[remedy(THEIRS)]
    TooLong,
}

impl From<&LifeError> for PayloadLife {
    fn from(error: &LifeError) -> Self {
        match error {
            LifeError::FromTheFuture { .. } => Self::FromTheFuture,
            LifeError::Expired { .. } => Self::Expired,
            LifeError::TooLong { .. } => Self::TooLong,
        }
    }
}

/// The codes of a [`LifeError`] of an offer or an answer.
#[derive(Debug, Clone, Copy, Coded)]
pub(crate) enum SignalLife {
    /// The offer or answer is dated in the future.
    #[code("signal/from_the_future", RefusedByBound)]
    #[remedy(CLOCKS)]
    FromTheFuture,
    /// The offer or answer has expired.
    #[code("signal/expired", RefusedByBound)]
    #[remedy = "the dial is retried automatically; if this persists, check the clocks of both nodes with `date -u`"]
    Expired,
    /// The offer or answer has a longer lifetime than the protocol allows.
    #[code("signal/life_too_long", RefusedByBound)]
    #[remedy(THEIRS)]
    TooLong,
}

impl From<&LifeError> for SignalLife {
    fn from(error: &LifeError) -> Self {
        match error {
            LifeError::FromTheFuture { .. } => Self::FromTheFuture,
            LifeError::Expired { .. } => Self::Expired,
            LifeError::TooLong { .. } => Self::TooLong,
        }
    }
}
