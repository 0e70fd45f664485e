//! Incoming calls, which are stored until they are answered, and the bootstrap object.

use overlane_core::wire::cbor::{from_slice, to_vec};
use overlane_relay::refs::table::{LinkId, Local, LocalObject, LocalPromise, Source};
use overlane_relay::refs::wire::{Body, Epoch, Outcome, Reason, Seq};

use super::rows::{CallRow, Key};
use super::sends::Unsent;
use super::wire::BootstrapCall;
use super::{AskId, AskOptions, CallId, References};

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
        if let (Source::Link(link), None) = (from, result)
            && self.numbers.bootstrap == Some(target)
            && let Ok(signal) = from_slice(&body.bytes)
        {
            self.release_refs(&body, now_ms);
            return self.handle_signal(link, signal, now_ms);
        }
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
            return self.answer_bootstrap(from, &body, result, now_ms);
        }
        // A call that has waited for a promise was received under an earlier membership.
        if matches!(from, Source::Link(link) if self.has_lost_access(link)) {
            self.counters.calls_refused += 1;
            self.release_refs(&body, now_ms);
            return self.answer_at_once(result, Outcome::broken(Reason::DISCONNECTED), now_ms);
        }
        let row = CallRow {
            from,
            target,
            body,
            result,
        };
        if !self.calls.has_room(&row) {
            self.counters.calls_refused += 1;
            self.release_refs(&row.body, now_ms);
            return self.answer_at_once(result, Outcome::broken(Reason::BUSY), now_ms);
        }
        let pipelined = match (from, result) {
            (Source::Link(link), Some(result)) => Some((link, Seq(result.0), CallId::PIPELINED)),
            _ => None,
        };
        let id = self.call_id(named.or(pipelined));
        let again = if id.is_pipelined() {
            result <= Some(self.inherited_promise)
        } else {
            self.remotes
                .get(id.link)
                .is_some_and(|remote| remote.may_repeat(id.epoch, id.seq))
        };
        self.counters.calls += 1;
        self.change(Key::Call(id).holds(&row));
        self.calls
            .insert(id, row, again || !self.attached.contains(&target));
        self.dispatch(target, Some(id), now_ms);
    }

    /// Answers a call and deletes it. Returns its target, or `None` if there is no such call.
    pub(super) fn answer(
        &mut self,
        id: CallId,
        outcome: Outcome<Local>,
        now_ms: u64,
    ) -> Option<LocalObject> {
        let row = self.calls.remove(id)?;
        self.change(Key::Call(id).is_gone());
        self.forget_repeats(id);
        self.answer_at_once(row.result, outcome, now_ms);
        self.release_refs(&row.body, now_ms);
        Some(row.target)
    }

    /// Sends a ticket's secret to a node's bootstrap object.
    pub(super) fn call_bootstrap(
        &mut self,
        ask: AskId,
        bootstrap: LocalObject,
        secret: [u8; 32],
        now_ms: u64,
    ) {
        let body = Body::data(&to_vec(&BootstrapCall::Redeem(secret)));
        self.send(
            Unsent {
                ask,
                target: bootstrap.into(),
                body,
                options: AskOptions::default(),
            },
            now_ms,
        );
    }

    /// Answers a call to the bootstrap object, in the commit that received it.
    fn answer_bootstrap(
        &mut self,
        from: Source,
        body: &Body<Local>,
        result: Option<LocalPromise>,
        now_ms: u64,
    ) {
        let outcome = match BootstrapCall::read(&body.bytes) {
            Ok(BootstrapCall::Redeem(secret)) => self.redeem_for(from, &secret, now_ms),
            _ => Outcome::broken(Reason::UNKNOWN_TICKET),
        };
        self.release_refs(body, now_ms);
        self.answer_at_once(result, outcome, now_ms);
    }

    /// A team's tickets are for its members, also on a link that this node has opened for a stranger's ticket.
    fn redeem_for(&mut self, from: Source, secret: &[u8; 32], now_ms: u64) -> Outcome<Local> {
        if let Source::Link(link) = from {
            if !self.serves(link) {
                return Outcome::broken(Reason::UNKNOWN_TICKET);
            }
            if self.token_of(secret).is_some() {
                self.note_redeemed(link, now_ms);
            }
        }
        self.redeemed(secret)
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
            Err(error @ (SendError::Taboo | SendError::NotHeld)) => {
                self.tables
                    .resolve(result, Outcome::unsendable(error), now_ms)
            }
            resolved => resolved,
        };
        // The caller may be gone, in which case no answer is needed.
        if let Ok(step) = resolved {
            self.follow(step, now_ms);
        }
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
