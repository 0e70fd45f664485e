//! Reads and redirects the messages that wait for a destination.

use overlane_core::Did;
use overlane_delivery::{
    BacklogMessage, DeliveryError, Excerpt, MessageId, Request, SendState, SendStatus, Tally,
};

use super::Outbox;

/// How many failed messages one request reads while it looks for unresolved ones.
const FAILED_PAGE: usize = 1_024;

/// How many bodies one request looks for. No message moves meanwhile.
const BODIES_PAGE: usize = 64;

impl Outbox {
    /// Like [`failed`](Self::failed), with only the messages that still need a decision: those that are
    /// [retryable](Self::retryable), and those that their destination has rejected or lost.
    pub async fn unresolved(
        &self,
        to: Option<Did>,
        after: Option<MessageId>,
        limit: usize,
    ) -> Result<Vec<SendStatus>, DeliveryError> {
        let needs_no_body = |status: &SendStatus| {
            status.state == SendState::Rejected
                || (status.state == SendState::Unconfirmed && status.problem.is_some())
        };
        self.select_failed(to, after, limit, needs_no_body).await
    }

    /// Like [`failed`](Self::failed), with only the messages that have their body, and were neither sent again nor
    /// confirmed later.
    pub async fn retryable(
        &self,
        to: Option<Did>,
        after: Option<MessageId>,
        limit: usize,
    ) -> Result<Vec<SendStatus>, DeliveryError> {
        self.select_failed(to, after, limit, |_| false).await
    }

    async fn select_failed(
        &self,
        to: Option<Did>,
        mut after: Option<MessageId>,
        limit: usize,
        needs_no_body: fn(&SendStatus) -> bool,
    ) -> Result<Vec<SendStatus>, DeliveryError> {
        let mut selected = Vec::new();
        loop {
            let mut page = self.failed(to, after, FAILED_PAGE).await?;
            let is_last = page.len() < FAILED_PAGE;
            after = page.last().map(|status| status.id);
            page.retain(|status| {
                let is_cancelled = matches!(
                    status.state,
                    SendState::Cancelled | SendState::CancelledUnconfirmed
                );
                status.retried_as.is_none() && !status.arrived && !is_cancelled
            });
            for statuses in page.chunks(BODIES_PAGE) {
                let ids = statuses.iter().map(|status| status.id).collect();
                let found = statuses.iter().zip(self.excerpts(ids).await?);
                let open = found.filter(|(status, body)| body.is_some() || needs_no_body(status));
                selected.extend(open.map(|(status, _)| status.clone()));
                if selected.len() >= limit {
                    break;
                }
            }
            if is_last || selected.len() >= limit {
                selected.truncate(limit);
                return Ok(selected);
            }
        }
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
