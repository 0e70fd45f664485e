//! Reads and redirects the messages that wait for a destination.

use overlane_core::Did;
use overlane_delivery::{BacklogMessage, DeliveryError, MessageId, Request, Tally};

use super::Outbox;

impl Outbox {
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
