//! The reference store of a mesh node, and an application that records and echoes calls.

use std::collections::{BTreeMap, BTreeSet};

use overlane_core::Did;
use overlane_core::replay::Now;
use overlane_host::Report;
use overlane_peer::refs::{
    self, Ask, AskId, Call, CallId, Commit, Effect, Handle, ReferenceError, References, Reply,
};
use overlane_relay::refs::Limits;
use overlane_relay::refs::table::{Local, LocalPromise};
use overlane_relay::refs::wire::{Body, Outcome, Slot};

use super::Mesh;

#[derive(Default)]
pub(crate) struct RefsWorker {
    /// `None` if the node has no reference store.
    limits: Option<Limits>,
    pub(crate) rows: BTreeMap<Vec<u8>, Vec<u8>>,
    pub(crate) committing: Option<Commit>,
    /// The effects since the last start, other than calls.
    pub(crate) told: Vec<Effect>,
    /// The unanswered calls since the last start.
    pub(crate) calls: Vec<Call>,
    /// The bytes of every call that it has ever received.
    pub(crate) given: BTreeMap<CallId, Vec<u8>>,
    /// The calls in order of first arrival.
    pub(crate) order: Vec<CallId>,
    /// Whether a step answers a call with its own bytes.
    pub(crate) echoes: bool,
    /// The promises that it has received since the last start.
    promises: BTreeSet<LocalPromise>,
    last_ask: u64,
}

impl RefsWorker {
    pub(super) fn start(&self, own: Did, now: Now) -> Option<References> {
        let rows = Vec::from_iter(self.rows.clone());
        Some(References::open(own, self.limits?, &rows, now).unwrap())
    }

    pub(super) fn crash(&mut self, commit_lands: bool) {
        if let Some(commit) = self.committing.take().filter(|_| commit_lands) {
            self.write(&commit);
        }
        self.told.clear();
        self.calls.clear();
        self.promises.clear();
    }

    fn write(&mut self, commit: &Commit) {
        for change in &commit.changes {
            match &change.value {
                Some(value) => self.rows.insert(change.key.clone(), value.clone()),
                None => self.rows.remove(&change.key),
            };
        }
    }

    pub(super) fn record(&mut self, effect: Effect) {
        match effect {
            Effect::Call(call) => return self.record_call(*call),
            Effect::Answer(_, Ok(Reply::Promise(promise))) => _ = self.promises.insert(promise),
            Effect::Became { promise, .. } => {
                assert!(
                    self.promises.contains(&promise),
                    "an outcome before its promise"
                );
            }
            _ => {}
        }
        self.told.push(effect);
    }

    fn record_call(&mut self, call: Call) {
        let bytes = call.body.bytes.to_vec();
        if let Some(before) = self.given.get(&call.id) {
            assert!(call.again, "a call is given twice in one life");
            assert_eq!(before, &bytes, "one name, two calls");
        } else {
            self.order.push(call.id);
            self.given.insert(call.id, bytes);
        }
        for slot in &call.body.slots {
            if let Slot::Ref(Handle {
                local: Local::Promise(promise),
                ..
            }) = slot
            {
                self.promises.insert(*promise);
            }
        }
        self.calls.push(call);
    }
}

impl Mesh {
    /// Restarts the node with a reference store.
    pub(crate) fn with_references(&mut self, index: usize) {
        self.with_limited_references(index, refs::limits());
    }

    pub(crate) fn with_limited_references(&mut self, index: usize, limits: Limits) {
        self.nodes[index].refs.limits = Some(limits);
        self.start(index, true);
    }

    pub(crate) fn references(&self, index: usize) -> &References {
        let host = self.nodes[index].host.as_ref().expect("the node is up");
        host.peer().references().expect("the node has references")
    }

    /// Submits a request. Its result appears in [`answer`](Self::answer).
    pub(crate) fn ask_references(&mut self, index: usize, ask: Ask) -> AskId {
        self.nodes[index].refs.last_ask += 1;
        let (id, now) = (AskId(self.nodes[index].refs.last_ask), self.now(index));
        self.peer(index).ask_references(id, ask, now);
        self.drain(index);
        id
    }

    /// Releases one handle of a reference.
    pub(crate) fn release(&mut self, index: usize, local: Local) {
        let now = self.now(index);
        self.peer(index).let_go_of(local, 1, now);
        self.drain(index);
    }

    pub(crate) fn answer(&self, at: usize, id: AskId) -> Option<Result<Reply, ReferenceError>> {
        self.nodes[at].refs.told.iter().find_map(|told| match told {
            Effect::Answer(of, answer) if *of == id => Some(answer.clone()),
            _ => None,
        })
    }

    /// The outcome of a promise, if it has resolved.
    pub(crate) fn became(&self, at: usize, of: LocalPromise) -> Option<Outcome<Handle>> {
        self.nodes[at].refs.told.iter().find_map(|told| match told {
            Effect::Became { promise, outcome } if *promise == of => Some(outcome.clone()),
            _ => None,
        })
    }

    /// Makes the commit in flight durable.
    pub(crate) fn commit_references(&mut self, index: usize) {
        if let Some(commit) = self.nodes[index].refs.committing.take() {
            self.nodes[index].refs.write(&commit);
            self.report(index, Report::References(commit.id, Ok(())));
            self.run_instant_steps();
        }
    }

    /// Answers the node's oldest call with its own bytes.
    pub(crate) fn echo(&mut self, index: usize) {
        let call = self.nodes[index].refs.calls.remove(0);
        let (call, outcome) = (call.id, Outcome::Data(Body::data(&call.body.bytes)));
        self.ask_references(index, Ask::Answer { call, outcome });
    }
}
