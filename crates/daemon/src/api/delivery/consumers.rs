//! Consumers whose leases last as long as a connection, so that a crash returns them at once.

use std::future::ready;
use std::sync::Arc;

use axum::extract::{Query, State};
use axum::response::Response;
use futures_util::StreamExt;
use futures_util::stream::once;
use serde::Deserialize;
use utoipa::IntoParams;

use super::input::{filter, lease_time};
use super::types::ConsumerOpened;
use crate::api::error::{ApiError, Refused};
use crate::api::extract::{Answer, Params, Period};
use crate::api::inbox::parse_digest;
use crate::api::json::Json;
use crate::api::state::Shared;
use crate::api::state::consumers::Consumer;
use crate::api::streams::{line, lines};

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct ConsumerParams {
    /// Only this sender's messages.
    from: Option<String>,
    /// Only messages in this namespace. `tele.*` selects `tele` and those below it.
    namespace: Option<String>,
    /// Only messages that waited while this node was offline.
    mail: Option<bool>,
    /// Only messages that the transaction with this digest carried.
    digest: Option<String>,
    /// Skip messages that such a consumer may have seen before. They stay queued for others.
    at_most_once: Option<bool>,
    /// Go on with a sender's later messages while one waits for a retry.
    unordered: Option<bool>,
    /// Let each lease last this long instead, also after this connection closes.
    #[param(value_type = Option<String>)]
    lease: Option<Period>,
}

/// Opens a consumer for `/v1/receive`. Its leases end when this connection closes.
#[utoipa::path(get, path = "/v1/consumer", params(ConsumerParams),
    responses((status = 200, description = "one line; the stream ends when the node stops", body = ConsumerOpened, content_type = "application/x-ndjson"), Refused))]
pub(super) async fn open_consumer(
    State(daemon): Shared,
    params: Params<ConsumerParams>,
) -> Result<Response, ApiError> {
    let Query(params) = params?;
    let mut filter = filter(&daemon, params.from.as_deref(), params.namespace)?;
    filter.mail = params.mail == Some(true);
    filter.digest = params.digest.as_deref().map(parse_digest).transpose()?;
    filter.at_most_once = params.at_most_once == Some(true);
    filter.unordered = params.unordered == Some(true);
    let mut receiver = daemon.node.receiver().filter(filter);
    if let Some(lease) = params.lease {
        receiver = receiver.lease(lease_time(lease)?);
    }
    let receiver = Arc::new(Consumer::new(receiver));
    let consumer = daemon.consumers.register(&receiver);
    let mut stopping = daemon.stopping.clone();
    let end = async move {
        drop(stopping.wait_for(|stopping| *stopping).await);
        drop(receiver);
        None
    };
    let opened = once(ready(line(&ConsumerOpened { consumer })));
    Ok(lines(opened.chain(once(end).filter_map(ready))))
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct StopConsumerParams {
    /// A consumer from `/v1/consumer`.
    consumer: String,
}

/// Ends a consumer's wait in `/v1/receive`, and leases it nothing more. It can then settle what it
/// holds and close, without a failure being counted for a message that it never saw.
#[utoipa::path(post, path = "/v1/consumer/stop", params(StopConsumerParams),
    responses((status = 200, description = "the consumer", body = ConsumerOpened), Refused))]
pub(super) async fn stop_consumer(
    State(daemon): Shared,
    params: Params<StopConsumerParams>,
) -> Answer<ConsumerOpened> {
    let Query(StopConsumerParams { consumer }) = params?;
    daemon.consumers.get(&consumer)?.stopped.send_replace(true);
    Ok(Json(ConsumerOpened { consumer }))
}
