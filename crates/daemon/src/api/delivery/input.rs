//! Reads the parameters, headers and bodies of delivery requests.

use std::time::Duration;

use axum::body::Bytes;
use axum::extract::Query;
use axum::extract::rejection::{BytesRejection, PathRejection, QueryRejection};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, StatusCode};
use overlane_core::transaction::Namespace;
use overlane_runtime::delivery::{
    BATCH_MAX, BODY_MAX_BYTES, DeliveryError, Filter, KEY_MAX_BYTES, NewMessage,
};
pub use overlane_runtime::input::parse_duration;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use utoipa::ToSchema;

use crate::api::ApiError;
use crate::api::object::{List, Object, TOO_MANY};
use crate::api::server::Daemon;

/// The largest message, and a line ending.
pub(super) const REQUEST_MAX_BYTES: usize = BODY_MAX_BYTES + 2;

/// Messages in a listing, unless the request says otherwise.
pub(super) const LISTED_DEFAULT: usize = 100;

pub(in crate::api) type Params<T> = Result<Query<T>, QueryRejection>;

pub(super) type RawBody = Result<Bytes, BytesRejection>;

/// A duration in a query parameter.
#[derive(Debug, Clone, Copy, Default, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Period(pub(super) Duration);

impl TryFrom<String> for Period {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        parse_duration(&text).map(Self)
    }
}

/// What a request waits for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum Goal {
    /// The end of the first attempt: delivered, held, or queued for a known reason.
    Settled,
    /// A final state.
    #[default]
    Final,
    /// Delivery, and the destination's signed receipt. The message must travel alone.
    Receipt,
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
pub(in crate::api) fn idempotency_key(headers: &HeaderMap) -> Result<Option<String>, ApiError> {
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
        Some(("", key)) => key.into(),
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

pub(super) fn is_json(headers: &HeaderMap) -> bool {
    let kind = headers
        .get(CONTENT_TYPE)
        .and_then(|it| it.to_str().ok()?.split(';').next());
    kind.is_some_and(|kind| kind.trim().eq_ignore_ascii_case("application/json"))
}

/// A list in a JSON body. A `Vec` would be parsed in full before it could be counted.
pub(super) type Batch<T> = List<T, BATCH_MAX>;

const BATCH_TOO_LARGE: ApiError = ApiError::TooLarge {
    limit: BATCH_MAX,
    unit: "messages",
};

/// Parses a body that can be as large as a message. To bound memory, `T` denies unknown fields, and
/// each of its fields is a string, an [`Object`] or a [`Batch`] of those.
pub(super) fn json<T: DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    match serde_json::from_slice(body).map_err(|error| error.to_string()) {
        Ok(Object(value)) => Ok(value),
        Err(cause) if cause.starts_with(TOO_MANY) => Err(BATCH_TOO_LARGE),
        Err(cause) => Err(bad_request(cause)),
    }
}

/// Collects at most one batch of items.
pub(super) fn batch_of<T>(
    items: impl Iterator<Item = Result<T, ApiError>>,
) -> Result<Vec<T>, ApiError> {
    let items: Vec<T> = items.take(BATCH_MAX + 1).collect::<Result<_, _>>()?;
    match items.len() {
        ..=BATCH_MAX => Ok(items),
        _ => Err(BATCH_TOO_LARGE),
    }
}

/// Checks a parameter that counts messages.
pub(super) fn count(name: &str, value: usize) -> Result<usize, ApiError> {
    match value {
        1..=BATCH_MAX => Ok(value),
        _ => Err(bad_request(format!(
            "{name} must be between 1 and {BATCH_MAX}"
        ))),
    }
}

pub(super) fn filter(
    daemon: &Daemon,
    from: Option<&str>,
    namespace: Option<String>,
) -> Result<Filter, ApiError> {
    let mut filter = Filter::default();
    filter.from = from.map(|it| daemon.resolve(it)).transpose()?;
    filter.namespace = namespace.map(checked_namespace).transpose()?;
    Ok(filter)
}

pub(super) fn new_message(
    body: Bytes,
    namespace: Option<String>,
    ttl: Option<Period>,
) -> Result<NewMessage, ApiError> {
    let mut message = NewMessage::new(body);
    if let Some(namespace) = namespace {
        message.namespace = checked_namespace(namespace)?;
    }
    if let Some(Period(ttl)) = ttl {
        message.ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
    }
    Ok(message)
}

fn checked_namespace(namespace: String) -> Result<String, ApiError> {
    Namespace::new(&namespace).map_err(ApiError::Namespace)?;
    Ok(namespace)
}
