//! Runs the host's drain before a node closes, and reports what is left.

use overlane_core::Did;
use overlane_delivery::OutboxDrain;
use overlane_host::Host;
use overlane_peer::groups::GroupDrain;
use tokio::task::spawn_blocking;
use tokio::time::{Duration, timeout_at};

use crate::Node;
use crate::home::{GroupLeftovers, Leftovers};
use crate::runtime::GroupQuery;

/// The part of a stop's time that references and acknowledgements leave for closing the links.
const CLOSING_MS: u64 = 750;

/// Hands over what only this node has. Handlers have taken `spent` of the grace period. `None` if the node has ended.
pub(super) async fn hand_over(node: &Node, grace: Duration, spent: Duration) -> Option<()> {
    let parts = node.parts();
    parts
        .waits
        .on_host(move |host, now| host.begin_drain(millis(grace), millis(spent), now))
        .await?;
    // The end of the drain releases these sends at the latest.
    parts.queues.turns().passed().await;
    if !parts.queues.begin_drain() {
        parts
            .waits
            .on_host(|host, _| host.handle_outbox_drain(OutboxDrain::default()))
            .await?;
    }
    if parts.groups.query(GroupQuery::Drain).await.is_err() {
        parts
            .waits
            .on_host(|host, _| host.handle_group_drain(GroupDrain::default()))
            .await?;
    }
    parts.waits.until(Host::is_drained).await;
    let stop_by_ms = parts.waits.on_host(|host, _| host.stop_by_ms()).await??;
    let notices = async {
        node.close_references(grace).await;
        parts.queues.mail_acks().await;
    };
    // Both are durable, so the next start sends what does not leave now.
    let _ = timeout_at(
        parts.clock.at(stop_by_ms.saturating_sub(CLOSING_MS)),
        notices,
    )
    .await;
    report(node).await
}

async fn report(node: &Node) -> Option<()> {
    let parts = node.parts();
    // A store that has failed has logged that.
    let messages = parts.queues.count_unshared().await.unwrap_or(0);
    let groups = parts.groups.query(GroupQuery::Drain).await;
    let groups = groups.unwrap_or_default();
    let posts = groups.posts;
    let removals = parts
        .waits
        .on_host(|host, _| host.unshared_removals())
        .await?;
    let left = Leftovers {
        messages,
        posts,
        membership: removals.is_some(),
        removals: removals.iter().flatten().map(Did::to_string).collect(),
        groups: GroupLeftovers::all(groups),
    };
    if left == Leftovers::default() {
        return Some(());
    }
    for member in &left.removals {
        tracing::warn!(%member, "no other node has confirmed this removal, so the others may accept the member until this node runs again");
    }
    left.groups.iter().for_each(GroupLeftovers::log);
    if messages > 0 || posts > 0 {
        tracing::warn!(
            messages,
            posts,
            "the node stops with messages or posts that no other node has confirmed; its next start sends them"
        );
    }
    if left.membership && left.removals.is_empty() {
        tracing::info!(
            "no other node has confirmed the latest change of membership; the next start sends it"
        );
    }
    let home = parts.contacts.home()?.clone();
    if let Ok(Err(error)) = spawn_blocking(move || left.save(&home)).await {
        tracing::warn!(%error, "cannot save that report for `overlane stop`");
    }
    Some(())
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
