//! The outbox: every accepted message stays here until it is acknowledged, cancelled, rejected or
//! expired.

mod accept;
mod conversation;
mod repair;
mod singles;
mod transmit;

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use bytes::Bytes;
use overlane_core::Did;

use crate::id::{ConversationId, conversation_id};
use crate::machine::Context;
use crate::rows::{Stored, Table, position};
use crate::wire::{Ack, POSITION_END};
use crate::{
    BATCH_MAX, CONVERSATION_IDLE_MS, CONVERSATIONS_MAX, DeliveryError, Depth, DestinationStats,
    Input, MessageId, QueueStats, REMEMBERED_MS, RequestId, SendState, SendStatus, Source, Until,
};
use accept::Keyed;
use conversation::{Conversation, Ended, Head, Page, Progress};
pub(crate) use repair::repair;
pub(crate) use transmit::REDEPOSIT;
use transmit::Transmitter;

#[derive(Default)]
struct Destination {
    /// Oldest first. Only the oldest with pending messages transmits, which keeps the order.
    conversations: Vec<ConversationId>,
    due_ms: Option<u64>,
}

#[derive(Default)]
pub(crate) struct Outbox {
    conversations: BTreeMap<ConversationId, Conversation>,
    destinations: BTreeMap<Did, Destination>,
    timers: BTreeSet<(u64, Did)>,
    /// Destinations that this round has touched.
    touched: BTreeSet<Did>,
    waiting: BTreeMap<RequestId, MessageId>,
    linked: BTreeSet<Did>,
    high_water_bytes: u64,
}

impl Outbox {
    pub(crate) fn open(cx: &mut Context, restored: bool) -> Stored<Self> {
        let mut outbox = Self::default();
        let mut heads: Vec<Head> = cx.rows.all(Table::Outgoing)?;
        heads.sort_by_key(|head| head.generation);
        for mut head in heads {
            if restored {
                head.progress.sent = u64::MAX;
                head.progress.deposits.clear();
                cx.rows.put(
                    Table::Outgoing.key(&conversation_id(cx.own, head.to, head.epoch)),
                    &head,
                );
            }
            cx.outbox_bytes += head.progress.bytes;
            outbox.insert(Conversation::new(cx.own, head));
        }
        Ok(outbox)
    }

    fn insert(&mut self, conversation: Conversation) -> ConversationId {
        let (id, to) = (conversation.id, conversation.head.to);
        self.destinations
            .entry(to)
            .or_default()
            .conversations
            .push(id);
        self.touched.insert(to);
        self.conversations.insert(id, conversation);
        id
    }

    fn to(&self, to: Did) -> impl DoubleEndedIterator<Item = &Conversation> {
        let ids = self
            .destinations
            .get(&to)
            .into_iter()
            .flat_map(|it| &it.conversations);
        ids.filter_map(|id| self.conversations.get(id))
    }

    fn touch(&mut self, id: ConversationId) -> Option<&mut Conversation> {
        let conversation = self.conversations.get_mut(&id)?;
        self.touched.insert(conversation.head.to);
        Some(conversation)
    }

    /// The conversation that transmits to a destination.
    fn active(&self, to: Did) -> Option<ConversationId> {
        let mut all = self.to(to);
        all.find(|it| it.progress().messages > 0 && !it.progress().diverged)
            .map(|it| it.id)
    }

    /// The conversation that new messages to a destination join.
    fn current(
        &mut self,
        cx: &mut Context,
        to: Did,
        capable: bool,
    ) -> Result<&mut Conversation, DeliveryError> {
        let last = self.to(to).next_back();
        let usable = |it: &Progress| !it.diverged && it.sent.max(it.next) < POSITION_END / 2;
        let id = match last {
            Some(last) if usable(last.progress()) => last.id,
            _ => {
                let capable = capable || last.is_some_and(|it| it.progress().capable);
                let head = Head {
                    to,
                    epoch: cx.random() % POSITION_END,
                    generation: last.map_or(0, |it| it.head.generation + 1),
                    progress: Progress {
                        capable,
                        ..Progress::default()
                    },
                };
                if self.conversations.len() >= CONVERSATIONS_MAX {
                    self.evict_idle(cx)?;
                }
                self.insert(Conversation::new(cx.own, head))
            }
        };
        self.touch(id).ok_or(DeliveryError::TooManyDestinations)
    }

    fn evict_idle(&mut self, cx: &mut Context) -> Result<(), DeliveryError> {
        let before_ms = cx.now.wall_ms.saturating_sub(CONVERSATION_IDLE_MS);
        self.conversations.retain(|id, it| {
            let stays = it.progress().messages > 0 || it.progress().since_ms >= before_ms;
            if !stays {
                cx.rows.delete(Table::Outgoing.key(id));
            }
            stays
        });
        self.destinations.retain(|_, it| {
            it.conversations
                .retain(|id| self.conversations.contains_key(id));
            !it.conversations.is_empty()
        });
        (self.conversations.len() < CONVERSATIONS_MAX)
            .then_some(())
            .ok_or(DeliveryError::TooManyDestinations)
    }

    fn find(
        &mut self,
        cx: &mut Context,
        id: MessageId,
    ) -> Result<(&mut Conversation, SendState), DeliveryError> {
        let conversation = self
            .touch(id.conversation)
            .ok_or(DeliveryError::Unknown(id))?;
        let state = conversation.state(cx, id.offset)?;
        Ok((conversation, state.ok_or(DeliveryError::Unknown(id))?))
    }

    /// `None` if the query waits.
    pub(crate) fn status(
        &mut self,
        cx: &mut Context,
        request: RequestId,
        id: MessageId,
        until: Until,
    ) -> Result<Option<SendStatus>, DeliveryError> {
        let (conversation, state) = self.find(cx, id)?;
        if until == Until::Now || state.is_final() {
            return conversation
                .query(cx, id.offset)?
                .map(Some)
                .ok_or(DeliveryError::Unknown(id));
        }
        conversation.waiters.insert((id.offset, request), until);
        self.waiting.insert(request, id);
        Ok(None)
    }

    /// Whether the query was still waiting.
    pub(crate) fn abandon(&mut self, request: RequestId) -> bool {
        let waiter = self.waiting.remove(&request).and_then(|id| {
            let conversation = self.conversations.get_mut(&id.conversation)?;
            conversation.waiters.remove(&(id.offset, request))
        });
        waiter.is_some()
    }

    pub(crate) fn cancel(
        &mut self,
        cx: &mut Context,
        id: MessageId,
    ) -> Result<SendStatus, DeliveryError> {
        let (conversation, state) = self.find(cx, id)?;
        match state {
            SendState::Queued if conversation.query(cx, id.offset)?.is_some() => {
                conversation.give_up(
                    cx,
                    id.offset..id.offset + 1,
                    SendState::Cancelled,
                    SendState::CancelledUnconfirmed,
                )?;
            }
            SendState::Queued | SendState::Cancelled | SendState::CancelledUnconfirmed => {}
            state => return Err(DeliveryError::NotPending { id, state }),
        }
        conversation
            .query(cx, id.offset)?
            .ok_or(DeliveryError::Unknown(id))
    }

    pub(crate) fn list(
        &self,
        cx: &mut Context,
        to: Option<Did>,
        failed: bool,
        after: Option<MessageId>,
        limit: usize,
    ) -> Stored<Vec<SendStatus>> {
        let (mut listed, limit) = (Vec::new(), limit.min(BATCH_MAX));
        let later = self
            .conversations
            .range(after.map(|id| id.conversation).unwrap_or_default()..);
        for (id, conversation) in later.filter(|(_, it)| to.is_none_or(|to| to == it.head.to)) {
            let mut from = after
                .filter(|it| it.conversation == *id)
                .map_or(0, |it| it.offset.saturating_add(1));
            while listed.len() < limit {
                if !failed && let Some((last, page)) = conversation.page(cx, from)? {
                    for record in page
                        .records
                        .iter()
                        .filter(|it| it.part == 0 && it.offset >= from)
                    {
                        listed.push(conversation.pending(cx, &page, record)?);
                    }
                    from = last + 1;
                } else if failed
                    && let Some((last, Ended { state, offsets })) =
                        cx.rows.seek(Table::Ended, id, from)?
                {
                    let offsets = offsets
                        .into_iter()
                        .filter(|&it| it >= from && state != SendState::Delivered);
                    listed.extend(offsets.map(|offset| conversation.status(offset, state)));
                    from = last + 1;
                } else {
                    break;
                }
            }
        }
        listed.truncate(limit);
        Ok(listed)
    }

    pub(crate) fn handle_ack(&mut self, cx: &mut Context, source: &Source, ack: Ack) -> Stored {
        match self.touch(conversation_id(cx.own, source.from, ack.epoch)) {
            Some(conversation) => conversation.handle_ack(cx, ack, source.mail.is_some())?,
            None => cx.counters.invalid_frames += 1,
        }
        Ok(())
    }

    pub(crate) fn handle(&mut self, cx: &mut Context, input: &Input) -> Stored {
        let to = match *input {
            Input::Linked(to) => {
                if self.linked.insert(to) && self.linked.len() == 1 {
                    // The first link may lead to every destination.
                    self.conversations.values_mut().for_each(|it| it.tx.hurry());
                    self.touched.extend(self.timers.iter().map(|(_, to)| to));
                }
                to
            }
            Input::Unlinked(to) => {
                self.linked.remove(&to);
                to
            }
            Input::Online(to)
            | Input::Unreachable(to)
            | Input::Result(to, ..)
            | Input::Confirmed(to, _)
            | Input::MailEnded { to, .. } => to,
            Input::Arrival(_) | Input::Refused(_) => return Ok(()),
        };
        let active = self.active(to).and_then(|id| self.touch(id));
        active.map_or(Ok(()), |conversation| conversation.handle(cx, input))
    }

    /// The timer of these rows fired.
    pub(crate) fn expire(&mut self, cx: &mut Context, keys: Vec<Bytes>) -> Stored {
        let mut kept = Vec::new();
        for key in keys {
            if self.expire_row(cx, &key)? {
                cx.rows.delete(key.into());
            } else {
                kept.push(key);
            }
        }
        cx.rows
            .expire_at(cx.now.wall_ms.saturating_add(REMEMBERED_MS), kept);
        Ok(())
    }

    /// Whether the row can be deleted now.
    fn expire_row(&mut self, cx: &mut Context, key: &[u8]) -> Stored<bool> {
        if Table::Key.owns(key) {
            let id = cx.rows.get::<Keyed>(key)?.map(|keyed| keyed.id);
            let pending = |id: MessageId| {
                Some(self.conversations.get(&id.conversation)?.progress().low <= id.offset)
            };
            return Ok(id.and_then(pending) != Some(true));
        }
        let Some((conversation, last)) =
            position(key).and_then(|(id, last)| Some((self.touch(id)?, last)))
        else {
            return Ok(true);
        };
        if Table::Ended.owns(key) {
            if last >= conversation.progress().low {
                return Ok(false);
            }
            conversation.progress_mut().known_from =
                conversation.progress().known_from.max(last + 1);
        } else if Table::OutboxPage.owns(key)
            && let Some(page) = cx.rows.get::<Page>(key)?
            && let Some(first) = page.records.first()
        {
            conversation.give_up(
                cx,
                first.start()..last + 1,
                SendState::Expired,
                SendState::ExpiredUnconfirmed,
            )?;
        }
        Ok(true)
    }

    /// Transmits for the destinations that were touched or are due, and writes their state.
    pub(crate) fn advance(&mut self, cx: &mut Context) -> Stored {
        self.high_water_bytes = self.high_water_bytes.max(cx.outbox_bytes);
        let due = self
            .timers
            .iter()
            .take_while(|(at_ms, _)| *at_ms <= cx.now.steady_ms);
        self.touched.extend(due.map(|(_, to)| to));
        for to in take(&mut self.touched) {
            let active = self.active(to);
            let Some(destination) = self.destinations.get_mut(&to) else {
                continue;
            };
            if let Some(due_ms) = destination.due_ms.take() {
                self.timers.remove(&(due_ms, to));
            }
            for id in &destination.conversations {
                let Some(conversation) = self.conversations.get_mut(id) else {
                    continue;
                };
                conversation.seal(cx);
                if active == Some(*id) {
                    conversation.transmit(cx)?;
                    destination.due_ms = conversation.tx.next_due_ms();
                } else if conversation.progress().messages == 0 {
                    conversation.tx = Transmitter::resuming(conversation.progress());
                }
                conversation.answer_settled(cx)?;
                for request in conversation.answered.drain(..) {
                    self.waiting.remove(&request);
                }
                if take(&mut conversation.changed) {
                    cx.rows.put(Table::Outgoing.key(id), &conversation.head);
                }
            }
            self.timers
                .extend(destination.due_ms.map(|due_ms| (due_ms, to)));
        }
        Ok(())
    }

    pub(crate) fn due_ms(&self) -> Option<u64> {
        self.timers.first().map(|(at_ms, _)| *at_ms)
    }

    pub(crate) fn report(&self, cx: &Context, stats: &mut QueueStats) {
        let pending = self.destinations.keys().filter_map(|&to| {
            let oldest = self.to(to).find(|it| it.progress().messages > 0)?;
            Some(DestinationStats {
                to,
                messages: self.to(to).map(|it| it.progress().messages).sum(),
                oldest_age_ms: cx.now.wall_ms.saturating_sub(oldest.progress().since_ms),
                problem: oldest.problem(),
            })
        });
        stats.destinations = pending.collect();
        stats
            .destinations
            .sort_by_key(|it| std::cmp::Reverse(it.oldest_age_ms));
        stats.outbox = Depth {
            messages: stats.destinations.iter().map(|it| it.messages).sum(),
            bytes: cx.outbox_bytes,
            high_water_bytes: self.high_water_bytes.max(cx.outbox_bytes),
            budget_bytes: cx.limits.outbox_bytes,
            oldest_age_ms: stats.destinations.first().map_or(0, |it| it.oldest_age_ms),
        };
    }
}
