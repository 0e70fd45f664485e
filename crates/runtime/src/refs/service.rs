//! Services, which handle calls to references.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use async_trait::async_trait;
use futures_util::FutureExt;
use overlane_peer::refs::{Ask, AskOptions};
use overlane_relay::refs::wire::Outcome;
use tokio::sync::{mpsc, watch};

use super::handle::Shared;
use super::holders::RunningCall;
use super::starting::Starter;
use super::{Answer, Call, CallContext, Reason, Ref, ReferenceError};
use crate::cancel;
use crate::runtime::Operation;

/// Handles the calls to a reference. Calls start in order of arrival and run concurrently. A call that
/// blocks before its first `await` delays the next by about 100 ms.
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
    // Each call has a receiver. Aborting this task drops the sender, which cancels the calls.
    let serving = watch::Sender::new(());
    let mut starter = Starter::new();
    let mut arrived = Vec::new();
    while calls.recv_many(&mut arrived, usize::MAX).await > 0 {
        let batch = arrived.drain(..).map(|incoming| {
            let call = answer(Arc::clone(&service), incoming, Arc::clone(&shared));
            let mut serving = serving.subscribe();
            async move {
                tokio::select! {
                    biased;
                    _ = serving.changed() => {}
                    () = call => {}
                }
            }
            .boxed()
        });
        starter.start(batch.collect()).await;
    }
    serving.closed().await;
}

async fn answer(
    service: Arc<dyn Service>,
    (context, call, _running): Incoming,
    shared: Arc<Shared>,
) {
    if shared.has_ended() {
        // The call has waited behind one that blocked. It stays stored for the next start.
        return;
    }
    let id = context.id();
    let handler = cancel::until(shared.ended(), async { service.call(call).await });
    let called = context.clone().scope(handler);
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
        let reason = Reason::UNDELIVERABLE;
        outcome = Outcome::Broken { reason, error };
        holds.clear();
    }
    let ask = Ask::Answer { call: id, outcome };
    let mut options = AskOptions::default();
    options.is_early = true;
    // If the node has shut down, the call is delivered again after the next start.
    drop(shared.submit(Operation::Ask(ask, options), None, holds));
}
