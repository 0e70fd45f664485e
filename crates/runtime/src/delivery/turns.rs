//! Lets tasks wait in the host's [`SendLine`].

use std::sync::Arc;

use overlane_core::Did;
use overlane_host::lifecycle::{Place, SendLine};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::contacts::Contacts;
use crate::deadline::bounded;
use crate::runtime::Waits;

type Line = SendLine<oneshot::Sender<()>>;

pub(crate) struct Turns {
    pub(crate) waits: Waits,
    pub(crate) contacts: Contacts,
    line: Arc<Mutex<Line>>,
}

/// A place in the line, until it is dropped.
pub(super) struct Turn {
    line: Arc<Mutex<Line>>,
    place: Place,
    reached: oneshot::Receiver<()>,
}

impl Turns {
    pub(crate) fn new(waits: Waits, contacts: Contacts) -> Self {
        Self {
            waits,
            contacts,
            line: Arc::default(),
        }
    }

    /// Whether a send to this account, or with `None` to any, must queue.
    pub(super) fn is_blocked(&self, to: Option<Did>) -> bool {
        self.line.lock().is_blocked(to)
    }

    pub(super) fn take(&self, to: Option<Did>) -> Turn {
        let (hold, reached) = oneshot::channel();
        Turn {
            line: Arc::clone(&self.line),
            place: self.line.lock().join(to, hold),
            reached,
        }
    }

    /// Waits until every send that is in the line now has reached the outbox.
    pub(crate) async fn passed(&self) {
        let _ = (&mut self.take(None).reached).await;
    }
}

impl Turn {
    /// Call it once. At its caller's deadline, a send overtakes the earlier ones, none of which has been answered yet.
    pub(super) async fn reached(&mut self) {
        bounded(&mut self.reached).await;
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.line.lock().leave(self.place);
    }
}
