//! A member gives its host the posts of other authors that the host has lost, as in a restore.
//!
//! A host also lacks the posts that it has evicted, and must not be sent those again and again. So
//! the member first offers only the newest post that the host lacks. If the host accepts it, the
//! next sync sends the rest.

use overlane_core::Did;
use overlane_core::group::PostVerifier;
use overlane_core::ordered::OrderedMap;
use overlane_logs::{
    Entry, Frame, LogId, LogStore, LogsError, NOT_ITS_AUTHOR, Refused, is_evicted, is_passing,
};
use overlane_recon::{End, Report};

use super::wire::{FrameBytes, WireMessage};
use super::{Groups, GroupsError, Now, PAUSE_MS};

/// The pause after a host has refused an offer, in milliseconds. A new link ends it.
const OFFER_EVERY_MS: u64 = 15 * 60_000;

/// What a member knows of the posts that one host lacks.
#[derive(Debug, Default)]
pub(super) struct GiveBack {
    /// The newest of them, until the host has answered for it.
    newest: Option<Entry>,
    /// The host has evicted the post at this place in the member's log, and so its author's earlier ones.
    evicted_seqs: OrderedMap<Did, u64>,
    /// When the next offer may be made, on the monotonic clock.
    pub(super) due_ms: u64,
    /// Whether syncs send the posts of all authors.
    pub(super) is_wanted: bool,
    /// Whether the running sync does.
    is_running: bool,
}

impl Groups {
    /// A member's sync begins. Returns whether it may send the posts of other authors.
    pub(super) fn begins_giving_back(&mut self, log: LogId, host: Did) -> bool {
        let Some(sync) = self.sync(&log, &host) else {
            return false;
        };
        let state = &mut sync.give_back;
        let was_running = std::mem::replace(&mut state.is_running, state.is_wanted);
        let is_running = state.is_running;
        if is_running && !was_running {
            // Earlier syncs have stopped comparing the posts that they could not send.
            self.logs
                .retain_differences(|of, peer| (*of, *peer) != (log, host));
        }
        is_running
    }

    /// After a sync, offers the host the newest post that it lacks.
    pub(super) fn offer_lacked(
        &mut self,
        log: LogId,
        host: Did,
        report: &Report,
        now: Now,
    ) -> Result<(), GroupsError> {
        let newest = self
            .sync(&log, &host)
            .and_then(|sync| sync.give_back.newest);
        let mut newest = self.if_acceptable(log, newest)?;
        for refused in report
            .refused_by_peer
            .iter()
            .filter(|refused| refused.why == NOT_ITS_AUTHOR)
        {
            let entry = self.logs.entry_of(&log, &refused.id);
            let is_newer = |entry: &Entry| newest.is_none_or(|newest| newest.seq < entry.seq);
            let entry = self.check(entry)?.filter(is_newer);
            let entry = entry.filter(|entry| {
                let sync = self.sync(&log, &host);
                sync.is_some_and(|sync| {
                    sync.give_back.evicted_seqs.get(&entry.author) < Some(&entry.seq)
                })
            });
            newest = self.if_acceptable(log, entry)?.or(newest);
        }
        let Some(sync) = self.sync(&log, &host) else {
            return Ok(());
        };
        let state = &mut sync.give_back;
        if state.is_running {
            let retries = report
                .refused_by_peer
                .iter()
                .any(|refused| is_passing(&refused.why));
            state.is_wanted = retries || report.end != Some(End::Settled);
            state.is_running = state.is_wanted;
            return Ok(());
        }
        state.newest = newest.filter(|_| !state.is_wanted);
        let Some(entry) = state.newest.filter(|_| state.due_ms <= now.steady_ms) else {
            return Ok(());
        };
        state.due_ms = now.steady_ms.saturating_add(PAUSE_MS);
        let envelope = self.logs.store().envelope(&log, entry.seq);
        if let Some(envelope) = &self.check(envelope.map_err(LogsError::Store))? {
            let frame = Frame::Send { log, envelope }.to_bytes();
            self.send(host, &WireMessage::Frames(vec![FrameBytes(&frame)]));
        }
        Ok(())
    }

    /// The post, if a host takes it from a member: its author is a member, or was one when it was written.
    pub(super) fn if_acceptable(
        &mut self,
        log: LogId,
        entry: Option<Entry>,
    ) -> Result<Option<Entry>, GroupsError> {
        let is_former = |entry: &Entry| {
            self.groups
                .get(&log)
                .is_none_or(|group| !group.has(&entry.author))
        };
        let Some(Entry { seq, author, .. }) = entry.filter(is_former) else {
            return Ok(entry);
        };
        let envelope = self.logs.store().envelope(&log, seq);
        let envelope = self.check(envelope.map_err(LogsError::Store))?;
        let written_ms = envelope.and_then(|envelope| PostVerifier::claimed_ms(&envelope));
        let rules = self.logs.rules();
        Ok(written_ms
            .filter(|written_ms| rules.predates_removal(&log, &author, *written_ms))
            .and(entry))
    }

    /// Handles a frame if it answers an offer, and returns whether it did.
    pub(super) fn handle_offer_answer(
        &mut self,
        log: LogId,
        from: Did,
        frame: &[u8],
        now: Now,
    ) -> bool {
        let Some(sync) = self.sync(&log, &from) else {
            return false;
        };
        let Some(offered) = sync.give_back.newest else {
            return false;
        };
        let state = &mut sync.give_back;
        match Frame::from_bytes(frame) {
            Ok(Frame::SendAck { id, .. }) if id == offered.id => {
                (state.newest, state.is_wanted) = (None, true);
                self.sync_soon(&log, now);
            }
            Ok(Frame::Refuse {
                what: Refused::Envelope(id),
                code,
                ..
            }) if id == offered.id => {
                if is_evicted(code) {
                    state.newest = None;
                    // Each author has its own share, so the next sync tries another.
                    if state
                        .evicted_seqs
                        .insert(offered.author, offered.seq)
                        .is_none()
                    {
                        return true;
                    }
                }
                // A restored host may not have the roster that lists the author yet.
                if !is_passing(code) && code != "group/not_a_member" {
                    state.due_ms = now.steady_ms.saturating_add(OFFER_EVERY_MS);
                }
            }
            _ => return false,
        }
        true
    }
}
