//! The figures of a run.

use std::time::Duration;

use indicatif::HumanCount;
use serde::Serialize;

use crate::cli::output::{Text, size};

#[derive(Serialize)]
pub(super) struct Report {
    /// Whether the other node ran in another process.
    pub(super) remote: bool,
    pub(super) transport: &'static str,
    /// The median time of a durable write to this machine's temporary stores.
    pub(super) sync_ms: f64,
    pub(super) latency: Latency,
    pub(super) admissions: Rate,
    /// The mean number of those transactions under one signature, or 0 if the other node accepts no runs.
    pub(super) run_length: f64,
    pub(super) messages: Rate,
    pub(super) throughput: Rate,
}

/// Round trips from a send to the confirmation that the message is stored.
#[derive(Debug, PartialEq, Serialize)]
pub(super) struct Latency {
    count: usize,
    body_bytes: usize,
    median_ms: f64,
    p99_ms: f64,
    max_ms: f64,
}

impl Latency {
    pub(super) fn of(mut samples: Vec<Duration>, body_bytes: usize) -> Self {
        samples.sort_unstable();
        let percentile = |percent: usize| {
            let rank = (samples.len() * percent).div_ceil(100);
            let sample = samples.get(rank.saturating_sub(1));
            sample.map_or(0.0, |it| it.as_micros() as f64 / 1e3)
        };
        Self {
            count: samples.len(),
            body_bytes,
            median_ms: percentile(50),
            p99_ms: percentile(99),
            max_ms: percentile(100),
        }
    }

    pub(super) fn median(&self) -> Duration {
        Duration::from_secs_f64(self.median_ms / 1e3)
    }
}

#[derive(Serialize)]
pub(super) struct Rate {
    count: u64,
    body_bytes: usize,
    seconds: f64,
    per_second: f64,
    bytes_per_second: f64,
}

impl Rate {
    pub(super) fn of(count: u64, body_bytes: usize, elapsed: Duration) -> Self {
        let seconds = elapsed.as_secs_f64();
        let per_second = count as f64 / seconds;
        Self {
            count,
            body_bytes,
            seconds,
            per_second,
            bytes_per_second: per_second * body_bytes as f64,
        }
    }
}

pub(super) fn describe(report: &Report) -> Text {
    let Report {
        latency,
        admissions,
        messages,
        throughput,
        ..
    } = report;
    let rate = |it: &Rate| HumanCount(it.per_second.round() as u64);
    let body = size(latency.body_bytes as u64);
    let mut text = Text::new(match (report.remote, report.transport) {
        (false, _) => {
            "Two temporary nodes on this machine, sealed and synced to disk at both ends:"
        }
        (true, "websocket") => {
            "To the peer over a WebSocket, sealed and synced to disk at both ends:"
        }
        (true, _) => "To the peer over WebRTC, sealed and synced to disk at both ends:",
    });
    let runs = match report.run_length {
        ..1.0 => String::new(),
        length => format!(", in runs of {length:.0}"),
    };
    let (median, p99) = (latency.median_ms, latency.p99_ms);
    text.field(
        "latency",
        format_args!("{median:.1} ms from send to delivered (median; 99th percentile {p99:.1} ms)"),
    )
    .field(
        "admissions",
        format_args!(
            "{}/s, each a signed transaction of {body}{runs}",
            rate(admissions)
        ),
    )
    .field(
        "messages",
        format_args!(
            "{}/s of {body}, through the outbox in bundles",
            rate(messages)
        ),
    )
    .field(
        "throughput",
        format_args!(
            "{}/s in messages of {}",
            size(throughput.bytes_per_second as u64),
            size(throughput.body_bytes as u64)
        ),
    )
    .field(
        "disk sync",
        format_args!("{:.2} ms on this machine (median)", report.sync_ms),
    );
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_nearest_ranks() {
        let latency = Latency::of((1..=200).rev().map(Duration::from_millis).collect(), 7);
        let expected = Latency {
            count: 200,
            body_bytes: 7,
            median_ms: 100.0,
            p99_ms: 198.0,
            max_ms: 200.0,
        };
        assert_eq!(latency, expected);
        assert_eq!(
            Latency::of(vec![Duration::from_micros(1_500)], 7).p99_ms,
            1.5
        );
    }
}
