//! Cuts test nodes off from the others.
//!
//! Invariant: once [`cut_off`] has returned, no frame crosses the cut.

use std::collections::BTreeSet;
use std::sync::Arc;

use overlane_core::{Coded, Did};
use overlane_link::{LinkEvent, Links};
use overlane_peer::policy::{Connecting, Decision, Policies, Policy, PolicyRefusal};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::Memory;
use crate::{Node, NodeError};

/// Cuts these test nodes off from all others until [`reconnect`], also across a [`restart`](super::restart). They keep running,
/// and still reach each other. Links across the cut are closed, and new ones fail with `policy/refused_link`.
///
/// ```
/// # use overlane_runtime::testing;
/// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let [hub, ann] = testing::team(["hub", "ann"]).await?;
/// testing::cut_off(&[&ann]).await?;
/// let sent = ann.message(hub.did(), "written offline").await?;
/// testing::reconnect(&[&ann]).await?;
/// sent.delivered().await?;
/// # Ok(()) }
/// ```
///
/// # Errors
/// One of them is not a test node.
pub async fn cut_off(nodes: &[&Node]) -> Result<(), NodeError> {
    let side = BTreeSet::from_iter(nodes.iter().map(|node| node.did()));
    for node in nodes {
        *Memory::of(node)?.cut.0.lock() = Some(side.clone());
    }
    for node in nodes {
        for link in node.links() {
            if !side.contains(&link.peer) {
                node.parts().links.close(link.link).await;
            }
        }
    }
    Ok(())
}

/// Ends the [cut](cut_off) of these nodes. Each dials its former neighbours at once, so that a test waits for no backoff.
///
/// # Errors
/// One of them is not a test node.
pub async fn reconnect(nodes: &[&Node]) -> Result<(), NodeError> {
    for node in nodes {
        *Memory::of(node)?.cut.0.lock() = None;
    }
    for node in nodes {
        redial(node).await;
    }
    Ok(())
}

/// Dials each known neighbour that has no link.
pub(super) async fn redial(node: &Node) {
    for neighbour in node.parts().supervisor.neighbours() {
        if !node.has_link_to(neighbour.did).await {
            // The neighbour may be stopped or cut off.
            let _ = node.connect_for_ticket(&neighbour.url(), None).await;
        }
    }
}

/// The nodes on this node's side, while it is cut off.
#[derive(Clone, Default)]
pub(crate) struct Cut(Arc<Mutex<Option<BTreeSet<Did>>>>);

impl Cut {
    fn separates(&self, peer: Did) -> bool {
        let side = self.0.lock();
        side.as_ref().is_some_and(|side| !side.contains(&peer))
    }

    /// Sets the policy of `links`, and returns the events that the driver may see.
    pub(crate) fn apply(
        &self,
        links: &Links,
        policies: &Policies,
        events: mpsc::Receiver<LinkEvent>,
    ) -> mpsc::Receiver<LinkEvent> {
        let policy = CutPolicy {
            cut: self.clone(),
            others: policies.clone(),
        };
        links.ask_policy(Policies::of(policy).in_overlay(policies.gate().clone()));
        let (driver, filtered) = mpsc::channel(events.max_capacity());
        tokio::spawn(self.clone().filter(links.clone(), events, driver));
        filtered
    }

    /// Ends each link whose handshake had passed the policy when the cut began.
    async fn filter(
        self,
        links: Links,
        mut events: mpsc::Receiver<LinkEvent>,
        driver: mpsc::Sender<LinkEvent>,
    ) {
        let mut ended = BTreeSet::new();
        loop {
            let event = tokio::select! {
                Some(event) = events.recv() => event,
                () = driver.closed() => return,
            };
            match event {
                LinkEvent::Up { link, peer, .. } if self.separates(peer) => {
                    links.cut(link, PolicyRefusal::Link { peer }.code());
                    ended.insert(link);
                }
                LinkEvent::Frames { link, .. } if ended.contains(&link) => continue,
                _ => {}
            }
            let _ = driver.send(event).await;
        }
    }
}

struct CutPolicy {
    cut: Cut,
    others: Policies,
}

impl Policy for CutPolicy {
    fn before_connect(&self, link: &Connecting) -> Decision {
        if self.cut.separates(link.peer) || self.others.connect(link).is_err() {
            return Decision::Refuse;
        }
        Decision::Allow
    }
}
