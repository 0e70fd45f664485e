//! Carries out the client's frames.

use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use overlane_peer::refs::AskOptions;
use overlane_runtime::objects::ObjectError;
use overlane_runtime::refs::{Reply, Ticket};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::unconstrained;

use super::Session;
use super::error::{SessionError, check_live};
use super::frame::{Frame, Kind};
use super::tables::Origin;
use crate::api::error::ApiError;

/// The most bytes in a session's unanswered requests.
pub(super) const WAITING_MAX_BYTES: usize = 96 * 1024 * 1024;

/// The part of those that only running methods can use, because other calls may wait for them.
const NESTED_RESERVE_BYTES: usize = WAITING_MAX_BYTES / 3;

/// The bytes that each request counts for besides its body.
const REQUEST_OVERHEAD_BYTES: usize = 1_024;

type Waiting = BoxFuture<'static, Result<Reply, SessionError>>;

fn text_reply(text: impl Into<String>) -> Reply {
    Reply {
        bytes: text.into().into(),
        refs: Vec::new(),
    }
}

fn reserve(
    budget: &Arc<Semaphore>,
    body_bytes: usize,
    is_nested: bool,
) -> Result<OwnedSemaphorePermit, SessionError> {
    let cost = u32::try_from(body_bytes + REQUEST_OVERHEAD_BYTES).unwrap_or(u32::MAX);
    let permit = Arc::clone(budget).try_acquire_many_owned(cost).ok();
    permit
        .filter(|_| is_nested || budget.available_permits() >= NESTED_RESERVE_BYTES)
        .ok_or_else(|| {
            SessionError::limit(
                "refs/window_full",
                "this program has too many unanswered calls: wait for some of them",
            )
        })
}

impl Session {
    /// An error ends the session.
    pub(super) async fn handle(self: &Arc<Self>, frame: &Frame<'_>) -> Result<(), SessionError> {
        let &Frame {
            kind, id, target, ..
        } = frame;
        let text = || str::from_utf8(frame.body).map_err(SessionError::bad_frame);
        let reply = |outcome| self.tables().reply(id, &Origin::Other, outcome);
        match kind {
            Kind::Answer | Kind::Refuse => self.answer(frame).await,
            Kind::Release => drop(self.tables().handles.remove(&target)),
            Kind::Cancel => {
                if let Some(request) = self.tables().requests.remove(&id) {
                    request.abort();
                }
            }
            Kind::Close => {}
            _ if id == 0 || self.tables().requests.contains_key(&id) => {
                return Err(SessionError::bad_frame(format!(
                    "the request id {id} is not free"
                )));
            }
            Kind::Call | Kind::Notify | Kind::TryNotify => match self.call(frame).await {
                Ok((origin, work)) => self.start(frame, origin, Ok(work)),
                Err(error) => reply(Err(error)),
            },
            Kind::Redeem => self.start(frame, Origin::Redeem, self.redeem(text()?)),
            Kind::Lost => self.start(frame, Origin::Other, self.lost(target)),
            Kind::Publish => reply(
                self.publish(text()?, target)
                    .await
                    .map(|ticket| text_reply(ticket.to_string())),
            ),
            Kind::Unpublish => reply(self.unpublish(text()?).await.map(|()| text_reply(""))),
            Kind::Revoke => reply(self.revoke(target, text()?).await.map(|()| text_reply(""))),
        }
        Ok(())
    }

    /// Runs a request that may wait for another node.
    fn start(
        self: &Arc<Self>,
        frame: &Frame<'_>,
        origin: Origin,
        work: Result<Waiting, SessionError>,
    ) {
        let id = frame.id;
        let (mut work, permit) = match (
            work,
            reserve(&self.budget, frame.body.len(), frame.is_nested),
        ) {
            (Ok(work), Ok(permit)) => (work, permit),
            (Err(error), _) | (_, Err(error)) => {
                return self.tables().reply(id, &origin, Err(error));
            }
        };
        // The first poll fixes a call's place in the order.
        if let Some(outcome) = unconstrained(&mut work).now_or_never() {
            return self.tables().reply(id, &origin, outcome);
        }
        let (session, mut tables) = (Arc::clone(self), self.tables());
        let task = tokio::spawn(async move {
            let outcome = work.await;
            drop(permit);
            let mut tables = session.tables();
            if tables.requests.remove(&id).is_some() {
                tables.reply(id, &origin, outcome);
            }
        });
        tables.requests.insert(id, task.abort_handle());
    }

    async fn call(self: &Arc<Self>, frame: &Frame<'_>) -> Result<(Origin, Waiting), SessionError> {
        let references = self.resolve(&frame.slots).await?;
        let (target, body) = (self.tables().reference(frame.target)?, frame.body.to_vec());
        check_live(target.state())?;
        let mut options = AskOptions::default();
        options.is_nested = frame.is_nested;
        options.is_one_way = frame.kind != Kind::Call;
        options.never_waits = frame.kind == Kind::TryNotify;
        options.is_early = options.never_waits;
        let origin = self.tables().note_call(target.id(), frame.slots.clone());
        let work = async move {
            let pending = target
                .send_with(body, references, options)
                .await
                .map_err(ObjectError::from)?;
            drop(target);
            if options.is_one_way {
                return Ok(text_reply(""));
            }
            Ok(pending.await.map_err(ObjectError::from)?)
        };
        Ok((origin, Box::pin(work)))
    }

    fn redeem(&self, ticket: &str) -> Result<Waiting, SessionError> {
        let ticket: Ticket = ticket.parse().map_err(ApiError::Ticket)?;
        // Dialling a ticket's address would let an application join the node to another ring.
        let may_dial = self.confinement.is_none() && ticket.peer != self.node.did();
        let objects = self.node.objects();
        Ok(Box::pin(async move {
            let remote = match may_dial {
                true => objects.redeem(&ticket).await?,
                false => objects.redeem_without_dialling(&ticket).await?,
            };
            Ok(Reply {
                refs: vec![Ok(remote.reference().clone())],
                ..text_reply("")
            })
        }))
    }

    fn lost(&self, handle: u64) -> Result<Waiting, SessionError> {
        let mut tables = self.tables();
        let handle = tables
            .handles
            .get_mut(&handle)
            .ok_or_else(SessionError::not_held)?;
        let (reference, mut held) = (
            handle.reference.clone(),
            handle.watchers.get_or_insert_default().subscribe(),
        );
        Ok(Box::pin(async move {
            tokio::select! {
                state = reference.lost() => check_live(state)?,
                _ = held.changed() => {}
            }
            Err(SessionError::not_held())
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_calls_leave_room_for_those_of_methods() {
        let budget = Arc::new(Semaphore::new(WAITING_MAX_BYTES));
        let fill = |is_nested| {
            std::iter::from_fn(|| reserve(&budget, 31 * 1_024, is_nested).ok()).collect::<Vec<_>>()
        };
        assert_eq!(
            [false, true].map(fill).map(|permits| permits.len()),
            [2_048, 1_024]
        );
        assert_eq!(budget.available_permits(), WAITING_MAX_BYTES);
    }
}
