//! Shares the outbox's budget among destinations.
//!
//! Any destination may fill the budget up to a reserve. The first half of the reserve is for
//! destinations that have little pending, and the second half only for those that are online. So any
//! number of dead destinations leaves room for a live one. Each application has a budget of its own,
//! and all share the disk by the same rule.
//!
//! A backlog also leaves as much of the disk free as its largest message takes. Nodes that send to each
//! other then cannot all lack the room to receive: the one with the most room fits any other's message.
//!
//! A send to many applies the rule to each recipient. Its body is charged to the budget once, but
//! counts in full towards every backlog that keeps it in the outbox.

use overlane_core::Did;
use overlane_core::ordered::OrderedMap;

use super::Outbox;
use super::conversation::Conversation;
use crate::apps::UNDECLARED;
use crate::machine::Context;
use crate::{Action, BODY_MAX_BYTES, DeliveryError};

/// The reserve is this fraction of the budget.
const RESERVED_FRACTION: u64 = 16;

/// A destination counts as online for this long after its last answer.
const ONLINE_MS: u64 = 60_000;

/// Answers that are remembered before the outdated ones are dropped.
const ANSWERS_MAX: usize = 4_096;

/// What a destination's disk needs for a message beyond its body, at most.
const OVERHEAD_BYTES: u64 = 4_096;

/// A request for room.
struct Claim {
    /// Bytes pending for all destinations, and for this one.
    used: u64,
    own: u64,
    needed: u64,
    online: bool,
    single: bool,
}

impl Claim {
    fn fits(&self, budget: u64) -> bool {
        let (used, own) = (self.used + self.needed, self.own + self.needed);
        let (Some(free), reserve) = (budget.checked_sub(used), budget / RESERVED_FRACTION) else {
            return false;
        };
        let taken = own.min(reserve.saturating_sub(free));
        if taken == 0 || (self.single && self.used == 0) {
            return true;
        }
        own <= budget - reserve
            && match self.online {
                true => self.own <= free,
                false => taken / 2 + reserve / 2 <= free,
            }
    }
}

impl Conversation {
    /// The number of the application whose budget it uses.
    pub(super) fn app_number(&self, cx: &Context) -> u64 {
        let declared = self.scope.app.as_ref().and_then(|name| cx.apps.named(name));
        declared.map_or(UNDECLARED, |app| app.number)
    }
}

impl Outbox {
    pub(super) fn note_answer(&mut self, cx: &Context, from: Did) {
        if self.answered.len() >= ANSWERS_MAX {
            self.answered.retain(|_, until| *until > cx.now.steady_ms);
            if self.answered.len() >= ANSWERS_MAX / 2 {
                self.answered.clear();
            }
        }
        self.answered.insert(from, cx.after(ONLINE_MS));
    }

    /// Whether a destination has answered after this monotonic time.
    pub(super) fn has_answered(&self, to: Did, since_ms: u64) -> bool {
        self.answered.get(&to) > Some(&(since_ms + ONLINE_MS))
    }

    /// Checks that new messages fit. Each is given as its namespace and its cost.
    pub(super) fn check_room<'a>(
        &mut self,
        cx: &mut Context,
        to: Did,
        messages: impl Iterator<Item = (&'a str, u64)>,
    ) -> Result<(), DeliveryError> {
        let mut by_app = OrderedMap::<u64, (usize, u64)>::new();
        let (mut count, mut largest_bytes) = (0, 0);
        for (namespace, cost) in messages {
            (count, largest_bytes) = (count + 1, cost.max(largest_bytes));
            let needs = by_app
                .entry(cx.apps.number_of(namespace.as_bytes()))
                .or_default();
            *needs = (needs.0 + 1, needs.1 + cost);
        }
        // Expired bodies are evicted to make room.
        let (room_bytes, mut needed_bytes) = (cx.rows.room().saturating_add(cx.expired_bytes), 0);
        for (app, needs) in by_app {
            self.check_budget(
                cx,
                (to, app),
                needs,
                0,
                room_bytes.saturating_sub(needed_bytes),
            )?;
            needed_bytes += needs.1;
        }
        // A lone message may take all the room, or it could never be sent.
        let is_backlog = count > 1 || (count == 1 && self.has_pending(to));
        needed_bytes += OVERHEAD_BYTES;
        if !is_backlog || room_bytes >= needed_bytes + BODY_MAX_BYTES as u64 {
            return Ok(());
        }
        for id in Vec::from_iter(self.to(to).map(|conversation| conversation.id)) {
            if let Some(conversation) = self.conversations.get_mut(&id) {
                largest_bytes = largest_bytes.max(conversation.largest_bytes(cx)?);
            }
        }
        needed_bytes += largest_bytes;
        if needed_bytes > room_bytes {
            self.refused_room_bytes = Some(room_bytes);
            return Err(DeliveryError::DiskFull {
                room_bytes,
                needed_bytes,
            });
        }
        Ok(())
    }

    /// Checks that a send to many, which adds `needed_bytes` in all, may include this recipient.
    pub(super) fn check_share(
        &mut self,
        cx: &mut Context,
        (to, app): (Did, u64),
        needed_bytes: u64,
    ) -> Result<(), DeliveryError> {
        let room_bytes = cx.rows.room().saturating_add(cx.expired_bytes);
        let needs = (1, needed_bytes);
        self.check_budget(cx, (to, app), needs, 0, room_bytes)?;
        // Backlogs matter only in the reserve, and counting one may read all of it.
        let budget_bytes = cx.outbox_budget(app);
        let free_bytes = room_bytes.min(budget_bytes.saturating_sub(cx.outbox_used(app)));
        let reserve_bytes = budget_bytes.saturating_add(cx.outbox_bytes) / RESERVED_FRACTION;
        if free_bytes >= needed_bytes + reserve_bytes {
            return Ok(());
        }
        let mut shared_bytes = 0;
        for id in Vec::from_iter(self.to(to).map(|conversation| conversation.id)) {
            if let Some(conversation) = self.conversations.get_mut(&id)
                && conversation.app_number(cx) == app
            {
                shared_bytes += conversation.shared_bytes(cx)?;
            }
        }
        self.check_budget(cx, (to, app), needs, shared_bytes, room_bytes)
    }

    fn check_budget(
        &mut self,
        cx: &mut Context,
        (to, app): (Did, u64),
        (messages, needed_bytes): (usize, u64),
        shared_bytes: u64,
        room_bytes: u64,
    ) -> Result<(), DeliveryError> {
        let used_bytes = cx.outbox_used(app);
        let budget_bytes = cx.outbox_budget(app);
        let answered = self.answered.get(&to) > Some(&cx.now.steady_ms);
        let online = answered || to == cx.own || cx.linked.contains(&to);
        let own = (self.to(to)).filter(|conversation| conversation.app_number(cx) == app);
        let own_bytes: u64 = own.map(|conversation| conversation.progress().bytes).sum();
        let claim = Claim {
            used: used_bytes,
            own: own_bytes + shared_bytes,
            needed: needed_bytes,
            online,
            single: messages == 1,
        };
        let on_disk = Claim {
            used: cx.outbox_bytes,
            ..claim
        };
        let in_budget = claim.fits(budget_bytes);
        let has_disk = room_bytes >= budget_bytes.saturating_sub(used_bytes)
            || on_disk.fits(cx.outbox_bytes.saturating_add(room_bytes));
        if in_budget && has_disk {
            return Ok(());
        }
        if !claim.online && claim.own == 0 {
            // If it answers, the sender's next attempt may use the whole reserve.
            cx.act(Action::Ping(to));
        }
        if in_budget {
            self.refused_room_bytes = Some(room_bytes);
            return Err(DeliveryError::DiskFull {
                room_bytes,
                needed_bytes,
            });
        }
        Err(DeliveryError::OutboxFull {
            used_bytes,
            needed_bytes,
            budget_bytes,
        })
    }

    /// Whether a send was refused for lack of disk space that has not come back since.
    pub(crate) fn lacks_disk(&mut self, cx: &mut Context) -> bool {
        let room_bytes = cx.rows.room();
        let margin = |bytes: u64| bytes + bytes / 4 + crate::BUNDLE_BYTES as u64;
        self.refused_room_bytes
            .take_if(|it| room_bytes > margin(*it));
        self.refused_room_bytes.is_some() && cx.outbox_bytes > 0
    }
}
