//! Checks for posts and subscriptions that are stuck or lost.

use overlane_peer::groups::codes::Problem;

use super::words::{HOSTS_REMOVED, how_to_leave, shell_word, to_do};
use super::{Facts, Running, Severity, Step};
use crate::api::groups::problems::{AT_LIMIT, UNSHARED, UNSHARED_REMOVAL};
use crate::api::{GroupProblem, GroupProblemKind};

const TRIED: &str = "check each group's posts and subscriptions";

/// One step for each problem or warning.
pub(super) fn steps(facts: &Facts, running: &Running) -> Vec<Step> {
    let problems = running.group_problems.iter();
    let steps = problems.filter_map(|problem| step(problem, &facts.overlane));
    let warnings = running.group_warnings.iter().map(|warning| {
        let remedy = to_do(&warning.code, &facts.overlane);
        let (meaning, severity) = match warning.code.as_str() {
            UNSHARED_REMOVAL => (
                "a removed account can still read new posts at the other hosts",
                Severity::Warning,
            ),
            // The other host may be a laptop that sleeps.
            UNSHARED => (
                "the members of the other hosts lack them until one confirms them",
                Severity::Routine,
            ),
            AT_LIMIT => (
                "the host deletes nothing, and takes no posts from authors who have used their share",
                Severity::Warning,
            ),
            Problem::AUDIT_UNANSWERED => ("it holds up no post", Severity::Routine),
            // The owner may be a laptop that sleeps.
            Problem::AWAITS_OWNER => ("newcomers cannot use the group yet", Severity::Routine),
            Problem::REMOVAL_AWAITS_OWNER => (
                "a member that has lost the tag can still read new posts",
                Severity::Warning,
            ),
            _ => ("holders of the tag lack the group", Severity::Warning),
        };
        Step::good("groups", TRIED, &warning.message)
            .but(severity, meaning, remedy)
            .in_brief(warning.message.clone())
    });
    steps.chain(warnings).collect()
}

/// No problem of one group makes the node unhealthy: its owner, or any author, could otherwise take a server from everybody.
fn severity(problem: &GroupProblem) -> Severity {
    use GroupProblemKind as Kind;
    match problem.kind {
        Kind::HostsGone if problem.code.as_deref() == Some(HOSTS_REMOVED) => Severity::Warning,
        // A host, an author or the owner may be a laptop that sleeps.
        Kind::HostsGone | Kind::Unsent | Kind::Held | Kind::KeyAwaited | Kind::Confined => {
            Severity::Routine
        }
        Kind::Refused | Kind::Gap | Kind::SubscriptionMissed => Severity::Past,
        Kind::Diverged | Kind::Removed | Kind::NoRoom | Kind::SubscriptionBehind => {
            Severity::Warning
        }
        Kind::SubscriptionStuck => Severity::Bad,
    }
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
        GroupProblemKind::HostsGone if problem.code.as_deref() == Some(HOSTS_REMOVED) => (
            "no post arrives or leaves, and new posts fail",
            Some(how_to_leave(&problem.name, overlane)),
        ),
        GroupProblemKind::HostsGone => (
            "no post arrives or leaves; unsent posts stay on this node, and need a retry after 31 days",
            Some(format!("bring one of the hosts in `{overlane} group list` online; if all are gone for good, create a new group")),
        ),
        GroupProblemKind::Unsent => (
            "only this node has them until a host confirms them",
            Some(format!("if they stay, `{overlane} group sync {name}` shows why")),
        ),
        GroupProblemKind::Refused => (
            "the group may lack them; a post leaves the list if it reaches a host after all",
            Some(format!("`{overlane} group refused {name}` gives each a code, and `{overlane} explain CODE` its remedy; `{overlane} group retry {name} --all` posts them again, and `{overlane} group discard {name} --all` deletes them")),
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
        GroupProblemKind::SubscriptionStuck => match &problem.failing {
            Some(id) => (
                "the posts behind it fill the subscription, so those of other authors wait too",
                Some(format!("`{overlane} queue show {id}` says why it fails; repair the handler, or let the others pass with `{overlane} queue park {id}`")),
            ),
            None => (
                "its consumers get no new posts",
                remedy.map(|remedy| for_subscription(&remedy, &name, overlane)),
            ),
        },
        GroupProblemKind::SubscriptionMissed => (
            "retention overtook it, they precede an invitation without `--history`, or this node lacks their keys or hides their authors",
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
    };
    let step = Step::good("groups", TRIED, &problem.message).but(severity(problem), meaning, next);
    Some(step.in_brief(problem.message.clone()))
}
