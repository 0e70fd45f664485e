//! Shares the outbox's budget among destinations.
//!
//! Any destination may fill the budget up to a reserve. The first half of the reserve is for
//! destinations that have little pending, and the second half only for those that are online. So any
//! number of dead destinations leaves room for a live one.

use overlane_core::Did;

use super::Outbox;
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

    /// Checks that `messages` new messages of `needed_bytes` in all fit.
    pub(super) fn check_room(
        &mut self,
        cx: &mut Context,
        to: Did,
        messages: usize,
        needed_bytes: u64,
    ) -> Result<(), DeliveryError> {
        let (used_bytes, budget_bytes) = (cx.outbox_bytes, cx.limits.outbox_bytes);
        let answered = self.answered.get(&to) > Some(&cx.now.steady_ms);
        let claim = Claim {
            used: used_bytes,
            own: self.to(to).map(|it| it.progress().bytes).sum(),
            needed: needed_bytes,
            online: answered || cx.linked.contains(&to),
            single: messages == 1,
        };
        // Expired bodies are evicted to make room.
        let room_bytes = cx.rows.room().saturating_add(cx.expired_bytes);
        let disk_bytes = used_bytes.saturating_add(room_bytes);
        let in_budget = needed_bytes == 0 || claim.fits(budget_bytes);
        if in_budget && (needed_bytes == 0 || claim.fits(disk_bytes.min(budget_bytes))) {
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
