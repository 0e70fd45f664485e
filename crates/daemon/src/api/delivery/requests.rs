//! Sends a request and waits for its reply, and replies to a received request.

use std::time::{Duration, Instant};

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue};
use axum::response::{IntoResponse, Response};
use data_encoding::HEXLOWER;
use futures_util::TryStreamExt;
use overlane_runtime::delivery::{
    BODY_MAX_BYTES, DeliveryError, Headers, NewMessage, REASON_MAX_BYTES, REQUEST_TIMEOUT_DEFAULT,
    RequestError,
};
use overlane_runtime::internal::Internals;
use percent_encoding::utf8_percent_encode;
use serde::Deserialize;

use super::headers::WithHeaders;
use super::input::new_message;
use super::types::ReplyMessage;
use crate::api::body::ByteString;
use crate::api::client::ESCAPED;
use crate::api::error::ApiError;
use crate::api::extract::{Period, RawBody, bad_request, idempotency_key};
use crate::api::format::Format;
use crate::api::state::Shared;

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(in crate::api) struct RequestParams {
    /// The destination: a contact, 40 hexadecimal digits, `did:key:z…` or `self`.
    to: String,
    /// A label that consumers can filter by. The default is `text`.
    namespace: Option<String>,
    /// How long to wait for the reply, at most `1h`. The default is `5s`.
    #[cfg_attr(test, param(value_type = Option<String>))]
    timeout: Option<Period>,
    /// Respond with the reply's body, and with an `Overlane-Header` for each of its headers.
    raw: Option<bool>,
}

pub(in crate::api) async fn send_request(
    daemon: Shared,
    WithHeaders(params, headers): WithHeaders<RequestParams>,
    format: Format,
    http: HeaderMap,
    body: RawBody,
) -> Result<Response, ApiError> {
    let message = new_message(body?, params.namespace, None)?;
    let timeout = params.timeout.map_or(REQUEST_TIMEOUT_DEFAULT, |it| it.0);
    let started = Instant::now();
    // A name may wait for the first link, which counts towards the timeout.
    let resolved = tokio::time::timeout(timeout, daemon.destination(&params.to)).await;
    let unsent = RequestError::NotSent {
        problem: daemon.node.unready_problem(),
    };
    let to = resolved.map_err(|_| DeliveryError::from(unsent))??;
    let waited_ms = started
        .elapsed()
        .as_millis()
        .min(timeout.as_millis().saturating_sub(1));
    let waited = Duration::from_millis(u64::try_from(waited_ms).unwrap_or_default());
    let mut request = (daemon.node.outbox().request(to, message.body))
        .namespace(message.namespace)
        .report_unsent()
        .timeout(timeout.saturating_sub(waited));
    for (name, value) in headers {
        request = request.header(name, value);
    }
    if let Some(key) = idempotency_key(&http)? {
        request = request.key(key);
    }
    let reply = daemon.within(Duration::MAX, request.into_future()).await;
    let reply = reply.ok_or(ApiError::Stopping)??;
    if params.raw == Some(true) {
        return Ok((raw_headers(&reply.headers), reply.body).into_response());
    }
    let bytes = reply.body.len();
    let (text, hex, body) = match format {
        Format::Cbor => (None, None, Some(ByteString(reply.body))),
        Format::Json => match str::from_utf8(&reply.body) {
            Ok(text) => (Some(text.to_owned()), None, None),
            Err(_) => (None, Some(HEXLOWER.encode(&reply.body)), None),
        },
    };
    let reply = ReplyMessage {
        id: reply.id.to_string(),
        from: to.to_string(),
        from_name: daemon.name_of(to),
        from_published_name: daemon.published_name(to),
        headers: reply.headers,
        bytes: bytes as u64,
        text,
        hex,
        body,
    };
    Ok(format.respond(&reply, bytes))
}

/// A message's headers as `Overlane-Header: NAME=VALUE`, with the value percent-encoded. They are
/// another node's text, so none becomes an HTTP header of its own name.
pub(super) fn raw_headers(headers: &Headers) -> HeaderMap {
    let mut http = HeaderMap::new();
    for (name, value) in headers {
        let pair = format!("{name}={}", utf8_percent_encode(value, ESCAPED));
        if let Ok(pair) = HeaderValue::try_from(pair) {
            http.append("overlane-header", pair);
        }
    }
    http
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(in crate::api) struct ReplyParams {
    /// The request's id or lease token.
    id: String,
    /// The request fails with `request/failed`. The body is the reason, of which 1,000 bytes are sent.
    error: Option<bool>,
}

pub(in crate::api) async fn send_reply(
    daemon: Shared,
    params: Result<WithHeaders<ReplyParams>, ApiError>,
    format: Format,
    http: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let (mut body, bytes) = read_reply(body).await?;
    let WithHeaders(params, headers) = params?;
    let id = params.id.parse()?;
    let mut reply = match params.error {
        Some(true) if !headers.is_empty() => {
            return Err(bad_request(
                "an error has no headers: remove header or error",
            ));
        }
        Some(true) => {
            // A character that this splits lies beyond the part that is sent.
            body.truncate(2 * REASON_MAX_BYTES);
            NewMessage::failure(String::from_utf8_lossy(&body).trim())
        }
        _ if bytes > BODY_MAX_BYTES => {
            let failure = NewMessage::oversized(bytes as u64, BODY_MAX_BYTES as u64);
            daemon.node.queue().reply(id, failure).await?;
            return Err(DeliveryError::TooLarge { bytes }.into());
        }
        _ => NewMessage::new(body),
    };
    (reply.headers, reply.key) = (headers, idempotency_key(&http)?);
    let status = daemon.node.queue().reply(id, reply).await?;
    Ok(format.respond(&daemon.message_status(status), 0))
}

/// Returns at most [`BODY_MAX_BYTES`] of a body, and its whole size.
async fn read_reply(body: Body) -> Result<(Vec<u8>, usize), ApiError> {
    let mut chunks = body.into_data_stream();
    let mut start = Vec::new();
    let mut bytes = 0_usize;
    while let Some(mut chunk) = chunks.try_next().await.map_err(bad_request)? {
        bytes = bytes.saturating_add(chunk.len());
        chunk.truncate(BODY_MAX_BYTES - start.len());
        start.extend_from_slice(&chunk);
    }
    Ok((start, bytes))
}
