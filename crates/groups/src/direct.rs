//! Lets a member post without a sync: one SEND, and its acknowledgement.
//!
//! A sync around a post costs several times the post. A member that is up to date would learn nothing from it, because
//! its host [answers with News](super::quiet) if it has a newer roster.
//!
//! Invariant: anything but the expected acknowledgements, in order and in time, starts an ordinary sync.

use std::collections::VecDeque;

use overlane_core::Did;
use overlane_logs::bounds::{IN_FLIGHT_FEW, TOMBSTONES_KEPT};
use overlane_logs::{EnvelopeId, Frame, LogId, Refused};

use super::feed::FED_POSTS_MAX;
use super::state::Stage;
use super::{GREETING_MS, Groups, Now, Posted};

/// The most posts between two syncs.
const DIRECT_POSTS_MAX: usize = 256;

/// How long an acknowledgement may take, in milliseconds.
const DIRECT_ACK_MS: u64 = GREETING_MS / 2;

const _: () = assert!(
    DIRECT_POSTS_MAX + FED_POSTS_MAX < TOMBSTONES_KEPT,
    "the next sync knows what was evicted"
);

/// The posts that go to one host without a sync.
#[derive(Debug, Default)]
pub(super) struct Direct {
    /// How many more may.
    allowed: usize,
    unanswered: VecDeque<Unanswered>,
    /// The host's number in its last acknowledgement. A host that gives a lower one has gone back in time.
    last_seq: u64,
}

#[derive(Debug)]
struct Unanswered {
    id: EnvelopeId,
    /// On the monotonic clock.
    due_ms: u64,
}

impl Direct {
    /// A sync has settled, and has left nothing to do.
    pub(super) fn allow(&mut self) {
        self.allowed = DIRECT_POSTS_MAX;
    }

    /// Leaves all posts to the next sync. Returns whether any were unanswered.
    pub(super) fn stop(&mut self) -> bool {
        self.allowed = 0;
        !std::mem::take(&mut self.unanswered).is_empty()
    }

    /// A sync begins, and takes over the unanswered posts. Returns whether there were any. A follower's outbox keeps
    /// later posts in order during the sync, so those need no further one.
    pub(super) fn hand_over(&mut self, follows: bool) -> bool {
        if !follows {
            self.allowed = 0;
        }
        !std::mem::take(&mut self.unanswered).is_empty()
    }

    pub(super) fn unanswered(&self) -> usize {
        self.unanswered.len()
    }

    /// When a sync must take over.
    pub(super) fn due_ms(&self) -> u64 {
        self.unanswered.front().map_or(u64::MAX, |post| post.due_ms)
    }
}

impl Groups {
    /// Sends a member's new posts to its host. Returns `None` if they need a sync.
    pub(super) fn send_direct(&mut self, log: LogId, posted: &[Posted], now: Now) -> Option<()> {
        let host = self.primary_host(&log)?;
        let follows = self.follows(&log, &host);
        let group = self.groups.get_mut(&log)?;
        let sync = group.syncs.get_mut(&host)?;
        let is_sent = if follows {
            !self.logs.is_outbox_paused(&log)
        } else {
            // Without an outbox, a sync that is due or running would send the same posts in another order.
            sync.stage == Stage::Idle
                && now.steady_ms < sync.due_ms
                && !group.audit.awaits_sync(now)
        };
        let direct = &mut sync.direct;
        let has_room = direct.unanswered.len() + posted.len() <= IN_FLIGHT_FEW;
        if !is_sent || !has_room || direct.allowed < posted.len() {
            // No later post may be confirmed before these.
            direct.allowed = 0;
            return None;
        }
        direct.allowed -= posted.len();
        let due_ms = now.steady_ms.saturating_add(DIRECT_ACK_MS);
        let ids: Vec<_> = posted.iter().map(|post| post.id).collect();
        direct
            .unanswered
            .extend(ids.iter().map(|&id| Unanswered { id, due_ms }));
        let sent = self.logs.send_posted(log, host, &ids);
        self.check(sent).ok()
    }

    /// Examines a host's frame after the log has handled it.
    pub(super) fn handle_direct_answer(
        &mut self,
        log: LogId,
        host: Did,
        frame: Frame<'_>,
        now: Now,
    ) -> Option<()> {
        let is_expected = match frame {
            Frame::SendAck { id, seq, .. } => self.confirm_direct(log, host, &id, seq, now)?,
            Frame::Refuse {
                what: Refused::Envelope(_),
                ..
            } => false,
            _ => true,
        };
        if !is_expected && self.sync(&log, &host)?.direct.stop() {
            self.sync_soon(&log, now);
        }
        Some(())
    }

    /// Records an acknowledged post as a settled sync would. Returns `false` if it was sent directly, and other posts
    /// may precede it.
    fn confirm_direct(
        &mut self,
        log: LogId,
        host: Did,
        id: &EnvelopeId,
        seq: u64,
        now: Now,
    ) -> Option<bool> {
        let sync = self.sync(&log, &host)?;
        let direct = &mut sync.direct;
        let position = direct.unanswered.iter().position(|post| post.id == *id);
        // During a sync, the size in the host's greeting may include this post.
        let is_new = std::mem::replace(&mut direct.last_seq, seq) < seq
            && (sync.there.0 < seq || sync.stage != Stage::Idle);
        let is_in_order = position == Some(0) && is_new;
        let is_confirmed = if self.part(&log).only_publishes() {
            is_in_order
        } else if self.follows(&log, &host) {
            // The feed leaves out a post that a sync has sent, too.
            self.complete_with(log, host, id, seq) && is_in_order
        } else if is_in_order {
            let entry = self.logs.entry_of(&log, id);
            let entry = self.check(entry).ok()?;
            if let Some(entry) = entry {
                self.set_complete_to(log, entry.seq + 1);
            }
            entry.is_some()
        } else {
            false
        };
        if is_confirmed {
            self.sync(&log, &host)?.direct.unanswered.pop_front();
            self.groups.get_mut(&log)?.order.unsent_since_ms = now.wall_ms;
        }
        Some(is_confirmed || position.is_none())
    }
}
