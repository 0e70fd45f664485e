//! Access that a restore may have brought back or that a subscription keeps, and groups whose rosters are stuck.

use super::words::{list, to_do};
use super::{DAY_MS, Facts, Severity, Step};
use crate::api::{AppReport, GroupReport, counted, instant};
use crate::home::RestoreReview;

/// An owner renews a roster half a year before its end, so one this close is overdue.
const ROSTER_OVERDUE_MS: u64 = 30 * DAY_MS;

pub(super) fn suspension(facts: &Facts) -> Option<Step> {
    facts.is_suspended.then(|| {
        let confirm = format!("`{} restore --confirm`", facts.overlane);
        let found = "access is suspended after a restore (policy/suspended)";
        Step::good("suspension", "check that the node serves others", found)
            .but(
                Severity::Unhealthy,
                "messages, mail and posts wait, and shares, objects and applications' tokens do not work",
                format!("revoke any access that has come back, then run {confirm}"),
            )
            .in_brief(format!(
                "access is suspended after a restore, until {confirm}"
            ))
    })
}

pub(super) fn steps(facts: &Facts) -> Vec<Step> {
    let groups = facts.groups.iter().flatten();
    let mut steps = Vec::from_iter(groups.filter_map(|group| roster(group, facts)));
    let apps = facts.apps().iter();
    steps.extend(apps.filter_map(|app| outside_subscriptions(app, &facts.overlane)));
    // An imported key alone brings back nothing to review.
    if let Some(review) = facts.home.restore_review()
        && (facts.is_suspended || !review.is_import())
    {
        steps.extend(restored(facts, &review));
    }
    steps
}

/// An application without any group may have been given its subscriptions on purpose, so those are only named.
fn outside_subscriptions(app: &AppReport, overlane: &str) -> Option<Step> {
    let first = app.outside_subscriptions.first()?;
    let names = app.outside_subscriptions.join(", ");
    let found = format!(
        "subscriptions feed the application {} from outside its groups: {names}",
        app.name
    );
    let step = Step::good(
        "access",
        "look for subscriptions that outlive a withdrawn group",
        found,
    );
    if app.groups.is_empty() {
        return Some(step);
    }
    // `--group` replaces the list, so the command repeats the groups that the application has.
    let groups = app.groups.join(" --group ");
    let next = format!(
        "`{overlane} group unsubscribe {first}`, or give it the group with `{overlane} app add {} --group {groups} --group GROUP`",
        app.name
    );
    Some(step.but(
        Severity::Warning,
        "its token still reads new posts of those groups",
        next,
    ))
}

fn roster(group: &GroupReport, facts: &Facts) -> Option<Step> {
    let step = |found: String| Step::good("groups", "check each group's roster", found);
    let mut errors = group.courses.iter().filter_map(|it| it.error.as_deref());
    let stuck = errors.find_map(|code| match code {
        "group/diverged" => Some((code, "its rosters have diverged")),
        "group/member_key_unknown" => Some((code, "this node has no current key")),
        _ => None,
    });
    if let Some((code, cause)) = stuck {
        let step = step(format!("group {}: {cause} ({code})", group.name));
        let meaning = "members may be unable to post, or to read each other's new posts";
        return Some(step.but(Severity::Warning, meaning, to_do(code, &facts.overlane)));
    }
    let ends_ms = group.roster_ends_ms;
    let is_overdue = (1..facts.now_ms.saturating_add(ROSTER_OVERDUE_MS)).contains(&ends_ms);
    is_overdue.then(|| {
        let (name, ends) = (&group.name, instant(ends_ms));
        step(format!(
            "group {name}: the owner has not renewed its roster, which ends {ends}"
        ))
        .but(
            Severity::Warning,
            "the group keeps working, but nobody can join after that",
            "bring the owner's node online".to_owned(),
        )
    })
}

/// One warning for each kind of access that the home grants.
fn restored(facts: &Facts, review: &RestoreReview) -> Vec<Step> {
    let overlane = &facts.overlane;
    let has_groups = match &facts.groups {
        Some(groups) => !groups.is_empty(),
        None => facts.home.groups_bytes() > 0,
    };
    let shares = match shares(facts, review) {
        Some(numbers) if numbers.is_empty() => None,
        Some(numbers) => Some(format!(
            "{} may have been revoked since the backup: {}",
            counted(numbers.len(), "share"),
            list(numbers.iter().map(u64::to_string), ", ")
        )),
        None => Some("shares may have been revoked since the backup".to_owned()),
    };
    let apps = Some(facts.apps())
        .filter(|apps| !apps.is_empty())
        .map(|apps| list(apps.iter().map(|app| app.name.clone()), ", "))
        .map(|names| format!("applications have the backup's tokens and senders: {names}"));
    let is_private = facts.overlay.as_ref().is_some_and(|it| it.owner.is_some());
    let removals =
        |of: &str| format!("{of} removed since the backup are back until a peer reports it");
    let kinds = [
        (
            shares,
            format!("`{overlane} ref list`, `{overlane} ref revoke NUMBER --reason TEXT`"),
        ),
        (
            Some("blocks and configuration changes since the backup are lost".to_owned()),
            format!("`{overlane} contact list`, `{overlane} contact block DID`"),
        ),
        (apps, format!("`{overlane} app new-token NAME`")),
        (
            is_private.then(|| removals("overlay members")),
            format!("`{overlane} member list`, `{overlane} member remove DID`"),
        ),
        (
            has_groups.then(|| removals("group members")),
            format!("`{overlane} group list -v`, `{overlane} group remove GROUP DID`"),
        ),
    ];
    let when = review.restored_ms.map(|it| format!(" on {}", instant(it)));
    let meaning = format!(
        "the restore{} may have brought back access",
        when.unwrap_or_default()
    );
    let steps = kinds.into_iter().filter_map(|(found, remedy)| {
        let step = Step::good("access", "look for an unconfirmed restore", found?);
        let next = format!("{remedy}; when all is right, `{overlane} restore --confirm`");
        Some(step.but(Severity::Warning, meaning.as_str(), next))
    });
    steps.collect()
}

/// The references from the backup that the node still serves; `None` if that is unknown.
fn shares(facts: &Facts, review: &RestoreReview) -> Option<Vec<u64>> {
    let running = facts.references.as_ref().map(|references| {
        let all = references.iter();
        let served = all.filter(|it| it.own && matches!(it.state.as_str(), "live" | "unavailable"));
        served.map(|it| it.number).collect::<Vec<_>>()
    });
    let restored = review.references.as_ref();
    // A running node holds the store open.
    let stored = || {
        facts
            .running
            .is_none()
            .then(|| facts.home.served_references())?
    };
    let served = running.or_else(stored);
    let mut served = served.or_else(|| restored.cloned())?;
    served.retain(|number| restored.is_none_or(|it| it.contains(number)));
    Some(served)
}
