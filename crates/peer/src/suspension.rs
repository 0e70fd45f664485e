//! Withholds all that a node has granted, while it may have forgotten a revocation.
//!
//! Invariant: a [suspended](overlane_policy::membership::Gate::is_suspended) node neither admits nor sends a message,
//! a post or a call, and it hands out no mail. It still links, routes and stores mail, and it exchanges the rosters and the
//! notices of revocation from which it learns what it has forgotten. A transaction is refused before its admission, so it
//! can come again.

use overlane_core::Did;
use overlane_core::overlay::ROSTER_MARKER;
use overlane_core::replay::DELIVERY_NAMESPACE;
use overlane_core::ring::RingMessage;
use overlane_core::transaction::Message;
use overlane_delivery::Input;
use overlane_groups::{GROUPS_NAMESPACE, compares_rosters};
use overlane_logs::Frame as LogFrame;
use overlane_relay::inbox::CopyFrame;

use crate::mail::Said;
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

/// Whether a message of the mail protocol contains a mail.
fn carries_mail(message: &Message<'_>) -> bool {
    let Message::Storage(body) = message else {
        return false;
    };
    match Said::from_body(body) {
        Ok(Said::Deposit(_)) => true,
        Ok(Said::Log(frame)) => matches!(
            LogFrame::from_bytes(&frame),
            Ok(LogFrame::Send { .. } | LogFrame::Push { .. })
        ),
        Ok(Said::Inbox(frame)) => matches!(
            CopyFrame::from_bytes(&frame),
            Ok(CopyFrame::Mail(..)
                | CopyFrame::Replica(_)
                | CopyFrame::Keep { .. }
                | CopyFrame::Replace { .. })
        ),
        _ => false,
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

    /// Like [`withholds`](Self::withholds), for a message to `to`. Not even another holder gets mail, because it would
    /// hand that out.
    pub(crate) fn withholds_outgoing(&self, to: Did, message: &Message<'_>) -> bool {
        self.is_suspended_for(to) && (uses_access(message) || carries_mail(message))
    }

    /// Stops the outbox if a change of the membership has suspended the node.
    pub(crate) fn follow_suspension(&mut self) {
        if self.policies.gate().is_suspended() {
            self.services.delivery.report(Input::Suspended(true));
        }
    }

    /// Ends a suspension, and the mark that would begin one.
    ///
    /// It closes every link, because the protocols at both ends assume that a link loses nothing. On the next link
    /// they repeat at once what this node has refused.
    pub fn resume_access(&mut self, now: Now) {
        if !self.policies.gate().resume() {
            return;
        }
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
