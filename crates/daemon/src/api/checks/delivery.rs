//! Checks of the outbox and the receive queue.

use std::collections::{BTreeMap, BTreeSet};

use super::words::{backlog, depth, list, meaning, move_or_cancel, of_app, span, to_do};
use super::{EXCERPTS_MAX, Facts, Severity, Step};
use crate::api::delivery::MessageStatus;
use crate::api::{AppReport, BacklogReport, DeliveryReport, DepthReport, FailingReport, counted};

const OUTBOX_WARNING_PERCENT: u64 = 80;

/// Half of the outbox's threshold, because a single sender may fill only half of the receive queue.
const QUEUE_WARNING_PERCENT: u64 = OUTBOX_WARNING_PERCENT / 2;

/// A received message of this age suggests that no consumer runs.
const UNREAD_WARNING_MS: u64 = 3_600_000;

/// Messages that a sender gave up are a problem for this long, and afterwards only a note.
const SKIP_WARNING_MS: u64 = 5 * 60_000;

const MAY_REPEAT: &str = "; an unconfirmed message that did arrive then arrives twice";

const CHECK_STORE: &str = "check the queue store";

const REMOVED: &str = "overlay/removed";

/// Delivery to and from one peer.
pub fn of_peer(facts: &Facts, mut report: DeliveryReport, did: &str) -> Vec<Step> {
    let overlane = &facts.overlane;
    if let Some(step) = failed(&report, overlane) {
        return vec![step];
    }
    report.destinations.retain(|it| it.to == did);
    report.blocked_senders.retain(|it| it == did);
    report.blocked_undeclared.retain(|it| it == did);
    report
        .apps
        .retain(|app| app.blocked_senders.iter().any(|it| it == did));
    let mut steps = problems(&report.destinations, facts);
    if steps.is_empty() {
        let found = report
            .destinations
            .first()
            .map_or("no pending messages".to_owned(), backlog);
        steps.push(Step::good("delivery", "check pending messages", found));
    }
    steps.extend(blocked(&report, overlane));
    steps.extend(report.apps.iter().map(|each| app(each, &report, overlane)));
    steps
}

pub(super) fn steps(facts: &Facts) -> Vec<Step> {
    let Some(report) = facts.queues() else {
        return Vec::new();
    };
    let overlane = &facts.overlane;
    if let Some(step) = failed(report, overlane) {
        return vec![step];
    }
    let mut steps = vec![outbox(report, facts)];
    steps.extend(problems(&report.destinations, facts));
    steps.extend(expired(report, facts));
    steps.extend(lost(report, overlane));
    steps.push(queue(report, overlane));
    steps.extend(disk_full(report, overlane));
    steps.extend(daily_keys(report));
    steps.extend(blocked(report, overlane));
    steps.extend(report.apps.iter().map(|each| app(each, report, overlane)));
    steps.extend(failing(report, overlane));
    steps.extend(parked(report, overlane));
    steps.extend(unplaced_mail(report));
    steps.extend(restore_gaps(report));
    steps.extend(skipped(report));
    steps.extend(undated_expiries(report, overlane));
    steps.extend(rollbacks(report, overlane));
    steps
}

fn failed(report: &DeliveryReport, overlane: &str) -> Option<Step> {
    let cause = report.failed.as_ref()?;
    let step = Step::good(
        "queues",
        CHECK_STORE,
        format!("{} ({})", cause.message, cause.error),
    );
    let meaning = "no message is accepted, received or handed to a consumer";
    Some(
        step.but(Severity::Unhealthy, meaning, to_do(&cause.error, overlane))
            .in_brief(cause.message.clone()),
    )
}

fn daily_keys(report: &DeliveryReport) -> Option<Step> {
    let cause = report.daily_keys_failed.clone()?;
    let brief = format!("the daily keys do not rotate: {cause}");
    let step = Step::good("daily_keys", "save the daily keys", cause);
    let meaning = "messages still arrive, but sealing keys are neither replaced nor erased";
    let next = "free some space, or make the home writable; the node retries by itself".to_owned();
    Some(step.but(Severity::Warning, meaning, next).in_brief(brief))
}

fn reaches(depth: &DepthReport, percent: u64) -> bool {
    depth.bytes.saturating_mul(100) >= depth.max_bytes.saturating_mul(percent)
}

fn outbox(report: &DeliveryReport, facts: &Facts) -> Step {
    let outbox = &report.outbox;
    let step = Step::good("outbox", "measure the outbox", depth(outbox));
    if !reaches(outbox, OUTBOX_WARNING_PERCENT) {
        return step;
    }
    let meaning = "the outbox is full or nearly full; a message that does not fit is refused";
    let largest = report
        .destinations
        .iter()
        .max_by_key(|backlog| backlog.bytes);
    let to = format!(
        "--to {}",
        facts.argument(largest.map_or("PEER", |backlog| &backlog.to))
    );
    step.but(
        Severity::Warning,
        meaning,
        to_do("delivery/outbox_full", &facts.overlane).map(|next| next.replace("--to PEER", &to)),
    )
}

/// One step for each reason why messages wait.
fn problems(destinations: &[BacklogReport], facts: &Facts) -> Vec<Step> {
    let overlane = &facts.overlane;
    let mut by_code = BTreeMap::<_, Vec<_>>::new();
    for destination in destinations {
        let silence = destination.is_stalled().then_some("delivery/no_answer");
        if let Some(code) = destination.problem.as_deref().or(silence) {
            by_code.entry(code).or_default().push(destination);
        }
    }
    let step = |(code, waiting): (&str, Vec<&BacklogReport>)| {
        // The remedy of a transport error may say to send again, which would queue a duplicate.
        let next = match code {
            REMOVED => waiting
                .first()
                .map(|longest| move_or_cancel(&longest.to, &facts.contacts, overlane)),
            _ if code.starts_with("delivery/") => to_do(code, overlane),
            _ => Some("do not resend; the outbox retries until the cause is fixed".to_owned()),
        };
        // The remedy names the destination that has waited longest.
        let peer = format!("doctor peer {}", waiting.first().map_or("DID", |it| &it.to));
        let next = next.map(|it| it.replace("doctor peer DID", &peer));
        let stall = stall_warning(&waiting);
        // Messages to an offline destination only wait, and an old backlog has an alert of its own.
        let is_fault = stall.is_some() || matches!(code, REMOVED | "delivery/refused");
        let severity = if is_fault {
            Severity::Warning
        } else {
            Severity::Routine
        };
        let backlogs = waiting.into_iter().map(backlog);
        let found = format!("{} ({code})", list(backlogs, "; "));
        Step::good("delivery", "check pending messages", found)
            .but(severity, meaning(code).unwrap_or(code), next)
            .in_brief(stall)
    };
    by_code.into_iter().map(step).collect()
}

/// Warns of linked destinations that take nothing. The node stays healthy, because the cause may be theirs.
fn stall_warning(backlogs: &[&BacklogReport]) -> Option<String> {
    let mut warnings = backlogs
        .iter()
        .filter_map(|backlog| backlog.stall_warning());
    let first = warnings.next()?;
    Some(match warnings.count() {
        0 => format!("warning: {first}: run `{{overlane}} doctor`"),
        more => format!("warning: {first}, like {more} more: run `{{overlane}} doctor`"),
    })
}

fn expired(report: &DeliveryReport, facts: &Facts) -> Option<Step> {
    let mut found = Vec::new();
    let mut next = Vec::new();
    if report.expired_bytes > 0 {
        // The bytes include overhead, which would mislead. The number is unknown for a stopped node.
        let kept = facts
            .failed_sends
            .iter()
            .filter(|message| message.excerpt.is_some())
            .count();
        let messages = match kept {
            0 => "sent messages".to_owned(),
            _ if facts.failed_sends.len() > EXCERPTS_MAX => {
                format!("at least {}", counted(kept, "sent message"))
            }
            _ => counted(kept, "sent message"),
        };
        found.push(format!("{messages} expired or stayed unconfirmed"));
        next.push(retry_commands(facts));
    }
    for (to, messages) in &report.evicted {
        let messages = counted(messages, "expired message");
        found.push(format!("a lack of room has evicted {messages} to {to}"));
    }
    if found.is_empty() {
        return None;
    }
    let kept = maybe_kept(facts).filter(|it| {
        it.retried_as.is_none() && (it.state.starts_with("expired") || it.state == "unconfirmed")
    });
    let destinations = report.evicted.keys().chain(kept.map(|it| &it.to));
    let mut names = BTreeSet::from_iter(destinations.map(|to| facts.argument(to)));
    if names.is_empty() {
        names.insert("PEER".to_owned());
    }
    let discard = |to| format!("`{} outbox discard --to {to}`", facts.overlane);
    next.push(format!(
        "to give up on them and end this warning, run {}",
        list(names.iter().map(discard), ", ")
    ));
    let meaning = "they may not have arrived; unless they had a lifetime of their own, their bodies stay until \
                   you retry or discard them, or pending messages or the disk need the room";
    let step = Step::good("expired", "look for expired messages", list(found, "; "));
    Some(step.but(Severity::Past, meaning, next.join("; ")))
}

fn lost(report: &DeliveryReport, overlane: &str) -> Option<Step> {
    let losses = report.lost.iter().map(|loss| {
        let messages = counted(loss.messages, "delivered message");
        format!(
            "{} has lost {messages}, in a loss that began at {}",
            loss.to, loss.first
        )
    });
    let step = Step::good("lost", "look for lost deliveries", list(losses, "; "));
    let meaning = "its home was restored or reverted, so they are now unconfirmed; it may have processed them before";
    let next = format!(
        "`{overlane} outbox list --failed`, then send them again with the same --id; they arrive under their \
         first ids, so a consumer can skip those that it has processed"
    );
    let messages = report.lost.iter().map(|loss| loss.messages).sum();
    (!report.lost.is_empty()).then(|| step.but(Severity::Past, meaning, next).counting(messages))
}

/// The failed sends that may still have a body. Only the first ones have been looked up.
fn maybe_kept(facts: &Facts) -> impl Iterator<Item = &MessageStatus> {
    let sends = facts.failed_sends.iter().enumerate();
    sends.filter_map(|(at, it)| (it.excerpt.is_some() || at >= EXCERPTS_MAX).then_some(it))
}

/// The command for each destination with messages that can be retried.
fn retry_commands(facts: &Facts) -> String {
    let mut flags = BTreeMap::new();
    for message in maybe_kept(facts) {
        let to = message.to.as_str();
        match message.state.as_str() {
            // A lost message has no body here.
            _ if message.retried_as.is_some() || message.problem.is_some() => {}
            "expired" => _ = flags.entry(to).or_insert(""),
            "expired_unconfirmed" | "unconfirmed" => _ = flags.insert(to, " --unconfirmed"),
            _ => {}
        }
    }
    if flags.is_empty() {
        flags.insert("PEER", " --unconfirmed");
    }
    let commands = flags.iter().map(|(to, flag)| {
        format!(
            "`{} outbox retry --to {}{flag}`",
            facts.overlane,
            facts.argument(to)
        )
    });
    let commands = list(commands, ", ");
    let caution = if commands.contains("--unconfirmed") {
        MAY_REPEAT
    } else {
        ""
    };
    format!(
        "`{} outbox list --failed`, then {commands}{caution}",
        facts.overlane
    )
}

fn disk_full(report: &DeliveryReport, overlane: &str) -> Option<Step> {
    report.disk_full.then(|| {
        let found = "the disk is full or nearly full";
        let meaning =
            "senders wait and sends are refused; queued messages can be read and cancelled";
        let step = Step::good("room", "measure the queues' room on the disk", found);
        let why = "the disk is full or nearly full, so new messages wait: free some space, or \
                   consume or cancel messages";
        step.but(Severity::Unhealthy, meaning, make_room(report, overlane))
            .in_brief(why.to_owned())
    })
}

fn make_room(report: &DeliveryReport, overlane: &str) -> String {
    if report.disk_full {
        return format!(
            "free some space, move received messages to another disk with `{overlane} recv --timeout 5s --save DIR`, or \
             drop sent ones with `{overlane} outbox cancel --to PEER`; delivery resumes by itself"
        );
    }
    format!(
        "{}, or raise `queue.max_bytes` and restart the node",
        drain(report, None, overlane)
    )
}

/// The commands that empty the receive queue, or an application's part of it, in the order in which to run them.
pub(super) fn drain(report: &DeliveryReport, app: Option<&str>, overlane: &str) -> String {
    let mut steps = Vec::new();
    // No consumer gets a message that is leased, parked or waiting for a retry, but it takes room.
    if report.leased > 0 {
        steps.push(format!(
            "restart any consumer that hangs in `{overlane} queue list`"
        ));
    }
    if report.parked > 0 {
        steps.push(format!(
            "return the parked messages with `{overlane} queue retry --all`"
        ));
    }
    if report.retrying > 0 {
        let ids = Vec::from_iter(report.failing.iter().map(|message| message.id.as_str()));
        let ids = if ids.is_empty() {
            "ID".to_owned()
        } else {
            ids.join(" ")
        };
        steps.push(format!(
            "end the wait of failed messages with `{overlane} queue retry {ids}`"
        ));
    }
    // Without `--save`, a terminal leaves files in the queue.
    let mut consume = format!("{overlane} recv --timeout 5s --save downloads");
    consume.extend(app.map(|name| format!(" --namespace '{name}.*'")));
    steps.push(format!("consume messages with `{consume}`"));
    steps.join(", then ")
}

fn queue(report: &DeliveryReport, overlane: &str) -> Step {
    let queue = &report.queue;
    let step = Step::good("queue", "measure the receive queue", depth(queue));
    if reaches(queue, QUEUE_WARNING_PERCENT) {
        let meaning = "the receive queue is filling up; one sender may use at most half of it";
        step.but(Severity::Warning, meaning, make_room(report, overlane))
    } else if report.retrying > 0 && report.failing.is_empty() {
        let meaning = format!(
            "{} will be retried after a delay; later ones of the same sender and namespace wait too",
            counted(report.retrying, "message")
        );
        let next = format!(
            "`{overlane} queue list` shows why; `{overlane} queue retry ID` retries at once"
        );
        step.but(Severity::Routine, meaning, next)
    } else if queue.oldest_age_ms >= UNREAD_WARNING_MS && queue.messages > report.parked {
        let meaning = "a message has waited for over an hour; check that a consumer runs";
        // People read their messages late. The queue's age has an alert of its own, for nodes that serve programs.
        step.but(Severity::Routine, meaning, format!("{overlane} queue list"))
    } else {
        step
    }
}

fn blocked(report: &DeliveryReport, overlane: &str) -> Option<Step> {
    let senders = &report.blocked_undeclared;
    (!senders.is_empty()).then(|| {
        let senders = list(senders.iter().cloned(), ", ");
        let found = format!("the receive queue is full for {senders}");
        let meaning = "their messages wait in their outboxes; single transactions may be refused";
        Step::good("senders", "look for blocked senders", found).but(
            Severity::Bad,
            meaning,
            make_room(report, overlane),
        )
    })
}

fn app(app: &AppReport, report: &DeliveryReport, overlane: &str) -> Step {
    let (name, (outbox, queue)) = (&app.name, of_app(app));
    let found = format!("application {name}: outbox {outbox}; receive queue {queue}");
    let step = Step::good("app", "measure an application's queues", found);
    if !app.blocked_senders.is_empty() {
        let meaning =
            "its senders wait, and so do the other messages of a sender that has not declared it";
        let next = format!(
            "{}, or double its budget with `{overlane} app add {name} --queue-max-bytes {}`",
            drain(report, Some(name), overlane),
            app.queue.max_bytes.saturating_mul(2)
        );
        let brief = format!("the receive queue of the application {name} is full");
        step.but(Severity::Bad, meaning, next).in_brief(brief)
    } else if app.outbox_is_nearly_full() {
        let meaning = "its outbox is full or nearly full; a message that does not fit is refused";
        let next = format!(
            "wait for deliveries, or double its budget with `{overlane} app add {name} --outbox-max-bytes {}`",
            app.outbox.max_bytes.saturating_mul(2)
        );
        let brief = format!("the outbox of the application {name} is full or nearly full");
        step.but(Severity::Warning, meaning, next).in_brief(brief)
    } else {
        step
    }
}

/// Names the messages that hold their senders' later ones. The node stays healthy, because a restart would not help.
fn failing(report: &DeliveryReport, overlane: &str) -> Option<Step> {
    let describe = |message: &FailingReport| {
        let FailingReport {
            id,
            from,
            namespace,
            ..
        } = message;
        let state = if message.parked {
            "keeps crashing its worker".to_owned()
        } else {
            format!("has failed {}", counted(message.failures, "time"))
        };
        format!("message {id} from {from} in {namespace:?} {state}")
    };
    let worst = report.failing.first()?;
    let found = list(report.failing.iter().map(describe), "; ");
    let meaning =
        "later messages of the same sender and namespace wait until it succeeds or you park it";
    let next = format!(
        "`{overlane} queue show {id}` says why; `{overlane} queue retry {id}` retries at once, and `{overlane} queue park {id}` lets the others pass",
        id = worst.id
    );
    let severity = if worst.stuck {
        Severity::Warning
    } else {
        Severity::Routine
    };
    let step = Step::good("failing", "look for failing messages", found);
    Some(step.but(severity, meaning, next).in_brief(describe(worst)))
}

fn parked(report: &DeliveryReport, overlane: &str) -> Option<Step> {
    (report.parked > 0).then(|| {
        let step = Step::good(
            "parked",
            "count parked messages",
            counted(report.parked, "parked message"),
        );
        let meaning = "a consumer, an operator or a limit of failures gave up on them, so they are not redelivered \
                       (a repair also parks those that may have been consumed)";
        let next = format!(
            "`{overlane} queue list --parked`, then `{overlane} queue retry ID`, or `{overlane} ack ID` to delete one"
        );
        step.but(Severity::Warning, meaning, next)
    })
}

fn rollbacks(report: &DeliveryReport, overlane: &str) -> impl Iterator<Item = Step> {
    let warning = |nodes: &[String], found: &str, meaning: &str, next: String| {
        let found = format!("{found} {}", list(nodes.to_vec(), ", "));
        let step = Step::good("rollback", "look for reverted or copied homes", found);
        (!nodes.is_empty()).then(|| {
            step.but(Severity::Past, meaning, next)
                .counting(nodes.len() as u64)
        })
    };
    let own = warning(
        &report.rollback_witnesses,
        "this home has forgotten messages that it sent to",
        "it was reverted or copied; its new messages are delivered all the same",
        format!("see `{overlane} outbox list --failed`, and give each device a home of its own"),
    );
    // The warning about lost messages names the others.
    let mut peers = report.rolled_back_peers.clone();
    peers.retain(|peer| report.lost.iter().all(|loss| loss.to != *peer));
    let others = warning(
        &peers,
        "messages were forgotten by",
        "their home was restored, reverted or copied; new messages are delivered all the same",
        "check that no two devices share that home, and what it had not yet sent or processed"
            .to_owned(),
    );
    own.into_iter().chain(others)
}

fn unplaced_mail(report: &DeliveryReport) -> Option<Step> {
    let senders = &report.unplaced_mail_senders;
    let found = format!(
        "mail from {} could not be queued",
        list(senders.clone(), ", ")
    );
    let step = Step::good("unplaced", "look for mail that could not be queued", found);
    let meaning = "an earlier mail is missing or has no room, a home was reverted or restored, or a clock was wrong";
    let next = "mail at a server follows by itself once the earlier mail is queued or has expired; otherwise \
                bring the sender online before it is reverted or the messages expire; it then sends them again"
        .to_owned();
    let brief = format!(
        "warning: mail from {} could not be queued: run `{{overlane}} doctor`",
        counted(senders.len(), "sender")
    );
    (!senders.is_empty()).then(|| step.but(Severity::Warning, meaning, next).in_brief(brief))
}

fn restore_gaps(report: &DeliveryReport) -> Option<Step> {
    let gaps = report.counters.get("restore_gaps").filter(|it| **it > 0)?;
    let senders = list(report.restore_gap_senders.clone(), ", ");
    let found = format!(
        "{} in received messages from {senders}",
        counted(gaps, "gap")
    );
    let step = Step::good("restore", "look for gaps left by a restore", found);
    let meaning = "messages delivered after the backup are missing, and senders have deleted them \
                   (a rollback or a repair has the same effect)";
    let next =
        "their senders list the recent ones with `overlane outbox list --failed` on their machines; ask for any that were not processed"
            .to_owned();
    Some(step.but(Severity::Past, meaning, next).counting(*gaps))
}

fn skipped(report: &DeliveryReport) -> Option<Step> {
    let senders = report.skipped.iter().map(|skip| {
        format!(
            "up to {} from {}, noticed {} ago",
            counted(skip.messages, "message"),
            skip.from,
            span(skip.age_ms)
        )
    });
    let step = Step::good(
        "skipped",
        "look for messages that senders gave up",
        list(senders, "; "),
    );
    let meaning = "they expired, or were cancelled or rejected; they are missing unless their sender has retried them";
    // Only the sender can tell an expired message from a cancelled one, which leaves nothing to retry.
    let next = "`overlane outbox list --failed` on the sender says what became of each; if any can be sent again, \
                `overlane doctor` there suggests the command"
        .to_owned();
    let latest_ms = report.skipped.iter().map(|skip| skip.age_ms).min()?;
    // Only the sender learns that they were retried or are no longer wanted, and its own warning lasts until then.
    Some(if latest_ms < SKIP_WARNING_MS {
        step.but(Severity::Past, meaning, next)
    } else {
        step.but(Severity::Routine, format!("{meaning}; {next}"), None)
    })
}

fn undated_expiries(report: &DeliveryReport, overlane: &str) -> Option<Step> {
    let messages = report
        .counters
        .get("expired_undated")
        .filter(|count| **count > 0)?;
    let found = format!(
        "{} from a start without a link expired",
        counted(messages, "message")
    );
    let step = Step::good(
        "expiry",
        "look for messages that may have expired early",
        found,
    );
    let meaning = "if the clock was behind then, its correction has counted as downtime";
    let next = format!(
        "`{overlane} outbox list --failed`, then `{overlane} outbox retry ID` for those still wanted"
    );
    Some(step.but(Severity::Past, meaning, next).counting(*messages))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_destinations_trouble_is_at_most_a_warning() {
        let codes = super::super::words::catalogue().map(|entry| Some(entry.code.to_owned()));
        for problem in codes.chain([None]) {
            let backlog = BacklogReport {
                to: "09".repeat(20),
                messages: 1,
                bytes: 1,
                oldest_age_ms: 86_400_000,
                stalled_ms: 86_400_000,
                problem,
            };
            let facts = Facts::new(&crate::home::Home::at("unused"), "overlane");
            let steps = problems(&[backlog], &facts);
            let severities = Vec::from_iter(steps.iter().map(|step| step.severity));
            assert_eq!(severities, [Severity::Warning], "{steps:?}");
        }
    }

    #[test]
    fn skipped_messages_become_a_note() {
        let step = |age_ms| {
            let skip = crate::api::queue_status::SkipReport {
                from: "09".repeat(20),
                messages: 2,
                age_ms,
            };
            let report = DeliveryReport {
                skipped: vec![skip],
                ..DeliveryReport::default()
            };
            let step = skipped(&report).unwrap();
            (step.severity, step.next.is_some())
        };
        assert_eq!(step(SKIP_WARNING_MS - 1), (Severity::Past, true));
        assert_eq!(step(SKIP_WARNING_MS), (Severity::Routine, false));
    }

    #[test]
    fn nearly_full_or_unread_queues_get_a_warning() {
        let warnings = |outbox_bytes, queue_bytes, age_ms| -> Vec<_> {
            let mut report = DeliveryReport::default();
            (report.outbox.bytes, report.outbox.max_bytes) = (outbox_bytes, 1_000);
            (report.queue.bytes, report.queue.max_bytes) = (queue_bytes, 1_000);
            (report.queue.messages, report.queue.oldest_age_ms) = (1, age_ms);
            let mut facts = Facts::new(&crate::home::Home::at("unused"), "overlane");
            facts.stopped_queues = Some(report);
            let steps = steps(&facts).into_iter();
            steps.filter(Step::is_problem).map(|it| it.step).collect()
        };
        assert!(warnings(799, 399, 3_599_999).is_empty());
        assert_eq!(warnings(800, 0, 0), ["outbox"]);
        assert_eq!(warnings(0, 400, 0), ["queue"]);
        assert_eq!(warnings(0, 1, 3_600_000), ["queue"]);
    }
}
