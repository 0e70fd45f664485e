//! The node-wide state of objects and promises, independent of any link.

use super::names::{LinkId, Local, LocalPromise};
use crate::refs::wire::{Body, FRAME_MAX_BYTES, Hardness, Outcome, Reason, Seq};
use overlane_core::wire::cbor::record;
use std::sync::Arc;

record! {
    /// The reference counts of a local row. The row is freed when all are zero and, for a promise, it
    /// is resolved.
    #[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
    pub(super) struct Refs {
        /// Application handles, including those in events that the application has not read yet.
        pub(super) app: u32,
        /// Links to which we export it (objects) or on which it has an id (promises).
        pub(super) links: u32,
        /// Mentions in the outcomes of other promises.
        pub(super) data: u32,
        /// Mentions in messages queued here, and ordering holds.
        pub(super) pins: u32,
    }
}

impl Refs {
    pub(super) fn is_zero(self) -> bool {
        self == Self::default()
    }
}

record! {
    /// Where messages to an object go.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
    pub(super) enum Owner else "owner" {
        App = 0,
        Link(LinkId) = 2,
        /// Nowhere: the object is hard-revoked, or its link's epoch has ended.
        Gone = 1,
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Object {
    pub(super) owner: Owner,
    pub(super) refs: Refs,
    /// The revocation, boxed because most objects are never revoked.
    revocation_state: Option<Box<RevocationState>>,
}

/// The revocation state of an object.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct RevocationState {
    /// Kept for as long as the row.
    pub(super) hardness: Hardness,
    pub(super) reason: Reason,
    /// The error that answers messages to the object. The owner keeps it until no link needs it; an
    /// importer keeps it as long as the row.
    pub(super) error: Option<Arc<[u8]>>,
    /// Links on which an importer may not have seen the revocation yet.
    pub(super) error_needed: u32,
}

impl Object {
    pub(super) fn new(owner: Owner) -> Self {
        Self::kept(owner, Refs::default(), None)
    }

    pub(super) fn kept(
        owner: Owner,
        refs: Refs,
        revocation_state: Option<RevocationState>,
    ) -> Self {
        Self {
            owner,
            refs,
            revocation_state: revocation_state.map(Box::new),
        }
    }

    pub(super) fn revocation_state(&self) -> Option<&RevocationState> {
        self.revocation_state.as_deref()
    }

    pub(super) fn revoked(&self) -> Option<(Hardness, Reason)> {
        let revocation_state = self.revocation_state()?;
        Some((revocation_state.hardness, revocation_state.reason))
    }

    pub(super) fn error(&self) -> Option<&Arc<[u8]>> {
        self.revocation_state()?.error.as_ref()
    }

    pub(super) fn error_needed(&self) -> u32 {
        self.revocation_state()
            .map_or(0, |taken| taken.error_needed)
    }

    /// Revokes the object, or upgrades a soft revocation to a hard one.
    pub(super) fn mark_revoked(&mut self, hardness: Hardness, reason: Reason, error: Arc<[u8]>) {
        let error_needed = self.error_needed();
        self.revocation_state = Some(Box::new(RevocationState {
            hardness,
            reason,
            error: Some(error),
            error_needed,
        }));
    }

    /// Counts one more link that may not have seen the revocation.
    pub(super) fn error_is_needed(&mut self) {
        if let Some(revocation_state) = &mut self.revocation_state {
            revocation_state.error_needed += 1;
            revocation_state.error.get_or_insert_default();
        }
    }

    /// Counts one fewer link that may not have seen the revocation.
    pub(super) fn error_was_seen(&mut self) {
        if let Some(revocation_state) = &mut self.revocation_state {
            revocation_state.error_needed = revocation_state.error_needed.saturating_sub(1);
        }
    }

    /// At the owner, discards the error once no link needs it.
    pub(super) fn forget_error(&mut self) {
        if let Some(revocation_state) = &mut self.revocation_state
            && self.owner == Owner::App
            && revocation_state.error_needed == 0
        {
            revocation_state.error = None;
        }
    }
}

/// The party that may resolve a promise.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Decider {
    App,
    Link(LinkId),
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum State {
    Unresolved(Decider),
    Resolved(Arc<Outcome<Local>>),
}

/// Where a message came from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Source {
    /// The application of this node.
    App,
    /// A link.
    Link(LinkId),
}

record! {
    /// A message queued on its target promise.
    #[derive(Debug, Clone, PartialEq, Eq, Hash)]
    pub(super) struct Queued {
        pub(super) from: Source,
        pub(super) body: Body<Local> [read Body::decode_stored],
        pub(super) result: Option<LocalPromise>,
    }
}

record! {
    #[derive(Debug, Clone, PartialEq, Eq, Hash)]
    pub(super) struct Promise {
        pub(super) state: State,
        pub(super) refs: Refs,
        /// The application holds the promise and has been notified of its outcome.
        pub(super) told: bool,
        /// An ordering hold. Messages from other sources than this link wait until the link
        /// acknowledges this frame, because messages that we sent it earlier may still be forwarded
        /// back.
        pub(super) hold: Option<(LinkId, Seq)>,
        /// Messages that wait for this node to resolve the promise.
        pub(super) queue: Vec<Queued> [max FRAME_MAX_BYTES],
        /// Messages that wait for the hold to end.
        pub(super) held: Vec<Queued> [max FRAME_MAX_BYTES],
        /// A local promise that resolves to the same outcome as this one.
        pub(super) followed_by: Option<LocalPromise>,
    }
}

impl Promise {
    pub(super) fn new(decider: Decider) -> Self {
        Self {
            state: State::Unresolved(decider),
            refs: Refs::default(),
            told: false,
            hold: None,
            queue: Vec::new(),
            held: Vec::new(),
            followed_by: None,
        }
    }

    pub(super) fn decider(&self) -> Option<Decider> {
        match self.state {
            State::Unresolved(decider) => Some(decider),
            State::Resolved(_) => None,
        }
    }

    /// The outcome, if the promise is resolved and no hold delays its announcement.
    pub(super) fn announced(&self) -> Option<&Arc<Outcome<Local>>> {
        match &self.state {
            State::Resolved(outcome) if self.hold.is_none() => Some(outcome),
            _ => None,
        }
    }
}
