//! Says why live messages do not arrive.

use std::collections::BTreeMap;

use super::words::{list, meaning, to_do};
use super::{Facts, Running, Severity, Step};

/// One warning for each cause. They raise no alert, because a team may mix releases, and a member may refuse another.
pub(super) fn steps(facts: &Facts, running: &Running) -> Vec<Step> {
    let mut destinations = BTreeMap::<&str, Vec<String>>::new();
    for obstacle in running.status.live.iter().flat_map(|live| &live.obstacles) {
        let names = destinations.entry(&obstacle.cause.error).or_default();
        names.push(facts.argument(&obstacle.to));
    }
    let step = |(code, names): (&str, Vec<String>)| {
        let names = list(names, ", ");
        let found = format!("live messages to {names} do not arrive ({code})");
        let tried = "check the recent destinations of live messages";
        let cause = meaning(code).unwrap_or(code);
        Step::good("live", tried, found.clone())
            .but(Severity::Routine, cause, to_do(code, &facts.overlane))
            .in_brief(found)
    };
    destinations.into_iter().map(step).collect()
}
