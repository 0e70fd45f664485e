//! The outbox and the receive queue on their store worker.

use std::collections::BTreeMap;

use overlane_core::{Did, TransactionDigest};
use overlane_delivery::{
    self as delivery, Action, DeliveryError, Input, QueueLimits, QueueStore, Queues, Request,
    RequestId, Response,
};
use overlane_peer::Now;

use super::worker::{BoxMachine, Machine, Output};
use crate::error::NodeError;

/// Takes the answer to a request, on the worker's thread.
pub(crate) type Reply = Box<dyn FnOnce(Result<Response, DeliveryError>) + Send>;

pub(crate) enum QueueInput {
    Peer(Input),
    Request(RequestId, Request, Option<Reply>),
}

/// What one round has for the driver.
#[derive(Debug)]
pub(crate) struct QueueOutput {
    pub(crate) actions: Vec<Action>,
    /// Unacknowledged messages: all, and those that waited as mail.
    pub(crate) unread: (u64, u64),
    pub(crate) failure: Option<DeliveryError>,
}

/// The machine, and the transactions that can still get a receipt.
type Opened = (BoxMachine<QueueInput>, Vec<(Did, TransactionDigest)>);

pub(super) fn open(
    store: Box<dyn QueueStore>,
    own: Did,
    limits: QueueLimits,
    seed: [u8; 32],
    now: Now,
) -> Result<Opened, NodeError> {
    let mut queues = Queues::open(store, own, limits, seed, now)?;
    let stored = queues.receiptable()?;
    let machine = QueueMachine {
        queues,
        replies: BTreeMap::new(),
        answers: Vec::new(),
        reported: ((0, 0), false),
    };
    Ok((Box::new(machine), stored))
}

struct QueueMachine {
    queues: Queues,
    replies: BTreeMap<RequestId, Reply>,
    answers: Vec<(Reply, Result<Response, DeliveryError>)>,
    /// The unread counts that the driver knows, and whether it knows of a failure.
    reported: ((u64, u64), bool),
}

impl Machine for QueueMachine {
    type Input = QueueInput;

    fn handle(&mut self, input: QueueInput, now: Now) {
        match input {
            QueueInput::Peer(input) => self.queues.handle(input, now),
            QueueInput::Request(id, request, reply) => {
                self.replies.extend(reply.map(|reply| (id, reply)));
                self.queues.request(id, request, now);
            }
        }
    }

    fn is_full(&self) -> bool {
        self.queues.is_full()
    }

    fn flush(&mut self, now: Now) {
        self.queues.flush(now);
    }

    /// The driver hears of a round before its callers do, so that a status they ask for includes it.
    fn poll_output(&mut self) -> Option<Output> {
        let mut actions = Vec::new();
        while let Some(output) = self.queues.poll_output() {
            match output {
                delivery::Output::Action(action) => actions.push(action),
                delivery::Output::Response(id, response) => {
                    self.answers
                        .extend(self.replies.remove(&id).map(|reply| (reply, response)));
                }
            }
        }
        let unread = self.queues.unread();
        let failure = self.queues.failure().cloned().map(DeliveryError::from);
        let state = (unread, failure.is_some());
        if std::mem::replace(&mut self.reported, state) != state || !actions.is_empty() {
            return Some(Output::Queues(QueueOutput {
                actions,
                unread,
                failure,
            }));
        }
        self.answers
            .drain(..)
            .for_each(|(reply, response)| reply(response));
        None
    }

    fn poll_timeout(&self) -> Option<u64> {
        self.queues.poll_timeout()
    }
}
