//! Persistence: tracks the rows that transactions change, and rebuilds the tables from stored rows.

use super::Tables;
use super::link::{Due, Head, LinkTable};
use super::names::{Id, LinkId, LocalObject, LocalPromise};
use super::rows::Logged;
use crate::refs::limits::Limits;
use crate::refs::wire::{Epoch, Seq};
use overlane_core::ordered::OrderedSet;
use overlane_core::wire::cbor::{
    CborError, Decode, Encode, Reader, Writer, from_slice, record, to_vec,
};

/// A row to write, or to remove.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Change {
    /// The row's key.
    pub key: Vec<u8>,
    /// Its new value, or `None` to delete it.
    pub value: Option<Vec<u8>>,
}

/// Why stored rows could not be loaded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LoadError {
    /// A row that does not decode.
    #[error("cannot decode row {key:02x?}: {error}")]
    Row {
        /// The row's key.
        key: Vec<u8>,
        /// The decoding error.
        error: CborError,
    },
    /// A row belongs to a link whose header row is missing.
    #[error("row {key:02x?} refers to link {link}, which has no session")]
    NoLink {
        /// The row's key.
        key: Vec<u8>,
        /// The link.
        link: LinkId,
    },
    /// Rows that contradict each other.
    #[error(transparent)]
    Inconsistent(#[from] super::Inconsistency),
}

record! {
    /// A row's key.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub(super) enum Key else "name of a row" {
        /// `[0]`: the next local names.
        Next = 0,
        /// `[1, object]`: its state.
        Object(LocalObject) = 1,
        /// `[2, promise]`: its state.
        Promise(LocalPromise) = 2,
        /// `[3, link]`: the link's header row, with its epoch, limits and counters. It sorts before the link's other rows.
        Link(LinkId) = 3,
        /// `[4, link, id]`: an entry of the link's c-list.
        Entry(LinkId, Id) = 4,
        /// `[5, link, frame, n]`: what waits for that frame's acknowledgement.
        Pending(LinkId, Seq, u32) = 5,
        /// `[6, link, id]`: a dropped name.
        Tombstone(LinkId, Id) = 6,
        /// `[7, link, frame]`: a frame that may need retransmission.
        Outbox(LinkId, Seq) = 7,
        /// `[8, link, what]`: a notification that waits for room in the window.
        Due(LinkId, Due) = 8,
        /// `[9, link, frame, promise]`: a held promise.
        Hold(LinkId, Seq, LocalPromise) = 9,
    }
}

/// A link's header row: its state apart from its tables.
struct LinkRow {
    epoch: Epoch,
    limits: Limits,
    head: Head,
}

impl Tables {
    /// Rebuilds the tables from stored rows, and starts tracking changes for the store.
    ///
    /// Stored links keep their negotiated sizes, but take their rates and their deadline from `limits`.
    ///
    /// # Errors
    /// A row that does not decode, or rows that contradict each other.
    pub fn load<'r>(
        limits: Limits,
        rows: impl IntoIterator<Item = (&'r [u8], &'r [u8])>,
    ) -> Result<Self, LoadError> {
        let mut tables = Self {
            unsaved: Some(OrderedSet::new()),
            ..Self::new(limits)
        };
        let mut of_links = Vec::new();
        for (key, value) in rows {
            let name = from_slice(key).map_err(|error| broken(key, error))?;
            let loaded = match name {
                Key::Next => from_slice(value).map(|next| tables.next = Logged::new(next)),
                Key::Object(name) => from_slice(value).map(|row| tables.objects.load(name, row)),
                Key::Promise(name) => from_slice(value).map(|row| tables.promises.load(name, row)),
                Key::Link(link) => from_slice(value).map(|row: LinkRow| {
                    let limits = Limits {
                        introductions_per_s: limits.introductions_per_s,
                        frames_per_s: limits.frames_per_s,
                        ack_deadline_ms: limits.ack_deadline_ms,
                        ..row.limits
                    };
                    let mut table = LinkTable::new(row.epoch, limits);
                    table.head = Logged::new(row.head);
                    tables
                        .connected
                        .extend(row.head.connected_since_ms.map(|_| link));
                    tables.links.insert(link, table);
                }),
                _ => {
                    of_links.push((name, key, value));
                    Ok(())
                }
            };
            loaded.map_err(|error| broken(key, error))?;
        }
        for (name, key, value) in of_links {
            let Some(link) = name.link() else {
                continue;
            };
            let Some(table) = tables.links.get_mut(&link) else {
                let key = key.to_vec();
                return Err(LoadError::NoLink { key, link });
            };
            table
                .load(name, value)
                .map_err(|error| broken(key, error))?;
        }
        tables.audit()?;
        Ok(tables)
    }

    /// Returns the rows changed since the last call. The store must commit them atomically.
    pub fn take_changes(&mut self) -> Vec<Change> {
        let Some(unsaved) = &mut self.unsaved else {
            return Vec::new();
        };
        let keys = std::mem::take(unsaved);
        let changes = keys.into_iter().map(|key| Change {
            key: to_vec(&key),
            value: self.row(key),
        });
        changes.collect()
    }

    /// Whether any changed rows have not been taken yet.
    pub fn has_changes(&self) -> bool {
        self.unsaved.as_ref().is_some_and(|keys| !keys.is_empty())
    }

    fn row(&self, key: Key) -> Option<Vec<u8>> {
        match key {
            Key::Next => Some(to_vec(self.next.get())),
            Key::Object(name) => self.objects.get(&name).map(to_vec),
            Key::Promise(name) => self.promises.get(&name).map(to_vec),
            _ => {
                let table = self.links.get(&key.link()?)?;
                table.row(key)
            }
        }
    }

    /// Records the rows that a transaction changed. Must run before its undo logs are cleared.
    pub(super) fn record(&mut self, touched: &OrderedSet<LinkId>) {
        let Some(unsaved) = &mut self.unsaved else {
            return;
        };
        if self.next.is_changed() {
            unsaved.insert(Key::Next);
        }
        unsaved.extend(self.objects.changed().map(|&name| Key::Object(name)));
        unsaved.extend(self.promises.changed().map(|&name| Key::Promise(name)));
        for &link in touched {
            let Some(table) = self.links.get(&link) else {
                continue;
            };
            if table.head.is_changed() {
                unsaved.insert(Key::Link(link));
            }
            let entries = table.entries.changed();
            unsaved.extend(entries.map(|&id| Key::Entry(link, id)));
            let pending = table.pending.changed();
            unsaved.extend(pending.map(|&(seq, index)| Key::Pending(link, seq, index)));
            let tombstones = table.tombstones.changed();
            unsaved.extend(tombstones.map(|&id| Key::Tombstone(link, id)));
            unsaved.extend(table.outbox.changed().map(|&seq| Key::Outbox(link, seq)));
            unsaved.extend(table.due.changed().map(|&due| Key::Due(link, due)));
            let holds = table.holds.changed();
            unsaved.extend(holds.map(|&(seq, promise)| Key::Hold(link, seq, promise)));
        }
    }

    /// Records that all of a link's rows are deleted.
    pub(super) fn record_end(&mut self, link: LinkId, table: &LinkTable) {
        let Some(unsaved) = &mut self.unsaved else {
            return;
        };
        unsaved.insert(Key::Link(link));
        unsaved.extend(table.keys(link));
    }
}

impl LinkTable {
    /// The keys of all the link's rows except its header row.
    fn keys(&self, link: LinkId) -> impl Iterator<Item = Key> {
        let entries = self
            .entries
            .iter()
            .map(move |(&id, _)| Key::Entry(link, id));
        let pending = self.pending.iter();
        let pending = pending.map(move |(&(seq, index), _)| Key::Pending(link, seq, index));
        let buried = self.tombstones.iter();
        let buried = buried.map(move |(&id, _)| Key::Tombstone(link, id));
        let outbox = self
            .outbox
            .iter()
            .map(move |(&seq, _)| Key::Outbox(link, seq));
        let due = self.due.iter().map(move |(&due, ())| Key::Due(link, due));
        let holds = self.holds.iter();
        let holds = holds.map(move |(&(seq, name), ())| Key::Hold(link, seq, name));
        entries
            .chain(pending)
            .chain(buried)
            .chain(outbox)
            .chain(due)
            .chain(holds)
    }

    fn row(&self, key: Key) -> Option<Vec<u8>> {
        let present = |there: bool| there.then(|| to_vec(&true));
        match key {
            Key::Link(_) => Some(to_vec(&LinkRow {
                epoch: self.epoch,
                limits: self.limits,
                head: *self.head.get(),
            })),
            Key::Entry(_, id) => self.entries.get(&id).map(to_vec),
            Key::Pending(_, seq, index) => self.pending.get(&(seq, index)).map(to_vec),
            Key::Tombstone(_, id) => self.tombstones.get(&id).map(to_vec),
            Key::Outbox(_, seq) => self.outbox.get(&seq).map(to_vec),
            Key::Due(_, due) => present(self.due.contains(&due)),
            Key::Hold(_, seq, promise) => present(self.holds.contains(&(seq, promise))),
            Key::Next | Key::Object(_) | Key::Promise(_) => None,
        }
    }

    fn load(&mut self, name: Key, value: &[u8]) -> Result<(), CborError> {
        match name {
            Key::Entry(_, id) => {
                let entry: super::link::Entry = from_slice(value)?;
                self.entries.load(id, entry);
                if !entry.retiring {
                    self.by_local.load(entry.local().into(), id);
                }
            }
            Key::Pending(_, seq, index) => self.pending.load((seq, index), from_slice(value)?),
            Key::Tombstone(_, id) => self.tombstones.load(id, from_slice(value)?),
            Key::Outbox(_, seq) => self.outbox.load(seq, from_slice(value)?),
            Key::Due(_, due) => self.due.load(due, present(value)?),
            Key::Hold(_, seq, promise) => self.holds.load((seq, promise), present(value)?),
            Key::Next | Key::Object(_) | Key::Promise(_) | Key::Link(_) => {}
        }
        Ok(())
    }
}

/// Validates a marker row, whose key carries all its information.
fn present(value: &[u8]) -> Result<(), CborError> {
    match from_slice(value)? {
        true => Ok(()),
        false => Err(Reader::invalid(0, "row without content")),
    }
}

fn broken(key: &[u8], error: CborError) -> LoadError {
    let key = key.to_vec();
    LoadError::Row { key, error }
}

impl Key {
    fn link(self) -> Option<LinkId> {
        match self {
            Self::Next | Self::Object(_) | Self::Promise(_) => None,
            Self::Link(link)
            | Self::Entry(link, _)
            | Self::Pending(link, ..)
            | Self::Tombstone(link, _)
            | Self::Outbox(link, _)
            | Self::Due(link, _)
            | Self::Hold(link, ..) => Some(link),
        }
    }
}

impl Encode for LinkRow {
    fn encode(&self, writer: &mut Writer) {
        let limits = self.limits;
        writer.array(3).value(&self.epoch).array(12);
        writer
            .value(&limits.exports)
            .value(&limits.imports)
            .value(&limits.promises)
            .value(&limits.unacked_frames)
            .value(&limits.queued_messages)
            .value(&limits.introductions_per_s)
            .value(&limits.frames_per_s)
            .value(&limits.soft_violations)
            .value(&limits.ack_delay_ms)
            .value(&limits.probe_ms)
            .value(&limits.ack_deadline_ms)
            .value(&limits.explicit_seq)
            .value(&self.head);
    }
}

impl<'a> Decode<'a> for LinkRow {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.expect_array(3)?;
        let epoch = reader.value()?;
        reader.expect_array(12)?;
        let limits = Limits {
            exports: reader.value()?,
            imports: reader.value()?,
            promises: reader.value()?,
            unacked_frames: reader.value()?,
            queued_messages: reader.value()?,
            introductions_per_s: reader.value()?,
            frames_per_s: reader.value()?,
            soft_violations: reader.value()?,
            ack_delay_ms: reader.value()?,
            probe_ms: reader.value()?,
            ack_deadline_ms: reader.value()?,
            explicit_seq: reader.value()?,
        };
        let head = reader.value()?;
        Ok(Self {
            epoch,
            limits,
            head,
        })
    }
}
