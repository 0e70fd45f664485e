//! The nodes that this one has recently refused, so that an operator can tell them from offline ones.

use std::collections::VecDeque;

use overlane_core::Did;

/// The most refused handshakes on record. A further one evicts the oldest.
pub const REFUSALS_MAX: usize = 256;

/// A node whose latest attempt to link was refused.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RefusedNode {
    /// Its account, which need not be a member.
    pub did: Did,
    /// The name that it gave itself.
    pub claimed_name: Option<String>,
    /// The reason, as an error code.
    pub code: &'static str,
    /// When it was last refused, in milliseconds of Unix time.
    pub at_ms: u64,
}

/// At most one refusal for each account, oldest first.
#[derive(Default)]
pub(super) struct Refusals(VecDeque<RefusedNode>);

impl Refusals {
    pub(super) fn note(&mut self, refused: RefusedNode) {
        self.forget(refused.did);
        if self.0.len() >= REFUSALS_MAX {
            self.0.pop_front();
        }
        self.0.push_back(refused);
    }

    pub(super) fn forget(&mut self, did: Did) {
        self.0.retain(|refused| refused.did != did);
    }

    pub(super) fn all(&self) -> Vec<RefusedNode> {
        self.0.iter().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_latest_refusals_are_kept_and_each_account_once() {
        let mut refusals = Refusals::default();
        for at_ms in 0..2 * (REFUSALS_MAX as u64 + 1) {
            refusals.note(RefusedNode {
                did: format!("{:040x}", at_ms / 2).parse().unwrap(),
                claimed_name: None,
                code: "overlay/not_member",
                at_ms,
            });
        }
        let kept = refusals.all();
        assert_eq!((kept.len(), kept[0].at_ms), (REFUSALS_MAX, 3));
    }
}
