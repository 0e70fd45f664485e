//! A node's successor list and predecessor, and the operations that change them.
//!
//! The operations follow Zave's corrected Chord ("How to make Chord correct", 2017):
//!
//! - The successor list is always a live node that just answered, followed by that node's own list.
//!   It is never patched from remembered entries.
//! - When a successor fails, only that successor is dropped.
//! - A predecessor is adopted only if it is nearer, or if there is none.
//!
//! Invariant: the list is in ring order and within its limit, has no duplicates, and excludes this
//! node.

use super::place::{Distance, is_between};
use crate::ids::Did;

/// A node's neighbours.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Members {
    own: Did,
    kept: usize,
    successors: Vec<Did>,
    predecessor: Option<Did>,
    #[cfg(any(test, feature = "sim"))]
    pub(super) mutant: Option<super::RingMutant>,
}

impl Members {
    pub(super) fn new(own: Did, kept: usize) -> Self {
        Self {
            own,
            kept,
            successors: Vec::new(),
            predecessor: None,
            #[cfg(any(test, feature = "sim"))]
            mutant: None,
        }
    }

    /// The successors, nearest first.
    pub fn successors(&self) -> &[Did] {
        &self.successors
    }

    /// The nearest successor.
    pub fn first(&self) -> Option<Did> {
        self.successors.first().copied()
    }

    /// The predecessor.
    pub fn predecessor(&self) -> Option<Did> {
        self.predecessor
    }

    /// Whether `node` lies before the first successor, and so could replace it.
    pub(super) fn is_nearer(&self, node: Did) -> bool {
        let near = match self.first() {
            Some(first) => is_between(self.own, node, first),
            None => true,
        };
        node != self.own && (near || mutant!(self, TakesAnyCandidate))
    }

    /// Replaces the list with `first`, which just answered, followed by its successors `rest`.
    /// Returns whether the list changed.
    pub(super) fn adopt(&mut self, first: Did, rest: &[Did]) -> bool {
        let old = self.successors.clone();
        let rest = if mutant!(self, KeepsItsOldTail) {
            &old
        } else {
            rest
        };
        let mut list: Vec<Did> = Vec::with_capacity(self.kept);
        for &node in std::iter::once(&first).chain(rest) {
            let reach = Distance::between(self.own, node);
            let behind = list.last().map(|&last| Distance::between(self.own, last));
            let past_itself = node == self.own || behind.is_some_and(|last| reach <= last);
            if list.len() == self.kept || (past_itself && !mutant!(self, ListsRoundTheRing)) {
                break;
            }
            list.push(node);
        }
        let changed = list != old;
        self.successors = list;
        changed
    }

    /// Drops every neighbour.
    pub(super) fn clear(&mut self) {
        self.successors.clear();
        self.predecessor = None;
    }

    /// Drops a successor, and returns whether it was the first.
    pub(super) fn drop_successor(&mut self, node: Did) -> bool {
        let was_first = self.first() == Some(node);
        if was_first && mutant!(self, DropsAllSuccessors) {
            self.successors.clear();
        }
        self.successors.retain(|&successor| successor != node);
        was_first
    }

    /// Handles a claim by `node` that this node is its successor. Returns whether it is now the
    /// predecessor.
    pub(super) fn rectify(&mut self, node: Did) -> bool {
        let nearer = match self.predecessor {
            Some(known) => is_between(known, node, self.own),
            None => true,
        };
        if node != self.own && nearer {
            self.predecessor = Some(node);
        }
        self.predecessor == Some(node)
    }

    /// Drops `node` as the predecessor, and returns whether it was.
    pub(super) fn drop_predecessor(&mut self, node: Did) -> bool {
        let was = self.predecessor == Some(node);
        if was {
            self.predecessor = None;
        }
        was
    }

    /// Whether `successors` are in ring order after `of`, and exclude it.
    pub(super) fn is_ordered(of: Did, successors: &[Did]) -> bool {
        let reach = |&node: &Did| Distance::between(of, node);
        !successors.contains(&of) && successors.iter().map(reach).is_sorted_by(|a, b| a < b)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ring::mutant::Mutant;

    fn did(first: u8) -> Did {
        let mut bytes = [0; 20];
        bytes[0] = first;
        Did(bytes)
    }

    fn dids(firsts: &[u8]) -> Vec<Did> {
        firsts.iter().map(|&first| did(first)).collect()
    }

    #[test]
    fn law_a_list_is_in_order_without_its_own_node_and_bounded() {
        let mut members = Members::new(did(100), 3);
        assert!(members.adopt(did(120), &dids(&[140, 160, 180])));
        assert_eq!(members.successors(), dids(&[120, 140, 160]));
        assert!(!members.adopt(did(120), &dids(&[140, 160])));
        // In a small ring, the list wraps around to this node.
        members.adopt(did(200), &dids(&[100, 200]));
        assert_eq!(members.successors(), dids(&[200]));
        members.adopt(did(200), &dids(&[50, 150]));
        assert_eq!(members.successors(), dids(&[200, 50]));
        assert!(members.drop_successor(did(200)));
        assert!(!members.drop_successor(did(200)));
        assert_eq!(members.first(), Some(did(50)));
    }

    #[test]
    fn law_a_successor_list_ends_before_wrapping() {
        let list = |mutant| {
            let mut members = Members::new(did(100), 3);
            members.mutant = mutant;
            members.adopt(did(200), &dids(&[100, 200]));
            Members::is_ordered(did(100), members.successors())
        };
        assert!(list(None));
        assert!(!list(Some(Mutant::ListsRoundTheRing)), "not caught");
    }

    #[test]
    fn a_predecessor_is_taken_if_it_is_nearer_or_the_only_one() {
        let mut members = Members::new(did(100), 3);
        assert!(members.rectify(did(50)));
        assert!(!members.rectify(did(40)));
        assert!(members.rectify(did(60)));
        assert!(!members.rectify(did(100)));
        assert!(!members.drop_predecessor(did(50)));
        assert!(members.drop_predecessor(did(60)));
        assert!(members.rectify(did(40)));
    }

    #[test]
    fn lists_of_others_must_be_in_order() {
        assert!(Members::is_ordered(did(200), &dids(&[220, 10, 30])));
        for lie in [&[220, 10, 10][..], &[10, 220], &[220, 200], &[200]] {
            assert!(!Members::is_ordered(did(200), &dids(lie)), "{lie:?}");
        }
        assert!(Members::is_ordered(did(200), &[]));
    }
}
