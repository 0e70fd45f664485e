//! Shares the outbox's budget among destinations.
//!
//! Any destination may fill the budget up to a reserve. The first half of the reserve is for
//! destinations that have little pending, and the second half only for those that are online. So any
//! number of dead destinations leaves room for a live one. Each application has a budget of its own,
//! and all share the disk by the same rule.

use std::collections::BTreeMap;

use overlane_core::Did;

use super::Outbox;
use crate::apps::UNDECLARED;
use crate::machine::Context;
use crate::{Action, DeliveryError};

/// The reserve is this fraction of the budget.
const RESERVED_FRACTION: u64 = 16;

/// A destination counts as online for this long after its last answer.
const ONLINE_MS: u64 = 60_000;

/// Answers that are remembered before the outdated ones are dropped.
const ANSWERS_MAX: usize = 4_096;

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

    /// Checks that new messages fit. Each is given as its namespace and its cost. A fan-out has no
    /// single destination, and counts as one that is offline and has nothing pending.
    pub(super) fn check_room<'a>(
        &mut self,
        cx: &mut Context,
        to: Option<Did>,
        messages: impl Iterator<Item = (&'a str, u64)>,
    ) -> Result<(), DeliveryError> {
        let mut by_app = BTreeMap::<u64, (usize, u64)>::new();
        for (namespace, cost) in messages {
            let needs = by_app
                .entry(cx.apps.number_of(namespace.as_bytes()))
                .or_default();
            *needs = (needs.0 + 1, needs.1 + cost);
        }
        // Expired bodies are evicted to make room.
        let mut room_bytes = cx.rows.room().saturating_add(cx.expired_bytes);
        for (app, needs) in by_app {
            self.check_budget(cx, (to, app), needs, room_bytes)?;
            room_bytes = room_bytes.saturating_sub(needs.1);
        }
        Ok(())
    }

    fn check_budget(
        &mut self,
        cx: &mut Context,
        (to, app): (Option<Did>, u64),
        (messages, needed_bytes): (usize, u64),
        room_bytes: u64,
    ) -> Result<(), DeliveryError> {
        let used_bytes = cx.outbox_used(app);
        let budget_bytes = cx.outbox_budget(app);
        let online = to.is_some_and(|to| {
            let answered = self.answered.get(&to) > Some(&cx.now.steady_ms);
            answered || to == cx.own || cx.linked.contains(&to)
        });
        let own = to.into_iter().flat_map(|to| self.to(to)).filter(|it| {
            let declared = it.scope.app.as_ref().and_then(|name| cx.apps.named(name));
            declared.map_or(UNDECLARED, |it| it.number) == app
        });
        let claim = Claim {
            used: used_bytes,
            own: own.map(|it| it.progress().bytes).sum(),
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
        if let Some(to) = to.filter(|_| !claim.online && claim.own == 0) {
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
