//! Lets requests to the queues wait for their names, in the order of the host's [`SendLine`](overlane_host::lifecycle::SendLine).

use futures_channel::oneshot;
use overlane_core::Did;
use overlane_delivery::{DeliveryError, Request};
use overlane_host::lifecycle::{Place, unsent_request};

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

/// Leaves the line when it is dropped, also after an abort.
struct Turn<'a> {
    node: &'a Node,
    place: Place,
    reached: oneshot::Receiver<()>,
}

impl Turn<'_> {
    async fn pass(mut self) {
        let _ = (&mut self.reached).await;
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.node.shared.line.borrow_mut().leave(self.place);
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
        let unsent = || DeliveryError::from(unsent_request(self.readiness().dials, true));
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
        let is_blocked = account.is_some() && self.shared.line.borrow().is_blocked(account);
        if self.name_wait(to).is_none() && !is_blocked {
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

    fn take_turn(&self, account: Option<Did>) -> Turn<'_> {
        let (hold, reached) = oneshot::channel();
        Turn {
            node: self,
            place: self.shared.line.borrow_mut().join(account, hold),
            reached,
        }
    }
}
