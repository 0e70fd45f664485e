//! Serves [`Messages`](crate::Messages) and the probe of mail holders from the receive queue. They acknowledge on
//! hand-over, and never get a message twice.

use std::sync::mpsc;
use std::time::Duration;

use overlane_core::TransactionDigest;
use overlane_delivery::{
    ConsumerId, DeliveryError, Disposition, Filter, QueuedMessage, Request, Response,
};
use overlane_peer::Delivery;
use overlane_peer::inbox::WaitingMail;

use super::QueueClient;

/// Mails that a status lists, at most.
const LISTED_MAX: usize = 1_024;

/// How often a reader checks whether a failed store is open again.
const FAILED_RETRY: Duration = Duration::from_millis(250);

#[derive(Debug, Clone)]
pub(crate) struct HandOver {
    client: QueueClient,
    consumer: ConsumerId,
}

fn filter(mail: bool, digest: Option<TransactionDigest>) -> Filter {
    let mut filter = Filter::default();
    (filter.at_most_once, filter.mail, filter.digest) = (true, mail, digest);
    filter
}

impl HandOver {
    /// `None` if the node has no queue store.
    pub(crate) fn new(client: &QueueClient) -> Option<Self> {
        client.has_store().then(|| Self {
            client: client.clone(),
            consumer: client.new_consumer(),
        })
    }

    fn request(&self, filter: Filter, wait: bool) -> Request {
        Request::Receive {
            consumer: self.consumer,
            filter,
            limit: 1,
            lease_ms: None,
            wait,
        }
    }

    /// Acknowledges a message. One with corrupt proofs stays in the queue for other consumers.
    fn hand(&self, message: &QueuedMessage) -> Option<Delivery> {
        let id = message.id;
        let delivery = message.to_delivery().inspect_err(
            |error| tracing::error!(%id, %error, "a queued message's proofs are corrupt"),
        );
        let how = if delivery.is_ok() {
            Disposition::Ack
        } else {
            Disposition::Fail
        };
        self.client.post(Request::Settle(vec![id], how, None), None);
        delivery.ok()
    }

    /// `None` once the node has stopped. It waits while the queue store has failed.
    pub(crate) async fn next(&self) -> Option<Delivery> {
        loop {
            let request = self.request(filter(false, None), true);
            let message = match self.client.receive(self.consumer, request).await {
                Err(DeliveryError::StoreFailed(_) | DeliveryError::Uncertain { .. }) => {
                    tokio::time::sleep(FAILED_RETRY).await;
                    continue;
                }
                received => received.ok()?.messages.next()?,
            };
            if let Some(handed) = self.hand(&message) {
                return Some(handed);
            }
        }
    }

    /// Blocks for one round of the store worker.
    pub(crate) fn try_next(&self) -> Option<Delivery> {
        let (reply, answer) = mpsc::channel();
        let reply = Box::new(move |response| drop(reply.send(response)));
        self.client
            .post(self.request(filter(false, None), false), Some(reply));
        match answer.recv() {
            Ok(Ok(Response::Messages(messages))) => self.hand(messages.first()?),
            _ => None,
        }
    }

    pub(crate) async fn take_mail(
        &self,
        digest: TransactionDigest,
    ) -> Result<Option<Delivery>, DeliveryError> {
        let request = self.request(filter(true, Some(digest)), false);
        let message = self
            .client
            .receive(self.consumer, request)
            .await?
            .messages
            .next();
        Ok(message.and_then(|message| self.hand(&message)))
    }

    pub(crate) async fn waiting_mail(&self) -> Result<Vec<WaitingMail>, DeliveryError> {
        let request = Request::ListQueue {
            filter: filter(true, None),
            parked: false,
            limit: LISTED_MAX,
        };
        let messages: Vec<QueuedMessage> = self.client.ask(request).await?;
        let waiting = messages.iter().filter_map(|message| {
            let (carrier, mail) = (message.source.carrier, message.source.mail?);
            Some(WaitingMail {
                digest: carrier.digest,
                origin: message.from,
                sequence: carrier.sequence,
                bytes: message.bytes as usize,
                holder: mail.holder,
                held_ms: mail.held_ms,
            })
        });
        Ok(waiting.collect())
    }
}
