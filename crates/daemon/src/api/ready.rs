//! Holds every route to its caller's `wait`, and serves the callers that would rather wait until the node is ready.
//!
//! Invariant: the node's own waits delay the response to a request with a `wait` by at most [`GRACE`].

use std::time::Duration;

use axum::extract::{Query, Request};
use axum::http::HeaderValue;
use axum::response::Response;
use overlane_runtime::deadline::{Deadline, Delays};
use overlane_runtime::delivery::Filter;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::extract::{Answer, Period};
use super::state::Shared;

/// With the value [`WAIT`], this request header lifts the rule: the caller's `wait` begins once the node is ready.
pub(super) const READY_HEADER: &str = "overlane-ready";
pub(super) const WAIT: &str = "wait";

/// A response has this header, with the value `false`, if it rests on what the node had saved.
pub(super) const CURRENT_HEADER: &str = "overlane-current";

/// Released clients give up 5 s after their `wait`, and the manual promises 4 s. The rest is for a commit to disk.
/// It exceeds the 3 s after which the node stops waiting for a dial that gets no answer.
const GRACE: Duration = Duration::from_millis(3_250);

/// Even a node that has caught up may have to ask its stores to know that.
const CHECK_WITHIN: Duration = Duration::from_secs(1);

/// The waits that a query asks for. Its route reports a value that is no duration.
#[derive(Deserialize)]
struct Waits {
    wait: Option<Period>,
    dial_wait: Option<Period>,
}

/// The deadline of a request.
pub(super) fn deadline(request: &Request, delays: &Delays) -> Deadline {
    let deadline = Deadline::new(delays);
    let uri = request.uri();
    let preference = request.headers().get(READY_HEADER);
    if preference.is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(WAIT.as_bytes())) {
        deadline.allow(Duration::MAX);
    } else if uri.query().is_some_and(|query| query.contains("wait="))
        && let Ok(Query(Waits {
            wait: Some(Period(wait)),
            dial_wait,
        })) = Query::try_from_uri(uri)
    {
        let asked = wait.saturating_add(dial_wait.unwrap_or_default().0);
        deadline.allow(asked.saturating_add(GRACE));
    }
    deadline
}

/// Starts the clock of the present request. A route needs this if its `wait` is a default, or is in the body.
pub(super) fn hold(wait: Duration) {
    Deadline::begin(wait.saturating_add(GRACE));
}

/// Like [`hold`], for a `wait_ms` that `then_ms` of another wait follow. Zero is also the value of an absent field.
pub(super) fn hold_ms(wait_ms: u64, then_ms: u64) {
    if wait_ms > 0 {
        hold(Duration::from_millis(wait_ms.saturating_add(then_ms)));
    }
}

/// Runs a route under its deadline, and marks a response that is not current.
pub(super) async fn report(deadline: Deadline, route: impl Future<Output = Response>) -> Response {
    let mut response = deadline.scope(route).await;
    if deadline.is_stale() {
        let value = HeaderValue::from_static("false");
        response.headers_mut().insert(CURRENT_HEADER, value);
    }
    response
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(super) struct CatchUpParams {
    /// The longest wait, such as `5s`. By default it lasts while a server is answering, within the node's own limits.
    #[cfg_attr(test, param(value_type = Option<String>))]
    wait: Option<Period>,
}

/// Whether the node has caught up.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct CatchUpReport {
    /// `false` if no server answers, or the time was up.
    current: bool,
}

pub(super) async fn catch_up(daemon: Shared, params: CatchUpParams) -> Answer<CatchUpReport> {
    let wait = params.wait.map_or(Duration::MAX, |Period(wait)| wait);
    let node = &daemon.node;
    let caught_up = async {
        let has_names = node.members().ready().await;
        node.queue().caught_up(&Filter::default()).await && has_names
    };
    let current = timeout(wait.max(CHECK_WITHIN), caught_up).await == Ok(true);
    Ok(CatchUpReport { current })
}

/// When calls last had to wait until the node was ready.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct ReadyDelayReport {
    /// How long ago the last such wait ended: 0 during one, and null if there was none.
    age_ms: Option<u64>,
}

pub(super) async fn show_ready_delay(daemon: Shared) -> Answer<ReadyDelayReport> {
    let age = daemon.delays.age();
    let age_ms = age.map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX));
    Ok(ReadyDelayReport { age_ms })
}
