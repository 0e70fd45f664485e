//! Checks of mail: its holders, custody, and what was lost or declined.

use super::delivery::drain;
use super::words::{is_full, list, mailbox_full, to_do};
use super::{Facts, Running, Severity, Step};
use crate::api::{DeliveryReport, InboxReport, StatusReport, counted};

/// A failed mail store has its step among the stores.
pub(super) fn steps(facts: &Facts, running: &Running) -> Vec<Step> {
    let inbox = running.inbox.as_ref();
    let Some(inbox) = inbox.filter(|inbox| inbox.has_store && inbox.failed.is_none()) else {
        return Vec::new();
    };
    let (status, overlane) = (&running.status, &facts.overlane);
    let mut steps = vec![holders(inbox, status), custody(inbox, facts)];
    steps.extend(lost(status, overlane));
    steps.extend(declined(status, overlane));
    steps.extend(set_aside(inbox, facts));
    steps
}

fn holders(report: &InboxReport, status: &StatusReport) -> Step {
    let all = report.holders.len();
    let drained = report.holders.iter().filter(|it| it.drained).count();
    let holders = counted(all, "mail holder");
    // Leaves hold no mail, and need no holder to reach their gateway.
    let is_collector = all == 0 && !status.role.leaves.is_empty() && status.neighbours.is_empty();
    let found = match (all, all.saturating_sub(drained)) {
        (0, _) if is_collector => {
            "none needed: its leaves keep their messages while it is offline".to_owned()
        }
        (0, _) => "no mail holders".to_owned(),
        (_, 0) => format!("{holders}; all mail is collected"),
        (_, left) => format!("{holders}; {left} may still have mail"),
    };
    let step = Step::good(
        "holders",
        "list the nodes that hold mail for this one",
        found,
    );
    if all == 0 && !is_collector {
        let meaning = "no other node stores mail for this one while it is offline";
        return step.but(Severity::Routine, meaning, None);
    }
    if drained < all {
        let meaning =
            "a holder has not answered and may still have mail; the node retries every minute";
        return step.but(Severity::Routine, meaning, None);
    }
    step
}

fn custody(report: &InboxReport, facts: &Facts) -> Step {
    let (held, most) = (report.custody, report.custody_max);
    let found = format!(
        "{held} of {most} mail slots in use, {} unread",
        report.waiting.len()
    );
    let step = Step::good(
        "custody",
        "count collected mail that is still unread",
        found,
    );
    let unknown = DeliveryReport::default();
    let take = drain(facts.queues().unwrap_or(&unknown), None, &facts.overlane);
    match is_full(report) {
        true => {
            let meaning = mailbox_full(report);
            step.but(Severity::Warning, meaning, take)
        }
        false if held > 0 => Step {
            next: Some(take),
            ..step
        },
        false => step,
    }
}

fn lost(status: &StatusReport, overlane: &str) -> Option<Step> {
    let mails = status.mail.get("lost").filter(|mails| **mails > 0)?;
    let found = format!(
        "{} could not be admitted or decrypted",
        counted(*mails, "mail")
    );
    let meaning = "this follows a restore, a crash, a full disk or a wrong clock; outboxes send their \
                   messages again, but a single transaction is lost";
    let next = format!(
        "if the number still grows ten minutes later, stop the node and run `{} replay floor`",
        overlane
    );
    Some(
        Step::good("lost", "count unusable mail", found)
            .but(Severity::Past, meaning, next)
            .counting(*mails),
    )
}

/// Warns on a server that has run out of room for copies, until its mail is collected.
fn declined(status: &StatusReport, overlane: &str) -> Option<Step> {
    let positive = |name: &str| status.mail.get(name).copied().filter(|number| *number > 0);
    let mails = positive("mails_here").and(positive("copies_declined"))?;
    let found = format!("had no room for {} since the start", counted(mails, "mail"));
    let meaning = "such mail arrives only while its sender or another holder is online";
    let next = to_do("inbox/copies_full", overlane);
    Some(
        Step::good("copies", "check the room for members' mail", found).but(
            Severity::Past,
            meaning,
            next,
        ),
    )
}

/// Names the removed members whose mail this server keeps from its recipients.
fn set_aside(report: &InboxReport, facts: &Facts) -> Option<Step> {
    let first = facts.argument(report.set_aside.keys().next()?);
    let senders = report.set_aside.iter();
    let senders =
        senders.map(|(sender, mails)| format!("{} from {sender}", counted(mails, "mail")));
    let found = format!("set aside: {}", list(senders, ", "));
    let meaning = "the sender is removed, so this mail expires unless it is readmitted";
    let is_governor = facts
        .membership
        .as_ref()
        .is_some_and(|membership| membership.is_owner() || membership.is_admin());
    let next = if is_governor {
        format!(
            "if its key is safe, `{} member readmit {first}` releases the mail",
            facts.overlane
        )
    } else {
        format!(
            "if its key is safe, `overlane member readmit {first}` on the owner's node releases the mail"
        )
    };
    let step = Step::good("set_aside", "look for the mail of removed members", found);
    Some(step.but(Severity::Routine, meaning, next))
}
