//! Handles the application's requests about references.

use overlane_core::Did;
use overlane_relay::refs::SendError;
use overlane_relay::refs::table::{Local, LocalObject, ObjectState};
use overlane_relay::refs::wire::{Body, Hardness, Outcome, Reason, Slot};

use super::rows::{KeptRow, Key};
use super::sends::Unsent;
use super::{
    Ask, AskId, AskOptions, EXPORTS_MAX, Effect, KEPT_MAX, NOTE_MAX_BYTES, Now, RefState,
    ReferenceError, References, Reply, TICKETS_MAX, TakenBack, Token,
};

/// The key derivation context of a ticket's digest.
const TICKET_CONTEXT: &str = "overlane reference ticket";

/// The stored form of a ticket's secret. A reader of the store cannot redeem it.
pub fn ticket_digest(secret: &[u8; 32]) -> [u8; 32] {
    blake3::derive_key(TICKET_CONTEXT, secret)
}

impl References {
    /// Makes a request. The reply comes as [`Effect::Answer`], once it is durable.
    ///
    /// A call that has no room waits for it while its peer is reachable.
    pub fn ask(&mut self, id: AskId, ask: Ask, now: Now) {
        self.ask_with(id, ask, AskOptions::default(), now);
    }

    /// Like [`ask`](Self::ask), with options.
    pub fn ask_with(&mut self, id: AskId, ask: Ask, options: AskOptions, now: Now) {
        if let Err(error) = self.check_open() {
            return self.out.push_back(Effect::Answer(id, Err(error)));
        }
        let now_ms = self.at(now);
        self.handle_ask(id, ask, options, now_ms);
        self.send_waiting(now_ms);
    }

    pub(super) fn check_open(&self) -> Result<(), ReferenceError> {
        match self.failure.clone() {
            Some(cause) => Err(ReferenceError::StoreFailed { cause }),
            None if self.is_closed() => Err(ReferenceError::Closed),
            None => Ok(()),
        }
    }

    fn handle_ask(&mut self, id: AskId, ask: Ask, options: AskOptions, now_ms: u64) {
        let (held, released) = (self.held.len(), self.out.len());
        let answer = match ask {
            Ask::Export => match self.export() {
                Ok(reply) => {
                    self.reply(id, reply, options);
                    return self.commit_lazily(now_ms);
                }
                refused => refused,
            },
            Ask::Attach(kept) => self.attach(kept),
            Ask::Send {
                target,
                bytes,
                refs,
            } => {
                let body = Body {
                    slots: refs.into_iter().map(Slot::Ref).collect(),
                    bytes: bytes.into(),
                };
                return self.send(
                    Unsent {
                        ask: id,
                        target,
                        body,
                        options,
                    },
                    now_ms,
                );
            }
            Ask::Answer { call, outcome } => self.answer_held(call, outcome, now_ms),
            Ask::Revoke {
                object,
                hardness,
                reason,
                text,
            } => self.revoke(object, hardness, (reason, &text), now_ms),
            Ask::Keep { local, note } => self.keep(local, note, now_ms),
            Ask::Restore(kept) => self.restore(kept),
            Ask::Forget(kept) => self.forget(kept, now_ms),
            Ask::Admit(kept, digest) => self.admit(kept, digest),
            Ask::Redeem(peer, secret) => match self.redeem(id, peer, secret, now_ms) {
                Some(answer) => answer,
                // It is answered once it is sent, or the attempt times out.
                None => return,
            },
        };
        let own = match &answer {
            Ok(Reply::Handle(handle)) => self.own(handle.local),
            _ => None,
        };
        self.hold_answer(held, id, answer);
        if let Some(object) = own {
            // The service may be attached now, so its waiting calls can start.
            self.dispatch(object, None, now_ms);
        }
        if options.is_early && self.out.len() > released {
            // A pipelined call has started, and its answer may follow at once.
            self.linger(held, now_ms);
        }
    }

    /// Releases `handles` handles of a reference.
    pub fn let_go_of(&mut self, local: Local, handles: u32, now: Now) {
        if self.check_open().is_ok() {
            let now_ms = self.at(now);
            self.release(local, handles, now_ms);
            self.commit_lazily(now_ms);
        }
    }

    pub(super) fn release(&mut self, local: Local, handles: u32, now_ms: u64) {
        for _ in 0..handles {
            if self.keep_until_answered(local, now_ms) {
                return;
            }
            match self.tables.release(local, now_ms) {
                Ok(step) => self.follow(step, now_ms),
                Err(error) => {
                    tracing::error!(%error, ?local, "internal error: released an unknown reference handle");
                    return;
                }
            }
        }
        match local {
            Local::Object(object) if self.tables.object(object).is_none() => {
                drop(self.said.remove(&object))
            }
            Local::Object(object) => self.note_released(object),
            Local::Promise(_) => {}
        }
    }

    /// The state of a reference.
    pub(super) fn state(&self, local: Local) -> RefState {
        let Local::Object(object) = local else {
            return RefState::Live;
        };
        let revoked = |reason| {
            let said = self.said.get(&object).filter(|(of, _)| *of == reason);
            TakenBack::new(reason, said.map_or(&[], |(_, said)| said))
        };
        match self.tables.object(object) {
            Some(ObjectState::Live) => RefState::Live,
            Some(ObjectState::Revoked(reason)) => RefState::Revoked(revoked(reason)),
            Some(ObjectState::Broken(reason)) => RefState::Broken(revoked(reason)),
            None => RefState::Broken(revoked(Reason::DISCONNECTED)),
        }
    }

    fn export(&mut self) -> Result<Reply, ReferenceError> {
        self.room_for_a_service()?;
        let object = self.tables.export();
        self.attached.insert(object);
        Ok(Reply::Handle(self.handle(object.into())))
    }

    fn attach(&mut self, kept: Token) -> Result<Reply, ReferenceError> {
        let local = self.kept_row(kept)?.local;
        let Some(object) = self.own(local) else {
            return Err(ReferenceError::NotOwn);
        };
        if !self.attached.contains(&object) {
            self.room_for_a_service()?;
        }
        self.tables.retain(local)?;
        self.count_previous_end();
        self.attached.insert(object);
        Ok(Reply::Handle(self.handle(local)))
    }

    fn room_for_a_service(&self) -> Result<(), ReferenceError> {
        if self.attached.len() >= EXPORTS_MAX {
            return Err(ReferenceError::ExportsFull);
        }
        Ok(())
    }

    /// Like [`answer`](Self::answer), but refuses an outcome with references that the application
    /// does not hold.
    fn answer_held(
        &mut self,
        call: super::CallId,
        outcome: Outcome<Local>,
        now_ms: u64,
    ) -> Result<Reply, ReferenceError> {
        if outcome.refs().any(|&local| self.tables.handles(local) == 0) {
            return Err(ReferenceError::Tables(SendError::NotHeld));
        }
        self.log_rejection(call, &outcome);
        self.note_dependents(outcome.refs().copied());
        let target = self
            .answer(call, outcome, now_ms)
            .ok_or(ReferenceError::NoSuchCall)?;
        self.dispatch(target, None, now_ms);
        Ok(Reply::Done)
    }

    pub(super) fn revoke(
        &mut self,
        object: LocalObject,
        hardness: Hardness,
        (reason, text): (Reason, &str),
        now_ms: u64,
    ) -> Result<Reply, ReferenceError> {
        let text = text.as_bytes();
        let step = self.tables.revoke(object, hardness, reason, text, now_ms)?;
        let kept = self
            .kept
            .iter()
            .filter(|(_, row)| row.local == Local::Object(object));
        for token in kept.map(|(token, _)| *token).collect::<Vec<_>>() {
            self.note_revocation(token, now_ms);
        }
        self.follow(step, now_ms);
        self.revoked(object, reason, &text.into());
        self.retire(object, reason, text, now_ms);
        Ok(Reply::Done)
    }

    fn keep(&mut self, local: Local, note: Vec<u8>, now_ms: u64) -> Result<Reply, ReferenceError> {
        if note.len() > NOTE_MAX_BYTES {
            let bytes = note.len();
            return Err(ReferenceError::NoteTooLong { bytes });
        }
        if self.kept.len() >= KEPT_MAX {
            self.evict_finished(now_ms);
        }
        if self.kept.len() >= KEPT_MAX {
            return Err(ReferenceError::KeptFull);
        }
        self.tables.retain(local)?;
        let said = match local {
            Local::Object(object) => self.said.get(&object),
            Local::Promise(_) => None,
        };
        let revoked = said.map(|(reason, said)| (*reason, said.to_vec()));
        self.numbers.next_kept = self.numbers.next_kept.saturating_add(1);
        self.store_numbers();
        let id = Token(self.numbers.next_kept);
        let row = KeptRow {
            local,
            note,
            revoked,
            tickets: Vec::new(),
        };
        self.change(Key::Kept(id).holds(&row));
        self.kept.insert(id, row);
        Ok(Reply::Kept(id))
    }

    fn restore(&mut self, kept: Token) -> Result<Reply, ReferenceError> {
        let local = self.kept_row(kept)?.local;
        self.tables.retain(local)?;
        self.repeat_outcome(local);
        Ok(Reply::Handle(self.handle(local)))
    }

    pub(super) fn forget(&mut self, kept: Token, now_ms: u64) -> Result<Reply, ReferenceError> {
        let row = self.kept_row(kept)?;
        let (local, live) = (row.local, row.revoked.is_none());
        if let Some(object) = self.own(local).filter(|_| live) {
            let holders = self.tables.importers(object).count();
            if holders > 0 {
                return Err(ReferenceError::HeldElsewhere { holders });
            }
            // A witness would make this node revoke the object, also for its other stored references.
            if self.kept.values().filter(|row| row.local == local).count() == 1 {
                self.note_revocation(kept, now_ms);
            }
        }
        if let Some(row) = self.kept.remove(&kept) {
            for digest in &row.tickets {
                self.tickets.remove(digest);
            }
        }
        self.change(Key::Kept(kept).is_gone());
        self.release(local, 1, now_ms);
        Ok(Reply::Done)
    }

    fn admit(&mut self, kept: Token, digest: [u8; 32]) -> Result<Reply, ReferenceError> {
        let row = self
            .kept
            .get_mut(&kept)
            .ok_or(ReferenceError::NotKept { number: kept.0 })?;
        if row.tickets.len() >= TICKETS_MAX {
            return Err(ReferenceError::TicketsFull);
        }
        row.tickets.push(digest);
        let change = Key::Kept(kept).holds(row);
        self.change(change);
        self.tickets.insert(digest, kept);
        Ok(Reply::Done)
    }

    fn redeem(
        &mut self,
        ask: AskId,
        peer: Did,
        secret: [u8; 32],
        now_ms: u64,
    ) -> Option<Result<Reply, ReferenceError>> {
        if peer == self.did {
            return Some(Err(ReferenceError::ToItself { did: peer }));
        }
        let Some(link) = self.link_to(peer, now_ms) else {
            return Some(Err(ReferenceError::PeersFull));
        };
        self.make_room_for_import(link, now_ms);
        let remote = self.remotes.get(link)?;
        if let Some(bootstrap) = remote.bootstrap {
            self.call_bootstrap(ask, bootstrap, secret, now_ms);
            return None;
        }
        if !remote.linked && !self.can_relay() {
            return Some(Err(ReferenceError::Unreachable { peer }));
        }
        self.open_route(link, now_ms);
        let waits = self.wait_for_epoch(link, ask, secret, now_ms);
        waits.err().map(Err)
    }

    pub(super) fn kept_row(&self, kept: Token) -> Result<&KeptRow, ReferenceError> {
        let number = kept.0;
        self.kept
            .get(&kept)
            .ok_or(ReferenceError::NotKept { number })
    }

    /// The object, if it is this node's own.
    pub(super) fn own(&self, local: Local) -> Option<LocalObject> {
        match local {
            Local::Object(object) if self.tables.is_own(object) => Some(object),
            _ => None,
        }
    }
}
