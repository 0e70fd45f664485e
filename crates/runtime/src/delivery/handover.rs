//! Serves [`Messages`](crate::Messages) and `take_mail` from the receive queue. They acknowledge on
//! hand-over, and never get a message twice.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use overlane_core::TransactionDigest;
use overlane_delivery::{
    ConsumerId, DeliveryError, Disposition, Filter, MessageId, QueuedMessage, Request, Response,
};
use overlane_peer::inbox::WaitingMail;
use overlane_peer::{DISPATCH_QUEUE_MAX, Delivery};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::QueueClient;

/// Mails that a status lists, at most.
const LISTED_MAX: usize = 1_024;

/// How often a reader checks whether a failed store is open again.
const FAILED_RETRY: Duration = Duration::from_millis(250);

#[derive(Debug, Clone)]
pub(crate) struct HandOver {
    client: QueueClient,
    consumer: ConsumerId,
    /// Bounds the messages that handlers hold.
    slots: Arc<Semaphore>,
}

/// A message that was given to the application. Dropping this acknowledges it.
#[derive(Debug)]
pub(crate) struct AckGuard {
    client: QueueClient,
    id: MessageId,
    /// Its handler did not finish, so it stays in the queue for a consumer that acknowledges.
    pub(crate) failed: bool,
    _slot: Option<OwnedSemaphorePermit>,
}

impl Drop for AckGuard {
    fn drop(&mut self) {
        let how = if self.failed {
            Disposition::Fail
        } else {
            Disposition::Ack
        };
        self.client
            .post(Request::Settle(vec![self.id], how, None), None);
    }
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
            slots: Arc::new(Semaphore::new(DISPATCH_QUEUE_MAX)),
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

    fn hand(
        &self,
        message: &QueuedMessage,
        slot: Option<OwnedSemaphorePermit>,
    ) -> Option<(Delivery, AckGuard)> {
        let (id, delivery) = (message.id, message.to_delivery());
        let handed = AckGuard {
            client: self.client.clone(),
            id,
            failed: delivery.is_err(),
            _slot: slot,
        };
        let delivery = delivery.inspect_err(
            |error| tracing::error!(%id, %error, "a queued message's proofs are corrupt"),
        );
        Some((delivery.ok()?, handed))
    }

    /// `None` once the node has stopped. It waits while the queue store has failed.
    pub(crate) async fn next(&self) -> Option<(Delivery, AckGuard)> {
        loop {
            let slot = Arc::clone(&self.slots).acquire_owned().await.ok();
            let request = self.request(filter(false, None), true);
            let message = match self.client.receive(self.consumer, request).await {
                Err(DeliveryError::StoreFailed(_) | DeliveryError::Uncertain { .. }) => {
                    tokio::time::sleep(FAILED_RETRY).await;
                    continue;
                }
                received => received.ok()?.messages.next()?,
            };
            if let Some(handed) = self.hand(&message, slot) {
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
            Ok(Ok(Response::Messages(messages))) => Some(self.hand(messages.first()?, None)?.0),
            _ => None,
        }
    }

    pub(crate) async fn take_mail(
        &self,
        digest: Option<TransactionDigest>,
    ) -> Result<Option<Delivery>, DeliveryError> {
        let request = self.request(filter(true, digest), false);
        let message = self
            .client
            .receive(self.consumer, request)
            .await?
            .messages
            .next();
        Ok(message.and_then(|message| Some(self.hand(&message, None)?.0)))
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
