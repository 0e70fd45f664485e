//! `recv --exec`: keeps commands running, and settles each message by its command's result.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use overlane_daemon::api::delivery::{ReceivedMessage, Settled};
use overlane_daemon::api::{Call, Client, Connection, Lines, operations as op};
use overlane_node::delivery::{BODY_MAX_BYTES, NewMessage};
use overlane_node::home::Home;
use tokio::sync::Mutex;

use super::command::{self, Captured, Ended};
use super::consumer::lease;
use super::stop::Stop;
use super::{Consumer, failed, interrupted, notice};
use crate::cli::args::Recv;
use crate::cli::output::{Done, Failure, Output, span};

/// The shortest poll while commands run.
const BUSY_POLL_MIN: Duration = Duration::from_millis(100);

/// The first attempt at which the node may lease a message alone, as the suspect of a crash.
const SUSPECT_ATTEMPT: u32 = 3;

/// How often a running command's lease is taken back or extended once its daemon has gone.
const RESUME_EVERY: Duration = Duration::from_millis(200);

/// Where a message is after an attempt.
enum Outcome {
    Acknowledged,
    /// Or a request that has failed.
    Parked,
    Queued {
        retry_in_ms: Option<u64>,
    },
    /// It has failed so often that a timeout no longer waits for its retries.
    Stuck(String),
}

/// A message counts towards `--count` once it is acknowledged or parked.
pub(super) async fn consume(
    home: &Home,
    mut consumer: Consumer,
    command: &str,
    args: &Recv,
    output: &Output,
) -> Result<Done, Failure> {
    let handler = Handler {
        home,
        command,
        args,
        output,
        stop: consumer.polls.stop.clone(),
        stream: Arc::clone(&consumer.stream),
    };
    let mut jobs = FuturesUnordered::new();
    let done = dispatch(&mut consumer, args, &mut jobs, |message| {
        handler.handle(message)
    })
    .await;
    // After an error, the other commands finish while their leases last.
    while jobs.next().await.is_some() {}
    done
}

async fn dispatch<F: Future<Output = Result<Outcome, Failure>>>(
    consumer: &mut Consumer,
    args: &Recv,
    jobs: &mut FuturesUnordered<F>,
    start: impl Fn(ReceivedMessage) -> F,
) -> Result<Done, Failure> {
    let (mut left, mut done) = (args.count.unwrap_or(u64::MAX), Done::Yes);
    let (mut last_finish, mut runs_alone) = (Instant::now(), false);
    // The messages that were stuck since any other one was handled.
    let mut stuck_ids = BTreeSet::new();
    let mut timeout = args.timeout;
    while left > 0 {
        let free = args.concurrency.unwrap_or(1).min(left) - jobs.len() as u64;
        let (is_idle, mut outcomes) = (jobs.is_empty(), Vec::new());
        if !is_idle && (free == 0 || runs_alone || consumer.polls.stop.is_requested()) {
            outcomes.extend(jobs.next().await.transpose()?);
            last_finish = Instant::now();
        } else {
            let timeout = timeout.map(|timeout| match is_idle {
                true => timeout.saturating_sub(last_finish.elapsed()),
                false => timeout.max(BUSY_POLL_MIN),
            });
            let messages = {
                let mut poll = pin!(consumer.next(&[], free, timeout));
                loop {
                    tokio::select! {
                        messages = &mut poll => break messages?,
                        Some(outcome) = jobs.next() => outcomes.push(outcome?),
                    }
                    last_finish = Instant::now();
                }
            };
            if is_idle && messages.is_empty() {
                if consumer.polls.is_stuck {
                    return Ok(Done::No);
                }
                return Ok(args.count.map_or(done, |_| Done::No));
            }
            // A poll that times out would end the node's isolation of a suspect.
            runs_alone = timeout.is_some()
                && jobs.is_empty()
                && matches!(messages.as_slice(), [only] if only.attempt >= SUSPECT_ATTEMPT);
            jobs.extend(messages.into_iter().map(&start));
        }
        for outcome in outcomes {
            if !matches!(outcome, Outcome::Stuck(_)) {
                stuck_ids.clear();
            }
            match outcome {
                Outcome::Stuck(_) if timeout.is_none() => {}
                // With a short backoff, stuck messages could keep each other due for ever.
                Outcome::Stuck(id) if stuck_ids.contains(&id) => {
                    consumer.polls.report_stuck(&id);
                    return Ok(Done::No);
                }
                Outcome::Stuck(id) => {
                    stuck_ids.insert(id);
                    // The other senders' queued messages are still handled.
                    timeout = Some(Duration::ZERO);
                }
                Outcome::Acknowledged => left -= 1,
                Outcome::Parked => (left, done) = (left - 1, Done::No),
                Outcome::Queued { retry_in_ms } => consumer.polls.expect_retry(retry_in_ms),
            }
        }
    }
    Ok(done)
}

struct Handler<'a> {
    home: &'a Home,
    command: &'a str,
    args: &'a Recv,
    output: &'a Output,
    stop: Stop,
    stream: Arc<Mutex<Lines>>,
}

impl Handler<'_> {
    /// Keeps a message from other consumers after a restart of the daemon.
    async fn keep_lease(&self, message: &ReceivedMessage) -> Infallible {
        while let Ok(Some(_)) = self
            .stream
            .lock()
            .await
            .next::<serde::de::IgnoredAny>()
            .await
        {}
        let resume = op::EXTEND_LEASES
            .call()
            .param("resume", true)
            .param("lease", "10s")
            .body(lease(message).to_owned());
        loop {
            // It fails while the daemon is down.
            let mut connection = Client::of(self.home).connection();
            drop(connection.send::<Settled>(resume.clone()).await);
            tokio::time::sleep(RESUME_EVERY).await;
        }
    }

    async fn handle(&self, message: ReceivedMessage) -> Result<Outcome, Failure> {
        let mut job = Job {
            message: &message,
            connection: Client::of(self.home).connection(),
        };
        let mut reply = (self.args.reply && message.request).then(Captured::default);
        let unread = op::NACK.call().param("unread", true);
        let running = command::run(
            self.home,
            self.command,
            &message,
            self.args.time_limit,
            reply.as_mut(),
        );
        let ended = tokio::select! {
            ended = running => ended,
            never = self.keep_lease(&message) => match never {},
        };
        let status = match ended {
            Ok(Ended::Exited(status)) => status,
            Ok(Ended::Overdue(limit)) => {
                return self
                    .fail(job, format!("exceeded its time limit of {limit:?}"))
                    .await;
            }
            Err(failure) => return job.settle(unread).await.and(Err(failure)),
        };
        let is_error = self
            .args
            .error_exit
            .is_some_and(|code| status.code() == Some(code));
        let outcome = match reply {
            Some(reply) if status.success() || is_error => job.answer(reply, is_error).await?,
            _ if status.success() => job.acknowledge().await?,
            _ if self.stop.excuses_failure().await => {
                notice(format_args!(
                    "{} was interrupted ({status}) and stays in the queue",
                    message.id
                ));
                job.settle(unread).await?;
                Outcome::Queued { retry_in_ms: None }
            }
            _ => return self.fail(job, status.to_string()).await,
        };
        if self.output.json && !matches!(outcome, Outcome::Queued { .. }) {
            self.output.answer(&message, |_| String::new())?;
        }
        Ok(outcome)
    }

    async fn fail(&self, mut job: Job<'_>, reason: String) -> Result<Outcome, Failure> {
        let ReceivedMessage { id, attempt, .. } = job.message;
        job.settle(op::NACK.call().param("reason", &reason)).await?;
        let state = job.state().await?;
        let retry_in_ms = state.as_ref().and_then(|state| state.retry_in_ms);
        let retry = retry_in_ms.map_or_else(String::new, |ms| format!("; retry in {}", span(ms)));
        notice(format_args!(
            "attempt {attempt} of {id} failed ({reason}){retry}"
        ));
        match state {
            Some(state) if state.parked => notice(format_args!(
                "parked {id}; to try again: {} queue retry {id}",
                self.output.overlane
            )),
            // The node has ended it, and told its sender.
            None if job.message.request => {}
            Some(state) if state.stuck => return Ok(Outcome::Stuck(state.id)),
            _ => return Ok(Outcome::Queued { retry_in_ms }),
        }
        Ok(Outcome::Parked)
    }
}

/// A leased message, and the connection that settles it.
struct Job<'m> {
    message: &'m ReceivedMessage,
    connection: Connection,
}

impl Job<'_> {
    /// Whether the call applied to the message.
    async fn settle(&mut self, call: Call<Settled>) -> Result<bool, Failure> {
        let call = call.body(lease(self.message).to_owned());
        let result = self.connection.send(call).await.map_err(interrupted)?;
        Ok(result.settled > 0)
    }

    async fn state(&mut self) -> Result<Option<ReceivedMessage>, Failure> {
        let call = op::LIST_QUEUE.call().param("id", &self.message.id);
        let mut listed = self.connection.send(call).await.map_err(failed)?;
        Ok(listed.messages.pop())
    }

    async fn acknowledge(&mut self) -> Result<Outcome, Failure> {
        if self.settle(op::EXTEND_LEASES.call()).await? {
            self.settle(op::ACK.call()).await?;
            return Ok(Outcome::Acknowledged);
        }
        // The command has settled it. An acknowledgement would undo its nack.
        Ok(match self.state().await? {
            Some(state) if state.parked => Outcome::Parked,
            Some(state) => Outcome::Queued {
                retry_in_ms: state.retry_in_ms,
            },
            None => Outcome::Acknowledged,
        })
    }

    /// Sends a reply. If that is refused, the request fails, so that its command does not run again.
    async fn answer(&mut self, reply: Captured, is_error: bool) -> Result<Outcome, Failure> {
        // A reply would undo the command's own nack.
        if !self.settle(op::EXTEND_LEASES.call()).await?
            && let Some(state) = self.state().await?
            && state.failures > self.message.failures
        {
            return Ok(Outcome::Queued {
                retry_in_ms: state.retry_in_ms,
            });
        }
        let id = &self.message.id;
        let limit = BODY_MAX_BYTES as u64;
        let is_oversized = reply.bytes > limit && !is_error;
        let body = if is_oversized {
            notice(format_args!(
                "the reply to {id} was not sent: it has {} bytes and the limit is {limit}",
                reply.bytes
            ));
            NewMessage::oversized(reply.bytes, limit).body.to_vec()
        } else {
            reply.start
        };
        let call = op::SEND_REPLY
            .call()
            .param("id", lease(self.message))
            .optional("error", (is_error || is_oversized).then_some(true));
        if let Err(error) = self.connection.send(call.body(body)).await {
            // If the node has stopped, this fails too, and ends the command.
            self.settle(op::NACK.call().param("reason", &error)).await?;
            notice(format_args!("the reply to {id} was not sent: {error}"));
        } else if !is_oversized {
            return Ok(Outcome::Acknowledged);
        }
        Ok(Outcome::Parked)
    }
}
