//! The requests, replies and effects of references.

use std::fmt;
use std::sync::Arc;

use overlane_core::Did;
use overlane_core::transaction::Data;
use overlane_relay::refs::table::{Change, Local, LocalObject, LocalPromise};
use overlane_relay::refs::wire::{Body, Hardness, Outcome, Reason, Slot};

use super::{CallId, ReferenceError, Token};

/// Identifies a request until it is answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AskId(pub u64);

/// Identifies a commit until its result is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CommitId(pub u64);

/// A request about references.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Ask {
    /// Export a new object, whose calls are delivered from now on. Answered by [`Reply::Handle`].
    Export,
    /// Attach a service to a stored object of this node. Waiting calls are delivered first.
    /// Answered by [`Reply::Handle`].
    Attach(Token),
    /// Make a call. Answered by [`Reply::Promise`], and eventually by [`Effect::Became`].
    Send {
        /// The target: an object, or a promise of one.
        target: Local,
        /// The application's bytes.
        bytes: Vec<u8>,
        /// The references passed with them.
        refs: Vec<Local>,
    },
    /// Answer a call. Answered by [`Reply::Done`].
    Answer {
        /// The call.
        call: CallId,
        /// The result for its caller.
        outcome: Outcome<Local>,
    },
    /// Revoke one of this node's objects. Answered by [`Reply::Done`].
    Revoke {
        /// The object.
        object: LocalObject,
        /// Whether it also loses its identity.
        hardness: Hardness,
        /// The reason code.
        reason: Reason,
        /// A human-readable explanation.
        text: String,
    },
    /// Store a reference across restarts. Answered by [`Reply::Kept`].
    Keep {
        /// The reference.
        local: Local,
        /// The application's note for recognising it.
        note: Vec<u8>,
    },
    /// Get a handle of a stored reference. Answered by [`Reply::Handle`].
    Restore(Token),
    /// Delete a stored reference. Answered by [`Reply::Done`].
    Forget(Token),
    /// Grant a stored reference to any node that presents the secret with this digest. Answered by
    /// [`Reply::Done`].
    Admit(Token, [u8; 32]),
    /// Redeem a ticket's secret at another node. Answered by [`Reply::Promise`].
    Redeem(Did, [u8; 32]),
}

/// How [`References::ask_with`](crate::References::ask_with) handles a request.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AskOptions {
    /// An export or a call is replied to before it is durable, so that the next request can share its commit.
    /// The commit of an answer that starts a pipelined call waits briefly for the answer to that.
    pub is_early: bool,
    /// A handler makes the call, so it may use the room that is reserved against deadlocks.
    pub is_nested: bool,
    /// Releasing the call's promise does not mean that the caller has given up.
    pub is_one_way: bool,
    /// A call that has no room fails at once.
    pub never_waits: bool,
}

/// The reply to a request, once it is durable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// It is done.
    Done,
    /// A reference, which the application holds.
    Handle(Handle),
    /// The promise of an answer, which the application holds.
    Promise(LocalPromise),
    /// The token of a stored reference.
    Kept(Token),
}

/// One handle of a reference.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Handle {
    /// The reference.
    pub local: Local,
    /// Its current state.
    pub state: RefState,
}

/// The state of a reference.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum RefState {
    /// It can be called.
    Live,
    /// Its owner revoked it. It keeps its identity.
    Revoked(TakenBack),
    /// It was hard-revoked, or lost with the session to its node.
    Broken(TakenBack),
}

/// Why a reference no longer works.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct TakenBack {
    /// The reason code.
    pub reason: Reason,
    /// The owner's explanation; empty if it gave none.
    pub text: String,
}

/// A call to an object of this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Call {
    /// The id that its answer must name.
    pub id: CallId,
    /// The object.
    pub target: LocalObject,
    /// The node that sent or forwarded it; `None` for this node's own application.
    pub from: Option<Did>,
    /// Its content. Each reference is a handle.
    pub body: Body<Handle>,
    /// Whether an earlier process may already have delivered it.
    pub again: bool,
}

/// An output of [`References`](crate::References). Effects must be carried out in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Sign and send this message, and call `handle_said` when the send finishes.
    Say {
        /// The destination.
        peer: Did,
        /// The message.
        data: Data,
    },
    /// The reply to a request.
    Answer(AskId, Result<Reply, ReferenceError>),
    /// Answer this with [`Ask::Answer`].
    Call(Box<Call>),
    /// A promise that the application holds was resolved. Each reference is a handle.
    Became {
        /// The promise.
        promise: LocalPromise,
        /// Its resolution.
        outcome: Outcome<Handle>,
    },
    /// The state of a reference that the application holds has changed.
    State {
        /// The reference.
        object: LocalObject,
        /// Its new state.
        state: RefState,
    },
    /// The object can no longer be called, so its service can stop.
    Detach(LocalObject),
    /// The references shared with a node are lost.
    Ended {
        /// The node.
        peer: Did,
        /// The stable code of the cause.
        code: &'static str,
        /// A human-readable cause.
        text: String,
    },
    /// The store failed: everything is refused from now on.
    Failed {
        /// The store's error message.
        cause: String,
    },
    /// The oldest received message has been durably processed, so its dispatch slot is free.
    Taken,
}

/// A commit: all of these changes become durable, or none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Commit {
    /// The id that its result must name.
    pub id: CommitId,
    /// The rows.
    pub changes: Vec<Change>,
}

impl TakenBack {
    #[doc(hidden)]
    pub fn new(reason: Reason, text: &[u8]) -> Self {
        Self {
            reason,
            text: String::from_utf8_lossy(text).into_owned(),
        }
    }
}

impl fmt::Display for TakenBack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reason = self.reason;
        let words = match reason {
            _ if !self.text.is_empty() => &self.text,
            Reason::DISCONNECTED => "the session with its node was lost",
            Reason::CANNOT_SEND_TO_DATA => "it resolved to data, which cannot receive calls",
            Reason::UNDELIVERABLE => "a limit was reached on the way to it",
            Reason::RESOLVED_TO_PROMISE => "it resolved to another promise",
            Reason::BUSY => "its owner has too many unanswered calls from this node",
            Reason::SERVICE_ENDED => "its service has stopped",
            Reason::UNKNOWN_TICKET => "the node does not recognise the ticket",
            Reason(number) => return write!(f, "reason {number}"),
        };
        f.write_str(words)
    }
}

/// Maps the references in `outcome`.
pub(super) fn map_outcome<R, S>(outcome: Outcome<R>, name: impl FnMut(R) -> S) -> Outcome<S> {
    let mut name = name;
    match outcome {
        Outcome::Reference(of) => Outcome::Reference(name(of)),
        Outcome::Data(body) => Outcome::Data(map_body(body, name)),
        Outcome::Rejected(body) => Outcome::Rejected(map_body(body, name)),
        Outcome::Broken { reason, error } => Outcome::Broken { reason, error },
    }
}

/// Maps the references in `body`.
pub(super) fn map_body<R, S>(body: Body<R>, mut name: impl FnMut(R) -> S) -> Body<S> {
    let slots = body.slots.into_iter().map(|slot| match slot {
        Slot::Ref(of) => Slot::Ref(name(of)),
        Slot::Broken(reason) => Slot::Broken(reason),
    });
    Body {
        slots: slots.collect(),
        bytes: Arc::clone(&body.bytes),
    }
}
