//! The routes between the peer and the services that own a store.

use overlane_core::replay::{Batch, BatchId};
use overlane_core::store::StoreError;
use overlane_delivery::{self as delivery, Action, Allowance};
use overlane_logs::LogStore;
use overlane_peer::groups::{self, Groups};
use overlane_peer::inbox::{Told, Work};
use overlane_peer::refs::{Commit, CommitId};
use overlane_peer::{Heard, Keeper, Now};

use crate::Host;

/// An input for a store or its service. Each service must get its inputs in order.
#[derive(Debug)]
pub enum StoreInput {
    /// Replay records to write. One batch is outstanding at a time.
    Replay(Batch),
    /// Reference rows to write. One commit is outstanding at a time.
    References(Commit),
    /// For the mail store's [`handle`](overlane_peer::inbox::Keeper::handle).
    Mail(Work),
    /// For [`feed_groups`].
    Groups(Heard),
    /// For [`Queues::handle`](delivery::Queues::handle).
    Queues(delivery::Input),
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
    /// The receive queue's allowance. It precedes the actions of the same flush.
    Allowance(Allowance),
    /// An action of the outbox or the receive queue.
    Queues(Action),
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
                peer.say_for(Keeper::Groups, to, data, now);
            }
            Report::Groups(groups::Effect::Taken) => peer.handle_keeper_took(Keeper::Groups, now),
            Report::Groups(_) => {}
            Report::GroupsEnded => peer.detach_keeper(Keeper::Groups, now),
            Report::Allowance(allowance) => peer.handle_queue_allowance(allowance, now),
            Report::Queues(action) => peer.handle_queue_action(action, now),
        }
    }
}

/// Gives the groups a [`StoreInput::Groups`], on the thread that owns their store.
pub fn feed_groups<S: LogStore>(groups: &mut Groups<S>, input: Heard, now: Now) {
    match input {
        Heard::Message { delivery, .. } => {
            let payload = delivery.item();
            groups.handle_message(payload.origin(), payload.message().body(), now);
            groups.learn_key(payload.origin_delegation().account(), payload.origin(), now);
        }
        Heard::Linked(remote) => groups.handle_linked(remote, now),
        Heard::Unlinked(remote) => groups.handle_unlinked(remote, now),
        Heard::Said { to, result } => groups.handle_said(to, result, now),
    }
}
