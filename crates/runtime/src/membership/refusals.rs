//! The nodes that this one has recently refused, so that an operator can tell them from offline ones.

use std::collections::VecDeque;

use overlane_core::Did;

/// The most refused handshakes on record. A further one evicts the oldest.
pub const REFUSALS_MAX: usize = 256;

const QUIET_MS: u64 = 3_600_000;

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
    /// Logs a refusal unless it repeats the account's last one. While the record is full, a repeat cannot be told from a
    /// new one, and strangers could flood the log, so only a new reason or a quiet hour gives another line.
    pub(super) fn note(&mut self, refused: RefusedNode) {
        let is_new = match self.take(refused.did) {
            Some(earlier) => earlier.code != refused.code,
            None if self.0.len() < REFUSALS_MAX => true,
            None => {
                self.0.pop_front();
                !self.0.iter().any(|other| {
                    other.code == refused.code && other.at_ms.abs_diff(refused.at_ms) < QUIET_MS
                })
            }
        };
        if is_new {
            tracing::warn!(peer = %refused.did, code = refused.code, "refused a node; see `member list`");
        }
        self.0.push_back(refused);
    }

    pub(super) fn forget(&mut self, did: Did) {
        if self.take(did).is_some() {
            tracing::warn!(peer = %did, "accepted a node that was refused before");
        }
    }

    fn take(&mut self, did: Did) -> Option<RefusedNode> {
        let index = self.0.iter().position(|refused| refused.did == did)?;
        self.0.remove(index)
    }

    pub(super) fn code_of(&self, did: Did) -> Option<&'static str> {
        Some(self.0.iter().find(|refused| refused.did == did)?.code)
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
