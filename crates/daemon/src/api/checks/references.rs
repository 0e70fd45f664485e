//! Checks the references of a node.

use super::words::to_do;
use super::{Facts, Running, Severity, Step};
use crate::api::{FatalCallReport, counted, instant};

/// The most unattached references that a step names.
const NAMED_MAX: usize = 10;

const STUCK: &str = "calls to references are stuck";

/// Empty if there is nothing to report.
pub(super) fn steps(facts: &Facts, running: &Running) -> Vec<Step> {
    let status = &running.status;
    let number = |name: &str| status.references.get(name).copied().unwrap_or_default();
    let (overlane, mut steps) = (&facts.overlane, Vec::new());
    if number("reverts") > 0 {
        let found = "a peer has proved that this home went back in time";
        let meaning = "it has lost what it stored after the copy; it has set the fence, and revoked again the access that its peers know of";
        let next = format!(
            "check its access with `{overlane} contact list` and `{overlane} ref list`, and give each device a home of its own"
        );
        let step = Step::good("rollback", "look for reverted or copied homes", found);
        steps.push(step.but(Severity::Past, meaning, next));
    }
    if number("unattached") > 0
        && let Some(numbers) = unattached(facts)
    {
        let found = format!(
            "unattached: {numbers}; {} waiting",
            counted(number("unattached_calls"), "call")
        );
        let next = format!(
            "publish or attach each at every start, or run `{overlane} ref revoke NUMBER --reason TEXT`"
        );
        let meaning = "no service answers their calls";
        steps.push(match number("unattached_calls") {
            0 => step(found).but(Severity::Routine, meaning, next),
            calls => step(found)
                .but(Severity::Warning, meaning, next)
                .in_brief(brief(&format!(
                    "{} waiting for an unattached reference",
                    counted(calls, "call")
                ))),
        });
    }
    if number("nodes_full") > 0 {
        let found = format!(
            "shared with {}, of which none can be evicted",
            counted(number("nodes"), "peer")
        );
        let meaning = "other nodes cannot redeem tickets or fetch files";
        steps.push(
            step(found)
                .but(Severity::Bad, meaning, to_do("refs/peers_full", overlane))
                .in_brief(brief("new peers get no references (refs/peers_full)")),
        );
    }
    if number("kept_full") > 0 {
        let found = "the stored references are at their limit, and none is finished".to_owned();
        let meaning = "this node cannot share or fetch anything more";
        steps.push(
            step(found)
                .but(Severity::Bad, meaning, to_do("refs/kept_full", overlane))
                .in_brief(brief(
                    "nothing more can be shared or fetched (refs/kept_full)",
                )),
        );
    }
    if number("stalled") + number("nodes_silent") > 0 {
        let found = format!(
            "{}, {}",
            counted(number("stalled"), "stalled reference"),
            counted(number("nodes_silent"), "silent peer")
        );
        let next =
            format!("find the owner with `{overlane} ref peers`, and run `overlane doctor` there");
        steps.push(
            step(found)
                .but(Severity::Warning, "their calls are not answered", next)
                .in_brief(brief(STUCK)),
        );
    }
    if number("owners_offline") > 0 {
        let found = counted(number("owners_offline"), "unreachable owner");
        let next = format!(
            "find it with `{overlane} ref peers`, and start it; if it has moved, redeem its new ticket"
        );
        steps.push(
            step(found)
                .but(
                    Severity::Routine,
                    "calls wait until it can be dialled",
                    next,
                )
                .in_brief(brief(STUCK)),
        );
    }
    steps
}

fn step(found: String) -> Step {
    Step::good("references", "check the references and their calls", found)
}

fn brief(remark: &str) -> String {
    format!("{remark}: run `{{overlane}} doctor`")
}

pub(super) fn fatal_call(call: &FatalCallReport) -> Step {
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
    step(found)
        .but(Severity::Past, meaning, next.to_owned())
        .in_brief(brief("a call has ended its program repeatedly"))
}

fn unattached(facts: &Facts) -> Option<String> {
    let unattached = facts
        .references
        .as_ref()?
        .iter()
        .filter(|stored| stored.file.is_none() && stored.state == "unavailable");
    let numbers: Vec<_> = unattached
        .take(NAMED_MAX)
        .map(|stored| format!("reference {}", stored.number))
        .collect();
    (!numbers.is_empty()).then(|| numbers.join(", "))
}
