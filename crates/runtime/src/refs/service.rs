//! Services, which handle calls to references.

use std::future::{Future, poll_fn};
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;

use async_trait::async_trait;
use futures_util::FutureExt;
use futures_util::stream::{FuturesUnordered, StreamExt};
use overlane_peer::refs::{Ask, AskOptions};
use overlane_relay::refs::wire::Outcome;
use tokio::sync::mpsc;

use super::handle::Shared;
use super::holders::RunningCall;
use super::{Answer, Call, CallContext, Reason, Ref, ReferenceError};
use crate::cancel;
use crate::runtime::Operation;

/// Handles the calls to a reference. Calls start in order of arrival and run concurrently.
#[async_trait]
pub trait Service: Send + Sync + 'static {
    /// Handles one call. A panic rejects the call, and the end of the node cancels it.
    async fn call(&self, call: Call) -> Answer;
}

#[async_trait]
impl<F, A> Service for F
where
    F: Fn(Call) -> A + Send + Sync + 'static,
    A: Future<Output = Answer> + Send + 'static,
{
    async fn call(&self, call: Call) -> Answer {
        self(call).await
    }
}

pub(crate) type Incoming = (CallContext, Call, Option<RunningCall>);

/// The incoming calls of one service.
pub(crate) type Calls = mpsc::UnboundedReceiver<Incoming>;

/// Runs a service until its channel closes and every call is answered. The reference layer bounds
/// the number of open calls.
pub(crate) async fn serve(service: Arc<dyn Service>, mut calls: Calls, shared: Arc<Shared>) {
    let mut open = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            call = calls.recv() => match call {
                Some(incoming) => open.push(answer(&*service, incoming, &shared)),
                None => break,
            },
            Some(()) = open.next(), if !open.is_empty() => {}
        }
    }
    while open.next().await.is_some() {}
}

/// Exempts a handler's first poll from Tokio's cooperative budget. The calls of a service share one budget, and those
/// that found it spent would be woken in reverse.
async fn start_at_once<T>(handler: impl Future<Output = T>) -> T {
    let mut handler = pin!(handler);
    let mut has_started = false;
    poll_fn(|context| match std::mem::replace(&mut has_started, true) {
        true => handler.as_mut().poll(context),
        false => tokio::task::unconstrained(handler.as_mut()).poll_unpin(context),
    })
    .await
}

async fn answer(service: &dyn Service, (context, call, _running): Incoming, shared: &Shared) {
    let id = context.id();
    let handler = cancel::until(shared.ended(), async { service.call(call).await });
    let called = context.clone().scope(start_at_once(handler));
    let answer = match AssertUnwindSafe(called).catch_unwind().await {
        Ok(Some(answer)) if !context.is_interrupted() => answer,
        // The caller still waits for a real answer, which a stored object gives after the next start.
        Ok(_) => {
            let _ = shared
                .update(move |references, _| references.leave_unanswered(id))
                .await;
            return;
        }
        Err(_) => {
            tracing::error!("a service panicked; the call is rejected");
            Answer::refuse("the service failed")
        }
    };
    let (mut outcome, mut holds) = answer.into_outcome();
    // The result holds its objects, so they are released even if it cannot be sent.
    holds = holds.into_iter().map(Ref::into_holder).collect();
    if !shared.owns(&holds) {
        let error = ReferenceError::Foreign.to_string().into_bytes().into();
        (outcome, holds) = (
            Outcome::Broken {
                reason: Reason::UNDELIVERABLE,
                error,
            },
            Vec::new(),
        );
    }
    let ask = Ask::Answer { call: id, outcome };
    let mut options = AskOptions::default();
    options.is_early = true;
    // If the node has shut down, the call is delivered again after the next start.
    if let Err(error) = shared
        .submit(Operation::Ask(ask, options), None, holds)
        .await
    {
        tracing::debug!(%error, "an answer was not taken");
    }
}
