//! A mesh of nodes with reference stores, and common operations on references.

use std::ops::{Deref, DerefMut};

use overlane_core::Did;
use overlane_peer::refs::Token;
use overlane_peer::refs::{
    Ask, Effect, Handle, REFERENCES_NAMESPACE, RefState, ReferenceError, Reply, TakenBack,
};
use overlane_relay::refs::Limits;
use overlane_relay::refs::table::{Local, LocalObject, LocalPromise};
use overlane_relay::refs::wire::Outcome;

use crate::mesh::{Mesh, Schedule, account};

pub(crate) struct Net(Mesh);

impl Deref for Net {
    type Target = Mesh;

    fn deref(&self) -> &Mesh {
        &self.0
    }
}

impl DerefMut for Net {
    fn deref_mut(&mut self) -> &mut Mesh {
        &mut self.0
    }
}

pub(crate) fn did(index: u8) -> Did {
    account(index).did()
}

impl Net {
    /// Creates fully linked nodes that echo calls, on a network without faults.
    pub(crate) fn new(count: usize, seed: u64) -> Self {
        Self::limited(count, seed, Limits::default())
    }

    pub(crate) fn limited(count: usize, seed: u64, limits: Limits) -> Self {
        let mut mesh = Mesh::new(count, seed);
        mesh.schedule = Schedule::Frames;
        for one in 0..count {
            mesh.with_limited_references(one, limits);
            mesh.nodes[one].refs.echoes = true;
            for other in 0..one {
                mesh.link(one, other);
            }
        }
        Self(mesh)
    }

    /// As [`new`](Self::new), without any link.
    pub(crate) fn unlinked(count: usize) -> Self {
        let mut mesh = Mesh::new(count, 0);
        mesh.schedule = Schedule::Frames;
        for index in 0..count {
            mesh.with_references(index);
            mesh.nodes[index].refs.echoes = true;
        }
        Self(mesh)
    }

    /// Submits a request, runs every step that takes no time, and returns the answer.
    pub(crate) fn asked(&mut self, at: usize, ask: Ask) -> Result<Reply, ReferenceError> {
        let id = self.ask_references(at, ask);
        self.run_steps();
        self.answer(at, id).expect("it is answered")
    }

    /// Answers the node's oldest call with a reference.
    pub(crate) fn resolve(&mut self, at: usize, local: Local) {
        let call = self.nodes[at].refs.calls.remove(0).id;
        let outcome = Outcome::Reference(local);
        assert_eq!(
            self.asked(at, Ask::Answer { call, outcome }),
            Ok(Reply::Done)
        );
    }

    pub(crate) fn export(&mut self, at: usize) -> Local {
        handle(self.asked(at, Ask::Export))
    }

    /// Makes a call and returns its promise.
    pub(crate) fn call(
        &mut self,
        at: usize,
        target: Local,
        bytes: &[u8],
        refs: &[Local],
    ) -> LocalPromise {
        promise(self.asked(at, send(target, bytes, refs)))
    }

    /// Exports and persists an object at `at`, with a ticket for `secret`. Returns the object and
    /// its token.
    pub(crate) fn share(&mut self, at: usize, secret: [u8; 32]) -> (Local, Token) {
        let local = self.export(at);
        let note = b"note".to_vec();
        let Ok(Reply::Kept(token)) = self.asked(at, Ask::Keep { local, note }) else {
            panic!("it is kept");
        };
        let digest = blake3::derive_key("overlane reference ticket", &secret);
        assert_eq!(self.asked(at, Ask::Admit(token, digest)), Ok(Reply::Done));
        (local, token)
    }

    /// Redeems one of `from`'s secrets at `at`.
    pub(crate) fn redeem(&mut self, at: usize, from: usize, secret: [u8; 32]) -> Outcome<Handle> {
        let did = self.nodes[from].did;
        let promise = promise(self.asked(at, Ask::Redeem(did, secret)));
        self.run_steps();
        let outcome = self.became(at, promise).expect("the door answers");
        self.release(at, promise.into());
        self.run_steps();
        outcome
    }

    /// Gives `at` a reference to an object of `from`.
    pub(crate) fn give(&mut self, from: usize, at: usize, secret: [u8; 32]) -> Local {
        match self.redeem(at, from, secret) {
            Outcome::Reference(handle) => handle.local,
            other => panic!("{other:?}"),
        }
    }

    /// Returns the last state that the node was notified of.
    pub(crate) fn state(&self, at: usize, object: Local) -> Option<RefState> {
        self.nodes[at]
            .refs
            .told
            .iter()
            .rev()
            .find_map(|told| match told {
                Effect::State { object: of, state } if Local::Object(*of) == object => {
                    Some(state.clone())
                }
                _ => None,
            })
    }

    pub(crate) fn ends_told(&self, at: usize) -> Vec<&'static str> {
        let told = self.nodes[at].refs.told.iter();
        told.filter_map(|told| match told {
            Effect::Ended { code, .. } => Some(*code),
            _ => None,
        })
        .collect()
    }

    /// Crashes, restarts and relinks the node. `lands` decides whether a commit in flight becomes
    /// durable.
    pub(crate) fn crash(&mut self, at: usize, lands: bool) {
        let linked =
            Vec::from_iter((0..self.nodes.len()).filter(|&it| it != at && self.linked(at, it)));
        self.0.crash(at, lands);
        self.start(at, true);
        for far in linked {
            self.link(at, far);
        }
    }

    /// Sends any bytes as a message of `from`'s references, and delivers them.
    pub(crate) fn inject(&mut self, from: usize, to: usize, body: &[u8]) {
        let to = self.nodes[to].did;
        self.send_in(from, to, REFERENCES_NAMESPACE, body);
        self.deliver_from(from);
    }

    /// The dispatch slots that the node's references hold.
    pub(crate) fn slots_held(&mut self, at: usize) -> usize {
        self.peer(at).queues()[3].0
    }

    /// Asserts that the node is idle, with nothing pending.
    pub(crate) fn assert_at_rest(&self, at: usize) {
        assert!(self.references(at).is_settled());
        for far in self.references(at).fars() {
            let link = far.link.expect("an epoch lasts");
            assert_eq!(
                (link.outbox, link.pending, link.tombstones, link.due),
                (0, 0, 0, 0),
                "{far:?}"
            );
        }
    }
}

pub(crate) fn send(target: Local, bytes: &[u8], refs: &[Local]) -> Ask {
    Ask::Send {
        target,
        bytes: bytes.to_vec(),
        refs: refs.to_vec(),
    }
}

pub(crate) fn handle(answer: Result<Reply, ReferenceError>) -> Local {
    match answer {
        Ok(Reply::Handle(handle)) => handle.local,
        other => panic!("{other:?}"),
    }
}

pub(crate) fn promise(answer: Result<Reply, ReferenceError>) -> LocalPromise {
    match answer {
        Ok(Reply::Promise(promise)) => promise,
        other => panic!("{other:?}"),
    }
}

pub(crate) fn object(local: Local) -> LocalObject {
    match local {
        Local::Object(object) => object,
        Local::Promise(_) => panic!("a promise"),
    }
}

/// Returns the reason for a broken outcome.
pub(crate) fn broken(outcome: &Outcome<Handle>) -> Option<(u32, String)> {
    match outcome {
        Outcome::Broken { reason, error } => {
            let text = String::from_utf8_lossy(error).into_owned();
            Some((reason.0, text))
        }
        _ => None,
    }
}

pub(crate) fn said(state: Option<RefState>) -> Option<(u32, String)> {
    match state {
        Some(RefState::Revoked(TakenBack { reason, text, .. }))
        | Some(RefState::Broken(TakenBack { reason, text, .. })) => Some((reason.0, text)),
        _ => None,
    }
}
