//! Lists the consumers and their running jobs.

use std::collections::BTreeMap;

use overlane_runtime::delivery::{ConsumerId, Filter};
use serde::{Deserialize, Serialize};

use super::input::{LISTED_DEFAULT, count, filter};
use crate::api::error::ApiError;
use crate::api::extract::Answer;
use crate::api::state::{Daemon, Shared};
use crate::api::types::Cause;

/// The consumers of the receive queue, and the messages that they hold.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ConsumersReport {
    /// Those with the oldest jobs come first.
    pub consumers: Vec<ConsumerReport>,
    /// The number of consumers, with those that are not listed.
    pub total_consumers: u64,
    /// Leased messages, prefetched ones included. The oldest lease comes first.
    pub running: Vec<JobReport>,
    /// Why further consumers or waiting calls are refused, if they are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at_limit: Option<Cause>,
}

/// An open consumer, or a single receive call that waits or whose leases last.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ConsumerReport {
    /// Its number, which is unique until the node stops.
    pub id: u64,
    /// The name that it gave itself.
    pub name: Option<String>,
    /// Its process, if it uses the socket and the node can see it.
    pub pid: Option<i32>,
    /// The namespace that it selects.
    pub namespace: Option<String>,
    /// The sender that it selects.
    pub from: Option<String>,
    /// Whether it waits for messages.
    pub waiting: bool,
    /// The messages that it has leased and not settled.
    pub unacked: u64,
    /// The time since `/v1/consumer` opened it.
    pub age_ms: Option<u64>,
}

/// A leased message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct JobReport {
    /// The message.
    pub id: String,
    /// The number of the consumer that holds it.
    pub consumer: u64,
    /// The sender.
    pub from: String,
    /// The namespace.
    pub namespace: String,
    /// How often it was handed to a consumer, this time included.
    pub attempt: u32,
    /// The time since it was leased.
    pub age_ms: u64,
    /// Whether it runs alone, because earlier leases ended without an answer.
    pub suspect: bool,
}

impl ConsumerReport {
    fn new(id: ConsumerId, filter: Filter) -> Self {
        Self {
            id: id.0,
            namespace: filter.namespace,
            from: filter.from.map(|did| did.to_string()),
            ..Self::default()
        }
    }
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(in crate::api) struct ConsumersParams {
    /// Only jobs from this sender.
    from: Option<String>,
    /// Only jobs in this namespace. `tele.*` selects `tele` and those below it.
    namespace: Option<String>,
    /// The most consumers to list, and the most jobs. The default is 100.
    #[cfg_attr(test, param(minimum = 1, maximum = 8192))]
    limit: Option<usize>,
}

pub(in crate::api) async fn list_consumers(
    daemon: Shared,
    params: ConsumersParams,
) -> Answer<ConsumersReport> {
    let filter = filter(&daemon, params.from.as_deref(), params.namespace).await?;
    let limit = count("limit", params.limit.unwrap_or(LISTED_DEFAULT))?;
    daemon.consumers_report(filter, limit).await
}

impl Daemon {
    /// Why further consumers or waiting calls are refused, if they are.
    pub(in crate::api) fn limit_on_consumers(&self) -> Option<Cause> {
        self.capacity.exhausted().map(|error| Cause::of(&error))
    }

    pub(in crate::api) async fn consumers_report(
        &self,
        filter: Filter,
        limit: usize,
    ) -> Result<ConsumersReport, ApiError> {
        let activity = self.node.queue().activity(filter, limit).await?;
        let mut by_id = BTreeMap::new();
        for active in activity.consumers {
            let mut report = ConsumerReport::new(active.id, active.filter);
            (report.waiting, report.unacked) = (active.waiting, active.unacked as u64);
            by_id.insert(active.id, report);
        }
        for open in self.consumers.describe() {
            let report = by_id
                .entry(open.id)
                .or_insert(ConsumerReport::new(open.id, open.filter));
            (report.name, report.pid) = (open.name, open.pid);
            report.age_ms = u64::try_from(open.opened.elapsed().as_millis()).ok();
        }
        let (total_consumers, jobs) = (by_id.len() as u64, activity.running.iter());
        let busy: Vec<_> = jobs
            .clone()
            .filter_map(|job| by_id.remove(&job.consumer))
            .collect();
        let running = jobs.map(|job| JobReport {
            id: job.message.id.to_string(),
            consumer: job.consumer.0,
            from: job.message.from.to_string(),
            namespace: job.message.namespace().to_owned(),
            attempt: job.message.attempt,
            age_ms: job.age_ms,
            suspect: job.suspect,
        });
        Ok(ConsumersReport {
            consumers: busy
                .into_iter()
                .chain(by_id.into_values())
                .take(limit)
                .collect(),
            total_consumers,
            running: running.collect(),
            at_limit: self.limit_on_consumers(),
        })
    }
}
