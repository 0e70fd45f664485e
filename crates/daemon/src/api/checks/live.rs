//! Says why live messages do not arrive.

use std::collections::BTreeMap;

use super::words::{list, meaning, shell_word, span, to_do};
use super::{Facts, Running, Severity, Step};
use crate::api::{LiveActivityReport, StuckRoomReport, counted};

/// Live messages may be lost, so fewer drops than this are no problem.
const DROPS_MIN: u64 = 3;

const TRIED: &str = "count the live messages of the last half minute";

/// The counts of drops, each with its cause.
const DROPPED_OUTGOING: [(&str, &str); 4] = [
    ("not_ready", "the destination's name was not yet known"),
    ("offline", "the destination did not answer"),
    ("congested", "the line was too slow"),
    (
        "undelivered",
        "the destination had no listener, or they were lost or late",
    ),
];
const DROPPED_INCOMING: [(&str, &str); 3] = [
    (
        "lost",
        "their sender dropped them, or they were lost in transit",
    ),
    ("late", "they were delayed in transit"),
    (
        "rejected",
        "a block, a quota or an application's list of senders refuses them",
    ),
];

/// Only a stuck room raises an alert: a sensor may stream while nobody watches, and a member may refuse another.
pub(super) fn steps(facts: &Facts, running: &Running) -> Vec<Step> {
    let mut steps = obstacles(facts, running);
    let rooms = running
        .status
        .live
        .iter()
        .flat_map(|live| &live.stuck_rooms);
    steps.extend(rooms.map(|room| stuck_room(room, &facts.overlane)));
    if let Some(activity) = &running.status.live_activity {
        steps.extend(unheard(activity, &facts.overlane));
        steps.extend(dropped(activity, &facts.overlane));
    }
    steps
}

fn stuck_room(room: &StuckRoomReport, overlane: &str) -> Step {
    let code = room.cause.error.as_str();
    let found = format!(
        "the presence or the live messages of the group {} are stuck ({code})",
        shell_word(&room.group)
    );
    let cause = meaning(code).unwrap_or(code);
    Step::good("live", "check the rooms that programs use", &found)
        .but(Severity::Warning, cause, to_do(code, overlane))
        .in_brief(found)
}

fn count(counts: &BTreeMap<String, u64>, name: &str) -> u64 {
    counts.get(name).copied().unwrap_or_default()
}

fn unheard(activity: &LiveActivityReport, overlane: &str) -> Option<Step> {
    let namespace = activity.unheard.as_deref()?;
    let drops = count(&activity.incoming, "no_listener");
    // The sender chooses the namespace, and must not be able to write into a command that a person pastes.
    let is_plain = shell_word(namespace) == namespace
        && !namespace.starts_with('-')
        && !namespace.starts_with("overlane/");
    let namespace = if is_plain { namespace } else { "NAME" };
    let found = format!(
        "{} found no listener in the last {}",
        counted(drops, "live message"),
        span(activity.span_ms)
    );
    let next = format!(
        "start the program that reads them, or watch them with `{overlane} recv --live --namespace {namespace}`"
    );
    let step = Step::good("live", TRIED, &found).but(
        Severity::Routine,
        "they are dropped, because live messages are never stored",
        next,
    );
    (drops >= DROPS_MIN).then(|| step.in_brief(found))
}

/// One step for each direction in which at least half of the messages are dropped.
fn dropped(activity: &LiveActivityReport, overlane: &str) -> Vec<Step> {
    let (outgoing, incoming) = (&activity.outgoing, &activity.incoming);
    // Those that were sent include the undelivered ones.
    let sent = count(outgoing, "sent").saturating_sub(count(outgoing, "undelivered"));
    let received = count(incoming, "received") + count(incoming, "no_listener");
    let directions = [
        (
            "from",
            outgoing,
            sent,
            DROPPED_OUTGOING.as_slice(),
            "destination",
        ),
        (
            "to",
            incoming,
            received,
            DROPPED_INCOMING.as_slice(),
            "sender",
        ),
    ];
    let steps = directions
        .into_iter()
        .filter_map(|(direction, counts, passed, causes, other)| {
            let drops: u64 = causes.iter().map(|(name, _)| count(counts, name)).sum();
            let (name, cause) = causes.iter().max_by_key(|(name, _)| count(counts, name))?;
            let found = format!(
                "{drops} of {} {direction} this node were dropped in the last {}",
                counted(drops + passed, "live message"),
                span(activity.span_ms)
            );
            let meaning = format!("most count as {name}: {cause}");
            let next = format!(
                "`{overlane} status` has the counts; check the {other} with `overlane doctor` there"
            );
            let step = Step::good("live", TRIED, &found).but(Severity::Routine, meaning, next);
            (drops >= DROPS_MIN.max(passed)).then(|| step.in_brief(found))
        });
    steps.collect()
}

/// One warning for each reason why destinations refuse.
fn obstacles(facts: &Facts, running: &Running) -> Vec<Step> {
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

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(counts: &[(&str, u64)]) -> BTreeMap<String, u64> {
        counts
            .iter()
            .map(|&(name, count)| (name.to_owned(), count))
            .collect()
    }

    #[test]
    fn only_the_loss_of_half_the_messages_is_a_problem() {
        let problems = |outgoing, incoming| {
            let activity = LiveActivityReport {
                outgoing,
                incoming,
                ..LiveActivityReport::default()
            };
            dropped(&activity, "overlane").len()
        };
        assert_eq!(
            problems(
                counts(&[("sent", 100), ("undelivered", 49)]),
                counts(&[("late", 2)])
            ),
            0
        );
        assert_eq!(
            problems(
                counts(&[("sent", 100), ("undelivered", 50)]),
                counts(&[("received", 9), ("lost", 8)])
            ),
            1
        );
        assert_eq!(
            problems(counts(&[("offline", 3)]), counts(&[("rejected", 3)])),
            2
        );
    }

    #[test]
    fn a_sender_cannot_write_into_the_remedy() {
        let remedy = |namespace: &str| {
            let activity = LiveActivityReport {
                incoming: counts(&[("no_listener", DROPS_MIN)]),
                unheard: Some(namespace.to_owned()),
                ..LiveActivityReport::default()
            };
            unheard(&activity, "overlane").unwrap().next.unwrap()
        };
        assert!(remedy("heat").ends_with("--namespace heat`"));
        for namespace in ["a` or `b", "$(id)", "--json"] {
            assert!(
                remedy(namespace).ends_with("--namespace NAME`"),
                "{namespace}"
            );
        }
    }
}
