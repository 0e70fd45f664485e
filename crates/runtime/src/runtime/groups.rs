//! Groups on their store worker.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use overlane_core::group::GroupId;
use overlane_core::identity::Signer;
use overlane_host::Report;
use overlane_host::lifecycle::StopRequest;
use overlane_host::rounds::{self, Failure, GroupMachine, Machine};
use overlane_host::setup::{GroupParts, Setup};
use overlane_logs::{EnvelopeId, LogStore, Retention};
use overlane_peer::groups::{
    ASKS_WAITING_MAX, Admissions, Ask, AskId, Backlog, CursorPage, Effect, FetchFrom, GONE_MS,
    GroupCursor, GroupRetention, GroupStatus, GroupTicket, GroupView, Groups, GroupsError, Own,
    RefusedPost, Reply, TicketSearch, UnsentPost, Workers,
};
use overlane_peer::membership::Gate;
use overlane_peer::{Heard, Now};
use tokio::sync::{Semaphore, oneshot};

use super::group_events::GroupEvents;
use super::recovery::refusing;
use super::worker::{BoxMachine, Callers, Output, Worker, serving};
use crate::error::NodeError;
use crate::groups::{FirstSyncs, TicketDials};

/// The most requests in flight to the worker. Further callers wait.
const GROUP_ASKS_MAX: usize = 2 * ASKS_WAITING_MAX;

/// An input of the groups worker.
pub(crate) enum GroupInput {
    /// An event from the peer.
    Heard(Heard),
    /// The node's signer was rotated.
    Signer(Arc<Signer>),
    /// The overlay's membership changed.
    Membership,
    /// A step of the stop.
    Stop(StopRequest),
    /// A request from an API caller.
    Command(GroupCommand, Answer<Reply>),
    /// A request that the groups answer at once.
    Query(GroupQuery),
}

type Answer<T> = oneshot::Sender<Result<T, GroupsError>>;

/// A request that changes nothing.
pub(crate) enum GroupQuery {
    /// The group with this local name or id.
    Find(String, Answer<Option<GroupId>>),
    View(GroupId, Answer<GroupView>),
    /// The next step of a search.
    Search(TicketSearch, Answer<TicketSearch>),
    Status(GroupId, Answer<GroupStatus>),
    Statuses(Answer<Vec<GroupStatus>>),
    /// The count of the posts from a number on.
    Backlog(GroupId, u64, Answer<Backlog>),
    BacklogAfter(GroupId, GroupCursor, Answer<Backlog>),
    /// The cursor with its start fixed.
    Pin(GroupId, GroupCursor, Answer<GroupCursor>),
    /// At most this many posts after a cursor.
    ReadAfter(GroupId, GroupCursor, usize, Answer<CursorPage>),
    /// This node's refused posts.
    Refused(GroupId, Answer<Vec<RefusedPost>>),
    /// At most this many of this node's unsent posts, after the one with this id.
    Unsent(GroupId, Option<EnvelopeId>, usize, Answer<Vec<UnsentPost>>),
}

/// A request that is answered once it is durable.
pub(crate) enum GroupCommand {
    Ask(Ask),
    PostKeyed(GroupId, Vec<Vec<u8>>, PostKey),
    Invite(GroupId, Admissions),
    /// A ticket, a local name, and the part of the log to fetch.
    Join(GroupTicket, Option<String>, FetchFrom),
    SetRetention(GroupId, GroupRetention),
}

/// The idempotency key of a request to post.
pub(crate) struct PostKey {
    pub(crate) key: overlane_peer::groups::PostKey,
    /// Gets the count of the posts that were posted before, ahead of the reply.
    pub(crate) duplicates: oneshot::Sender<usize>,
}

/// The builder's settings for groups.
#[derive(Debug, Clone, Copy)]
pub(crate) struct GroupSettings {
    /// How long a host may be offline before a member fails over.
    pub(crate) host_gone: Duration,
    pub(crate) retention: Retention,
    /// When an earlier release restored the home without marking the group store.
    pub(crate) restored_ms: Option<u64>,
}

impl Default for GroupSettings {
    fn default() -> Self {
        Self {
            host_gone: Duration::from_millis(GONE_MS),
            retention: Retention::GROUP_DEFAULT,
            restored_ms: None,
        }
    }
}

/// Opens a group store on its worker's thread. The number is [`GroupSettings::restored_ms`].
pub(crate) type OpenGroups = Box<
    dyn FnOnce(
            Own,
            GroupEvents,
            Setup,
            Option<u64>,
            Gate,
            Arc<dyn Workers>,
            Now,
        ) -> Result<BoxMachine<GroupInput>, NodeError>
        + Send,
>;

/// Erases the type of `store`.
pub(crate) fn opens<S: LogStore + Send + 'static>(store: S) -> OpenGroups {
    opens_copy(store, None)
}

/// Like [`opens`], for a store that can tell its copies apart. See [`GroupParts::store_copy`].
pub(crate) fn opens_copy<S: LogStore + Send + 'static>(store: S, copy: Option<u64>) -> OpenGroups {
    Box::new(move |own, events, setup, restored_ms, gate, workers, now| {
        let parts = GroupParts {
            store,
            own,
            gate,
            entropy: Some(super::entropy),
            workers: Some(workers),
            store_copy: copy,
            restored_ms,
        };
        let callers = GroupCallers {
            asked: BTreeMap::new(),
            next_ask: 0,
            events,
        };
        Ok(serving(callers, setup.open_groups(parts, now)?))
    })
}

/// The client of the groups worker.
pub(crate) struct GroupClient {
    worker: Option<Worker<GroupInput>>,
    asks: Semaphore,
    pub(crate) events: GroupEvents,
    /// The limits of a group that has none of its own.
    pub(crate) retention: Retention,
    pub(crate) dials: TicketDials,
    pub(crate) first_syncs: FirstSyncs,
}

impl GroupClient {
    pub(super) fn new(
        worker: Option<Worker<GroupInput>>,
        events: GroupEvents,
        settings: GroupSettings,
    ) -> Self {
        Self {
            worker,
            asks: Semaphore::new(GROUP_ASKS_MAX),
            events,
            retention: settings.retention,
            dials: TicketDials::default(),
            first_syncs: FirstSyncs::default(),
        }
    }

    pub(crate) async fn ask(&self, ask: Ask) -> Result<Reply, GroupsError> {
        self.command(GroupCommand::Ask(ask)).await
    }

    pub(crate) async fn command(&self, command: GroupCommand) -> Result<Reply, GroupsError> {
        self.request(|reply| GroupInput::Command(command, reply))
            .await
    }

    pub(crate) async fn query<T>(
        &self,
        query: impl FnOnce(Answer<T>) -> GroupQuery,
    ) -> Result<T, GroupsError> {
        self.request(|reply| GroupInput::Query(query(reply))).await
    }

    pub(crate) async fn read_after(
        &self,
        group: GroupId,
        cursor: GroupCursor,
        most: usize,
    ) -> Result<CursorPage, GroupsError> {
        self.query(|reply| GroupQuery::ReadAfter(group, cursor, most, reply))
            .await
    }

    async fn request<T>(
        &self,
        input: impl FnOnce(Answer<T>) -> GroupInput,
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
pub(super) fn stand_in(failure: &Failure) -> BoxMachine<GroupInput> {
    let cause = failure.cause();
    refusing(move |input| {
        match input {
            GroupInput::Heard(Heard::Message { .. }) => {
                return Some(Output::Report(Report::Groups(Effect::Taken)));
            }
            GroupInput::Stop(request) => {
                return Some(Output::Report(Report::Stop(
                    request.answer_of_failed_groups(),
                )));
            }
            GroupInput::Command(_, reply) => refuse(reply, &cause),
            GroupInput::Query(query) => query.refuse(&cause),
            GroupInput::Heard(_) | GroupInput::Signer(_) | GroupInput::Membership => {}
        }
        None
    })
}

impl GroupQuery {
    fn refuse(self, cause: &str) {
        match self {
            Self::Find(_, reply) => refuse(reply, cause),
            Self::View(_, reply) => refuse(reply, cause),
            Self::Search(_, reply) => refuse(reply, cause),
            Self::Status(_, reply) => refuse(reply, cause),
            Self::Statuses(reply) => refuse(reply, cause),
            Self::Backlog(.., reply) | Self::BacklogAfter(.., reply) => refuse(reply, cause),
            Self::Pin(.., reply) => refuse(reply, cause),
            Self::ReadAfter(.., reply) => refuse(reply, cause),
            Self::Refused(_, reply) => refuse(reply, cause),
            Self::Unsent(.., reply) => refuse(reply, cause),
        }
    }
}

fn refuse<T>(reply: Answer<T>, cause: &str) {
    let cause = cause.to_owned();
    let _ = reply.send(Err(GroupsError::StoreFailed { cause }));
}

struct GroupCallers {
    asked: BTreeMap<AskId, Answer<Reply>>,
    next_ask: u64,
    events: GroupEvents,
}

impl GroupCallers {
    fn command<S: LogStore>(
        &mut self,
        groups: &mut Groups<S>,
        command: GroupCommand,
        reply: Answer<Reply>,
        now: Now,
    ) {
        let id = AskId(self.next_ask);
        self.next_ask += 1;
        self.asked.insert(id, reply);
        if let GroupCommand::Ask(Ask::Leave { group }) = &command {
            // Their next read comes after this command, and finds the group gone.
            self.events.wake(*group);
        }
        match command {
            GroupCommand::Ask(ask) => groups.ask(id, ask, now),
            GroupCommand::PostKeyed(group, bodies, PostKey { key, duplicates }) => {
                let _ = duplicates.send(groups.post_keyed(id, group, &bodies, &key, now));
            }
            GroupCommand::Invite(group, admissions) => {
                groups.invite_all(id, group, &admissions, now);
            }
            GroupCommand::Join(ticket, name, from) => groups.join_from(id, ticket, name, from, now),
            GroupCommand::SetRetention(group, retention) => {
                groups.set_group_retention(id, group, retention, now);
            }
        }
    }

    fn query<S: LogStore>(groups: &mut Groups<S>, query: GroupQuery, now: Now) {
        if let Some(cause) = groups.failure() {
            return query.refuse(cause);
        }
        match query {
            GroupQuery::Find(text, reply) => {
                let id = hex::FromHex::from_hex(&text).ok().map(GroupId);
                let known = id.filter(|id| groups.view_of(*id).is_ok());
                let _ = reply.send(Ok(known.or_else(|| groups.find(&text))));
            }
            GroupQuery::Search(mut search, reply) => {
                groups.search(&mut search, now);
                let _ = reply.send(Ok(search));
            }
            GroupQuery::View(group, reply) => drop(reply.send(groups.view_of(group))),
            GroupQuery::Status(group, reply) => drop(reply.send(groups.status_of(group, now))),
            GroupQuery::Statuses(reply) => drop(reply.send(groups.statuses(now))),
            GroupQuery::Backlog(group, from, reply) => {
                let _ = reply.send(groups.backlog(group, from, now));
            }
            GroupQuery::BacklogAfter(group, cursor, reply) => {
                let _ = reply.send(groups.backlog_after(group, &cursor, now));
            }
            GroupQuery::Pin(group, cursor, reply) => {
                let _ = reply.send(groups.pin_cursor(group, cursor, now));
            }
            GroupQuery::ReadAfter(group, cursor, most, reply) => {
                let _ = reply.send(groups.read_after(group, cursor, most, now));
            }
            GroupQuery::Unsent(group, after, most, reply) => {
                let _ = reply.send(groups.unsent_posts_after(group, after, most, now));
            }
            GroupQuery::Refused(group, reply) => drop(reply.send(groups.refused_posts(group))),
        }
    }
}

impl<S: LogStore> Callers<GroupMachine<S>> for GroupCallers {
    type Input = GroupInput;

    fn submit(&mut self, machine: &mut GroupMachine<S>, input: GroupInput, now: Now) {
        match input {
            GroupInput::Membership => machine.handle(rounds::GroupInput::Membership, now),
            GroupInput::Stop(request) => machine.handle(rounds::GroupInput::Stop(request), now),
            GroupInput::Heard(heard) => machine.handle(rounds::GroupInput::Peer(heard), now),
            GroupInput::Signer(signer) => machine.handle(rounds::GroupInput::Signer(signer), now),
            GroupInput::Command(command, reply) => {
                self.command(machine.current(now), command, reply, now)
            }
            GroupInput::Query(query) => Self::query(machine.current(now), query, now),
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
                }
                return Some(report);
            }
        }
        None
    }

    fn abort(&mut self, failure: &Failure) {
        for reply in std::mem::take(&mut self.asked).into_values() {
            refuse(reply, &failure.cause());
        }
    }
}
