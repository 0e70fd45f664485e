//! Leases and settles messages for `recv`, `watch` and `inbox take`.

use std::time::Duration;

use overlane_core::Fault;
use overlane_node::api::delivery::{ConsumerOpened, MessageList, ReceivedMessage, Settled};
use overlane_node::api::{Call, Client, ClientError, Connection, Lines, TakenMessage};

use super::{failed, notice};
use crate::cli::output::Failure;

/// The length of one long poll, for a reader without a timeout.
const POLL: Duration = Duration::from_secs(3_600);

pub(in crate::cli) struct Consumer {
    receive: Call,
    polls: Connection,
    settlements: Connection,
    /// The node ends the leases when this stream closes. Timed leases have none.
    _stream: Option<Lines>,
}

impl Consumer {
    /// A consumer whose leases end with this process.
    pub(super) async fn open(
        client: &Client,
        filter: impl FnOnce(Call) -> Call,
    ) -> Result<Self, Failure> {
        let open = filter(Call::get("/v1/consumer"));
        let mut stream = client.lines(open.target()).await.map_err(failed)?;
        let opened: Option<ConsumerOpened> = stream.next().await.map_err(interrupted)?;
        let name = opened.ok_or_else(stopped)?.consumer;
        Ok(Self {
            _stream: Some(stream),
            ..Self::new(client, |call| call.param("consumer", name))
        })
    }

    /// A consumer with these parameters of `/v1/receive`. By default its leases are timed.
    pub(super) fn new(client: &Client, params: impl FnOnce(Call) -> Call) -> Self {
        Self {
            receive: params(Call::post("/v1/receive")),
            polls: client.connection(),
            settlements: client.connection(),
            _stream: None,
        }
    }

    /// A consumer for [`show_next`](Self::show_next), which never gets a message twice.
    pub(in crate::cli) async fn at_most_once(
        client: &Client,
        filter: impl FnOnce(Call) -> Call,
    ) -> Result<Self, Failure> {
        let mut consumer =
            Self::open(client, |call| filter(call).param("at_most_once", true)).await?;
        consumer.receive = consumer.receive.param("transaction", true);
        Ok(consumer)
    }

    /// Leases up to `max` messages; none after the timeout. Acknowledges `done` meanwhile, so that
    /// both can share one commit.
    pub(super) async fn next(
        &mut self,
        done: &[ReceivedMessage],
        max: u64,
        timeout: Option<Duration>,
    ) -> Result<Vec<ReceivedMessage>, Failure> {
        let call = self
            .receive
            .clone()
            .param("max", max)
            .duration("wait", timeout.unwrap_or(POLL));
        let poll = async {
            loop {
                let leased: MessageList =
                    self.polls.send(call.clone()).await.map_err(interrupted)?;
                if timeout.is_some() || !leased.messages.is_empty() {
                    return Ok(leased.messages);
                }
            }
        };
        let ((), messages) =
            tokio::try_join!(settle(&mut self.settlements, "/v1/ack", done), poll)?;
        Ok(messages)
    }

    pub(super) async fn ack(&mut self, messages: &[ReceivedMessage]) -> Result<(), Failure> {
        settle(&mut self.settlements, "/v1/ack", messages).await
    }

    pub(super) async fn fail(&mut self, messages: &[ReceivedMessage]) -> Result<(), Failure> {
        settle(&mut self.settlements, "/v1/nack", messages).await
    }

    /// Returns messages that nobody saw.
    pub(super) async fn unread(&mut self, messages: &[ReceivedMessage]) -> Result<(), Failure> {
        settle(&mut self.settlements, "/v1/nack?unread=true", messages).await
    }

    /// Passes the next message and its transaction to `show`, and acknowledges it if that succeeds. Returns
    /// `false` after the timeout.
    pub(in crate::cli) async fn show_next(
        &mut self,
        timeout: Option<Duration>,
        show: impl FnOnce(&ReceivedMessage, TakenMessage) -> Result<(), Failure>,
    ) -> Result<bool, Failure> {
        while let Some(mut message) = self.next(&[], 1, timeout).await?.pop() {
            let Some(transaction) = message.transaction.take() else {
                notice(format_args!(
                    "the stored signatures of {} are corrupt; `overlane recv` still reads it",
                    message.id
                ));
                self.fail(&[message]).await?;
                continue;
            };
            return match show(&message, *transaction) {
                Ok(()) => self.ack(&[message]).await.map(|()| true),
                Err(failure) => self.unread(&[message]).await.and(Err(failure)),
            };
        }
        Ok(false)
    }
}

async fn settle(
    connection: &mut Connection,
    path: &str,
    messages: &[ReceivedMessage],
) -> Result<(), Failure> {
    if !messages.is_empty() {
        let ids: String = messages.iter().flat_map(|it| [&it.id, "\n"]).collect();
        let _: Settled = connection
            .send(Call::post(path).body(ids))
            .await
            .map_err(interrupted)?;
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
    Failure::new("cli/node_stopped", Fault::Unreachable, message)
}
