//! The routes between the peer and the services that own a store.

use overlane_core::replay::{Batch, BatchId};
use overlane_core::store::StoreError;
use overlane_delivery::{self as delivery, Action};
use overlane_peer::groups;
use overlane_peer::inbox::{Told, Work};
use overlane_peer::refs::{Commit, CommitId};
use overlane_peer::{Heard, Now};

use crate::Host;
use crate::lifecycle::{StopAnswer, StopRequest};
use crate::rounds::QueueRound;

/// An input for a store or its service. Each service must get its inputs in order.
#[derive(Debug)]
pub enum StoreInput {
    /// Replay records to write. One batch is outstanding at a time.
    Replay(Batch),
    /// Reference rows to write. One commit is outstanding at a time.
    References(Commit),
    /// For the [`MailMachine`](crate::rounds::MailMachine).
    Mail(Work),
    /// For the [`GroupMachine`](crate::rounds::GroupMachine).
    Groups(Heard),
    /// For the [`QueueMachine`](crate::rounds::QueueMachine).
    Queues(delivery::Input),
    /// A step of the stop, for the same machine.
    StopQueues(StopRequest),
    /// A step of the stop, for the [`GroupMachine`](crate::rounds::GroupMachine).
    StopGroups(StopRequest),
}

/// An output of a store or its service. Report it only once the writes before it are durable.
#[derive(Debug)]
pub enum Report {
    /// A batch of replay records is durable, or has failed.
    Replay(BatchId, Result<(), StoreError>),
    /// A commit of references is durable, or has failed.
    References(CommitId, Result<(), String>),
    /// The outputs of one flush of the mail store.
    Mail(Vec<Told>),
    /// An output of the groups. Answers, events and failures are for the application, and are ignored.
    Groups(groups::Effect),
    /// The groups have stopped for good.
    GroupsEnded,
    /// A bundle whose messages are being written, so that it can be signed meanwhile.
    Announced(Action),
    /// A round of the outbox and the receive queue.
    QueueRound(QueueRound),
    /// One action of such a round, for a driver that must keep its steps short.
    Queues(Action),
    /// An answer of the queues or the groups to the stop.
    Stop(StopAnswer),
}

impl Report {
    /// The report of a mail store whose worker has ended.
    pub fn mail_ended() -> Self {
        let cause = "the mail store stopped during a request".to_owned();
        Self::Mail(vec![Told::Failed(cause)])
    }
}

impl Host {
    /// Passes a store's report to the peer.
    pub fn handle_report(&mut self, report: Report, now: Now) {
        let peer = &mut self.peer;
        match report {
            Report::Replay(id, result) => peer.handle_batch_done(id, result, now),
            Report::References(id, result) => peer.handle_committed(id, result, now),
            Report::Mail(outputs) => peer.handle_kept(outputs, now),
            Report::Groups(groups::Effect::Say { to, data }) => {
                peer.send_group_message(to, data, now)
            }
            Report::Groups(groups::Effect::Taken) => peer.handle_group_message_taken(now),
            Report::Groups(groups::Effect::Rosters(rosters)) => peer.handle_rosters(rosters, now),
            Report::Groups(_) => {}
            Report::GroupsEnded => {
                peer.detach_groups(now);
                self.lifecycle.stop.handle_groups_ended();
            }
            Report::Announced(action) => peer.prepare_queue_action(action, now),
            Report::QueueRound(round) => {
                if let Some(cause) = round.failure {
                    peer.discard_prepared(now);
                    peer.handle_queues_failed(cause);
                }
                if let Some(allowance) = round.allowance {
                    peer.handle_queue_allowance(allowance, now);
                }
                peer.handle_queue_actions(round.actions, now);
            }
            Report::Queues(action) => peer.handle_queue_action(action, now),
            Report::Stop(answer) => self.lifecycle.stop.handle_answer(answer),
        }
    }
}
