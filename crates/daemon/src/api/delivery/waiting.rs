//! Waits for links and for the outcome of a send, and reports it.
//!
//! Nothing here fails: once a message is accepted, an error would suggest that it was not sent.

use std::fmt::Write;
use std::time::Duration;

use axum::body::Bytes;
use data_encoding::HEXLOWER;
use overlane_core::wire::cbor::to_vec;
use overlane_core::{Class, Did, StreamKey};
use overlane_runtime::Receipt;
use overlane_runtime::deadline::Deadline;
use overlane_runtime::delivery::{SendState, SendStatus, Until};
use tokio::time::{Instant, timeout};

use super::input::Goal;
use super::types::{MessageStatus, PendingMessage, id_text};
use crate::api::state::Daemon;
use crate::api::types::HoldReport;

/// How often a waiting request checks the links.
const RECHECK: Duration = Duration::from_millis(50);

/// The least time that the destination gets to sign a receipt for a delivered message.
const RECEIPT_WAIT_MIN: Duration = Duration::from_secs(1);

/// Room for the name of a stream.
const STREAM_BYTES: usize = 128;

impl Daemon {
    /// `None` if the time runs out, the request's deadline comes or the node stops first.
    pub(super) async fn within<T>(
        &self,
        wait: Duration,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let mut stopping = self.stopping.clone();
        tokio::select! {
            biased;
            _ = stopping.wait_for(|stopping| *stopping) => None,
            done = timeout(Deadline::cap(wait), work) => done.ok(),
        }
    }

    /// Waits for a link that is about to come up, so that a message does not become mail needlessly.
    pub(super) async fn await_dial(&self, to: Did, wait: Duration) {
        if !wait.is_zero() && self.node.inspect().link_disturbed(to).is_none() {
            self.within(wait, self.node.outbox().await_link(to)).await;
        }
    }

    /// Waits for the first attempt. If that predates a working link, waits for the next one.
    pub(super) async fn settled(&self, known: &SendStatus) -> Option<SendStatus> {
        let outbox = self.node.outbox();
        loop {
            let status = outbox.status(known.id, Until::Settled).await.ok()?;
            let refused = status
                .problem
                .is_some_and(|code| code.starts_with("delivery/receiver_"));
            if status.state.is_final()
                || refused
                || self.node.inspect().link_disturbed(status.to) != Some(false)
            {
                return Some(status);
            }
            if let Ok(status) = timeout(RECHECK, outbox.status(known.id, Until::Final)).await {
                return status.ok();
            }
        }
    }

    /// The state of a message once it reaches the goal or the time is up.
    pub(super) async fn follow(
        &self,
        mut status: SendStatus,
        goal: Goal,
        wait: Duration,
    ) -> MessageStatus {
        let (outbox, duplicate, started) = (self.node.outbox(), status.duplicate, Instant::now());
        if !wait.is_zero() && !status.state.is_final() {
            let reached = self.within(wait, async {
                match goal {
                    Goal::Settled => self.settled(&status).await,
                    Goal::Final | Goal::Receipt => {
                        outbox.status(status.id, Until::Final).await.ok()
                    }
                }
            });
            status = match reached.await.flatten() {
                Some(reached) => reached,
                None => outbox.status(status.id, Until::Now).await.unwrap_or(status),
            };
        }
        let receipt = match goal {
            Goal::Receipt => {
                self.signed_receipt(&status, wait.saturating_sub(started.elapsed()))
                    .await
            }
            Goal::Settled | Goal::Final => None,
        };
        MessageStatus {
            duplicate,
            receipt,
            ..self.message_status(status)
        }
    }

    /// The message that stands for a batch once all have ended or the time is up. It is delivered
    /// only if all are. `None` for an empty batch.
    pub(super) async fn follow_batch(
        &self,
        accepted: &[SendStatus],
        wait: Duration,
    ) -> Option<SendStatus> {
        let undelivered = || {
            accepted
                .iter()
                .filter(|status| status.state != SendState::Delivered)
        };
        let pending = accepted.iter().rfind(|status| !status.state.is_final());
        let mut summary = pending
            .or(undelivered().next())
            .or(accepted.last())?
            .clone();
        if wait.is_zero() {
            return Some(summary);
        }
        let outbox = self.node.outbox();
        let ids: Vec<_> = undelivered().map(|status| status.id).collect();
        let ended = self.within(wait, async {
            while !summary.state.is_final() {
                outbox.status(summary.id, Until::Final).await.ok()?;
                summary = outbox.summary(ids.clone()).await.ok()??;
            }
            Some(())
        });
        if ended.await.is_none()
            && let Ok(Some(latest)) = outbox.summary(ids).await
        {
            summary = latest;
        }
        Some(summary)
    }

    async fn signed_receipt(&self, status: &SendStatus, wait: Duration) -> Option<String> {
        let carrier = status
            .carrier
            .filter(|_| status.state == SendState::Delivered)?;
        let sent = Receipt {
            stream: self.stream_to(status.to),
            sequence: carrier.sequence,
            digest: carrier.digest,
            signed: Bytes::new(),
        };
        let receipt = self.node.receipt(&sent, wait.max(RECEIPT_WAIT_MIN));
        let receipt = self.within(Duration::MAX, receipt).await?.ok()??;
        Some(hex::encode(to_vec(&*receipt)))
    }

    fn stream_to(&self, destination: Did) -> StreamKey {
        StreamKey {
            network: self.node.inspect().network(),
            origin: self.node.did(),
            destination,
            class: Class::Application,
        }
    }

    pub(super) fn message_status(&self, status: SendStatus) -> MessageStatus {
        let problem = status.problem.map(str::to_owned);
        let mut stream = String::with_capacity(STREAM_BYTES);
        // Writing to a string cannot fail.
        let _ = write!(stream, "{}", self.stream_to(status.to));
        let held_by = status.held_by.iter().map(|hold| HoldReport {
            did: hold.by.to_string(),
            until_ms: hold.until_ms,
            here: hold.by == self.node.did(),
        });
        MessageStatus {
            id: id_text(status.id),
            to: HEXLOWER.encode(&status.to.0),
            to_name: self.name_of(status.to),
            to_published_name: self.published_name(status.to),
            state: status.state.name().to_owned(),
            duplicate: status.duplicate,
            problem,
            held_by: held_by.collect(),
            server_until_ms: status.server_until_ms,
            server: status.server.map(|server| server.to_string()),
            stream,
            sequence: status.carrier.map(|it| it.sequence),
            digest: status.carrier.map(|it| it.digest.to_string()),
            disturbed: self.node.inspect().link_disturbed(status.to) == Some(true),
            pending: status.info.map(|info| PendingMessage {
                namespace: info.namespace,
                file_name: info.file_name,
                bytes: info.bytes,
                acked_bytes: info.acked_bytes,
                held_bytes: info.held_bytes,
                accepted_ms: info.accepted_ms,
                expires_ms: info.expires_ms,
                fanout: info.fanout.map(id_text),
            }),
            excerpt: None,
            receipt: None,
            arrived: status.arrived,
            local: status.to == self.node.did(),
            retried_as: status.retried_as.map(|id| id.to_string()),
            recipients: Vec::new(),
            left_out: Vec::new(),
        }
    }
}
