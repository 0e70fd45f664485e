//! A graceful stop, like `runtime::lifecycle` and `runtime::driver::closing`. The host decides when the drain ends.

use overlane_delivery::OutboxDrain;
use overlane_peer::groups::GroupDrain;

use crate::world::{Event, Incarnation, World};

/// The default grace period of a shutdown.
pub(crate) const GRACE_MS: u64 = 5_000;

/// The part of a stop's time that mailed acknowledgements leave for closing the links.
const CLOSING_MS: u64 = 750;

/// How long a shutdown keeps the links open to notify the neighbours.
const LEAVE_WITHIN_MS: u64 = 100;

/// The interval at which a stopping node checks its progress.
const POLL_MS: u64 = 50;

/// How far a node has handed over what only it has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Handover {
    Draining,
    MailingAcks,
    Done,
}

impl World<'_> {
    /// Begins a graceful shutdown.
    pub(crate) fn leave(&mut self, node: usize) {
        if self.begin_drain(node, GRACE_MS).is_some() {
            self.after(0, Event::Handover(self.incarnation(node)));
        }
    }

    /// `None` if the node is off, or is stopping already.
    pub(crate) fn begin_drain(&mut self, node: usize, grace_ms: u64) -> Option<()> {
        let now = self.now_at(node);
        let running = self
            .running(node)
            .filter(|running| running.handover.is_none())?;
        running.handover = Some(Handover::Draining);
        running.host.begin_drain(grace_ms, 0, now);
        if running.queues.is_none() {
            running.host.handle_outbox_drain(OutboxDrain::default());
        }
        match &mut running.groups {
            Some(worker) => worker.machine.groups.begin_drain(now),
            None => running.host.handle_group_drain(GroupDrain::default()),
        }
        // Each worker reports its state after a round.
        self.schedule_group_round(node);
        self.drain_queues(node);
        self.dirty_nodes.insert(node);
        self.note_fault("drain", || format!("node {node} drains"));
        Some(())
    }

    /// Advances the handover of a draining node, and returns whether it has ended.
    pub(crate) fn has_handed_over(&mut self, node: usize) -> bool {
        let now_ms = self.now_at(node).steady_ms;
        let Some(running) = self.running(node) else {
            return true;
        };
        let Some(stop_by_ms) = running.host.stop_by_ms() else {
            return false;
        };
        if running.queues.is_none() || now_ms + CLOSING_MS >= stop_by_ms {
            running.handover = Some(Handover::Done);
        }
        match running.handover {
            Some(Handover::Draining) => {
                running.handover = Some(Handover::MailingAcks);
                self.mail_acks(node);
                false
            }
            handover => handover == Some(Handover::Done),
        }
    }

    pub(crate) fn continue_handover(&mut self, incarnation: Incarnation) {
        if self.process_of(incarnation).is_none() {
            return;
        }
        if self.has_handed_over(incarnation.node) {
            self.leave_ring(incarnation.node);
        } else {
            self.after(POLL_MS, Event::Handover(incarnation));
        }
    }

    /// Continues a shutdown after the handover.
    pub(crate) fn leave_ring(&mut self, number: usize) {
        let (incarnation, now) = (self.incarnation(number), self.now_at(number));
        let Some(running) = self.running(number).filter(|it| !it.leaving) else {
            return;
        };
        running.leaving = true;
        running
            .host
            .peer_mut()
            .update_references(now, |references| references.close(now));
        running.host.peer_mut().pause_intake();
        running.host.peer_mut().leave_ring(now);
        self.dirty_nodes.insert(number);
        self.ring_lost_a_node();
        self.note_fault("leave", || format!("node {number} stops"));
        self.after(LEAVE_WITHIN_MS, Event::EndLinks(incarnation));
    }

    /// Closes the links of a node that is shutting down.
    pub(super) fn end_links(&mut self, incarnation: Incarnation) {
        let now = self.now_at(incarnation.node);
        let Some(running) = self.process_of(incarnation) else {
            return;
        };
        running.registry.shut_down();
        running.host.peer_mut().finish_intake(now);
        self.dirty_nodes.insert(incarnation.node);
        self.apply_registry(incarnation.node);
        self.after(100, Event::Stop(incarnation));
    }

    /// Finishes a shutdown once the links are down and the host is idle.
    pub(super) fn stop(&mut self, incarnation: Incarnation) {
        let steady_ms = self.now_at(incarnation.node).steady_ms;
        let Some(running) = self.process_of(incarnation) else {
            return;
        };
        if !running.links.is_empty() || !running.host.is_idle() {
            if running.host.stop_by_ms() <= Some(steady_ms) {
                for end in Vec::from_iter(running.links.values().copied()) {
                    self.transport_over(end, "the stop has run out of time");
                }
            }
            return self.after(100, Event::Stop(incarnation));
        }
        let unsaved_keys = running.host.peer().unsaved_daily_keys();
        self.collect_rollback_reports(incarnation.node);
        self.counts.stops += 1;
        let now_ms = self.now_ms;
        self.mail_ended(incarnation.node, true);
        if let Some(node) = self.nodes.get_mut(incarnation.node) {
            let running = node.running.take();
            node.down_since_ms = Some(now_ms);
            node.store.close();
            node.key_file.saved = unsaved_keys.or(node.key_file.saved.take());
            let workers = running.map(|it| (it.mail, it.groups, it.refs));
            let workers = workers.unwrap_or_default();
            if let Some(mail) = workers.0 {
                node.mail.close(mail);
            }
            if let Some(groups) = workers.1 {
                node.group_disk.close(groups);
            }
            if let Some(references) = workers.2 {
                node.refs_disk.close(references);
            }
        }
        let away_ms = self.between(500, 60_000);
        self.after(away_ms, Event::Start(incarnation.node));
    }
}
