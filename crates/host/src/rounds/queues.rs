//! The round of the outbox and the receive queue.
//!
//! Invariant: the host gets a round's report before any caller gets its response, so a later status includes the round.

use std::collections::VecDeque;
use std::mem::take;

use overlane_delivery::{
    Action, Allowance, Aside, DeliveryError, Input, Output, Queues, Request, RequestId, Response,
};
use overlane_peer::Now;

use super::{Carryover, Failure, Machine};
use crate::Report;
use crate::lifecycle::{StopAnswer, StopRequest};

/// The id of the stop's request to mail the acknowledgements. No caller uses it.
const MAIL_ACKS: RequestId = RequestId(u64::MAX - 1);

/// An input of the queues.
#[derive(Debug)]
pub enum QueueInput {
    /// From the host.
    Peer(Input),
    /// From a caller.
    Request(RequestId, Request),
    /// A step of the stop.
    Stop(StopRequest),
}

/// An output of the queues.
#[derive(Debug)]
pub enum QueueOutput {
    /// For the host.
    Report(Report),
    /// For a caller.
    Response(RequestId, Result<Response, DeliveryError>),
    /// Responses that wait for a sync, which may run on another thread. Finish them in order.
    Aside(Aside),
}

/// What one round has changed for the host.
#[derive(Debug)]
pub struct QueueRound {
    /// Set if it has changed. It applies before the actions.
    pub allowance: Option<Allowance>,
    /// In the order in which the peer must get them.
    pub actions: Vec<Action>,
    /// Unacknowledged messages: all, and those that waited as mail.
    pub unread: (u64, u64),
    /// Why the store has failed.
    pub failure: Option<String>,
}

/// The outbox and the receive queue on their store.
#[derive(Debug)]
pub struct QueueMachine {
    /// For reads outside a round.
    pub queues: Queues,
    carryover: Option<Carryover>,
    /// The releases that an earlier machine still owed.
    releases: Vec<Action>,
    responses: VecDeque<(RequestId, Result<Response, DeliveryError>)>,
    /// The unread counts that the host knows, and whether it knows of a failure.
    reported: Option<((u64, u64), bool)>,
    /// The allowance that the host knows, without its requests about mail, which count each time.
    allowance: Option<Allowance>,
    is_round_due: bool,
    is_drain_due: bool,
    is_draining: bool,
    is_count_due: bool,
}

impl QueueMachine {
    pub(crate) fn new(queues: Queues, carryover: Option<Carryover>) -> Self {
        Self {
            queues,
            carryover,
            releases: Vec::new(),
            responses: VecDeque::new(),
            reported: None,
            allowance: None,
            is_round_due: false,
            is_drain_due: false,
            is_draining: false,
            is_count_due: false,
        }
    }

    /// Takes over the links and the unreleased arrivals of the store's earlier machines, before the first round.
    pub fn take_over(&mut self, now: Now) {
        if let Some(carryover) = &self.carryover {
            self.releases = carryover.replay(&mut self.queues, now);
        }
    }

    /// `None` if nothing has changed, so that the round does not wake the host.
    fn end_round(&mut self) -> Option<QueueRound> {
        let mut actions = take(&mut self.releases);
        actions.reserve(self.queues.outputs_waiting());
        while let Some(output) = self.queues.poll_output() {
            match output {
                Output::Action(action) => actions.push(action),
                Output::Response(id, response) => self.responses.push_back((id, response)),
            }
        }
        if let Some(carryover) = &self.carryover {
            carryover.note_actions(&actions);
        }
        let allowance =
            Some(self.queues.allowance()).filter(|new| self.allowance.as_ref() != Some(new));
        if let Some(new) = &allowance {
            self.allowance.insert(new.clone()).take_mail_requests();
        }
        let unread = self.queues.unread();
        let failure = self
            .queues
            .failure()
            .map(|error| DeliveryError::from(error.clone()).to_string());
        let state = (unread, failure.is_some());
        let has_news = self.reported.replace(state) != Some(state)
            || !actions.is_empty()
            || allowance.is_some();
        has_news.then_some(QueueRound {
            allowance,
            actions,
            unread,
            failure,
        })
    }
}

impl Machine for QueueMachine {
    type Input = QueueInput;
    type Output = QueueOutput;

    fn handle(&mut self, input: QueueInput, now: Now) {
        match input {
            QueueInput::Peer(input) => {
                if let Some(carryover) = &self.carryover {
                    carryover.note_input(&input);
                }
                self.queues.handle(input, now);
            }
            QueueInput::Request(id, request) => self.queues.request(id, request, now),
            QueueInput::Stop(StopRequest::Drain) => {
                self.is_draining = true;
                self.queues.begin_drain();
            }
            QueueInput::Stop(StopRequest::MailAcks) => {
                self.is_draining = false;
                self.queues.request(MAIL_ACKS, Request::MailAcks, now);
            }
            QueueInput::Stop(StopRequest::Count) => self.is_count_due = true,
        }
    }

    fn is_full(&self) -> bool {
        self.queues.is_full()
    }

    fn flush(&mut self, now: Now, announce: &mut dyn FnMut(Report)) {
        self.queues.flush_announcing(now, &mut |bundle| {
            announce(Report::Announced(bundle.clone()))
        });
        self.is_round_due = true;
        self.is_drain_due = self.is_draining;
    }

    fn poll_output(&mut self) -> Option<QueueOutput> {
        let answer = |answer| Some(QueueOutput::Report(Report::Stop(answer)));
        if take(&mut self.is_round_due)
            && let Some(round) = self.end_round()
        {
            Some(QueueOutput::Report(Report::QueueRound(round)))
        } else if take(&mut self.is_drain_due) {
            answer(StopAnswer::Outbox(self.queues.drain_state()))
        } else if take(&mut self.is_count_due) {
            answer(StopAnswer::Messages(self.queues.count_unshared()))
        } else if let Some((id, response)) = self.responses.pop_front() {
            if id == MAIL_ACKS {
                return answer(StopAnswer::AcksMailed);
            }
            Some(QueueOutput::Response(id, response))
        } else {
            self.queues.poll_aside().map(QueueOutput::Aside)
        }
    }

    fn poll_timeout(&self) -> Option<u64> {
        self.queues.poll_timeout()
    }

    fn failure(&self) -> Option<Failure> {
        self.queues.failure().cloned().map(Failure::Store)
    }

    fn maintain(&mut self) -> Result<bool, Failure> {
        let has_more = self.queues.maintain();
        // A failure answers the requests that were waiting.
        self.is_round_due |= self.queues.failure().is_some();
        self.failure().map_or(Ok(has_more), Err)
    }

    fn close(&mut self) {
        self.queues.close();
        // The last commit answers the acks that waited for one.
        self.is_round_due = true;
    }
}
