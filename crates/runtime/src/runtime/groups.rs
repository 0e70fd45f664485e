//! Groups on their store worker.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use overlane_core::group::GroupId;
use overlane_core::identity::Signer;
use overlane_host::setup::{GroupParts, Setup};
use overlane_host::{Report, feed_groups};
use overlane_logs::{EnvelopeId, LogStore, Retention};
use overlane_peer::groups::{
    ASKS_WAITING_MAX, Admissions, Ask, AskId, Backlog, CursorPage, Effect, FetchFrom, GONE_MS,
    GroupCursor, GroupDrain, GroupRetention, GroupStatus, GroupTicket, GroupView, Groups,
    GroupsError, Own, RefusedPost, Reply, TicketSearch, UnsentPost, Workers,
};
use overlane_peer::membership::{Gate, Removals};
use overlane_peer::{Heard, Now};
use tokio::sync::{Semaphore, oneshot};

use super::group_events::GroupEvents;
use super::recovery::{Failure, refusing};
use super::worker::{BoxMachine, Machine, Output, Worker};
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
    /// What a stop has to hand over. From then on, every round reports that to the driver.
    Drain(Answer<GroupDrain>),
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

/// Like [`opens`], for a store that can tell its copies apart. See [`Groups::set_store_copy`].
pub(crate) fn opens_copy<S: LogStore + Send + 'static>(store: S, copy: Option<u64>) -> OpenGroups {
    Box::new(move |own, events, setup, restored_ms, gate, workers, now| {
        let parts = GroupParts {
            store,
            own,
            entropy: Some(super::entropy),
            workers: Some(workers),
            store_copy: copy,
            restored_ms,
        };
        let groups = setup.open_groups(parts, now)?;
        Ok(Box::new(GroupMachine {
            groups,
            removals: Removals::new(gate),
            asked: BTreeMap::new(),
            next_ask: 0,
            drain: None,
            events,
        }))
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
            Self::Drain(reply) => refuse(reply, cause),
        }
    }
}

fn refuse<T>(reply: Answer<T>, cause: &str) {
    let cause = cause.to_owned();
    let _ = reply.send(Err(GroupsError::StoreFailed { cause }));
}

struct GroupMachine<S: LogStore> {
    groups: Groups<S>,
    removals: Removals,
    asked: BTreeMap<AskId, Answer<Reply>>,
    next_ask: u64,
    /// Reported after the effects of its round.
    drain: Option<GroupDrain>,
    events: GroupEvents,
}

impl<S: LogStore> GroupMachine<S> {
    /// Runs before every input, so that no post after a removal uses a key that the account has.
    fn exclude_removed(&mut self, now: Now) {
        if let Some(removed) = self.removals.poll() {
            self.groups.exclude(removed, now);
        }
    }

    fn command(&mut self, command: GroupCommand, reply: Answer<Reply>, now: Now) {
        let (id, groups) = (AskId(self.next_ask), &mut self.groups);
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

    fn query(&mut self, query: GroupQuery, now: Now) {
        let groups = &mut self.groups;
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
            GroupQuery::Drain(reply) => {
                groups.begin_drain(now);
                let _ = reply.send(groups.drain_state(now).ok_or(GroupsError::Closed));
            }
            GroupQuery::Unsent(group, after, most, reply) => {
                let _ = reply.send(groups.unsent_posts_after(group, after, most, now));
            }
            GroupQuery::Refused(group, reply) => drop(reply.send(groups.refused_posts(group))),
        }
    }
}

impl<S: LogStore> Machine for GroupMachine<S> {
    type Input = GroupInput;

    fn handle(&mut self, input: GroupInput, now: Now) {
        self.exclude_removed(now);
        match input {
            GroupInput::Membership => {}
            GroupInput::Heard(heard) => feed_groups(&mut self.groups, heard, now),
            GroupInput::Signer(signer) => self.groups.sign_with(signer),
            GroupInput::Command(command, reply) => self.command(command, reply, now),
            GroupInput::Query(query) => match self.groups.failure() {
                Some(cause) => query.refuse(cause),
                None => self.query(query, now),
            },
        }
    }

    fn handle_timeout(&mut self, now: Now) {
        self.exclude_removed(now);
        self.groups.handle_timeout(now);
    }

    fn poll_timeout(&self) -> Option<u64> {
        self.groups.poll_timeout()
    }

    fn is_full(&self) -> bool {
        self.groups.is_full()
    }

    fn flush(&mut self, now: Now) {
        self.groups.flush(now);
        self.drain = self.groups.drain_state(now);
    }

    fn poll_output(&mut self) -> Option<Output> {
        loop {
            let Some(effect) = self.groups.poll_effect() else {
                return self.drain.take().map(Output::GroupDrain);
            };
            match effect {
                Effect::Answer(id, answer) => {
                    if let Some(reply) = self.asked.remove(&id) {
                        let _ = reply.send(answer);
                    }
                }
                Effect::Event(event) => self.events.emit(event),
                effect => {
                    if let Effect::Failed { cause } = &effect {
                        tracing::error!(cause, "the group store failed");
                    }
                    return Some(Output::Report(Report::Groups(effect)));
                }
            }
        }
    }

    fn failure(&self) -> Option<Failure> {
        self.groups.failure().map(Failure::text)
    }

    fn maintain(&mut self) -> Result<bool, Failure> {
        self.groups.logs().store().maintain().map_err(|error| {
            let cause = error.to_string();
            for reply in std::mem::take(&mut self.asked).into_values() {
                let cause = cause.clone();
                let _ = reply.send(Err(GroupsError::StoreFailed { cause }));
            }
            Failure::Text(cause)
        })
    }

    fn panic_output(&self) -> Option<Output> {
        Some(Output::Report(Report::GroupsEnded))
    }
}
