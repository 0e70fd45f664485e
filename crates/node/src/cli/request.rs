//! Blocking requests to the daemon, for commands that make one at a time.

use overlane_daemon::api::{Call, Client, ClientError};
use overlane_node::home::Home;
use serde::de::DeserializeOwned;

use super::output::Failure;
use super::{ask, only_if_running};

/// Runs a request on this thread, and turns its error into the command's failure.
pub(super) fn wait_for<T>(
    request: impl Future<Output = Result<T, ClientError>>,
) -> Result<T, Failure> {
    ask(async { request.await.map_err(|error| Failure::of_daemon(&error)) })
}

pub(super) fn send<T: DeserializeOwned>(
    home: &Home,
    call: impl Into<Call<T>>,
) -> Result<T, Failure> {
    wait_for(Client::of(home).send(call.into()))
}

/// Like [`send`], but gives `None` when no daemon runs.
pub(super) fn send_if_running<T: DeserializeOwned>(
    home: &Home,
    call: impl Into<Call<T>>,
) -> Result<Option<T>, Failure> {
    let call = call.into();
    ask(async { only_if_running(Client::of(home).send(call).await) })
}
