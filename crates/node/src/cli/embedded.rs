//! What commands say about a home whose node runs inside a program that serves no local API.

use overlane_core::Fault;
use overlane_node::home::Home;

use super::output::Failure;

pub(super) const REMEDY: &str = "to reach the node with commands, start it with `NodeBuilder::serve_api`; to use the home, end that program";

/// Says which program has the home, if one does.
pub(super) fn description(home: &Home) -> Option<String> {
    let pid = home.program()?.pid;
    let process = pid
        .map(|pid| format!(" (process {pid})"))
        .unwrap_or_default();
    let home = home.dir().display();
    Some(format!(
        "a program{process} runs the node of {home}, and serves no local API"
    ))
}

/// Corrects the failures that would advise starting or stopping a daemon. Scripts rely on their codes, which stay.
pub(super) fn explain(failure: Failure, home: &Home) -> Failure {
    let fault = match failure.code() {
        "api/not_running" => Fault::Unreachable,
        "home/in_use" => Fault::RefusedByBound,
        _ => return failure,
    };
    match description(home) {
        Some(message) => Failure::new(failure.code(), fault, message).with_remedy(REMEDY),
        None => failure,
    }
}
