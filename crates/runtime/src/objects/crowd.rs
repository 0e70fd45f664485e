//! Waits for an owner that gets more new links than it can accept at once.

use overlane_core::identity::CLOCK_SKEW_MS;
use overlane_core::signal::SIGNAL_TTL_MAX_MS;
use overlane_link::LinkError;
use tokio::time::{Duration, Instant, sleep};

use crate::refs::{RedeemError, Ref, Ticket};
use crate::{Node, NodeError};

/// By then the owner has forgotten the offers that filled its cache.
const WAIT_MAX: Duration = Duration::from_millis(SIGNAL_TTL_MAX_MS + CLOCK_SKEW_MS);

const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Redeems a ticket, and retries while the owner's cache of offers is full.
pub(super) async fn redeem(node: &Node, ticket: &Ticket) -> Result<Ref, RedeemError> {
    let deadline = Instant::now() + WAIT_MAX;
    loop {
        match node.refs().redeem(ticket).await {
            Err(RedeemError::Node(NodeError::Link(LinkError::RefusedByPeer { code, .. })))
                if matches!(code.as_str(), "signal/guard_full" | "signal/share_full")
                    && Instant::now() < deadline =>
            {
                tracing::warn!(code, owner = %ticket.peer, "the owner has too many new links; retrying");
                sleep(RETRY_DELAY).await;
            }
            result => return result,
        }
    }
}
