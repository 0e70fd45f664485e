//! Calls and their answers.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use overlane_core::Did;
use overlane_relay::refs::table::Local;
use overlane_relay::refs::wire::{Body, Outcome, Reason, Slot};
use tokio::sync::oneshot;

use super::{CallError, Ref, TakenBack};

/// A call to a service.
#[derive(Debug)]
pub struct Call {
    /// The node that sent or forwarded the call; `None` for a local call.
    pub from: Option<Did>,
    /// The request body.
    pub bytes: Bytes,
    /// The references in the request. A hard-revoked one is replaced by the reason.
    pub refs: Vec<Result<Ref, TakenBack>>,
    /// Whether the call may already have been delivered before a restart. A service that is not
    /// idempotent should then check [`key`](Self::key).
    pub again: bool,
    /// A unique key that is the same on every delivery of this call.
    pub key: String,
}

/// A service's response to a call.
#[derive(Debug)]
pub enum Answer {
    /// A body and the references in it.
    Data(Bytes, Vec<Ref>),
    /// A reference. Calls pipelined on the response are delivered to it.
    Reference(Ref),
    /// A rejection with a service-defined body.
    Refused(Bytes),
}

impl Answer {
    /// A response without references.
    pub fn bytes(bytes: impl Into<Bytes>) -> Self {
        Self::Data(bytes.into(), Vec::new())
    }

    /// A rejection with a text body.
    pub fn refuse(why: &str) -> Self {
        Self::Refused(Bytes::copy_from_slice(why.as_bytes()))
    }

    /// Converts it to an outcome, and the references that must stay alive until that is submitted.
    pub(super) fn into_outcome(self) -> (Outcome<Local>, Vec<Ref>) {
        match self {
            Self::Data(bytes, refs) => {
                let body = Body {
                    slots: refs.iter().map(|of| Slot::Ref(of.local())).collect(),
                    bytes: bytes.as_ref().into(),
                };
                (Outcome::Data(body), refs)
            }
            Self::Reference(of) if matches!(of.local(), Local::Object(_)) => {
                (Outcome::Reference(of.local()), vec![of])
            }
            Self::Reference(of) => (Outcome::broken(Reason::RESOLVED_TO_PROMISE), vec![of]),
            Self::Refused(bytes) => (Outcome::Rejected(Body::data(&bytes)), Vec::new()),
        }
    }
}

/// A successful response, as the caller receives it.
#[derive(Debug)]
pub struct Reply {
    /// The response body.
    pub bytes: Bytes,
    /// The references in the response. An [`Answer::Reference`] gives exactly one.
    pub refs: Vec<Result<Ref, TakenBack>>,
}

/// A future for a call's response. Dropping it does not cancel the call, but its handler can
/// [notice](super::CallContext::abandoned) that.
#[derive(Debug)]
pub struct Pending {
    promise: Ref,
    answer: oneshot::Receiver<Outcome<Ref>>,
}

impl Pending {
    pub(crate) fn new(promise: Ref, answer: oneshot::Receiver<Outcome<Ref>>) -> Self {
        Self { promise, answer }
    }

    /// A reference to the future response. It can be called or passed on before the response
    /// arrives, which saves a round trip (promise pipelining).
    pub fn promise(&self) -> Ref {
        self.promise.clone()
    }
}

impl Future for Pending {
    type Output = Result<Reply, CallError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let answer = Pin::new(&mut self.answer).poll(context);
        answer.map(|answer| answer.map_or(Err(CallError::Closed), reply))
    }
}

/// The object that a promise stands for, or why it cannot be called.
pub(super) fn resolution(outcome: &Outcome<Ref>) -> Result<Ref, TakenBack> {
    match outcome {
        Outcome::Reference(object) => Ok(object.clone()),
        Outcome::Data(_) => Err(TakenBack::new(Reason::CANNOT_SEND_TO_DATA, &[])),
        Outcome::Rejected(_) => Err(TakenBack::new(
            Reason::CANNOT_SEND_TO_DATA,
            b"its call was refused",
        )),
        Outcome::Broken { reason, error } => Err(TakenBack::new(*reason, error)),
    }
}

fn reply(outcome: Outcome<Ref>) -> Result<Reply, CallError> {
    match outcome {
        Outcome::Reference(of) => Ok(Reply {
            bytes: Bytes::new(),
            refs: vec![Ok(of)],
        }),
        Outcome::Data(body) => {
            let (bytes, refs) = split_body(body);
            Ok(Reply { bytes, refs })
        }
        Outcome::Rejected(body) => Err(CallError::Refused(split_body(body).0)),
        Outcome::Broken { reason, error } => Err(CallError::Broken(TakenBack::new(reason, &error))),
    }
}

/// Splits a body into its bytes and its references.
pub(crate) fn split_body(body: Body<Ref>) -> (Bytes, Vec<Result<Ref, TakenBack>>) {
    let slots = body.slots.into_iter().map(|slot| match slot {
        Slot::Ref(of) => Ok(of),
        Slot::Broken(reason) => Err(TakenBack::new(reason, &[])),
    });
    (Bytes::copy_from_slice(&body.bytes), slots.collect())
}
