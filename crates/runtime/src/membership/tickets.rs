//! The upkeep of a fleet's shared tickets: warning of their end and extending them.

use std::collections::HashSet;
use std::time::Duration;

use overlane_peer::membership::Gate;

use super::{InvitationId, Members};
use crate::NodeError;
use crate::runtime::Clock;

/// Expiries follow the wall clock, which may step, so they are polled.
const CHECK_INTERVAL: Duration = Duration::from_secs(600);

impl Members {
    /// Makes an invitation of this node valid for `lifetime` from now, also if it has expired or is closed.
    /// `uses` replaces its total of uses. The ticket stays the same.
    ///
    /// # Errors
    /// [`NodeError::Membership`]
    pub async fn extend_invitation(
        &self,
        id: InvitationId,
        lifetime: Duration,
        uses: Option<u32>,
    ) -> Result<(), NodeError> {
        let now_ms = Clock::wall_ms();
        let expires_ms =
            now_ms.saturating_add(u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX));
        let registrar = &self.0.parts().registrar;
        registrar
            .edit(move |membership, _| membership.extend(id, expires_ms, uses, now_ms))
            .await?;
        Ok(())
    }
}

/// Logs each warning about a shared ticket once. It never returns.
pub(super) async fn log_warnings(gate: &Gate) {
    let mut logged = HashSet::new();
    loop {
        if let Some(membership) = gate.current() {
            let (issued, now_ms) = (membership.invitations().iter(), Clock::wall_ms());
            let warnings: HashSet<_> = issued
                .filter_map(|issued| Some((issued.id(), issued.warning(now_ms)?)))
                .collect();
            for (id, state) in warnings.difference(&logged) {
                tracing::warn!(%id, state, "a shared ticket needs `member extend` or `member revoke`");
            }
            logged = warnings;
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}
