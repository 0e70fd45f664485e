//! Consumers whose leases last as long as a connection, so that a crash returns them at once.

use std::sync::Arc;

use axum::response::Response;
use serde::Deserialize;

use super::input::{filter, lease_time};
use super::types::ConsumerOpened;
use crate::api::caller::Caller;
use crate::api::error::ApiError;
use crate::api::extract::{Answer, Period, bad_request};
use crate::api::state::Shared;
use crate::api::state::consumers::Consumer;
use crate::api::streams::{heartbeat_interval, held_open, line, repeated};

const NAME_MAX_BYTES: usize = 128;

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(in crate::api) struct ConsumerParams {
    /// Only this sender's messages.
    from: Option<String>,
    /// Only messages in this namespace. `tele.*` selects `tele` and those below it. Without it, the messages of
    /// declared applications are left out.
    namespace: Option<String>,
    /// Go on with a sender's later messages while one waits for a retry.
    unordered: Option<bool>,
    /// Whether it takes requests. The default is true; a consumer that never replies sets it to false.
    requests: Option<bool>,
    /// Let each lease last this long instead, also after this connection closes.
    #[cfg_attr(test, param(value_type = Option<String>))]
    lease: Option<Period>,
    /// What `/v1/consumers` calls it, in 1 to 128 bytes.
    name: Option<String>,
    /// Repeat the line at this interval, from 1 s to 1 h, so that a proxy or client keeps the connection open.
    #[cfg_attr(test, param(value_type = Option<String>))]
    heartbeat: Option<Period>,
}

pub(in crate::api) async fn open_consumer(
    daemon: Shared,
    caller: Caller,
    params: ConsumerParams,
) -> Result<Response, ApiError> {
    let name = params.name.map(|name| name.trim().to_owned());
    if name
        .as_ref()
        .is_some_and(|name| !(1..=NAME_MAX_BYTES).contains(&name.len()))
    {
        return Err(bad_request(format!(
            "a consumer's name must have 1 to {NAME_MAX_BYTES} bytes"
        )));
    }
    let heartbeat = heartbeat_interval(params.heartbeat)?;
    let mut filter = filter(&daemon, params.from.as_deref(), params.namespace).await?;
    filter.unordered = params.unordered == Some(true);
    filter.except_requests = params.requests == Some(false);
    let mut receiver = daemon.node.receiver().filter(filter);
    if let Some(lease) = params.lease {
        receiver = receiver.lease(lease_time(lease)?);
    }
    let receiver = Arc::new(Consumer::new(
        receiver,
        name,
        caller.pid.filter(|pid| *pid > 0),
    ));
    let consumer = daemon.consumers.register(&receiver);
    let opened = ConsumerOpened { consumer };
    Ok(match heartbeat {
        Some(interval) => repeated(&daemon, opened, interval, receiver),
        None => held_open(&daemon, line(&opened), receiver),
    })
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(in crate::api) struct StopConsumerParams {
    /// A consumer from `/v1/consumer`.
    consumer: String,
}

pub(in crate::api) async fn stop_consumer(
    daemon: Shared,
    params: StopConsumerParams,
) -> Answer<ConsumerOpened> {
    let StopConsumerParams { consumer } = params;
    daemon.consumers.get(&consumer)?.stopped.send_replace(true);
    Ok(ConsumerOpened { consumer })
}
