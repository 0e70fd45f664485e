//! Sends one message through the outbox, and lists, shows, cancels and retries sent messages.

use axum::http::HeaderMap;
use axum::response::Response;
use overlane_core::Did;
use overlane_runtime::delivery::{DeliveryError, NewMessage, SendStatus, Tally, Until};
use serde::Deserialize;

use super::headers::WithHeaders;
use super::input::{Goal, LISTED_DEFAULT, count, new_message};
use super::types::{ExcerptReport, MessageStatus, OutboxList, OutboxTally};
use crate::api::checks::EXCERPTS_MAX;
use crate::api::error::ApiError;
use crate::api::extract::{Answer, Period, RawBody, idempotency_key};
use crate::api::format::Format;
use crate::api::state::{Daemon, Shared};

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(in crate::api) struct SendParams {
    /// The destination: 40 hexadecimal digits, `did:key:z…` or `self`.
    to: String,
    /// A label that consumers can filter by. The default is `text`.
    namespace: Option<String>,
    /// The name to save the body under, such as `photo.jpg`: one path component.
    file_name: Option<String>,
    /// How long to retransmit, such as `90s` or `12h`. The default is `outbox.ttl_ms`, usually `7d`.
    #[cfg_attr(test, param(value_type = Option<String>))]
    ttl: Option<Period>,
    /// How long to wait for the outcome. By default the response comes once the message is durable.
    #[cfg_attr(test, param(value_type = Option<String>))]
    wait: Option<Period>,
    /// What to wait for. The default is `final`.
    #[cfg_attr(test, param(inline))]
    until: Option<Goal>,
    /// Give the message a transaction of its own, and so a digest.
    alone: Option<bool>,
    /// How long to wait, before accepting the message, for a link that is coming up.
    #[cfg_attr(test, param(value_type = Option<String>))]
    dial_wait: Option<Period>,
}

pub(in crate::api) async fn send_message(
    daemon: Shared,
    WithHeaders(params, message_headers): WithHeaders<SendParams>,
    format: Format,
    headers: HeaderMap,
    body: RawBody,
) -> Result<Response, ApiError> {
    let to = daemon.recipient(&params.to).await?;
    let goal = params.until.unwrap_or_default();
    if goal == Goal::Receipt && to == daemon.node.did() {
        return Err(DeliveryError::ReceiptFromItself.into());
    }
    let mut message = new_message(body?, params.namespace, params.ttl)?;
    (message.file_name, message.headers) = (params.file_name, message_headers);
    message.key = idempotency_key(&headers)?;
    message.alone = params.alone == Some(true) || goal == Goal::Receipt;
    daemon
        .await_dial(to, params.dial_wait.unwrap_or_default().0)
        .await;
    let status = accept(&daemon, to, message).await?;
    let wait = params.wait.unwrap_or_default().0;
    Ok(format.respond(&daemon.follow(status, goal, wait).await, 0))
}

pub(super) async fn accept(
    daemon: &Daemon,
    to: Did,
    message: NewMessage,
) -> Result<SendStatus, ApiError> {
    let mut statuses = daemon.node.outbox().send(to, vec![message]).await?;
    statuses.pop().ok_or(ApiError::Stopping)
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(in crate::api) struct ListParams {
    /// Only messages to this destination.
    to: Option<String>,
    /// List those that ended without a confirmed delivery instead: those of the last 7 days, and all that can be retried.
    failed: Option<bool>,
    /// Like `failed`, with only the `retryable` ones and those that their destination has rejected or lost.
    unresolved: Option<bool>,
    /// Like `failed`, with only those that have their body, and were neither sent again nor confirmed later.
    retryable: Option<bool>,
    /// Include an `excerpt` of each body that is still here. An application's token cannot ask for this.
    text: Option<bool>,
    /// Continue after this message id.
    after: Option<String>,
    /// The most to list. The default is 100.
    #[cfg_attr(test, param(minimum = 1, maximum = 8192))]
    limit: Option<usize>,
}

pub(in crate::api) async fn list_outbox(daemon: Shared, params: ListParams) -> Answer<OutboxList> {
    let to = daemon.resolve_optional(params.to.as_deref()).await?;
    let after = params.after.as_deref().map(str::parse).transpose()?;
    let limit = count("limit", params.limit.unwrap_or(LISTED_DEFAULT))?;
    let outbox = daemon.node.outbox();
    let listed = match (params.unresolved, params.failed) {
        _ if params.retryable == Some(true) => outbox.retryable(to, after, limit).await?,
        (Some(true), _) => outbox.unresolved(to, after, limit).await?,
        (_, Some(true)) => outbox.failed(to, after, limit).await?,
        _ => outbox.pending(to, after, limit).await?,
    };
    let messages = if params.text == Some(true) {
        daemon.with_excerpts(listed).await?
    } else {
        listed
            .into_iter()
            .map(|status| daemon.message_status(status))
            .collect()
    };
    Ok(OutboxList { messages })
}

impl Daemon {
    async fn with_excerpts(
        &self,
        statuses: Vec<SendStatus>,
    ) -> Result<Vec<MessageStatus>, DeliveryError> {
        let ids = statuses.iter().map(|status| status.id).collect();
        let excerpts = self.node.outbox().excerpts(ids).await?;
        let messages = statuses
            .into_iter()
            .zip(excerpts)
            .map(|(status, excerpt)| MessageStatus {
                excerpt: excerpt.map(|excerpt| ExcerptReport {
                    accepted_ms: excerpt.accepted_ms,
                    bytes: excerpt.bytes,
                    file_name: excerpt.file_name,
                    text: excerpt.text,
                }),
                ..self.message_status(status)
            });
        Ok(messages.collect())
    }

    /// The messages that were not delivered; none if the store has failed. Only the first [`EXCERPTS_MAX`] get an excerpt.
    pub(in crate::api) async fn failed_messages(&self, limit: usize) -> Vec<MessageStatus> {
        let failed = self.node.outbox().failed(None, None, limit).await;
        let mut first = failed.unwrap_or_default();
        let rest = first.split_off(first.len().min(EXCERPTS_MAX));
        let mut messages = self.with_excerpts(first).await.unwrap_or_default();
        messages.extend(rest.into_iter().map(|status| self.message_status(status)));
        messages
    }
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(in crate::api) struct ShowParams {
    /// How long to wait for the outcome, such as `5s`. The default is not to wait.
    #[cfg_attr(test, param(value_type = Option<String>))]
    wait: Option<Period>,
    /// What to wait for. The default is `final`.
    #[cfg_attr(test, param(inline))]
    until: Option<Goal>,
}

pub(in crate::api) async fn show_message(
    daemon: Shared,
    params: ShowParams,
    id: String,
) -> Answer<MessageStatus> {
    let ShowParams { wait, until } = params;
    let id = id.parse()?;
    let (goal, wait) = (until.unwrap_or_default(), wait.unwrap_or_default().0);
    let outbox = daemon.node.outbox();
    Ok(match outbox.status(id, Until::Now).await {
        Err(DeliveryError::Unknown(_)) => {
            let status = outbox.fanout(id).status(Until::Now).await?;
            daemon.follow_fanout(status, goal, wait).await
        }
        status => daemon.follow(status?, goal, wait).await,
    })
}

pub(in crate::api) async fn cancel_message(daemon: Shared, id: String) -> Answer<MessageStatus> {
    let id = id.parse()?;
    let outbox = daemon.node.outbox();
    Ok(match outbox.cancel(id).await {
        Err(DeliveryError::Unknown(_)) => daemon.fanout_status(outbox.fanout(id).cancel().await?),
        status => daemon.message_status(status?),
    })
}

pub(super) fn tally(tally: Tally) -> Answer<OutboxTally> {
    Ok(OutboxTally {
        messages: tally.messages,
        unconfirmed: tally.unconfirmed,
    })
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(in crate::api) struct DestinationParams {
    /// The destination.
    to: String,
}

pub(in crate::api) async fn cancel_all(
    daemon: Shared,
    params: DestinationParams,
) -> Answer<OutboxTally> {
    let to = daemon.resolve(&params.to).await?;
    tally(daemon.node.outbox().cancel_all(to).await?)
}

pub(in crate::api) async fn retry_message(daemon: Shared, id: String) -> Answer<MessageStatus> {
    let id = id.parse()?;
    let outbox = daemon.node.outbox();
    Ok(match outbox.retry(id).await {
        Err(DeliveryError::Unknown(_)) => daemon.fanout_status(outbox.fanout(id).retry().await?),
        status => daemon.message_status(status?),
    })
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(in crate::api) struct RetryParams {
    /// The destination.
    to: String,
    /// Also retry the messages that may have arrived, and so may arrive twice.
    unconfirmed: Option<bool>,
}

pub(in crate::api) async fn retry_all(daemon: Shared, params: RetryParams) -> Answer<OutboxTally> {
    let RetryParams { to, unconfirmed } = params;
    let (outbox, to) = (daemon.node.outbox(), daemon.resolve(&to).await?);
    tally(outbox.retry_all(to, unconfirmed == Some(true)).await?)
}

pub(in crate::api) async fn discard_message(daemon: Shared, id: String) -> Answer<OutboxTally> {
    tally(daemon.node.outbox().discard(id.parse()?).await?)
}

pub(in crate::api) async fn discard_all(
    daemon: Shared,
    params: DestinationParams,
) -> Answer<OutboxTally> {
    let to = daemon.resolve(&params.to).await?;
    tally(daemon.node.outbox().discard_all(to).await?)
}
