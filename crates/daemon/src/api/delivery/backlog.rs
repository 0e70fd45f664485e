//! Reads the messages that wait for a destination, and moves them to another.

use std::collections::BTreeMap;

use axum::extract::{Query, State};
use data_encoding::HEXLOWER;
use overlane_runtime::delivery::BacklogMessage;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::outbox::tally;
use super::types::OutboxTally;
use crate::api::error::Refused;
use crate::api::extract::{Answer, Params, bad_request};
use crate::api::json::Json;
use crate::api::state::Shared;

/// The next messages of a backlog.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct BacklogPage {
    /// The messages in their order; empty at the end.
    pub messages: Vec<BacklogEntry>,
}

/// A message that its destination has not confirmed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct BacklogEntry {
    /// Its id.
    pub id: String,
    /// `queued`, `expired`, `expired_unconfirmed` or `unconfirmed`.
    pub state: String,
    /// Its namespace.
    pub namespace: String,
    /// Its file name, if it has one.
    pub file_name: Option<String>,
    /// Its headers.
    pub headers: BTreeMap<String, String>,
    /// The body, if it is UTF-8.
    pub text: Option<String>,
    /// Any other body, in hexadecimal.
    pub hex: Option<String>,
}

impl From<BacklogMessage> for BacklogEntry {
    fn from(
        BacklogMessage {
            id, state, message, ..
        }: BacklogMessage,
    ) -> Self {
        let text = str::from_utf8(&message.body).ok().map(str::to_owned);
        Self {
            id: id.to_string(),
            state: state.name().to_owned(),
            hex: text.is_none().then(|| HEXLOWER.encode(&message.body)),
            text,
            namespace: message.namespace,
            file_name: message.file_name,
            headers: message.headers,
        }
    }
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct ReadParams {
    /// The destination.
    to: String,
    /// Continue after this message id.
    after: Option<String>,
}

/// Reads the pending and expired messages to one destination, with their bodies.
#[utoipa::path(post, path = "/v1/backlog/read", params(ReadParams),
    responses((status = 200, description = "one page", body = BacklogPage), Refused))]
pub(super) async fn read_backlog(
    State(daemon): Shared,
    params: Params<ReadParams>,
) -> Answer<BacklogPage> {
    let Query(ReadParams { to, after }) = params?;
    let after = after.as_deref().map(str::parse).transpose()?;
    let messages = daemon
        .node
        .outbox()
        .backlog(daemon.resolve(&to).await?, after)
        .await?;
    Ok(Json(BacklogPage {
        messages: messages.into_iter().map(Into::into).collect(),
    }))
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct MoveParams {
    /// The old destination.
    from: String,
    /// The new destination.
    to: String,
    /// Also move the messages that may have reached the old one.
    unconfirmed: Option<bool>,
}

/// Sends the pending and expired messages of one destination to another instead, in their order.
#[utoipa::path(post, path = "/v1/backlog/move", params(MoveParams),
    responses((status = 200, description = "how many were moved", body = OutboxTally), Refused))]
pub(super) async fn move_backlog(
    State(daemon): Shared,
    params: Params<MoveParams>,
) -> Answer<OutboxTally> {
    let Query(MoveParams {
        from,
        to,
        unconfirmed,
    }) = params?;
    let from = daemon.resolve(&from).await?;
    let to = daemon.recipient(&to).await?;
    if from == to {
        return Err(bad_request(
            "the old and the new destination are the same account",
        ));
    }
    tally(
        daemon
            .node
            .outbox()
            .move_backlog(from, to, unconfirmed == Some(true))
            .await?,
    )
}
