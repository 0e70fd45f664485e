//! Translates between a message's *position*, by which the outbox knows it, and the [id](crate::id) that programs see.
//!
//! A position is a conversation and an offset, in the form of a [`MessageId`]. Requests are translated as they come in,
//! and responses as they leave, so the rest of the outbox and its rows use only positions.
//!
//! Invariant: the id of a forgotten history's message never names the message that now has its offset.

use super::Outbox;
use super::conversation::{Conversation, Ended};
use super::keys::RENEWALS_MAX;
use super::terms::Routing;
use crate::id::{ConversationId, Origin, conversation_id, prefix_of, run_id};
use crate::lineage::{LEGACY, UNKNOWN, name};
use crate::machine::Context;
use crate::rows::{Rows, Stored, Table, position};
use crate::{
    DeliveryError, MessageId, REMEMBERED_MS, Request, Response, SendState, SendStatus, TTL_MAX_MS,
};
use overlane_core::wire::cbor::record;

record! {
    /// A term that no proof needs any more. Its key is its last offset.
    struct Run else "Run" {
        first: u64,
        term_name: u64,
        /// When the term was dropped.
        retired: u64,
    }
}

record! {
    /// The id that a repeated message has taken over. Its key is the repeat's position.
    #[derive(Clone, Copy)]
    pub(super) struct Repeat else "Repeat" {
        /// The id at this node.
        pub(super) first: MessageId,
        /// The id at the destination, which differs if the first message had moved.
        pub(super) origin: Origin,
    }
}

fn key(table: Table, id: MessageId) -> Vec<u8> {
    table.at(&id.conversation, id.offset)
}

/// The id of a pending message, for a store that is being repaired.
pub(super) fn stored_id(rows: &mut Rows, id: ConversationId, offset: u64) -> Stored<MessageId> {
    let routing: Routing = rows.get(&Table::Routing.key(&id))?.unwrap_or_default();
    // Until its migration, a store has only messages that were stored with their ids.
    let is_migrated = rows
        .get(&Table::Version.key(&[]))?
        .is_none_or(|version: u64| version >= 5);
    let (mut term, mut from) = (UNKNOWN, routing.named_from.unwrap_or(0));
    while is_migrated
        && let Some((start, later)) = rows.seek(Table::Term, &id, from)?
        && start <= offset
    {
        (term, from) = (later, start + 1);
    }
    Ok(MessageId::new(run_id(id, name(term)), offset))
}

impl Conversation {
    /// Keeps what the ids of a dropped term's offsets need, for longer than their keys and states last.
    pub(super) fn retire_term(&self, cx: &mut Context, (first, end): (u64, u64), term: u64) {
        if term > LEGACY && first >= self.terms.named_from() {
            let run = Run {
                first,
                term_name: name(term),
                retired: cx.clock.now(),
            };
            let until = cx.clock.after(2 * REMEMBERED_MS);
            cx.rows
                .lazily(|rows| rows.put_until(Table::Run.at(&self.id, end - 1), &run, until));
        }
    }

    /// The name of the term that the id at an offset depends on.
    pub(super) fn naming_term(&self, cx: &mut Context, offset: u64) -> Stored<u64> {
        Ok(match self.terms.at(offset).0 {
            _ if offset < self.terms.named_from() => UNKNOWN,
            UNKNOWN => {
                let run = cx.rows.seek::<Run>(Table::Run, &self.id, offset)?;
                let run = run.filter(|(_, run)| run.first <= offset);
                run.map_or(UNKNOWN, |(_, run)| run.term_name)
            }
            term => name(term),
        })
    }

    /// The id that an offset has, unless its message repeats another.
    pub(super) fn id_at(&self, cx: &mut Context, offset: u64) -> Stored<MessageId> {
        let run = match self.terms.own_run {
            Some((start, run)) if start <= offset => run,
            _ => run_id(self.id, self.naming_term(cx, offset)?),
        };
        Ok(MessageId::new(run, offset))
    }

    /// Whether the destination may know the message at an id's offset by that id, given its naming term.
    pub(super) fn is_known_as(&self, cx: &Context, id: MessageId, term_name: u64) -> bool {
        let mut epochs = self.moves(id.offset).chain([self.head.epoch]);
        epochs.any(|epoch| {
            run_id(conversation_id(cx.own, self.head.to, epoch), term_name) == id.conversation
        })
    }

    fn repeat_at(&self, cx: &mut Context, offset: u64) -> Stored<Option<Repeat>> {
        if !cx.has_repeats {
            return Ok(None);
        }
        cx.rows.get(&Table::Repeat.at(&self.id, offset))
    }

    /// The ids of the message at an offset, which a repeat of it takes over.
    pub(super) fn ids_of(&self, cx: &mut Context, offset: u64) -> Stored<Repeat> {
        if let Some(repeat) = self.repeat_at(cx, offset)? {
            return Ok(repeat);
        }
        let origin = Origin {
            epoch: self.moves(offset).next().unwrap_or(self.head.epoch),
            term_name: self.naming_term(cx, offset)?,
            offset,
        };
        let first = self.id_at(cx, offset)?;
        Ok(Repeat { first, origin })
    }

    /// The id that the destination gives a message, if that differs from its id here.
    pub(super) fn moved_id(&self, cx: &mut Context, offset: u64) -> Stored<Option<MessageId>> {
        if self.moves(offset).next().is_none() && !cx.has_repeats {
            return Ok(None);
        }
        let Repeat { first, origin } = self.ids_of(cx, offset)?;
        Ok(Some(origin.id(cx.own, self.head.to)).filter(|id| *id != first))
    }
}

/// Gives the message at a position the ids of the lost one that it repeats.
pub(super) fn note_repeat(cx: &mut Context, position: MessageId, repeat: Repeat) {
    cx.has_repeats = true;
    let until = cx.clock.after(TTL_MAX_MS + 2 * REMEMBERED_MS);
    cx.rows
        .put_until(key(Table::Repeat, position), &repeat, until);
    cx.rows
        .put_until(key(Table::Repeated, repeat.first), &position, until);
}

impl Outbox {
    /// The timer of a row of this module has fired. Returns whether the row can be deleted.
    pub(super) fn expire_name(&mut self, cx: &mut Context, key: &[u8]) -> Stored<bool> {
        let at = if Table::Repeated.owns(key) {
            cx.rows
                .get::<MessageId>(key)?
                .map(|id| (id.conversation, id.offset))
        } else {
            position(key)
        };
        let Some((own, last)) =
            at.and_then(|(id, last)| Some((self.conversations.get(&id)?, last)))
        else {
            return Ok(true);
        };
        if !Table::Run.owns(key) {
            return Ok(own
                .state(cx, last)?
                .is_none_or(|state| state == SendState::Delivered));
        }
        let Some(Run { first, retired, .. }) = cx.rows.get(key)? else {
            return Ok(true);
        };
        let ended = cx.rows.seek::<Ended>(Table::Ended, &own.id, first)?;
        let has_state = ended.is_some_and(|(_, ended)| {
            ended
                .offsets
                .iter()
                .any(|offset| (first..=last).contains(offset))
        });
        // Unfinished later messages renew its keys. A key lasts for its first period and its renewals, and one more is a margin.
        let may_have_keys = cx.clock.since_ms(retired) <= (RENEWALS_MAX + 2) * REMEMBERED_MS;
        if has_state || (may_have_keys && self.has_unfinished_after(cx, own, first)) {
            return Ok(false);
        }
        if let Some(own) = self.touch(own.id) {
            own.progress_mut().known_from = own.progress().known_from.max(last + 1);
        }
        Ok(true)
    }

    /// The position of a message. An id that names no message of this node is returned unchanged.
    fn position_of(&self, cx: &mut Context, id: MessageId) -> Result<MessageId, DeliveryError> {
        if cx.has_repeats
            && let Some(position) = cx.rows.get(&key(Table::Repeated, id))?
        {
            return Ok(position);
        }
        let [a, b, c, d] = *prefix_of(&id.conversation);
        let candidates = self
            .conversations
            .range([a, b, c, d, 0, 0, 0, 0, 0, 0, 0, 0]..);
        for (_, conversation) in
            candidates.take_while(|(other, _)| other.starts_with(&[a, b, c, d]))
        {
            if conversation.id_at(cx, id.offset)? == id {
                return Ok(MessageId::new(conversation.id, id.offset));
            }
        }
        if self.conversations.contains_key(&id.conversation) {
            // It has the form of a position, but the message there has another id.
            return Err(DeliveryError::Unknown(id));
        }
        Ok(id)
    }

    /// The position of a message that has moved, given its id at the destination. Any other id is returned unchanged.
    pub(super) fn position_of_moved(&self, cx: &mut Context, id: MessageId) -> Stored<MessageId> {
        for conversation in self.conversations.values() {
            if conversation.moves(id.offset).next().is_some() {
                let term_name = conversation.naming_term(cx, id.offset)?;
                if conversation.is_known_as(cx, id, term_name) {
                    return Ok(MessageId::new(conversation.id, id.offset));
                }
            }
        }
        Ok(id)
    }

    /// Replaces a position with its message's id. Anything else stays as it is.
    fn to_id(&self, cx: &mut Context, position: &mut MessageId) -> Stored {
        if let Some(conversation) = self.conversations.get(&position.conversation) {
            *position = match conversation.repeat_at(cx, position.offset)? {
                Some(repeat) => repeat.first,
                None => conversation.id_at(cx, position.offset)?,
            };
        }
        Ok(())
    }

    /// Replaces the ids of sent messages in a request with their positions.
    pub(crate) fn locate(
        &self,
        cx: &mut Context,
        request: &mut Request,
    ) -> Result<(), DeliveryError> {
        let ids = match request {
            Request::Status(id, _)
            | Request::Cancel(id)
            | Request::Retry(id)
            | Request::Discard(id)
            | Request::ListOutbox {
                after: Some(id), ..
            }
            | Request::ReadBacklog {
                after: Some(id), ..
            } => std::slice::from_mut(id),
            Request::Summary(ids) | Request::Excerpts(ids) => ids,
            Request::As(_, request) => return self.locate(cx, request),
            _ => return Ok(()),
        };
        for id in ids {
            *id = self.position_of(cx, *id)?;
        }
        Ok(())
    }

    /// Replaces the positions in a response with ids.
    pub(crate) fn name(
        &self,
        cx: &mut Context,
        response: &mut Result<Response, DeliveryError>,
    ) -> Stored {
        match response {
            Ok(Response::Statuses(statuses)) => self.name_statuses(cx, statuses),
            Ok(Response::Fanout(fanout)) => self.name_statuses(cx, &mut fanout.recipients),
            Ok(Response::Reply(reply)) => self.to_id(cx, &mut reply.id),
            Ok(Response::Backlog(messages)) => messages
                .iter_mut()
                .try_for_each(|message| self.to_id(cx, &mut message.id)),
            Err(DeliveryError::Unknown(id)) => self.to_id(cx, id),
            Err(
                DeliveryError::NotPending { id, state } | DeliveryError::NotRetryable { id, state },
            ) => {
                *state = state.reported().0;
                self.to_id(cx, id)
            }
            _ => Ok(()),
        }
    }

    fn name_statuses(&self, cx: &mut Context, statuses: &mut [SendStatus]) -> Stored {
        for status in statuses {
            self.to_id(cx, &mut status.id)?;
            if let Some(later) = &mut status.retried_as {
                self.to_id(cx, later)?;
            }
        }
        Ok(())
    }
}
