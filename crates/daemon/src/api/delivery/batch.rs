//! Sends many messages in one request.

use axum::body::Bytes;
use axum::http::HeaderMap;
use axum::response::Response;
use overlane_batch::Encoding;
use overlane_batch::ids::{self, ID_BYTES};
use overlane_batch::outgoing::{self};
use overlane_runtime::delivery::{PipePosition, SendState, SendStatus};
use serde::Deserialize;

use super::headers::WithHeaders;
use super::input::new_message;
use super::lines::check_lines;
use super::types::BatchAccepted;
use crate::api::body::Content;
use crate::api::error::ApiError;
use crate::api::extract::{Period, RawBody, idempotency_key};
use crate::api::format::Format;
use crate::api::state::Shared;

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(in crate::api) struct BatchParams {
    /// The destination: 40 hexadecimal digits, `did:key:z…` or `self`.
    to: String,
    /// A label that consumers can filter by. The default is `text`.
    namespace: Option<String>,
    /// How long to retransmit, such as `90s` or `12h`. The default is `outbox.ttl_ms`, usually `7d`.
    #[cfg_attr(test, param(value_type = Option<String>))]
    ttl: Option<Period>,
    /// How long to wait until the batch is delivered. The default is not to wait.
    #[cfg_attr(test, param(value_type = Option<String>))]
    wait: Option<Period>,
    /// The number of the first message in its idempotency key or its pipe. The default is 1.
    first: Option<u64>,
    /// A unique name for a sequence of batches that `first` numbers. For 7 days, repeating its latest batch sends
    /// nothing, and returns only the last id.
    pipe: Option<String>,
    /// Also report each message's status at the time that it was accepted.
    statuses: Option<bool>,
}

pub(in crate::api) async fn send_batch(
    daemon: Shared,
    WithHeaders(params, message_headers): WithHeaders<BatchParams>,
    format: Format,
    headers: HeaderMap,
    body: RawBody,
) -> Result<Response, ApiError> {
    let to = daemon.recipient(&params.to).await?;
    let mut template = new_message(Bytes::new(), params.namespace, params.ttl)?;
    template.headers = message_headers;
    let mut messages = match Content::read(&headers, body?)? {
        Content::Json(body) => outgoing::from_list(&body, Encoding::Json, &template)?,
        Content::Cbor(body) => outgoing::from_list(&body, Encoding::Cbor, &template)?,
        Content::Text(body) => {
            check_lines(&headers, &body, outgoing::is_list)?;
            outgoing::from_lines(body, &template)?
        }
    };
    if let Some(key) = idempotency_key(&headers)? {
        for (message, number) in messages
            .iter_mut()
            .zip(u128::from(params.first.unwrap_or(1))..)
        {
            message.key.get_or_insert_with(|| format!("{key}:{number}"));
        }
    }
    if messages.is_empty() {
        return Ok(format.respond(&BatchAccepted::default(), 0));
    }
    let (outbox, count) = (daemon.node.outbox(), messages.len() as u64);
    let statuses = match params.pipe {
        Some(name) => {
            outbox
                .send_piped(
                    PipePosition::new(name, params.first.unwrap_or(1)),
                    to,
                    messages,
                )
                .await?
        }
        None => outbox.send(to, messages).await?,
    };
    let ended_unconfirmed =
        |it: &&SendStatus| it.state.is_final() && it.state != SendState::Delivered;
    let wait = params.wait.unwrap_or_default().0;
    let summary = daemon.follow_batch(&statuses, wait).await;
    let summary = summary.ok_or(ApiError::Stopping)?;
    let accepted = BatchAccepted {
        accepted: count,
        duplicates: count - statuses.iter().filter(|status| !status.duplicate).count() as u64,
        unconfirmed: statuses.iter().filter(ended_unconfirmed).count() as u64,
        ids: ids::of_statuses(&statuses),
        state: Some(summary.state.name().to_owned()),
        statuses: match params.statuses {
            Some(true) => statuses
                .into_iter()
                .map(|status| daemon.message_status(status))
                .collect(),
            _ => Vec::new(),
        },
    };
    Ok(format.respond(&accepted, accepted.ids.len() * ID_BYTES))
}
