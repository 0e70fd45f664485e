//! Services, which handle calls to references.

use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use async_trait::async_trait;
use futures_util::FutureExt;
use futures_util::stream::{FuturesUnordered, StreamExt};
use overlane_peer::refs::{Ask, AskOptions};
use overlane_relay::refs::wire::Outcome;
use tokio::sync::mpsc;

use super::handle::Shared;
use super::{Answer, Call, CallContext, Reason, ReferenceError};
use crate::runtime::Operation;

/// Handles the calls to a reference. Calls start in order of arrival and run concurrently.
#[async_trait]
pub trait Service: Send + Sync + 'static {
    /// Handles one call. A panic rejects the call.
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

/// The incoming calls of one service.
pub(crate) type Calls = mpsc::UnboundedReceiver<(CallContext, Call)>;

/// Runs a service until its channel closes and every call is answered. The reference layer bounds
/// the number of open calls.
pub(crate) async fn serve(service: Arc<dyn Service>, mut calls: Calls, shared: Arc<Shared>) {
    let mut open = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            call = calls.recv() => match call {
                Some((context, call)) => open.push(answer(&*service, context, call, &shared)),
                None => break,
            },
            Some(()) = open.next(), if !open.is_empty() => {}
        }
    }
    while open.next().await.is_some() {}
}

async fn answer(service: &dyn Service, context: CallContext, call: Call, shared: &Shared) {
    let id = context.id();
    let called = context.scope(async { service.call(call).await });
    let answer = AssertUnwindSafe(called).catch_unwind().await;
    let answer = answer.unwrap_or_else(|_| {
        tracing::error!("a service panicked; the call is rejected");
        Answer::refuse("the service failed")
    });
    let (mut outcome, mut holds) = answer.into_outcome();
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
