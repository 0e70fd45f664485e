//! `send --live` and `recv --live`.

mod recv;
mod send;

use overlane_daemon::api::{Call, Client};
use overlane_node::home::Home;

use super::failed;
use super::import::NODE_AWAY;
use crate::cli::output::Failure;
pub(in crate::cli) use recv::recv_live;
pub(in crate::cli) use send::send_live;

/// The route for a group's live messages, or without one for pairwise ones.
fn path(group: Option<&String>) -> &'static str {
    if group.is_some() {
        "/v1/groups/live"
    } else {
        "/v1/live"
    }
}

/// Why the node has ended the stream that `call` opened. A refusal of the same call says so, and otherwise it is stopping.
async fn stream_ended(home: &Home, call: &Call) -> Failure {
    match Client::of(home).lines(call.target()).await {
        Err(error) if !NODE_AWAY.contains(&error.code()) => failed(error),
        _ => super::stopped(),
    }
}
