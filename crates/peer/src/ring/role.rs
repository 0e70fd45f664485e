//! A node's role in the overlay, and the changes between roles.

use overlane_core::ring::Ring;

use super::leaf::Leaf;
use super::routing::Detached;

/// How this node takes part in the overlay. Each role holds the state that it needs.
#[derive(Debug, Default)]
pub(super) enum Role {
    /// The node has not joined, and reaches only its linked peers.
    #[default]
    Unjoined,
    /// The node has a position in the ring.
    Member { chord: Ring },
    /// The node routes through a gateway, and uses `chord` only for requests.
    Leaf { chord: Ring, leaf: Leaf },
    /// The node uses the leaf protocol until it can link to its ring neighbours again.
    Detached {
        chord: Ring,
        leaf: Leaf,
        detached: Detached,
    },
}

impl Role {
    pub(super) fn chord(&self) -> Option<&Ring> {
        match self {
            Self::Member { chord } | Self::Leaf { chord, .. } | Self::Detached { chord, .. } => {
                Some(chord)
            }
            Self::Unjoined => None,
        }
    }

    pub(super) fn chord_mut(&mut self) -> Option<&mut Ring> {
        match self {
            Self::Member { chord } | Self::Leaf { chord, .. } | Self::Detached { chord, .. } => {
                Some(chord)
            }
            Self::Unjoined => None,
        }
    }

    /// The state of the leaf protocol, which a detached node has too.
    pub(super) fn leaf(&self) -> Option<&Leaf> {
        match self {
            Self::Leaf { leaf, .. } | Self::Detached { leaf, .. } => Some(leaf),
            _ => None,
        }
    }

    pub(super) fn leaf_mut(&mut self) -> Option<&mut Leaf> {
        match self {
            Self::Leaf { leaf, .. } | Self::Detached { leaf, .. } => Some(leaf),
            _ => None,
        }
    }

    pub(super) fn leaf_and_chord_mut(&mut self) -> Option<(&mut Leaf, &mut Ring)> {
        match self {
            Self::Leaf { chord, leaf } | Self::Detached { chord, leaf, .. } => Some((leaf, chord)),
            _ => None,
        }
    }

    pub(super) fn detached(&self) -> Option<&Detached> {
        match self {
            Self::Detached { detached, .. } => Some(detached),
            _ => None,
        }
    }

    pub(super) fn detached_mut(&mut self) -> Option<&mut Detached> {
        match self {
            Self::Detached { detached, .. } => Some(detached),
            _ => None,
        }
    }

    /// Makes the node a member. A node that has joined before keeps its role.
    pub(super) fn join(&mut self, chord: Ring) {
        match self.chord_mut() {
            Some(current) => *current = chord,
            None => *self = Self::Member { chord },
        }
    }

    /// Makes the node a leaf. A detached node stays detached.
    pub(super) fn join_as_leaf(&mut self, chord: Ring, leaf: Leaf) {
        *self = match std::mem::take(self) {
            Self::Detached { detached, .. } => Self::Detached {
                chord,
                leaf,
                detached,
            },
            _ => Self::Leaf { chord, leaf },
        };
    }

    pub(super) fn detach(&mut self, leaf: Leaf, detached: Detached) {
        if let Self::Member { chord } | Self::Leaf { chord, .. } | Self::Detached { chord, .. } =
            std::mem::take(self)
        {
            *self = Self::Detached {
                chord,
                leaf,
                detached,
            };
        }
    }

    /// Makes a detached node a plain leaf while it announces its return to the ring.
    pub(super) fn begin_return(&mut self) {
        *self = match std::mem::take(self) {
            Self::Detached { chord, leaf, .. } => Self::Leaf { chord, leaf },
            other => other,
        };
    }

    /// Makes that leaf a member, and returns the state that it had as a leaf.
    pub(super) fn finish_return(&mut self) -> Option<Leaf> {
        let (role, leaf) = match std::mem::take(self) {
            Self::Leaf { chord, leaf } => (Self::Member { chord }, Some(leaf)),
            other => (other, None),
        };
        *self = role;
        leaf
    }
}
