//! Sends one message to many recipients, and reports their states under one id.

use std::time::Duration;

use axum::http::HeaderMap;
use axum::response::Response;
use overlane_core::Did;
use overlane_runtime::deadline::Deadline;
use overlane_runtime::delivery::{FanoutStatus, Until};
use serde::Deserialize;

use super::headers::WithHeaders;
use super::input::{Goal, new_message};
use super::types::{MessageStatus, RecipientStatus, id_text};
use crate::api::error::ApiError;
use crate::api::extract::{Period, RawBody, bad_request, idempotency_key};
use crate::api::format::Format;
use crate::api::state::{Daemon, Shared};

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(in crate::api) struct ManyParams {
    /// Send to every other member of the private overlay.
    all: Option<bool>,
    /// Send to every contact with this tag instead.
    tag: Option<String>,
    /// A label that consumers can filter by. The default is `text`.
    namespace: Option<String>,
    /// The name to save the body under, such as `photo.jpg`: one path component.
    file_name: Option<String>,
    /// How long to retransmit, such as `90s` or `12h`. The default is `outbox.ttl_ms`, usually `7d`.
    #[cfg_attr(test, param(value_type = Option<String>))]
    ttl: Option<Period>,
    /// How long to wait for the outcomes. By default the response comes once all are durable.
    #[cfg_attr(test, param(value_type = Option<String>))]
    wait: Option<Period>,
    /// What to wait for: `settled`, or by default `final`.
    #[cfg_attr(test, param(inline))]
    until: Option<Goal>,
}

pub(in crate::api) async fn send_many(
    daemon: Shared,
    WithHeaders(params, message_headers): WithHeaders<ManyParams>,
    format: Format,
    headers: HeaderMap,
    body: RawBody,
) -> Result<Response, ApiError> {
    // The send would wait by itself, but the report of those left out must match it.
    if !daemon.node.members().ready().await {
        Deadline::note_stale();
    }
    let (members, contacts) = (daemon.node.members(), daemon.node.contacts().list());
    let (audience, mut left_out) = match (params.all, params.tag.as_deref()) {
        (Some(true), None) => (members.everyone()?, Vec::new()),
        (None | Some(false), Some(tag)) => (members.with_tag(tag)?, contacts.tagged(tag)?),
        _ => return Err(bad_request("give either all=true or tag=TAG")),
    };
    left_out.retain(|did| audience.recipients.binary_search(did).is_err());
    let goal = params.until.unwrap_or_default();
    if goal == Goal::Receipt {
        return Err(bad_request(
            "a message to many gets no receipt: use until=final",
        ));
    }
    let mut message = new_message(body?, params.namespace, params.ttl)?;
    (message.file_name, message.headers) = (params.file_name, message_headers);
    message.key = idempotency_key(&headers)?;
    let status = daemon.node.outbox().send_many(audience, message).await?;
    let wait = params.wait.unwrap_or_default().0;
    let mut status = daemon.follow_fanout(status, goal, wait).await;
    if !status.duplicate {
        status.left_out = left_out.iter().map(Did::to_string).collect();
    }
    Ok(format.respond(&status, 0))
}

impl Daemon {
    /// The states of a fan-out once every message reaches the goal or the time is up.
    pub(super) async fn follow_fanout(
        &self,
        mut status: FanoutStatus,
        goal: Goal,
        wait: Duration,
    ) -> MessageStatus {
        let (fanout, duplicate) = (self.node.outbox().fanout(status.id), status.duplicate);
        if !wait.is_zero() && !status.state().is_final() {
            let reached = self.within(wait, async {
                if goal != Goal::Settled {
                    return fanout.status(Until::Final).await.ok();
                }
                // The last recipient starts last, so the other queries seldom have to wait.
                for recipient in status.recipients.iter().rev() {
                    if !recipient.state.is_final() {
                        self.settled(recipient).await?;
                    }
                }
                None
            });
            status = match reached.await.flatten() {
                Some(reached) => reached,
                None => fanout.status(Until::Now).await.unwrap_or(status),
            };
        }
        status.duplicate = duplicate;
        self.fanout_status(status)
    }

    pub(super) fn fanout_status(&self, status: FanoutStatus) -> MessageStatus {
        let contacts = self.node.contacts().list();
        let recipients = status.recipients.iter().map(|it| RecipientStatus {
            id: id_text(it.id),
            to: it.to.to_string(),
            to_name: contacts.display_name(it.to),
            to_published_name: contacts.published_name(it.to),
            state: it.state.name().to_owned(),
            problem: it.problem.map(str::to_owned),
            only_here: matches!(&it.held_by[..], [hold] if hold.by == self.node.did()),
            server_until_ms: it.server_until_ms,
            server: it.server.map(|server| server.to_string()),
        });
        let exclusion = if status.state().is_final() {
            None
        } else {
            self.node.members().exclusion()
        };
        MessageStatus {
            id: id_text(status.id),
            to: status.audience.clone(),
            to_name: None,
            to_published_name: None,
            state: status.state().name().to_owned(),
            duplicate: status.duplicate,
            problem: exclusion.map(|(code, _)| code),
            held_by: Vec::new(),
            server_until_ms: None,
            server: None,
            stream: String::new(),
            sequence: None,
            digest: None,
            disturbed: false,
            pending: None,
            excerpt: None,
            receipt: None,
            retried_as: None,
            arrived: false,
            local: false,
            recipients: recipients.collect(),
            left_out: Vec::new(),
        }
    }
}
