//! Explains why messages wait when a private overlay or a gateway refuses one of their ends.

use overlane_node::api::delivery::MessageStatus;
use overlane_node::api::{Cause, Client, FullPeersReport, HealthReport, OverlayReport};
use overlane_node::home::Home;

use crate::cli::members::REMOVED;

pub(super) const LEAF_FULL: &str = "leaf/full";

const OVERLAY_PATH: &str = "/v1/overlay?brief=true";

/// The overlay's refusal that isolates the running node. Errors are left to the command's own request.
pub(in crate::cli) async fn exclusion(home: &Home) -> Option<Cause> {
    let client = Client::of(home);
    let overlay: OverlayReport = client.get(OVERLAY_PATH).await.ok()?;
    excluded_from(&client, &overlay).await
}

/// The refusal that leaves this leaf without a gateway.
async fn full_gateway(client: &Client) -> Option<Cause> {
    let peers: FullPeersReport = client.get("/v1/peers").await.ok()?;
    let leaf = peers.role.leaf.filter(|leaf| leaf.gateway.is_none())?;
    leaf.refusals
        .into_iter()
        .find(|cause| cause.error == LEAF_FULL)
}

async fn excluded_from(client: &Client, overlay: &OverlayReport) -> Option<Cause> {
    overlay.refusal.as_ref()?;
    let health: HealthReport = client.get("/v1/health").await.ok()?;
    overlay.exclusion(health.links).cloned()
}

/// Makes a refusal the problem of each message that it holds up. To the outbox, the destination only
/// looks offline.
pub(super) async fn name_exclusion(home: &Home, messages: &mut [MessageStatus]) {
    let waits = |message: &&mut MessageStatus| matches!(message.state.as_str(), "queued" | "held");
    let waiting: Vec<_> = messages.iter_mut().filter(waits).collect();
    if waiting.is_empty() {
        return;
    }
    let client = Client::of(home);
    let Ok(overlay) = client.get::<OverlayReport>(OVERLAY_PATH).await else {
        return;
    };
    let own = match excluded_from(&client, &overlay).await {
        None => full_gateway(&client).await,
        cause => cause,
    };
    let explain = |to: &str, problem: &mut Option<String>| {
        if problem.as_deref() == Some("delivery/offline")
            && let Some(refused) = overlay.refused.iter().find(|refused| refused.did == to)
        {
            *problem = Some(refused.error.clone());
        }
    };
    for message in waiting {
        // Mail that other nodes have is not held up, but they delete that of a removed member.
        let is_removed = own.as_ref().is_some_and(|cause| cause.error == REMOVED);
        if !is_removed && message.held_by.iter().any(|hold| !hold.here) {
            continue;
        }
        match &own {
            Some(cause) => message.problem = Some(cause.error.clone()),
            None => explain(&message.to, &mut message.problem),
        }
        for recipient in &mut message.recipients {
            explain(&recipient.to, &mut recipient.problem);
        }
    }
}
