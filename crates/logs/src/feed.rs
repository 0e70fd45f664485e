//! Sends new envelopes to a follower without a reconciliation. The caller decides who gets them, and which to accept.
//!
//! Invariant: an envelope is sent only once it is durable, and in the order of the numbers together with the
//! acknowledgements of the follower's own envelopes. A follower that loses no frame therefore sees no gap.

use std::ops::Range;

use overlane_core::Did;

use super::bounds::{FRAME_WORK_BYTES, OWED_MAX};
use super::id::LogId;
use super::logs::{Logs, Result};
use super::meta::Numbering;
use super::output::{NumberSource, QueuedFrame};
use super::refusal::Refusal;
use super::rules::Rules;
use super::store::LogStore;

impl<S: LogStore, R: Rules> Logs<S, R> {
    /// Sends a follower the envelopes with these numbers after the next commit, except those that the commit
    /// acknowledges to it. Returns the numbers that it gets, or `None` if it has reached its rate limit or reads too
    /// slowly.
    pub fn feed(&mut self, log: LogId, to: Did, seqs: Range<u64>, now_ms: u64) -> Option<Vec<u64>> {
        self.welcome(&to);
        let peer = self.peer(&to).ok()?;
        // The rest of the queue is left to acknowledgements and to a reconciliation.
        if peer.budget.ask(now_ms).is_err() || peer.owed.len() > OWED_MAX / 4 {
            return None;
        }
        let owed = &mut self.stage.owed;
        // Most followers have no envelope of their own in this commit, and need no search for each number.
        let is_ack =
            |(peer, frame): &(Did, _)| *peer == to && matches!(frame, QueuedFrame::Ack(..));
        let has_acks = owed.iter().any(is_ack);
        let mut fed = Vec::new();
        for seq in seqs {
            let acknowledged = |(at, (peer, frame)): (usize, &(Did, QueuedFrame))| match frame {
                QueuedFrame::Ack(of, _, number) if *peer == to && *of == log && *number >= seq => {
                    Some((at, *number))
                }
                _ => None,
            };
            let searched = if has_acks { owed.as_slice() } else { &[] };
            let at = match searched.iter().enumerate().find_map(acknowledged) {
                Some((_, number)) if number == seq => continue,
                Some((at, _)) => at,
                None => owed.len(),
            };
            owed.insert(at, (to, QueuedFrame::Feed(log, seq)));
            fed.push(seq);
        }
        Some(fed)
    }

    /// Stages an envelope that the followed host has sent unasked.
    pub(super) fn handle_feed(
        &mut self,
        from: Did,
        log: LogId,
        seq: u64,
        envelope: &[u8],
        now_ms: u64,
    ) -> Result<(), S> {
        if self.meta(&log)?.numbering != Numbering::Of(from) {
            return Err(Refusal::NotAsked { log }.into());
        }
        self.check_room(&log, envelope.len())?;
        let judged = self.rules.judge(&log, envelope, &from, now_ms)?;
        self.take_pushed(log, envelope, judged, NumberSource::At(seq), now_ms)?;
        self.refund_valid(&from, FRAME_WORK_BYTES);
        Ok(())
    }
}
