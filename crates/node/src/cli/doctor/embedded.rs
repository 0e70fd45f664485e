//! The checks of a home whose node runs inside a program that serves no local API.

use overlane_node::home::Home;

use super::{CHECK_DAEMON, Severity, Step, stopped};
use crate::cli::embedded::{REMEDY, description};
use crate::cli::output::Output;

pub(super) fn steps(home: &Home, output: &Output) -> Vec<Step> {
    let mut steps = stopped::of_files(home, output);
    let step = Step::good(
        "daemon",
        CHECK_DAEMON,
        description(home).unwrap_or_default(),
    );
    let meaning = "its links, queues and stores cannot be checked from outside";
    steps.push(step.but(Severity::Warning, meaning, REMEDY.to_owned()));
    steps
}
