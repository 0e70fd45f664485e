//! Consumers whose leases last as long as a connection, so that a crash returns them at once.

use std::collections::HashMap;
use std::future::ready;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::SystemTime;

use axum::extract::{Query, State};
use axum::response::Response;
use futures_util::StreamExt;
use futures_util::stream::once;
use overlane_runtime::delivery::Receiver;
use serde::Deserialize;
use utoipa::IntoParams;

use super::ConsumerOpened;
use super::input::{Params, filter};
use crate::api::ApiError;
use crate::api::inbox::parse_digest;
use crate::api::openapi::Refused;
use crate::api::server::Shared;
use crate::api::streams::{line, lines};

type Consumer = tokio::sync::Mutex<Receiver>;

/// The open consumers. Their connections own them.
#[derive(Default)]
pub(in crate::api) struct Consumers(Mutex<Registry>);

#[derive(Default)]
struct Registry {
    opened: u64,
    by_name: HashMap<String, Weak<Consumer>>,
}

impl Consumers {
    fn register(&self, consumer: &Arc<Consumer>) -> String {
        let mut registry = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        registry.by_name.retain(|_, it| it.strong_count() > 0);
        registry.opened += 1;
        // The time keeps a name from before a restart from matching a new consumer.
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let name = format!("{:x}-{}", now.as_micros(), registry.opened);
        registry
            .by_name
            .insert(name.clone(), Arc::downgrade(consumer));
        name
    }

    pub(super) fn get(&self, name: &str) -> Result<Arc<Consumer>, ApiError> {
        let registry = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        registry
            .by_name
            .get(name)
            .and_then(Weak::upgrade)
            .ok_or(ApiError::NoSuchConsumer)
    }
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct ConsumerParams {
    /// Only this sender's messages.
    from: Option<String>,
    /// Only messages in this namespace.
    namespace: Option<String>,
    /// Only messages that waited while this node was offline.
    mail: Option<bool>,
    /// Only messages that the transaction with this digest carried.
    digest: Option<String>,
    /// Skip messages that such a consumer may have seen before. They stay queued for others.
    at_most_once: Option<bool>,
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
    let receiver = Arc::new(Consumer::new(daemon.node.receiver().filter(filter)));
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
