//! The report of a stop.

use overlane_core::Did;
use overlane_core::group::GroupId;
use overlane_delivery::UnsharedMessages;
use overlane_peer::groups::{GroupDrain, Unshared};

/// What no other node had confirmed when a node stopped. The default is that nothing is left.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leftovers {
    /// Pending messages and replies; `None` if their store could not count them.
    pub messages: Option<u64>,
    /// Those of them that are to or from a removed member. No start sends them.
    pub removed_messages: u64,
    /// The node's own posts; `None` if their store could not count them. `groups` is then unknown too.
    pub posts: Option<u64>,
    /// The groups that the node hosts and has not handed over, with their names.
    pub groups: Vec<(GroupId, String, Unshared)>,
    /// Whether there are changes of membership.
    pub has_membership: bool,
    /// The members that those changes remove.
    pub removals: Vec<Did>,
    /// Whether something is left, and the overlay has removed this node.
    pub is_removed: bool,
    /// Whether the node was still dialling a configured peer, whose link could have taken something.
    pub is_dialling: bool,
    /// Whether a store has stopped answering, so that the driver must not wait for it to close.
    pub has_hung_store: bool,
}

impl Default for Leftovers {
    fn default() -> Self {
        Self {
            messages: Some(0),
            posts: Some(0),
            ..Self::unknown()
        }
    }
}

impl Leftovers {
    /// The report of a node that has ended without counting.
    pub fn unknown() -> Self {
        Self {
            messages: None,
            removed_messages: 0,
            posts: None,
            groups: Vec::new(),
            has_membership: false,
            removals: Vec::new(),
            is_removed: false,
            is_dialling: false,
            has_hung_store: false,
        }
    }

    /// Whether the node is known to have handed over everything.
    pub fn is_empty(&self) -> bool {
        self.messages == Some(0)
            && self.posts == Some(0)
            && self.groups.is_empty()
            && !self.has_membership
    }

    pub(super) fn set_messages(&mut self, count: Option<UnsharedMessages>) {
        self.messages = count.map(|count| count.all);
        self.removed_messages = count.map_or(0, |count| {
            if self.is_removed {
                count.all
            } else {
                count.to_removed
            }
        });
    }

    pub(super) fn set_groups(&mut self, state: GroupDrain) {
        self.posts = (!state.is_unknown).then_some(state.posts);
        self.groups = state.unshared;
    }

    /// Adds the changes of membership, and drops the explanations that explain nothing.
    pub(super) fn finish(&mut self, removals: Option<Vec<Did>>) {
        self.has_membership = removals.is_some();
        self.removals = removals.unwrap_or_default();
        self.is_removed &= !self.is_empty();
        let needs_link = self.messages > Some(self.removed_messages)
            || self.posts > Some(0)
            || !self.groups.is_empty()
            || self.has_membership;
        self.is_dialling &= needs_link && !self.is_removed;
    }
}
