//! The four measurements. Each counts only what the other node has confirmed as stored.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use bytes::Bytes;
use indicatif::ProgressBar;
use overlane_core::Did;
use overlane_node::delivery::{MessageId, NewMessage, SendState, Until};
use overlane_node::{Message, Namespace, Node};
use overlane_runtime::internal::Internals;

use super::report::{Latency, Rate, Report};
use super::respond::{COUNT, COUNTED, LOAD};
use crate::cli::args::Bench;
use crate::cli::explain::CliCode;
use crate::cli::output::{Failure, notice};

/// How long the other node may confirm nothing.
const STALL: Duration = Duration::from_secs(60);

/// A pipeline has this many batches in flight.
const BATCHES: usize = 4;
const BATCH_MESSAGES: usize = 1_024;
const BATCH_BYTES: usize = 2 << 20;

/// Batches grow only while they are confirmed within this time and a lone message's latency for each batch in flight,
/// so that a slow path is not flooded.
const BATCH_QUICK: Duration = Duration::from_millis(500);

const TRANSACTIONS_IN_FLIGHT: usize = 512;
const THROUGHPUT_BODY_BYTES: usize = 256 << 10;

pub(super) struct Client<'a> {
    node: Node,
    server: Did,
    args: &'a Bench,
    shows_progress: bool,
}

impl<'a> Client<'a> {
    pub(super) fn new(node: Node, server: Did, args: &'a Bench, shows_progress: bool) -> Self {
        Self {
            node,
            server,
            args,
            shows_progress,
        }
    }

    pub(super) async fn measure(&self, sync: Duration) -> Result<Report, Failure> {
        // The first message also fetches the key and opens the conversation.
        self.delivered(self.send(1, &Bytes::new()).await?).await?;
        let body = Bytes::from(vec![0; self.args.size]);
        let large = Bytes::from(vec![0; THROUGHPUT_BODY_BYTES]);
        let links = self.node.links();
        let latency = self.step("1/4 latency", self.latency(&body)).await?;
        let quick = BATCH_QUICK + latency.median() * BATCHES as u32;
        let runs_before = self.node.seen(|peer| peer.run_counts()).await?;
        let admissions = self.step("2/4 admissions", self.admissions(&body)).await?;
        let run_length = self
            .node
            .seen(|peer| peer.run_counts())
            .await?
            .mean_length_since(runs_before);
        Ok(Report {
            remote: self.args.peer.is_some(),
            transport: match links
                .iter()
                .any(|it| self.node.inspect().is_websocket(it.link))
            {
                true => "websocket",
                false => "webrtc",
            },
            sync_ms: sync.as_nanos() as f64 / 1e6,
            latency,
            admissions,
            run_length,
            messages: self
                .step("3/4 messages", self.pipeline(&body, quick))
                .await?,
            throughput: self
                .step("4/4 throughput", self.pipeline(&large, quick))
                .await?,
        })
    }

    /// Shows a spinner on a terminal, and a line elsewhere.
    async fn step<T>(&self, name: &str, work: impl Future<Output = T>) -> T {
        if !self.shows_progress {
            return work.await;
        }
        let spinner = ProgressBar::new_spinner().with_message(format!("measuring {name}"));
        if spinner.is_hidden() {
            notice(spinner.message());
        }
        spinner.enable_steady_tick(Duration::from_millis(200));
        work.await
    }

    async fn latency(&self, body: &Bytes) -> Result<Latency, Failure> {
        let (began, mut samples) = (Instant::now(), Vec::new());
        while samples.is_empty() || began.elapsed() < self.args.time {
            let sent = Instant::now();
            self.delivered(self.send(1, body).await?).await?;
            samples.push(sent.elapsed());
        }
        Ok(Latency::of(samples, body.len()))
    }

    /// Sends each message as a transaction of its own, then asks how many were admitted.
    async fn admissions(&self, body: &[u8]) -> Result<Rate, Failure> {
        let start = async |namespace, body| {
            let namespace = Namespace::new(namespace)
                .map_err(|cause| Failure::of(CliCode::Usage, cause.to_string()))?;
            let message = Message::Application { namespace, body };
            Ok::<_, Failure>(
                unless_stalled(self.node.transaction(self.server, message).in_run().start())
                    .await??,
            )
        };
        let window = (BATCH_BYTES / body.len().max(1)).clamp(1, TRANSACTIONS_IN_FLIGHT);
        let (began, mut sending) = (Instant::now(), VecDeque::new());
        while sending.is_empty() || began.elapsed() < self.args.time {
            sending.push_back(start(COUNTED, body).await?);
            if sending.len() > window
                && let Some(oldest) = sending.pop_front()
            {
                unless_stalled(oldest).await??;
            }
        }
        sending.push_back(start(COUNT, &[]).await?);
        for send in sending {
            unless_stalled(send).await??;
        }
        let mut replies = self.node.receiver().namespace(COUNT).from(self.server);
        let reply = unless_stalled(replies.recv()).await??;
        let elapsed = began.elapsed();
        let count = reply.body.as_ref().try_into().map(u64::from_be_bytes);
        let count = count.map_err(|_| {
            let message = "the other node's count of admissions is malformed";
            Failure::of(CliCode::BenchBadAnswer, message)
        })?;
        reply.ack().await?;
        Ok(Rate::of(count, body.len(), elapsed))
    }

    /// Keeps the outbox supplied with batches, and waits until the last is delivered.
    async fn pipeline(&self, body: &Bytes, quick: Duration) -> Result<Rate, Failure> {
        let batch_max = (BATCH_BYTES / body.len().max(1)).clamp(1, BATCH_MESSAGES);
        let (mut batch, mut count) = (batch_max.div_ceil(16), 0);
        let (began, mut in_flight) = (Instant::now(), VecDeque::new());
        while count == 0 || began.elapsed() < self.args.time {
            in_flight.push_back((self.send(batch, body).await?, Instant::now()));
            count += batch as u64;
            if in_flight.len() == BATCHES
                && let Some((last, sent)) = in_flight.pop_front()
            {
                self.delivered(last).await?;
                if sent.elapsed() < quick {
                    batch = batch_max.min(batch * 2);
                }
            }
        }
        for (last, _) in in_flight {
            self.delivered(last).await?;
        }
        Ok(Rate::of(count, body.len(), began.elapsed()))
    }

    /// Returns the id of the last message. Messages are delivered in order.
    async fn send(&self, messages: usize, body: &Bytes) -> Result<Option<MessageId>, Failure> {
        let mut message = NewMessage::new(body.clone());
        message.namespace = LOAD.to_owned();
        let accepted = self
            .node
            .outbox()
            .send(self.server, vec![message; messages])
            .await?;
        Ok(accepted.last().map(|it| it.id))
    }

    async fn delivered(&self, id: Option<MessageId>) -> Result<(), Failure> {
        let Some(id) = id else { return Ok(()) };
        let status = unless_stalled(self.node.outbox().status(id, Until::Final)).await??;
        if status.state == SendState::Delivered {
            return Ok(());
        }
        let message = format!("a message ended as {} instead of delivered", status.state);
        Err(Failure::of(CliCode::BenchBadAnswer, message))
    }
}

async fn unless_stalled<T>(work: impl Future<Output = T>) -> Result<T, Failure> {
    tokio::time::timeout(STALL, work).await.map_err(|_| {
        let message = format!("the other node confirmed nothing for {} s", STALL.as_secs());
        Failure::of(CliCode::BenchStalled, message)
    })
}
