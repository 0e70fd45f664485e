//! The checks of a running node, as the dashboard's problem list.

use std::cmp::Reverse;
use std::sync::Arc;

use overlane_node::api::{Problem, ProblemCheck};
use overlane_node::home::Home;

use super::{Finding, Step, delivery, diagnosis, mail, overlay, running, running_status, stopped};
use crate::cli::output::Output;

/// Leaves out the checks that wait, or that decrypt the key: the dashboard repeats this every few seconds.
pub(in crate::cli) fn problem_check(home: &Home, output: &Output) -> ProblemCheck {
    let (home, output) = (home.clone(), output.clone());
    Arc::new(move || {
        let status = running_status(&home).ok()??;
        let has_links = status.links.iter().any(|link| link.up);
        let mut steps = Vec::from_iter(overlay::own(&home, has_links, &output));
        steps.extend(running::steps(&status, &diagnosis(&home), &output));
        super::leaf::adapt(&mut steps, &home, &output);
        steps.extend(super::references::steps(&home, &status, &output));
        steps.push(stopped::disk(&home));
        steps.extend(super::fleet::steps(&home, &output));
        // A failed mail store is in the status, and must not hide the other problems.
        steps.extend(mail::in_short(&home, &output).into_iter().flatten());
        steps.extend(delivery::of_running(&home, &output).ok()?);
        steps.extend(super::groups::steps(&home, &output));
        steps.retain(|step| step.finding != Finding::Good);
        // Without a link, warnings that have no remedy only repeat that problem.
        steps.retain(|step| has_links || step.finding == Finding::Bad || step.next.is_some());
        steps.sort_by_key(|step| Reverse(step.finding));
        Some(steps.into_iter().map(problem).collect())
    })
}

fn problem(step: Step) -> Problem {
    let mut problem = Problem::default();
    problem.severity = step.finding.word().to_owned();
    problem.summary = format!("{}: {}", step.label(), step.found);
    (problem.explanation, problem.remedy) = (step.meaning, step.next);
    problem
}
