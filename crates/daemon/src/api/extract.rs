//! Reads the parameters, headers and bodies of requests.

use std::marker::PhantomData;
use std::mem::take;

use axum::body::{Body, Bytes};
use axum::extract::rejection::{BytesRejection, JsonRejection, PathRejection, QueryRejection};
use axum::extract::{DefaultBodyLimit, FromRequest, FromRequestParts, Path, Query, Request};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode};
use data_encoding::HEXLOWER_PERMISSIVE;
use futures_util::FutureExt;
use overlane_batch::{BatchError, cbor};
use overlane_runtime::delivery::{BATCH_MAX, BODY_MAX_BYTES, DeliveryError, KEY_MAX_BYTES};
use serde::de::DeserializeOwned;

use super::body::Content;
pub(super) use super::duration::Period;
use super::error::ApiError;
use super::json::Json;
use super::object::Object;
use super::route::Route;

/// The longest body of a request: the longest signed frame in hexadecimal, and what surrounds it.
pub(super) const REQUEST_MAX_BYTES: usize = 256 << 10;

pub(super) type Answer<T> = Result<T, ApiError>;

/// A whole body, or why it could not be read.
pub(super) type RawBody = Result<Bytes, BytesRejection>;

/// A request whose handler has not started.
pub(super) struct Incoming {
    pub(super) parts: Parts,
    /// The body is in `whole` if the route reads it whole, and otherwise in `stream`.
    stream: Body,
    whole: RawBody,
}

impl Incoming {
    pub(super) async fn read(request: Request, route: &Route) -> Self {
        let (parts, mut stream) = request.into_parts();
        let mut whole = Ok(Bytes::new());
        if route.reads_body {
            let mut request = Request::new(take(&mut stream));
            DefaultBodyLimit::max(route.body.max_bytes()).apply(&mut request);
            whole = Bytes::from_request(request, &()).await;
        }
        Self {
            parts,
            stream,
            whole,
        }
    }

    fn take_whole(&mut self) -> RawBody {
        std::mem::replace(&mut self.whole, Ok(Bytes::new()))
    }
}

/// A kind of argument that an operation can declare.
pub(super) trait Input {
    /// What the handler receives.
    type Value;

    const READS_BODY: bool = false;

    fn parse(incoming: &mut Incoming) -> Answer<Self::Value>;
}

impl<T: DeserializeOwned> Input for Query<T> {
    type Value = T;

    fn parse(incoming: &mut Incoming) -> Answer<T> {
        Ok(Self::try_from_uri(&incoming.parts.uri)?.0)
    }
}

impl<T: DeserializeOwned> Input for Json<T> {
    type Value = T;

    const READS_BODY: bool = true;

    fn parse(incoming: &mut Incoming) -> Answer<T> {
        let body = read_json(incoming)?;
        match axum::Json::from_bytes(&body.json) {
            Ok(axum::Json(Object(value))) => Ok(value),
            Err(rejection) => Err(body.refuse(rejection)),
        }
    }
}

/// A whole body that the handler parses: a `T` in JSON or CBOR, or lines of text.
pub(super) struct List<T>(PhantomData<T>);

impl<T> Input for List<T> {
    type Value = RawBody;

    const READS_BODY: bool = true;

    fn parse(incoming: &mut Incoming) -> Answer<RawBody> {
        Ok(incoming.take_whole())
    }
}

impl Input for RawBody {
    type Value = Self;

    const READS_BODY: bool = true;

    fn parse(incoming: &mut Incoming) -> Answer<Self> {
        Ok(incoming.take_whole())
    }
}

impl Input for Body {
    type Value = Self;

    fn parse(incoming: &mut Incoming) -> Answer<Self> {
        Ok(take(&mut incoming.stream))
    }
}

impl Input for HeaderMap {
    type Value = Self;

    fn parse(incoming: &mut Incoming) -> Answer<Self> {
        Ok(incoming.parts.headers.clone())
    }
}

impl Input for Request {
    type Value = Self;

    fn parse(incoming: &mut Incoming) -> Answer<Self> {
        let body = take(&mut incoming.stream);
        Ok(Self::from_parts(incoming.parts.clone(), body))
    }
}

/// The variable segment of the path.
pub(super) enum InPath {}

impl Input for InPath {
    type Value = String;

    fn parse(incoming: &mut Incoming) -> Answer<String> {
        // The router has stored the segment, so this future never waits.
        let segment = Path::from_request_parts(&mut incoming.parts, &()).now_or_never();
        Ok(segment.ok_or(ApiError::NoSuchRequest)??.0)
    }
}

/// An argument whose error the handler reports itself, such as after it has read the body.
pub(super) struct Deferred<I>(PhantomData<I>);

impl<I: Input> Input for Deferred<I> {
    type Value = Answer<I::Value>;

    const READS_BODY: bool = I::READS_BODY;

    fn parse(incoming: &mut Incoming) -> Answer<Self::Value> {
        Ok(I::parse(incoming))
    }
}

/// A body as JSON. CBOR is rewritten, so that each request type needs one parser instead of two.
struct JsonBody {
    json: Bytes,
    was_cbor: bool,
}

impl JsonBody {
    fn refuse(self, rejection: JsonRejection) -> ApiError {
        match std::error::Error::source(&rejection).filter(|_| self.was_cbor) {
            // A position in the rewritten text would mean nothing to the client.
            Some(cause) => {
                let cause = cause.to_string();
                bad_request(
                    cause
                        .rsplit_once(" at line ")
                        .map_or(&*cause, |(cause, _)| cause),
                )
            }
            None => rejection.into(),
        }
    }
}

fn read_json(incoming: &mut Incoming) -> Answer<JsonBody> {
    let body = incoming.take_whole();
    let body = body.map_err(|rejection| bad_request(rejection.body_text()))?;
    match Content::read(&incoming.parts.headers, body)? {
        Content::Json(json) => Ok(JsonBody {
            json,
            was_cbor: false,
        }),
        Content::Cbor(body) => Ok(JsonBody {
            json: cbor::to_json(&body).map_err(bad_request)?.into(),
            was_cbor: true,
        }),
        // An HTML form cannot set this header.
        Content::Text(_) => Err(bad_request(
            "expected the header Content-Type: application/json",
        )),
    }
}

pub(super) fn bad_request(cause: impl ToString) -> ApiError {
    ApiError::BadRequest {
        cause: cause.to_string(),
    }
}

impl From<BatchError> for ApiError {
    fn from(error: BatchError) -> Self {
        match error {
            BatchError::TooLarge => Self::TooLarge {
                limit: BATCH_MAX,
                unit: "messages",
            },
            BatchError::NotHex => Self::NotHex { field: "hex" },
            BatchError::BadId(error) => error.into(),
            BatchError::Malformed(cause) => Self::BadRequest { cause },
        }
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
