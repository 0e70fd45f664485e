//! Names the refusal that holds up a message. To the outbox alone, its destination would look offline.
//!
//! An exclusion changes what is reported, and ends requests. Messages stay in the outbox, because a member can be
//! readmitted.

use overlane_core::Did;
use overlane_core::codes::SharedCode;

use crate::machine::Context;
use crate::outbox::OFFLINE;
use crate::{QueueStats, Response, SendState, SendStatus};

pub(crate) const REMOVED: &str = SharedCode::REMOVED;

/// Why a private overlay or a gateway keeps this node and a destination apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Exclusion {
    /// The overlay has removed the destination.
    Removed,
    /// This node is refused with this error code, and has no other way into the overlay.
    Isolated(&'static str),
    /// This node has refused the destination's latest attempt to link, with this error code.
    Refused(&'static str),
}

/// Finds what keeps this node from a destination.
pub type Exclusions = Box<dyn Fn(Did, bool) -> Option<Exclusion> + Send + Sync>;

impl Exclusion {
    fn is_removal(self) -> bool {
        matches!(self, Self::Removed | Self::Isolated(REMOVED))
    }

    fn problem_of(self, status: &SendStatus, own: Did) -> Option<&'static str> {
        match self {
            _ if self.is_removal() => Some(REMOVED),
            // Holders deliver the mail of a node that is only refused.
            _ if status.held_by.iter().any(|hold| hold.by != own) => status.problem,
            Self::Isolated(code) => Some(code),
            Self::Refused(code) if status.problem == Some(OFFLINE) => Some(code),
            _ => status.problem,
        }
    }
}

/// Holders delete the mail from a removed member, and give none to it, so only the outbox can deliver the message.
fn withdraw_promise(status: &mut SendStatus) {
    status.state = SendState::Queued;
    status.held_by.clear();
    status.server_until_ms = None;
    status.server = None;
    if let Some(info) = &mut status.info {
        info.held_bytes = 0;
    }
}

impl Context {
    pub(crate) fn exclusion(&self, to: Did) -> Option<Exclusion> {
        if to == self.own {
            return None;
        }
        // A link disproves an earlier refusal. That of a removed member is about to close.
        (self.exclusions)(to, !self.linked.is_empty())
            .filter(|exclusion| *exclusion == Exclusion::Removed || !self.linked.contains(&to))
    }

    /// The end of a conversation with `to` that the overlay has removed.
    pub(crate) fn removed_end(&self, to: Did) -> Option<Did> {
        match self.exclusion(to)? {
            Exclusion::Removed => Some(to),
            Exclusion::Isolated(REMOVED) => Some(self.own),
            _ => None,
        }
    }

    pub(crate) fn explain_response(&self, response: &mut Response) {
        let statuses = match response {
            Response::Statuses(statuses) => statuses,
            Response::Fanout(fanout) => &mut fanout.recipients,
            _ => return,
        };
        // A batch has one destination, which is looked up once.
        for batch in statuses.chunk_by_mut(|one, next| one.to == next.to) {
            let Some(exclusion) = batch.first().and_then(|first| self.exclusion(first.to)) else {
                continue;
            };
            for status in batch.iter_mut().filter(|status| !status.state.is_final()) {
                status.problem = exclusion.problem_of(status, self.own);
                if exclusion.is_removal() {
                    withdraw_promise(status);
                }
            }
        }
    }

    pub(crate) fn explain_stats(&self, stats: &mut QueueStats) {
        for destination in &mut stats.destinations {
            if self.removed_end(destination.to).is_some() {
                destination.problem = Some(REMOVED);
            }
        }
    }
}
