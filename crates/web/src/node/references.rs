//! Calls to references on other nodes. A tab exports none of its own.

use bytes::Bytes;
use overlane_core::ordered::OrderedMap;
use overlane_peer::Now;
use overlane_peer::refs::{self, Ask, AskId, CallError, Effect, Handle, TakenBack};
use overlane_relay::refs::table::{Local, LocalPromise};
use overlane_relay::refs::wire::{Body, Outcome, Slot};
use overlane_storage_web::now;

use super::{Driver, Node, Reply};
use crate::error::Result;

/// A reference that is released on drop.
pub(super) struct Ref {
    node: Node,
    pub(super) local: Local,
}

impl Drop for Ref {
    fn drop(&mut self) {
        let local = self.local;
        self.node
            .shared
            .post(move |driver| driver.host.peer_mut().let_go_of(local, 1, now()));
    }
}

/// The body of a response, and its first reference.
type Response = Result<(Bytes, Option<Ref>), CallError>;

/// The callers that wait: first for their call to be stored, then for its response.
#[derive(Default)]
pub(super) struct Calls {
    asked: OrderedMap<AskId, Reply<Result<Response>>>,
    promised: OrderedMap<LocalPromise, Reply<Result<Response>>>,
}

impl Driver {
    pub(super) fn do_reference_effect(&mut self, node: &Node, effect: Effect, now: Now) {
        let calls = &mut self.calls;
        match effect {
            Effect::Answer(id, answer) => match (calls.asked.remove(&id), answer) {
                (Some(reply), Ok(refs::Reply::Promise(promise))) => {
                    calls.promised.insert(promise, reply);
                }
                (Some(reply), Err(error)) => drop(reply.send(Err(error.into()))),
                _ => {}
            },
            Effect::Became { promise, outcome } => {
                let response = response(node, outcome);
                if let Some(reply) = calls.promised.remove(&promise) {
                    let _ = reply.send(Ok(response));
                    self.host.peer_mut().let_go_of(promise.into(), 1, now);
                }
            }
            _ => {}
        }
    }
}

fn response(node: &Node, outcome: Outcome<Handle>) -> Response {
    let hold = |handle: Handle| Ref {
        node: node.clone(),
        local: handle.local,
    };
    let split = |body: Body<Handle>| {
        let refs = body.slots.into_iter().filter_map(|slot| match slot {
            Slot::Ref(handle) => Some(hold(handle)),
            Slot::Broken(_) => None,
        });
        // Every reference is wrapped, so that the unused ones are released.
        let first = refs.reduce(|first, _| first);
        (Bytes::copy_from_slice(&body.bytes), first)
    };
    match outcome {
        Outcome::Reference(handle) => Ok((Bytes::new(), Some(hold(handle)))),
        Outcome::Data(body) => Ok(split(body)),
        Outcome::Rejected(body) => Err(CallError::Refused(split(body).0)),
        Outcome::Broken { reason, error } => Err(CallError::Broken(TakenBack::new(reason, &error))),
    }
}

impl Node {
    /// Makes a request that is answered with a promise, and returns a future for its resolution.
    pub(super) fn call(&self, ask: Ask) -> impl Future<Output = Result<Response>> + use<> {
        let (id, node) = (AskId(self.shared.next_id()), self.clone());
        let answer = self.shared.ask(move |driver, reply| {
            driver.calls.asked.insert(id, reply);
            driver.host.peer_mut().ask_references(id, ask, now());
        });
        async move { node.answer(answer).await? }
    }
}
