//! Reads the parameters, headers and bodies of requests.

use axum::body::Bytes;
use axum::extract::rejection::{BytesRejection, PathRejection, QueryRejection};
use axum::extract::{FromRequest, Query, Request};
use axum::http::{HeaderMap, StatusCode};
use data_encoding::HEXLOWER_PERMISSIVE;
use futures_util::future::BoxFuture;
use overlane_runtime::delivery::{BODY_MAX_BYTES, DeliveryError, KEY_MAX_BYTES};
use serde::de::DeserializeOwned;

use super::body::{Content, from_cbor};
pub(super) use super::duration::Period;
use super::error::ApiError;
use super::json::Json;
use super::object::Object;

/// The longest body of a request: the longest signed frame in hexadecimal, and what surrounds it.
pub(super) const REQUEST_MAX_BYTES: usize = 256 << 10;

pub(super) type Answer<T> = Result<Json<T>, ApiError>;

/// A request's body, or why it is invalid.
pub(super) type JsonRequest<T> = Result<Json<Object<T>>, ApiError>;

pub(super) type Params<T> = Result<Query<T>, QueryRejection>;

pub(super) type RawBody = Result<Bytes, BytesRejection>;

impl<T: DeserializeOwned, S: Send + Sync> FromRequest<S> for Json<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &S) -> Result<Self, ApiError> {
        match read_content(request).await? {
            Content::Json(json) => Ok(Self(axum::Json::<T>::from_bytes(&json)?.0)),
            Content::Cbor(cbor) => from_cbor(&cbor).map(Self).map_err(bad_request),
            // An HTML form cannot set this header.
            Content::Text(_) => Err(bad_request(
                "expected the header Content-Type: application/json",
            )),
        }
    }
}

/// Reads a body. The future is boxed, so that the extractors of all request types share its code.
#[inline(never)]
fn read_content(request: Request) -> BoxFuture<'static, Result<Content, ApiError>> {
    Box::pin(async move {
        let headers = request.headers().clone();
        let body = Bytes::from_request(request, &()).await;
        let body = body.map_err(|rejection| bad_request(rejection.body_text()))?;
        Content::read(&headers, body)
    })
}

pub(super) fn bad_request(cause: impl ToString) -> ApiError {
    ApiError::BadRequest {
        cause: cause.to_string(),
    }
}

impl From<QueryRejection> for ApiError {
    fn from(rejection: QueryRejection) -> Self {
        let text = rejection.body_text();
        let cause = text.trim_start_matches("Failed to deserialize query string: ");
        let reworded = ["unknown", "missing", "duplicate"].iter().find_map(|kind| {
            let (_, name) = cause.split_once(&format!("{kind} field "))?;
            Some(format!("{kind} query parameter {name}"))
        });
        bad_request(reworded.unwrap_or_else(|| format!("query parameter {cause}")))
    }
}

impl From<PathRejection> for ApiError {
    fn from(rejection: PathRejection) -> Self {
        bad_request(rejection.body_text())
    }
}

impl From<BytesRejection> for ApiError {
    fn from(rejection: BytesRejection) -> Self {
        match rejection.status() {
            StatusCode::PAYLOAD_TOO_LARGE => Self::TooLarge {
                limit: BODY_MAX_BYTES,
                unit: "bytes",
            },
            _ => bad_request(rejection.body_text()),
        }
    }
}

/// The `Idempotency-Key` header. Double quotes around the key are optional, and an enclosed key may
/// be percent-encoded if a `%` precedes them (a display string of RFC 9651).
pub(super) fn idempotency_key(headers: &HeaderMap) -> Result<Option<String>, ApiError> {
    let mut values = headers.get_all("idempotency-key").iter();
    let Some(value) = values.next() else {
        return Ok(None);
    };
    let invalid = || bad_request("expected one Idempotency-Key header, in UTF-8");
    let value = str::from_utf8(value.as_bytes())
        .ok()
        .filter(|_| values.next().is_none());
    let value = value.ok_or_else(invalid)?;
    let key = match value.strip_suffix('"').and_then(|it| it.split_once('"')) {
        Some(("", key)) => unescape(key).into(),
        Some(("%", key)) => percent_encoding::percent_decode_str(key)
            .decode_utf8()
            .map_err(|_| invalid())?,
        _ => value.into(),
    };
    match key.len() {
        1..=KEY_MAX_BYTES => Ok(Some(key.into_owned())),
        _ => Err(DeliveryError::BadKey.into()),
    }
}

/// Decodes the `\"` and `\\` of a quoted string.
fn unescape(quoted: &str) -> String {
    let parts: Vec<_> = quoted
        .split(r"\\")
        .map(|it| it.replace(r#"\""#, "\""))
        .collect();
    parts.join(r"\")
}

pub(super) fn bytes(field: &'static str, text: &str) -> Result<Vec<u8>, ApiError> {
    HEXLOWER_PERMISSIVE
        .decode(text.as_bytes())
        .map_err(|_| ApiError::NotHex { field })
}
