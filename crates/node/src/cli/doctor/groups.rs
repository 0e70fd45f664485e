//! Checks for posts and subscriptions that are stuck or lost.

use overlane_node::api::{Client, FullHealthReport, GroupProblem, GroupProblemKind};
use overlane_node::home::Home;

use super::{Finding, Step};
use crate::cli::explain::to_do;
use crate::cli::groups::hosts;
use crate::cli::output::Output;
use crate::cli::{ask, shell_word};

const TRIED: &str = "check each group's posts and subscriptions";

/// One step for each problem or warning. A daemon of an older release reports none.
pub(super) fn steps(home: &Home, output: &Output) -> Vec<Step> {
    let health = ask(async { Ok(Client::of(home).get("/v1/health").await.ok()) });
    let health: Option<FullHealthReport> = health.ok().flatten();
    let problems = health.iter().flat_map(|health| &health.group_problems);
    let steps = problems.filter_map(|problem| step(problem, &output.overlane));
    let warnings = health.iter().flat_map(|health| &health.group_warnings);
    let warnings = warnings.map(|warning| {
        let remedy = to_do(&warning.code, &output.overlane);
        Step::good("groups", TRIED, &warning.message).but(
            Finding::Warning,
            "it holds up no post",
            remedy,
        )
    });
    steps.chain(warnings).collect()
}

/// Puts a stuck subscription's name into the remedy for its cause, and offers to delete it.
fn for_subscription(remedy: &str, name: &str, overlane: &str) -> String {
    let unsubscribe = format!("group unsubscribe {name}");
    let remedy = remedy
        .replace("--namespace NAME", &format!("--namespace {name}"))
        .replace("group unsubscribe NAME", &unsubscribe);
    if remedy.contains(&unsubscribe) {
        return remedy;
    }
    format!("{remedy}; or delete it with `{overlane} {unsubscribe}`")
}

fn step(problem: &GroupProblem, overlane: &str) -> Option<Step> {
    let name = shell_word(&problem.name);
    let remedy = problem
        .code
        .as_deref()
        .and_then(|code| to_do(code, overlane));
    let (meaning, next) = match problem.kind {
        // The check of the rosters has it.
        GroupProblemKind::Diverged => return None,
        GroupProblemKind::Removed => (
            "it gets no new posts, and its own reach nobody",
            Some(format!("ask the owner for a new invitation, or `{overlane} group leave {name}`")),
        ),
        GroupProblemKind::HostsGone if problem.code.as_deref() == Some(hosts::REMOVED) => (
            "no post arrives or leaves, and new posts fail",
            Some(hosts::how_to_leave(&problem.name, overlane)),
        ),
        GroupProblemKind::HostsGone => (
            "no post arrives or leaves; unsent posts wait on this node for 31 days",
            Some(format!("bring one of the hosts in `{overlane} group list` online; if all are gone for good, create a new group")),
        ),
        GroupProblemKind::Unsent => (
            "only this node has them until a host confirms them",
            Some(format!("if they stay, `{overlane} group sync {name}` shows why")),
        ),
        GroupProblemKind::Refused => (
            "the group may lack them; a post leaves the list if it reaches a host after all",
            Some(format!("`{overlane} group refused {name}` gives each a code, and `{overlane} explain CODE` its remedy")),
        ),
        GroupProblemKind::Held => (
            "readers wait for an earlier post of the same author, and skip it if it does not arrive",
            Some("bring the author and the other hosts online".to_owned()),
        ),
        GroupProblemKind::Gap => (
            "the missing posts were evicted or refused, or only an offline node has them",
            Some("bring the author online, or raise the hosts' `groups.keep_posts`, `groups.keep_max_bytes` or `groups.keep_ms`".to_owned()),
        ),
        GroupProblemKind::Confined => (
            "readers and subscriptions get only the posts of the overlay's owner and administrators",
            Some(format!("if it should read other devices, `{overlane} config set groups.confined off` and restart it")),
        ),
        GroupProblemKind::SubscriptionStuck => (
            "its consumers get no new posts",
            remedy.map(|remedy| for_subscription(&remedy, &name, overlane)),
        ),
        GroupProblemKind::SubscriptionMissed => (
            "retention overtook it, or this node lacks their keys or hides their authors",
            Some(format!("`{overlane} group log {}` shows the posts that remain; to clear this warning, let its consumers finish while nobody posts, then `{overlane} group unsubscribe {name}` and `{overlane} group subscribe {0} {name} --from now`", problem.group)),
        ),
        GroupProblemKind::SubscriptionBehind => (
            "its consumers are down or slow, and it misses the posts that retention evicts meanwhile",
            Some(format!("run a consumer, such as `{overlane} recv --namespace {name}`, or raise the limits with `{overlane} group retention {} --posts NUMBER`", problem.group)),
        ),
        GroupProblemKind::NoRoom => (
            "the remaining space is kept for messages; posts resume once there is room",
            Some(format!("free disk space, lower a limit with `{overlane} group retention {name} --max-bytes SIZE`, or `{overlane} group leave {name}`")),
        ),
        GroupProblemKind::KeyAwaited => (
            "they get no later post until it arrives, and go on without it after a day",
            Some("bring the owner or the post's author online".to_owned()),
        ),
        _ => ("it needs attention", remedy),
    };
    let finding = match problem.is_failure {
        true => Finding::Bad,
        false => Finding::Warning,
    };
    Some(Step::good("groups", TRIED, &problem.message).but(finding, meaning, next))
}
