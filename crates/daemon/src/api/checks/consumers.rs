//! Checks the consumers and their running jobs.

use super::words::{holder, span, to_do};
use super::{Facts, Running, Severity, Step};
use crate::api::counted;

/// A job of this age suggests that its handler hangs.
const JOB_WARNING_MS: u64 = 15 * 60_000;

/// `None` if there is nothing to report.
pub(super) fn check(facts: &Facts, running: &Running) -> Option<Step> {
    let (report, overlane) = (running.consumers.as_ref()?, &facts.overlane);
    let leased = facts.queues().map_or(0, |queues| queues.leased);
    let mut found = format!(
        "{}, {}",
        counted(report.total_consumers, "consumer"),
        counted(leased, "running job")
    );
    let oldest = report.running.first();
    if let Some(job) = oldest {
        found += &format!(
            "; the oldest has run for {} on {}",
            span(job.age_ms),
            holder(report, job)
        );
    }
    let step = Step::good("consumers", "list the consumers and their jobs", found);
    if let Some(cause) = &report.at_limit {
        Some(
            step.but(
                Severity::Unhealthy,
                cause.message.as_str(),
                to_do(&cause.error, overlane),
            )
            .in_brief(cause.message.clone()),
        )
    } else if let Some(job) = report.running.iter().find(|job| job.suspect) {
        let meaning = format!(
            "{} runs alone, because its earlier attempts ended without an answer",
            job.id
        );
        let next = "read its consumer's log; a message that keeps crashing is parked".to_owned();
        Some(step.but(Severity::Warning, meaning, next))
    } else if oldest.is_some_and(|job| job.age_ms >= JOB_WARNING_MS) {
        let meaning = "its handler may hang, and no other consumer gets the message meanwhile";
        let next =
            format!("`{overlane} queue list`; restart that consumer, and give it a time limit");
        Some(step.but(Severity::Warning, meaning, next))
    } else {
        (report.total_consumers > 0).then_some(step)
    }
}
