//! A node's metrics in OpenMetrics text, for `GET /metrics` and `overlane metrics`.
//!
//! The values come from [`StatusReport`], the limits and the checks at the time of the request. They
//! therefore agree with `overlane status`, and cost nothing between requests. One table of families
//! generates both the text and the documentation page. Labels hold only fixed words, codes and the
//! names of applications and subscriptions, never a DID or an address, so their cardinality is bounded.

mod families;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{
    DescriptorEncoder, EncodeMetric, MetricEncoder, NoLabelSet, text,
};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;

use super::checks::{self, Purpose, Step};
use super::error::ApiError;
use super::state::Daemon;
use super::types::{BoundReport, StatusReport};
use families::FAMILIES;

/// The prefix of every metric name.
const PREFIX: &str = "overlane";

/// The content type of OpenMetrics text.
pub const METRICS_CONTENT_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// A snapshot of the node's reports.
#[derive(Debug)]
pub(super) struct Sample {
    status: StatusReport,
    live: super::LiveReport,
    bounds: Vec<BoundReport>,
    /// `None` if the sample was made from reports, outside the node.
    checked: Option<Checked>,
}

/// The results of the node's checks, and the figures behind some of them.
#[derive(Debug)]
struct Checked {
    problems: Vec<Step>,
    is_server: bool,
    free_bytes: Option<u64>,
    clock_offset_ms: i64,
    oldest_job_ms: u64,
    members: BTreeMap<String, u64>,
    refused_nodes: BTreeMap<String, u64>,
}

/// How long a refused node is counted. One that keeps trying dials more often.
const REFUSAL_COUNTED_MS: u64 = 2 * 3_600_000;

impl Sample {
    fn new(mut status: StatusReport, bounds: Vec<BoundReport>, checked: Option<Checked>) -> Self {
        Self {
            live: status.live.take().unwrap_or_default(),
            status,
            bounds,
            checked,
        }
    }

    pub(super) async fn of_daemon(daemon: &Arc<Daemon>) -> Result<Self, ApiError> {
        let (facts, running, steps) = daemon.check(Purpose::Scrape, None).await?;
        let has_public_url = !running.stated_urls.is_empty();
        let offsets = running
            .diagnosis
            .clock_offsets
            .iter()
            .map(|offset| offset.ahead_ms);
        let oldest_job = running
            .consumers
            .as_ref()
            .and_then(|report| report.running.first());
        let refused = checks::recently_refused(&facts, REFUSAL_COUNTED_MS).into_iter();
        let checked = Checked {
            problems: checks::problems(steps),
            is_server: running.is_server(has_public_url),
            free_bytes: overlane_os::free_bytes(daemon.home.dir()).ok(),
            clock_offset_ms: offsets
                .max_by_key(|ms| ms.unsigned_abs())
                .unwrap_or_default(),
            oldest_job_ms: oldest_job.map_or(0, |job| job.age_ms),
            members: checks::members_by_state(&facts, &running),
            refused_nodes: refused
                .map(|(code, nodes)| (code.to_owned(), nodes.len() as u64))
                .collect(),
        };
        Ok(Self::new(
            running.status,
            daemon.bounds().await?,
            Some(checked),
        ))
    }

    pub(super) fn text(self) -> Result<String, fmt::Error> {
        let mut registry = Registry::with_prefix(PREFIX);
        registry.register_collector(Box::new(self));
        let mut answer = String::new();
        text::encode(&mut answer, &registry)?;
        Ok(answer)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Counter,
    Gauge,
    /// Exports the distribution named `of`, in which `per_unit` raw values make one unit.
    Histogram {
        of: &'static str,
        per_unit: u32,
    },
}

/// A value, and the values of its family's labels in the family's order.
type Value = (Vec<String>, f64);

/// Metrics of one name.
struct Family {
    name: &'static str,
    kind: Kind,
    labels: &'static [&'static str],
    help: &'static str,
    values: fn(&Sample) -> Vec<Value>,
}

/// The metrics of a standby, apart from its health.
pub const STANDBY_METRICS: &str = "# TYPE overlane_active gauge\noverlane_active 0.0\n# EOF\n";

impl StatusReport {
    /// Encodes a node's metrics as OpenMetrics text.
    ///
    /// # Errors
    /// None in practice, because the text is written to memory.
    pub fn metrics_text(self, bounds: Vec<BoundReport>) -> Result<String, fmt::Error> {
        Sample::new(self, bounds, None).text()
    }
}

/// Generates the metrics reference page.
pub fn metrics_page() -> String {
    let mut page = String::from(
        "# Metrics\n\n`overlane metrics` prints the running node's metrics in the OpenMetrics 1.0 \
         format.\n`overlane run --metrics 127.0.0.1:9464` also serves them to Prometheus at `GET \
         /metrics`, on loopback only.\nCounters start at 0 when the node starts. No label \
         contains an account or an address.\n\n`overlane status -v` and `overlane bounds` list the \
         values of the `event`, `number` and `bound` labels, and\n`overlane explain CODE` \
         describes a `code`. Alert rules and a Grafana dashboard are in [ops/](../../ops).\n\nThis \
         page is generated by `overlane metrics --page`.\n\n| Metric | Type | Labels | \
         Description |\n|---|---|---|---|\n",
    );
    for family in FAMILIES {
        let Family {
            name,
            kind,
            labels,
            help,
            ..
        } = family;
        let (kind, end) = match kind {
            Kind::Counter => ("counter", "_total"),
            Kind::Gauge => ("gauge", ""),
            Kind::Histogram { .. } => ("histogram", ""),
        };
        let labels: Vec<_> = labels.iter().map(|label| format!("`{label}`")).collect();
        let labels = labels.join(", ");
        page += &format!("| `{PREFIX}_{name}{end}` | {kind} | {labels} | {help} |\n");
    }
    page
}

impl Collector for Sample {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        for family in FAMILIES {
            let kind = match family.kind {
                Kind::Counter => MetricType::Counter,
                Kind::Gauge => MetricType::Gauge,
                Kind::Histogram { .. } => MetricType::Histogram,
            };
            let mut metric = encoder.encode_descriptor(family.name, family.help, None, kind)?;
            if let Kind::Histogram { of, per_unit } = family.kind {
                self.encode_histogram(metric, of, per_unit)?;
                continue;
            }
            for (labels, value) in (family.values)(self) {
                let labels: Vec<_> = family.labels.iter().copied().zip(labels).collect();
                // An empty label set would otherwise be written as `{}`.
                if labels.is_empty() {
                    ConstGauge::new(value).encode(metric)?;
                    break;
                }
                let metric = metric.encode_family(&labels)?;
                match family.kind {
                    Kind::Counter => ConstCounter::new(value).encode(metric)?,
                    Kind::Gauge | Kind::Histogram { .. } => {
                        ConstGauge::new(value).encode(metric)?;
                    }
                }
            }
        }
        Ok(())
    }
}

impl Sample {
    fn encode_histogram(
        &self,
        mut metric: MetricEncoder<'_>,
        of: &str,
        per_unit: u32,
    ) -> Result<(), fmt::Error> {
        let Some(distribution) = self.status.store_times.get(of) else {
            return Ok(());
        };
        let in_units = |value: u64| value as f64 / f64::from(per_unit);
        let buckets = distribution.buckets.iter();
        let buckets: Vec<_> = buckets
            .map(|bucket| {
                let end = bucket.up_to.map_or(f64::INFINITY, in_units);
                (end, bucket.count)
            })
            .collect();
        let count = buckets.iter().map(|(_, count)| count).sum();
        metric.encode_histogram::<NoLabelSet>(in_units(distribution.sum), count, &buckets, None)
    }
}
