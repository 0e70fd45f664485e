//! `stop`: shuts the running node down and waits until its home is free.

use std::time::Duration;

use overlane_daemon::api::{Client, counted};
use overlane_runtime::home::{Home, HomeError, Leftovers};
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::explain::CliCode;
use super::output::{Done, Failure, Output, names, notice};
use super::{ask, on_demand, only_if_running};

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Succeeds if no node runs, so that scripts can call it unconditionally. Fails if the node cannot tell what it has left.
pub(super) fn stop(home: &Home, wait: Duration, output: &Output) -> Result<Done, Failure> {
    let was_running = ask(async {
        let Some(pid) = only_if_running(Client::of(home).process_id().await)? else {
            // A node that is still starting holds the lock, but has no socket yet.
            let _lock = match home.lock() {
                Err(HomeError::RestoreUnfinished { .. }) => return Ok(false),
                locked => locked?,
            };
            keep_down(home);
            return Ok(false);
        };
        keep_down(home);
        terminate(pid)?;
        timeout(wait, released(home)).await.map_err(|_| {
            let message = format!("the node is still shutting down after {wait:?}");
            Failure::of(CliCode::StopTimeout, message)
        })??;
        Ok(true)
    })?;
    let left = if was_running {
        Leftovers::read(home)
    } else {
        Leftovers::default()
    };
    let mut report = json!({"up": false, "was_running": was_running});
    if !left.is_empty()
        && let Some(fields) = report.as_object_mut()
    {
        fields.insert("left".to_owned(), json!(left));
    }
    output.answer(&report, |_| {
        let text = if was_running {
            "stopped"
        } else {
            "not running"
        };
        text.to_owned()
    })?;
    report_leftovers(home, &left, output);
    Ok(if left.is_unknown() {
        Done::No
    } else {
        Done::Yes
    })
}

fn report_leftovers(home: &Home, left: &Leftovers, output: &Output) {
    let overlane = &output.overlane;
    let start = format!("run `{overlane} start`");
    for (count, data) in [
        (left.messages, "messages"),
        (left.posts, "posts or changes of groups"),
    ] {
        if count.is_none() {
            notice(format_args!(
                "warning: it is unknown whether the node has left {data} that no other node has, because a store has failed or \
                 the node did not finish its stop; to deliver them, {start}, and then `{overlane} doctor`"
            ));
        }
    }
    if left.is_removed {
        let some = |count: Option<u64>, noun| {
            count.map_or_else(|| format!("{noun}s"), |count| counted(count, noun))
        };
        return notice(format_args!(
            "note: the overlay has removed this node, so its {} and {} cannot leave unless it is readmitted",
            some(left.messages, "message"),
            some(left.posts, "post")
        ));
    }
    for did in &left.removals {
        let contacts = names::load(home).ok();
        let name = contacts.and_then(|contacts| contacts.list().display_name(did.parse().ok()?));
        notice(format_args!(
            "warning: no other node has confirmed the removal of {}, so the members may still accept it; to spread it, {start}",
            name.as_ref().unwrap_or(did)
        ));
    }
    for group in &left.groups {
        super::groups::hosts::report_leftovers(home, group, &start);
    }
    if left.membership && left.removals.is_empty() {
        notice(format_args!(
            "note: no other node has confirmed the latest change of membership; to spread it, {start}"
        ));
    }
    for (count, place, noun) in [
        (left.deliverable_messages(), "the outbox has", "message"),
        (left.posts, "the groups have", "post"),
    ] {
        if let Some(count @ 1..) = count {
            notice(format_args!(
                "note: {place} {} that no other node has confirmed; to deliver, {start}",
                counted(count, noun)
            ));
        }
    }
    if left.removed_messages > 0 {
        notice(format_args!(
            "note: the outbox has {} to removed members, which cannot arrive; see `{overlane} outbox cancel` or `{overlane} outbox move`",
            counted(left.removed_messages, "message")
        ));
    }
    if left.dialling {
        let is_for_groups =
            left.messages == Some(0) && (left.posts > Some(0) || !left.groups.is_empty());
        let wait = if is_for_groups {
            "group sync GROUP"
        } else {
            "outbox show ID --wait 1m"
        };
        notice(format_args!(
            "note: the node was still dialling its server; to wait longer, run `{overlane} {wait}` before `stop`"
        ));
    }
}

fn keep_down(home: &Home) {
    if let Err(error) = on_demand::forbid_restarts(home) {
        notice(format_args!(
            "warning: the node's clients may start it again: {error}"
        ));
    }
}

fn terminate(pid: Option<i32>) -> Result<(), Failure> {
    let cause = match pid.map(overlane_os::request_stop) {
        Some(Ok(())) => return Ok(()),
        Some(Err(error)) => error.to_string(),
        None => "it runs in another container or PID namespace".to_owned(),
    };
    let message = format!("cannot signal the node: {cause}");
    Err(Failure::of(CliCode::StopRefused, message))
}

async fn released(home: &Home) -> Result<(), Failure> {
    loop {
        match home.lock() {
            Ok(_) => return Ok(()),
            Err(HomeError::InUse { .. }) => sleep(POLL_INTERVAL).await,
            Err(error) => return Err(error.into()),
        }
    }
}
