//! A node's first and last seconds. It waits for a peer that is answering, never for an absent one, and never beyond
//! its own end.
//!
//! | Module | Decides |
//! |---|---|
//! | `ready` | When the roster and the names are as current as they can be |
//! | `names` | How long the use of a published name waits |
//! | `line` | The order of the sends that wait |
//! | `live` | How long a caller waits for the destination of live messages |
//! | `first_sync` | How long a group's first read waits, and for which host |
//! | `inbox` | When the waiting mail has been read, so that an idle limit may begin |
//! | `changes` | Whether another node has this node's own changes of membership |
//! | `survey` | When the servers have counted or deleted a removed member's mail |
//! | `drain` | When a stop has handed over all that it can |
//! | `stop` | The stages of a stop, which ends with the [`Leftovers`] |
//!
//! A driver reports its dials with [`Host::handle_dial`], and calls [`Host::advance`] at the end of each turn and at
//! [`Host::advance_due_ms`]. A caller that needs the current state calls [`Host::want_ready`], and waits until
//! [`Readiness::is_ready`]. Its other waits are each a [`Wait`].

mod changes;
mod drain;
mod first_sync;
mod inbox;
mod leftovers;
mod line;
mod live;
mod names;
mod ping;
mod ready;
mod stop;
mod survey;
mod wait;

use overlane_core::Did;
use overlane_delivery::Input;
use overlane_peer::membership::Membership;
use overlane_peer::{Now, Peer};

use crate::Host;
use changes::Changes;
pub use changes::SharedMark;
pub use first_sync::{FirstSync, FirstSyncs, SyncStep};
use inbox::Inbox;
pub use inbox::InboxWait;
pub use leftovers::Leftovers;
pub use line::{Place, SendLine, unsent_request};
pub use live::LiveWait;
pub use names::NameWait;
pub use overlane_delivery::Dials;
use ping::Pings;
use ready::Sources;
pub use ready::{Dial, Readiness};
use stop::Stop;
pub use stop::{GRACE_MS, HUNG_MS, StopAnswer, StopRequest};
pub use survey::{SetAsideMail, SurveyWait};
pub use wait::{Freshness, Wait};

/// A peer that has not answered for this long counts as absent. With less, a lost packet would give a stale name.
pub const ANSWER_MS: u64 = 3_000;

/// The longest wait for a peer that is answering, counted from the start of the dial, so that all callers share it.
pub const READY_MS: u64 = 10_000;

/// The longest pause between two turns of a node that is not suspended.
pub const SUSPEND_MS: u64 = 5_000;

/// How long a group's first read waits for a sync with a host that is answering.
pub const FIRST_SYNC_MS: u64 = 5_000;

/// How long an unknown name may take to arrive, shortly after an admission.
pub const NAME_WAIT_MS: u64 = 2_000;

/// How long after an admission the newcomer's name may still be spreading.
const NAME_SPREAD_MS: u64 = 5_000;

#[derive(Debug, Default)]
pub(crate) struct Lifecycle {
    sources: Sources,
    inbox: Inbox,
    changes: Changes,
    pub(crate) stop: Stop,
    /// Whether the driver knows that the last run left something.
    has_leftovers: bool,
    /// A configured time above the default asks the node to wait for a group's host, and not to turn to another.
    pub(crate) keeps_group_hosts: bool,
    pub(crate) pings: Pings,
    /// When a frame last arrived or a link opened, on the monotonic clock.
    pub(crate) heard_ms: u64,
    /// When the node last went from no link to one.
    linked_ms: u64,
    /// The state of the dials that the queues know.
    reported: Dials,
    due_ms: Option<u64>,
}

/// One call of [`Host::advance`].
struct Turn<'a> {
    peer: &'a mut Peer,
    pings: &'a mut Pings,
    now: Now,
    heard_ms: u64,
    due_ms: Option<u64>,
    has_pinged: bool,
}

impl Turn<'_> {
    /// Whether a monotonic time is still to come. If so, the next turn is due by then.
    fn is_before(&mut self, at_ms: u64) -> bool {
        let is_before = self.now.steady_ms < at_ms;
        if is_before {
            self.due_ms = Some(self.due_ms.map_or(at_ms, |due_ms| due_ms.min(at_ms)));
        }
        is_before
    }
}

impl Lifecycle {
    /// Runs before the peer learns of the link.
    pub(crate) fn link_up(&mut self, peer: &Peer, remote: Did, now: Now) {
        if peer.links().next().is_none() {
            self.linked_ms = now.steady_ms;
        }
        self.heard_ms = now.steady_ms;
        self.sources.link_up(remote);
        self.changes.retry();
    }

    pub(crate) fn poll_queue_input(&mut self) -> Option<Input> {
        let dials = self.sources.readiness.dials;
        (std::mem::replace(&mut self.reported, dials) != dials).then_some(Input::Dials(dials))
    }
}

#[doc(hidden)]
impl Host {
    /// Takes the progress of a dial to a configured peer or a spare server. `source` is any name for it, such as its URL.
    pub fn handle_dial(&mut self, source: &str, dial: Dial, now: Now) {
        if let Dial::Answered(server) = dial {
            self.peer.note_answering_server(server);
        }
        self.lifecycle.sources.handle_dial(source, dial, now);
    }

    /// A caller waits for [`Readiness::is_ready`]. Only that makes the node spend a ping on it.
    pub fn want_ready(&mut self) {
        self.lifecycle.sources.is_wanted = true;
    }

    /// Updates the readiness and the stop, once every output has been carried out. Returns whether there are new outputs.
    pub fn advance(&mut self, now: Now) -> bool {
        let has_told_groups = self.peer.review_own_removal(now) | self.peer.review_team(now);
        let state = &mut self.lifecycle;
        state.sources.is_wanted |= self.peer.take_live_wants_ready();
        // The stop needs the rest of the state, and the turn borrows the pings.
        let mut pings = std::mem::take(&mut state.pings);
        let mut turn = Turn {
            peer: &mut self.peer,
            pings: &mut pings,
            now,
            heard_ms: state.heard_ms,
            due_ms: None,
            has_pinged: false,
        };
        if !state.stop.is_closing() {
            state
                .sources
                .advance(&mut turn, state.inbox.freshness.is_none());
            let is_dialling = state.sources.readiness.dials.is_opening;
            turn.peer.set_live_dialling(is_dialling);
            state.inbox.advance(&mut turn, &state.sources);
            state.changes.advance(&mut turn, &state.sources);
        }
        let has_outputs = state.advance_stop(&mut turn, self.verifying > 0) || turn.has_pinged;
        state.due_ms = turn.due_ms;
        state.pings = pings;
        has_outputs
            || has_told_groups
            || !state.stop.outputs.is_empty()
            || state.reported != state.sources.readiness.dials
    }

    /// When [`advance`](Self::advance) is next due, on the monotonic clock.
    pub fn advance_due_ms(&self) -> Option<u64> {
        self.lifecycle.due_ms
    }

    /// The state after the last [`advance`](Self::advance).
    pub fn readiness(&self) -> Readiness {
        let mut readiness = self.lifecycle.sources.readiness;
        readiness.is_ready |= self.is_drained();
        let given_up = self.is_drained().then_some(Freshness::Unfinished);
        readiness.inbox = self.lifecycle.inbox.freshness.or(given_up);
        readiness
    }

    /// Whether the dial to this source may still succeed soon.
    pub fn is_dialling(&self, source: &str) -> bool {
        !self.is_drained() && self.lifecycle.sources.is_dialling(source)
    }

    /// A source whose link has not survived a suspend. Dial it at once, although the link still looks open.
    pub fn poll_redial(&mut self) -> Option<String> {
        self.lifecycle.sources.poll_redial()
    }

    /// Restores what an earlier run saved of [`shared_mark`](Self::shared_mark), before the first turn. Without it,
    /// all earlier changes count as shared.
    pub fn restore_shared_mark(&mut self, mark: SharedMark) {
        self.lifecycle.changes.shared = Some(mark);
    }

    /// The latest of this node's own changes of membership that another node has confirmed. Save it when it changes.
    pub fn shared_mark(&self) -> Option<SharedMark> {
        self.lifecycle.changes.shared
    }
}

/// Whether a member was admitted so recently that its name may still be in flight.
fn expects_names(membership: &Membership, wall_ms: u64) -> bool {
    membership.follows_names()
        && !membership.names().is_empty()
        && wall_ms.abs_diff(membership.roster().latest_ms()) < NAME_SPREAD_MS
}
