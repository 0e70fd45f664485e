//! The envelope in which a group's owner signs its record of admissions and removals.

use super::roster::{GroupId, ROSTER_TTL_MAX_MS};
use crate::identity::{Statement, Subject, sealed};
use crate::wire::cbor::record;

record! {
    /// `[group, body (bytes)]`. `overlane-groups` defines the body, which carries its own version.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct HistorySubject {
        group: GroupId,
        body: Vec<u8>,
    }
}

/// A group's membership history. It counts only if its signer is the group's owner.
pub type SignedHistory = Statement<HistorySubject>;

impl HistorySubject {
    /// Wraps an encoded history.
    pub fn new(group: GroupId, body: Vec<u8>) -> Self {
        Self { group, body }
    }

    /// The group.
    pub fn group(&self) -> GroupId {
        self.group
    }

    /// The encoded history.
    pub fn body(&self) -> &[u8] {
        &self.body
    }
}

impl sealed::Sealed for HistorySubject {}

impl Subject for HistorySubject {
    const NAME: &'static str = "group history";
    const CONTEXT: &'static str = "overlane group history";
    const TTL_MAX_MS: u64 = ROSTER_TTL_MAX_MS;
}
