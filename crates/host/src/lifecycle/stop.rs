//! A graceful stop, from the drain to the report of what is left.
//!
//! A driver makes these calls, and goes on taking turns between them:
//!
//! 1. [`begin_stop`](Host::begin_stop), and then [`handle_last_send`](Host::handle_last_send).
//! 2. [`begin_close`](Host::begin_close), once the host [`has_handed_over`](Host::has_handed_over) and the driver takes
//!    no more requests. A driver that must not wait for other nodes starts here.
//! 3. [`links_closed`](Host::links_closed), in answer to [`LinkCommand::CloseAll`].
//! 4. [`leftovers`](Host::leftovers), until that returns the report.
//!
//! Invariant: every stage has a time limit, and a store that has failed or does not answer never counts as empty.

use std::collections::VecDeque;

use overlane_core::Did;
use overlane_delivery::{OutboxDrain, UnsharedMessages};
use overlane_peer::Now;
use overlane_peer::groups::GroupDrain;
use overlane_peer::membership::Gate;
use overlane_peer::refs::References;

use super::drain::{CLOSE_MS, DIAL_AND_DRAIN_MS, Drain};
use super::{Leftovers, Lifecycle, Turn};
use crate::{Host, LinkCommand, Output, StoreInput};

/// The default grace period of a stop.
pub const GRACE_MS: u64 = 5_000;

/// How long holders may take to accept the acknowledgements that are owed to offline senders.
const MAIL_ACKS_MS: u64 = 5_000;

/// How long reachable peers may take to acknowledge the last frames of the references.
const REFERENCES_MS: u64 = 2_000;

/// The part of a stop's time that those two leave for closing the links.
const RESERVED_MS: u64 = 750;

/// How long the admitted messages may take to be stored and confirmed.
const CONFIRM_MS: u64 = 3_000;

/// How long the leave notice may wait for room on a full lane.
const LEAVE_MS: u64 = 2_000;

/// How long new messages still wait once the links are closing. A link with a backlog needs their credit to close.
const PAUSE_MS: u64 = 1_000;

/// How long sends without a route are kept, once every link is down.
const SETTLE_MS: u64 = 1_000;

/// A store that has not finished this long after the last link has closed counts as hung.
pub const HUNG_MS: u64 = 10_000;

/// The least time for counting, even if another store has used up [`HUNG_MS`].
const COUNT_MS: u64 = 2_000;

const _: () = assert!(RESERVED_MS < CLOSE_MS && SETTLE_MS < HUNG_MS);

/// What a stop asks of the queues and of the groups.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StopRequest {
    /// From now on, end each round with [`StopAnswer::Outbox`] or [`StopAnswer::Groups`].
    Drain,
    /// Only for the queues, which answer with [`StopAnswer::AcksMailed`].
    MailAcks,
    /// Answer with [`StopAnswer::Messages`] or [`StopAnswer::Posts`].
    Count,
}

/// A service's answer to a [`StopRequest`].
#[derive(Debug)]
pub enum StopAnswer {
    /// What the outbox can still hand over.
    Outbox(OutboxDrain),
    /// What the groups can still hand over.
    Groups(GroupDrain),
    /// Holders have taken or refused the acknowledgements, or the queues have failed.
    AcksMailed,
    /// The messages that are left; `None` if the queues have failed.
    Messages(Option<UnsharedMessages>),
    /// What the groups leave.
    Posts(GroupDrain),
}

impl StopRequest {
    /// The answer on behalf of queues whose worker has ended.
    pub fn answer_of_failed_queues(self) -> StopAnswer {
        match self {
            Self::Drain => StopAnswer::Outbox(OutboxDrain::default()),
            Self::MailAcks => StopAnswer::AcksMailed,
            Self::Count => StopAnswer::Messages(None),
        }
    }

    /// The answer on behalf of groups whose store is closed.
    pub fn answer_of_failed_groups(self) -> StopAnswer {
        match self {
            Self::Drain | Self::MailAcks => StopAnswer::Groups(GroupDrain::unknown()),
            Self::Count => StopAnswer::Posts(GroupDrain::unknown()),
        }
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    #[default]
    Running,
    /// The node hands over what only it has.
    Draining,
    /// It mails its acknowledgements, and releases its unstored references. Both are durable, so the next start sends
    /// what does not leave now.
    Notifying,
    /// The driver has yet to stop taking requests.
    HandedOver,
    /// Admitted messages are stored and confirmed, while new ones wait.
    Confirming,
    /// The neighbours are notified.
    Leaving,
    /// The links close, and the last requests for confirmations arrive.
    Unlinking,
    /// The remaining messages are stored.
    Finishing,
    /// Nothing arrives or leaves any more, so the counts are final.
    Counting,
    Stopped,
}

/// Its times are monotonic.
#[derive(Debug, Default)]
pub(crate) struct Stop {
    pub(crate) has_queues: bool,
    pub(crate) has_groups: bool,
    pub(crate) gate: Gate,
    pub(crate) outputs: VecDeque<Output>,
    stage: Stage,
    entered_ms: u64,
    grace_ms: u64,
    drain: Option<Drain>,
    /// After this, the stop waits for no other node.
    stop_by_ms: Option<u64>,
    /// When the last link closed.
    unlinked_ms: Option<u64>,
    awaits_acks: bool,
    awaits_messages: bool,
    awaits_posts: bool,
    has_missed_dial: bool,
    left: Leftovers,
}

impl Stop {
    /// Whether the stop waits for no dial any more.
    pub(super) fn is_drained(&self) -> bool {
        self.stage > Stage::Draining
    }

    pub(super) fn is_closing(&self) -> bool {
        self.stage > Stage::HandedOver
    }

    pub(crate) fn handle_answer(&mut self, answer: StopAnswer) {
        match (answer, &mut self.drain) {
            (StopAnswer::Outbox(state), Some(drain)) => drain.outbox = Some(state),
            (StopAnswer::Groups(state), Some(drain)) => drain.groups = Some(state),
            (StopAnswer::AcksMailed, _) => self.awaits_acks = false,
            (StopAnswer::Messages(count), _) if self.awaits_messages => {
                self.awaits_messages = false;
                self.left.set_messages(count);
            }
            (StopAnswer::Posts(state), _) if self.awaits_posts => {
                self.awaits_posts = false;
                self.left.set_groups(state);
            }
            // The stop has gone on without it.
            _ => {}
        }
    }

    /// The groups answer nothing any more, so what they leave is unknown.
    pub(crate) fn handle_groups_ended(&mut self) {
        if std::mem::take(&mut self.has_groups) {
            self.awaits_posts = false;
            self.left.posts = None;
            self.handle_answer(StopAnswer::Groups(GroupDrain::unknown()));
        }
    }

    pub(crate) fn handle_links_closed(&mut self, now: Now) {
        self.unlinked_ms.get_or_insert(now.steady_ms);
    }

    fn ask(&mut self, request: StopRequest) {
        if self.has_queues {
            self.outputs
                .push_back(Output::Store(StoreInput::StopQueues(request)));
        }
        if self.has_groups && request != StopRequest::MailAcks {
            self.outputs
                .push_back(Output::Store(StoreInput::StopGroups(request)));
        }
    }

    /// A limit that does not outlast the stop's time for other nodes.
    fn bounded(&self, at_ms: u64) -> u64 {
        self.stop_by_ms.map_or(at_ms, |by_ms| at_ms.min(by_ms))
    }

    fn has_time(&self, turn: &mut Turn<'_>, limit_ms: u64) -> bool {
        turn.is_before(self.bounded(self.entered_ms + limit_ms))
    }

    fn is_notifying(&self, turn: &mut Turn<'_>) -> bool {
        let is_flushed = turn.peer.references().is_none_or(References::is_flushed);
        let is_waiting = (self.awaits_acks && self.has_time(turn, MAIL_ACKS_MS))
            || (!is_flushed && self.has_time(turn, self.grace_ms.min(REFERENCES_MS)));
        is_waiting && turn.is_before(self.bounded(u64::MAX).saturating_sub(RESERVED_MS))
    }

    fn is_finishing(&mut self, turn: &mut Turn<'_>, is_verifying: bool) -> bool {
        let Some(unlinked_ms) = self.unlinked_ms else {
            return true;
        };
        if is_verifying || !turn.peer.is_durable() {
            self.left.has_hung_store = !turn.is_before(unlinked_ms + HUNG_MS);
            return !self.left.has_hung_store;
        }
        !turn.peer.is_settled() && turn.is_before(self.bounded(unlinked_ms + SETTLE_MS))
    }

    fn is_counting(&mut self, turn: &mut Turn<'_>) -> bool {
        if !self.awaits_messages && !self.awaits_posts {
            return false;
        }
        let hung_ms = self.unlinked_ms.map_or(0, |at_ms| at_ms + HUNG_MS);
        if turn.is_before(hung_ms.max(self.entered_ms + COUNT_MS)) {
            return true;
        }
        self.left.has_hung_store = true;
        if std::mem::take(&mut self.awaits_messages) {
            self.left.messages = None;
        }
        if std::mem::take(&mut self.awaits_posts) {
            self.left.posts = None;
        }
        false
    }
}

impl Lifecycle {
    /// Ends the current stage if its work is done or its time is up. Returns whether it has, so that the driver carries
    /// out the outputs of each stage before the next is judged.
    pub(super) fn advance_stop(&mut self, turn: &mut Turn<'_>, is_verifying: bool) -> bool {
        let (stop, now) = (&mut self.stop, turn.now);
        // A frame that is not verified yet may ask for a confirmation.
        let has_confirmed = |turn: &Turn<'_>| !is_verifying && turn.peer.has_confirmed();
        let next = match stop.stage {
            Stage::Draining => {
                let Some(drain) = &mut stop.drain else {
                    return false;
                };
                stop.stop_by_ms = drain.advance(turn, &self.sources, &self.changes, self.linked_ms);
                if stop.stop_by_ms.is_none() {
                    return false;
                }
                turn.peer.abandon_late_checks();
                turn.peer
                    .update_references(now, |references| references.close(now));
                stop.awaits_acks = stop.has_queues;
                stop.ask(StopRequest::MailAcks);
                Stage::Notifying
            }
            Stage::Notifying if !stop.is_notifying(turn) => {
                // Closing ends the dials and the links, which these depend on.
                let has_links = turn.peer.links().next().is_some();
                stop.left.is_removed = stop.gate.own_refusal(has_links) == Some("overlay/removed");
                stop.left.is_dialling = self.sources.dial_ends_ms() > Some(now.steady_ms);
                let has_work = stop.drain.as_ref().is_some_and(Drain::needs_link);
                stop.has_missed_dial =
                    stop.left.is_dialling && (has_work || self.changes.is_unshared());
                Stage::HandedOver
            }
            Stage::Confirming if has_confirmed(turn) || !stop.has_time(turn, CONFIRM_MS) => {
                turn.peer.leave_ring(now);
                Stage::Leaving
            }
            Stage::Leaving if turn.peer.has_left() || !stop.has_time(turn, LEAVE_MS) => {
                let within_ms = stop.bounded(u64::MAX).saturating_sub(now.steady_ms);
                stop.outputs
                    .push_back(Output::Link(LinkCommand::CloseAll { within_ms }));
                Stage::Unlinking
            }
            Stage::Unlinking
                if (stop.unlinked_ms.is_some() && has_confirmed(turn))
                    || !stop.has_time(turn, PAUSE_MS) =>
            {
                turn.peer.finish_intake(now);
                Stage::Finishing
            }
            Stage::Finishing => {
                if stop.is_finishing(turn, is_verifying) {
                    return false;
                }
                stop.awaits_messages = stop.has_queues;
                stop.awaits_posts = stop.has_groups;
                stop.ask(StopRequest::Count);
                Stage::Counting
            }
            Stage::Counting => {
                if stop.is_counting(turn) {
                    return false;
                }
                stop.left.finish(self.changes.unshared_removals());
                Stage::Stopped
            }
            _ => return false,
        };
        stop.stage = next;
        stop.entered_ms = now.steady_ms;
        true
    }
}

#[doc(hidden)]
impl Host {
    /// The last run could not hand over everything, or has made no report, so this run's drain waits longer for a dial.
    /// The outbox knows that of its own messages.
    pub fn note_leftovers(&mut self) {
        self.lifecycle.has_leftovers = true;
    }

    /// Begins to hand over what only this node has. Handlers have already taken `spent_ms` of the grace period.
    pub fn begin_stop(&mut self, grace_ms: u64, spent_ms: u64, now: Now) {
        let state = &mut self.lifecycle;
        let stop = &mut state.stop;
        if stop.stage != Stage::Running {
            return;
        }
        state.changes.retry();
        let mut drain = Drain::new(grace_ms, spent_ms, state.has_leftovers, now);
        drain.outbox = (!stop.has_queues).then(OutboxDrain::default);
        drain.groups = (!stop.has_groups).then(GroupDrain::default);
        stop.drain = Some(drain);
        stop.grace_ms = grace_ms;
        stop.stage = Stage::Draining;
        self.peer.close_streams(now);
    }

    /// The sends that were waiting for their names have reached the outbox, which no longer looks empty by mistake.
    /// The end of the drain releases them at the latest.
    pub fn handle_last_send(&mut self) {
        self.lifecycle.stop.ask(StopRequest::Drain);
    }

    /// Whether the drain has ended.
    pub fn is_drained(&self) -> bool {
        self.lifecycle.stop.is_drained()
    }

    /// Once the drain has ended, the monotonic time after which the stop waits for no other node.
    pub fn stop_by_ms(&self) -> Option<u64> {
        self.lifecycle.stop.stop_by_ms
    }

    /// Whether the node has handed over all that it can, including its acknowledgements.
    pub fn has_handed_over(&self) -> bool {
        self.lifecycle.stop.stage >= Stage::HandedOver
    }

    /// `Some` if the handover has ended during a dial whose link could have taken something. It has the sources that
    /// had answered, which the next run should reach by a faster path.
    pub fn missed_dials(&self) -> Option<Vec<String>> {
        let sources = self.lifecycle.sources.answered().map(str::to_owned);
        self.lifecycle
            .stop
            .has_missed_dial
            .then(|| sources.collect())
    }

    /// Confirms what the node has stored, leaves the ring, closes the links, and counts what is left.
    pub fn begin_close(&mut self, now: Now) {
        let stop = &mut self.lifecycle.stop;
        if stop.is_closing() {
            return;
        }
        stop.stop_by_ms
            .get_or_insert(now.steady_ms + DIAL_AND_DRAIN_MS + CLOSE_MS);
        stop.stage = Stage::Confirming;
        stop.entered_ms = now.steady_ms;
        self.peer.close_streams(now);
        self.peer.pause_intake();
    }

    /// Whether [`begin_close`](Self::begin_close) was called.
    pub fn is_closing(&self) -> bool {
        self.lifecycle.stop.is_closing()
    }

    /// Whether the node has begun to tell its neighbours that it leaves the ring.
    pub fn is_leaving(&self) -> bool {
        self.lifecycle.stop.stage >= Stage::Leaving
    }

    /// The report, once the stop has ended. The driver then closes the stores.
    pub fn leftovers(&self) -> Option<&Leftovers> {
        let stop = &self.lifecycle.stop;
        (stop.stage == Stage::Stopped).then_some(&stop.left)
    }

    /// `Some` if no other node has confirmed a change of membership. It has the accounts that such changes have removed.
    pub fn unshared_removals(&self) -> Option<Vec<Did>> {
        self.lifecycle.changes.unshared_removals()
    }
}
