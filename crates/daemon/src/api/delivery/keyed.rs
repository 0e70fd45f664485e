//! `/v1/send` and `/v1/upload` with an `Idempotency-Key`, which only the outbox can honour.

use std::time::Duration;

use axum::body::Bytes;
use serde::Serialize;

use super::input::{Goal, new_message};
use super::outbox::accept;
use crate::api::error::ApiError;
use crate::api::extract::bad_request;
use crate::api::names::ClassName;
use crate::api::state::Daemon;
use crate::api::types::{SendReceipt, UploadRequest};

/// The least time that these routes wait for the first attempt, which gives the digest.
const ATTEMPT_WAIT_MS: u64 = 10_000;

/// The usual response, with the outbox's fields. A message that is not signed yet has an empty
/// digest and sequence 0.
#[derive(Serialize)]
pub(in crate::api) struct KeyedReceipt {
    #[serde(flatten)]
    receipt: SendReceipt,
    id: String,
    state: String,
    duplicate: bool,
}

pub(in crate::api) async fn send(
    daemon: &Daemon,
    request: UploadRequest,
    key: String,
    body: Bytes,
) -> Result<KeyedReceipt, ApiError> {
    if request.plain || request.class != ClassName::Application {
        return Err(bad_request(
            "Idempotency-Key needs the outbox, which carries only sealed application messages: remove \"plain\" and \"class\", or the header",
        ));
    }
    let (goal, wait_ms) = match request.receipt_ms {
        0 => (Goal::Settled, request.wait_ms.max(ATTEMPT_WAIT_MS)),
        receipt_ms => (Goal::Receipt, receipt_ms),
    };
    crate::api::ready::hold_ms(request.wait_ms, wait_ms);
    let to = daemon.recipient(&request.destination).await?;
    let mut message = new_message(body, Some(request.namespace), None)?;
    (message.key, message.alone) = (Some(key), true);
    daemon
        .await_dial(to, Duration::from_millis(request.wait_ms))
        .await;
    let status = accept(daemon, to, message).await?;
    let status = daemon
        .follow(status, goal, Duration::from_millis(wait_ms))
        .await;
    Ok(KeyedReceipt {
        receipt: SendReceipt {
            arrived: status.arrived(),
            stream: status.stream,
            sequence: status.sequence.unwrap_or_default(),
            digest: status.digest.unwrap_or_default(),
            signed: String::new(),
            disturbed: status.disturbed,
            receipt: status.receipt,
            outcome: None,
        },
        id: status.id,
        state: status.state,
        duplicate: status.duplicate,
    })
}
