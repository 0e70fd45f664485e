//! The leaves: real nodes in this process, with their stores in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use overlane_core::Did;
use overlane_core::identity::Account;
use overlane_core::store::{Change, RecordStore, Scan, StoreError};
use overlane_logs::LogImage;
use overlane_runtime::Node;
use overlane_runtime::delivery::{Changes, NewMessage, QueueStats, QueueStore, Row};
use overlane_runtime::membership::{Invitation, Membership, MembershipError, MembershipStore};
use rustix::process::{Resource, getrlimit, setrlimit};
use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use tokio::time::timeout;
use zeroize::Zeroizing;

use super::tally::body;
use super::{Batch, PATIENCE};

/// Messages in one call to the outbox.
const SEND_MAX: usize = 4_096;

/// A store that is read only at the start. A leaf never restarts, so nothing need be kept.
struct Discard;

impl RecordStore for Discard {
    fn scan(&mut self) -> Result<Scan, StoreError> {
        Ok(Scan::default())
    }

    fn write(&mut self, _: &[Change]) -> Result<(), StoreError> {
        Ok(())
    }
}

impl MembershipStore for Discard {
    fn load(&mut self) -> Result<Option<Membership>, MembershipError> {
        Ok(None)
    }

    fn save(&mut self, _: &Membership) -> Result<(), MembershipError> {
        Ok(())
    }
}

#[derive(Default)]
struct MemoryQueues(BTreeMap<Vec<u8>, Vec<u8>>);

impl QueueStore for MemoryQueues {
    fn first(&mut self, from: &[u8], to: &[u8]) -> Result<Option<Row>, StoreError> {
        let row = self.0.range(from.to_vec()..).next();
        let row = row.filter(|(key, _)| key.as_slice() <= to);
        Ok(row.map(|(key, value)| (key.clone(), value.clone())))
    }

    fn commit(&mut self, changes: &Changes) -> Result<(), StoreError> {
        for (key, value) in changes.clone() {
            match value {
                Some(value) => self.0.insert(key, value),
                None => self.0.remove(&key),
            };
        }
        Ok(())
    }
}

/// It has a mail store, so that it fetches its mail from the collector as a daemon does.
async fn start_leaf(index: usize, metered: bool) -> Result<Node> {
    let seed = blake3::derive_key("fleet bench leaf", &index.to_le_bytes());
    let builder = Node::builder()
        .account(Account::ed25519(Zeroizing::new(seed))?)
        .leaf(true)
        .metered(metered)
        .no_listen()
        .store(Box::new(Discard))
        .membership_store(Discard)
        .queue_store(MemoryQueues::default())
        .inbox_store(LogImage::default());
    Ok(builder.spawn().await?)
}

/// One running task for each leaf that takes part.
pub(super) type Tasks<T> = JoinSet<Result<T>>;

pub(super) struct Leaves {
    nodes: Vec<Node>,
    collector: Did,
    runtime: Runtime,
}

impl Leaves {
    pub(super) fn start(count: usize, collector: Did, metered: bool) -> Result<Self> {
        let mut files = getrlimit(Resource::Nofile);
        files.current = files.maximum;
        setrlimit(Resource::Nofile, files)?;
        let runtime = Runtime::new()?;
        let nodes = (0..count).map(|index| runtime.block_on(start_leaf(index, metered)));
        Ok(Self {
            nodes: nodes.collect::<Result<_>>()?,
            collector,
            runtime,
        })
    }

    pub(super) fn len(&self) -> usize {
        self.nodes.len()
    }

    fn spawn<T: Send + 'static>(
        &self,
        tasks: impl Iterator<Item = impl Future<Output = Result<T>> + Send + 'static>,
    ) -> Tasks<T> {
        let _context = self.runtime.enter();
        tasks.collect()
    }

    pub(super) fn finish<T: 'static>(&self, tasks: Tasks<T>) -> Result<Vec<T>> {
        let results = self.runtime.block_on(tasks.join_all());
        let failed = results.iter().filter(|it| it.is_err()).count();
        let results: Result<_> = results.into_iter().collect();
        results.with_context(|| format!("{failed} of {} leaves failed", self.len()))
    }

    pub(super) fn last_of(&self, tasks: Tasks<Instant>) -> Result<Instant> {
        self.finish(tasks)?.into_iter().max().context("no leaves")
    }

    /// Joins as `overlane start TICKET` does: each node redials until it is linked.
    pub(super) fn join(&self, invitation: &Invitation) -> Result<()> {
        let url = invitation.ticket().urls.first().context("no URL")?;
        let joins = self.spawn(self.nodes.iter().cloned().map(|node| {
            let (invitation, url) = (invitation.clone(), url.clone());
            async move {
                node.members().accept_invitation(&invitation).await?;
                Ok(node.add_peer(&url)?)
            }
        }));
        self.finish(joins).map(drop)
    }

    /// The open links, each as its leaf and its id there.
    pub(super) fn links(&self) -> BTreeSet<(Did, u64)> {
        let links = self.nodes.iter().flat_map(|node| {
            let links = node.watch_links().borrow().clone();
            links.into_keys().map(move |link| (node.did(), link.0))
        });
        links.collect()
    }

    /// When each leaf has a link that it does not have now.
    pub(super) fn next_links(&self) -> Tasks<Instant> {
        self.spawn(self.nodes.iter().cloned().map(|node| {
            let mut links = node.watch_links();
            let old = links.borrow().clone();
            async move {
                let new = links.wait_for(|it| it.keys().any(|link| !old.contains_key(link)));
                let is_linked = matches!(timeout(PATIENCE, new).await, Ok(Ok(_)));
                ensure!(is_linked, "no link: {:?}", node.peers());
                Ok(Instant::now())
            }
        }))
    }

    /// Waits until every leaf knows every other as a member.
    pub(super) fn await_rosters(&self) -> Result<()> {
        let is_complete = |node: &Node| {
            let membership = node.members().membership();
            membership.is_some_and(|it| self.nodes.iter().all(|leaf| it.check(leaf.did()).is_ok()))
        };
        let end = Instant::now() + 2 * PATIENCE;
        for node in &self.nodes {
            while !is_complete(node) {
                ensure!(Instant::now() < end, "a leaf's roster stays incomplete");
                std::thread::sleep(Duration::from_millis(100));
            }
        }
        Ok(())
    }

    /// When each leaf consumes its next message.
    pub(super) fn next_messages(&self) -> Tasks<Instant> {
        self.spawn(self.nodes.iter().cloned().map(|node| async move {
            let mut receiver = node.receiver();
            let message = timeout(PATIENCE, receiver.recv()).await;
            message.context("no message arrives")??.ack().await?;
            Ok(Instant::now())
        }))
    }

    /// Each task ends once its leaf's outbox has accepted the batch.
    pub(super) fn send(&self, batches: Vec<Batch>) -> Tasks<()> {
        self.spawn(batches.into_iter().map(|(leaf, numbers)| {
            let (outbox, to) = (self.nodes.get(leaf).map(Node::outbox), self.collector);
            async move {
                let outbox = outbox.context("no such leaf")?;
                for first in numbers.clone().step_by(SEND_MAX) {
                    let part = first..numbers.end.min(first + SEND_MAX);
                    let messages = part.map(|number| NewMessage::new(body(leaf, number)));
                    outbox.send(to, messages.collect()).await?;
                }
                Ok(())
            }
        }))
    }

    fn sum(&self, figure: fn(QueueStats) -> u64) -> Result<u64> {
        let nodes = self.nodes.iter().cloned();
        let figures = nodes.map(|node| async move { Ok(figure(node.queue_stats().await?)) });
        Ok(self.finish(self.spawn(figures))?.into_iter().sum())
    }

    /// Messages that the collector has not confirmed.
    pub(super) fn pending(&self) -> Result<u64> {
        self.sum(|stats| stats.outbox.messages)
    }

    /// Messages that wait in the leaves' receive queues.
    pub(super) fn unread(&self) -> Result<u64> {
        self.sum(|stats| stats.queue.messages)
    }

    pub(super) fn await_empty_outboxes(&self) -> Result<()> {
        let end = Instant::now() + PATIENCE;
        while let pending @ 1.. = self.pending()? {
            ensure!(Instant::now() < end, "{pending} messages stay unconfirmed");
            std::thread::sleep(Duration::from_millis(100));
        }
        Ok(())
    }
}
