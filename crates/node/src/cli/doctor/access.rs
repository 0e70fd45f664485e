//! Access that a restore may have brought back or that a subscription keeps, and groups whose rosters are stuck.

use overlane_node::api::{
    AppReport, AppsReport, Client, GroupReport, GroupsReport, ReferencesReport, counted, instant,
};
use overlane_node::home::{Home, RestoreReview};
use serde::de::DeserializeOwned;

use super::super::apps::declaration;
use super::super::args::DAY_MS;
use super::super::explain::to_do;
use super::super::output::Output;
use super::super::replay::now;
use super::super::{ask, depths, members, only_if_running};
use super::{Finding, Step};

/// An owner renews a roster half a year before its end, so one this close is overdue.
const ROSTER_OVERDUE_MS: u64 = 30 * DAY_MS;

pub(super) fn steps(home: &Home, output: &Output) -> Vec<Step> {
    let groups = get::<GroupsReport>(home, "/v1/groups").map(|it| it.groups);
    let mut steps = Vec::from_iter(groups.iter().flatten().filter_map(|it| roster(it, output)));
    let apps = apps(home).unwrap_or_default().apps;
    steps.extend(
        apps.iter()
            .filter_map(|app| outside_subscriptions(app, output)),
    );
    if let Some(review) = home.restore_review() {
        let has_groups = groups.map_or_else(|| home.groups_bytes() > 0, |it| !it.is_empty());
        steps.extend(restored(home, &review, has_groups, output));
        steps.extend(untagged(home, output));
    }
    steps
}

fn get<T: DeserializeOwned>(home: &Home, path: &str) -> Option<T> {
    let client = Client::of(home);
    let report = ask(async { only_if_running(client.get(path).await) });
    report.ok().flatten()
}

fn apps(home: &Home) -> Option<AppsReport> {
    get(home, "/v1/apps").or_else(|| Some(depths::of_stopped(home).ok()??.apps.into()))
}

/// An application without any group may have been given its subscriptions on purpose, so those are only named.
fn outside_subscriptions(app: &AppReport, output: &Output) -> Option<Step> {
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
    let next = format!(
        "`{} group unsubscribe {first}`, or give it the group with `{} --group GROUP`",
        output.overlane,
        declaration(app, &output.overlane)
    );
    Some(step.but(
        Finding::Warning,
        "its token still reads new posts of those groups",
        next,
    ))
}

fn roster(group: &GroupReport, output: &Output) -> Option<Step> {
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
        return Some(step.but(Finding::Bad, meaning, to_do(code, &output.overlane)));
    }
    let ends_ms = group.roster_ends_ms;
    let is_overdue = (1..now().wall_ms.saturating_add(ROSTER_OVERDUE_MS)).contains(&ends_ms);
    is_overdue.then(|| {
        let (name, ends) = (&group.name, instant(ends_ms));
        step(format!("group {name}: the owner has not renewed its roster, which ends {ends}")).but(
            Finding::Warning,
            "the group keeps working, except on release 0.2.0 and older, but nobody can join after that",
            "bring the owner's node online".to_owned(),
        )
    })
}

/// One warning for each kind of access that the home grants.
fn restored(home: &Home, review: &RestoreReview, has_groups: bool, output: &Output) -> Vec<Step> {
    let overlane = &output.overlane;
    let shares = match shares(home, review) {
        Some(numbers) if numbers.is_empty() => None,
        Some(numbers) => Some(format!(
            "{} may have been revoked since the backup: {}",
            counted(numbers.len(), "share"),
            depths::list(numbers.iter().map(u64::to_string), ", ")
        )),
        None => Some("shares may have been revoked since the backup".to_owned()),
    };
    let apps = apps(home)
        .filter(|it| !it.apps.is_empty())
        .map(|it| depths::list(it.apps.into_iter().map(|it| it.name), ", "))
        .map(|names| format!("applications have the backup's tokens and senders: {names}"));
    let is_private = members::report(home).is_ok_and(|it| it.owner.is_some());
    let removals =
        |of: &str| format!("{of} removed since the backup are back until a peer reports it");
    let kinds = [
        (
            shares,
            format!("`{overlane} ref list`, `ref revoke NUMBER --reason TEXT`"),
        ),
        (
            Some("blocks and configuration changes since the backup are lost".to_owned()),
            format!("`{overlane} contact list`, `contact block DID`"),
        ),
        (apps, format!("`{overlane} app new-token NAME`")),
        (
            is_private.then(|| removals("overlay members")),
            format!("`{overlane} member list`, `member remove DID`"),
        ),
        (
            has_groups.then(|| removals("group members")),
            format!("`{overlane} group list -v`, `group remove GROUP DID`"),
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
        Some(step.but(Finding::Warning, meaning.as_str(), next))
    });
    steps.collect()
}

/// A member that joined after the backup regains its name and tags only if it proves a shared ticket of that backup.
fn untagged(home: &Home, output: &Output) -> Option<Step> {
    let members = members::load(home, true).ok()?.members;
    let uses_tags = members.iter().any(|it| !it.tags.is_empty());
    let unknown = members.into_iter();
    let unknown = unknown.filter(|it| it.state == "member" && it.name.is_none());
    let dids: Vec<_> = unknown.map(|it| it.did).collect();
    (uses_tags && !dids.is_empty()).then(|| {
        let found = format!("members without tags: {}", depths::list(dids, ", "));
        let overlane = &output.overlane;
        Step::good("tags", "look for tags that a restore has lost", found).but(
            Finding::Warning,
            "`send --tag` leaves them out; tags given since the backup are lost",
            format!("`{overlane} contact tag DID TAG`, or `member adopt ID --tag TAG` for all members of a shared ticket; when all is right, `{overlane} restore --confirm`"),
        )
    })
}

/// The references from the backup that the node still serves; `None` if that is unknown.
fn shares(home: &Home, review: &RestoreReview) -> Option<Vec<u64>> {
    let running = get::<ReferencesReport>(home, "/v1/refs").map(|report| {
        let all = report.references.into_iter();
        let served = all.filter(|it| it.own && matches!(it.state.as_str(), "live" | "unavailable"));
        served.map(|it| it.number).collect::<Vec<_>>()
    });
    let restored = review.references.as_ref();
    let served = running.or_else(|| home.served_references());
    let mut served = served.or_else(|| restored.cloned())?;
    served.retain(|number| restored.is_none_or(|it| it.contains(number)));
    Some(served)
}
