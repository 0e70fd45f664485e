//! The errors of reference operations.

use overlane_core::codes::SharedCode;
use overlane_core::{Coded, Did};
use overlane_relay::refs;

use super::{EXPORTS_MAX, FARS_MAX, KEPT_MAX, NOTE_MAX_BYTES, TICKETS_MAX};

/// An error of a reference operation. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum ReferenceError {
    /// The node was built without a reference store, so references and file sharing are disabled.
    #[code("refs/no_store", StoreFailedClosed)]
    #[remedy = "start it with `Node::open`, or call `NodeBuilder::refs_store`"]
    #[error("references are disabled: this node has no reference store")]
    NoStore,
    /// The reference store failed.
    #[code(like = refs::store::StoreError::<()>::Store)]
    #[error("reference store failed, so references are unavailable: {cause}")]
    StoreFailed {
        /// The store's error message.
        cause: String,
    },
    /// The reference tables refused the operation.
    #[error(transparent)]
    Tables(#[from] refs::SendError),
    /// The node has reached its limit of exported services.
    #[code("refs/exports_full", RefusedByBound)]
    #[remedy = "find unused ones with `{overlane} ref list`, then revoke and drop them"]
    #[error("too many exported services (limit {EXPORTS_MAX}): revoke and drop one")]
    ExportsFull,
    /// The node has reached its limit of stored references.
    #[code("refs/kept_full", RefusedByBound)]
    #[remedy = "find unused references with `{overlane} ref list`, and remove them with `{overlane} ref drop NUMBER`"]
    #[error("too many stored references (limit {KEPT_MAX}): drop one")]
    KeptFull,
    /// The note attached to a stored reference is too long.
    #[code("refs/note_too_long", Rejected)]
    #[remedy = "shorten the note; the error states the limit"]
    #[error("note too long: {bytes} bytes (limit {NOTE_MAX_BYTES})")]
    NoteTooLong {
        /// Its length.
        bytes: usize,
    },
    /// The reference has reached its limit of tickets.
    #[code("refs/tickets_full", RefusedByBound)]
    #[remedy = "reuse a ticket, or create a new reference with `{overlane} share FILE`"]
    #[error("too many tickets for this reference (limit {TICKETS_MAX})")]
    TicketsFull,
    /// No stored reference has that number.
    #[code("refs/not_kept", Usage)]
    #[remedy = "list the references with `{overlane} ref list`"]
    #[error("no stored reference has number {number}")]
    NotKept {
        /// The number.
        number: u64,
    },
    /// The operation needs a reference that this node owns.
    #[code(like = refs::SendError::NotOwner)]
    #[error("only the node that owns the reference can do that")]
    NotOwn,
    /// The reference cannot be dropped while other nodes hold it.
    #[code("refs/held_elsewhere", RefusedByBound)]
    #[remedy = "revoke it first with `{overlane} ref revoke NUMBER --reason TEXT`"]
    #[error("the reference is held by other nodes ({holders}): revoke it first")]
    HeldElsewhere {
        /// The number of holders.
        holders: usize,
    },
    /// The call has already been answered, or its caller is gone.
    #[code("refs/no_such_call", Usage)]
    #[remedy(NOTHING)]
    #[error("the call was already answered, or its caller is gone")]
    NoSuchCall,
    /// There is no link or route to the node.
    #[code("refs/unreachable", Unreachable)]
    #[remedy = "check that it is online with `{overlane} doctor peer DID`"]
    #[error(
        "no link or route to {peer}: check that it is online, and join its ring or add it as a peer"
    )]
    Unreachable {
        /// The node.
        peer: Did,
    },
    /// The peer does not reply to reference requests.
    #[code("refs/no_answer", Unreachable)]
    #[remedy = "check that it has a reference store, free disk space and room for new senders"]
    #[error(
        "{peer} does not reply to reference requests: it may have no reference store, or be at its \
         limit of new senders; run `overlane doctor` there"
    )]
    NoAnswer {
        /// The node.
        peer: Did,
    },
    /// The node shares references with the maximum number of peers, and can evict none.
    #[code("refs/peers_full", RefusedByBound)]
    #[remedy = "on that node, list them with `{overlane} ref peers`, and release one with `{overlane} ref release DID`"]
    #[error("references are shared with too many nodes (limit {FARS_MAX}): release one")]
    PeersFull,
    /// The other node shares references with too many nodes.
    #[code(like = Self::PeersFull)]
    #[error(
        "{peer} shares references with too many nodes, and can evict none: its operator must release one"
    )]
    OwnerFull {
        /// The node.
        peer: Did,
    },
    /// The node shares no references with that peer.
    #[code("refs/no_such_peer", Usage)]
    #[remedy = "list the peers with `{overlane} ref peers`"]
    #[error("no references are shared with {peer}")]
    NoSuchPeer {
        /// The node.
        peer: Did,
    },
    /// A program with several nodes passed one node's reference to another.
    #[code("refs/foreign", Usage)]
    #[remedy = "issue a ticket on the first node, and redeem it on the second"]
    #[error("the reference belongs to another node of this program: pass it through a ticket")]
    Foreign,
    /// Too many requests are waiting for a reference session with this peer.
    #[code("refs/too_many_waiting", RefusedByBound)]
    #[remedy = "retry when some have finished"]
    #[error("too many requests are waiting for a reference session with {peer}")]
    TooManyWaiting {
        /// The node.
        peer: Did,
    },
    /// The reference belongs to this node.
    #[code("refs/to_itself", Usage)]
    #[remedy = "use the ticket on another node"]
    #[error("{did} is this node's own DID")]
    ToItself {
        /// This node.
        did: Did,
    },
    /// The node has shut down.
    #[code(like = SharedCode::NodeClosed)]
    #[error("the node has shut down")]
    Closed,
}
