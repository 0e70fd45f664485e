//! Groups on their store worker.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use overlane_core::group::GroupId;
use overlane_core::identity::Signer;
use overlane_host::{Report, feed_groups};
use overlane_peer::groups::{
    ASKS_WAITING_MAX, Admissions, Ask, AskId, Backlog, CursorPage, Effect, GONE_MS, GroupCursor,
    GroupEvent, GroupStatus, Groups, GroupsError, Own, RefusedPost, Reply, Workers,
};
use overlane_peer::membership::{Gate, Removals};
use overlane_peer::{Heard, Now};
use overlane_relay::log::{LogStore, Retention};
use tokio::sync::{Semaphore, broadcast, oneshot};

use super::recovery::{Failure, refusing};
use super::worker::{BoxMachine, Machine, Output, Worker};
use crate::error::NodeError;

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
    Request(GroupRequest),
    /// A request for the posts of a group from a number on.
    Backlog(GroupId, u64, oneshot::Sender<Result<Backlog, GroupsError>>),
    /// A request for the posts after a cursor.
    ReadAfter {
        group: GroupId,
        cursor: GroupCursor,
        most: usize,
        reply: oneshot::Sender<Result<CursorPage, GroupsError>>,
    },
    /// A request for the status of every group.
    Statuses(oneshot::Sender<Result<Vec<GroupStatus>, GroupsError>>),
    /// A request to add several accounts to a group.
    Invite(
        GroupId,
        Admissions,
        oneshot::Sender<Result<Reply, GroupsError>>,
    ),
    /// A request for this node's refused posts to a group.
    Refused(
        GroupId,
        oneshot::Sender<Result<Vec<RefusedPost>, GroupsError>>,
    ),
}

/// A request and the channel for its reply.
pub(crate) struct GroupRequest {
    ask: Ask,
    /// The idempotency key of a post.
    key: Option<PostKey>,
    reply: oneshot::Sender<Result<Reply, GroupsError>>,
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
    pub(crate) leaf: bool,
    /// When the home was restored, until its operator confirms that.
    pub(crate) restored_ms: Option<u64>,
}

impl Default for GroupSettings {
    fn default() -> Self {
        Self {
            host_gone: Duration::from_millis(GONE_MS),
            retention: Retention::GROUP,
            leaf: false,
            restored_ms: None,
        }
    }
}

/// Opens a group store on its worker's thread.
pub(crate) type OpenGroups = Box<
    dyn FnOnce(
            Own,
            broadcast::Sender<GroupEvent>,
            GroupSettings,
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
    Box::new(move |own, events, settings, gate, workers, now| {
        let mut groups = Groups::open(store, own, now)?;
        let gone_ms = u64::try_from(settings.host_gone.as_millis()).unwrap_or(u64::MAX);
        groups.set_host_gone_ms(gone_ms);
        groups.set_retention(settings.retention);
        groups.set_leaf(settings.leaf);
        if let Some(restored_ms) = settings.restored_ms {
            groups.set_restored_ms(restored_ms);
        }
        if let Some(copy) = copy {
            groups.set_store_copy(copy);
        }
        groups.use_entropy(super::entropy);
        groups.use_workers(workers);
        Ok(Box::new(GroupMachine {
            groups,
            removals: Removals::new(gate),
            asked: BTreeMap::new(),
            next_ask: 0,
            events,
        }))
    })
}

/// The client of the groups worker.
pub(crate) struct GroupClient {
    worker: Option<Worker<GroupInput>>,
    asks: Semaphore,
    events: broadcast::Sender<GroupEvent>,
}

impl GroupClient {
    pub(crate) fn new(
        worker: Option<Worker<GroupInput>>,
        events: broadcast::Sender<GroupEvent>,
    ) -> Self {
        let asks = Semaphore::new(GROUP_ASKS_MAX);
        Self {
            worker,
            asks,
            events,
        }
    }

    pub(crate) async fn ask(&self, ask: Ask) -> Result<Reply, GroupsError> {
        self.ask_with_key(ask, None).await
    }

    pub(crate) async fn ask_with_key(
        &self,
        ask: Ask,
        key: Option<PostKey>,
    ) -> Result<Reply, GroupsError> {
        self.request(|reply| GroupInput::Request(GroupRequest { ask, key, reply }))
            .await
    }

    pub(crate) async fn invite_all(
        &self,
        group: GroupId,
        admissions: Admissions,
    ) -> Result<Reply, GroupsError> {
        self.request(|reply| GroupInput::Invite(group, admissions, reply))
            .await
    }

    pub(crate) async fn refused(&self, group: GroupId) -> Result<Vec<RefusedPost>, GroupsError> {
        self.request(|reply| GroupInput::Refused(group, reply))
            .await
    }

    pub(crate) async fn backlog(&self, group: GroupId, from: u64) -> Result<Backlog, GroupsError> {
        self.request(|reply| GroupInput::Backlog(group, from, reply))
            .await
    }

    pub(crate) async fn read_after(
        &self,
        group: GroupId,
        cursor: GroupCursor,
        most: usize,
    ) -> Result<CursorPage, GroupsError> {
        self.request(|reply| GroupInput::ReadAfter {
            group,
            cursor,
            most,
            reply,
        })
        .await
    }

    pub(crate) async fn statuses(&self) -> Result<Vec<GroupStatus>, GroupsError> {
        self.request(GroupInput::Statuses).await
    }

    async fn request<T>(
        &self,
        input: impl FnOnce(oneshot::Sender<Result<T, GroupsError>>) -> GroupInput,
    ) -> Result<T, GroupsError> {
        let worker = self.worker.as_ref().ok_or(GroupsError::NoStore)?;
        let _permit = self.asks.acquire().await.map_err(|_| GroupsError::Closed)?;
        let (reply, answer) = oneshot::channel();
        if !worker.send(input(reply)) {
            return Err(GroupsError::Closed);
        }
        answer.await.unwrap_or(Err(GroupsError::Closed))
    }

    pub(crate) fn events(&self) -> broadcast::Receiver<GroupEvent> {
        self.events.subscribe()
    }

    /// Whether there is a store.
    pub(crate) fn is_open(&self) -> bool {
        self.worker.is_some()
    }
}

/// Refuses requests and drops messages while the store is closed.
pub(super) fn stand_in(failure: &Failure) -> BoxMachine<GroupInput> {
    let cause = failure.cause();
    refusing(move |input| match input {
        GroupInput::Heard(Heard::Message { .. }) => {
            Some(Output::Report(Report::Groups(Effect::Taken)))
        }
        GroupInput::Request(GroupRequest { reply, .. }) => refuse(reply, &cause),
        GroupInput::Backlog(_, _, reply) => refuse(reply, &cause),
        GroupInput::ReadAfter { reply, .. } => refuse(reply, &cause),
        GroupInput::Statuses(reply) => refuse(reply, &cause),
        GroupInput::Refused(_, reply) => refuse(reply, &cause),
        GroupInput::Invite(_, _, reply) => refuse(reply, &cause),
        _ => None,
    })
}

fn refuse<T>(reply: oneshot::Sender<Result<T, GroupsError>>, cause: &str) -> Option<Output> {
    let cause = cause.to_owned();
    let _ = reply.send(Err(GroupsError::StoreFailed { cause }));
    None
}

struct GroupMachine<S: LogStore> {
    groups: Groups<S>,
    removals: Removals,
    asked: BTreeMap<AskId, oneshot::Sender<Result<Reply, GroupsError>>>,
    next_ask: u64,
    events: broadcast::Sender<GroupEvent>,
}

impl<S: LogStore> GroupMachine<S> {
    /// Runs before every input, so that no post after a removal uses a key that the account has.
    fn exclude_removed(&mut self, now: Now) {
        if let Some(removed) = self.removals.poll() {
            self.groups.exclude(removed, now);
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
            GroupInput::Request(GroupRequest { ask, key, reply }) => {
                let id = AskId(self.next_ask);
                self.next_ask += 1;
                self.asked.insert(id, reply);
                match (ask, key) {
                    (Ask::Post { group, bodies }, Some(PostKey { key, duplicates })) => {
                        let _ =
                            duplicates.send(self.groups.post_keyed(id, group, &bodies, &key, now));
                    }
                    (ask, _) => self.groups.ask(id, ask, now),
                }
            }
            GroupInput::Backlog(group, from, reply) => {
                let _ = reply.send(self.groups.backlog(group, from, now));
            }
            GroupInput::ReadAfter {
                group,
                cursor,
                most,
                reply,
            } => drop(reply.send(self.groups.read_after(group, cursor, most, now))),
            GroupInput::Statuses(reply) => drop(reply.send(self.groups.statuses(now))),
            GroupInput::Invite(group, admissions, reply) => {
                let id = AskId(self.next_ask);
                self.next_ask += 1;
                self.asked.insert(id, reply);
                self.groups.invite_all(id, group, &admissions, now);
            }
            GroupInput::Refused(group, reply) => {
                let _ = reply.send(self.groups.refused_posts(group));
            }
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
    }

    fn poll_output(&mut self) -> Option<Output> {
        loop {
            match self.groups.poll_effect()? {
                Effect::Answer(id, answer) => {
                    if let Some(reply) = self.asked.remove(&id) {
                        let _ = reply.send(answer);
                    }
                }
                Effect::Event(event) => drop(self.events.send(event)),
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
