//! Reads and redirects the messages that wait for a destination.

use overlane_core::Did;
use overlane_delivery::{
    BacklogMessage, DeliveryError, Excerpt, MessageId, Request, SendStatus, Tally,
};

use super::Outbox;

/// How many failed messages one request reads while it looks for unresolved ones.
const FAILED_PAGE: usize = 1_024;

impl Outbox {
    /// Like [`failed`](Self::failed), without the messages that were sent again or have arrived after all.
    pub async fn unresolved(
        &self,
        to: Option<Did>,
        mut after: Option<MessageId>,
        limit: usize,
    ) -> Result<Vec<SendStatus>, DeliveryError> {
        let mut unresolved = Vec::new();
        while unresolved.len() < limit {
            let page = self.failed(to, after, FAILED_PAGE).await?;
            let is_last = page.len() < FAILED_PAGE;
            after = page.last().map(|status| status.id);
            unresolved.extend(
                page.into_iter()
                    .filter(|status| status.retried_as.is_none() && !status.arrived),
            );
            if is_last {
                break;
            }
        }
        unresolved.truncate(limit);
        Ok(unresolved)
    }

    /// The beginning of each of these messages, if it is pending or can be retried.
    pub async fn excerpts(
        &self,
        ids: Vec<MessageId>,
    ) -> Result<Vec<Option<Excerpt>>, DeliveryError> {
        self.0.ask(Request::Excerpts(ids)).await
    }

    /// The next pending and expired messages to a destination with their bodies, in order. Empty at the end.
    pub async fn backlog(
        &self,
        to: Did,
        after: Option<MessageId>,
    ) -> Result<Vec<BacklogMessage>, DeliveryError> {
        self.0.ask(Request::ReadBacklog { to, after }).await
    }

    /// Sends the pending and expired messages of `from` to `to` instead, in their order and with new ids. `unconfirmed`
    /// includes those that may have reached `from`.
    ///
    /// # Errors
    /// The disk became full. A repeat continues with the rest.
    pub async fn move_backlog(
        &self,
        from: Did,
        to: Did,
        unconfirmed: bool,
    ) -> Result<Tally, DeliveryError> {
        self.0
            .ask(Request::MoveBacklog {
                from,
                to,
                unconfirmed,
            })
            .await
    }
}
