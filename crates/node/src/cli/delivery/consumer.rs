//! Leases and settles messages for `recv`.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use overlane_daemon::api::delivery::{ConsumerOpened, MessageList, ReceivedMessage, Settled};
use overlane_daemon::api::{Call, Client, ClientError, Connection, Lines, operations as op};
use overlane_node::delivery::BATCH_MAX;
use tokio::sync::Mutex;

use super::prefetch::Window;
use super::stop::Stop;
use super::{failed, notice};
use crate::cli::explain::CliCode;
use crate::cli::output::{Failure, span};

/// The length of one long poll, for a reader without a timeout.
const POLL: Duration = Duration::from_secs(3_600);

/// A timeout is prolonged for a retry that is due within this time.
const RETRY_WAIT_MAX: Duration = Duration::from_secs(300);

/// A retry that is due within this time counts as queued.
const RETRY_LAG: Duration = Duration::from_millis(100);

pub(super) struct Consumer {
    pub(super) polls: Polls,
    settlements: Connection,
    /// The node ends untimed leases when this stream closes.
    pub(super) stream: Arc<Mutex<Lines>>,
}

/// The requests that lease messages.
pub(super) struct Polls {
    client: Client,
    /// The command that selects this home in a hint.
    overlane: String,
    name: String,
    receive: Call<MessageList>,
    connection: Connection,
    /// Whether any retry prolongs the timeout, or only those in `own_retry`.
    pub(super) waits_for_retries: bool,
    /// When the last of the messages that failed in this process is due again.
    own_retry: Option<Instant>,
    /// Whether the last wait ended behind a message that keeps failing.
    pub(super) is_stuck: bool,
    pub(super) stop: Stop,
    pub(super) window: Option<Window>,
}

impl Polls {
    /// Prolongs the timeout for a message that has failed in this process.
    pub(super) fn expect_retry(&mut self, retry_in_ms: Option<u64>) {
        let delay = retry_in_ms
            .map(Duration::from_millis)
            .filter(|delay| *delay <= RETRY_WAIT_MAX);
        self.own_retry = self
            .own_retry
            .max(delay.map(|delay| Instant::now() + delay));
    }

    /// Says why a consumer with a timeout gives up.
    pub(super) fn report_stuck(&self, id: &str) {
        notice(format_args!(
            "{id} keeps failing, and its sender's later messages in that namespace wait; `{} queue park {id}` lets them pass",
            self.overlane
        ));
    }

    /// The longest wait for a retry, after a poll that began at `since`.
    fn retry_wait_max(&self, since: Instant) -> Duration {
        match self.waits_for_retries {
            true => RETRY_WAIT_MAX,
            false => {
                self.own_retry
                    .unwrap_or(since)
                    .saturating_duration_since(since)
                    + RETRY_LAG
            }
        }
    }

    /// A stop ends the wait on the node. Hanging up instead could lose a response, and the message
    /// in it would count as failed.
    async fn send(&mut self, call: Call<MessageList>) -> Result<MessageList, ClientError> {
        let mut response = pin!(self.connection.send(call));
        tokio::select! {
            leased = &mut response => return leased,
            () = self.stop.requested() => {}
        }
        let stop = op::STOP_CONSUMER.call().param("consumer", &self.name);
        self.client.connection().send(stop).await?;
        response.await
    }

    /// Only if `is_last` does an empty result end the command, and say what still waits.
    async fn next(
        &mut self,
        max: u64,
        timeout: Option<Duration>,
        is_last: bool,
    ) -> Result<Vec<ReceivedMessage>, Failure> {
        let (mut since, mut patience) = (Instant::now(), timeout);
        while !self.stop.is_requested() {
            // A timeout must not be rounded down to zero, for which the node does not wait for its mail.
            let left = patience.map_or(POLL, |limit| {
                let least = limit.min(Duration::from_millis(1));
                limit.saturating_sub(since.elapsed()).max(least)
            });
            let (mut call, mut wait) = (self.receive.clone().param("max", max), left);
            if let Some(window) = &mut self.window {
                let extend = op::EXTEND_LEASES.call().duration("lease", window.lease);
                for leases in window.due_extensions().chunks(BATCH_MAX) {
                    let call = extend.clone().body(leases.join("\n"));
                    self.connection.send(call).await.map_err(interrupted)?;
                }
                call = call.param("max_unacked", window.size);
                wait = match window.wait_max() {
                    Some(most) if window.is_full() => most,
                    most => left.min(most.unwrap_or(left)),
                };
            }
            let leased = self
                .send(call.duration("wait", wait))
                .await
                .map_err(interrupted)?;
            if let (Some(window), Some(unacked)) = (&mut self.window, leased.unacked) {
                let was_full = unacked >= window.size;
                window.update(unacked, leased.messages.len() as u64);
                if was_full && leased.messages.is_empty() {
                    // The queue may not be empty, so the timeout does not run while the reader lives.
                    if overlane_os::stdout_is_closed() {
                        break;
                    }
                    window.stall();
                    since = Instant::now();
                    continue;
                }
            }
            if !leased.messages.is_empty() {
                return Ok(leased.messages);
            }
            if patience.is_some() && wait >= left {
                let retry = leased.retry_in_ms;
                match retry.map(Duration::from_millis) {
                    Some(retry) if retry <= self.retry_wait_max(since) => {
                        (since, patience) = (Instant::now(), Some(retry));
                    }
                    _ if !is_last => break,
                    _ => {
                        if let Some(retry_in_ms) = retry {
                            notice(format_args!("the next retry is in {}", span(retry_in_ms)));
                        }
                        self.is_stuck = leased.stuck.is_some();
                        if let Some(id) = &leased.stuck {
                            self.report_stuck(id);
                        }
                        if !self.connection.is_current() {
                            notice(
                                "note: this node has not caught up with its servers, so more may be waiting there",
                            );
                        }
                        break;
                    }
                }
            }
        }
        Ok(Vec::new())
    }
}

impl Consumer {
    /// A consumer with these parameters of `/v1/consumer`.
    pub(super) async fn open(
        client: &Client,
        overlane: &str,
        params: impl FnOnce(Call<ConsumerOpened>) -> Call<ConsumerOpened>,
    ) -> Result<Self, Failure> {
        let open = params(op::OPEN_CONSUMER.call());
        let mut stream = client.lines(open).await.map_err(failed)?;
        let opened: Option<ConsumerOpened> = stream.next().await.map_err(interrupted)?;
        let name = opened.ok_or_else(stopped)?.consumer;
        Ok(Self {
            polls: Polls {
                client: client.clone(),
                overlane: overlane.to_owned(),
                receive: op::RECEIVE.call().param("consumer", &name),
                name,
                connection: client.connection(),
                waits_for_retries: true,
                own_retry: None,
                is_stuck: false,
                stop: Stop::default(),
                window: None,
            },
            settlements: client.connection(),
            stream: Arc::new(Mutex::new(stream)),
        })
    }

    /// Leases up to `max` messages; none after the timeout or a stop. Acknowledges `done` meanwhile,
    /// so that both can share one commit.
    pub(super) async fn next(
        &mut self,
        done: &[ReceivedMessage],
        max: u64,
        timeout: Option<Duration>,
    ) -> Result<Vec<ReceivedMessage>, Failure> {
        // A poll that fails must not cancel the acknowledgement.
        let poll = async { Ok::<_, Failure>(self.polls.next(max, timeout, done.is_empty()).await) };
        let ack = settle(&mut self.settlements, op::ACK.call(), done);
        let ((), messages) = tokio::try_join!(ack, poll)?;
        let mut messages = messages?;
        // The poll may have overtaken the acknowledgement, for which the successors of a retried message wait.
        if messages.is_empty() && !done.is_empty() {
            messages = self.polls.next(max, Some(Duration::ZERO), true).await?;
        }
        if self.polls.stop.is_requested() {
            return self.unread(&messages).await.map(|()| Vec::new());
        }
        Ok(messages)
    }

    pub(super) async fn ack(&mut self, messages: &[ReceivedMessage]) -> Result<(), Failure> {
        settle(&mut self.settlements, op::ACK.call(), messages).await
    }

    /// Returns unprocessed messages to the queue.
    pub(super) async fn unread(&mut self, messages: &[ReceivedMessage]) -> Result<(), Failure> {
        let call = op::NACK.call().param("unread", true);
        settle(&mut self.settlements, call, messages).await
    }
}

/// The lease token of a leased message.
pub(super) fn lease(message: &ReceivedMessage) -> &str {
    message.lease.as_deref().unwrap_or(&message.id)
}

async fn settle(
    connection: &mut Connection,
    call: Call<Settled>,
    messages: &[ReceivedMessage],
) -> Result<(), Failure> {
    if !messages.is_empty() {
        let ids: String = messages.iter().flat_map(|it| [lease(it), "\n"]).collect();
        connection.send(call.body(ids)).await.map_err(interrupted)?;
    }
    Ok(())
}

/// Reports a broken stream as the node having stopped.
pub(in crate::cli) fn interrupted(error: ClientError) -> Failure {
    match error.code() {
        "api/stopping" | "api/broken" | "api/no_such_consumer" | "node/closed" => stopped(),
        _ => failed(error),
    }
}

pub(in crate::cli) fn stopped() -> Failure {
    let message = "the node has stopped; unread messages are kept";
    Failure::of(CliCode::NodeStopped, message)
}
