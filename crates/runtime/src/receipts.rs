//! Requests admission receipts.

use std::time::Duration;

use overlane_core::identity::Verified;
use overlane_core::receipt::AdmissionReceipt;
use overlane_peer::{Admission, Receipt};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use crate::error::NodeError;
use crate::node::Node;
use crate::runtime::Command;

/// How long to wait for a receipt before requesting it again.
const ASK_AGAIN: Duration = Duration::from_secs(2);

impl Node {
    /// Requests the destination's signed proof that it has admitted a transaction and recorded it
    /// on disk.
    ///
    /// Returns `None` on timeout: the transaction was refused, has not arrived, or has left the
    /// replay window. Dropping the future only stops waiting.
    ///
    /// # Errors
    /// [`NodeError::Closed`].
    pub async fn receipt(
        &self,
        sent: &Receipt,
        within: Duration,
    ) -> Result<Option<Verified<AdmissionReceipt>>, NodeError> {
        let of = Admission {
            stream: sent.stream,
            sequence: sent.sequence,
            digest: sent.digest,
        };
        let deadline = Instant::now() + within;
        let commands = &self.parts().commands;
        while Instant::now() < deadline {
            let (reply, answer) = oneshot::channel();
            let asked = commands.send(Command::Receipt(of, reply)).await;
            asked.map_err(|_| NodeError::Closed)?;
            let until = deadline.min(Instant::now() + ASK_AGAIN);
            match timeout_at(until, answer).await {
                Ok(Ok(receipt)) => return Ok(Some(*receipt)),
                // The limit on awaited receipts is reached, so retry later.
                Ok(Err(_)) => tokio::time::sleep_until(until).await,
                Err(_) => {}
            }
        }
        let given_up = commands.send(Command::NoReceipt(of)).await;
        given_up.map_err(|_| NodeError::Closed)?;
        Ok(None)
    }
}
