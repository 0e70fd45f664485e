//! The stores of a test node, which outlast it so that it can restart.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ops::Bound;
use std::sync::Arc;

use overlane_core::identity::Account;
use overlane_core::store::{self, Effect, Found, Image, RecordName, RecordStore, Scan, StoreError};
use overlane_logs::{Change, Entry, EnvelopeId, ImageIndex, LogId, LogImage, LogStore};
use overlane_relay::refs;
use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;

use super::cut::Cut;
use crate::delivery::{Changes, QueueStore, Row};
use crate::membership::{Membership, MembershipError, MembershipStore};
use crate::{Node, NodeBuilder, NodeError};

/// Takes the place of a home. Clones share the stores.
#[derive(Clone)]
pub(crate) struct Memory {
    account: Account,
    records: Shared<BTreeMap<RecordName, Arc<dyn Image>>>,
    references: Rows,
    queues: Rows,
    membership: Shared<Option<Membership>>,
    groups: Arc<tokio::sync::Mutex<LogImage>>,
    mail: Arc<tokio::sync::Mutex<LogImage>>,
    pub(crate) cut: Cut,
}

impl Memory {
    pub(super) fn new(account: Account) -> Self {
        Self {
            account,
            records: Shared::default(),
            references: Shared::default(),
            queues: Shared::default(),
            membership: Shared::default(),
            groups: Arc::default(),
            mail: Arc::default(),
            cut: Cut::default(),
        }
    }

    pub(super) fn of(node: &Node) -> Result<&Self, NodeError> {
        let memory = node.parts().memory.as_ref();
        memory.ok_or_else(|| unusable("this is not a test node"))
    }

    /// A builder for these stores, which one node has at a time.
    pub(super) fn builder(&self) -> Result<NodeBuilder, NodeError> {
        let lock = |logs: &Arc<tokio::sync::Mutex<LogImage>>| {
            let locked = Arc::clone(logs).try_lock_owned().map(Logs);
            locked.map_err(|_| unusable("the node has been restarted, and is running"))
        };
        let mut builder = NodeBuilder::new()
            .account(self.account.clone())
            .store(Box::new(self.records.clone()))
            .refs_store(self.references.clone())
            .queue_store(self.queues.clone())
            .membership_store(self.membership.clone())
            .logs_store(lock(&self.groups)?)
            .inbox_store(lock(&self.mail)?);
        builder.overlay.choice.is_founder = true;
        builder.memory = Some(self.clone());
        Ok(builder)
    }

    /// Whether the node has joined another node's overlay.
    pub(crate) fn is_guest(&self) -> bool {
        let saved = self.membership.0.lock();
        saved.as_ref().is_some_and(|saved| !saved.is_owner())
    }
}

fn unusable(cause: &str) -> NodeError {
    NodeError::Store(StoreError::Io {
        action: "cannot use the stores in",
        path: "memory".into(),
        cause: cause.into(),
    })
}

#[derive(Clone, Default)]
struct Shared<T>(Arc<Mutex<T>>);

type Rows = Shared<BTreeMap<Vec<u8>, Vec<u8>>>;

impl Rows {
    fn set(&self, key: Vec<u8>, value: Option<Vec<u8>>) {
        match value {
            Some(value) => self.0.lock().insert(key, value),
            None => self.0.lock().remove(&key),
        };
    }
}

impl RecordStore for Shared<BTreeMap<RecordName, Arc<dyn Image>>> {
    fn scan(&mut self) -> Result<Scan, StoreError> {
        let images = self.0.lock();
        let records = images
            .iter()
            .map(|(name, image)| (*name, Found::Bytes(image.whole())))
            .collect();
        Ok(Scan { records })
    }

    fn write(&mut self, batch: &[store::Change]) -> Result<(), StoreError> {
        let mut images = self.0.lock();
        for change in batch {
            match &change.effect {
                Effect::Write(image) => images.insert(change.name, Arc::clone(image)),
                Effect::Remove => images.remove(&change.name),
            };
        }
        Ok(())
    }
}

impl refs::store::Store for Rows {
    type Error = Infallible;

    fn rows(&mut self) -> Result<Vec<refs::store::Row>, Infallible> {
        Ok(self.0.lock().clone().into_iter().collect())
    }

    fn commit(&mut self, changes: Vec<refs::table::Change>) -> Result<(), Infallible> {
        for change in changes {
            self.set(change.key, change.value);
        }
        Ok(())
    }
}

impl QueueStore for Rows {
    fn first(&mut self, from: &[u8], to: &[u8]) -> Result<Option<Row>, StoreError> {
        let rows = self.0.lock();
        let mut range = rows.range::<[u8], _>((Bound::Included(from), Bound::Unbounded));
        let first = range.next().filter(|(key, _)| key.as_slice() <= to);
        Ok(first.map(|(key, value)| (key.clone(), value.clone())))
    }

    fn commit(&mut self, changes: &Changes) -> Result<(), StoreError> {
        for (key, value) in changes {
            self.set(key.clone(), value.clone());
        }
        Ok(())
    }
}

impl MembershipStore for Shared<Option<Membership>> {
    fn load(&mut self) -> Result<Option<Membership>, MembershipError> {
        Ok(self.0.lock().clone())
    }

    fn save(&mut self, membership: &Membership) -> Result<(), MembershipError> {
        *self.0.lock() = Some(membership.clone());
        Ok(())
    }
}

/// An index borrows from its store, so the node holds the lock for as long as it runs.
struct Logs(OwnedMutexGuard<LogImage>);

impl LogStore for Logs {
    type Error = Infallible;
    type Index<'s> = ImageIndex<'s>;

    fn index(&mut self, log: &LogId) -> Result<ImageIndex<'_>, Infallible> {
        self.0.index(log)
    }

    fn shared_index(&mut self, log: &LogId) -> Result<ImageIndex<'_>, Infallible> {
        self.0.shared_index(log)
    }

    fn seq_of(&mut self, log: &LogId, id: &EnvelopeId) -> Result<Option<u64>, Infallible> {
        self.0.seq_of(log, id)
    }

    fn entry(&mut self, log: &LogId, seq: u64) -> Result<Option<Entry>, Infallible> {
        self.0.entry(log, seq)
    }

    fn envelope(&mut self, log: &LogId, seq: u64) -> Result<Option<Vec<u8>>, Infallible> {
        self.0.envelope(log, seq)
    }

    fn entries(&mut self, log: &LogId, from: u64, most: usize) -> Result<Vec<Entry>, Infallible> {
        self.0.entries(log, from, most)
    }

    fn rows(&mut self, prefix: &[u8]) -> Result<Vec<Row>, Infallible> {
        self.0.rows(prefix)
    }

    fn rows_from(
        &mut self,
        prefix: &[u8],
        from: &[u8],
        most: usize,
    ) -> Result<Vec<Row>, Infallible> {
        self.0.rows_from(prefix, from, most)
    }

    fn commit(&mut self, changes: Vec<Change>) -> Result<(), Infallible> {
        self.0.commit(changes)?;
        // The image would keep a copy of each change until somebody saves it.
        self.0.take_unsaved();
        Ok(())
    }
}
