//! Opens the stores of a node, each on a worker, and routes the driver's inputs to them.

use overlane_core::replay::Batch;
use overlane_peer::groups::{GroupEvent, Own};
use overlane_peer::inbox::Work;
use overlane_peer::refs::{Commit, References, limits};
use overlane_peer::{Keeper, Peer};
use tokio::sync::broadcast;
use zeroize::Zeroizing;

use super::clock::Clock;
use super::groups::{GroupInput, GroupOutput};
use super::identity::Identity;
use super::mailroom::{self, Whose};
use super::queues::{self, QueueInput};
use super::worker::{Output, StoreWorkers, Worker};
use super::{records, reference_store};
use crate::builder::NodeBuilder;
use crate::error::NodeError;

/// The stores of a node. An input for a missing or ended worker is answered with a failure output.
pub(crate) struct Stores {
    workers: StoreWorkers,
    records: Option<Worker<Batch>>,
    references: Option<Worker<Commit>>,
    mail: Option<Worker<Work>>,
    pub(super) groups: Option<Worker<GroupInput>>,
    pub(super) queues: Option<Worker<QueueInput>>,
}

impl Stores {
    pub(super) fn new(workers: StoreWorkers) -> Self {
        Self {
            workers,
            records: None,
            references: None,
            mail: None,
            groups: None,
            queues: None,
        }
    }

    /// Opens the builder's stores and restores the peer from them.
    ///
    /// # Errors
    /// A store does not open. Call [`close`](Self::close) to release the others.
    pub(super) async fn open(
        &mut self,
        builder: &mut NodeBuilder,
        identity: &Identity,
        clock: Clock,
        group_events: broadcast::Sender<GroupEvent>,
    ) -> Result<Peer, NodeError> {
        let workers = &mut self.workers;
        let mut scan = None;
        if let Some(store) = builder.store.take() {
            let (worker, found) = workers.spawn("store", |_| records::open(store)).await?;
            self.records = Some(worker);
            scan = Some(found);
        }
        let mut peer = Peer::new(identity.signer(), scan, clock.now());
        for namespace in builder.delegating.drain(..) {
            if !peer.delegate_replay(&namespace) {
                return Err(NodeError::DelegatingFull { namespace });
            }
        }
        if let Some(store) = builder.refs_store.take() {
            let open = |_| reference_store::open(store);
            let (worker, rows) = workers.spawn("refs", open).await?;
            self.references = Some(worker);
            let references = References::open(peer.did(), limits(), &rows, clock.now())?;
            peer.carry(references, identity.nonce());
        }
        if let Some(store) = builder.inbox_store.take() {
            let whose = Whose {
                network: builder.network,
                own: identity.did(),
                mails_max: builder.inbox_mails,
                lifetime_ms: builder.inbox_lifetime_ms,
                policies: builder.policies.clone(),
                now_ms: clock.now().wall_ms,
            };
            let (worker, held) = workers.spawn("inbox", |_| store.open(whose)).await?;
            self.mail = Some(worker);
            workers.emit(Output::Mail(held));
            peer.open_inbox(identity.nonce(), clock.now());
        }
        if let Some(open) = builder.groups.take() {
            let own = Own {
                signer: identity.signer(),
                secret: identity.sealing_secret(),
                seed: Zeroizing::new(identity.nonce()),
            };
            let settings = builder.group_settings;
            let open = move |now| Ok((open(own, group_events, settings, now)?, ()));
            let (worker, ()) = workers.spawn("groups", open).await?;
            self.groups = Some(worker);
            peer.attach_keeper(Keeper::Groups, identity.nonce());
        }
        if let Some(store) = builder.queue_store.take() {
            let (own, limits, seed) = (identity.did(), builder.queue_limits, identity.nonce());
            let open = move |now| queues::open(store, own, limits, seed, now);
            let (worker, stored) = workers.spawn("queues", open).await?;
            self.queues = Some(worker);
            peer.attach_queues(stored, identity.nonce(), clock.now());
        }
        Ok(peer)
    }

    pub(super) fn send_records(&self, batch: Batch) {
        let id = batch.id;
        let failure = || Output::Records(id, Err(records::stopped()));
        self.send(self.records.as_ref(), batch, failure);
    }

    pub(super) fn send_references(&self, commit: Commit) {
        let id = commit.id;
        let failure = || Output::References(id, Err(reference_store::stopped()));
        self.send(self.references.as_ref(), commit, failure);
    }

    pub(super) fn send_mail(&self, work: Work) {
        self.send(self.mail.as_ref(), work, mailroom::failure);
    }

    pub(super) fn send_groups(&self, input: GroupInput) {
        let failure = || Output::Groups(GroupOutput::Ended);
        self.send(self.groups.as_ref(), input, failure);
    }

    /// If the worker has ended, arrivals are never confirmed or released, which holds their senders back.
    pub(super) fn send_queues(&self, input: overlane_delivery::Input) {
        if let Some(worker) = &self.queues {
            worker.send(QueueInput::Peer(input));
        }
    }

    /// Commits all queued inputs and closes every store.
    pub(super) async fn close(self) {
        self.workers.close().await;
    }

    fn send<I>(&self, worker: Option<&Worker<I>>, input: I, failure: impl FnOnce() -> Output) {
        if !worker.is_some_and(|worker| worker.send(input)) {
            self.workers.emit(failure());
        }
    }
}
