//! Explains why messages wait at a node that its private overlay refuses.

use overlane_node::api::delivery::MessageStatus;
use overlane_node::api::{Cause, Client, HealthReport, OverlayReport};
use overlane_node::home::Home;

/// The refusal that isolates the running node. Errors are left to the command's own request.
pub(in crate::cli) async fn exclusion(home: &Home) -> Option<Cause> {
    let client = Client::of(home);
    let overlay: OverlayReport = client.get("/v1/overlay?brief=true").await.ok()?;
    overlay.refusal.as_ref()?;
    let health: HealthReport = client.get("/v1/health").await.ok()?;
    overlay.exclusion(health.links).cloned()
}

/// Makes that refusal the problem of each waiting message. To the outbox, every destination only
/// looks offline.
pub(super) async fn name_exclusion(home: &Home, messages: &mut [MessageStatus]) {
    let waits = |it: &&mut MessageStatus| match it.state.as_str() {
        "queued" => true,
        "held" => it.held_by.iter().all(|hold| hold.here),
        _ => false,
    };
    let waiting: Vec<_> = messages.iter_mut().filter(waits).collect();
    if !waiting.is_empty()
        && let Some(cause) = exclusion(home).await
    {
        for message in waiting {
            message.problem = Some(cause.error.clone());
        }
    }
}
