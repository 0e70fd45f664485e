//! One message to many recipients.

use overlane_delivery::{
    Audience, DeliveryError, FanoutAction, FanoutStatus, MessageId, NewMessage, Provisional,
    Request, Until,
};

use super::Outbox;
use crate::NodeError;
use crate::contacts::{ContactList, valid_tag};
use crate::membership::{Denied, Members, other_members};

impl Members {
    /// The [`accounts`](Self::accounts) as the audience `all` of [`Outbox::send_many`]. If the node is not
    /// [ready](Self::ready) yet, the send waits for that, and goes to the members of that moment.
    ///
    /// # Errors
    /// This node is not in a private overlay.
    pub fn everyone(&self) -> Result<Audience, NodeError> {
        let is_ready = self.0.parts().waits.readiness().is_ready;
        let mut audience = Audience::new("all", self.accounts()?);
        audience.provisional = (!is_ready).then(|| Provisional::All(audience.recipients.clone()));
        Ok(audience)
    }

    /// The [`tagged`](Self::tagged) contacts as the audience `tag:TAG` of [`Outbox::send_many`].
    ///
    /// # Errors
    /// The tag is invalid.
    pub fn with_tag(&self, tag: &str) -> Result<Audience, NodeError> {
        let name = format!("tag:{}", valid_tag(tag)?);
        let awaits_roster =
            self.0.membership().is_some() && !self.0.parts().waits.readiness().is_ready;
        let mut audience = Audience::new(name, self.tagged(tag)?);
        audience.provisional = awaits_roster.then_some(Provisional::Some);
        Ok(audience)
    }
}

impl Outbox {
    /// Accepts a message for every recipient or for none, and returns once that is durable. Each
    /// gets its own message, in order with the others to it, and the body is stored once.
    ///
    /// A repeat with the same key and audience name returns the first send, whatever became of it.
    /// The message never travels [alone](NewMessage::alone).
    ///
    /// ```no_run
    /// # use overlane_runtime::{Node, delivery::{NewMessage, Until}};
    /// # async fn example(node: Node) -> Result<(), Box<dyn std::error::Error>> {
    /// let (outbox, pumps) = (node.outbox(), node.members().with_tag("pumps")?);
    /// let sent = outbox.send_many(pumps, NewMessage::new("stop")).await?;
    /// for recipient in outbox.fanout(sent.id).status(Until::Settled).await?.recipients {
    ///     println!("{}: {}", recipient.to, recipient.state);
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The audience is empty, the message is invalid, its key names another message, or the outbox
    /// is full.
    pub async fn send_many(
        &self,
        mut audience: Audience,
        message: NewMessage,
    ) -> Result<FanoutStatus, DeliveryError> {
        let bytes = message.body.len() + size_of_val(audience.recipients.as_slice());
        let Some(provisional) = audience.provisional.take() else {
            return self
                .0
                .submit(Request::SendMany(audience, message), bytes)
                .await;
        };
        let client = self.0.clone();
        let send = async move {
            client.turns().waits.ready().await;
            update(&mut audience, &provisional, &client.turns().contacts.list());
            Ok(Request::SendMany(audience, message))
        };
        self.0.submit_later(None, Box::pin(send), bytes).await
    }

    /// The messages of a [`send_many`](Self::send_many) with this id, also after a restart.
    pub fn fanout(&self, id: MessageId) -> Fanout {
        let outbox = self.clone();
        Fanout { outbox, id }
    }
}

/// Applies the changes of the roster since the audience was chosen.
fn update(audience: &mut Audience, provisional: &Provisional, contacts: &ContactList) {
    let Some(membership) = contacts.membership() else {
        return;
    };
    if matches!(provisional, Provisional::All(chosen) if *chosen == audience.recipients) {
        audience.recipients = other_members(&membership, contacts);
    }
    audience
        .recipients
        .retain(|&account| !matches!(membership.check(account), Err(Denied::Removed(_))));
}

/// A message to many recipients. Every method fails if the outbox has no record of its id.
///
/// # Cancel safety
/// As for [`Outbox`]: dropping a future only stops waiting.
#[derive(Debug, Clone)]
pub struct Fanout {
    outbox: Outbox,
    id: MessageId,
}

impl Fanout {
    async fn ask(&self, action: FanoutAction) -> Result<FanoutStatus, DeliveryError> {
        self.outbox.0.ask(Request::Fanout(self.id, action)).await
    }

    /// Each recipient's state, now or once all have reached `until`.
    pub async fn status(&self, until: Until) -> Result<FanoutStatus, DeliveryError> {
        let status = self.ask(FanoutAction::Status).await?;
        if until == Until::Now || status.state().is_final() {
            return Ok(status);
        }
        // The last recipient starts last, so the other queries seldom have to wait.
        for recipient in status.recipients.iter().rev() {
            if !recipient.state.is_final() {
                self.outbox.status(recipient.id, until).await?;
            }
        }
        self.ask(FanoutAction::Status).await
    }

    /// Cancels the messages that are still pending.
    pub async fn cancel(&self) -> Result<FanoutStatus, DeliveryError> {
        self.ask(FanoutAction::Cancel).await
    }

    /// Sends the expired and unconfirmed messages again, as [`Outbox::retry`] does.
    ///
    /// # Errors
    /// None can be retried, or the outbox became full. A repeat continues with the rest.
    pub async fn retry(&self) -> Result<FanoutStatus, DeliveryError> {
        self.ask(FanoutAction::Retry).await
    }
}
