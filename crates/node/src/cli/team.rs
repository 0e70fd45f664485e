//! Tells a member of a team which name it has, and who its colleagues are.

use std::thread::sleep;
use std::time::{Duration, Instant};

use overlane_node::home::{Home, Sources};
use overlane_node::membership::Membership;
use overlane_peer::membership::{folded_name, is_publishable};

use super::output::{Output, Text, names, notice};

/// How long the node has to save a name.
const SAVED_WITHIN: Duration = Duration::from_millis(500);

/// How long the owner has to publish a newcomer's name.
const NAMED_WITHIN: Duration = Duration::from_secs(5);

const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// What `start`, `run` and `status` say about an open node.
pub(super) const OPEN_ACCESS: &str = "open: anyone can join this node and send to it";

pub(super) const CLOSED_ACCESS: &str =
    "closed: it is in no overlay, and links to nobody; `doctor` says how to change that";

const COLLEAGUES_SHOWN: usize = 12;

/// The saved membership, if its overlay has published names.
pub(super) fn saved(home: &Home) -> Option<Membership> {
    let membership = home.read_membership().ok().flatten();
    membership.filter(|membership| !membership.names().is_empty())
}

/// The name under which the other members know this node.
pub(super) fn own_name(team: &Membership) -> Option<&str> {
    Some(&team.names().held_by(team.account())?.name)
}

fn configured_name(home: &Home) -> Option<String> {
    home.settings(&Sources::of_process()).ok()?.config.name
}

/// The published name as a field, for a terminal.
pub(super) fn name_field(home: &Home, output: &Output) -> Text {
    let mut text = Text::default();
    if output.is_terminal()
        && let Some(team) = saved(home)
    {
        text.field("name", own_name(&team).unwrap_or("(none is published)"));
    }
    text
}

/// Waits briefly until the owner has published this node's name, or an entry without one.
pub(super) fn await_own_name(home: &Home) {
    wait_until(home, NAMED_WITHIN, |team| {
        team.names().entry(team.account()).is_some()
    });
    // The owner may publish the entry just before it saves the name.
    wait_until(home, 2 * SAVED_WITHIN, |team| own_name(team).is_some());
}

fn wait_until(home: &Home, limit: Duration, holds: fn(&Membership) -> bool) {
    let began = Instant::now();
    while !saved(home).is_some_and(|team| holds(&team)) {
        if began.elapsed() >= limit {
            return;
        }
        sleep(POLL_INTERVAL);
    }
}

/// Says so if this node has no published name, or another than the configured one.
pub(super) fn check_name(home: &Home, output: &Output) {
    let Some(team) = saved(home) else {
        return;
    };
    let wanted = configured_name(home).as_deref().map(folded_name);
    match (own_name(&team), wanted) {
        (Some(name), Some(wanted)) if name != wanted => notice(format_args!(
            "note: the other members know this node as {name}, its name in the directory"
        )),
        (Some(_), _) => {}
        // A program that has asked for no name does not miss one.
        (None, None) if output.json => {}
        // Nobody else would use it yet.
        (None, None) if team.is_alone() => {}
        // A confined device has no colleagues that would use it.
        (None, _) if team.is_confined() => {}
        (None, wanted) => explain_missing_name(&team, wanted.as_deref(), output),
    }
}

fn explain_missing_name(team: &Membership, wanted: Option<&str>, output: &Output) {
    let is_taken = |name: &&str| {
        team.names()
            .find(name)
            .is_some_and(|held| team.check(held.account).is_ok())
    };
    let cause = match wanted {
        Some(name) if is_taken(&name) => format!("another member is called {name}"),
        Some(name) if !is_publishable(name) => {
            format!("{name} reads as `self` or as the start of a DID")
        }
        _ if team.names().entry(team.account()).is_none() => {
            "the directory has no entry for this node yet".to_owned()
        }
        Some(name) => format!("{name} is reserved or looks like a present or former name"),
        None => "neither the ticket nor --name gave a free one".to_owned(),
    };
    let program = if team.is_owner() {
        output.overlane.as_str()
    } else {
        "overlane"
    };
    let rename = format!("  {program} member rename {}", team.account());
    notice("warning: you have no name in this team, so colleagues must use your DID");
    notice(format_args!("Cause: {cause}."));
    notice("To get a name, have this run on the owner's or an administrator's node:");
    notice(format_args!("{rename} NAME"));
    let is_owners = |name: &&str| team.names().name(team.owner()) == Some(name);
    if let Some(name) = wanted.filter(|name| is_taken(name) && !is_owners(name)) {
        notice(format_args!("Or, if this machine replaces that {name}:"));
        notice(format_args!("  {program} member remove {name}"));
        notice(format_args!("{rename} {name}"));
    }
}

/// Ends a join with this node's name, its colleagues and the groups that wait for it. It writes to standard error,
/// because scripts read the join's result.
pub(super) fn welcome(home: &Home, output: &Output) {
    if output.json {
        return check_name(home, output);
    }
    if let Some(team) = saved(home) {
        notice("");
        if let Some(name) = own_name(&team) {
            notice(format_args!("You are {name}."));
        }
        check_name(home, output);
        list_colleagues(&team, &output.overlane);
    }
    super::groups::list_invitations(home, output);
}

fn list_colleagues(team: &Membership, overlane: &str) {
    let mut others = Vec::from_iter(team.names().iter());
    others.retain(|held| held.account != team.account() && team.check(held.account).is_ok());
    let shown = Vec::from_iter(
        others
            .iter()
            .take(COLLEAGUES_SHOWN)
            .map(|held| held.name.as_str()),
    )
    .join(", ");
    match others.len() {
        0 => {}
        1..=COLLEAGUES_SHOWN => notice(format_args!("Colleagues: {shown}")),
        count => notice(format_args!(
            "Colleagues: {shown}; `{overlane} member list` has all {count}"
        )),
    }
    let contacts = names::current().unwrap_or_default();
    for name in others
        .iter()
        .filter_map(|held| contacts.moved_name(held.account))
    {
        notice(format_args!(
            "warning: the name {name} has moved; to use it: {overlane} member accept {name}"
        ));
    }
}
