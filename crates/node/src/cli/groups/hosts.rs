//! Advice about a group's hosts: all were removed, the only one is no server, or none has taken a post or a change.

use std::thread::sleep;
use std::time::{Duration, Instant};

use overlane_daemon::api::checks::words::HOSTS_REMOVED;
pub(in crate::cli) use overlane_daemon::api::checks::words::how_to_leave;
use overlane_daemon::api::{GroupReport, counted, operations as op};
use overlane_runtime::home::{GroupLeftovers, Home};

use crate::cli::depths::list;
use crate::cli::output::{Failure, Output, names, notice};
use crate::cli::{request, shell_word};

/// How long a person at a terminal waits to learn that a host has a post.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(3);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Puts the group's name into that remedy. The node's message quotes it, unless the node has not joined the group.
pub(super) fn explain_removal(failure: Failure, output: &Output) -> Failure {
    if failure.code() != HOSTS_REMOVED {
        return failure;
    }
    let quoted = failure
        .message()
        .split_once('"')
        .and_then(|(_, rest)| rest.rsplit_once('"'));
    let remedy = match quoted {
        Some((name, _)) => how_to_leave(name, &output.overlane),
        None => "ask a member of the group for a newer ticket, or create a new group".to_owned(),
    };
    failure.with_remedy(remedy)
}

/// Suggests this node's server as a second host of a group that this node owns.
pub(super) fn advise_second_host(home: &Home, group: &GroupReport, output: &Output) {
    if output.json || group.hosts.len() > 1 {
        return;
    }
    let Some(server) = server_of(home) else {
        return;
    };
    // Following the advice must not let the server read a group that it is no member of.
    let flag = if group.members.contains(&server) {
        "--host"
    } else {
        "--host-only"
    };
    let name = shell_word(&group.name);
    let server = names::argument(&server);
    notice(format_args!(
        "note: this node is the only host of {name}, so all posts wait while it is off; to add a host that stays on, \
         run `{} group invite {name} {server} {flag}`, and let {server} join the group",
        output.overlane
    ));
}

/// The DID of the server that this node dials, or a placeholder for it. `None` if this node is a server itself.
fn server_of(home: &Home) -> Option<String> {
    let status = request::send(home, op::STATUS).ok()?;
    let servers = request::send(home, op::SERVERS).ok()?;
    // A test by a peer on the same LAN or machine also passes for a laptop.
    let is_spare = servers.reachability == "reachable" && !servers.stated_urls.is_empty();
    if status.peers.is_empty() || is_spare {
        return None;
    }
    let server = status.peers.into_iter().find_map(|peer| peer.did);
    Some(server.unwrap_or_else(|| "SERVER".to_owned()))
}

/// Waits briefly until a host has all of this node's posts. Otherwise it returns the hosts' names.
pub(super) fn awaited(home: &Home, group: &str) -> Option<String> {
    let began = Instant::now();
    loop {
        let Some(group) = super::look_up(home, group) else {
            return Some("a host".to_owned());
        };
        if group.waiting == 0 {
            return None;
        }
        if began.elapsed() >= CONFIRMED_WITHIN {
            return Some(list(
                group.hosts.iter().map(|host| names::label(host)),
                " or ",
            ));
        }
        sleep(POLL_INTERVAL);
    }
}

/// Waits briefly until another host has this node's roster, and returns whether one has.
pub(super) fn await_roster(home: &Home, group: &str) -> bool {
    let began = Instant::now();
    while began.elapsed() < CONFIRMED_WITHIN {
        let Ok(report) = request::send(home, op::LIST_GROUPS) else {
            break;
        };
        let known = report.groups.iter().find(|full| full.group.group == group);
        if known.is_some_and(|full| full.unshared.as_ref().is_none_or(|left| !left.roster)) {
            return true;
        }
        sleep(POLL_INTERVAL);
    }
    false
}

/// Names what a stop has not handed over in one group, except for the node's own posts. `start` is the remedy.
pub(in crate::cli) fn report_leftovers(home: &Home, left: &GroupLeftovers, start: &str) {
    let group = &left.name;
    let contacts = names::load(home).ok().map(|contacts| contacts.list());
    for did in &left.removals {
        let known = contacts.as_ref().zip(did.parse().ok());
        let name = known.and_then(|(contacts, did)| contacts.display_name(did));
        notice(format_args!(
            "warning: no other host has confirmed the removal of {} from {group}, so it may still read new posts; to spread it, {start}",
            name.as_ref().unwrap_or(did)
        ));
    }
    if left.roster && left.removals.is_empty() {
        notice(format_args!(
            "note: no other host has confirmed the latest change of the roster of {group}; to spread it, {start}"
        ));
    }
    if left.member_posts > 0 {
        notice(format_args!(
            "note: {group} has {} from its members that no other host has confirmed; to deliver, {start}",
            counted(left.member_posts, "post")
        ));
    }
}
