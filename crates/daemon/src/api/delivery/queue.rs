//! Leases and lists the messages of the receive queue.

use std::collections::HashMap;
use std::num::NonZeroUsize;
use std::pin::pin;
use std::time::Duration;

use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use data_encoding::HEXLOWER;
use futures_util::future::{FutureExt, maybe_done};
use overlane_batch::leased::encode_published;
use overlane_runtime::deadline::Deadline;
use overlane_runtime::delivery::{Disposition, Outlook, QueuedMessage, Receiver};
use percent_encoding::utf8_percent_encode;
use serde::Deserialize;
use tokio::time::sleep;

use super::input::{LISTED_DEFAULT, count, filter, lease_time};
use super::types::{MessageList, ReceivedMessage, id_text};
use crate::api::body::ByteString;
use crate::api::client::ESCAPED;
use crate::api::error::ApiError;
use crate::api::extract::{Answer, Period, RawBody, bad_request};
use crate::api::format::Format;
use crate::api::report;
use crate::api::state::{Daemon, Shared, stopped};

/// Room for the fields of a message in a response, apart from its body.
const DESCRIPTION_BYTES: usize = 320;

const WAIT_DEFAULT: Duration = Duration::from_secs(5);

pub(super) const LEASE_DEFAULT: Duration = Duration::from_secs(30);

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(in crate::api) struct ReceiveParams {
    /// The most messages to lease. The default is 1.
    #[cfg_attr(test, param(minimum = 1, maximum = 8192))]
    max: Option<usize>,
    /// How long to wait for the first message. The default is `5s`.
    #[cfg_attr(test, param(value_type = Option<String>))]
    wait: Option<Period>,
    /// A message that is not acknowledged within this time is redelivered. The default is `30s`.
    #[cfg_attr(test, param(value_type = Option<String>))]
    lease: Option<Period>,
    /// Only this sender's messages.
    from: Option<String>,
    /// Only messages in this namespace. `tele.*` selects `tele` and those below it. Without it, the messages of
    /// declared applications are left out.
    namespace: Option<String>,
    /// Go on with a sender's later messages while one waits for a retry.
    unordered: Option<bool>,
    /// A consumer from `/v1/consumer`, instead of `lease`, `from`, `namespace` and `unordered`.
    consumer: Option<String>,
    /// With `consumer`: lease nothing while it holds this many messages.
    #[cfg_attr(test, param(value_type = Option<usize>, minimum = 1))]
    max_unacked: Option<NonZeroUsize>,
    /// Respond with the body of one message, and describe it in the headers `Overlane-Id`,
    /// `Overlane-Lease`, `Overlane-From`, `Overlane-Attempt` and `Overlane-Namespace` (percent-encoded).
    /// Each of its own headers is an `Overlane-Header`, and a request has `Overlane-Timeout-Ms`.
    raw: Option<bool>,
    /// Include the transaction that carried each message. This is slower.
    transaction: Option<bool>,
    /// First acknowledge the messages that the request body lists, as for `/v1/ack`. That is durable
    /// before a successful response.
    ack: Option<bool>,
}

pub(in crate::api) async fn receive(
    daemon: Shared,
    params: ReceiveParams,
    format: Format,
    headers: HeaderMap,
    body: RawBody,
) -> Result<Response, ApiError> {
    let acked = match body? {
        body if matches!(body.trim_ascii(), b"" | b"{}") => None,
        body if params.ack == Some(true) => Some(super::settle::message_ids(&headers, Ok(body))?),
        _ => {
            return Err(bad_request(
                "options go in the query, as in /v1/receive?max=10&wait=5s",
            ));
        }
    };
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
    crate::api::ready::hold(wait);
    let options = (
        params.lease,
        params.from,
        params.namespace,
        params.unordered,
    );
    // It is submitted now, so that it shares a commit with the new leases.
    let acked = acked.map(|ids| daemon.node.queue().settle(ids, Disposition::Ack));
    let (leased, outlook) = match (params.consumer, options) {
        (Some(name), (None, None, None, None)) => {
            let consumer = daemon.consumers.get(&name)?;
            let mut receiver = consumer.receiver.lock().await;
            receiver.filter_mut().max_unacked = params.max_unacked.map(|it| it.get());
            let mut stopped = consumer.stopped.subscribe();
            let polled = tokio::select! {
                biased;
                _ = stopped.wait_for(|stopped| *stopped) => None,
                polled = poll(&daemon, &mut receiver, max, wait) => Some(polled),
            };
            match polled {
                Some(Ok((leased, None))) if params.max_unacked.is_some() => {
                    (leased, Some(receiver.outlook().await?))
                }
                Some(polled) => polled?,
                None => {
                    receiver.pause();
                    // This is answered after a batch in flight, which is then back in the queue.
                    let outlook = receiver.outlook().await?;
                    daemon.consumers.get(&name)?;
                    (Vec::new(), Some(outlook))
                }
            }
        }
        (Some(_), _) => {
            return Err(bad_request(
                "a consumer has its own filter and leases: remove lease, from, namespace and unordered",
            ));
        }
        (None, _) if params.max_unacked.is_some() => {
            return Err(bad_request(
                "max_unacked counts a consumer's leases: open one with GET /v1/consumer",
            ));
        }
        (None, (lease, from, namespace, unordered)) => {
            let lease = lease.map_or(Ok(LEASE_DEFAULT), lease_time)?;
            let mut filter = filter(&daemon, from.as_deref(), namespace).await?;
            filter.unordered = unordered == Some(true);
            let mut receiver = daemon.node.receiver().filter(filter).lease(lease);
            poll(&daemon, &mut receiver, max, wait).await?
        }
    };
    if let Some(acked) = acked {
        acked.await?;
    }
    if raw {
        return Ok(raw_response(leased.first()));
    }
    let retry_in_ms = outlook
        .filter(|_| leased.is_empty())
        .and_then(|it| it.retry_in_ms);
    let stuck = outlook
        .filter(|_| leased.is_empty())
        .and_then(|outlook| outlook.stuck);
    let unacked = params.max_unacked.and(outlook).map(|it| it.unacked as u64);
    let bytes = leased
        .iter()
        .map(|it| it.body.len() + DESCRIPTION_BYTES)
        .sum();
    let (encoding, kind) = format.encoding();
    if outlook.is_none()
        && params.transaction != Some(true)
        && let Some(body) = encode_published(
            &leased,
            encoding,
            &|did| daemon.name_of(did),
            &|did| daemon.published_name(did),
            bytes,
        )
    {
        return Ok(([(CONTENT_TYPE, kind)], body).into_response());
    }
    let mut messages = describe(&daemon, &leased);
    for (message, queued) in messages.iter_mut().zip(leased) {
        message.lease = Some(id_text(queued.lease));
        let delivery = (params.transaction == Some(true)).then(|| queued.to_delivery());
        if let Some(Ok(delivery)) = delivery {
            message.transaction = Some(Box::new(report::message(&delivery)));
        } else if format == Format::Cbor {
            message.body = Some(ByteString(queued.body.clone()));
        } else if let Some(text) = queued.text() {
            message.text = Some(text.to_owned());
        } else {
            message.hex = Some(HEXLOWER.encode(&queued.body));
        }
    }
    let leased = MessageList {
        messages,
        retry_in_ms,
        stuck: stuck.map(id_text),
        unacked,
    };
    Ok(format.respond(&leased, bytes))
}

/// Leases messages, or else reports why none is available. `wait` begins once the node has read its mail.
async fn poll(
    daemon: &Daemon,
    receiver: &mut Receiver,
    max: usize,
    wait: Duration,
) -> Result<(Vec<QueuedMessage>, Option<Outlook>), ApiError> {
    if !wait.is_zero() {
        let mut caught_up = pin!(maybe_done(receiver.caught_up()));
        // A paced reader that holds messages is not idle. It must return in time to extend their leases.
        let is_busy = receiver.filter_mut().max_unacked.is_some()
            && caught_up.as_mut().now_or_never().is_none()
            && receiver.outlook().await?.unacked > 0;
        let idle = async {
            if !is_busy {
                caught_up.await;
            }
            sleep(Deadline::cap(wait)).await;
        };
        tokio::select! {
            biased;
            () = stopped(daemon.stopping.clone()) => {}
            messages = receiver.batch(max, true) => return Ok((messages?, None)),
            () = idle => {}
        }
    }
    if *daemon.stopping.borrow() {
        return Err(ApiError::Stopping);
    }
    // Requested first, so that a retry that comes due meanwhile is in one of the two responses.
    let outlook = receiver.outlook();
    // This ends the waiting request, and keeps a slow disk from looking like an empty queue.
    let messages = receiver.batch(max, false).await?;
    if !messages.is_empty() {
        return Ok((messages, None));
    }
    if !daemon.node.queue().has_read_inbox() {
        Deadline::note_stale();
    }
    Ok((messages, Some(outlook.await?)))
}

fn raw_response(message: Option<&QueuedMessage>) -> Response {
    let Some(message) = message else {
        return StatusCode::NO_CONTENT.into_response();
    };
    let headers = [
        ("overlane-id", message.id.to_string()),
        ("overlane-lease", message.lease.to_string()),
        ("overlane-from", message.from.to_string()),
        ("overlane-attempt", message.attempt.to_string()),
        (
            "overlane-namespace",
            utf8_percent_encode(message.namespace(), ESCAPED).to_string(),
        ),
    ];
    let mut more = super::requests::raw_headers(&message.headers());
    if let Some(timeout_ms) = message.timeout_ms {
        more.insert("overlane-timeout-ms", timeout_ms.into());
    }
    (headers, more, message.body.clone()).into_response()
}

/// The messages without their bodies.
fn describe(daemon: &Daemon, messages: &[QueuedMessage]) -> Vec<ReceivedMessage> {
    let mut described = Vec::with_capacity(messages.len());
    for run in messages.chunk_by(|a, b| a.from == b.from) {
        let mut from = None;
        let from_name = run.first().and_then(|it| daemon.name_of(it.from));
        let published = run
            .first()
            .and_then(|message| daemon.published_name(message.from));
        described.extend(run.iter().map(|message| {
            ReceivedMessage {
                id: id_text(message.id),
                from: from
                    .get_or_insert_with(|| HEXLOWER.encode(&message.from.0))
                    .clone(),
                from_name: from_name.clone(),
                from_published_name: published.clone(),
                namespace: message.namespace().to_owned(),
                file_name: message.file_name().map(str::to_owned),
                headers: message.headers(),
                request: message.is_request(),
                timeout_ms: message.timeout_ms,
                attempt: message.attempt,
                lease: None,
                failures: Some(message.failures).filter(|it| *it > 0),
                reason: message.reason.clone(),
                retry_in_ms: message.retry_in_ms,
                parked: message.parked,
                stuck: message.stuck,
                bytes: message.bytes,
                received_ms: message.source.received_ms,
                sealed: message.source.sealed,
                text: None,
                hex: None,
                body: None,
                transaction: None,
            }
        }));
    }
    described
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(in crate::api) struct ListParams {
    /// List the parked messages instead.
    parked: Option<bool>,
    /// Only the message with this id, in any state. With `text`, it has its whole body.
    id: Option<String>,
    /// Include UTF-8 bodies of up to 30 KiB, and list at most 136 messages. With `parked`, the first
    /// 136 have their bodies, binary ones in `hex`.
    text: Option<bool>,
    /// Only this sender's messages.
    from: Option<String>,
    /// Only messages in this namespace. `tele.*` selects `tele` and those below it.
    namespace: Option<String>,
    /// The most to list. The default is 100.
    #[cfg_attr(test, param(minimum = 1, maximum = 8192))]
    limit: Option<usize>,
}

pub(in crate::api) async fn list_queue(daemon: Shared, params: ListParams) -> Answer<MessageList> {
    let filter = filter(&daemon, params.from.as_deref(), params.namespace).await?;
    let limit = count("limit", params.limit.unwrap_or(LISTED_DEFAULT))?;
    let (queue, bodies) = (daemon.node.queue(), params.text == Some(true));
    let listed = match (&params.id, params.parked == Some(true)) {
        (Some(id), _) => Vec::from_iter(queue.get(id.parse()?, bodies).await?),
        (None, true) if bodies => {
            let peeked = queue.peek_parked(filter.clone(), limit).await?;
            let mut peeked: HashMap<_, _> = peeked.into_iter().map(|it| (it.id, it)).collect();
            let parked = queue.parked(filter, limit).await?.into_iter();
            parked
                .map(|it| peeked.remove(&it.id).unwrap_or(it))
                .collect()
        }
        (None, true) => queue.parked(filter, limit).await?,
        (None, false) if bodies => queue.peek(filter, limit).await?,
        (None, false) => queue.waiting(filter, limit).await?,
    };
    let mut messages = describe(&daemon, &listed);
    for (message, queued) in messages.iter_mut().zip(&listed) {
        if bodies && queued.body.len() as u64 == queued.bytes {
            message.text = queued.text().map(str::to_owned);
            if message.text.is_none() && (queued.parked || params.id.is_some()) {
                message.hex = Some(HEXLOWER.encode(&queued.body));
            }
        }
    }
    Ok(MessageList {
        messages,
        retry_in_ms: None,
        stuck: None,
        unacked: None,
    })
}
