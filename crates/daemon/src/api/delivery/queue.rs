//! Leases, settles and lists the messages of the receive queue.

use std::time::Duration;

use axum::extract::{Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use data_encoding::HEXLOWER;
use overlane_runtime::delivery::{Disposition, MessageId, QueuedMessage, Receiver};
use percent_encoding::utf8_percent_encode;
use serde::Deserialize;
use utoipa::{IntoParams, ToSchema};

use super::input::{Batch, LISTED_DEFAULT, batch_of, count, filter, json};
use super::types::{MessageList, ReceivedMessage, Settled};
use crate::api::client::ESCAPED;
use crate::api::error::{ApiError, Refused};
use crate::api::extract::{Answer, Params, Period, RawBody, bad_request, is_json};
use crate::api::json::Json;
use crate::api::report;
use crate::api::state::{Daemon, Shared};

const WAIT_DEFAULT: Duration = Duration::from_secs(5);

const LEASE_DEFAULT: Duration = Duration::from_secs(30);

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct ReceiveParams {
    /// The most messages to lease. The default is 1.
    #[param(minimum = 1, maximum = 8192)]
    max: Option<usize>,
    /// How long to wait for the first message. The default is `5s`.
    #[param(value_type = Option<String>)]
    wait: Option<Period>,
    /// A message that is not acknowledged within this time is redelivered. The default is `30s`.
    #[param(value_type = Option<String>)]
    lease: Option<Period>,
    /// Only this sender's messages.
    from: Option<String>,
    /// Only messages in this namespace.
    namespace: Option<String>,
    /// A consumer from `/v1/consumer`, instead of `lease`, `from` and `namespace`.
    consumer: Option<String>,
    /// Respond with the body of one message, and describe it in the headers `Overlane-Id`,
    /// `Overlane-From`, `Overlane-Attempt` and `Overlane-Namespace` (percent-encoded).
    raw: Option<bool>,
    /// Include the transaction that carried each message. This is slower.
    transaction: Option<bool>,
}

/// Leases the oldest messages, waiting for the first. They stay queued until they are acknowledged.
#[utoipa::path(post, path = "/v1/receive", params(ReceiveParams),
    responses(
        (status = 200, description = "the leased messages; none if the wait is over",
            content((MessageList = "application/json"), (String = "application/octet-stream"))),
        (status = 204, description = "with `raw`: no message came"), Refused))]
pub(super) async fn receive(
    State(daemon): Shared,
    params: Params<ReceiveParams>,
    body: RawBody,
) -> Result<Response, ApiError> {
    let Query(params) = params?;
    if !matches!(body?.trim_ascii(), b"" | b"{}") {
        return Err(bad_request(
            "options go in the query, as in /v1/receive?max=10&wait=5s",
        ));
    }
    let (max, raw) = (
        count("max", params.max.unwrap_or(1))?,
        params.raw == Some(true),
    );
    if raw && max > 1 {
        return Err(bad_request(
            "a raw response carries one message: remove max or raw",
        ));
    }
    let wait = params.wait.map_or(WAIT_DEFAULT, |it| it.0);
    let leased = match (params.consumer, params.lease, params.from, params.namespace) {
        (Some(name), None, None, None) => {
            let consumer = daemon.consumers.get(&name)?;
            poll(&daemon, &mut *consumer.lock().await, max, wait).await?
        }
        (Some(_), ..) => {
            return Err(bad_request(
                "a consumer has its own filter and leases: remove lease, from and namespace",
            ));
        }
        (None, lease, from, namespace) => {
            let lease = lease.map_or(LEASE_DEFAULT, |it| it.0);
            if lease.as_millis() == 0 {
                return Err(bad_request("the lease must be at least 1ms"));
            }
            let receiver =
                daemon
                    .node
                    .receiver()
                    .filter(filter(&daemon, from.as_deref(), namespace)?);
            poll(&daemon, &mut receiver.lease(lease), max, wait).await?
        }
    };
    if raw {
        return Ok(raw_response(leased.first()));
    }
    let mut messages = describe(&daemon, &leased);
    for (message, queued) in messages.iter_mut().zip(leased) {
        let delivery = (params.transaction == Some(true)).then(|| queued.to_delivery());
        match (delivery, queued.text()) {
            (Some(Ok(delivery)), _) => {
                message.transaction = Some(Box::new(report::message(&delivery)))
            }
            (_, Some(text)) => message.text = Some(text.to_owned()),
            (_, None) => message.hex = Some(HEXLOWER.encode(&queued.body)),
        }
    }
    Ok(Json(MessageList { messages }).into_response())
}

async fn poll(
    daemon: &Daemon,
    receiver: &mut Receiver,
    max: usize,
    wait: Duration,
) -> Result<Vec<QueuedMessage>, ApiError> {
    if !wait.is_zero()
        && let Some(messages) = daemon.within(wait, receiver.batch(max, true)).await
    {
        return Ok(messages?);
    }
    if *daemon.stopping.borrow() {
        return Err(ApiError::Stopping);
    }
    // This ends the waiting request, and keeps a slow disk from looking like an empty queue.
    Ok(receiver.batch(max, false).await?)
}

fn raw_response(message: Option<&QueuedMessage>) -> Response {
    let Some(message) = message else {
        return StatusCode::NO_CONTENT.into_response();
    };
    let headers = [
        ("overlane-id", message.id.to_string()),
        ("overlane-from", message.from.to_string()),
        ("overlane-attempt", message.attempt.to_string()),
        (
            "overlane-namespace",
            utf8_percent_encode(message.namespace(), ESCAPED).to_string(),
        ),
    ];
    (headers, message.body.clone()).into_response()
}

/// The messages without their bodies.
fn describe(daemon: &Daemon, messages: &[QueuedMessage]) -> Vec<ReceivedMessage> {
    let mut described = Vec::with_capacity(messages.len());
    for run in messages.chunk_by(|a, b| a.from == b.from) {
        let mut from = None;
        let from_name = run.first().and_then(|it| daemon.name_of(it.from));
        described.extend(run.iter().map(|message| ReceivedMessage {
            id: message.id.to_string(),
            from: from.get_or_insert_with(|| message.from.to_string()).clone(),
            from_name: from_name.clone(),
            namespace: message.namespace().to_owned(),
            file_name: message.file_name().map(str::to_owned),
            attempt: message.attempt,
            bytes: message.bytes,
            received_ms: message.source.received_ms,
            sealed: message.source.sealed,
            text: None,
            hex: None,
            transaction: None,
        }));
    }
    described
}

/// Message ids in JSON. As text, they are separated by whitespace.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct MessageIds {
    /// At most 8,192.
    #[schema(value_type = Vec<String>)]
    ids: Batch<String>,
}

async fn settle(
    daemon: &Daemon,
    headers: &HeaderMap,
    body: RawBody,
    how: Disposition,
) -> Answer<Settled> {
    let body = body?;
    let parse = |id: &str| Ok(id.parse::<MessageId>()?);
    let ids = match body.trim_ascii() {
        [] => return Err(bad_request("the request body must list the message ids")),
        body if is_json(headers) || body.starts_with(b"{") => {
            batch_of(json::<MessageIds>(body)?.ids.0.iter().map(|id| parse(id)))?
        }
        body => batch_of(
            str::from_utf8(body)
                .map_err(bad_request)?
                .split_ascii_whitespace()
                .map(parse),
        )?,
    };
    let named = ids.len();
    let unknown = daemon.node.queue().settle(ids, how).await?;
    Ok(Json(Settled {
        settled: (named - unknown.len()) as u64,
        unknown: unknown.iter().map(MessageId::to_string).collect(),
    }))
}

/// Acknowledges messages, which deletes them from the queue.
#[utoipa::path(post, path = "/v1/ack",
    request_body(content((String = "text/plain"), (MessageIds = "application/json"))),
    responses((status = 200, description = "the result is durable", body = Settled), Refused))]
pub(super) async fn ack(
    State(daemon): Shared,
    headers: HeaderMap,
    body: RawBody,
) -> Answer<Settled> {
    settle(&daemon, &headers, body, Disposition::Ack).await
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct NackParams {
    /// The messages were not looked at, so the attempt does not count.
    unread: Option<bool>,
}

/// Returns leased messages to the queue. A message that keeps failing is parked.
#[utoipa::path(post, path = "/v1/nack", params(NackParams),
    request_body(content((String = "text/plain"), (MessageIds = "application/json"))),
    responses((status = 200, description = "the result is durable", body = Settled), Refused))]
pub(super) async fn nack(
    State(daemon): Shared,
    params: Params<NackParams>,
    headers: HeaderMap,
    body: RawBody,
) -> Answer<Settled> {
    let how = match params?.unread {
        Some(true) => Disposition::Unread,
        _ => Disposition::Fail,
    };
    settle(&daemon, &headers, body, how).await
}

/// Returns parked messages to the queue.
#[utoipa::path(post, path = "/v1/queue/retry",
    request_body(content((String = "text/plain"), (MessageIds = "application/json"))),
    responses((status = 200, description = "the result is durable", body = Settled), Refused))]
pub(super) async fn retry(
    State(daemon): Shared,
    headers: HeaderMap,
    body: RawBody,
) -> Answer<Settled> {
    settle(&daemon, &headers, body, Disposition::Retry).await
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct ListParams {
    /// List the parked messages instead.
    parked: Option<bool>,
    /// Include UTF-8 bodies of up to 30 KiB, and list at most 136 messages. Ignored with `parked`.
    text: Option<bool>,
    /// Only this sender's messages.
    from: Option<String>,
    /// Only messages in this namespace.
    namespace: Option<String>,
    /// The most to list. The default is 100.
    #[param(minimum = 1, maximum = 8192)]
    limit: Option<usize>,
}

/// Lists the oldest messages that wait for a consumer.
#[utoipa::path(get, path = "/v1/queue", params(ListParams),
    responses((status = 200, description = "messages without bodies", body = MessageList), Refused))]
pub(super) async fn list_queue(
    State(daemon): Shared,
    params: Params<ListParams>,
) -> Answer<MessageList> {
    let Query(params) = params?;
    let filter = filter(&daemon, params.from.as_deref(), params.namespace)?;
    let limit = count("limit", params.limit.unwrap_or(LISTED_DEFAULT))?;
    let listed = match params.parked {
        Some(true) => daemon.node.queue().parked(filter, limit).await?,
        _ if params.text == Some(true) => daemon.node.queue().peek(filter, limit).await?,
        _ => daemon.node.queue().waiting(filter, limit).await?,
    };
    let mut messages = describe(&daemon, &listed);
    for (message, queued) in messages.iter_mut().zip(&listed) {
        let whole = params.text == Some(true) && queued.body.len() as u64 == queued.bytes;
        message.text = queued.text().filter(|_| whole).map(str::to_owned);
    }
    Ok(Json(MessageList { messages }))
}
