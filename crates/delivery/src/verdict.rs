//! Decides the fate of a pending message whose offset its destination has already passed.
//!
//! Both ends call [`judge`]: the sender when it reads a proof, and the destination when it moves mail for a sender
//! that is offline. The destination has no [`SenderView`], and passes the default.
//!
//! Invariant: a message that a lost history may have sent is neither called delivered without evidence nor moved.
//! A message that the destination moves is never one that its sender calls delivered or expired where it was.

use crate::lineage::{Extent, Fate, UNKNOWN, name};

/// Whether an extent is about the pending message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Identity {
    Same,
    OtherTerm,
    /// It has no term, and its fingerprint or its tag differs.
    OtherBody,
    Unknown,
}

impl Identity {
    /// Compares an extent with the term of a message.
    pub(crate) fn of(extent: &Extent, term: u64) -> Self {
        if extent.fate == Fate::Fingerprinted && extent.digest.is_none() {
            Self::OtherBody
        } else if extent.term == UNKNOWN || term == UNKNOWN {
            Self::Unknown
        } else if extent.term == name(term) {
            Self::Same
        } else {
            Self::OtherTerm
        }
    }
}

/// What both ends know.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Evidence {
    pub(crate) identity: Identity,
    pub(crate) fate: Fate,
    /// The message was pending long after the destination skipped its offset, or evicted the extent.
    pub(crate) is_newer: bool,
}

/// What only the sender knows.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct SenderView {
    /// This run accepted the message, so no other history has it.
    pub(crate) is_own: bool,
    /// The conversation comes from a backup.
    pub(crate) is_restored: bool,
    /// The destination has answered a probe in this run.
    pub(crate) is_probed: bool,
    /// The message may have left without its term.
    pub(crate) left_plain: bool,
    /// This history has sent every offset of the extent.
    pub(crate) sent_extent: bool,
    /// This history has sent every offset that the destination has passed.
    pub(crate) sent_all: bool,
    /// The extent has other bodies under the same term, as after a memory snapshot.
    pub(crate) is_contradicted: bool,
    /// The destination has stored a later message of this history.
    pub(crate) later_stored: bool,
    /// A later extent has a term of this history.
    pub(crate) later_shared: bool,
    /// A later extent has another history's term or tag where the message's own term still applies.
    pub(crate) later_foreign: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    Delivered,
    Expired,
    /// It may have arrived, or a lost history may have ended it.
    Unconfirmed,
    /// Its offset belongs to another history, so it moves to another epoch.
    Move,
}

pub(crate) fn judge(evidence: Evidence, sender: SenderView) -> Verdict {
    match (evidence.identity, evidence.fate) {
        (Identity::OtherTerm, _) => Verdict::Move,
        (Identity::Same, Fate::Stored) if !sender.is_contradicted => Verdict::Delivered,
        (Identity::Same, Fate::Expired) => Verdict::Expired,
        (Identity::Same, _) => Verdict::Unconfirmed,
        (Identity::Unknown, fate) if position_confirms(fate, sender) => Verdict::Delivered,
        _ if may_move(evidence, sender) => Verdict::Move,
        _ => Verdict::Unconfirmed,
    }
}

/// Whether the message left without a term, and nothing indicates that another one took its offset.
fn position_confirms(fate: Fate, sender: SenderView) -> bool {
    match fate {
        Fate::Stored => sender.is_restored || (sender.left_plain && sender.sent_extent),
        // After a restore, the destination may have skipped what it had passed at first.
        Fate::Unknown => {
            sender.left_plain && sender.sent_all && (sender.is_probed || !sender.is_restored)
        }
        Fate::Skipped | Fate::Expired | Fate::Fingerprinted => false,
    }
}

/// Whether the message is certainly new to the destination, and would neither repeat nor follow a later one.
fn may_move(evidence: Evidence, sender: SenderView) -> bool {
    let is_new = match evidence.fate {
        Fate::Unknown if sender.sent_all || evidence.is_newer => return !sender.sent_all,
        // A history that shares a later term had this message too.
        Fate::Skipped => {
            evidence.is_newer
                || (sender.later_foreign && !sender.later_shared && !sender.is_restored)
        }
        _ => evidence.identity == Identity::OtherBody,
    };
    (is_new || sender.is_own) && !sender.later_stored
}

#[cfg(test)]
mod tests {
    use super::*;

    fn every_view() -> impl Iterator<Item = SenderView> {
        (0..1 << 10).map(|bits: u32| {
            let bit = |index: u32| (bits >> index) & 1 == 1;
            SenderView {
                is_own: bit(0),
                is_restored: bit(1),
                is_probed: bit(2),
                left_plain: bit(3),
                sent_extent: bit(4),
                sent_all: bit(5),
                is_contradicted: bit(6),
                later_stored: bit(7),
                later_shared: bit(8),
                later_foreign: bit(9),
            }
        })
    }

    #[test]
    fn a_sender_follows_every_move_of_its_destination_and_confirms_no_other_message() {
        let fates = [
            Fate::Stored,
            Fate::Skipped,
            Fate::Expired,
            Fate::Unknown,
            Fate::Fingerprinted,
        ];
        for identity in [
            Identity::Same,
            Identity::OtherTerm,
            Identity::OtherBody,
            Identity::Unknown,
        ] {
            for (fate, is_newer) in fates
                .into_iter()
                .flat_map(|fate| [(fate, false), (fate, true)])
            {
                let evidence = Evidence {
                    identity,
                    fate,
                    is_newer,
                };
                // The destination dates only skips, and compares no bodies.
                let is_shared =
                    (fate == Fate::Skipped || !is_newer) && identity != Identity::OtherBody;
                let is_moved = is_shared && judge(evidence, SenderView::default()) == Verdict::Move;
                for sender in every_view() {
                    let is_right = match judge(evidence, sender) {
                        Verdict::Delivered => {
                            let is_plain = identity == Identity::Unknown
                                && (sender.left_plain || sender.is_restored);
                            !is_moved
                                && matches!(fate, Fate::Stored | Fate::Unknown)
                                && (identity == Identity::Same || is_plain)
                        }
                        Verdict::Expired => {
                            !is_moved && (identity, fate) == (Identity::Same, Fate::Expired)
                        }
                        Verdict::Unconfirmed => !is_moved || sender.later_stored,
                        Verdict::Move => identity != Identity::Same,
                    };
                    assert!(is_right, "{evidence:?} {sender:?}");
                }
            }
        }
    }
}
