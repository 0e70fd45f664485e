//! Decides whether a wrong clock explains a refusal or a loss. Only the clocks of the nodes involved count.
//!
//! It excuses refusals by its own node for two minutes after its correction, and refusals of what that node signed
//! until two minutes after the faults. It also excuses the loss of mail from or to that node.

use std::collections::BTreeMap;

use overlane_core::transaction::VerifyError;
use overlane_core::{Did, StreamKey};
use overlane_peer::Refusal;

use crate::world::World;

/// How long a transaction can be in flight after its last offer, through a partition and a stall.
const IN_FLIGHT_MS: u64 = 120_000;

#[derive(Debug, Default)]
pub(super) struct WrongClocks {
    /// When each clock that has been wrong was corrected; `u64::MAX` until then.
    pub(super) until_ms: BTreeMap<Did, u64>,
    /// When all nodes were last switched off while time passed.
    pub(super) outage_ms: Option<u64>,
}

impl World<'_> {
    pub(super) fn clock_explains_refusal(&self, node: usize, refusal: &Refusal) -> bool {
        let clocks = &self.wrong_clocks;
        let own_ms = self
            .nodes
            .get(node)
            .and_then(|state| clocks.until_ms.get(&state.did))
            .copied();
        let signer = match refusal {
            Refusal::Verify(VerifyError::Life { did, .. }) => did,
            Refusal::Verify(VerifyError::Delegation { error, .. }) => &error.account,
            // The replay store remembers the times that it has seen.
            _ => return own_ms.or(clocks.outage_ms).is_some(),
        };
        // Applications offer old transactions again until the faults stop.
        let signed_ms = clocks.until_ms.get(signer).copied().max(clocks.outage_ms);
        let offered_ms = signed_ms.map(|signed_ms| signed_ms.max(self.config.minutes * 60_000));
        own_ms
            .max(offered_ms)
            .is_some_and(|until_ms| self.now_ms <= until_ms.saturating_add(IN_FLIGHT_MS))
    }

    /// Whether mail of this stream can count as spent.
    pub(super) fn clock_explains_loss(&self, stream: StreamKey) -> bool {
        [stream.origin, stream.destination]
            .iter()
            .any(|end| self.wrong_clocks.until_ms.contains_key(end))
    }
}
