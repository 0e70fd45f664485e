//! Decides when a stop has handed over all that it can: messages, replies, posts and changes of membership.
//!
//! Another node's copy suffices. Invariant: a node with nothing to hand over, or with no peer that is answering, waits
//! for nobody. The exception is a dial after a run that left something: if linking always takes longer than the usual
//! wait, a periodic job would otherwise never deliver.

use overlane_core::Did;
use overlane_delivery::OutboxDrain;
use overlane_peer::Now;
use overlane_peer::groups::GroupDrain;

use super::changes::Changes;
use super::ping::Ping;
use super::ready::Sources;
use super::{ANSWER_MS, READY_MS, Turn};

/// The longest drain over a link that is open. A longer grace period is meant for handlers and their replies.
const DRAIN_MS: u64 = 5_000;

/// The longest drain that includes a dial.
pub(super) const DIAL_AND_DRAIN_MS: u64 = 8_000;

/// The time that is kept for closing the links. With it, a stop ends before a container's default of 10 seconds.
pub(super) const CLOSE_MS: u64 = 1_000;

/// The line counts as dead after this long without a frame. A ping at half of it tells a dead line from an idle one.
const SILENCE_MS: u64 = 2_000;

/// For this long after a first link, the node is still finding its routes and mail holders.
const SETTLING_MS: u64 = 2_500;

/// How long live frames may take to be signed and to enter their lanes, once no message waits for a session.
const LIVE_FRAMES_MS: u64 = 500;

/// The most unlinked members and hosts of groups that are pinged. The others count as absent.
const PINGED_MAX: usize = 64;

const _: () = assert!(
    SILENCE_MS < DRAIN_MS && DRAIN_MS < DIAL_AND_DRAIN_MS && DIAL_AND_DRAIN_MS + CLOSE_MS < 10_000
);

/// Its times are monotonic.
#[derive(Debug)]
pub(super) struct Drain {
    began_ms: u64,
    grace_ms: u64,
    grace_ends_ms: u64,
    /// Whether an earlier run has left something.
    has_leftovers: bool,
    /// Whether it has waited for a dial because of that.
    is_extended: bool,
    pub(super) outbox: Option<OutboxDrain>,
    pub(super) groups: Option<GroupDrain>,
    pinged: Vec<(Did, Ping)>,
    line_check: Option<Ping>,
    /// When the last live message had left its queue.
    live_sent_ms: Option<u64>,
}

impl Drain {
    pub(super) fn new(grace_ms: u64, spent_ms: u64, has_leftovers: bool, now: Now) -> Self {
        Self {
            began_ms: now.steady_ms,
            grace_ms,
            grace_ends_ms: now
                .steady_ms
                .saturating_add(grace_ms.saturating_sub(spent_ms)),
            has_leftovers,
            is_extended: false,
            outbox: None,
            groups: None,
            pinged: Vec::new(),
            line_check: None,
            live_sent_ms: None,
        }
    }

    /// `linked_ms` is when the node last went from no link to one. If the drain has ended, returns the time after which
    /// the stop must wait for no other node.
    pub(super) fn advance(
        &mut self,
        turn: &mut Turn<'_>,
        sources: &Sources,
        changes: &Changes,
        linked_ms: u64,
    ) -> Option<u64> {
        let linked_ms = linked_ms.max(sources.linked_ms);
        self.has_leftovers |= self.outbox.is_some_and(|outbox| outbox.has_leftovers);
        // Trying every route to an absent recipient can take all the time that a slow dial has left. While the node is
        // settling, a recipient that a detour reaches after all still gets its messages. A reply is not mailed, so it
        // waits for the detours, unless it could hold up what an earlier run has left.
        let is_settling = turn.is_before(linked_ms + SETTLING_MS);
        let has_reply = self.outbox.is_some_and(|outbox| outbox.has_reply);
        turn.peer
            .mail_early(is_settling && (self.has_leftovers || !has_reply));
        let awaits_slow_dial = self.has_leftovers
            && self.grace_ms >= DRAIN_MS
            && sources
                .dial_ends_ms()
                .is_some_and(|ends_ms| turn.is_before(ends_ms));
        self.is_extended |= awaits_slow_dial;
        let awaits_dial = awaits_slow_dial || sources.readiness.dials.is_opening;
        let goes_on = turn.is_before(self.deadline_ms(sources))
            && self.goes_on(turn, sources, changes, linked_ms, awaits_dial);
        (!goes_on).then(|| turn.now.steady_ms.max(self.began_ms + DIAL_AND_DRAIN_MS) + CLOSE_MS)
    }

    /// Whether it last saw messages, posts or a roster that only another node can take.
    pub(super) fn needs_link(&self) -> bool {
        let is_left = |groups: &GroupDrain| groups.posts > 0 || !groups.unshared.is_empty();
        self.has_work() || self.groups.as_ref().is_some_and(is_left)
    }

    fn has_work(&self) -> bool {
        self.outbox
            .is_some_and(|outbox| outbox.is_moving || outbox.is_stalled)
            || self
                .groups
                .as_ref()
                .is_some_and(|groups| !groups.awaited.is_empty())
    }

    fn deadline_ms(&self, sources: &Sources) -> u64 {
        let mut deadline_ms = self.grace_ends_ms;
        if !self.outbox.is_some_and(|outbox| outbox.has_reply) {
            deadline_ms = deadline_ms.min(self.began_ms + DRAIN_MS);
        }
        // A dial alone can outlast the default grace period. A shorter period is the program's choice.
        if self.grace_ms >= DRAIN_MS
            && let Some(dialled_ms) = sources.dialled_ms()
        {
            deadline_ms =
                deadline_ms.max((dialled_ms + READY_MS).min(self.began_ms + DIAL_AND_DRAIN_MS));
        }
        if self.is_extended {
            deadline_ms = deadline_ms.max(self.began_ms + DIAL_AND_DRAIN_MS);
        }
        deadline_ms
    }

    fn goes_on(
        &mut self,
        turn: &mut Turn<'_>,
        sources: &Sources,
        changes: &Changes,
        linked_ms: u64,
        awaits_dial: bool,
    ) -> bool {
        let (Some(outbox), Some(_)) = (self.outbox, &self.groups) else {
            return true;
        };
        // A program that sends a live message and stops expects it to leave. It waits for three seconds at most.
        if turn.peer.live().has_waiting(self.began_ms) {
            return true;
        }
        let live_sent_ms = *self.live_sent_ms.get_or_insert(turn.now.steady_ms);
        if turn.peer.has_live_frames() && turn.is_before(live_sent_ms + LIVE_FRAMES_MS) {
            return true;
        }
        if awaits_dial {
            // The inviter admits this node when it answers, but learns its key only from the link.
            return sources.is_joining || self.has_work() || changes.is_unshared();
        }
        let Some(neighbour) = sources
            .linked()
            .or_else(|| Some(turn.peer.links().last()?.1))
        else {
            return false;
        };
        let has_work = self.awaits_groups(turn, linked_ms)
            || outbox.is_moving
            || (outbox.is_stalled && turn.is_before(linked_ms + SETTLING_MS))
            || changes.is_unshared();
        has_work && self.is_line_alive(turn, neighbour)
    }

    fn awaits_groups(&mut self, turn: &mut Turn<'_>, linked_ms: u64) -> bool {
        let mut is_awaited = false;
        for &(remote, since_ms) in self.groups.iter().flat_map(|groups| &groups.awaited) {
            if !turn.is_before(since_ms.max(linked_ms) + ANSWER_MS) {
                continue;
            }
            // The groups take a long silence to notice an absent node, but a relay reports it to a ping at once.
            if turn.peer.has_usable_link(remote) {
                is_awaited = true;
            } else if let Some((_, ping)) = self.pinged.iter().find(|(pinged, _)| *pinged == remote)
            {
                is_awaited |= !ping.has_failed();
            } else if self.pinged.len() < PINGED_MAX {
                self.pinged.push((remote, turn.ping(remote)));
                is_awaited = true;
            }
        }
        is_awaited
    }

    fn is_line_alive(&mut self, turn: &mut Turn<'_>, neighbour: Did) -> bool {
        let heard_ms = turn.heard_ms.max(self.began_ms);
        self.line_check.take_if(|ping| ping.sent_ms <= heard_ms);
        if turn.is_before(heard_ms + SILENCE_MS / 2) {
            return true;
        }
        let ping = self.line_check.get_or_insert_with(|| turn.ping(neighbour));
        turn.is_before(ping.sent_ms + SILENCE_MS / 2)
    }
}
