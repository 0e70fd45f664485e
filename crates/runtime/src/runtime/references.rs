//! The driver's state for references: pending requests, awaited promises and running services.

use std::collections::BTreeMap;
use std::sync::Arc;

use overlane_core::Did;
use overlane_peer::refs::{
    Ask, AskId, AskOptions, Block, Call as TableCall, CallId, Effect, Handle, ReferenceError,
    References, Reply, Token,
};
use overlane_peer::{BlockEvent, Now, Peer, SendId};
use overlane_relay::refs::table::{Local, LocalObject, LocalPromise};
use overlane_relay::refs::wire::{Body, Outcome, Slot};
use tokio::sync::{mpsc, oneshot};

use crate::refs::{
    Call, CallContext, Pending, Ref, STALE_HANDLE, SendBlocks, Service, Shared, serve,
};

pub(crate) enum Operation {
    Ask(Ask, AskOptions),
    ReleasePeer(Did),
}

pub(crate) struct Request {
    pub(crate) operation: Operation,
    /// The service of the object that the request exports or restores.
    pub(crate) service: Option<Arc<dyn Service>>,
    /// Keeps the request's references alive until the host has it.
    pub(crate) holds: Vec<Ref>,
    pub(crate) reply: oneshot::Sender<Result<ReferenceReply, ReferenceError>>,
}

/// The result of a request.
#[derive(Debug)]
pub(crate) enum ReferenceReply {
    Done,
    Ref(Ref),
    Pending(Pending),
    Token(Token),
}

/// A request that awaits its answer.
struct PendingRequest {
    service: Option<Arc<dyn Service>>,
    reply: oneshot::Sender<Result<ReferenceReply, ReferenceError>>,
}

pub(crate) struct ReferenceWaiters {
    shared: Arc<Shared>,
    asked: BTreeMap<AskId, PendingRequest>,
    next_ask: u64,
    awaited: BTreeMap<LocalPromise, oneshot::Sender<Outcome<Ref>>>,
    services: BTreeMap<LocalObject, mpsc::UnboundedSender<(CallContext, Call)>>,
    running: BTreeMap<CallId, CallContext>,
    /// The service of each object. Unlike its task, it outlasts a failure of the store.
    attached: BTreeMap<LocalObject, Arc<dyn Service>>,
    resumes_shares: bool,
    /// The callers that wait for blocks to be sent, by the id of their last block.
    sending_blocks: BTreeMap<SendId, oneshot::Sender<()>>,
}

impl ReferenceWaiters {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self {
            shared,
            asked: BTreeMap::new(),
            next_ask: 0,
            awaited: BTreeMap::new(),
            services: BTreeMap::new(),
            running: BTreeMap::new(),
            attached: BTreeMap::new(),
            resumes_shares: false,
            sending_blocks: BTreeMap::new(),
        }
    }

    /// Whether a reopened store's shared files are served even if they were not before.
    pub(crate) fn resuming_shares(self, resumes_shares: bool) -> Self {
        Self {
            resumes_shares,
            ..self
        }
    }

    /// Breaks the handles of the failed references. Returns the requests that attach the services of
    /// kept objects to the `reopened` ones.
    pub(crate) fn reopen(&mut self, reopened: &References) -> Vec<(AskId, Ask)> {
        self.shared.invalidate();
        let mut attached = std::mem::take(&mut self.attached);
        let mut asks = Vec::new();
        let (shared, resumes_shares) = (Arc::clone(&self.shared), self.resumes_shares);
        for (token, object, note) in reopened.offered() {
            let share = || crate::share::service_of(note, &shared).filter(|_| resumes_shares);
            if let Some(service) = attached.remove(&object).or_else(share) {
                let id = self.note(Some(service), oneshot::channel().0);
                asks.push((id, Ask::Attach(token)));
            }
        }
        asks
    }

    /// Whether handles of this generation are still valid.
    pub(crate) fn is_current(&self, generation: u64) -> bool {
        self.shared.generation() == generation
    }

    /// Passes a request to the peer.
    pub(crate) fn submit(&mut self, peer: &mut Peer, request: Request, now: Now) {
        let Request {
            operation,
            service,
            holds,
            reply,
        } = request;
        if holds
            .iter()
            .any(|handle| !self.is_current(handle.generation()))
        {
            let cause = STALE_HANDLE.to_owned();
            return drop(reply.send(Err(ReferenceError::StoreFailed { cause })));
        }
        if let Operation::Ask(Ask::Answer { call, .. }, _) = &operation {
            self.running.remove(call);
        }
        let id = self.note(service, reply);
        let submitted = peer.update_references(now, |references| match operation {
            Operation::Ask(ask, options) => references.ask_with(id, ask, options, now),
            Operation::ReleasePeer(did) => references.release_peer(id, did, now),
        });
        if submitted.is_none() {
            self.answer(id, Err(ReferenceError::NoStore));
        }
    }

    /// Notifies the handlers whose callers have given up.
    pub(crate) fn notify_abandoned(&mut self, peer: &mut Peer) {
        while let Some(call) = peer.poll_abandoned_call() {
            if let Some(context) = self.running.remove(&call) {
                context.abandon();
            }
        }
    }

    /// Registers a request's caller, and returns the request's id.
    fn note(
        &mut self,
        service: Option<Arc<dyn Service>>,
        reply: oneshot::Sender<Result<ReferenceReply, ReferenceError>>,
    ) -> AskId {
        let id = AskId(self.next_ask);
        self.next_ask += 1;
        self.asked.insert(id, PendingRequest { service, reply });
        id
    }

    /// The application has dropped its last handle of a reference.
    pub(crate) fn dropped(&mut self, local: Local) {
        if let Local::Promise(promise) = local {
            self.awaited.remove(&promise);
        }
    }

    pub(crate) fn send_blocks(&mut self, peer: &mut Peer, request: SendBlocks, now: Now) {
        let (to, id, mut last) = (request.to, request.id, None);
        for (index, bytes) in (0..=u8::MAX).zip(request.bytes.chunks(request.block_bytes)) {
            last = peer.send_block(to, Block { id, index, bytes }, now);
        }
        self.sending_blocks
            .extend(last.map(|last| (last, request.done)));
    }

    pub(crate) fn handle_block(&mut self, event: BlockEvent) {
        match event {
            BlockEvent::Sent(id) => drop(self.sending_blocks.remove(&id)),
            BlockEvent::Received(from, body) => self.shared.blocks.receive(from, &body),
        }
    }

    pub(crate) fn do_effect(&mut self, effect: Effect) {
        match effect {
            Effect::Answer(id, answer) => self.answer(id, answer),
            Effect::Call(call) => self.call(*call),
            Effect::Became { promise, outcome } => {
                let outcome = self.outcome(outcome);
                self.shared.resolve(promise, &outcome);
                if let Some(awaited) = self.awaited.remove(&promise) {
                    let _ = awaited.send(outcome);
                }
            }
            Effect::State { object, state } => self.shared.state(object, state),
            Effect::Detach(object) => {
                self.services.remove(&object);
                self.attached.remove(&object);
            }
            Effect::Ended {
                peer,
                code: "refs/ended",
                ..
            } => tracing::debug!(%peer, "released a node's references"),
            Effect::Ended { peer, code, text } => {
                tracing::warn!(%peer, code, "lost all references shared with a node: {text}");
            }
            Effect::Failed { cause } => {
                tracing::error!(cause, "the reference store failed");
                self.services.clear();
                self.running.clear();
                self.awaited.clear();
            }
            // The peer does these itself.
            Effect::Say { .. } | Effect::Taken => {}
        }
    }

    fn answer(&mut self, id: AskId, answer: Result<Reply, ReferenceError>) {
        let Some(PendingRequest { service, reply }) = self.asked.remove(&id) else {
            return;
        };
        let given = answer.map(|answer| match answer {
            Reply::Done => ReferenceReply::Done,
            Reply::Kept(token) => ReferenceReply::Token(token),
            Reply::Handle(handle) => {
                if let (Local::Object(object), Some(service)) = (handle.local, service) {
                    self.attach(object, service);
                }
                ReferenceReply::Ref(self.shared.hand(handle))
            }
            Reply::Promise(promise) => {
                let (tell, answer) = oneshot::channel();
                self.awaited.insert(promise, tell);
                let promise = self.shared.hand(Handle {
                    local: promise.into(),
                    state: crate::refs::RefState::Live,
                });
                ReferenceReply::Pending(Pending::new(promise, answer))
            }
        });
        // If the caller has stopped waiting, dropping the result releases its reference.
        let _ = reply.send(given);
    }

    fn attach(&mut self, object: LocalObject, service: Arc<dyn Service>) {
        self.attached.insert(object, Arc::clone(&service));
        let (calls, inbox) = mpsc::unbounded_channel();
        tokio::spawn(serve(service, inbox, Arc::clone(&self.shared)));
        self.services.insert(object, calls);
    }

    fn call(&mut self, call: TableCall) {
        let TableCall {
            id,
            target,
            from,
            body,
            again,
        } = call;
        let (bytes, refs) = crate::refs::split_body(self.body(body));
        let call = Call {
            from,
            bytes,
            refs,
            again,
            key: id.to_string(),
        };
        let context = CallContext::new(id, from, again);
        self.running.insert(id, context.clone());
        match self.services.get(&target) {
            // The task lives as long as it is listed here.
            Some(service) => drop(service.send((context, call))),
            None => tracing::error!(?target, "received a call to an object that has no service"),
        }
    }

    fn outcome(&self, outcome: Outcome<Handle>) -> Outcome<Ref> {
        match outcome {
            Outcome::Reference(of) => Outcome::Reference(self.shared.hand(of)),
            Outcome::Data(body) => Outcome::Data(self.body(body)),
            Outcome::Rejected(body) => Outcome::Rejected(self.body(body)),
            Outcome::Broken { reason, error } => Outcome::Broken { reason, error },
        }
    }

    fn body(&self, body: Body<Handle>) -> Body<Ref> {
        let slots = body.slots.into_iter().map(|slot| match slot {
            Slot::Ref(of) => Slot::Ref(self.shared.hand(of)),
            Slot::Broken(reason) => Slot::Broken(reason),
        });
        Body {
            slots: slots.collect(),
            bytes: body.bytes,
        }
    }
}
