//! Blocking requests to the daemon, for commands that make one at a time.

use axum::http::Method;
use overlane_daemon::api::{Client, ClientError};
use overlane_node::home::Home;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::output::Failure;
use super::{ask, only_if_running};

/// Runs a request on this thread, and turns its error into the command's failure.
pub(super) fn wait_for<T>(
    request: impl Future<Output = Result<T, ClientError>>,
) -> Result<T, Failure> {
    ask(async { request.await.map_err(|error| Failure::of_daemon(&error)) })
}

pub(super) fn get<T: DeserializeOwned>(home: &Home, path: &str) -> Result<T, Failure> {
    wait_for(Client::of(home).get(path))
}

/// Like [`get`], but gives `None` when no daemon runs.
pub(super) fn get_if_running<T: DeserializeOwned>(
    home: &Home,
    path: &str,
) -> Result<Option<T>, Failure> {
    ask(async { only_if_running(Client::of(home).get(path).await) })
}

pub(super) fn post<T: DeserializeOwned>(
    home: &Home,
    path: &str,
    body: &impl Serialize,
) -> Result<T, Failure> {
    wait_for(Client::of(home).call(Method::POST, path, body))
}
