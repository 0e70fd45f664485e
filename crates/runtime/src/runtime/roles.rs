//! Publishes the leaf role's decision on each link to the dialling tasks.
//!
//! A leaf reports a link as up only once the other node has accepted its role. A refusal ends the
//! dial with an error, and delays the next one.

use std::collections::BTreeMap;

use overlane_core::Did;
use overlane_link::LinkId;
use overlane_peer::Peer;
use overlane_peer::driver::{Redial, Release};
use tokio::sync::watch;
use tokio::time::Instant;

use super::{Clock, LinksUp};
use crate::NodeError;

/// The state that the driver publishes.
#[derive(Debug, Default)]
pub(crate) struct Roles {
    pub(crate) is_leaf: bool,
    /// Whether some link may lead into the ring. Links to leaves do not, nor do those within a site that has lost its server.
    pub(crate) has_ring_link: bool,
    /// Whether a spare server is known, and should be dialled.
    pub(crate) needs_spare: bool,
    refusals: BTreeMap<Did, Refused>,
    /// The peers that have closed their link for lack of slots, and are not to be dialled.
    pub(crate) releases: BTreeMap<Did, Release>,
    /// How often the wall clock has stepped.
    pub(crate) clock_steps: u64,
    /// When the link to each configured peer was last found dead after a suspend, by URL.
    redials: BTreeMap<String, Instant>,
}

/// A node refused this leaf on a link.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Refused {
    link: LinkId,
    peer: Did,
    code: &'static str,
    /// When it may be dialled again.
    pub(crate) retry: Instant,
}

impl Refused {
    pub(crate) fn error(&self) -> NodeError {
        let Self { peer, code, .. } = *self;
        NodeError::LeafRefused { peer, code }
    }
}

impl Roles {
    /// A new backoff for this node's role.
    pub(crate) fn redial(&self) -> Redial {
        match self.is_leaf {
            true => Redial::for_leaf(),
            false => Redial::for_member(),
        }
    }

    /// Whether `peer` refused this leaf too recently to be dialled.
    pub(crate) fn avoids(&self, peer: Did) -> bool {
        let refused = self.refusals.get(&peer);
        refused.is_some_and(|it| it.retry > Instant::now())
    }
}

/// Resolves if this leaf is refused on `link`.
pub(crate) async fn refusal(mut roles: watch::Receiver<Roles>, link: LinkId) -> Refused {
    let find = |roles: &Roles| roles.refusals.values().find(|it| it.link == link).copied();
    let waited = roles.wait_for(|roles| find(roles).is_some());
    let refused = waited.await.ok().and_then(|roles| find(&roles));
    match refused {
        Some(refused) => refused,
        None => std::future::pending().await,
    }
}

/// Resolves once the wall clock has stepped more than `seen` times.
pub(crate) async fn clock_step(mut roles: watch::Receiver<Roles>, seen: u64) {
    let has_ended = roles.wait_for(|it| it.clock_steps > seen).await.is_err();
    if has_ended {
        std::future::pending().await
    }
}

/// Resolves if the link to `url` is found dead after `since`, although it still looks open.
pub(crate) async fn redial_request(mut roles: watch::Receiver<Roles>, url: &str, since: Instant) {
    let has_ended = roles
        .wait_for(|roles| roles.redials.get(url) > Some(&since))
        .await
        .is_err();
    if has_ended {
        std::future::pending().await
    }
}

/// The driver's end of the channel.
#[derive(Debug, Default)]
pub(crate) struct RoleWatch {
    roles: watch::Sender<Roles>,
    has_ring_link: bool,
    needs_spare: bool,
    releases: Vec<(Did, Release)>,
    /// The links of this leaf that are neither accepted nor refused.
    pub(crate) attaching: LinksUp,
}

impl RoleWatch {
    pub(crate) fn new(is_leaf: bool) -> Self {
        let watch = Self::default();
        watch.roles.send_modify(|roles| roles.is_leaf = is_leaf);
        watch
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Roles> {
        self.roles.subscribe()
    }

    /// Ends the backoff of every task that dials.
    pub(crate) fn clock_stepped(&self) {
        self.roles.send_modify(|roles| roles.clock_steps += 1);
    }

    pub(crate) fn request_redial(&self, url: String) {
        self.roles.send_modify(|roles| {
            roles.redials.insert(url, Instant::now());
        });
    }

    /// Publishes what has changed, and moves accepted links to `up`.
    pub(crate) fn update(&mut self, peer: &Peer, clock: Clock, up: &watch::Sender<LinksUp>) {
        if !peer.releases().eq(self.releases.iter().copied()) {
            self.releases = peer.releases().collect();
            self.roles
                .send_modify(|roles| roles.releases = peer.releases().collect());
        }
        let has_ring_link = peer.has_ring_link() && !peer.seeks_server();
        if std::mem::replace(&mut self.has_ring_link, has_ring_link) != has_ring_link {
            self.roles
                .send_modify(|roles| roles.has_ring_link = has_ring_link);
        }
        let needs_spare =
            !peer.spares().known().is_empty() && (!has_ring_link || peer.spares().is_needed());
        if std::mem::replace(&mut self.needs_spare, needs_spare) != needs_spare {
            self.roles
                .send_modify(|roles| roles.needs_spare = needs_spare);
        }
        self.attaching.retain(|&link, &mut remote| {
            if peer.is_attaching(remote) {
                return true;
            }
            let refusals = peer.leaf_status().unwrap_or_default().refused;
            let code = refusals.iter().find(|it| it.0 == remote).map(|it| it.1);
            match code.zip(peer.leaf_retry_ms(remote)) {
                Some((code, retry_ms)) => self.roles.send_modify(|roles| {
                    // The peer's table is bounded.
                    roles
                        .refusals
                        .retain(|did, _| refusals.iter().any(|it| it.0 == *did));
                    let refused = Refused {
                        link,
                        peer: remote,
                        code,
                        retry: clock.at(retry_ms),
                    };
                    roles.refusals.insert(remote, refused);
                }),
                None => up.send_modify(|up| {
                    up.insert(link, remote);
                }),
            }
            false
        });
    }
}
