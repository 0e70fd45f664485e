//! The outputs of one transaction: events, frames and counters.

use super::local::Source;
use super::names::{LinkId, Local, LocalObject, LocalPromise};
use crate::refs::error::LinkError;
use crate::refs::wire::{Body, Hardness, Outcome, Reason, Seq};
use std::sync::Arc;

/// The outputs of one transaction. The changed rows must be durable before any output is released.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Step {
    /// The incoming frame that caused the step, if any. With an event's index, it identifies the
    /// event permanently.
    pub cause: Option<(LinkId, Seq)>,
    /// Events for the application, in order. Every reference in a body or an outcome is a handle that the
    /// application must release.
    pub events: Vec<Event>,
    /// Frames to send, in order for each link.
    pub transmits: Vec<Transmit>,
    /// Counters for metrics.
    pub counts: Counts,
}

/// A frame to send.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Transmit {
    /// The destination link.
    pub link: LinkId,
    /// The frame's number, if it has one. A numbered frame may be retransmitted until it is
    /// acknowledged.
    pub seq: Option<Seq>,
    /// The frame.
    pub bytes: Arc<[u8]>,
}

/// An event for the application.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Event {
    /// A message to an object of the application.
    Deliver {
        /// The sender, or the link that forwarded it.
        from: Source,
        /// The object.
        target: LocalObject,
        /// The message.
        body: Body<Local>,
        /// The promise to resolve with the answer.
        result: Option<LocalPromise>,
    },
    /// A promise that the application holds was resolved.
    Resolved {
        /// The promise.
        promise: LocalPromise,
        /// Its outcome.
        outcome: Outcome<Local>,
    },
    /// An object that the application holds was revoked, or its link's epoch ended.
    Revoked {
        /// The object.
        object: LocalObject,
        /// Whether the revocation also removed its identity.
        hardness: Hardness,
        /// The reason code.
        reason: Reason,
        /// The owner's error data.
        error: Arc<[u8]>,
    },
    /// Only the application itself still holds this object, which it owns.
    Unreferenced(LocalObject),
    /// Nobody is waiting any longer for this promise, which the application was to resolve.
    Unwanted(LocalPromise),
    /// A link's epoch ended, which invalidates its references.
    Ended {
        /// The link.
        link: LinkId,
        /// The cause.
        cause: LinkError,
    },
}

/// Counters for one step.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Counts {
    /// Drops that freed an id.
    pub drops_executed: u32,
    /// Drops that were ignored because the peer had not seen the newest mention.
    pub drops_uninformed: u32,
    /// Dropped ids that a crossing mention restored.
    pub resurrections: u32,
    /// Refused messages that had no result promise to report the error to.
    pub dead_letters: u32,
    /// Messages that could not be delivered because of a limit.
    pub undeliverable: u32,
    /// Minor protocol violations, such as messages to a target that the peer knew was unusable.
    pub soft_violations: u32,
    /// Duplicate frames.
    pub duplicates: u32,
    /// Frames and acknowledgements that arrived ahead of a missing frame.
    pub gaps: u32,
    /// Frames of another epoch.
    pub stale: u32,
    /// Retransmission requests that were ignored because they came too soon.
    pub hurried: u32,
}
