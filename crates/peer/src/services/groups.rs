//! Carries the messages of groups, whose state machine runs on a storage worker's thread because it
//! blocks on its store.
//!
//! Invariants:
//!
//! - The messages are application transactions in a reserved namespace, and never reach the
//!   application. Without a worker they are counted and dropped.
//! - A message holds its dispatch slot until the worker has durably processed it. A node that sends
//!   faster than this one's disk writes gets backpressure, as from a slow application.

use std::collections::VecDeque;
use std::sync::Arc;

use overlane_core::group::GroupId;
use overlane_core::replay::Now;
use overlane_core::transaction::{Data, Message};
use overlane_core::{Coded, Did};
use overlane_groups::GROUPS_NAMESPACE;
use overlane_policy::membership::{Gate, Membership};

use super::context::{Context, Service};
use super::{Inbound, SendResult, Services, namespace_of};
use crate::inbound::dispatch::Charge;
use crate::inbound::reorder::InboundLane;
use crate::{Delivery, Effect, Peer, SendId};

/// How often the team's servers are listed between new links, in milliseconds.
const SERVERS_EVERY_MS: u64 = 1_000;

/// An input for the worker of the groups.
#[derive(Debug)]
pub enum Heard {
    /// A message in its namespace was admitted. It holds its dispatch slot until
    /// [`Peer::handle_group_message_taken`].
    Message {
        /// The message.
        delivery: Box<Delivery>,
        /// The linked peer that brought it.
        by: Did,
    },
    /// A link to this node came up. Another may be up already.
    Linked(Did),
    /// The last link to this node went down.
    Unlinked(Did),
    /// A host's presence has shown that it has another roster of this group.
    Behind(GroupId),
    /// The private overlay has begun or ceased to refuse this node as removed.
    RemovedFromOverlay(bool),
    /// The team's membership or its servers have changed. These are the servers.
    Team(Vec<Did>),
    /// One of the worker's sends finished.
    Said {
        /// The destination.
        to: Did,
        /// Success if the message is in a lane, or else the error code.
        result: Result<(), &'static str>,
    },
}

/// The peer's state for groups.
#[derive(Debug, Default)]
pub(super) struct GroupService {
    /// The lanes whose messages hold a dispatch slot, oldest first. `None` without a worker.
    slots: Option<VecDeque<InboundLane>>,
    /// What the worker was last told in [`Heard::RemovedFromOverlay`].
    is_removed_from_overlay: bool,
    /// The state at the last [`Heard::Team`].
    membership: Option<Arc<Membership>>,
    servers: Vec<Did>,
    /// When the servers are next listed, on the monotonic clock.
    servers_due_ms: u64,
}

impl Peer {
    /// Starts carrying the messages of groups. `seed` must be random: transaction ids are derived from it.
    pub fn attach_groups(&mut self, seed: [u8; 32]) {
        self.services.groups.slots.get_or_insert_default();
        self.name_own_messages(seed);
    }

    /// The worker has stopped: frees its dispatch slots, and drops its messages from now on.
    pub fn detach_groups(&mut self, now: Now) {
        for lane in self.services.groups.slots.take().unwrap_or_default() {
            self.free_slot(lane, Charge::Service, now);
        }
        self.settle(now);
    }

    /// The worker has durably processed its oldest message.
    pub fn handle_group_message_taken(&mut self, now: Now) {
        let slots = self.services.groups.slots.as_mut();
        if let Some(lane) = slots.and_then(VecDeque::pop_front) {
            self.free_slot(lane, Charge::Service, now);
        }
        self.settle(now);
    }

    /// Sends a message of the worker. The result comes back as [`Heard::Said`].
    pub fn send_group_message(&mut self, to: Did, data: Data, now: Now) {
        Context::<GroupService>::new(self, now).send(to, data);
        self.settle(now);
    }

    /// Tells the worker if a dial has been refused because this node was removed, or if that has ended. Returns whether
    /// it did.
    #[doc(hidden)]
    pub fn review_own_removal(&mut self, now: Now) -> bool {
        let has_links = self.links.iter().next().is_some();
        let is_removed = self.policies.gate().own_refusal(has_links) == Some("overlay/removed");
        let told = &mut self.services.groups.is_removed_from_overlay;
        let has_changed = std::mem::replace(told, is_removed) != is_removed;
        if has_changed {
            notify(
                &mut Context::new(self, now),
                Heard::RemovedFromOverlay(is_removed),
            );
        }
        has_changed
    }

    /// Notifies the worker if the team's membership or its servers have changed. Returns whether it did.
    #[doc(hidden)]
    pub fn review_team(&mut self, now: Now) -> bool {
        let Some(membership) = self.policies.gate().current() else {
            return false;
        };
        let state = &mut self.services.groups;
        let seen = state.membership.as_ref();
        let mut has_changed = seen.is_none_or(|seen| !Arc::ptr_eq(seen, &membership));
        state.membership = Some(membership);
        if state.servers_due_ms <= now.steady_ms {
            state.servers_due_ms = now.steady_ms.saturating_add(SERVERS_EVERY_MS);
            let servers = self.ring.proven_servers();
            has_changed |= servers != state.servers;
            state.servers = servers;
        }
        if has_changed {
            let servers = state.servers.clone();
            notify(&mut Context::new(self, now), Heard::Team(servers));
        }
        has_changed
    }

    /// Whether the messages of groups go to their worker.
    pub(crate) fn carries_groups(&self) -> bool {
        self.services.groups.slots.is_some()
    }

    pub(crate) fn request_group_sync(&mut self, group: GroupId, now: Now) {
        notify(&mut Context::new(self, now), Heard::Behind(group));
    }
}

/// Passes an input to the worker, if one is attached.
fn notify(cx: &mut Context<'_, GroupService>, input: Heard) {
    if cx.state().slots.is_some() {
        cx.emit(Effect::Groups(input));
    }
}

impl Service for GroupService {
    fn of(services: &Services) -> &Self {
        &services.groups
    }

    fn of_mut(services: &mut Services) -> &mut Self {
        &mut services.groups
    }

    fn claims(&self, _: &Gate, message: &Message<'_>) -> bool {
        self.slots.is_some() && namespace_of(message) == Some(GROUPS_NAMESPACE)
    }

    fn receive(cx: &mut Context<'_, Self>, inbound: Inbound) {
        if let Some(slots) = &mut cx.state().slots {
            slots.push_back(inbound.lane);
        }
        let (delivery, by) = (Box::new(inbound.delivery), inbound.lane.0);
        notify(cx, Heard::Message { delivery, by });
    }

    fn link_up(cx: &mut Context<'_, Self>, remote: Did) {
        cx.state().servers_due_ms = 0;
        notify(cx, Heard::Linked(remote));
    }

    fn link_down(cx: &mut Context<'_, Self>, remote: Did) {
        notify(cx, Heard::Unlinked(remote));
    }

    fn send_done(&mut self, _: SendId, to: Did, result: &SendResult) -> Option<Effect> {
        let result = result.as_ref().map(drop).map_err(Coded::code);
        let effect = Effect::Groups(Heard::Said { to, result });
        self.slots.is_some().then_some(effect)
    }
}
