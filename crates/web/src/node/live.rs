//! Live messages. They pass through the peer's port, and never through the stores.

use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use overlane_core::Did;
use overlane_core::group::GroupId;
use overlane_host::lifecycle::LiveWait;
use overlane_peer::live::{
    Channel, LiveCounts, LiveError, LiveListener, LiveMessage, Presence, PresenceChange, Skip,
};
use overlane_storage_web::now;
use wasm_bindgen_futures::spawn_local;

use super::{Destination, Node};
use crate::error::{Error, Result};

/// The most messages that one call takes from a listener. They are all converted in one task.
const BATCH_MAX: usize = 256;

pub(crate) enum LiveTarget {
    Peer(Destination),
    /// The members that listen.
    Group(GroupId),
}

pub(crate) enum LiveSource {
    /// A namespace, of a group or of this node.
    Messages(Option<GroupId>, String),
    /// A group's presence, and whether following it keeps this node here.
    Presence(GroupId, bool),
}

pub(crate) enum LiveBatch {
    Messages(Vec<LiveMessage>),
    Changes(Vec<PresenceChange>),
}

pub(super) enum Listener {
    Messages(LiveListener),
    Presence(Presence),
}

impl Listener {
    fn poll_batch(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<std::result::Result<LiveBatch, LiveError>> {
        match self {
            Self::Messages(listener) => listener.poll_recv(cx).map_ok(|first| {
                let mut messages = vec![first];
                messages.extend(std::iter::from_fn(|| listener.try_recv()).take(BATCH_MAX - 1));
                LiveBatch::Messages(messages)
            }),
            Self::Presence(presence) => presence.poll_next(cx).map_ok(|first| {
                let mut changes = vec![first];
                // A takeover must not cut a first list short. An error comes again with the next call.
                while let Poll::Ready(Ok(change)) =
                    presence.poll_next(&mut Context::from_waker(Waker::noop()))
                {
                    changes.push(change);
                }
                LiveBatch::Changes(changes)
            }),
        }
    }
}

fn channel(group: GroupId, namespace: &str) -> Channel<'_> {
    Channel {
        group,
        namespace,
        grant: None,
    }
}

impl Node {
    /// Gives the driver a turn whenever a handle of a group has changed. The task ends with the port, which has its waker.
    pub(super) fn watch_rooms(&self) {
        let shared = Rc::downgrade(&self.shared);
        spawn_local(poll_fn(move |cx| {
            let Some(shared) = shared.upgrade() else {
                return Poll::Ready(());
            };
            shared.live.wake_rooms_with(cx.waker().clone());
            shared.post(|driver| driver.host.peer_mut().handle_live(now()));
            Poll::Pending
        }));
    }

    /// Never waits. A name that is not yet current could lead to another account, so its message is dropped.
    pub(crate) fn send_live(&self, to: &LiveTarget, namespace: &str, body: &[u8]) -> Result {
        let port = &self.shared.live;
        let to = match to {
            LiveTarget::Peer(to) => to,
            &LiveTarget::Group(group) => {
                let sent = port.send_to_group(channel(group, namespace), body, now());
                self.wake_live();
                return Ok(sent?);
            }
        };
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
    pub(crate) fn skip_live(&self, to: &LiveTarget, namespace: &str, messages: u64) -> Result {
        let port = &self.shared.live;
        let to = match to {
            LiveTarget::Peer(to) => to,
            &LiveTarget::Group(group) => {
                port.skip_in_group(channel(group, namespace), messages, now());
                return Ok(());
            }
        };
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

    /// Waits until a host has named the members that listen.
    pub(crate) async fn reach_group(&self, group: GroupId, namespace: &str) -> Result<Vec<Did>> {
        let port = &self.shared.live;
        let listeners = poll_fn(|cx| port.poll_listeners(channel(group, namespace), cx, now()));
        listeners.await.map_err(|error| self.live_error(error))
    }

    /// Only the node knows why it has stopped.
    fn live_error(&self, error: LiveError) -> Error {
        if error == LiveError::Closed {
            return self.stop_reason();
        }
        error.into()
    }

    /// Starts the listener with this number, unless it exists.
    pub(crate) fn listen_live(&self, number: u64, source: &LiveSource) -> Result {
        let port = &self.shared.live;
        let mut listeners = self.shared.listeners.borrow_mut();
        if listeners.contains_key(&number) {
            return Ok(());
        }
        let listener = match source {
            LiveSource::Messages(None, namespace) => {
                Listener::Messages(port.listen(namespace, None)?)
            }
            LiveSource::Messages(Some(group), namespace) => {
                Listener::Messages(port.listen_in_group(channel(*group, namespace))?)
            }
            LiveSource::Presence(group, is_here) => {
                Listener::Presence(port.presence(*group, *is_here, None)?)
            }
        };
        listeners.insert(number, listener);
        Ok(())
    }

    /// Waits for what a listener has. Returns nothing if it was closed. Dropping the future loses nothing.
    pub(crate) async fn receive_live(&self, number: u64) -> Result<LiveBatch> {
        poll_fn(|cx| {
            let mut listeners = self.shared.listeners.borrow_mut();
            let Some(listener) = listeners.get_mut(&number) else {
                return Poll::Ready(self.check_open().map(|()| LiveBatch::Messages(Vec::new())));
            };
            listener
                .poll_batch(cx)
                .map_err(|error| self.live_error(error))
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
