//! `metrics`: prints a node's metrics as OpenMetrics text.

use overlane_core::Fault;
use overlane_node::api::{BoundsReport, Client, FullStatusReport, STANDBY_METRICS, metrics_page};
use overlane_node::home::Home;
use serde_json::json;

use super::args::Metrics;
use super::ask;
use super::output::{Done, Failure, Output, Text};

/// Prints the page of the documentation, which needs no node.
pub(super) fn page(output: &Output) -> Result<Done, Failure> {
    output.page(metrics_page().trim_end())?;
    Ok(Done::Yes)
}

/// Prints the running node's metrics.
pub(super) fn metrics(home: &Home, asked: &Metrics, output: &Output) -> Result<Done, Failure> {
    if asked.page {
        return page(output);
    }
    let client = Client::of(home);
    let text = ask(async {
        let failed = |error| Failure::of_daemon(&error);
        let status = match client.get::<FullStatusReport>("/v1/status").await {
            Err(error) if error.code() == "api/standby" => return Ok(STANDBY_METRICS.to_owned()),
            status => status.map_err(failed)?,
        };
        let bounds = client.get::<BoundsReport>("/v1/bounds").await;
        status
            .metrics_text(bounds.map_err(failed)?.bounds)
            .map_err(|cause| Failure::new("cli/metrics", Fault::Usage, cause.to_string()))
    })?;
    output.answer(&json!({ "openmetrics": text }), |_| {
        Text::page(text.trim_end())
    })?;
    Ok(Done::Yes)
}
