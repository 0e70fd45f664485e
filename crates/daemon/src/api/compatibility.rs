//! Serves programs that were written for earlier releases.

use axum::extract::{Request, State};
use axum::http::HeaderValue;
use axum::http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use serde::Serialize;
use utoipa::ToSchema;

use super::body::{CBOR, MULTIPART, VERBATIM_LINES, carries_one_message, media_type};
use super::error::Refused;
use super::json::Json;
use super::state::Shared;

/// The node's `compatibility` setting.
#[derive(Serialize, ToSchema)]
pub(super) struct CompatibilityReport {
    /// `current` or `0.2.0`.
    compatibility: String,
}

/// Shows the release whose behaviour applies where releases conflict.
#[utoipa::path(get, path = "/v1/compatibility",
    responses((status = 200, description = "the setting", body = CompatibilityReport), Refused))]
pub(super) async fn show_compatibility(State(daemon): Shared) -> Json<CompatibilityReport> {
    let compatibility = daemon.node.queue().compatibility().name().to_owned();
    Json(CompatibilityReport { compatibility })
}

/// Rewrites a request's headers so that the routes read it as 0.2.0 did. A repeated send then has
/// the key and the body that were stored.
pub(super) fn translate_from_0_2(request: &mut Request) {
    let is_batch = request.uri().path() == "/v1/messages/batch";
    let is_message = carries_one_message(request);
    let headers = request.headers_mut();
    if let Some(key) = headers.get_mut("idempotency-key")
        && let Some(escaped) = with_literal_backslashes(key)
    {
        *key = escaped;
    }
    if is_message {
        headers.remove(CONTENT_ENCODING);
        headers.remove(CONTENT_TYPE);
    } else if is_batch && !["application/json", CBOR, MULTIPART].contains(&&*media_type(headers)) {
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(VERBATIM_LINES));
    }
}

/// Escapes the backslashes of a quoted key. `None` for any other key.
fn with_literal_backslashes(key: &HeaderValue) -> Option<HeaderValue> {
    let key = str::from_utf8(key.as_bytes()).ok()?;
    key.strip_prefix('"')?.strip_suffix('"')?;
    HeaderValue::from_bytes(key.replace('\\', r"\\").as_bytes()).ok()
}
