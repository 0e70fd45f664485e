//! Reads the messages that wait for a destination, and moves them to another.

use std::collections::BTreeMap;

use data_encoding::HEXLOWER;
use overlane_runtime::delivery::BacklogMessage;
use serde::{Deserialize, Serialize};

use super::outbox::tally;
use super::types::OutboxTally;
use crate::api::extract::{Answer, bad_request};
use crate::api::state::Shared;

/// The next messages of a backlog.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct BacklogPage {
    /// The messages in their order; empty at the end.
    pub messages: Vec<BacklogEntry>,
}

/// A message that its destination has not confirmed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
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

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(in crate::api) struct ReadParams {
    /// The destination.
    to: String,
    /// Continue after this message id.
    after: Option<String>,
}

pub(in crate::api) async fn read_backlog(
    daemon: Shared,
    params: ReadParams,
) -> Answer<BacklogPage> {
    let ReadParams { to, after } = params;
    let after = after.as_deref().map(str::parse).transpose()?;
    let messages = daemon
        .node
        .outbox()
        .backlog(daemon.resolve(&to).await?, after)
        .await?;
    Ok(BacklogPage {
        messages: messages.into_iter().map(Into::into).collect(),
    })
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(in crate::api) struct MoveParams {
    /// The old destination.
    from: String,
    /// The new destination.
    to: String,
    /// Also move the messages that may have reached the old one.
    unconfirmed: Option<bool>,
}

pub(in crate::api) async fn move_backlog(
    daemon: Shared,
    params: MoveParams,
) -> Answer<OutboxTally> {
    let MoveParams {
        from,
        to,
        unconfirmed,
    } = params;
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
