//! The list as `doctor`, `health` and the dashboard get it.

use serde::{Deserialize, Serialize};

use super::words::COMMAND;
use super::{Purpose, Running, Severity, Step};
use crate::api::extract::Answer;
use crate::api::state::Shared;
use crate::api::{HealthReport, counted};

/// The most problems that the one line of `health` names.
const NAMED_MAX: usize = 6;

/// The results of the node's checks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct ChecksReport {
    /// How the remedies invoke the command line for this node.
    pub command: String,
    /// All of them, including those that passed. Later releases add checks.
    #[cfg_attr(test, schema(value_type = Vec<super::CheckReport>))]
    pub checks: Vec<Step>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub(in crate::api) struct ChecksParams {
    /// How the remedies invoke the command line, such as `overlane --home DIR`.
    #[cfg_attr(test, param(nullable = false))]
    command: Option<String>,
}

pub(in crate::api) async fn list_checks(
    daemon: Shared,
    params: ChecksParams,
) -> Answer<ChecksReport> {
    let ChecksParams { command } = params;
    let (facts, _, checks) = daemon.check(Purpose::Probe, command).await?;
    Ok(ChecksReport {
        command: facts.overlane,
        checks,
    })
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
