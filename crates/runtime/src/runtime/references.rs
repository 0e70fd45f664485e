//! The driver's state for references: pending requests, awaited promises and running services.

use std::collections::BTreeMap;
use std::sync::Arc;

use overlane_core::Did;
use overlane_link::Links;
use overlane_peer::refs::{
    Ask, AskId, AskOptions, Block, Call as TableCall, CallId, Effect, Handle, ReferenceError,
    References, Reply, Token,
};
use overlane_peer::{BlockEvent, Now, Peer, SendId};
use overlane_relay::refs::table::{Local, LocalObject, LocalPromise};
use overlane_relay::refs::wire::{Body, Outcome, Reason, Slot};
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;

use crate::refs::{
    Call, CallContext, Incoming, Pending, Ref, STALE_HANDLE, SendBlocks, Service, Shared, serve,
};

const CALLER_STORE_FAILED: &str =
    "this node's reference store failed during the call, which may still run";

const OWNER_STORE_FAILED: &str =
    "the call ran, but its owner's store failed and lost the references in its result";

pub(crate) enum Operation {
    Ask(Ask, AskOptions),
    ReleasePeer(Did),
    Detach { token: Token, has_crashed: bool },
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
    purpose: Purpose,
    service: Option<Arc<dyn Service>>,
    reply: oneshot::Sender<Result<ReferenceReply, ReferenceError>>,
}

/// What the driver must know about a request when its answer comes.
#[derive(Clone, Copy)]
enum Purpose {
    Export,
    Answer(CallId),
    Detach(LocalObject),
    Other,
}

/// A call from its start until its answer is durable. It outlasts a failure of the store, and so runs only once.
struct Running {
    context: CallContext,
    /// The answer for a reopened store, once the handler has returned.
    answer: Option<Outcome<Local>>,
}

struct ServiceTask {
    calls: mpsc::UnboundedSender<Incoming>,
    task: AbortHandle,
}

/// A call that starts at the end of the turn, when the promises in it have got the outcomes that are known.
struct Starting {
    calls: mpsc::UnboundedSender<Incoming>,
    incoming: Incoming,
}

pub(crate) struct ReferenceWaiters {
    shared: Arc<Shared>,
    asked: BTreeMap<AskId, PendingRequest>,
    next_ask: u64,
    awaited: BTreeMap<LocalPromise, oneshot::Sender<Outcome<Ref>>>,
    services: BTreeMap<LocalObject, ServiceTask>,
    starting: Vec<Starting>,
    running: BTreeMap<CallId, Running>,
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
            starting: Vec::new(),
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

    /// Breaks the handles of the failed references. Returns the requests that give the `reopened` ones the answers
    /// that were not stored, and the services of kept objects.
    pub(crate) fn reopen(&mut self, reopened: &References) -> Vec<(AskId, Ask)> {
        self.shared.invalidate();
        let mut attached = std::mem::take(&mut self.attached);
        let mut asks = Vec::new();
        for (call, running) in std::mem::take(&mut self.running) {
            if !reopened.is_unanswered(call) {
                running.context.abandon();
                continue;
            }
            if let Some(outcome) = running.answer.clone() {
                asks.push((
                    self.note(Purpose::Answer(call), None, oneshot::channel().0),
                    Ask::Answer { call, outcome },
                ));
            }
            self.running.insert(call, running);
        }
        let (shared, resumes_shares) = (Arc::clone(&self.shared), self.resumes_shares);
        for (token, object, note) in reopened.offered() {
            let share = || crate::share::service_of(note, &shared).filter(|_| resumes_shares);
            if let Some(service) = attached.remove(&object).or_else(share) {
                let id = self.note(Purpose::Other, Some(service), oneshot::channel().0);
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
            mut operation,
            service,
            holds,
            reply,
        } = request;
        let is_stale = holds
            .iter()
            .any(|handle| !self.is_current(handle.generation()));
        let purpose = match &mut operation {
            Operation::Ask(Ask::Answer { call, outcome }, _) => {
                let lasting = if holds.is_empty() {
                    outcome.clone()
                } else {
                    disconnected(OWNER_STORE_FAILED)
                };
                if is_stale {
                    outcome.clone_from(&lasting);
                }
                if let Some(running) = self.running.get_mut(call) {
                    running.answer = Some(lasting);
                }
                Purpose::Answer(*call)
            }
            _ if is_stale => {
                let cause = STALE_HANDLE.to_owned();
                return drop(reply.send(Err(ReferenceError::StoreFailed { cause })));
            }
            Operation::Ask(Ask::Export, _) => Purpose::Export,
            Operation::Detach { token, .. } => {
                let mut offered = peer.references().into_iter().flat_map(References::offered);
                offered
                    .find(|(offered, ..)| offered == token)
                    .map_or(Purpose::Other, |(_, object, _)| Purpose::Detach(object))
            }
            _ => Purpose::Other,
        };
        let id = self.note(purpose, service, reply);
        let submitted = peer.update_references(now, |references| match operation {
            Operation::Ask(ask, options) => references.ask_with(id, ask, options, now),
            Operation::ReleasePeer(did) => references.release_peer(id, did, now),
            Operation::Detach { token, has_crashed } => {
                references.detach_service(id, token, has_crashed, now)
            }
        });
        if submitted.is_none() {
            self.answer(id, Err(ReferenceError::NoStore));
        }
    }

    /// Starts calls, and carries out the outputs that are not effects.
    pub(crate) fn end_turn(&mut self, peer: &mut Peer, links: &Links) {
        for Starting { calls, incoming } in self.starting.drain(..) {
            // A detached service's calls stay stored.
            let _ = calls.send(incoming);
        }
        let Some(references) = peer.references_mut() else {
            return;
        };
        while let Some(call) = references.poll_abandoned() {
            if let Some(running) = self.running.get(&call) {
                running.context.abandon();
            }
        }
        while let Some(object) = references.poll_released() {
            self.shared.note_released(object);
        }
        while let Some((owner, url)) = references.poll_dial() {
            tokio::spawn(redial(links.clone(), Arc::clone(&self.shared), owner, url));
        }
    }

    /// Registers a request's caller, and returns the request's id.
    fn note(
        &mut self,
        purpose: Purpose,
        service: Option<Arc<dyn Service>>,
        reply: oneshot::Sender<Result<ReferenceReply, ReferenceError>>,
    ) -> AskId {
        let id = AskId(self.next_ask);
        self.next_ask += 1;
        self.asked.insert(
            id,
            PendingRequest {
                purpose,
                service,
                reply,
            },
        );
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
                for awaited in std::mem::take(&mut self.awaited).into_values() {
                    let _ = awaited.send(disconnected(CALLER_STORE_FAILED));
                }
            }
            // The peer does these itself.
            Effect::Say { .. } | Effect::Taken => {}
        }
    }

    fn answer(&mut self, id: AskId, answer: Result<Reply, ReferenceError>) {
        let Some(PendingRequest {
            purpose,
            service,
            reply,
        }) = self.asked.remove(&id)
        else {
            return;
        };
        match purpose {
            Purpose::Answer(call) if !matches!(answer, Err(ReferenceError::StoreFailed { .. })) => {
                self.running.remove(&call);
            }
            Purpose::Detach(object) => self.stop(object),
            _ => {}
        }
        let given = answer.map(|answer| match answer {
            Reply::Done => ReferenceReply::Done,
            Reply::Kept(token) => ReferenceReply::Token(token),
            Reply::Handle(handle) => {
                if let (Local::Object(object), Some(service)) = (handle.local, service) {
                    self.attach(object, service);
                }
                let reference = self.shared.hand(handle);
                if matches!(purpose, Purpose::Export) {
                    reference.set_new(true);
                }
                ReferenceReply::Ref(reference)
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
        let task = tokio::spawn(serve(service, inbox, Arc::clone(&self.shared))).abort_handle();
        self.services.insert(object, ServiceTask { calls, task });
    }

    /// Drops a service together with its running calls.
    fn stop(&mut self, object: LocalObject) {
        self.attached.remove(&object);
        self.running
            .retain(|_, running| running.context.target() != object || running.answer.is_some());
        if let Some(service) = self.services.remove(&object) {
            service.task.abort();
        }
    }

    fn call(&mut self, call: TableCall) {
        let TableCall {
            id,
            target,
            from,
            body,
            again,
        } = call;
        let (bytes, refs) = crate::refs::split_body(self.body(body, from.is_none()));
        if again && self.running.contains_key(&id) {
            // The store was reopened during its first run, which will answer it.
            return;
        }
        let call = Call {
            from,
            bytes,
            refs,
            again,
            key: id.to_string(),
        };
        let context = CallContext::new(id, target, from, again, Arc::clone(&self.shared));
        self.running.insert(
            id,
            Running {
                context: context.clone(),
                answer: None,
            },
        );
        match self.services.get(&target) {
            Some(service) => self.starting.push(Starting {
                calls: service.calls.clone(),
                incoming: (context, call, self.shared.note_call(target)),
            }),
            None => tracing::error!(?target, "received a call to an object that has no service"),
        }
    }

    fn outcome(&self, outcome: Outcome<Handle>) -> Outcome<Ref> {
        match outcome {
            Outcome::Reference(of) => Outcome::Reference(self.shared.hand(of).into_holder()),
            Outcome::Data(body) => Outcome::Data(self.body(body, true)),
            Outcome::Rejected(body) => Outcome::Rejected(self.body(body, true)),
            Outcome::Broken { reason, error } => Outcome::Broken { reason, error },
        }
    }

    fn body(&self, body: Body<Handle>, makes_holders: bool) -> Body<Ref> {
        let slots = body.slots.into_iter().map(|slot| match slot {
            Slot::Ref(of) if makes_holders => Slot::Ref(self.shared.hand(of).into_holder()),
            Slot::Ref(of) => Slot::Ref(self.shared.hand(of)),
            Slot::Broken(reason) => Slot::Broken(reason),
        });
        Body {
            slots: slots.collect(),
            bytes: body.bytes,
        }
    }
}

fn disconnected<R>(cause: &str) -> Outcome<R> {
    Outcome::Broken {
        reason: Reason::DISCONNECTED,
        error: cause.as_bytes().into(),
    }
}

async fn redial(links: Links, shared: Arc<Shared>, owner: Did, url: String) {
    let dialled = links
        .dial_owner(&crate::input::complete_url(&url), owner)
        .await;
    let found = dialled
        .inspect_err(|error| tracing::debug!(%owner, %error, "cannot redial an owner"))
        .ok()
        .map(|dialled| dialled.peer);
    let _ = shared
        .update(move |references, now| references.handle_dialled(owner, found, now))
        .await;
}
