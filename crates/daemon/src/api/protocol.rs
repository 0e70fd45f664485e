//! Keeps a daemon apart from the commands and clients of another protocol, as after an upgrade without a restart.
//!
//! Every response states the daemon's protocol in a header, and Overlane's own clients state theirs in `User-Agent`.
//! Other programs state none, and are always served.

use axum::extract::Request;
use axum::http::header::USER_AGENT;
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use axum::response::Response;
use overlane_peer::driver::link::protocol::{NUMBER, NUMBER_UNSTATED, RELEASE};

use super::error::ApiError;
use super::operations::MODE;

const HEADER: HeaderName = HeaderName::from_static("overlane-protocol");

/// [`NUMBER`] as text, so that a response needs no allocation for it.
const STATED: &str = "3";

const _: () = assert!(matches!(u32::from_str_radix(STATED, 10), Ok(NUMBER)));

/// Adds this daemon's protocol to a response.
pub(super) async fn state(mut response: Response) -> Response {
    let value = HeaderValue::from_static(STATED);
    response.headers_mut().insert(HEADER, value);
    response
}

/// The protocol of the daemon that sent a response.
pub(super) fn of_daemon(headers: &HeaderMap) -> u32 {
    let stated = headers.get(HEADER).and_then(|value| value.to_str().ok());
    number(stated)
}

/// The `User-Agent` of this program's requests.
pub(super) fn user_agent() -> String {
    format!("overlane/{RELEASE} protocol/{NUMBER}")
}

/// Refuses a request from one of Overlane's own clients that has another protocol.
pub(super) fn check_client(request: &Request) -> Result<(), ApiError> {
    let agent = request.headers().get(USER_AGENT);
    let Some(agent) = agent.and_then(|value| value.to_str().ok()?.strip_prefix("overlane/")) else {
        return Ok(());
    };
    let client = number(agent.split_once(" protocol/").map(|(_, stated)| stated));
    // Every client may ask for the release.
    if client == NUMBER || request.uri().path() == MODE.path {
        return Ok(());
    }
    Err(ApiError::OtherProtocol { client })
}

/// Says how a daemon and its client differ, and what to do about it.
pub(super) fn difference(daemon: u32, client: u32) -> String {
    let remedy = if daemon < client {
        "restart the daemon with the new program"
    } else {
        "use a program or client of the daemon's release"
    };
    format!(
        "the running daemon has protocol {daemon}, and this program has protocol {client}: {remedy}"
    )
}

fn number(stated: Option<&str>) -> u32 {
    let number = stated.and_then(|text| text.parse().ok());
    number.unwrap_or(NUMBER_UNSTATED)
}
