//! Lets a leaf post without a sync: one SEND, and its acknowledgement.
//!
//! A sync around a post costs several times the post. A leaf that is up to date, and whose host
//! [notifies it of every change](super::quiet), would learn nothing from it.
//!
//! Invariant: anything but the expected acknowledgements, in order and in time, starts an ordinary sync.

use std::collections::VecDeque;

use overlane_core::Did;
use overlane_logs::bounds::{IN_FLIGHT_FEW, TOMBSTONES_KEPT};
use overlane_logs::{EnvelopeId, Frame, LogId, LogStore};

use super::state::Stage;
use super::{GREETING_MS, Groups, Now, Posted};

/// The most posts between two syncs.
const DIRECT_POSTS_MAX: usize = 256;

/// How long an acknowledgement may take, in milliseconds.
const DIRECT_ACK_MS: u64 = GREETING_MS / 2;

const _: () = assert!(
    DIRECT_POSTS_MAX < TOMBSTONES_KEPT,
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

    /// When a sync must take over.
    pub(super) fn due_ms(&self) -> u64 {
        self.unanswered.front().map_or(u64::MAX, |post| post.due_ms)
    }
}

impl<S: LogStore> Groups<S> {
    /// Sends a member's new posts to its host. Returns `None` if they need a sync.
    pub(super) fn send_direct(&mut self, log: LogId, posted: &[Posted], now: Now) -> Option<()> {
        let host = self.primary_host(&log)?;
        let group = self.groups.get_mut(&log)?;
        let is_quiet = group.quiet.is_notified_by(&host) && !group.audit.awaits_sync(now);
        let sync = group.syncs.get_mut(&host)?;
        let rests = sync.stage == Stage::Idle && now.steady_ms < sync.due_ms;
        let direct = &mut sync.direct;
        if !is_quiet || !rests || direct.unanswered.len() + posted.len() > IN_FLIGHT_FEW {
            return None;
        }
        direct.allowed = direct.allowed.checked_sub(posted.len())?;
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
        frame: &[u8],
        now: Now,
    ) -> Option<()> {
        let is_leaf = self.leaf;
        let sync = self.sync(&log, &host).filter(|_| is_leaf)?;
        let (direct, (entries, _)) = (&mut sync.direct, sync.there);
        let awaited = direct.unanswered.pop_front().map(|post| post.id);
        let is_confirmed = match Frame::from_bytes(frame) {
            Ok(Frame::SendAck { id, seq, .. }) => {
                let is_new = std::mem::replace(&mut direct.last_seq, seq).max(entries) < seq;
                awaited == Some(id) && is_new && self.confirm_direct(log, host, &id, seq).is_some()
            }
            _ => false,
        };
        if awaited.is_some() && !is_confirmed {
            self.sync(&log, &host)?.direct.stop();
            self.sync_soon(&log, now);
        }
        Some(())
    }

    /// Records an acknowledged post as a settled sync would. Returns `None` if other posts may precede it.
    fn confirm_direct(&mut self, log: LogId, host: Did, id: &EnvelopeId, seq: u64) -> Option<()> {
        if self.part(&log).only_publishes() {
            return Some(());
        }
        let entry = self.logs.entry_of(&log, id);
        let entry = self.check(entry).ok()??;
        if self.follows(&log, &host) {
            let is_next = entry.seq == seq && self.groups.get(&log)?.complete_to == seq;
            return is_next.then(|| self.complete_below(log, seq + 1));
        }
        self.set_complete_to(log, entry.seq + 1);
        Some(())
    }
}
