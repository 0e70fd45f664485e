//! Finds the delivered messages that a destination has lost, because its home went back in time.
//!
//! Bundles and probes say how much the destination has acknowledged, and its answer names the offsets that it lacks.
//! The outbox keeps no delivered bodies, so those messages become unconfirmed, and their sender can repeat them.
//!
//! Invariant: after a link has come up, the destination is probed until it answers or the link closes. Without a link, a
//! [repeat](super::repeats) starts the probes.

use overlane_core::Backoff;

use super::conversation::{Conversation, Ended};
use super::fillers;
use crate::machine::Context;
use crate::rows::{Stored, Table};
use crate::wire::{Ack, Flow};
use crate::{CONVERSATIONS_MAX, LossStats, REMEMBERED_MS, SendState, TTL_MAX_MS};

/// The time between unanswered probes. A destination that was just restored refuses the first ones.
const REPROBE: Backoff = Backoff::new(2_000, 300_000);

/// The most lost messages in one row.
const ROW_MESSAGES_MAX: usize = 4_096;

#[derive(Default)]
pub(super) struct Losses {
    /// When an idle conversation next probes its destination.
    pub(super) due_ms: Option<u64>,
    probes: u32,
    /// The latest loss, which further acknowledgements repeat.
    latest: Option<(u64, u64)>,
    /// Whether a [repeat](super::repeats) has asked for a probe that is still unanswered.
    pub(super) is_asked: bool,
    /// A repeat that comes by this monotonic time needs no probe of its own.
    pub(super) verified_until_ms: Option<u64>,
    /// Whether its [fillers](super::fillers) are known to have their timer.
    pub(super) has_fillers: bool,
}

impl Losses {
    pub(super) fn schedule_probe(&mut self, cx: &Context) {
        self.due_ms = Some(cx.after(REPROBE.next_ms(&mut self.probes)));
    }
}

impl Conversation {
    /// The acknowledged offset that the destination must still know. It may evict a conversation that is long idle.
    pub(super) fn remembered_acked(&self, cx: &Context) -> u64 {
        if cx.clock.since_ms(self.acked_at()) > TTL_MAX_MS {
            return 0;
        }
        self.progress().acked
    }

    fn acked_at(&self) -> u64 {
        self.progress().acked_at.unwrap_or(self.progress().since)
    }

    /// Forgets the states of the delivered messages if the destination may have evicted them. Call it before `since` or
    /// `acked_at` moves, which would hide that.
    pub(super) fn forget_evictable(&mut self, cx: &Context) {
        if self.progress().acked > 0 && self.progress().acked_at.is_none() {
            self.progress_mut().acked_at = Some(self.acked_at());
        }
        let delivered_to = self.progress().acked.min(self.progress().low);
        if delivered_to > self.progress().known_from && self.remembered_acked(cx) == 0 {
            self.progress_mut().known_from = delivered_to;
        }
    }

    /// Its epochs if the destination may have evicted them, and has acknowledged nothing since.
    pub(super) fn evictable_epochs(&self, cx: &Context) -> impl Iterator<Item = u64> {
        // Mail can be sealed before a peer has confirmed the downtime.
        let is_idle = cx
            .clock
            .seems_past(self.acked_at().saturating_add(TTL_MAX_MS));
        let is_evictable = self.progress().acked > 0 && is_idle;
        let left = self.terms.left.iter().map(|skip| skip.epoch);
        left.chain([self.epoch()]).filter(move |_| is_evictable)
    }

    /// Whether it has no pending message, and takes no new ones.
    pub(super) fn has_ended(&self) -> bool {
        self.progress().messages == 0 && (self.progress().closed || self.is_restored())
    }

    /// Schedules a probe for a new link, if either home may have gone back in time unnoticed. By mail, finding this
    /// home's rollback would cost the next message a further exchange.
    pub(super) fn compare_histories(&mut self, cx: &Context) {
        // A home that has gone back may meet its other history on any link.
        let may_differ = !self.terms.compared || cx.peers.has_witness();
        if self.remembered_acked(cx) > 0 || (may_differ && !self.has_ended()) {
            self.losses.due_ms = Some(0);
            self.losses.probes = 0;
        }
    }

    /// Sends that probe when it is due. A conversation with pending messages probes by itself.
    pub(super) fn probe_idle(&mut self, cx: &mut Context) {
        let due = self
            .losses
            .due_ms
            .take_if(|due_ms| *due_ms <= cx.now.steady_ms);
        if due.is_some() && (self.linked || (self.losses.is_asked && self.remembered_acked(cx) > 0))
        {
            if self.progress().messages == 0 {
                self.probe(cx);
                self.tx.reset(&self.head.progress);
            }
            self.losses.schedule_probe(cx);
        }
    }

    /// Takes what an acknowledgement says about losses.
    pub(super) fn note_loss(&mut self, cx: &mut Context, ack: &Ack) -> Stored {
        if ack.echo.is_some() || ack.flow == Flow::NoQueue {
            self.losses.due_ms = None;
            self.losses.probes = 0;
            self.losses.is_asked = false;
        }
        let Some((first, end)) = ack.lost.filter(|_| ack.lost != self.losses.latest) else {
            return Ok(());
        };
        self.losses.latest = ack.lost;
        self.forget_evictable(cx);
        let end = end.min(self.progress().acked).min(self.progress().low);
        let mut from = first
            .max(self.progress().known_from)
            .max(self.epoch_start());
        if from < self.tracked_from() {
            from = self.tracked_from();
            self.progress_mut().known_from = from;
        }
        // Only the offsets between the rows of other final states were delivered.
        while from < end {
            let ended = cx.rows.seek::<Ended>(Table::Ended, &self.id, from)?;
            let (other, last) = ended.map_or((end, end), |(last, ended)| {
                (ended.offsets.first().copied().unwrap_or(last), last)
            });
            let lost = fillers::messages_in(&mut cx.rows, self.id, from..other.min(end))?;
            for offsets in lost.chunks(ROW_MESSAGES_MAX) {
                self.mark_lost(cx, offsets)?;
            }
            from = last.saturating_add(1);
        }
        Ok(())
    }

    fn mark_lost(&mut self, cx: &mut Context, offsets: &[u64]) -> Stored {
        let Some((&first, &last)) = offsets.first().zip(offsets.last()) else {
            return Ok(());
        };
        let ended = Ended {
            state: SendState::Lost,
            offsets: offsets.to_vec(),
        };
        let until = cx.clock.after(REMEMBERED_MS);
        cx.rows
            .put_until(Table::Ended.at(&self.id, last), &ended, until);
        self.progress_mut().ended_to = self.progress().ended_to.max(last + 1);
        let to = self.head.to;
        let first = self.ids_of(cx, first)?.first;
        let messages = offsets.len() as u64;
        tracing::warn!(%to, %first, messages, "a destination has lost messages that were delivered to it");
        cx.peers.note_rolled_back(to);
        if cx.peers.losses.len() < CONVERSATIONS_MAX {
            let none = LossStats {
                to,
                messages: 0,
                first,
            };
            cx.peers.losses.entry(to).or_insert(none).messages += messages;
        }
        Ok(())
    }
}

/// A lost message to this destination was sent again.
pub(super) fn note_resent(cx: &mut Context, to: overlane_core::Did) {
    if let Some(loss) = cx.peers.losses.get_mut(&to) {
        loss.messages = loss.messages.saturating_sub(1);
        if loss.messages == 0 {
            cx.peers.losses.remove(&to);
        }
    }
}
