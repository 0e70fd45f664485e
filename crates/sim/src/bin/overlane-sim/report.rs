//! The minutes and the result of a scenario, as JSON and as text.

use std::time::Duration;

use overlane_sim::{DeliveryCounts, GroupCounts, MailCounts, Minute, ReferenceCounts, Report};
use serde_json::{Value, json};

use crate::args::Args;
use crate::output::{Text, VIOLATIONS_SHOWN, verdict};

pub(crate) fn minute_json(minute: &Minute) -> Value {
    let counts = &minute.counts;
    json!({
        "minute": minute.minute,
        "phase": minute.phase.name(),
        "nodes_up": minute.nodes_up,
        "links": minute.links,
        "signed": counts.signed,
        "dispatched": counts.dispatched,
        "refused": counts.refused.values().sum::<u64>(),
        "starts": counts.starts,
        "power_cuts": counts.power_cuts,
        "partitions": counts.partitions,
        "mails_held": counts.mail.held,
        "mails_taken": counts.mail.taken,
        "posts": counts.groups.posts,
        "violations": minute.violations,
    })
}

pub(crate) fn minute_line(minute: &Minute) -> String {
    let Minute {
        minute: at,
        phase,
        nodes_up,
        links,
        counts,
        violations,
        ..
    } = minute;
    let refused: u64 = counts.refused.values().sum();
    format!(
        "minute {at:>4}  {:<8} {nodes_up:>4} nodes up, {:>5} links; total {:>7} sent, {:>7} delivered, \
         {refused:>5} refused, {:>4} starts, {:>4} power cuts, {violations} violations",
        phase.name(),
        links / 2,
        counts.signed,
        counts.dispatched,
        counts.starts,
        counts.power_cuts,
    )
}

pub(crate) fn report_json(report: &Report, delivery: &DeliveryCounts, command: &str) -> Value {
    let counts = &report.counts;
    let first = report.first.iter().map(|violation| {
        json!({"law": violation.law, "at_ms": violation.at_ms, "words": violation.words})
    });
    json!({
        "seed": report.config.seed,
        "nodes": report.config.nodes,
        "minutes": report.config.minutes,
        "topology": report.config.topology.name(),
        "faults": report.config.faults.to_string(),
        "hostile": report.config.hostile.to_string(),
        "simulated_ms": report.simulated_ms,
        "healed_after_ms": report.healed_after_ms,
        "signed": counts.signed,
        "dispatched": counts.dispatched,
        "offered_again": counts.offered_again,
        "forwarded": counts.forwarded,
        "unreachable": counts.unreachable,
        "sent_in_place": counts.sent_in_place,
        "offers_answered": counts.offers_answered,
        "offers_failed": counts.offers_failed,
        "cut": counts.cut,
        "hostile_acts": counts.hostile_acts,
        "rings_checked": counts.rings_checked,
        "refused": counts.refused,
        "sends_refused": counts.sends_refused,
        "starts": counts.starts,
        "stops": counts.stops,
        "kills": counts.kills,
        "power_cuts": counts.power_cuts,
        "stores_failed": counts.stores_failed,
        "links_up": counts.links_up,
        "links_down": counts.links_down,
        "partitions": counts.partitions,
        "clocks_set": counts.clocks_set,
        "mail": mail_json(&counts.mail),
        "groups": groups_json(&counts.groups),
        "references": references_json(&counts.references),
        "deliveries": deliveries_json(delivery),
        "steps": report.steps,
        "trace": report.trace,
        "by_law": report.by_law,
        "first": first.collect::<Vec<_>>(),
        "command": command,
        "violations": report.violations,
    })
}

fn deliveries_json(counts: &DeliveryCounts) -> Value {
    json!({
        "accepted": counts.accepted,
        "ended": counts.ended,
        "refused": counts.refused,
        "deduplicated": counts.deduplicated,
        "redelivered": counts.redelivered,
        "mailed": counts.mailed,
        "interrupted_commits": counts.interrupted_commits,
        "conditions": counts.conditions,
        "fleet": counts.fleet,
    })
}

fn mail_json(mail: &MailCounts) -> Value {
    json!({
        "sent": mail.sent,
        "delivered": mail.delivered,
        "held": mail.held,
        "not_held": mail.not_held,
        "waited": mail.waited,
        "taken": mail.taken,
        "left_alone": mail.left_alone,
        "let_go": mail.let_go,
        "handed_on": mail.handed_on,
        "lost": mail.lost,
        "dropped": mail.dropped,
        "brought": mail.brought,
        "refused": mail.refused,
    })
}

fn groups_json(groups: &GroupCounts) -> Value {
    json!({
        "groups": groups.groups,
        "joined": groups.joined,
        "removed": groups.removed,
        "posts": groups.posts,
        "came": groups.came,
        "caught_up": groups.caught_up,
        "lies": groups.lies,
        "not_taken": groups.not_taken,
        "posts_refused": groups.posts_refused,
        "refused": groups.refused,
    })
}

fn references_json(references: &ReferenceCounts) -> Value {
    json!({
        "shared": references.shared,
        "fetched": references.fetched,
        "calls": references.calls,
        "served": references.served,
        "answered": references.answered,
        "heard_back": references.heard_back,
        "let_go": references.let_go,
        "taken_back": references.taken_back,
        "heard": references.heard,
        "broken": references.broken,
        "ended": references.ended,
        "refused": references.refused,
    })
}

/// The result of one run, then its totals; `--verbose` adds every counter of `json`.
pub(crate) fn report_lines(
    report: &Report,
    json: &Value,
    command: &str,
    took: Duration,
    args: &Args,
) -> Text {
    let counts = &report.counts;
    let recovery = report.healed_after_ms.map_or_else(
        || "did not recover".to_owned(),
        |ms| format!("recovered after {} s", ms / 1_000),
    );
    let mut text = Text::new(format_args!("{}; {recovery}", verdict(report, took)));
    for violation in report.first.iter().take(VIOLATIONS_SHOWN) {
        text.field(
            "violated",
            format_args!(
                "\"{}\" at {} ms: {}",
                violation.law, violation.at_ms, violation.words
            ),
        );
    }
    if report.violations > 0 {
        text.field("reproduce", command);
    }
    if args.seeds <= 1 {
        let mail = &counts.mail;
        let groups = &counts.groups;
        let references = &counts.references;
        text.field(
            "messages",
            format_args!(
                "{} sent, {} delivered, {} replayed, {} forwarded",
                counts.signed, counts.dispatched, counts.offered_again, counts.forwarded
            ),
        );
        text.field(
            "mail",
            format_args!(
                "{} sent, {} held, {} collected",
                mail.sent, mail.held, mail.taken
            ),
        );
        text.field(
            "groups",
            format_args!(
                "{} posted, {} joined, {} removed",
                groups.posts, groups.joined, groups.removed
            ),
        );
        text.field(
            "references",
            format_args!(
                "{} shared, {} fetched, {} revoked",
                references.shared, references.fetched, references.taken_back
            ),
        );
        text.field("faults", format_args!("kills {}, power cuts {}, store failures {}, partitions {}, clock jumps {}, attacks {}", counts.kills, counts.power_cuts, counts.stores_failed, counts.partitions, counts.clocks_set, counts.hostile_acts));
    }
    if args.verbose {
        list_counters("", json, &mut text);
    }
    text
}

/// Adds each number in `value` that is not zero, under its dotted path.
fn list_counters(path: &str, value: &Value, text: &mut Text) {
    match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                list_counters(
                    format!("{path}.{name}").trim_start_matches('.'),
                    value,
                    text,
                );
            }
        }
        Value::Number(number) if number.as_u64() != Some(0) => {
            text.line(format_args!("  {path:<52} {number:>10}"));
        }
        _ => {}
    }
}
