//! `metrics`: prints a node's metrics as OpenMetrics text.

use overlane_daemon::api::{Client, metrics_page, operations as op};
use overlane_node::home::Home;
use serde_json::json;

use super::args::Metrics;
use super::output::{Done, Failure, Output, Text};
use super::request;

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
    let text = request::wait_for(Client::of(home).text(op::METRICS.call()))?;
    output.answer(&json!({ "openmetrics": text }), |_| {
        Text::page(text.trim_end())
    })?;
    Ok(Done::Yes)
}
