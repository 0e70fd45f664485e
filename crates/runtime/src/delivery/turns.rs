//! Keeps sends in order while some of them wait for the current roster and names.
//!
//! Invariant: no send overtakes a waiting one that may go to the same account.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use overlane_core::Did;
use tokio::sync::oneshot;

use crate::contacts::Contacts;
use crate::runtime::Waits;

pub(crate) struct Turns {
    pub(super) waits: Waits,
    pub(super) contacts: Contacts,
    line: Arc<Mutex<Line>>,
}

#[derive(Default)]
struct Line {
    length: usize,
    /// The destinations since the line was last empty. `None` stands for any account.
    accounts: BTreeSet<Option<Did>>,
    /// Resolves when the last turn has ended.
    last: Option<oneshot::Receiver<()>>,
}

/// A place in the line. It must be held until it has been [reached](Self::reached), or later sends would overtake.
pub(super) struct Turn {
    line: Arc<Mutex<Line>>,
    earlier: Option<oneshot::Receiver<()>>,
    _end: oneshot::Sender<()>,
}

fn lock(line: &Mutex<Line>) -> MutexGuard<'_, Line> {
    line.lock().unwrap_or_else(PoisonError::into_inner)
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
        let line = lock(&self.line);
        line.length > 0
            && (to.is_none() || line.accounts.contains(&None) || line.accounts.contains(&to))
    }

    pub(super) fn take(&self, to: Option<Did>) -> Turn {
        let (end, ended) = oneshot::channel();
        let mut line = lock(&self.line);
        line.length += 1;
        line.accounts.insert(to);
        Turn {
            line: Arc::clone(&self.line),
            earlier: line.last.replace(ended),
            _end: end,
        }
    }

    /// Waits until every send that is in the line now has reached the outbox. It must not be cancelled.
    pub(crate) async fn passed(&self) {
        if self.is_blocked(None) {
            self.take(None).reached().await;
        }
    }
}

impl Turn {
    pub(super) async fn reached(&mut self) {
        if let Some(earlier) = &mut self.earlier {
            let _ = earlier.await;
            self.earlier = None;
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut line = lock(&self.line);
        line.length -= 1;
        if line.length == 0 {
            *line = Line::default();
        }
    }
}
