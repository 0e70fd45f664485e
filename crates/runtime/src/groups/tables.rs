//! Tables: groups that keep the newest value of each key.

use std::collections::{HashMap, VecDeque};
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream, Stream, StreamExt};
use overlane_core::Did;
use overlane_core::group::GroupError;
use overlane_peer::Now;
use overlane_peer::groups::{Ask, Groups};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::{
    Group, GroupKind, GroupOptions, GroupsError, Lookup, TableChanges, TableCursor, TableEntry,
    TablePage, TableWrite,
};
use crate::contacts::ContactList;
use crate::node::Node;
use crate::runtime::GroupWatch;
use crate::until_error::UntilError;

/// The memory in which a handle keeps the results of [`Table::get`]. At the limit, it forgets them all.
const CACHE_MAX_BYTES: usize = 4 << 20;

/// A handle asks the node again after this long without an event, because a read makes a leaf check on its host.
const RECHECK: Duration = Duration::from_secs(30);

/// A handle to a table: a group that keeps the newest value of each key. Every member has a whole copy, so reads and
/// writes work offline. Of two writes to a key, the later by the writers' clocks wins.
///
/// ```
/// # use overlane_runtime::groups::{GroupOptions, TableEvent};
/// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = overlane_runtime::testing::node().await?;
/// let prices = node.create_table("prices", GroupOptions::default()).await?;
/// prices.put("4711", "4.50").await?;
/// assert_eq!(prices.get("4711").await?.entry.unwrap().text(), Some("4.50"));
/// let mut changes = prices.watch("47");
/// assert!(matches!(changes.next().await?, TableEvent::Entry(entry) if entry.key == "4711"));
/// assert_eq!(changes.next().await?, TableEvent::Marker { is_current: true });
/// # Ok(()) }
/// ```
///
/// # Cancel safety
/// A write that has reached the node completes, whether or not its future is dropped. A cancelled read has no effect.
#[derive(Clone)]
pub struct Table {
    group: Group,
    cache: Arc<Mutex<Cache>>,
}

/// The results of lookups since the table last changed, which spare the next ones a trip to the store's thread.
struct Cache {
    watch: GroupWatch,
    /// The contacts that decided which entries are hidden.
    contacts: Arc<ContactList>,
    lookups: HashMap<String, Lookup>,
    bytes: usize,
    /// Counts the changes, so that a lookup which one has overtaken is not kept.
    generation: u64,
    cleared: Instant,
}

/// An item of [`Table::watch`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum TableEvent {
    /// A key's value, or its deletion. A slow watcher gets only the newest.
    Entry(TableEntry),
    /// The watcher has every value that this node has. It comes again whenever `is_current` changes.
    Marker {
        /// As in [`TablePage::is_current`].
        is_current: bool,
    },
}

/// A table's values and changes, from [`Table::watch`]. As a [`Stream`], it ends after its first error.
pub struct TableWatch {
    /// It keeps the read in progress. The mutex is never locked, and only makes the type `Sync`.
    events: Mutex<BoxStream<'static, Result<TableEvent, GroupsError>>>,
    end: UntilError,
}

/// # Tables
impl Node {
    /// Creates a table that this node owns and hosts. Only the owner writes, unless `options` names writers.
    ///
    /// # Errors
    /// Those of [`create_group`](Self::create_group).
    pub async fn create_table(
        &self,
        name: &str,
        options: GroupOptions,
    ) -> Result<Table, GroupsError> {
        let options = options.kind(GroupKind::Table);
        Ok(self.create_group_with(name, options).await?.table())
    }

    /// Finds a table by its local name or its id. [`join_group`](Self::join_group) joins one.
    ///
    /// # Errors
    /// The group of that name is no table, or the group store is unavailable.
    pub async fn find_table(&self, name: &str) -> Result<Option<Table>, GroupsError> {
        let Some(group) = self.find_group(name).await? else {
            return Ok(None);
        };
        let view = group.view().await?;
        if view.revision > 0 && view.kind != GroupKind::Table {
            return Err(GroupError::NotATable.into());
        }
        Ok(Some(group.table()))
    }
}

impl Group {
    /// This group as a table. If it is none, each call fails with `table/not_a_table`.
    pub fn table(&self) -> Table {
        let cache = Cache {
            watch: self.watch(),
            contacts: self.node.contacts().list(),
            lookups: HashMap::new(),
            bytes: 0,
            generation: 0,
            cleared: Instant::now(),
        };
        Table {
            group: self.clone(),
            cache: Arc::new(Mutex::new(cache)),
        }
    }
}

impl Table {
    /// The table as a group, which invites and removes members, syncs and leaves.
    pub fn group(&self) -> &Group {
        &self.group
    }

    /// Sets a key's value, and returns once that is on this node's disk. It waits there until a host is reachable.
    ///
    /// # Errors
    /// Those of [`write`](Self::write).
    pub async fn put(&self, key: &str, value: impl Into<Bytes>) -> Result<(), GroupsError> {
        self.write(vec![(key.to_owned(), Some(value.into().into()))])
            .await
    }

    /// Deletes a key, whether or not this node has a value for it.
    ///
    /// # Errors
    /// Those of [`write`](Self::write).
    pub async fn delete(&self, key: &str) -> Result<(), GroupsError> {
        self.write(vec![(key.to_owned(), None)]).await
    }

    /// Puts or, with `None`, deletes up to [`POSTS_PER_ASK`](super::POSTS_PER_ASK) keys in a shared commit. Other nodes may
    /// see a part of them first.
    ///
    /// # Errors
    /// This node is no writer, or the table is full. Nothing is written if a key or value exceeds
    /// [`TABLE_KEY_MAX_BYTES`](super::TABLE_KEY_MAX_BYTES) or [`TABLE_VALUE_MAX_BYTES`](super::TABLE_VALUE_MAX_BYTES).
    pub async fn write(&self, writes: Vec<TableWrite>) -> Result<(), GroupsError> {
        let table = self.group.id;
        self.group
            .asked(Ask::Write { table, writes })
            .await
            .map(drop)
    }

    /// Reads one key. Like every read, the first after a start or an outage waits up to 5 seconds for a sync.
    ///
    /// # Errors
    /// [`TableError::Unreadable`](super::TableError::Unreadable) if this node cannot tell the key's value.
    pub async fn get(&self, key: &str) -> Result<Lookup, GroupsError> {
        let has_synced = self.group.await_first_sync().await;
        let mut lookup = self.look_up(key).await?;
        lookup.is_current &= has_synced;
        Ok(lookup)
    }

    async fn look_up(&self, key: &str) -> Result<Lookup, GroupsError> {
        let contacts = self.group.node.contacts().list();
        let generation = {
            let mut cache = self.cache.lock();
            cache.refresh(contacts);
            if let Some(lookup) = cache.lookups.get(key) {
                return Ok(lookup.clone());
            }
            cache.generation
        };
        let table = self.group.id;
        let asked = key.to_owned();
        let lookup = self
            .read(move |groups, accepts, now| groups.table_get(table, &asked, accepts, now))
            .await?;
        self.cache.lock().keep(generation, key, &lookup);
        Ok(lookup)
    }

    /// Reads all keys that start with `prefix`. A large table is read in pages, between which it may change.
    ///
    /// # Errors
    /// [`GroupsError`]
    pub async fn list(&self, prefix: &str) -> Result<TablePage, GroupsError> {
        let mut all = self.list_after(prefix, None, usize::MAX).await?;
        while let Some(after) = all.next.take() {
            let mut page = self.list_after(prefix, Some(after), usize::MAX).await?;
            all.entries.append(&mut page.entries);
            all.next = page.next;
            all.unreadable = page.unreadable;
            all.is_current &= page.is_current;
        }
        Ok(all)
    }

    /// Reads one page of [`list`](Self::list): up to `most` of the keys that follow `after`.
    ///
    /// # Errors
    /// [`GroupsError`]
    pub async fn list_after(
        &self,
        prefix: &str,
        after: Option<String>,
        most: usize,
    ) -> Result<TablePage, GroupsError> {
        let has_synced = self.group.await_first_sync().await;
        let table = self.group.id;
        let prefix = prefix.to_owned();
        let mut page = self
            .read(move |groups, accepts, now| {
                groups.table_list(table, &prefix, after.as_deref(), most, accepts, now)
            })
            .await?;
        page.is_current &= has_synced;
        Ok(page)
    }

    /// Streams the values of the keys that start with `prefix`, a marker, and then their changes.
    pub fn watch(&self, prefix: &str) -> TableWatch {
        let watcher = Watcher {
            table: self.clone(),
            prefix: prefix.to_owned(),
            cursor: TableCursor::default(),
            events: VecDeque::new(),
        };
        let events = stream::unfold(watcher, |mut watcher| async move {
            Some((watcher.next().await, watcher))
        });
        TableWatch {
            events: Mutex::new(events.boxed()),
            end: UntilError::default(),
        }
    }

    /// Reads one page of [`watch`](Self::watch). It is empty only if nothing happens within `wait`.
    ///
    /// # Errors
    /// The node has left the table. A call that would wait fails if this node was removed.
    pub async fn changes(
        &self,
        prefix: &str,
        mut cursor: TableCursor,
        wait: Duration,
    ) -> Result<TableChanges, GroupsError> {
        let started = Instant::now();
        let table = self.group.id;
        let mut watch = self.group.watch();
        loop {
            let has_synced = self.group.await_first_sync().await;
            let prefix = prefix.to_owned();
            let changes = self
                .read(move |groups, accepts, now| {
                    groups.table_changes(table, &prefix, cursor, has_synced, accepts, now)
                })
                .await?;
            let left = wait.saturating_sub(started.elapsed());
            if !changes.is_empty() || left.is_zero() {
                return Ok(changes);
            }
            cursor = changes.cursor;
            let _ = timeout(left, watch.changed()).await;
        }
    }

    async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&mut Groups, &dyn Fn(Did) -> bool, Now) -> Result<T, GroupsError>
        + Send
        + 'static,
    ) -> Result<T, GroupsError> {
        if !self.group.is_granted() {
            return Err(GroupsError::NotKnown {
                group: self.group.id,
            });
        }
        let node = &self.group.node;
        let contacts = node.contacts().list();
        let read = move |groups: &mut Groups, now| {
            read(groups, &|author| contacts.shows_posts(author), now)
        };
        node.parts().groups.query(read).await
    }
}

impl Cache {
    fn refresh(&mut self, contacts: Arc<ContactList>) {
        if self.watch.take_change()
            || !Arc::ptr_eq(&self.contacts, &contacts)
            || self.cleared.elapsed() > RECHECK
        {
            self.contacts = contacts;
            self.clear();
        }
    }

    fn clear(&mut self) {
        self.lookups.clear();
        self.bytes = 0;
        self.generation += 1;
        self.cleared = Instant::now();
    }

    fn keep(&mut self, generation: u64, key: &str, lookup: &Lookup) {
        let entry = lookup.entry.as_ref();
        // A host's confirmation comes without an event.
        if generation != self.generation || entry.is_some_and(|entry| entry.is_unsent) {
            return;
        }
        let value_bytes = entry
            .and_then(|entry| entry.value.as_ref())
            .map_or(0, Vec::len);
        if self.bytes > CACHE_MAX_BYTES {
            self.clear();
        }
        self.bytes += size_of::<(String, Lookup)>() + 2 * key.len() + value_bytes;
        self.lookups.insert(key.to_owned(), lookup.clone());
    }
}

struct Watcher {
    table: Table,
    prefix: String,
    cursor: TableCursor,
    events: VecDeque<TableEvent>,
}

impl Watcher {
    async fn next(&mut self) -> Result<TableEvent, GroupsError> {
        loop {
            if let Some(event) = self.events.pop_front() {
                return Ok(event);
            }
            let changes = self
                .table
                .changes(&self.prefix, self.cursor, RECHECK)
                .await?;
            self.cursor = changes.cursor;
            self.events
                .extend(changes.entries.into_iter().map(TableEvent::Entry));
            self.events.extend(
                changes
                    .marker
                    .map(|is_current| TableEvent::Marker { is_current }),
            );
        }
    }
}

impl TableWatch {
    /// Waits for the next event. This method is cancel safe, and takes precedence over `StreamExt::next`.
    ///
    /// # Errors
    /// [`GroupsError`] if the node has left the table, was removed, or has shut down.
    pub async fn next(&mut self) -> Result<TableEvent, GroupsError> {
        let next = self.events.get_mut().next().await;
        next.unwrap_or(Err(GroupsError::Closed))
    }
}

impl Stream for TableWatch {
    type Item = Result<TableEvent, GroupsError>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Self { events, end } = self.get_mut();
        let or_closed = |next: Option<_>| next.unwrap_or(Err(GroupsError::Closed));
        end.poll(|| events.get_mut().poll_next_unpin(context).map(or_closed))
    }
}

impl fmt::Debug for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Table").field(&self.group.id).finish()
    }
}

impl fmt::Debug for TableWatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TableWatch").finish_non_exhaustive()
    }
}
