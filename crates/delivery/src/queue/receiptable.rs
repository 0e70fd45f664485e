//! Remembers the latest stored transactions, so that their senders can get receipts after a restart.
//!
//! The transactions of one round share a row, whose key is the number of the last.

use std::collections::VecDeque;
use std::mem::take;

use overlane_core::wire::cbor::{CborError, Decode, Encode, Kind, Reader, Writer};
use overlane_core::{Did, TransactionDigest};

use crate::RECEIPTABLE_MAX;
use crate::rows::{Rows, Stored, Table};

/// A transaction's sender and digest.
type Entry = (Did, TransactionDigest);

/// A list of entries. Before version 4 of the rows, a row was one bare entry.
struct Row(Vec<Entry>);

impl Encode for Row {
    fn size_hint(&self) -> usize {
        self.0.size_hint()
    }

    fn encode(&self, writer: &mut Writer) {
        self.0.encode(writer);
    }
}

impl<'a> Decode<'a> for Row {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let mut ahead = reader.clone();
        ahead.array()?;
        match ahead.peek()? {
            Kind::Array => reader.value().map(Self),
            _ => reader.value().map(|entry| Self(vec![entry])),
        }
    }
}

/// The latest [`RECEIPTABLE_MAX`] entries, oldest first.
pub(crate) fn read_receiptable(rows: &mut Rows) -> Stored<Vec<Entry>> {
    let mut entries = Vec::from_iter(
        rows.all::<Row>(Table::Receiptable)?
            .into_iter()
            .flat_map(|row| row.0),
    );
    Ok(entries.split_off(entries.len().saturating_sub(RECEIPTABLE_MAX)))
}

#[derive(Default)]
pub(super) struct Receiptable {
    pub(super) unwritten: Vec<Entry>,
    /// The keys of the rows. They are read at the first write, which most nodes never make.
    keys: Option<VecDeque<Vec<u8>>>,
}

impl Receiptable {
    /// Writes the new entries, whose numbers end before `next`, and deletes the rows that have become too old.
    pub(super) fn write(&mut self, rows: &mut Rows, next: u64) -> Stored {
        if self.unwritten.is_empty() {
            return Ok(());
        }
        let keys = match &mut self.keys {
            Some(keys) => keys,
            unread => unread.insert(rows.keys(Table::Receiptable)?.into()),
        };
        let oldest = Table::Receiptable.number(next.saturating_sub(RECEIPTABLE_MAX as u64));
        let expired = keys.partition_point(|key| *key < oldest);
        keys.drain(..expired).for_each(|key| rows.delete(key));
        let key = Table::Receiptable.number(next - 1);
        keys.push_back(key.clone());
        rows.put(key, &Row(take(&mut self.unwritten)));
        Ok(())
    }
}
