//! Checks the references of a node.

use overlane_node::api::{
    FatalCallReport, FatalCallsReport, ReferencesReport, StatusReport, counted, instant,
};
use overlane_node::home::Home;

use super::{Finding, Step};
use crate::cli::explain::to_do;
use crate::cli::output::Output;
use crate::cli::request;

/// The most unattached references that a step names.
const NAMED_MAX: usize = 10;

/// Empty if there is nothing to report.
pub(super) fn steps(home: &Home, status: &StatusReport, output: &Output) -> Vec<Step> {
    let number = |name: &str| status.references.get(name).copied().unwrap_or_default();
    let (overlane, mut steps) = (&output.overlane, Vec::new());
    if number("unattached") > 0
        && let Some(numbers) = unattached(home)
    {
        let found = format!(
            "unattached: {numbers}; {} waiting",
            counted(number("unattached_calls"), "call")
        );
        let next = format!(
            "publish or attach each at every start, or run `{overlane} ref revoke NUMBER --reason TEXT`"
        );
        steps.push(step(found).but(Finding::Warning, "no service answers their calls", next));
    }
    if number("nodes_full") > 0 {
        let found = format!(
            "shared with {}, of which none can be evicted",
            counted(number("nodes"), "peer")
        );
        let meaning = "other nodes cannot redeem tickets or fetch files";
        steps.push(step(found).but(Finding::Bad, meaning, to_do("refs/peers_full", overlane)));
    }
    if number("kept_full") > 0 {
        let found = "the stored references are at their limit, and none is finished".to_owned();
        let meaning = "this node cannot share or fetch anything more";
        steps.push(step(found).but(Finding::Bad, meaning, to_do("refs/kept_full", overlane)));
    }
    if number("stalled") + number("nodes_silent") > 0 {
        let found = format!(
            "{}, {}",
            counted(number("stalled"), "stalled reference"),
            counted(number("nodes_silent"), "silent peer")
        );
        let next =
            format!("find the owner with `{overlane} ref peers`, and run `overlane doctor` there");
        steps.push(step(found).but(Finding::Warning, "their calls are not answered", next));
    }
    if number("owners_offline") > 0 {
        let found = counted(number("owners_offline"), "unreachable owner");
        let next = format!(
            "find it with `{overlane} ref peers`, and start it; if it has moved, redeem its new ticket"
        );
        steps.push(step(found).but(Finding::Warning, "calls wait until it can be dialled", next));
    }
    if number("fatal_calls") > 0
        && let Ok(FatalCallsReport { calls, .. }) = request::get(home, "/v1/refs/fatal-calls")
    {
        steps.extend(calls.into_iter().map(fatal_call));
    }
    steps
}

pub(super) fn of_stopped(home: &Home) -> Vec<Step> {
    home.fatal_calls()
        .into_iter()
        .flatten()
        .map(|call| fatal_call(call.into()))
        .collect()
}

fn step(found: String) -> Step {
    Step::good("references", "check the references and their calls", found)
}

fn fatal_call(call: FatalCallReport) -> Step {
    let method = match call.method.as_str() {
        "" => String::new(),
        method => format!("method {method:?} of "),
    };
    let caller = call.caller.as_deref().unwrap_or("this node");
    let found = format!(
        "the program ended repeatedly during a call to {method}{:?} from {caller}",
        call.object
    );
    let meaning = match call.failed_ms {
        Some(failed_ms) => format!(
            "the node failed that call at {}, and reports it for a week",
            instant(failed_ms)
        ),
        None => "the node fails that call if it keeps ending the program".to_owned(),
    };
    let next = "check whether the method can abort or exhaust the memory, and make it refuse such arguments";
    step(found).but(Finding::Warning, meaning, next.to_owned())
}

fn unattached(home: &Home) -> Option<String> {
    let report: ReferencesReport = request::get(home, "/v1/refs").ok()?;
    let unattached = report
        .references
        .iter()
        .filter(|stored| stored.file.is_none() && stored.state == "unavailable");
    let numbers: Vec<_> = unattached
        .take(NAMED_MAX)
        .map(|stored| format!("reference {}", stored.number))
        .collect();
    (!numbers.is_empty()).then(|| numbers.join(", "))
}
