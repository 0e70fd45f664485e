//! Live messages. They pass through the peer's port, and never through the stores.

use std::future::poll_fn;
use std::task::Poll;

use overlane_core::Did;
use overlane_host::lifecycle::LiveWait;
use overlane_peer::live::{LiveCounts, LiveMessage, Skip};
use overlane_storage_web::now;

use super::{Destination, Node};
use crate::error::Result;

/// The most messages that one call takes from a listener. They are all converted in one task.
const BATCH_MAX: usize = 256;

impl Node {
    /// Never waits. A name that is not yet current could lead to another account, so its message is dropped.
    pub(crate) fn send_live(&self, to: &Destination, namespace: &str, body: &[u8]) -> Result {
        let port = &self.shared.live;
        port.check(namespace, body.len(), None)?;
        let saved = self.resolve_now(to);
        let sent = if self.name_wait(to).is_none() {
            port.send(saved?, namespace, body, None, now())
        } else {
            port.skip(saved.ok(), namespace, 1, Skip::NotReady, now());
            Ok(())
        };
        self.wake_live();
        Ok(sent?)
    }

    /// Counts messages that a page has dropped because it could not reach this node in time.
    pub(crate) fn skip_live(&self, to: &Destination, namespace: &str, messages: u64) -> Result {
        let port = &self.shared.live;
        port.check(namespace, 0, None)?;
        let to = self.resolve_now(to).ok();
        port.skip(to, namespace, messages, Skip::Congested, now());
        self.wake_live();
        Ok(())
    }

    fn wake_live(&self) {
        if self.shared.live.take_wake() {
            self.shared
                .post(|driver| driver.host.peer_mut().handle_live(now()));
        }
    }

    /// Waits for the destination's name, and then for its answer.
    pub(crate) async fn reach_live(&self, to: &Destination, namespace: &str) -> Result<Did> {
        self.shared.live.check(namespace, 0, None)?;
        let did = self.resolve(to).await?;
        let (_, answer) = self.run(LiveWait::new(did, namespace)).await?;
        answer?;
        Ok(did)
    }

    /// Starts the listener with this number, unless it exists.
    pub(crate) fn listen_live(&self, number: u64, namespace: &str) -> Result {
        let mut listeners = self.shared.listeners.borrow_mut();
        if !listeners.contains_key(&number) {
            listeners.insert(number, self.shared.live.listen(namespace, None)?);
        }
        Ok(())
    }

    /// Waits for a listener's messages. Returns none if it was closed. Dropping the future loses no message.
    pub(crate) async fn receive_live(&self, number: u64) -> Result<Vec<LiveMessage>> {
        poll_fn(|cx| {
            let mut listeners = self.shared.listeners.borrow_mut();
            let Some(listener) = listeners.get_mut(&number) else {
                return Poll::Ready(self.check_open().map(|()| Vec::new()));
            };
            listener.poll_recv(cx).map(|first| {
                // A listener ends only with the node, which knows the reason.
                let mut messages = vec![first.map_err(|_| self.stop_reason())?];
                messages.extend(std::iter::from_fn(|| listener.try_recv()).take(BATCH_MAX - 1));
                Ok(messages)
            })
        })
        .await
    }

    pub(crate) fn close_listener(&self, number: u64) {
        self.shared.listeners.borrow_mut().remove(&number);
    }

    pub(crate) fn live_counts(&self) -> LiveCounts {
        self.shared.live.counts()
    }
}
