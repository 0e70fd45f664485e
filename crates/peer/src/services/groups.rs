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

use overlane_core::group::GroupId;
use overlane_core::replay::Now;
use overlane_core::transaction::{Data, Message};
use overlane_core::{Coded, Did};
use overlane_policy::membership::Gate;

use super::context::{Context, Service};
use super::{Inbound, SendResult, Services, namespace_of};
use crate::inbound::dispatch::Charge;
use crate::inbound::reorder::InboundLane;
use crate::{Delivery, Effect, Peer, SendId};

/// A storage worker: a state machine that runs beside the peer on its own store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Keeper {
    /// The logs of groups.
    Groups,
}

impl Keeper {
    /// Its name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Groups => "groups",
        }
    }

    /// The namespace that its messages travel in.
    pub const fn namespace(self) -> &'static str {
        match self {
            Self::Groups => overlane_groups::GROUPS_NAMESPACE,
        }
    }
}

/// An input for a storage worker.
#[derive(Debug)]
pub enum Heard {
    /// A message in its namespace was admitted. It holds its dispatch slot until
    /// [`Peer::handle_keeper_took`].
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
}

impl Peer {
    /// Starts carrying the messages of a storage worker. `seed` must be random: transaction ids are
    /// derived from it.
    pub fn attach_keeper(&mut self, keeper: Keeper, seed: [u8; 32]) {
        self.worker_slots(keeper).get_or_insert_default();
        self.name_own_messages(seed);
    }

    /// A storage worker has stopped: frees its dispatch slots, and drops its messages from now on.
    pub fn detach_keeper(&mut self, keeper: Keeper, now: Now) {
        for lane in self.worker_slots(keeper).take().unwrap_or_default() {
            self.free_slot(lane, Charge::Service, now);
        }
        self.settle(now);
    }

    /// A storage worker has durably processed its oldest message.
    pub fn handle_keeper_took(&mut self, keeper: Keeper, now: Now) {
        let slots = self.worker_slots(keeper).as_mut();
        if let Some(lane) = slots.and_then(VecDeque::pop_front) {
            self.free_slot(lane, Charge::Service, now);
        }
        self.settle(now);
    }

    /// Sends a storage worker's message. The result comes back as [`Heard::Said`].
    pub fn say_for(&mut self, keeper: Keeper, to: Did, data: Data, now: Now) {
        match keeper {
            Keeper::Groups => Context::<GroupService>::new(self, now).send(to, data),
        }
        self.settle(now);
    }

    /// Whether the messages of groups go to their worker.
    pub(crate) fn carries_groups(&self) -> bool {
        self.services.groups.slots.is_some()
    }

    pub(crate) fn request_group_sync(&mut self, group: GroupId, now: Now) {
        notify(&mut Context::new(self, now), Heard::Behind(group));
    }

    fn worker_slots(&mut self, keeper: Keeper) -> &mut Option<VecDeque<InboundLane>> {
        match keeper {
            Keeper::Groups => &mut self.services.groups.slots,
        }
    }
}

/// Passes an input to the worker, if one is attached.
fn notify(cx: &mut Context<'_, GroupService>, input: Heard) {
    if cx.state().slots.is_some() {
        cx.emit(Effect::Keeper(Keeper::Groups, input));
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
        self.slots.is_some() && namespace_of(message) == Some(Keeper::Groups.namespace())
    }

    fn receive(cx: &mut Context<'_, Self>, inbound: Inbound) {
        if let Some(slots) = &mut cx.state().slots {
            slots.push_back(inbound.lane);
        }
        let (delivery, by) = (Box::new(inbound.delivery), inbound.lane.0);
        notify(cx, Heard::Message { delivery, by });
    }

    fn link_up(cx: &mut Context<'_, Self>, remote: Did) {
        notify(cx, Heard::Linked(remote));
    }

    fn link_down(cx: &mut Context<'_, Self>, remote: Did) {
        notify(cx, Heard::Unlinked(remote));
    }

    fn send_done(&mut self, _: SendId, to: Did, result: &SendResult) -> Option<Effect> {
        let result = result.as_ref().map(drop).map_err(Coded::code);
        let effect = Effect::Keeper(Keeper::Groups, Heard::Said { to, result });
        self.slots.is_some().then_some(effect)
    }
}
