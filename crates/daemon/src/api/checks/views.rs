//! The list as `doctor`, `health` and the dashboard get it.

use axum::extract::{Query, State};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::words::COMMAND;
use super::{CheckReport, Purpose, Running, Severity, Step};
use crate::api::error::Refused;
use crate::api::extract::{Answer, Params};
use crate::api::json::Json;
use crate::api::state::Shared;
use crate::api::{HealthReport, counted};

/// The most problems that the one line of `health` names.
const NAMED_MAX: usize = 6;

/// The results of the node's checks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChecksReport {
    /// How the remedies invoke the command line for this node.
    pub command: String,
    /// All of them, including those that passed. Later releases add checks.
    #[schema(value_type = Vec<CheckReport>)]
    pub checks: Vec<Step>,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(in crate::api) struct ChecksParams {
    /// How the remedies invoke the command line, such as `overlane --home DIR`.
    #[param(nullable = false)]
    command: Option<String>,
}

/// The request for the checks, whose remedies then begin with `overlane`.
pub fn checks_path(overlane: &str) -> String {
    let command = utf8_percent_encode(overlane, NON_ALPHANUMERIC);
    format!("/v1/checks?command={command}")
}

/// Runs every check that the node can do alone, as `overlane doctor` shows them. It dials nobody.
#[utoipa::path(get, path = "/v1/checks", params(ChecksParams),
    responses((status = 200, description = "the results", body = ChecksReport), Refused))]
pub(in crate::api) async fn list_checks(
    State(daemon): Shared,
    params: Params<ChecksParams>,
) -> Answer<ChecksReport> {
    let Query(ChecksParams { command }) = params?;
    let (facts, _, checks) = daemon.check(Purpose::Probe, command).await?;
    Ok(Json(ChecksReport {
        command: facts.overlane,
        checks,
    }))
}

/// The warnings and failures, most severe first.
pub(in crate::api) fn problems(mut steps: Vec<Step>) -> Vec<Step> {
    steps.retain(Step::is_problem);
    steps.sort_by_key(|step| std::cmp::Reverse(step.severity));
    steps
}

/// Whether the node is healthy, in one line. That of an unhealthy node has only the reasons.
pub(in crate::api) fn verdict(running: &Running, steps: &[Step], overlane: &str) -> HealthReport {
    let links = running.links_up();
    let healthy = !steps.iter().any(Step::is_unhealthy);
    let mut parts = Vec::new();
    for step in steps.iter().filter(|step| healthy || step.is_unhealthy()) {
        let is_notable = step.severity >= Severity::Past;
        let brief = step
            .brief
            .clone()
            .or_else(|| is_notable.then(|| summary(step)));
        parts.extend(brief.filter(|brief| !parts.contains(brief)));
    }
    if parts.len() > NAMED_MAX {
        parts.truncate(NAMED_MAX);
        parts.push("`{overlane} doctor` lists more".to_owned());
    }
    if healthy {
        parts.insert(0, counted(links, "link"));
    }
    HealthReport {
        healthy,
        why: parts.join("; ").replace(COMMAND, overlane),
        links,
        ..HealthReport::default()
    }
}

fn summary(step: &Step) -> String {
    format!("{}: {}", step.label(), step.found)
}
