//! `send --live` and `recv --live`.

mod recv;
mod send;

use overlane_node::api::ClientError;

use crate::cli::output::Failure;
pub(in crate::cli) use recv::recv_live;
pub(in crate::cli) use send::send_live;

const PATH: &str = "/v1/live";

/// The command names the release of an older daemon by itself.
fn failed(error: ClientError) -> Failure {
    if error.code() != "api/no_such_request" {
        return super::failed(error);
    }
    let message = "the daemon is older than this program, and has no live messages";
    Failure::reported(error.code(), error.fault(), message)
        .with_remedy("restart the daemon with this program, or omit --live")
}
