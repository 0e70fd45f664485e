//! Uploads a large raw body, and responds with a line per progress step. If the client disconnects
//! before the last line, the message is cancelled, unless all of it is already queued on a link.

use axum::body::Bytes;
use axum::http::HeaderMap;
use axum::response::Response;
use futures_util::stream::unfold;
use overlane_core::Class;
use overlane_core::transaction::{Message, Namespace};
use overlane_core::wire::bounds::FRAME_MAX_BYTES;
use overlane_runtime::Progress;
use overlane_runtime::internal::Internals;
use tokio::sync::{mpsc, watch};

use super::body::unsupported;
use super::error::ApiError;
use super::extract::{REQUEST_MAX_BYTES, RawBody};
use super::handlers::refuse_idempotency_key;
use super::object::Object;
use super::state::{Shared, sealing};
use super::streams::{line, lines};
use super::types::{Refusal, UploadLine, UploadRequest};

/// The number of buffered progress lines. A slow client delays only itself.
const LINES_MAX: usize = 16;

pub(super) async fn upload(
    daemon: Shared,
    headers: HeaderMap,
    request: RawBody,
) -> Result<Response, ApiError> {
    let request = request?;
    let bad = |cause: String| ApiError::BadRequest { cause };
    let mut head = request.iter().take(REQUEST_MAX_BYTES);
    let end = head.position(|&byte| byte == b'\n').ok_or_else(|| {
        bad(format!(
            "the body must be preceded by one line of JSON, of at most {REQUEST_MAX_BYTES} bytes"
        ))
    })?;
    let asked = request.slice(..end);
    // The raw body follows at once, so the line cannot end with the two bytes of a line break in UTF-16.
    let asked = overlane_os::text::decode(&asked)
        .map_err(|_| unsupported("the line of JSON must be UTF-8"))?;
    let asked: Object<UploadRequest> =
        serde_json::from_str(&asked).map_err(|cause| bad(cause.to_string()))?;
    let Object(asked) = asked;
    refuse_idempotency_key(&headers)?;
    super::ready::hold_ms(asked.wait_ms, asked.receipt_ms);
    let to = daemon.destination(&asked.destination).await?;
    if Class::from(asked.class) == Class::Application {
        Namespace::new(asked.namespace.trim()).map_err(ApiError::Namespace)?;
    }
    let (steps, reads) = mpsc::channel(LINES_MAX);
    tokio::spawn(async move {
        tokio::select! {
            () = daemon.wait_for(to, asked.wait_ms) => {}
            () = steps.closed() => return,
        }
        let (progress, mut progressed) = watch::channel(Progress::default());
        let told = steps.clone();
        let telling = tokio::spawn(async move {
            while progressed.changed().await.is_ok() {
                let Progress {
                    placed_bytes,
                    total_bytes,
                } = *progressed.borrow_and_update();
                let step = UploadLine::Progress {
                    placed_bytes,
                    total_bytes,
                };
                if told.send(step).await.is_err() {
                    return;
                }
            }
        });
        let body = request.get(end.saturating_add(1)..).unwrap_or_default();
        let message = match Class::from(asked.class) {
            Class::Control => Message::Control(body),
            Class::Storage => Message::Storage(body),
            Class::E2e => Message::E2e(body),
            Class::Application => Message::Application {
                namespace: Namespace::new(asked.namespace.trim()).unwrap_or_default(),
                body,
            },
        };
        let sealing = sealing(asked.plain);
        let outcomes = daemon.node.outcomes();
        let send = daemon.node.transaction(to, message).sealing(sealing);
        let begun = tokio::select! {
            begun = send.progress(progress).start() => begun,
            () = steps.closed() => return,
        };
        let sent = match begun {
            Ok(mut sending) => tokio::select! {
                sent = &mut sending => sent,
                () = steps.closed() => return sending.cancel(),
            },
            Err(error) => Err(error),
        };
        let _ = telling.await;
        let last = match sent {
            Ok(mut receipt) => {
                let outcome = outcomes.of(&receipt).await;
                if receipt.signed.len() > FRAME_MAX_BYTES {
                    receipt.signed = Bytes::new();
                }
                match daemon
                    .with_receipt(receipt, asked.receipt_ms, Some(outcome))
                    .await
                {
                    Ok(sent) => UploadLine::Sent(sent),
                    Err(error) => UploadLine::Refused(Refusal::of(&error)),
                }
            }
            Err(error) => UploadLine::Refused(Refusal::of(&ApiError::from(error))),
        };
        // The message is sent even if the client has disconnected.
        let _ = steps.send(last).await;
    });
    let next = |mut reads: mpsc::Receiver<UploadLine>| async move {
        let step = reads.recv().await?;
        Some((line(&step), reads))
    };
    Ok(lines(unfold(reads, next)))
}
