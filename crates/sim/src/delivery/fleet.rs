//! A fleet: node 0 is a collector, and the nodes with queues from 3 on are its leaves.

use overlane_core::Did;
use overlane_peer::Refusal;
use overlane_peer::policy::{Decision, Policies, Policy};

use super::NODES_MIN;
use crate::node::has_queues;
use crate::world::World;

pub(crate) const COLLECTOR: usize = 0;

/// Enough for one leaf of each kind.
pub(super) const FLEET_NODES_MIN: usize = 7;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Leaf {
    Default,
    Metered,
    /// It is metered, and accepts only the collector's messages.
    Confined,
}

struct OnlyFrom(Did);

impl Policy for OnlyFrom {
    fn before_accept(&self, sender: Did) -> Decision {
        if sender == self.0 {
            Decision::Allow
        } else {
            Decision::Refuse
        }
    }
}

impl World<'_> {
    /// `None` for a ring node.
    pub(crate) fn leaf(&self, node: usize) -> Option<Leaf> {
        if self.is_tab(node) {
            return Some(Leaf::Default);
        }
        let has_leaves = self.delivery.config.fleet || self.turnover.is_some();
        (has_leaves && node >= NODES_MIN && has_queues(node)).then(|| {
            match (NODES_MIN..node)
                .filter(|&earlier| has_queues(earlier))
                .count()
                % 3
            {
                0 => Leaf::Default,
                1 => Leaf::Metered,
                _ => Leaf::Confined,
            }
        })
    }

    pub(crate) fn confine(&self, node: usize, mut policies: Policies) -> Policies {
        if let (Some(Leaf::Confined), Some(collector)) =
            (self.leaf(node), self.nodes.get(COLLECTOR))
        {
            policies.set_contacts(OnlyFrom(collector.did));
        }
        policies
    }

    /// Whether the destination's confinement refuses this sender.
    pub(crate) fn is_shut_out(&self, from: usize, to: usize) -> bool {
        from != COLLECTOR && self.leaf(to) == Some(Leaf::Confined)
    }

    pub(crate) fn is_caused_by_confinement(&self, node: usize, refusal: &Refusal) -> bool {
        self.leaf(node) == Some(Leaf::Confined) && matches!(refusal, Refusal::Policy(_))
    }

    /// Describes the running leaves that the ring cannot reach yet.
    pub(crate) fn unregistered_leaves(&self) -> impl Iterator<Item = String> {
        let ring: std::collections::BTreeSet<Did> = self
            .nodes
            .iter()
            .filter(|node| {
                node.running
                    .as_ref()
                    .is_some_and(|running| !running.host.peer().is_leaf())
            })
            .map(|node| node.did)
            .collect();
        self.nodes.iter().filter_map(move |node| {
            let status = node.running.as_ref()?.host.peer().leaf_status()?;
            let before = ring.range(..node.did).next_back().or(ring.last())?;
            let after = ring.range(node.did..).next().or(ring.first())?;
            // A route reaches the later registrar by a hand-off, which needs a link between the two.
            let has_hand_off = self.can_link(*self.by_did.get(before)?, *self.by_did.get(after)?);
            let is_registered = status.registrars.contains(before)
                || has_hand_off && status.registrars.contains(after);
            let is_attached = status
                .gateway
                .is_some_and(|gateway| ring.contains(&gateway));
            (!is_attached || !is_registered)
                .then(|| format!("leaf {} is not registered", node.number))
        })
    }
}
