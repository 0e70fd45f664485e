//! Lists the exposed ports, and says why one cannot be used.

use overlane_core::Coded;
use overlane_runtime::streams::Exposure;

use super::words::to_do;
use super::{Facts, Severity, Step};
use crate::api::ExposureReport;

const TRIED: &str = "list the exposed ports";

pub(super) fn steps(facts: &Facts) -> Vec<Step> {
    match Exposure::saved(&facts.home) {
        Ok(saved) => saved.iter().map(|exposure| step(facts, exposure)).collect(),
        Err(error) => {
            let step = Step::good("exposures", TRIED, error.to_string());
            let next = to_do(error.code(), &facts.overlane);
            vec![step.but(
                Severity::Warning,
                "the node starts with no port exposed",
                next,
            )]
        }
    }
}

fn step(facts: &Facts, exposure: &Exposure) -> Step {
    let step = Step::good("exposures", TRIED, ExposureReport::of(exposure).describe());
    let overlane = &facts.overlane;
    let unexpose = format!("`{overlane} unexpose {}`", exposure.port);
    let mut served = facts
        .running
        .iter()
        .flat_map(|running| &running.status.exposures);
    let problem = served
        .find(|report| report.port == exposure.port)
        .and_then(|report| report.problem.as_ref());
    let team = facts.membership.as_deref();
    let has_member = |name: &&String| team.is_some_and(|team| team.account_named(name).is_some());
    if facts.home.is_marked() {
        let next = format!(
            "{unexpose} if it was closed since; when all is right, `{overlane} restore --confirm`"
        );
        step.but(
            Severity::Warning,
            "the restore may have brought back access",
            next,
        )
    } else if let Some(problem) = problem {
        step.but(
            Severity::Warning,
            problem,
            format!("start the service there and connect again, or {unexpose}"),
        )
    } else if let Some(name) = exposure.names.iter().find(|name| !has_member(name)) {
        let meaning = format!("no member has the name {name} now");
        step.but(
            Severity::Routine,
            meaning,
            format!("expose the port to the present members, or {unexpose}"),
        )
    } else {
        step
    }
}
