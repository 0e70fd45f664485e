//! Notifies a group's owner that this node has left, until the owner confirms it.
//!
//! Only the owner can remove a member from the roster. The notice is therefore stored, and resent
//! with exponential backoff and whenever the owner links. Once its new roster is durable, the owner
//! replies `NotHere`, as it does to any account that is not on the roster.

use overlane_core::Did;
use overlane_core::wire::cbor::{record, to_vec};
use overlane_logs::LogId;

use super::rows::{LEAVING_ROWS, key};
use super::wire::WireMessage;
use super::{Groups, RETRY};
use crate::Now;

/// The maximum number of unconfirmed leave notices. The one that expires first is evicted.
pub const LEAVING_MAX: usize = 64;

/// How long a leave notice is retried, in milliseconds: 31 days.
pub const LEAVING_MS: u64 = 31 * 24 * 3_600 * 1_000;

record! {
    /// An unconfirmed leave notice.
    ///
    /// `[owner, until_ms]`.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub(super) struct Leaving {
        pub(super) owner: Did,
        /// When it expires, on the store's clock.
        until_ms: u64,
        /// When it is next sent, on the monotonic clock.
        pub(super) due_ms: u64 [skip],
        tries: u32 [skip],
    }
}

impl Groups {
    /// Starts notifying the owner that this node has left.
    pub(super) fn start_leaving(&mut self, log: LogId, owner: Did, now: Now) {
        if self.leaving.len() >= LEAVING_MAX {
            let first = self.leaving.iter().min_by_key(|it| it.1.until_ms);
            if let Some(first) = first.map(|it| *it.0) {
                self.stop_leaving(first);
            }
        }
        let leaving = Leaving {
            owner,
            until_ms: self.logs.stamp_ms(now.wall_ms).saturating_add(LEAVING_MS),
            due_ms: now.steady_ms,
            tries: 0,
        };
        let row = key(LEAVING_ROWS, &log, &[]);
        self.logs.put_row(row, Some(to_vec(&leaving)));
        self.leaving.insert(log, leaving);
        self.send_leave_notices(now);
    }

    /// Sends the notices that are due, and drops expired ones.
    pub(super) fn send_leave_notices(&mut self, now: Now) {
        let now_ms = self.logs.age_now_ms(now.wall_ms);
        let over = |it: &Leaving| it.until_ms < now_ms;
        let over: Vec<LogId> = self
            .leaving
            .iter()
            .filter(|it| over(it.1))
            .map(|it| *it.0)
            .collect();
        for log in over {
            self.stop_leaving(log);
        }
        let mut due = Vec::new();
        for (log, leaving) in &mut self.leaving {
            if leaving.due_ms <= now.steady_ms {
                let pause_ms = RETRY.next_ms(&mut leaving.tries);
                leaving.due_ms = now.steady_ms.saturating_add(pause_ms);
                due.push((leaving.owner, *log));
            }
        }
        for (owner, log) in due {
            self.send(owner, &WireMessage::Leave(log));
        }
    }

    /// Handles `NotHere`. From the owner of a group that was left, it is the confirmation.
    pub(super) fn confirm_left(&mut self, from: Did, log: LogId) {
        if self.leaving.get(&log).is_some_and(|it| it.owner == from) {
            self.stop_leaving(log);
        }
    }

    /// An owner linked, so its notices are sent now.
    pub(super) fn leaving_linked(&mut self, owner: Did, now: Now) {
        for leaving in self.leaving.values_mut().filter(|it| it.owner == owner) {
            leaving.due_ms = now.steady_ms;
            leaving.tries = 0;
        }
        self.send_leave_notices(now);
    }

    pub(super) fn stop_leaving(&mut self, log: LogId) {
        if self.leaving.remove(&log).is_some() {
            self.logs.put_row(key(LEAVING_ROWS, &log, &[]), None);
        }
    }

    pub(super) fn leaving_due_ms(&self) -> Option<u64> {
        self.leaving.values().map(|it| it.due_ms).min()
    }
}
