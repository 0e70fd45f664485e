//! Finds the message whose state stands for a whole batch.

use super::Outbox;
use crate::machine::Context;
use crate::{DeliveryError, MessageId, SendState, SendStatus};

impl Outbox {
    /// Answers [`Request::Summary`](crate::Request::Summary).
    pub(crate) fn summary(
        &mut self,
        cx: &mut Context,
        ids: &[MessageId],
    ) -> Result<Vec<SendStatus>, DeliveryError> {
        let (mut queued, mut held, mut failed) = (None, None, None);
        for &id in ids.iter().rev() {
            let (conversation, state) = self.find(cx, id)?;
            match state {
                SendState::Delivered => {}
                SendState::Queued if conversation.deposit_of(id.offset).is_some() => {
                    held = held.or(Some(id))
                }
                SendState::Queued => {
                    queued = Some(id);
                    break;
                }
                _ => failed = Some(id),
            }
        }
        let Some(id) = queued.or(held).or(failed).or(ids.last().copied()) else {
            return Ok(Vec::new());
        };
        let status = self.find(cx, id)?.0.query(cx, id.offset)?;
        Ok(vec![status.ok_or(DeliveryError::Unknown(id))?])
    }
}
