//! Commits consumers' acks aside, so that the next arrival does not wait for their sync.
//!
//! Invariant: no output is released while a commit that it could reveal is not durable. Only
//! [`Action::Consumed`], which feeds counters, goes ahead.

use std::fmt;
use std::mem::take;

use overlane_core::store::queue::Flush;

use super::{Output, Queues};
use crate::rows::Stored;
use crate::{Action, DeliveryError, RequestId, Response};

type Answer = (RequestId, Result<Response, DeliveryError>);

/// Responses that wait for a sync, which another thread can do.
pub struct Aside {
    flush: Flush,
    answers: Vec<Answer>,
}

impl fmt::Debug for Aside {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Aside").finish_non_exhaustive()
    }
}

impl Aside {
    /// The requests that it answers.
    pub fn requests(&self) -> impl Iterator<Item = RequestId> {
        self.answers.iter().map(|it| it.0)
    }

    /// Blocks until the commit is durable or has failed, and returns the responses.
    pub fn finish(mut self) -> Vec<(RequestId, Result<Response, DeliveryError>)> {
        if let Err(error) = (self.flush)() {
            for (_, response) in &mut self.answers {
                let cause = error.to_string();
                *response = Err(DeliveryError::Uncertain { cause });
            }
        }
        self.answers
    }
}

impl Queues {
    /// If [acks may wait](super::QueueSettings::lets_acks_wait), drain this after every
    /// [`flush`](Self::flush), and finish each in order.
    pub fn poll_aside(&mut self) -> Option<Aside> {
        self.asides.pop_front()
    }

    /// Whether only acks need a commit, and no staged output carries a message.
    pub(super) fn can_commit_aside(&self) -> bool {
        let Some(acks) = &self.acks else {
            return false;
        };
        let can_wait = |output: &Output| match output {
            Output::Response(_, Ok(Response::Messages(messages))) => messages.is_empty(),
            Output::Response(_, Ok(Response::Done | Response::Stats(_) | Response::Outlook(_))) => {
                true
            }
            Output::Response(id, _) => acks.contains(id),
            Output::Action(action) => matches!(action, Action::Consumed(..)),
        };
        let (rows, staged) = (&self.cx.rows, &self.cx.staged);
        let is_needed = match rows.is_flushing() {
            true => !staged.is_empty(),
            false => rows.is_urgent() && !acks.is_empty(),
        };
        is_needed && staged.iter().all(can_wait)
    }

    pub(super) fn commit_aside(&mut self) -> Stored {
        let Some(flush) = self.cx.rows.commit_aside()? else {
            return Ok(());
        };
        let mut answers = Vec::new();
        for output in take(&mut self.cx.staged) {
            match output {
                Output::Response(id, response) => {
                    self.unanswered.remove(&id);
                    self.confined.remove(&id);
                    answers.push((id, response));
                }
                action => self.cx.staged.push(action),
            }
        }
        self.asides.push_back(Aside { flush, answers });
        Ok(())
    }
}
