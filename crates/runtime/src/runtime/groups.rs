//! Groups on their store worker.

use std::collections::BTreeMap;

use overlane_core::group::GroupId;
use overlane_host::Report;
use overlane_host::rounds::{Failure, GroupInput, GroupMachine, Machine};
use overlane_logs::Retention;
use overlane_peer::groups::{
    ASKS_WAITING_MAX, Ask, AskId, CursorPage, Effect, GroupCursor, GroupsError, Reply,
};
use overlane_peer::{Heard, Now};
use tokio::sync::{Semaphore, oneshot};

use super::AnyLogs;
use super::group_events::GroupEvents;
use super::recovery::refusing;
use super::worker::{BoxMachine, Callers, Output, Worker};
use crate::groups::FirstSyncs;
use crate::locks::Locks;
use overlane_peer::groups::Groups;

/// The most requests in flight to the worker. Further callers wait.
const GROUP_ASKS_MAX: usize = 2 * ASKS_WAITING_MAX;

type Answer<T> = oneshot::Sender<Result<T, GroupsError>>;
type Command = Box<dyn FnOnce(&mut Groups, AskId, Now) + Send>;
type Query = Box<dyn FnOnce(Result<(&mut Groups, Now), GroupsError>) + Send>;

/// An input of the groups worker.
pub(crate) enum GroupWork {
    Input(GroupInput),
    /// A request that is answered once it is durable.
    Command(Command, Answer<Reply>),
    /// A request that changes nothing, and answers its caller at once.
    Query(Query),
}

/// A group store, and which copy of it this is if it can tell.
pub(crate) type GroupStore = (AnyLogs, Option<u64>);

/// The client of the groups worker.
pub(crate) struct GroupClient {
    worker: Option<Worker<GroupWork>>,
    asks: Semaphore,
    pub(crate) events: GroupEvents,
    /// The limits of a group that has none of its own.
    pub(crate) retention: Retention,
    /// The URLs that a join is dialling. A second dial would replace the link of the first.
    pub(crate) dials: Locks<String>,
    pub(crate) first_syncs: FirstSyncs,
}

impl GroupClient {
    pub(super) fn new(
        worker: Option<Worker<GroupWork>>,
        events: GroupEvents,
        retention: Retention,
    ) -> Self {
        Self {
            worker,
            asks: Semaphore::new(GROUP_ASKS_MAX),
            events,
            retention,
            dials: Locks::new(),
            first_syncs: FirstSyncs::default(),
        }
    }

    pub(crate) async fn ask(&self, ask: Ask) -> Result<Reply, GroupsError> {
        let left = match ask {
            Ask::Leave { group } => Some((self.events.clone(), group)),
            _ => None,
        };
        self.command(move |groups, id, now| {
            if let Some((readers, group)) = left {
                // Their next read comes after this command, and finds the group gone.
                readers.wake(group);
            }
            groups.ask(id, ask, now);
        })
        .await
    }

    /// Runs `command` on the worker, and waits for the answer with its id.
    pub(crate) async fn command(
        &self,
        command: impl FnOnce(&mut Groups, AskId, Now) + Send + 'static,
    ) -> Result<Reply, GroupsError> {
        self.request(|reply| GroupWork::Command(Box::new(command), reply))
            .await
    }

    /// Runs `query` on the worker, unless the store has failed.
    pub(crate) async fn query<T: Send + 'static>(
        &self,
        query: impl FnOnce(&mut Groups, Now) -> Result<T, GroupsError> + Send + 'static,
    ) -> Result<T, GroupsError> {
        self.request(|reply| {
            GroupWork::Query(Box::new(|open| {
                drop(reply.send(open.and_then(|(groups, now)| query(groups, now))))
            }))
        })
        .await
    }

    pub(crate) async fn read_after(
        &self,
        group: GroupId,
        cursor: GroupCursor,
        most: usize,
    ) -> Result<CursorPage, GroupsError> {
        self.query(move |groups, now| groups.read_after(group, cursor, most, now))
            .await
    }

    async fn request<T>(
        &self,
        input: impl FnOnce(Answer<T>) -> GroupWork,
    ) -> Result<T, GroupsError> {
        let worker = self.worker.as_ref().ok_or(GroupsError::NoStore)?;
        // The cooperative budget would reorder a burst of posts.
        let _permit = tokio::task::unconstrained(self.asks.acquire())
            .await
            .map_err(|_| GroupsError::Closed)?;
        let (reply, answer) = oneshot::channel();
        if self.events.is_closed() || !worker.send(input(reply)) {
            return Err(GroupsError::Closed);
        }
        answer.await.unwrap_or(Err(GroupsError::Closed))
    }

    /// Whether there is a store.
    pub(crate) fn is_open(&self) -> bool {
        self.worker.is_some()
    }
}

/// Refuses requests and drops messages while the store is closed.
pub(super) fn stand_in(failure: &Failure) -> BoxMachine<GroupWork> {
    let error = store_failed(&failure.cause());
    refusing(move |work| {
        match work {
            GroupWork::Input(GroupInput::Peer(Heard::Message { .. })) => {
                return Some(Output::Report(Report::Groups(Effect::Taken)));
            }
            GroupWork::Input(GroupInput::Stop(request)) => {
                return Some(Output::Report(Report::Stop(
                    request.answer_of_failed_groups(),
                )));
            }
            GroupWork::Input(_) => {}
            GroupWork::Command(_, reply) => drop(reply.send(Err(error.clone()))),
            GroupWork::Query(query) => query(Err(error.clone())),
        }
        None
    })
}

fn store_failed(cause: &str) -> GroupsError {
    let cause = cause.to_owned();
    GroupsError::StoreFailed { cause }
}

pub(super) struct GroupCallers {
    asked: BTreeMap<AskId, Answer<Reply>>,
    next_ask: u64,
    events: GroupEvents,
}

impl GroupCallers {
    pub(super) fn new(events: GroupEvents) -> Self {
        Self {
            asked: BTreeMap::new(),
            next_ask: 0,
            events,
        }
    }
}

impl Callers<GroupMachine> for GroupCallers {
    type Input = GroupWork;

    fn submit(&mut self, machine: &mut GroupMachine, work: GroupWork, now: Now) {
        match work {
            GroupWork::Input(input) => machine.handle(input, now),
            GroupWork::Command(command, reply) => {
                let id = AskId(self.next_ask);
                self.next_ask += 1;
                self.asked.insert(id, reply);
                command(machine.current(now), id, now);
            }
            GroupWork::Query(query) => {
                let groups = machine.current(now);
                let failure = groups.failure().map(store_failed);
                query(failure.map_or(Ok((groups, now)), Err));
            }
        }
    }

    fn deliver(&mut self, report: Report) -> Option<Report> {
        match report {
            Report::Groups(Effect::Answer(id, answer)) => {
                drop(self.asked.remove(&id)?.send(answer))
            }
            Report::Groups(Effect::Event(event)) => self.events.emit(event),
            report => {
                if let Report::Groups(Effect::Failed { cause }) = &report {
                    tracing::error!(cause, "the group store failed");
                    self.events.wake_all();
                }
                return Some(report);
            }
        }
        None
    }

    fn abort(&mut self, failure: &Failure) {
        for reply in std::mem::take(&mut self.asked).into_values() {
            let _ = reply.send(Err(store_failed(&failure.cause())));
        }
    }
}
