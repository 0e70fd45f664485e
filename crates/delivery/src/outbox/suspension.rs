//! Holds the messages to other nodes back while the node's access is suspended.

use overlane_core::codes::SharedCode;

use super::Outbox;
use super::conversation::Conversation;
use super::transmit::{Mode, Transmitter};
use crate::machine::Context;

impl Outbox {
    pub(super) fn set_suspended(&mut self, cx: &mut Context, is_suspended: bool) {
        cx.is_suspended = is_suspended;
        for conversation in self.conversations.values_mut() {
            if !conversation.local {
                conversation.tx.reset(&conversation.head.progress);
                self.touched.insert(conversation.head.to);
            }
        }
    }
}

impl Conversation {
    /// Blocks the conversation without a timer if access is suspended, and returns whether it is.
    pub(super) fn block_if_suspended(&mut self, cx: &Context) -> bool {
        let is_blocked = cx.is_suspended && !self.local;
        if is_blocked {
            self.tx = Transmitter::default();
            self.tx.mode = Mode::Blocked;
            self.tx.problem = Some(SharedCode::SUSPENDED);
        }
        is_blocked
    }
}
