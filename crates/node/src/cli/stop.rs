//! `stop`: shuts the running node down and waits until its home is free.

use std::time::Duration;

use overlane_core::Fault;
use overlane_node::api::delivery::OutboxList;
use overlane_node::api::{Call, Client, counted};
use overlane_node::home::{Home, HomeError};
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::output::{Done, Failure, Output, notice};
use super::{ask, on_demand, only_if_running};

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Neither a very large outbox nor a node that hangs delays the stop by more than this.
const COUNT_WAIT: Duration = Duration::from_secs(2);

/// The messages that are read at once.
const PAGE: usize = 1_000;

/// Succeeds if no node runs, so that scripts can call it unconditionally.
pub(super) fn stop(home: &Home, wait: Duration, output: &Output) -> Result<Done, Failure> {
    let mut only_here = 0;
    let mut is_counted = false;
    let was_running = ask(async {
        let Some(pid) = only_if_running(Client::of(home).process_id().await)? else {
            // A node that is still starting holds the lock, but has no socket yet.
            let _lock = home.lock()?;
            keep_down(home);
            return Ok(false);
        };
        is_counted =
            timeout(COUNT_WAIT, count_only_here(home, &mut only_here)).await == Ok(Some(()));
        keep_down(home);
        terminate(pid)?;
        timeout(wait, released(home)).await.map_err(|_| {
            let message = format!("the node is still shutting down after {wait:?}");
            Failure::new("cli/stop_timeout", Fault::Unreachable, message)
        })??;
        Ok(true)
    })?;
    output.answer(&json!({"up": false, "was_running": was_running}), |_| {
        let text = if was_running {
            "stopped"
        } else {
            "not running"
        };
        text.to_owned()
    })?;
    if only_here > 0 {
        let bound = if is_counted { "" } else { "at least " };
        notice(format_args!(
            "note: the outbox has {bound}{} that no other node has confirmed; to deliver, run `{} start`",
            counted(only_here, "message"),
            output.overlane
        ));
    }
    Ok(Done::Yes)
}

/// Counts the pending messages that no other node holds whole. `None` if the node does not list them all.
async fn count_only_here(home: &Home, count: &mut usize) -> Option<()> {
    let mut connection = Client::of(home).connection();
    let mut after = None;
    loop {
        let call = Call::get("/v1/outbox")
            .param("limit", PAGE)
            .optional("after", after);
        let mut page: OutboxList = connection.send(call).await.ok()?;
        let remote = page.messages.iter().filter(|message| !message.local);
        *count += remote
            .filter(|message| message.held_by.iter().all(|hold| hold.here))
            .count();
        if page.messages.len() < PAGE {
            return Some(());
        }
        after = page.messages.pop().map(|last| last.id);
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
    Err(Failure::new("cli/stop_refused", Fault::Usage, message))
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
