//! The steps of the script, each as a program would call it. One that fails or runs out of time returns `None`.

use overlane_core::Did;
use overlane_core::overlay::{Invitation, NameEntry};
use overlane_core::ring::Ticket;
use overlane_delivery::{ConsumerId, Filter, QueuedMessage, Request, Response};
use overlane_host::lifecycle::{Dial, READY_MS};
use overlane_peer::groups::{Ask, Reply};
use overlane_peer::membership::Membership;

use super::{OWNER, RUNNER};
use crate::clock::DAY_MS;
use crate::groups::GroupRequest;
use crate::node::{NETWORK, seed_of};
use crate::world::World;

/// The default grace period of a shutdown.
const GRACE_MS: u64 = 5_000;

/// The time limit of a step that has no other.
pub(super) const STEP_MS: u64 = 30_000;

impl World<'_> {
    /// Runs the simulation until `found` yields a value.
    pub(super) fn wait_for<T>(
        &mut self,
        limit_ms: u64,
        mut found: impl FnMut(&mut Self) -> Option<T>,
    ) -> Option<T> {
        let until_ms = self.now_ms + limit_ms;
        self.settle();
        while self.now_ms <= until_ms {
            if let Some(value) = found(self) {
                return Some(value);
            }
            let (at_ms, event) = self.queue.pop()?;
            self.now_ms = self.now_ms.max(at_ms);
            self.step(event);
        }
        None
    }

    pub(super) fn pass(&mut self, duration_ms: u64) {
        self.wait_for(duration_ms, |_| None::<()>);
    }

    pub(super) fn is_hasty(&self) -> bool {
        self.short_runs
            .as_ref()
            .is_some_and(|script| script.settings.is_hasty)
    }

    pub(super) fn next_serial(&mut self) -> Option<u64> {
        let script = self.short_runs.as_mut()?;
        script.serial += 1;
        Some(script.serial)
    }

    pub(super) fn open_node(&mut self, node: usize) -> Option<()> {
        self.access.as_mut()?.offline_until_ms.remove(&node);
        self.start(node);
        if node != OWNER {
            self.report_dial(node, OWNER, Dial::Added);
        }
        self.settle();
        Some(())
    }

    /// Waits until the runner is ready, and returns its membership.
    pub(super) fn ready(&mut self) -> Option<Membership> {
        if !self.is_hasty() {
            self.running(RUNNER)?.host.want_ready();
            self.dirty_nodes.insert(RUNNER);
            self.wait_for(READY_MS, |world| {
                world
                    .running(RUNNER)?
                    .host
                    .readiness()
                    .is_ready
                    .then_some(())
            })?;
        }
        self.membership(RUNNER)
    }

    /// Drains a node, and returns how long that took.
    pub(super) fn drain_node(&mut self, node: usize) -> Option<u64> {
        let began_ms = self.now_ms;
        let now = self.now_at(node);
        let grace_ms = if self.is_hasty() { 0 } else { GRACE_MS };
        let running = self.running(node)?;
        running.host.begin_drain(grace_ms, 0, now);
        running.groups.as_mut()?.groups.begin_drain(now);
        self.schedule_group_round(node);
        self.call_queues(node, Request::CountUnshared)?;
        self.wait_for(READY_MS, |world| world.running(node)?.host.stop_by_ms())?;
        Some(self.now_ms - began_ms)
    }

    /// Shuts a node down gracefully, and keeps it off.
    pub(super) fn close_node(&mut self, node: usize) -> Option<()> {
        self.drain_node(node)?;
        self.access
            .as_mut()?
            .offline_until_ms
            .insert(node, u64::MAX);
        self.leave(node);
        self.wait_for(STEP_MS, |world| world.running(node).is_none().then_some(()))
    }

    pub(super) fn call_queues(&mut self, node: usize, request: Request) -> Option<Response> {
        self.request_for_script(node, request);
        self.response_of(node)
    }

    pub(super) fn response_of(&mut self, node: usize) -> Option<Response> {
        self.wait_for(STEP_MS, |world| {
            world.short_runs.as_mut()?.responses.remove(&node)
        })?
        .ok()
    }

    /// Takes a node's next message, without acknowledging it.
    pub(super) fn receive_one(&mut self, node: usize) -> Option<QueuedMessage> {
        let receive = Request::Receive {
            consumer: ConsumerId(0),
            filter: Filter::default(),
            limit: 1,
            lease_ms: None,
            wait: true,
        };
        let Response::Messages(mut messages) = self.call_queues(node, receive)? else {
            return None;
        };
        messages.pop()
    }

    pub(super) fn call_groups(&mut self, node: usize, ask: Ask) -> Option<Reply> {
        self.ask_groups(node, ask, GroupRequest::ShortRuns);
        self.wait_for(STEP_MS, |world| {
            world.short_runs.as_mut()?.replies.remove(&node)
        })?
        .ok()
    }

    /// The owner admits and names accounts that run no node. Returns the last.
    pub(super) fn admit_newcomers(&mut self, count: usize) -> Option<Did> {
        let mut owners = self.membership(OWNER)?;
        let signer = self.running(OWNER)?.signer.clone();
        let now_ms = self.now_at(OWNER).wall_ms;
        let mut entries = Vec::new();
        for _ in 0..count {
            let account = Did(*seed_of(&mut self.rng).first_chunk()?);
            let ticket = Ticket {
                network: NETWORK,
                did: signer.did(),
                urls: Vec::new(),
            };
            let invitation = Invitation::new(ticket, now_ms + DAY_MS, seed_of(&mut self.rng));
            owners.invite(&invitation, 1, now_ms).ok()?;
            let guest = Membership::invited(None, (NETWORK, account), &invitation, now_ms).ok()?;
            owners
                .handle_offer(account, Some(&guest.credential()), &signer, now_ms)
                .ok()?;
            owners.revoke_all();
            let mut entry = NameEntry::new(account);
            entry.shape = u64::MAX - self.next_serial()?;
            entry.name = format!("guest-{}", entry.shape);
            entries.push(entry);
        }
        owners.publish_names(&entries, &signer, now_ms).ok()?;
        self.publish(OWNER, owners);
        Some(entries.pop()?.account)
    }

    /// Removes an account as the owner or the administrator.
    pub(super) fn remove_account(&mut self, node: usize, account: Did) -> Option<()> {
        let mut membership = self.membership(node)?;
        let now_ms = self.now_at(node).wall_ms;
        membership
            .remove(account, &self.running(node)?.signer, now_ms)
            .ok()?;
        self.publish(node, membership)
    }
}
