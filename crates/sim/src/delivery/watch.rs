//! Determines for the timing checkers which flows must move and which messages must have expired.

use std::collections::BTreeSet;

use overlane_peer::CLOCK_CHECK_MS;

use crate::Phase;
use crate::check::queues::{DOWNTIME_TRUSTED_MS, EXPIRY, Flow, STALL, Sent};
use crate::world::{Event, World};

impl World<'_> {
    /// Runs with every periodic check.
    pub(crate) fn check_deliveries(&mut self) {
        if self.delivery.config.per_minute == 0 {
            return;
        }
        let working: Vec<_> = (0..self.nodes.len())
            .map(|node| self.working_since_ms(node))
            .collect();
        self.delivery.always_behind.retain(|&node| {
            self.nodes
                .get(node)
                .is_some_and(|state| state.running.is_none() || state.clock.wrong_by_ms < 0)
        });
        let mut sent = self.delivery.checks.sent.iter();
        let overdue = sent.find(|(_, it)| {
            let since_ms = working.get(it.from).copied().flatten();
            since_ms.is_some_and(|since_ms| {
                it.is_overdue(
                    since_ms,
                    self.returning_ms(it.from).unwrap_or(0),
                    self.now_ms,
                )
            })
        });
        if let Some((serial, Sent { from, to, .. })) = overdue {
            let text = format!("message {serial} from node {from} to node {to} does not expire");
            self.record_violation(EXPIRY, text);
        }
        if self.phase == Phase::Healing {
            // Parked messages would keep a queue full.
            (0..self.nodes.len()).for_each(|node| self.list_parked(node));
        }
        if self.phase != Phase::Faults {
            self.relieve_full_disks(self.delivery.budgets.queue_bytes / 4);
        }
        let flows = self.due_flows().into_iter();
        for text in self.delivery.checks.flows.watch(flows, self.now_ms) {
            self.record_violation(STALL, text);
        }
    }

    fn returning_ms(&self, node: usize) -> Option<u64> {
        let running = self.nodes.get(node)?.running.as_ref()?;
        Some(running.queues.as_ref()?.returning_ms)
    }

    /// Since when a node's queues have run without a fault.
    fn working_since_ms(&self, node: usize) -> Option<u64> {
        let state = self.nodes.get(node)?;
        let since_ms = state.running.as_ref()?.queues.as_ref()?.working_since_ms?;
        Some(since_ms.max(state.stalled_until_ms))
    }

    /// The flows with pending messages that nothing prevents from moving.
    fn due_flows(&self) -> BTreeSet<Flow> {
        if self.phase == Phase::Faults || self.now_ms < self.delivery.faults_end_ms {
            return BTreeSet::new();
        }
        let pending = self.delivery.checks.sent.values();
        let pending = pending.filter(|it| it.is_pending());
        let mut flows: BTreeSet<_> = pending.map(|it| (it.from, it.to)).collect();
        flows.retain(|&(from, to)| {
            let routed = self.phase == Phase::Healed || self.link_between(from, to).is_some();
            routed && !self.delivery.ending.holds_up(from, to)
        });
        flows
    }

    /// The link that is up at both nodes.
    pub(super) fn link_between(&self, one: usize, other: usize) -> Option<usize> {
        let mut links = self.links.iter();
        let found = links.find(|(_, link)| {
            let up = link
                .ends
                .iter()
                .all(|end| end.as_ref().is_some_and(|it| it.notified));
            up && [[one, other], [other, one]].contains(&link.nodes)
        });
        found.map(|(&link, _)| link)
    }

    /// A fault has effects until this instant, even if healing comes first.
    pub(crate) fn fault_lasts_until(&mut self, until_ms: u64) {
        self.delivery.faults_end_ms = self.delivery.faults_end_ms.max(until_ms);
    }

    /// A node that starts with its clock behind by less than its downtime gets the inputs of a shorter downtime.
    pub(super) fn note_hidden_clock_error(&mut self, node: usize) -> Option<()> {
        let before_ms = self.delivery.skipped_at_start_ms.entry(node).or_default();
        let wrong_by_ms = self.nodes.get(node)?.clock.wrong_by_ms;
        if wrong_by_ms >= 0 {
            *before_ms = self.skipped_ms;
        } else if wrong_by_ms.unsigned_abs() < self.skipped_ms - *before_ms {
            self.delivery.always_behind.insert(node);
        }
        Some(())
    }

    /// Sets the error of a node's wall clock.
    pub(crate) fn set_clock(&mut self, node: usize, wrong_by_ms: i64) {
        let Some(state) = self.nodes.get_mut(node) else {
            return;
        };
        let before_ms = std::mem::replace(&mut state.clock.wrong_by_ms, wrong_by_ms);
        if state.incarnation == 0 && wrong_by_ms < 0 {
            self.delivery.always_behind.insert(node);
        }
        if wrong_by_ms != 0 {
            self.checks.sequences.misdated.insert(state.did);
        }
        if wrong_by_ms != before_ms {
            let until_ms = if wrong_by_ms == 0 {
                self.now_ms
            } else {
                u64::MAX
            };
            self.wrong_clocks.until_ms.insert(state.did, until_ms);
        }
        let step_ms = wrong_by_ms.abs_diff(before_ms);
        if step_ms > 0 {
            self.after(CLOCK_CHECK_MS, Event::ReadClock(node));
        }
        // A large step away and back can amount to a small one.
        if wrong_by_ms.unsigned_abs() <= DOWNTIME_TRUSTED_MS {
            let last_ms = self.delivery.small_errors_ms.insert(node, wrong_by_ms);
            let net_ms = u64::try_from(wrong_by_ms - last_ms.unwrap_or(0)).unwrap_or(0);
            if step_ms > DOWNTIME_TRUSTED_MS && net_ms <= DOWNTIME_TRUSTED_MS {
                self.delivery
                    .checks
                    .sent_by(node)
                    .for_each(|sent| sent.stepped_ms += net_ms);
            }
        }
        // A node that never saw the right time gets the same inputs as after a real downtime.
        let is_undated = self.delivery.always_behind.contains(&node);
        if wrong_by_ms > before_ms {
            if is_undated && node == super::COLLECTOR {
                self.delivery.control.outlive();
            }
            for sent in self.delivery.checks.sent_by(node) {
                if step_ms <= DOWNTIME_TRUSTED_MS {
                    sent.stepped_ms += step_ms;
                } else if is_undated {
                    sent.undated_ms += step_ms;
                }
            }
        }
    }
}
