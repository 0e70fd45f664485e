//! Acknowledges, returns and retries received messages, and extends their leases.

use axum::body::Bytes;
use axum::http::HeaderMap;
use axum::response::Response;
use overlane_batch::ids::{self};
use overlane_batch::{Batch, Encoding};
use overlane_runtime::delivery::{DELAY_MAX_MS, Disposition, LeaseToken, MessageId, Nack};
use serde::Deserialize;

use super::input::lease_time;
use super::types::Settled;
use crate::api::body::Content;
use crate::api::error::ApiError;
use crate::api::extract::{Period, RawBody, bad_request};
use crate::api::format::Format;
use crate::api::state::{Daemon, Shared};

/// A body that lists ids or tokens.
enum Listing {
    Words(Bytes),
    Object(Bytes, Encoding),
}

impl Listing {
    fn read(headers: &HeaderMap, body: RawBody) -> Result<Self, ApiError> {
        match Content::read(headers, body?)? {
            Content::Cbor(body) => Ok(Self::Object(body, Encoding::Cbor)),
            Content::Json(body) | Content::Text(body) if body.trim_ascii().is_empty() => {
                Err(bad_request("the request body must list the message ids"))
            }
            Content::Text(body) if !body.trim_ascii_start().starts_with(b"{") => {
                Ok(Self::Words(body))
            }
            Content::Json(body) | Content::Text(body) => Ok(Self::Object(body, Encoding::Json)),
        }
    }

    fn tokens(self) -> Result<Vec<LeaseToken>, ApiError> {
        Ok(match self {
            Self::Words(body) => ids::from_words(&body)?,
            Self::Object(body, encoding) => ids::from_object(&body, encoding)?,
        })
    }
}

/// The messages that a body lists.
pub(super) fn message_ids(headers: &HeaderMap, body: RawBody) -> Result<Vec<MessageId>, ApiError> {
    let tokens = Listing::read(headers, body)?.tokens()?;
    Ok(tokens.into_iter().map(LeaseToken::id).collect())
}

fn settled(format: Format, named: usize, unknown: &[MessageId]) -> Response {
    let settled = Settled {
        settled: (named - unknown.len()) as u64,
        unknown: unknown.iter().map(MessageId::to_string).collect(),
    };
    format.respond(&settled, 0)
}

async fn settle(
    daemon: &Daemon,
    format: Format,
    headers: &HeaderMap,
    body: RawBody,
    how: Disposition,
) -> Result<Response, ApiError> {
    let ids = message_ids(headers, body)?;
    let named = ids.len();
    let unknown = daemon.node.queue().settle(ids, how).await?;
    Ok(settled(format, named, &unknown))
}

pub(in crate::api) async fn ack(
    daemon: Shared,
    format: Format,
    headers: HeaderMap,
    body: RawBody,
) -> Result<Response, ApiError> {
    settle(&daemon, format, &headers, body, Disposition::Ack).await
}

pub(in crate::api) async fn retry(
    daemon: Shared,
    format: Format,
    headers: HeaderMap,
    body: RawBody,
) -> Result<Response, ApiError> {
    settle(&daemon, format, &headers, body, Disposition::Retry).await
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(in crate::api) struct NackParams {
    /// The messages were not processed, so neither the attempt nor a failure counts.
    unread: Option<bool>,
    /// Park the messages, so that later ones pass them. An id needs no lease for this.
    park: Option<bool>,
    /// Retry after this time, at most 30 days, instead of with backoff.
    #[cfg_attr(test, param(value_type = Option<String>))]
    delay: Option<Period>,
    /// Why they failed. The first 1,000 bytes are kept with each message.
    reason: Option<String>,
}

/// A nack in JSON. Its options are those of the query, and replace them.
#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub(in crate::api) struct NackRequest {
    /// At most 8,192 lease tokens or ids.
    #[cfg_attr(test, schema(value_type = Vec<String>))]
    ids: Batch<String>,
    /// Retry after this time.
    delay: Option<Period>,
    /// Why they failed.
    reason: Option<String>,
}

pub(in crate::api) async fn nack(
    daemon: Shared,
    params: NackParams,
    format: Format,
    headers: HeaderMap,
    body: RawBody,
) -> Result<Response, ApiError> {
    let (tokens, body) = match Listing::read(&headers, body)? {
        Listing::Object(body, encoding) => {
            let request: NackRequest = overlane_batch::parse(&body, encoding)?;
            (ids::from_list(&request.ids)?, Some(request))
        }
        words => (words.tokens()?, None),
    };
    let (delay, reason) = body.map_or((None, None), |it| (it.delay, it.reason));
    let mut nack = Nack::default();
    (nack.unread, nack.reason) = (params.unread == Some(true), reason.or(params.reason));
    nack.park = params.park == Some(true);
    if let Some(Period(delay)) = delay.or(params.delay) {
        nack = nack.delay(delay);
    }
    if nack.delay_ms > Some(DELAY_MAX_MS) {
        return Err(bad_request("the delay must be at most 30 days"));
    }
    if nack.unread && (nack.reason.is_some() || nack.park) {
        return Err(bad_request(
            "an unread message has not failed: remove reason and park, or unread",
        ));
    }
    let named = tokens.len();
    let unknown = daemon.node.queue().nack(tokens, nack).await?;
    Ok(settled(format, named, &unknown))
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(in crate::api) struct ExtendParams {
    /// The leases end this long from now. The default is `30s`.
    #[cfg_attr(test, param(value_type = Option<String>))]
    lease: Option<Period>,
    /// Also take back the leases that a restart has ended, unless another consumer has their message.
    resume: Option<bool>,
}

pub(in crate::api) async fn extend_leases(
    daemon: Shared,
    params: ExtendParams,
    format: Format,
    headers: HeaderMap,
    body: RawBody,
) -> Result<Response, ApiError> {
    let lease = params
        .lease
        .map_or(Ok(super::queue::LEASE_DEFAULT), lease_time)?;
    let tokens = Listing::read(&headers, body)?.tokens()?;
    let named = tokens.len();
    let unknown = match params.resume {
        Some(true) => daemon.node.queue().resume(tokens, lease).await?,
        _ => daemon.node.queue().extend(tokens, lease).await?,
    };
    Ok(settled(format, named, &unknown))
}
