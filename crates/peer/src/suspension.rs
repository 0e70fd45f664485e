//! Withholds all that a node has granted, while it may have forgotten a revocation.
//!
//! Invariant: a [suspended](overlane_policy::membership::Gate::is_suspended) node neither admits nor sends a message,
//! a post or a call. It still links, routes and holds mail, and it exchanges the rosters and the notices of revocation
//! from which it learns what it has forgotten. A transaction is refused before its admission, so it can come again.

use overlane_core::Did;
use overlane_core::overlay::ROSTER_MARKER;
use overlane_core::replay::DELIVERY_NAMESPACE;
use overlane_core::ring::RingMessage;
use overlane_core::transaction::Message;
use overlane_delivery::Input;
use overlane_groups::{GROUPS_NAMESPACE, compares_rosters};

use crate::refs::{BLOCKS_NAMESPACE, REFERENCES_NAMESPACE, SEALED_REFERENCES_NAMESPACE};
use crate::services::namespace_of;
use crate::{Effect, Now, Peer, is_reserved};

/// Whether a message carries an application's data, or asks for some.
fn uses_access(message: &Message<'_>) -> bool {
    if let Message::Control(body) = message {
        return !RingMessage::is_ring(body)
            && !body.starts_with(&ROSTER_MARKER)
            && !is_reserved(message);
    }
    match namespace_of(message) {
        Some(GROUPS_NAMESPACE) => !compares_rosters(message.body()),
        Some(
            DELIVERY_NAMESPACE
            | REFERENCES_NAMESPACE
            | SEALED_REFERENCES_NAMESPACE
            | BLOCKS_NAMESPACE,
        ) => true,
        _ => !is_reserved(message),
    }
}

impl Peer {
    /// Whether the node exchanges no application's data with `other`.
    pub(crate) fn is_suspended_for(&self, other: Did) -> bool {
        self.policies.gate().is_suspended() && other != self.did
    }

    /// Whether a message from or to `other` must wait for the end of a suspension.
    pub(crate) fn withholds(&self, other: Did, message: &Message<'_>) -> bool {
        self.is_suspended_for(other) && uses_access(message)
    }

    /// Ends a suspension.
    ///
    /// It closes every link, because the protocols at both ends assume that a link loses nothing. On the next link
    /// they repeat at once what this node has refused.
    pub fn resume_access(&mut self, now: Now) {
        if !self.policies.gate().is_suspended() {
            return;
        }
        self.policies.gate().set_suspended(false);
        for (link, remote) in Vec::from_iter(self.links.iter()) {
            self.effects.push_back(Effect::Close { link });
            self.links.gone(link);
            self.router().links_changed(remote, now);
        }
        for (link, ..) in self.links.visits() {
            self.close_visit(link);
        }
        self.services.delivery.report(Input::Suspended(false));
        // Holders still have the mail that was refused meanwhile, and this node may be one of them.
        self.mail_service(now).fetch_deferred();
        self.fetch(now);
        self.settle(now);
    }
}
