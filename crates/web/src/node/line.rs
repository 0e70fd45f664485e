//! Keeps requests to the queues in order while some of them wait for the current names.
//!
//! Invariant: no request overtakes a waiting one that may concern the same account.

use futures_channel::oneshot;
use overlane_core::Did;
use overlane_delivery::{DeliveryError, Request, RequestError};

use super::{Destination, Node};
use crate::error::Result;
use crate::link::platform::{steady_ms, timeout};

/// A request whose arguments are read, and which may still lack the account behind a name.
pub(crate) enum Draft {
    Complete(Request),
    Addressed {
        to: Destination,
        /// The timeout of a call, which includes its wait here.
        timeout_ms: Option<u64>,
        complete: Box<dyn FnOnce(Did) -> Request>,
    },
}

impl Draft {
    pub(crate) fn to(to: Destination, complete: impl FnOnce(Did) -> Request + 'static) -> Self {
        Self::Addressed {
            to,
            timeout_ms: None,
            complete: Box::new(complete),
        }
    }

    /// A request that may be limited to one account.
    pub(crate) fn selecting(
        peer: Option<Destination>,
        complete: impl FnOnce(Option<Did>) -> Request + 'static,
    ) -> Self {
        match peer {
            Some(peer) => Self::to(peer, |did| complete(Some(did))),
            None => Self::Complete(complete(None)),
        }
    }
}

impl From<Request> for Draft {
    fn from(request: Request) -> Self {
        Self::Complete(request)
    }
}

/// A waiting request. The application's pending promises bound their number.
pub(super) struct Waiting {
    id: u64,
    /// By the saved names. `None` stands for any account.
    account: Option<Did>,
    /// Dropped when the request is first in the line.
    hold: Option<oneshot::Sender<()>>,
}

/// Leaves the line when it is dropped, also after an abort.
struct Turn<'a> {
    node: &'a Node,
    id: u64,
    reached: oneshot::Receiver<()>,
}

impl Turn<'_> {
    async fn pass(mut self) {
        let _ = (&mut self.reached).await;
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let mut line = self.node.shared.line.borrow_mut();
        if let Some(index) = line.iter().position(|waiting| waiting.id == self.id) {
            line.remove(index);
        }
        if let Some(first) = line.front_mut() {
            first.hold = None;
        }
    }
}

impl Node {
    /// Waits for a request's name and its turn. Submit the result without another wait, or a later one would overtake it.
    pub(crate) async fn complete(&self, draft: Draft) -> Result<Request> {
        let (to, timeout_ms, complete) = match draft {
            Draft::Addressed {
                to,
                timeout_ms,
                complete,
            } => (to, timeout_ms, complete),
            Draft::Complete(request) => {
                // These end a waiting receive, or report on a waiting send.
                if matches!(
                    request,
                    Request::Close(_)
                        | Request::Release(_)
                        | Request::ListOutbox { .. }
                        | Request::Stats
                ) {
                    self.await_line().await;
                }
                return Ok(request);
            }
        };
        let Some(timeout_ms) = timeout_ms else {
            return Ok(complete(self.resolve_in_turn(&to).await?));
        };
        // The outbox waits for a dial by itself. After a suspend, only a waiting caller has the link checked.
        self.shared.post(|driver| driver.host.want_ready());
        let began_ms = steady_ms();
        let unsent = || {
            DeliveryError::from(RequestError::NotSent {
                problem: "delivery/offline",
            })
        };
        let mut request = complete(
            timeout(timeout_ms, self.resolve_in_turn(&to))
                .await
                .ok_or_else(unsent)??,
        );
        if let Request::Call(_, message) = &mut request {
            message.ttl_ms = timeout_ms.saturating_sub(steady_ms() - began_ms).max(1);
        }
        Ok(request)
    }

    async fn resolve_in_turn(&self, to: &Destination) -> Result<Did> {
        let expected = self.resolve_now(to);
        let account = expected.as_ref().ok().copied();
        if !self.awaits_name(to) && !account.is_some_and(|account| self.is_blocked(account)) {
            return expected;
        }
        let turn = self.take_turn(account);
        let did = self.resolve(to).await?;
        turn.pass().await;
        Ok(did)
    }

    /// Waits until every request that is in the line now has been submitted.
    pub(super) async fn await_line(&self) {
        self.take_turn(None).pass().await;
    }

    fn is_blocked(&self, account: Did) -> bool {
        let line = self.shared.line.borrow();
        line.iter()
            .any(|waiting| waiting.account.is_none_or(|other| other == account))
    }

    fn take_turn(&self, account: Option<Did>) -> Turn<'_> {
        let id = self.shared.next_id();
        let (hold, reached) = oneshot::channel();
        let mut line = self.shared.line.borrow_mut();
        let hold = (!line.is_empty()).then_some(hold);
        line.push_back(Waiting { id, account, hold });
        Turn {
            node: self,
            id,
            reached,
        }
    }
}
