//! The driver's part of a graceful stop: it closes the links and the stores. The host decides the rest.

use overlane_host::lifecycle::GRACE_MS;

use crate::world::{Event, Incarnation, World};

/// The interval at which a stopping node checks its progress.
const POLL_MS: u64 = 20;

#[derive(Debug, Default)]
pub(crate) struct Stopping {
    /// Whether the process outlasts its stop, so that a life can compare the report with the outbox.
    is_held: bool,
    began_ms: u64,
    has_left_ring: bool,
    is_unlinking: bool,
}

impl World<'_> {
    /// Begins a graceful stop.
    pub(crate) fn leave(&mut self, node: usize) {
        self.begin_stop(node, GRACE_MS, false);
    }

    /// A process that `is_held` ends only with [`exit`](Self::exit). `None` if the node is off, or is stopping already.
    pub(crate) fn begin_stop(&mut self, node: usize, grace_ms: u64, is_held: bool) -> Option<()> {
        let now = self.now_at(node);
        let began_ms = self.now_ms;
        let running = self
            .running(node)
            .filter(|running| running.stopping.is_none())?;
        running.stopping = Some(Stopping {
            is_held,
            began_ms,
            ..Stopping::default()
        });
        running.host.begin_stop(grace_ms, 0, now);
        running.host.handle_last_send();
        self.dirty_nodes.insert(node);
        self.note_fault("drain", || format!("node {node} drains"));
        self.after(0, Event::Stop(self.incarnation(node)));
        Some(())
    }

    /// Answers the host's stop, until that has ended.
    pub(super) fn continue_stop(&mut self, incarnation: Incarnation) -> Option<()> {
        let node = incarnation.node;
        let now = self.now_at(node);
        let running = self.process_of(incarnation)?;
        let stopping = running.stopping.as_mut()?;
        if running.host.leftovers().is_some() {
            return if stopping.is_held {
                None
            } else {
                self.exit(node)
            };
        }
        if running.host.has_handed_over() {
            running.leaving = true;
            running.host.begin_close(now);
        }
        if stopping.is_unlinking && running.links.is_empty() {
            running.host.links_closed(now);
        }
        self.dirty_nodes.insert(node);
        self.after(POLL_MS, Event::Stop(incarnation));
        Some(())
    }

    /// Tells the ring's checker of a node that has just left.
    pub(super) fn note_leave(&mut self, node: usize) -> Option<()> {
        let running = self
            .running(node)
            .filter(|running| running.host.is_leaving())?;
        if !std::mem::replace(&mut running.stopping.as_mut()?.has_left_ring, true) {
            self.ring_lost_a_node();
            self.note_fault("leave", || format!("node {node} stops"));
        }
        Some(())
    }

    pub(super) fn close_links(&mut self, node: usize, within_ms: u64) -> Option<()> {
        self.note_leave(node);
        let running = self.running(node)?;
        running.stopping.as_mut()?.is_unlinking = true;
        running.registry.shut_down();
        self.apply_registry(node);
        self.after(within_ms, Event::CutLinks(self.incarnation(node)));
        Some(())
    }

    pub(super) fn cut_links(&mut self, incarnation: Incarnation) -> Option<()> {
        for end in Vec::from_iter(self.process_of(incarnation)?.links.values().copied()) {
            self.transport_over(end, "the stop has run out of time");
        }
        Some(())
    }

    /// Ends the process of a node whose stop has ended.
    pub(crate) fn exit(&mut self, number: usize) -> Option<()> {
        let running = self.running(number)?;
        if running.host.leftovers()?.has_hung_store {
            let began_ms = running.stopping.as_ref()?.began_ms;
            if self.nodes.get(number)?.stalled_until_ms <= began_ms {
                let words =
                    format!("the stop of node {number} gave up on a store that was not stalled");
                self.record_violation("nothing stands still", words);
            }
            self.kill(number);
            return Some(());
        }
        let unsaved_keys = running.host.peer().unsaved_daily_keys();
        self.collect_rollback_reports(number);
        self.counts.stops += 1;
        let now_ms = self.now_ms;
        self.mail_ended(number, true);
        if let Some(node) = self.nodes.get_mut(number) {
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
        self.after(away_ms, Event::Start(number));
        Some(())
    }
}
