//! The problem list of an embedded node. The checks of `doctor` are part of the command line, which its program lacks.

use std::sync::Arc;

use axum::extract::State;
use overlane_core::catalogue::Entry;
use overlane_runtime::Diagnosis;

use crate::api::error::ApiError;
use crate::api::handlers;
use crate::api::json::Json;
use crate::api::queue_status::DeliveryReport;
use crate::api::state::Daemon;
use crate::api::state::dashboard::Problem;
use crate::api::types::StatusReport;
use crate::words::counted;

/// The destinations that are listed; further ones are counted.
const DESTINATIONS_LISTED_MAX: usize = 5;

/// All that `health` reports, and the problems of links and queues. The most severe come first.
pub(super) async fn of_node(daemon: &Arc<Daemon>) -> Result<Vec<Problem>, ApiError> {
    let status = daemon.full_status().await?;
    let Json(report) = handlers::health(State(Arc::clone(daemon))).await?;
    let mut list = List {
        remedy: format!(
            "run `overlane doctor` with `--home` set to {}",
            daemon.home.dir().display()
        ),
        problems: Vec::new(),
    };
    let health = report.health;
    if !health.healthy {
        list.add(BAD, health.why, None);
    } else if health.why != counted(health.links, "link") {
        list.add(WARNING, format!("health: {}", health.why), None);
    }
    list.add_links(&status.node);
    list.add_diagnosis(&daemon.node.diagnosis());
    if let Some(delivery) = &status.delivery {
        list.add_destinations(delivery);
        list.add_queues(delivery);
    }
    list.problems.sort_by_key(|problem| problem.severity != BAD);
    Ok(list.problems)
}

const BAD: &str = "bad";
const WARNING: &str = "warning";

struct List {
    remedy: String,
    problems: Vec<Problem>,
}

impl List {
    fn add(&mut self, severity: &str, summary: String, explanation: Option<&str>) {
        self.problems.push(Problem {
            severity: severity.to_owned(),
            summary,
            explanation: explanation.map(str::to_owned),
            remedy: Some(self.remedy.clone()),
        });
    }

    fn add_links(&mut self, status: &StatusReport) {
        let has_links = status.links.iter().any(|link| link.up);
        if !has_links {
            let explanation = "the node cannot send or receive; sent messages wait in the outbox";
            self.add(WARNING, "links: 0 links up".to_owned(), Some(explanation));
        }
        let severity = if has_links { WARNING } else { BAD };
        for peer in status.peers.iter().filter(|peer| peer.path.is_none()) {
            if let Some(cause) = &peer.error {
                let summary = format!(
                    "peers: {} is not linked: {} ({})",
                    peer.url, cause.message, cause.error
                );
                self.add(severity, summary, meaning(&cause.error));
            }
        }
    }

    fn add_diagnosis(&mut self, diagnosis: &Diagnosis) {
        for offset in &diagnosis.clock_offsets {
            let seconds = offset.ahead_ms.unsigned_abs() / 1_000;
            let summary = format!(
                "clocks: {} differs from this clock by {seconds} s",
                offset.peer
            );
            self.add(
                WARNING,
                summary,
                Some("nodes refuse each other while their clocks are too far apart"),
            );
        }
        for duplicate in &diagnosis.duplicates {
            let summary = format!(
                "identity: {} links to {} ended in a row",
                duplicate.takeovers, duplicate.peer
            );
            self.add(
                WARNING,
                summary,
                Some("two processes appear to use one key, as after copying a home"),
            );
        }
    }

    fn add_destinations(&mut self, delivery: &DeliveryReport) {
        let backlogs = delivery.destinations.iter();
        let mut waiting =
            backlogs.filter_map(|backlog| Some((backlog, backlog.problem.as_deref()?)));
        for (backlog, code) in waiting.by_ref().take(DESTINATIONS_LISTED_MAX) {
            let messages = counted(backlog.messages, "message");
            self.add(
                WARNING,
                format!("delivery: {messages} waiting for {} ({code})", backlog.to),
                meaning(code),
            );
        }
        if let more @ 1.. = waiting.count() {
            self.add(
                WARNING,
                format!(
                    "delivery: messages wait for {}",
                    counted(more, "more destination")
                ),
                None,
            );
        }
    }

    fn add_queues(&mut self, delivery: &DeliveryReport) {
        let mut add = |severity, label: &str, count: u64, noun: &str, explanation| {
            if count > 0 {
                self.add(
                    severity,
                    format!("{label}: {}", counted(count, noun)),
                    Some(explanation),
                );
            }
        };
        let (blocked, why) = (
            delivery.blocked_senders.len() as u64,
            "the receive queue is full for them",
        );
        add(BAD, "senders", blocked, "blocked sender", why);
        let why = "they will be retried; later ones of the same sender and namespace wait too";
        add(WARNING, "queue", delivery.retrying, "failed message", why);
        let why = "consumers failed on them, so they are not redelivered";
        add(WARNING, "parked", delivery.parked, "parked message", why);
        let why = "sent messages expired or stayed unconfirmed, and may not have arrived";
        add(WARNING, "expired", delivery.expired_bytes, "byte", why);
        let gaps = delivery
            .counters
            .get("restore_gaps")
            .copied()
            .unwrap_or_default();
        let why = "messages that were delivered before a restore or a rollback are missing";
        add(WARNING, "restore", gaps, "gap", why);
    }
}

fn meaning(code: &str) -> Option<&'static str> {
    let catalogues: [&[Entry]; 4] = [
        overlane_runtime::codes::DELIVERY,
        overlane_runtime::codes::ENTRIES,
        overlane_link::codes::ENTRIES,
        overlane_peer::codes::ENTRIES,
    ];
    let mut entries = catalogues
        .into_iter()
        .chain(overlane_peer::codes::INHERITED)
        .flatten();
    Some(entries.find(|entry| entry.code == code)?.meaning)
}
