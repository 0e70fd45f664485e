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

const REMOVED: &str = "overlay/removed";

/// Hands over what only this node has. Handlers have taken `spent` of the grace period. `None` if the node has ended.
pub(super) async fn hand_over(node: &Node, grace: Duration, spent: Duration) -> Option<()> {
    let parts = node.parts();
    // The drain's limits bound a whole stop without handlers, so they count from before that delay.
    let delay_ms = millis(node.lifecycle().state().delay);
    let spent_ms = millis(spent).saturating_sub(delay_ms);
    parts
        .waits
        .on_host(move |host, mut now| {
            now.steady_ms = now.steady_ms.saturating_sub(delay_ms);
            host.begin_drain(millis(grace), spent_ms, now);
        })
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
    let mut left = Leftovers {
        messages,
        posts,
        membership: removals.is_some(),
        removals: removals.iter().flatten().map(Did::to_string).collect(),
        groups: GroupLeftovers::all(groups),
        ..Leftovers::default()
    };
    if left == Leftovers::default() {
        return Some(());
    }
    left.removed_messages = removed_messages(node).await.min(messages);
    let has_links = !parts.up.borrow().is_empty();
    left.is_removed = parts.registrar.gate().own_refusal(has_links) == Some(REMOVED);
    let has_unfinished_dial = |host: &mut Host, now| host.has_unfinished_dial(now);
    let needs_link =
        left.deliverable_messages() > 0 || posts > 0 || left.membership || !left.groups.is_empty();
    left.dialling =
        needs_link && !left.is_removed && parts.waits.on_host(has_unfinished_dial).await?;
    if left.dialling {
        parts.links.note_unfinished_dials();
    }
    log(&left);
    let home = parts.contacts.home()?.clone();
    if let Ok(Err(error)) = spawn_blocking(move || left.save(&home)).await {
        tracing::warn!(%error, "cannot save that report for `overlane stop`");
    }
    Some(())
}

async fn removed_messages(node: &Node) -> u64 {
    let Ok(stats) = node.queue_stats().await else {
        return 0;
    };
    let destinations = stats.destinations.iter();
    let removed = destinations.filter(|destination| destination.problem == Some(REMOVED));
    removed.map(|destination| destination.messages).sum()
}

fn log(left: &Leftovers) {
    if left.is_removed {
        return tracing::warn!(
            messages = left.messages,
            posts = left.posts,
            "the overlay has removed this node, so its messages and posts cannot leave unless it is readmitted"
        );
    }
    for member in &left.removals {
        tracing::warn!(%member, "no other node has confirmed this removal, so the others may accept the member until this node runs again");
    }
    left.groups.iter().for_each(GroupLeftovers::log);
    if left.deliverable_messages() > 0 || left.posts > 0 {
        tracing::warn!(
            messages = left.deliverable_messages(),
            posts = left.posts,
            "the node stops with messages or posts that no other node has confirmed; its next start sends them"
        );
    }
    if left.removed_messages > 0 {
        tracing::warn!(
            messages = left.removed_messages,
            "the outbox has messages to removed members, which no start sends; cancel or move them"
        );
    }
    if left.dialling {
        tracing::warn!(
            "the node was still dialling its server; to wait longer, call `flush` in Rust, or send with a `wait`, before stopping"
        );
    }
    if left.membership && left.removals.is_empty() {
        tracing::info!(
            "no other node has confirmed the latest change of membership; the next start sends it"
        );
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
