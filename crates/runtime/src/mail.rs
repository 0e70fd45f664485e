//! Inspects the mail that arrived while this node was offline.

use overlane_core::replay::CUSTODY_CAPACITY;
use overlane_core::seal::{SealContext, SealError};
use overlane_core::transaction::Data;
use overlane_core::wire::cbor::to_vec;
use overlane_core::{Did, TransactionDigest};
use overlane_peer::inbox::{Arrived, InboxError, MailStatus};
use overlane_peer::{Delivery, Receipt};
use tokio::time::{Duration, Instant, interval};

use crate::delivery::DeliveryError;
use crate::error::NodeError;
use crate::node::Node;
use crate::runtime::Command;

/// The polling interval for a probe's test mail.
const PROBE_EVERY: Duration = Duration::from_millis(250);

/// The result of [`SendBuilder::or_hold`](crate::SendBuilder::or_hold).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SentMail {
    /// The signed transaction.
    pub receipt: Receipt,
    /// Whether the message was delivered or held, or why it was neither.
    pub arrived: Result<Arrived, InboxError>,
}

/// The mail that other nodes hold while this one is offline, from [`Node::mailbox`].
///
/// The node fetches its mail by itself, and [`Node::receiver`] returns it like any other message. This handle
/// inspects and tests that.
#[derive(Debug, Clone)]
pub struct Mailbox(pub(crate) Node);

impl Mailbox {
    /// Takes a probe's test mail, and asks its holders to delete it.
    async fn take(&self, digest: TransactionDigest) -> Result<Delivery, InboxError> {
        if let Some(durable) = &self.0.parts().messages.durable {
            match durable.take_mail(digest).await {
                Ok(Some(delivery)) => return Ok(delivery),
                Ok(None) | Err(DeliveryError::Closed) => {}
                Err(error) => {
                    return Err(InboxError::StoreFailed {
                        cause: error.to_string(),
                    });
                }
            }
        }
        let take = |reply| Command::TakeMail(digest, reply);
        let taken = self.0.parts().waits.driver.request(take);
        taken.await.ok_or(InboxError::Closed)?
    }

    /// Fetches mail from its holders now, instead of at the next scheduled time.
    ///
    /// # Errors
    /// [`NodeError::Closed`].
    pub async fn fetch(&self) -> Result<(), NodeError> {
        self.0
            .command(Command::host(|host, now| host.peer_mut().fetch(now)))
            .await
    }

    /// Decrypts a mail with this node's key.
    fn open(&self, delivery: &Delivery) -> Result<Data, SealError> {
        if delivery.item().is_open() {
            return Data::parse_large(to_vec(&delivery.item().message()))
                .map_err(SealError::NotAMessage);
        }
        let stream = delivery.item().stream();
        let context = SealContext {
            network: stream.network,
            origin: stream.origin,
            destination: stream.destination,
        };
        let message = delivery.item().message();
        self.0.parts().identity.open(&context, message.body())
    }

    /// Tests each of this node's holders by depositing a mail and fetching it back. Returns the
    /// time for each holder, or `None` if the mail did not come back.
    ///
    /// # Errors
    /// [`InboxError`]
    pub async fn probe(
        &self,
        within: Duration,
    ) -> Result<Vec<(Did, Option<Duration>)>, InboxError> {
        let begun = Instant::now();
        let closed = |_| InboxError::Closed;
        let status = self.status().await.map_err(closed)?;
        if !status.has_store {
            return Err(InboxError::NoStore);
        }
        if let Some(cause) = status.failure {
            return Err(InboxError::StoreFailed { cause });
        }
        // With custody full, the test mail would stay with its holders and later arrive as ordinary
        // mail.
        if status.custody >= CUSTODY_CAPACITY {
            return Err(InboxError::CustodyFull);
        }
        let identity = &self.0.parts().identity;
        let items = identity.probes(status.holders.len());
        let items = items.map_err(|cause| InboxError::StoreFailed {
            cause: cause.to_string(),
        })?;
        let mut left: Vec<(Did, TransactionDigest, Option<Duration>)> = Vec::new();
        for (&holder, (digest, payload)) in status.holders.iter().zip(items) {
            left.push((holder, digest, None));
            let leave =
                Command::host(move |host, now| host.peer_mut().leave_mail(holder, payload, now));
            self.0.command(leave).await.map_err(closed)?;
        }
        let mut every = interval(PROBE_EVERY);
        while begun.elapsed() < within && left.iter().any(|it| it.2.is_none()) {
            every.tick().await;
            for (_, digest, taken) in left.iter_mut().filter(|it| it.2.is_none()) {
                match self.take(*digest).await {
                    Ok(delivery) if self.open(&delivery).is_ok() => {
                        *taken = Some(begun.elapsed());
                    }
                    Err(error @ (InboxError::Closed | InboxError::StoreFailed { .. })) => {
                        return Err(error);
                    }
                    _ => {}
                }
            }
            self.fetch().await.map_err(closed)?;
        }
        Ok(left.into_iter().map(|it| (it.0, it.2)).collect())
    }

    /// Returns the unread mail, the mail that others hold, and the mail held here.
    ///
    /// # Errors
    /// [`NodeError::Closed`].
    pub async fn status(&self) -> Result<MailStatus, NodeError> {
        let mut status = self.0.seen(|peer| peer.mail()).await?;
        if let Some(durable) = &self.0.parts().messages.durable {
            // A failure of the queue store shows in `queue_stats`.
            status
                .waiting
                .extend(durable.waiting_mail().await.unwrap_or_default());
        }
        Ok(status)
    }
}
