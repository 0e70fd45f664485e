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

/// Why the node has ended the stream that `call` opened. A refusal of the same call says so, and otherwise it is stopping.
async fn stream_ended(home: &Home, call: Call<()>) -> Failure {
    match Client::of(home).lines(call).await {
        Err(error) if !NODE_AWAY.contains(&error.code()) => failed(error),
        _ => super::stopped(),
    }
}
