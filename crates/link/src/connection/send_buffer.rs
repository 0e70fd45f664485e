//! Decides when SCTP gets the next message.
//!
//! The library's own limit is fixed before the peer is known, so it is not used. With loss recovery,
//! the buffer holds what is in flight and a short backlog, both of which follow the measured path.
//! Without it, SCTP's bursts must stay small, so the limit is [`SEND_BUFFER_MAX_BYTES`].

use std::sync::atomic::Ordering;
use std::time::Duration;

use overlane_core::Class;
use tokio::time::timeout;
use webrtc::data_channel::DataChannel;

use super::Connection;
use crate::driver::lock;
use crate::settings::SCTP_WINDOW_BYTES;
use crate::transport::{SEND_BUFFER_MAX_BYTES, TransportError};

/// The longest wait for the backlog of a stalled path. A path that is only briefly silent then fills
/// the buffer instead of missing the send deadline.
const BACKLOG_WAIT_MAX: Duration = Duration::from_secs(1);

impl Connection {
    /// Waits until `channel` may take a message of this size.
    pub(super) async fn reserve(
        &self,
        (class, channel): (Class, &dyn DataChannel),
        message_bytes: usize,
    ) -> Result<(), TransportError> {
        if !self.runtime.has_flow() {
            return self.holds_less(channel, SEND_BUFFER_MAX_BYTES).await;
        }
        self.holds_less(channel, SCTP_WINDOW_BYTES as usize).await?;
        if class != Class::Control {
            self.share_path(class, message_bytes).await;
        }
        self.runtime.with_flow(|flow| flow.expect(message_bytes));
        Ok(())
    }

    /// Waits for a data lane's turn, unless its allowance covers the message.
    async fn share_path(&self, class: Class, message_bytes: usize) {
        let spend = || lock(&self.allowances).spend(class, message_bytes);
        if spend() {
            return;
        }
        let _turn = self.send_turn.lock().await;
        // The turns of the lanes ahead have renewed the allowance.
        if spend() {
            return;
        }
        while timeout(BACKLOG_WAIT_MAX, self.short_backlog())
            .await
            .is_err()
            && !self.state.borrow().stalled
            && !self.closed.load(Ordering::Acquire)
        {}
        lock(&self.allowances).on_turn(class, message_bytes);
    }

    async fn holds_less(
        &self,
        channel: &dyn DataChannel,
        limit_bytes: usize,
    ) -> Result<(), TransportError> {
        loop {
            let polled = self.runtime.polled().notified();
            match channel.outstanding_bytes().await {
                Ok(bytes) if bytes < limit_bytes => return Ok(()),
                Ok(_) if !self.closed.load(Ordering::Acquire) => polled.await,
                _ => return Err(TransportError::Closed),
            }
        }
    }

    async fn short_backlog(&self) {
        loop {
            let polled = self.runtime.polled().notified();
            if self.runtime.with_flow(|flow| flow.has_room()) != Some(false) {
                return;
            }
            polled.await;
        }
    }
}
