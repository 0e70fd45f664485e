//! What a collector knows about its devices: refusals, names in doubt, and shared tickets near or past their end.

use std::collections::BTreeMap;

use overlane_node::api::{InvitationReport, RefusedNodeReport, counted, instant};
use overlane_node::home::Home;

use super::{Finding, Step};
use crate::cli::args::DAY_MS;
use crate::cli::depths::list;
use crate::cli::explain::to_do;
use crate::cli::members::{self, REMOVED};
use crate::cli::name_doubts;
use crate::cli::output::{Output, names};
use crate::cli::replay::now;

pub(super) fn steps(home: &Home, output: &Output) -> Vec<Step> {
    // The overlay's own step reports a failure.
    let Ok(report) = members::report(home) else {
        return Vec::new();
    };
    let (overlane, now_ms) = (&output.overlane, now().wall_ms);
    let mut by_code = BTreeMap::<&str, Vec<_>>::new();
    for node in report
        .refused
        .iter()
        .filter(|node| now_ms.saturating_sub(node.at_ms) < DAY_MS)
    {
        by_code.entry(&node.error).or_default().push(node);
    }
    let refusals = by_code
        .into_iter()
        .map(|(code, nodes)| refused(code, &nodes, overlane));
    refusals
        .chain(
            report
                .invitations
                .iter()
                .filter_map(|issued| ticket(issued, overlane)),
        )
        .chain(doubtful_names(home, overlane))
        .chain(super::team::steps(home, &report, overlane))
        .collect()
}

fn doubtful_names(home: &Home, overlane: &str) -> Option<Step> {
    let found = name_doubts::describe(&names::load(home).ok()?.list(), |_, _| true)?;
    let step = Step::good("names", "look for names that members only claim", found);
    let meaning = "a message to such a name may reach the wrong device";
    Some(step.but(Finding::Warning, meaning, name_doubts::remedy(overlane)))
}

fn refused(code: &str, nodes: &[&RefusedNodeReport], overlane: &str) -> Step {
    let names = nodes.iter().map(|node| match &node.claimed_name {
        Some(name) => format!("{} (calls itself {name})", node.did),
        None => node.did.clone(),
    });
    let found = format!(
        "{} with {code}: {}",
        counted(nodes.len(), "node"),
        list(names, ", ")
    );
    let next = match code {
        "overlay/invitation_expired" => Some(format!(
            "if they are yours, `{overlane} member extend ID --expires 365d` or `member readmit DID`"
        )),
        "overlay/invitation_used" => Some(format!(
            "if they are yours, raise the total with `{overlane} member extend ID --expires 7d --uses NUMBER`, or `member readmit DID`"
        )),
        // A revoked ticket cannot be extended. One that a restore has closed has a step of its own.
        "overlay/invitation_revoked" => Some(format!(
            "if they are yours, `{overlane} member readmit DID`, or give them a new ticket"
        )),
        REMOVED | "overlay/not_member" | "overlay/other_overlay" => {
            Some("if they are yours, stop them or give them a new ticket".to_owned())
        }
        _ => to_do(code, overlane),
    };
    let meaning = "this node has refused their links in the last day, so their messages wait";
    Step::good("refused", "look for refused nodes", found).but(Finding::Warning, meaning, next)
}

fn ticket(issued: &InvitationReport, overlane: &str) -> Option<Step> {
    let (id, at) = (&issued.id, instant(issued.expires_ms));
    let (end, meaning) = match issued.warning.as_deref()? {
        "expiring" => (
            format!("expires {at}"),
            "devices that first link after that are refused",
        ),
        "closed" => (
            "was closed by a restore".to_owned(),
            "new devices are refused; do not reopen it if you revoked it after the backup",
        ),
        _ => (format!("expired {at}"), "new devices are refused"),
    };
    let next = format!(
        "`{overlane} member extend {id} --expires 365d`, or `member revoke {id}` if all have joined"
    );
    let step = Step::good(
        "ticket",
        "check the shared tickets",
        format!("the shared ticket {id} {end}"),
    );
    Some(step.but(Finding::Warning, meaning, next))
}
