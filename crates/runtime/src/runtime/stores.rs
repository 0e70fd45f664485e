//! Opens the stores of a node, each on a worker, and routes the driver's inputs to them.

use std::sync::Arc;

use overlane_core::replay::Batch;
use overlane_home::StoreName;
use overlane_host::parts::{OpenStores, StoredQueues};
use overlane_host::rounds::{Failure, GroupInput, Machine};
use overlane_host::setup::GroupParts;
use overlane_host::{Report, StoreInput};
use overlane_peer::Now;
use overlane_peer::groups::{Own, Workers};
use overlane_peer::inbox::Work;
use overlane_peer::refs::{Commit, References, limits};
use zeroize::Zeroizing;

use super::clock::Clock;
use super::group_events::GroupEvents;
use super::groups::{self, GroupCallers, GroupWork};
use super::identity::Identity;
use super::mailroom::{self, PeerOnly};
use super::queues::{QueueInput, QueueSetup};
use super::recovery::{Opened, Outage, Source};
use super::worker::{BoxMachine, Output, StoreWorkers, Worker, catch_panic, serving};
use super::{records, reference_store};
use crate::builder::NodeBuilder;
use crate::error::NodeError;

/// The stores of a node. An input for a missing or ended worker is answered with a failure output.
pub(crate) struct Stores {
    workers: StoreWorkers,
    records: Option<Worker<Batch>>,
    references: Option<Worker<Commit>>,
    mail: Option<Worker<Work>>,
    pub(super) groups: Option<Worker<GroupWork>>,
    pub(super) queues: Option<Worker<QueueInput>>,
}

/// Starts store workers, and collects the outages of those whose store does not open.
struct Opening<'a> {
    workers: &'a mut StoreWorkers,
    outages: Vec<Outage>,
}

impl Opening<'_> {
    async fn spawn<S: Send + 'static, I: Send + 'static>(
        &mut self,
        store: StoreName,
        source: Source<S>,
        start: impl FnMut(S, Now) -> Result<(BoxMachine<I>, Opened), NodeError> + Send + 'static,
        stand_in: impl FnMut(&Failure, Now) -> BoxMachine<I> + Send + 'static,
    ) -> Result<(Worker<I>, Option<Opened>), NodeError> {
        let open = move |now| source.open(store, (Box::new(start), Box::new(stand_in)), now);
        let (worker, opened) = self.workers.spawn(store.name(), open).await?;
        Ok((worker, opened.map_err(|it| self.outages.push(it)).ok()))
    }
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

    /// Opens the builder's stores and returns their parts of the peer. Also returns the outages of the
    /// home's stores that did not open.
    ///
    /// # Errors
    /// The replay store, or a store that the program gave, does not open. Call
    /// [`close`](Self::close) to release the others.
    pub(super) async fn open(
        &mut self,
        builder: &mut NodeBuilder,
        identity: &Arc<Identity>,
        clock: Clock,
        group_events: GroupEvents,
        registrar: &crate::membership::Registrar,
        helpers: Arc<dyn Workers>,
    ) -> Result<(OpenStores, Option<StoredQueues>, Vec<Outage>), NodeError> {
        let home = std::mem::take(&mut builder.home_stores);
        let mut opening = Opening {
            workers: &mut self.workers,
            outages: Vec::new(),
        };
        let own = identity.did();
        let setup = builder.node_setup();
        let (mut replay, mut references, mut queues) = (None, None, None);
        if let Some(source) = Source::of(builder.store.take(), home.records) {
            let start = |store, _| records::open(store).map(|it| (it.0, Opened::Records(it.1)));
            let stand_in = |failure: &_, _| records::stand_in(failure);
            let (worker, opened) = opening
                .spawn(StoreName::Replay, source, start, stand_in)
                .await?;
            self.records = Some(worker);
            if let Some(Opened::Records(found)) = opened {
                replay = Some(found);
            }
        }
        if let Some(source) = Source::of(builder.refs_store.take(), home.references) {
            let start = move |store, now| {
                let (machine, rows) = reference_store::open(store)?;
                let references = References::open(own, limits(), &rows, now)?;
                Ok((machine, Opened::References(Box::new(references))))
            };
            let stand_in = |failure: &_, _| reference_store::stand_in(failure);
            let (worker, opened) = opening
                .spawn(StoreName::References, source, start, stand_in)
                .await?;
            self.references = Some(worker);
            references = Some(match opened {
                Some(Opened::References(references)) => *references,
                _ => References::open(own, limits(), &[], clock.now())?,
            });
        }
        if let Some(source) = Source::of(builder.inbox_store.take(), home.mail) {
            let (network, policies) = (builder.network, builder.policies.clone());
            let start = move |store, now: Now| {
                let mut machine = catch_panic(|| {
                    setup.open_mail(store, network, own, policies.clone(), now.wall_ms)
                })
                .ok_or_else(|| "the mail store stopped during a request".to_owned())
                .and_then(|opened| opened.map_err(|error| error.to_string()))
                .map_err(|cause| NodeError::InboxStore { cause })?;
                let held = machine.poll_output().unwrap_or_default();
                Ok((serving(PeerOnly, machine), Opened::Mail(held)))
            };
            let stand_in = |_: &_, _| mailroom::stand_in();
            let (worker, opened) = opening
                .spawn(StoreName::Mail, source, start, stand_in)
                .await?;
            self.mail = Some(worker);
            if let Some(Opened::Mail(held)) = opened {
                opening.workers.emit(Output::Report(Report::Mail(held)));
            }
        }
        if let Some(source) = Source::of(builder.groups.take(), home.groups) {
            let account = Arc::clone(identity);
            let restored_ms = builder.groups_restored_ms;
            let gate = builder.policies.gate().clone();
            let start = move |(store, store_copy), now| {
                let own = Own {
                    signer: account.signer(),
                    secret: account.sealing_secret(),
                    seed: Zeroizing::new(account.nonce()),
                };
                let parts = GroupParts {
                    store,
                    own,
                    gate: gate.clone(),
                    entropy: Some(super::entropy),
                    workers: Some(Arc::clone(&helpers)),
                    store_copy,
                    restored_ms,
                };
                let callers = GroupCallers::new(group_events.clone());
                Ok((
                    serving(callers, setup.open_groups(parts, now)?),
                    Opened::Groups,
                ))
            };
            let stand_in = |failure: &_, _| groups::stand_in(failure);
            let (worker, _) = opening
                .spawn(StoreName::Groups, source, start, stand_in)
                .await?;
            self.groups = Some(worker);
        }
        if let Some(source) = Source::of(builder.queue_store.take(), home.queues) {
            let mut setup = QueueSetup::new(own, setup);
            let registrar = registrar.clone();
            setup.gate = registrar.gate().clone();
            setup.refusals = Some(Arc::new(move |peer| registrar.refusal_of(peer)));
            let (account, failed) = (Arc::clone(identity), setup.clone());
            let start = move |store, now| setup.open(store, account.nonce(), now);
            let stand_in = move |failure: &_, now| failed.stand_in(failure, now);
            let (worker, opened) = opening
                .spawn(StoreName::Queues, source, start, stand_in)
                .await?;
            self.queues = Some(worker);
            queues = Some(match opened {
                Some(Opened::Queues(stored)) => stored,
                _ => StoredQueues::default(),
            });
        }
        let stores = OpenStores {
            replay,
            references,
            mail: self.mail.is_some(),
            groups: self.groups.is_some(),
        };
        Ok((stores, queues, opening.outages))
    }

    pub(super) fn submit(&self, input: StoreInput) {
        match input {
            StoreInput::Replay(batch) => {
                let id = batch.id;
                let failure = || Report::Replay(id, Err(records::stopped()));
                self.send(self.records.as_ref(), batch, failure);
            }
            StoreInput::References(commit) => {
                let id = commit.id;
                let failure = || Report::References(id, Err(reference_store::stopped()));
                self.send(self.references.as_ref(), commit, failure);
            }
            StoreInput::Mail(work) => self.send(self.mail.as_ref(), work, Report::mail_ended),
            StoreInput::Groups(heard) => self.send_groups(GroupInput::Peer(heard)),
            StoreInput::StopGroups(request) => self.send_groups(GroupInput::Stop(request)),
            StoreInput::StopQueues(request) => {
                let failure = || Report::Stop(request.answer_of_failed_queues());
                self.send(self.queues.as_ref(), QueueInput::Stop(request), failure);
            }
            // If the worker has ended, arrivals are never confirmed or released, which holds their senders back.
            StoreInput::Queues(input) => {
                if let Some(worker) = &self.queues {
                    worker.send(QueueInput::Peer(input));
                }
            }
        }
    }

    pub(super) fn send_groups(&self, input: GroupInput) {
        self.send(self.groups.as_ref(), GroupWork::Input(input), || {
            Report::GroupsEnded
        });
    }

    /// Commits all queued inputs and closes every store.
    pub(super) async fn close(self) {
        self.workers.close().await;
    }

    fn send<I>(&self, worker: Option<&Worker<I>>, input: I, failure: impl FnOnce() -> Report) {
        if !worker.is_some_and(|worker| worker.send(input)) {
            self.workers.emit(Output::Report(failure()));
        }
    }
}
