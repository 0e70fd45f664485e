//! Describes consumers and running jobs, for `queue list` and `doctor`.

use overlane_daemon::api::checks::words::{consumer_title, holder};
use overlane_daemon::api::counted;
use overlane_daemon::api::delivery::{ConsumerReport, ConsumersReport, JobReport};

use crate::cli::output::span;

fn consumer_row(consumer: &ConsumerReport) -> String {
    let fields = [
        Some(format!("consumer {}", consumer_title(consumer))),
        Some(
            consumer
                .namespace
                .as_deref()
                .unwrap_or("all namespaces")
                .to_owned(),
        ),
        consumer.from.as_ref().map(|from| format!("from {from}")),
        Some(match (consumer.unacked, consumer.waiting) {
            (0, true) => "idle".to_owned(),
            (0, false) => "not asking for messages".to_owned(),
            (jobs, _) => format!("holds {}", counted(jobs, "job")),
        }),
        consumer
            .age_ms
            .map(|age_ms| format!("connected for {}", span(age_ms))),
    ];
    Vec::from_iter(fields.into_iter().flatten()).join("  ")
}

pub(super) fn rows(report: &ConsumersReport) -> Vec<String> {
    let mut rows: Vec<_> = report.consumers.iter().map(consumer_row).collect();
    let unlisted = report.total_consumers.saturating_sub(rows.len() as u64);
    rows.extend((unlisted > 0).then(|| format!("and {}", counted(unlisted, "more consumer"))));
    rows.extend(report.running.iter().map(|job| {
        let JobReport {
            id,
            from,
            namespace,
            attempt,
            ..
        } = job;
        let (age, holder) = (span(job.age_ms), holder(report, job));
        let note = if job.suspect {
            "  alone after crashes"
        } else {
            ""
        };
        format!(
            "running {id}  from {from}  {namespace}  attempt {attempt}  for {age} on {holder}{note}"
        )
    }));
    rows
}
