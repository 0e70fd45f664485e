//! Incoming calls, which are stored until they are answered, and the bootstrap object.

use overlane_relay::refs::table::{LinkId, Local, LocalObject, LocalPromise, Source};
use overlane_relay::refs::wire::{Body, Epoch, Outcome, Reason, Seq};

use super::effect::map_body;
use super::rows::{CallRow, Key};
use super::wire::BootstrapCall;
use super::{CALLS_MAX, Call, CallId, Effect, ReferenceError, References, Reply};

/// An unanswered call.
#[derive(Debug)]
pub(super) struct OpenCall {
    pub(super) row: CallRow,
    /// Whether this process has delivered it to its service.
    pub(super) begun: bool,
}

/// A message that the tables deliver to an object of the application.
pub(super) struct Delivered {
    pub(super) from: Source,
    pub(super) target: LocalObject,
    pub(super) body: Body<Local>,
    pub(super) result: Option<LocalPromise>,
}

/// The answer to a caller that the policy refuses.
const NOT_ACCEPTED: &str = "the owner does not accept this account; ask it to add you as a contact";

/// The placeholder link of local calls, which no frame carried.
const NO_LINK: LinkId = LinkId(u32::MAX);

impl References {
    /// Handles an incoming call. `named` identifies its frame and its index there.
    pub(super) fn delivered(
        &mut self,
        named: Option<(LinkId, Seq, u32)>,
        delivered: Delivered,
        now_ms: u64,
    ) {
        let Delivered {
            from,
            target,
            body,
            result,
        } = delivered;
        if let Source::Link(link) = from
            && let Some(remote) = self.remotes.get(link)
            && self.policies.accept(remote.did).is_err()
        {
            self.counters.calls_refused += 1;
            self.release_refs(&body, now_ms);
            let refusal = Outcome::Rejected(Body::data(NOT_ACCEPTED.as_bytes()));
            return self.answer_at_once(result, refusal, now_ms);
        }
        if self.numbers.bootstrap == Some(target) {
            return self.answer_bootstrap(&body, result, now_ms);
        }
        let open = self.calls_of.get(&from).copied().unwrap_or_default();
        if open >= CALLS_MAX {
            self.counters.calls_refused += 1;
            self.release_refs(&body, now_ms);
            return self.answer_at_once(result, Outcome::broken(Reason::BUSY), now_ms);
        }
        let id = self.call_id(named);
        let row = CallRow {
            from,
            target,
            body,
            result,
        };
        self.counters.calls += 1;
        self.change(Key::Call(id).holds(&row));
        self.calls_of.insert(from, open + 1);
        self.calls.insert(id, OpenCall { row, begun: false });
        if self.attached.contains(&target) {
            let remote = self.remotes.get(id.link);
            let again = remote.is_some_and(|remote| remote.may_repeat(id.epoch, id.seq));
            self.deliver_call(id, again);
        }
    }

    /// Delivers the calls that waited for this service.
    pub(super) fn deliver_waiting(&mut self, target: LocalObject) {
        let waits = |call: &OpenCall| call.row.target == target && !call.begun;
        let waiting = self.calls.iter().filter(|(_, call)| waits(call));
        let waiting: Vec<_> = waiting.map(|(&id, _)| id).collect();
        for id in waiting {
            self.deliver_call(id, true);
        }
    }

    /// Answers a call and deletes it.
    pub(super) fn answer(
        &mut self,
        id: CallId,
        outcome: Outcome<Local>,
        now_ms: u64,
    ) -> Result<Reply, ReferenceError> {
        let Some(OpenCall { row, .. }) = self.calls.remove(&id) else {
            return Err(ReferenceError::NoSuchCall);
        };
        self.change(Key::Call(id).is_gone());
        self.uncount_call(row.from);
        self.answer_at_once(row.result, outcome, now_ms);
        self.release_refs(&row.body, now_ms);
        Ok(Reply::Done)
    }

    pub(super) fn uncount_call(&mut self, from: super::Source) {
        if let Some(open) = self.calls_of.get_mut(&from) {
            *open = open.saturating_sub(1);
            if *open == 0 {
                self.calls_of.remove(&from);
            }
        }
    }

    /// Sends a ticket's secret to a node's bootstrap object.
    pub(super) fn call_bootstrap(
        &mut self,
        link: LinkId,
        secret: [u8; 32],
        now_ms: u64,
    ) -> Result<Reply, ReferenceError> {
        let remote = self.remotes.get(link);
        let Some((peer, bootstrap)) = remote.map(|remote| (remote.did, remote.bootstrap)) else {
            return Err(ReferenceError::PeersFull);
        };
        let bootstrap = bootstrap.ok_or(ReferenceError::NoAnswer { peer })?;
        let secret = overlane_core::wire::cbor::to_vec(&BootstrapCall::Redeem(secret));
        self.send(bootstrap.into(), &secret, &[], now_ms)
    }

    /// Answers a call to the bootstrap object, in the commit that received it.
    fn answer_bootstrap(&mut self, body: &Body<Local>, result: Option<LocalPromise>, now_ms: u64) {
        let outcome = match BootstrapCall::read(&body.bytes) {
            Ok(BootstrapCall::Redeem(secret)) => self.redeemed(&secret),
            Err(_) => Outcome::broken(Reason::UNKNOWN_TICKET),
        };
        self.release_refs(body, now_ms);
        self.answer_at_once(result, outcome, now_ms);
    }

    fn redeemed(&mut self, secret: &[u8; 32]) -> Outcome<Local> {
        let kept = self.tickets.get(&super::requests::ticket_digest(secret));
        match kept.and_then(|id| self.kept.get(id)) {
            Some(row) => {
                self.counters.tickets_redeemed += 1;
                match &row.revoked {
                    Some((reason, said)) => Outcome::Broken {
                        reason: *reason,
                        error: said.as_slice().into(),
                    },
                    None => Outcome::Reference(row.local),
                }
            }
            None => {
                self.counters.tickets_unknown += 1;
                Outcome::broken(Reason::UNKNOWN_TICKET)
            }
        }
    }

    /// Resolves a call's result promise, if it has one.
    fn answer_at_once(
        &mut self,
        result: Option<LocalPromise>,
        outcome: Outcome<Local>,
        now_ms: u64,
    ) {
        let Some(result) = result else {
            return;
        };
        use overlane_relay::refs::SendError;
        let resolved = match self.tables.resolve(result, outcome, now_ms) {
            // A reference in the answer was hard-revoked or released meanwhile.
            Err(SendError::Taboo | SendError::NotHeld) => {
                let broken = Outcome::broken(Reason::UNDELIVERABLE);
                self.tables.resolve(result, broken, now_ms)
            }
            resolved => resolved,
        };
        // The caller may be gone, in which case no answer is needed.
        if let Ok(step) = resolved {
            self.follow(step, now_ms);
        }
    }

    /// Delivers a call to its service. The row keeps its own handles, so that it can be
    /// redelivered.
    fn deliver_call(&mut self, id: CallId, again: bool) {
        let Some(call) = self.calls.get_mut(&id) else {
            return;
        };
        call.begun = true;
        let CallRow {
            from, target, body, ..
        } = call.row.clone();
        for &local in body.refs() {
            // This cannot fail, because the row holds a handle.
            let _ = self.tables.retain(local);
        }
        let body = map_body(body, |local| self.handle(local));
        let from = match from {
            Source::App => None,
            Source::Link(link) => self.remotes.get(link).map(|remote| remote.did),
        };
        self.hold(Effect::Call(Box::new(Call {
            id,
            target,
            from,
            body,
            again,
        })));
    }

    /// Releases the references in a message.
    fn release_refs(&mut self, body: &Body<Local>, now_ms: u64) {
        for &local in body.refs() {
            self.release(local, 1, now_ms);
        }
    }

    fn call_id(&mut self, named: Option<(LinkId, Seq, u32)>) -> CallId {
        match named {
            Some((link, seq, index)) => CallId {
                link,
                epoch: self
                    .remotes
                    .get(link)
                    .map_or(Epoch(0), |remote| remote.floor),
                seq,
                index,
            },
            None => {
                self.numbers.next_own_call = self.numbers.next_own_call.saturating_add(1);
                self.store_numbers();
                CallId {
                    link: NO_LINK,
                    epoch: Epoch(0),
                    seq: Seq(self.numbers.next_own_call),
                    index: 0,
                }
            }
        }
    }
}
