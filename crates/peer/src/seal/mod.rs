//! A peer's sealing: encrypts outgoing messages, decrypts admitted ones, and finds the keys.
//!
//! The invariants are **sealed or refused** (`outgoing`), **opened in its turn** (`incoming`), and
//! in this module **its own key**: a message is sealed only to the key that hashes to its
//! destination's DID, or to that account's signed card, whoever supplied it. An unknown key is
//! requested via the ring (`key_lookup`). For forward secrecy, a node's daily key (`daily_keys`)
//! takes the place of its long-term key wherever the sender has its card (`daily_cards`).

mod daily_cards;
mod daily_keys;
mod incoming;
mod job;
mod key_cache;
pub(crate) mod key_lookup;
mod mail_contexts;
mod outgoing;
mod reserved;
mod rotation;

use std::sync::Arc;

use overlane_core::identity::{AccountKey, Delegation, Verified};
use overlane_core::seal::{
    ContextKey, SealContext, SealError, SealingKey, SealingSecret, open_reusing,
};
use overlane_core::transaction::{Data, Message, Payload};
use overlane_core::{Class, Coded, Did, Entropy};
use overlane_delivery::Position;

use crate::inbound::dispatch::Charge;
use crate::inbound::reorder::InboundLane;
use crate::outbound::OutKey;
use crate::queues::is_link_local;
use crate::trace::{Step, trace_key};
use crate::{
    Delivery, Effect, LinkId, Now, Outgoing, Peer, Refusal, SendError, SendId, is_reserved,
};

pub(crate) use daily_cards::{UNASKED, mailed_card};
pub use daily_keys::{DAILY_KEY_KEPT_MS, DAILY_KEY_MS, DailyKeys};
pub use job::{SealJob, SealResult, SealSeed, SealTicket};
pub use key_cache::KEYS_MAX;
pub use outgoing::ASKED_KEYS_MAX;
pub use rotation::DailyKeyStatus;

use daily_cards::Waits;
use incoming::{Arrived, OpenQueues};
use job::{Done, Secrets, Work};
use key_cache::Keys;
use key_lookup::KeyLookups;
use mail_contexts::MailContexts;
use outgoing::{SealQueues, Withdrawn};
use rotation::Rotation;

/// The peer's state for sealing.
#[derive(Debug, Default)]
pub(crate) struct Sealing {
    /// Opens messages that are sealed to this node's account.
    secret: Option<Arc<SealingSecret>>,
    /// The secrets of the daily keys, for sharing with jobs.
    daily: Arc<[SealingSecret]>,
    rotation: Option<Rotation>,
    entropy: Option<Entropy>,
    waits: Waits,
    mail_contexts: MailContexts,
    /// When the reused contexts were last dropped, on the monotonic clock.
    contexts_ms: u64,
    /// Whether unsealed application messages are refused.
    requires: bool,
    keys: Keys,
    queues: SealQueues,
    opening: OpenQueues,
    lookups: KeyLookups,
    tickets: u64,
}

impl Sealing {
    /// Without a `secret`, sealed messages are delivered unopened. Without `entropy`, none is sealed to a daily key.
    pub(crate) fn new(
        secret: Option<Arc<SealingSecret>>,
        entropy: Option<Entropy>,
        requires: bool,
    ) -> Self {
        Self {
            secret,
            entropy,
            requires,
            ..Self::default()
        }
    }

    fn ticket(&mut self) -> SealTicket {
        let ticket = SealTicket(self.tickets);
        self.tickets += 1;
        ticket
    }

    /// The secrets for a message of `origin`.
    fn secrets(&self, origin: Did) -> Option<Secrets> {
        Some(Secrets {
            long_term: Arc::clone(self.secret.as_ref()?),
            daily: Arc::clone(&self.daily),
            daily_first: self.keys.checks_us(origin),
        })
    }

    /// The long-term sealing key of this account, if it is known.
    pub(crate) fn sealing_key(&mut self, of: Did, now_ms: u64) -> Option<SealingKey> {
        self.keys.sealing_key(of, now_ms)
    }

    pub(crate) fn is_opening(&self) -> bool {
        !self.opening.is_empty()
    }

    /// Whether a worker is opening an application message of `origin`.
    pub(crate) fn is_opening_from(&self, origin: Did) -> bool {
        self.opening.holds((origin, Class::Application))
    }

    pub(crate) fn is_settled(&self) -> bool {
        self.queues.is_empty() && self.opening.is_empty()
    }
}

impl Peer {
    // Commands.

    pub(crate) fn account_secret(&self) -> Option<Arc<SealingSecret>> {
        self.sealing.secret.clone()
    }

    /// Caches an account's public key. Its source does not matter, because the DID is its hash.
    pub fn learn(&mut self, account: &AccountKey, now: Now) {
        if self.note_account(account.did(), account, now) {
            self.settle(now);
        }
    }

    /// An account's public key, if it is known.
    pub fn account_key(&self, did: Did) -> Option<AccountKey> {
        self.sealing.keys.account(did).cloned()
    }

    /// How many accounts' keys are known.
    pub fn keys_known(&self) -> usize {
        self.sealing.keys.len()
    }

    // Inputs.

    /// A worker has sealed or opened a message, or stopped.
    pub fn handle_sealed(&mut self, ticket: SealTicket, result: SealResult, now: Now) {
        match result.0 {
            Done::Sealed(Ok(outgoing)) => self.sealed(ticket, Ok(outgoing), now),
            Done::Sealed(Err(error)) => self.sealed(ticket, Err(error.into()), now),
            Done::Opened(Ok((delivery, key))) => {
                if let Some(key) = key {
                    self.links.keep_opening_key(delivery.item().origin(), key);
                }
                self.opened(ticket, Ok(delivery), now);
            }
            Done::Opened(Err(error)) => self.opened(ticket, Err(Refusal::Seal(error)), now),
            Done::Stopped => {
                self.sealed(ticket, Err(SendError::SealerStopped), now);
                self.opened(ticket, Err(Refusal::VerifierStopped), now);
            }
        }
        self.settle(now);
    }

    // Outbound.

    /// Appends a message to its stream, sealing it first if requested.
    pub(crate) fn begin_send(&mut self, id: SendId, outgoing: Outgoing, now: Now) {
        let stream = (outgoing.destination, outgoing.class());
        if outgoing.seal.is_none() && !self.sealing.queues.holds(stream) {
            self.outbound.wait(stream, id, outgoing, now.steady_ms);
            return self.reserve(stream, now);
        }
        self.sealing.queues.push(stream, id, outgoing);
        self.pump_seal_queue(stream, now);
    }

    /// Advances a stream's sealing queue: starts jobs if the key is known or else looks it up, and
    /// releases the messages that are ready.
    fn pump_seal_queue(&mut self, stream: OutKey, now: Now) {
        let destination = stream.0;
        if self.sealing.queues.waits(stream) {
            let is_sealed = stream.1 == Class::Application;
            let awaits_card = is_sealed && self.awaits_card(destination, now);
            match self.sealing.keys.sealing_key(destination, now.wall_ms) {
                Some(_) if awaits_card => {}
                Some(key) => self.start_seal_jobs(stream, key, now),
                None => {
                    if let Err(error) = self.ask_key(destination, now) {
                        self.give_up_keys(stream, &error);
                    }
                }
            }
        }
        let mut moved = false;
        while let Some((id, outgoing)) = self.sealing.queues.pop(stream) {
            self.outbound.wait(stream, id, outgoing, now.steady_ms);
            moved = true;
        }
        if moved {
            self.reserve(stream, now);
        }
    }

    fn start_seal_jobs(&mut self, stream: OutKey, long_term: SealingKey, now: Now) {
        let current = self.current_key(stream.0, long_term, now);
        let context = SealContext {
            network: self.network,
            origin: self.did,
            destination: stream.0,
        };
        let (tickets, effects) = (&mut self.sealing.tickets, &mut self.effects);
        self.sealing.queues.work(stream, |id, outgoing| {
            let ticket = SealTicket(*tickets);
            *tickets += 1;
            // Both ends may have lost their daily keys.
            let key = match mailed_card(&outgoing.data.message()) {
                Some(_) => long_term,
                None => current,
            };
            let reused = if self.outbound.is_sign_only(id) || self.services.mail.is_to_be_held(id) {
                let contexts = &mut self.sealing.mail_contexts;
                contexts.sealing_key((key, &context), &outgoing, now.steady_ms)
            } else {
                let seed = outgoing.seal.as_ref();
                let seed = seed.filter(|_| ContextKey::can_seal(&outgoing.data));
                seed.and_then(|seed| self.links.sealing_key((key, &context), seed, now.steady_ms))
            };
            let job = SealJob(match reused {
                Some(key) => Work::SealReusing(key, outgoing),
                None => Work::Seal(key, context, outgoing),
            });
            effects.push_back(Effect::Seal { ticket, job });
            ticket
        });
    }

    fn sealed(&mut self, ticket: SealTicket, sealed: Result<Box<Outgoing>, SendError>, now: Now) {
        let (outgoing, error) = match sealed {
            Ok(outgoing) => (Some(outgoing), None),
            Err(error) => (None, Some(error)),
        };
        let withdrawn = |id| self.outbound.is_withdrawn(id);
        let is_withdrawn = self.sealing.queues.id_of(ticket).is_some_and(withdrawn);
        let outgoing = outgoing.filter(|_| !is_withdrawn);
        let Some((stream, id, bytes)) = self.sealing.queues.finish(ticket, outgoing) else {
            return;
        };
        let error = if is_withdrawn {
            Some(SendError::Cancelled)
        } else {
            error
        };
        match error {
            Some(error) => self.not_sealed(stream, id, bytes, error),
            None => self.counters.sealed = self.counters.sealed.saturating_add(1),
        }
        self.pump_seal_queue(stream, now);
    }

    fn not_sealed(&mut self, stream: OutKey, id: SendId, bytes: u64, error: SendError) {
        self.outbound.end(id, stream.0, bytes, None);
        self.sent(id, Err(error));
    }

    fn give_up_keys(&mut self, stream: OutKey, error: &SendError) {
        for waiting in self.sealing.queues.give_up(stream) {
            self.not_sealed(stream, waiting.id, waiting.bytes, error.clone());
        }
    }

    /// Cancels a send that is being sealed or waits for that. Returns whether it was found.
    pub(crate) fn withdraw_unsealed(&mut self, id: SendId, now: Now) -> bool {
        match self.sealing.queues.withdraw(id) {
            None => return false,
            Some((_, Withdrawn::Working)) => self.outbound.withdraw_later(id),
            Some((stream, Withdrawn::Taken(bytes))) => {
                self.not_sealed(stream, id, bytes, SendError::Cancelled);
                self.pump_seal_queue(stream, now);
            }
        }
        true
    }

    // Keys.

    /// Caches an account's key. Returns whether that unblocked any send.
    pub(crate) fn note_account(&mut self, did: Did, account: &AccountKey, now: Now) -> bool {
        if !self.sealing.keys.learn(did, account) {
            return false;
        }
        let streams = self.sealing.queues.of(did);
        for &stream in &streams {
            self.pump_seal_queue(stream, now);
        }
        !streams.is_empty()
    }

    /// Caches the account of a verified delegation. A newer one than before displaces its cards.
    pub(crate) fn note_delegation(&mut self, delegation: &Delegation, now: Now) {
        let (did, issued_ms) = (delegation.did(), delegation.life().issued_ms);
        self.note_account(did, delegation.account(), now);
        if self.sealing.keys.note_delegation(did, issued_ms) {
            self.refresh_neighbour(did, now);
            // It may be offline by the time that a message needs its new card.
            if self.sealing.keys.has_card(did) {
                self.refresh_long_term(did, now);
            }
        }
    }

    // Inbound.

    /// Opens a mail on this thread, which its small size allows.
    pub(crate) fn open_now(&self, payload: &Verified<Payload>) -> Option<Data> {
        self.open_with_context(payload).map(|(opened, _)| opened)
    }

    /// Like [`open_now`](Self::open_now), and keeps the key of its context for the mail behind it.
    pub(crate) fn open_mail(&mut self, payload: &Verified<Payload>) -> Option<Data> {
        let (opened, key) = self.open_with_context(payload)?;
        if key.is_some() {
            self.sealing.mail_contexts.opening = key;
        }
        Some(opened)
    }

    fn open_with_context(&self, payload: &Verified<Payload>) -> Option<(Data, Option<ContextKey>)> {
        let context = SealContext {
            network: self.network,
            origin: payload.origin(),
            destination: self.did,
        };
        let (secrets, message) = (self.sealing.secrets(context.origin)?, payload.message());
        let known = self.sealing.mail_contexts.opening.as_ref();
        secrets
            .try_each(|secret| open_reusing(secret, &context, message.body(), known))
            .ok()
    }

    /// Opens an admitted message if it is sealed, and delivers it in order.
    pub(crate) fn open_admitted(
        &mut self,
        link: LinkId,
        lane: InboundLane,
        charge: Charge,
        message: Delivery,
        now: Now,
    ) {
        let payload = message.item();
        self.router().note_correspondent(payload, now);
        let origin = (payload.origin(), payload.class());
        if payload.is_sealed()
            && let Some(secrets) = self.sealing.secrets(origin.0)
        {
            let key = self.links.opening_key(payload.origin());
            let key = key.filter(|it| it.opens(&payload.seal_context(), payload.message().body()));
            let is_retransmitted =
                is_link_local(payload) || Position::of(payload.transaction().tx_id()).is_some();
            let awaited = (!is_retransmitted).then(|| payload.digest());
            let job = SealJob(Work::Open(secrets, key, Box::new(message)));
            let ticket = self.sealing.ticket();
            let place = (link, lane, charge);
            self.sealing
                .opening
                .push_working(origin, place, ticket, awaited);
            return self.effects.push_back(Effect::Seal { ticket, job });
        }
        let arrived = Arrived {
            link,
            lane,
            charge,
            message: Ok(Box::new(message)),
        };
        if self.sealing.opening.holds(origin) {
            return self.sealing.opening.push_ready(origin, arrived);
        }
        self.hand_over_opened(arrived, now);
    }

    fn opened(&mut self, ticket: SealTicket, opened: Result<Box<Delivery>, Refusal>, now: Now) {
        let is_unknown_key = matches!(opened, Err(Refusal::Seal(SealError::DoesNotOpen)));
        let Some((origin, awaited)) = self.sealing.opening.finish(ticket, opened) else {
            return;
        };
        if is_unknown_key {
            self.correct_sender(origin.0, now);
            if let Some(digest) = awaited.filter(|_| self.has_daily_keys()) {
                self.mail_service(now).notify_unopened(origin.0, digest);
            }
        }
        while let Some(arrived) = self.sealing.opening.pop(origin) {
            self.hand_over_opened(arrived, now);
        }
    }

    fn hand_over_opened(&mut self, arrived: Arrived, now: Now) {
        let Arrived {
            link,
            lane,
            charge,
            message,
        } = arrived;
        let message = message.and_then(|message| {
            let payload = message.item();
            if payload.is_open() {
                self.counters.opened = self.counters.opened.saturating_add(1);
            }
            let is_apps = payload.class() == Class::Application && !is_reserved(&payload.message());
            match self.sealing.requires && is_apps && !payload.is_open() {
                true => {
                    let code = Refusal::NotSealed.code();
                    self.note_step(trace_key(payload), Step::Refused { code }, now);
                    Err(Refusal::NotSealed)
                }
                false => Ok(message),
            }
        });
        match message {
            Ok(message) => self.hand_over(link, lane, charge, *message, now),
            // It was admitted, so it is consumed, and its slot is freed.
            Err(refusal) => {
                self.refuse(link, lane, refusal);
                self.free_slot(lane, charge, now);
            }
        }
    }
}

impl From<SealError> for SendError {
    fn from(error: SealError) -> Self {
        Self::Seal(error)
    }
}

/// Whether the message uses the namespace of sealed messages, which applications must not use.
pub fn claims_sealed(message: &Message<'_>) -> bool {
    match message {
        Message::Application { namespace, .. } => {
            namespace.as_str() == overlane_core::seal::SEALED_NAMESPACE
        }
        _ => false,
    }
}
