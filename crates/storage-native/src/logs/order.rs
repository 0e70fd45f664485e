//! The two orders of a log's index: by this holder's numbers, and by envelope name, which is the
//! same on every holder.

use overlane_logs::{EnvelopeId, LogId, shared_place};
use overlane_recon::{Item, RECORD_BYTES, Record, record_id, record_seq};
use redb::TableDefinition;

use crate::database::Bytes;

/// The maximum number of records in a leaf ordered by number. With its key it fills a 16 KiB page.
pub const LEAF_RECORDS: usize = 400;

/// The maximum number of records in a leaf ordered by name. Inserts there are random and each
/// rewrites a page, so with its key it fills only 8 KiB.
pub const NAME_LEAF_RECORDS: usize = 200;

/// An order of a log's records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Order {
    /// By the holder's number.
    Numbers,
    /// By name, at the position that all holders derive from it.
    Names,
}

/// The smallest record at this position.
pub(super) fn floor(place: u64) -> Record {
    record(place, &[0; 32])
}

/// Above every record.
pub(super) const TOP_RECORD: Record = [0xff; RECORD_BYTES];

impl Order {
    pub(super) const BOTH: [Self; 2] = [Self::Numbers, Self::Names];

    /// The table of leaves, keyed by log and lower bound.
    pub(super) fn leaves(self) -> Bytes {
        TableDefinition::new(match self {
            Self::Numbers => "leaves",
            Self::Names => "name-leaves",
        })
    }

    /// The directory table, with each leaf's record count.
    pub(super) fn lines(self) -> Bytes {
        TableDefinition::new(match self {
            Self::Numbers => "directory",
            Self::Names => "name-directory",
        })
    }

    pub(super) fn leaf_records(self) -> usize {
        match self {
            Self::Numbers => LEAF_RECORDS,
            Self::Names => NAME_LEAF_RECORDS,
        }
    }

    /// An envelope's index record, or `None` if its number is the reserved maximum.
    pub(super) fn record(self, seq: u64, id: EnvelopeId) -> Option<Record> {
        match self {
            Self::Numbers => Item { seq, id }.record().ok(),
            Self::Names => Some(Self::by_name(&id)),
        }
    }

    /// The record of an envelope in the order of the names.
    pub(super) fn by_name(id: &EnvelopeId) -> Record {
        record(shared_place(id), &id.0)
    }

    /// The key of the leaf with this lower bound.
    pub(super) fn key(self, log: &LogId, lower: &Record) -> Vec<u8> {
        let place = record_seq(lower).to_be_bytes();
        let lower: &[u8] = match self {
            Self::Numbers => &place,
            Self::Names => record_id(lower),
        };
        [&log.0[..], lower].concat()
    }

    /// The lower bound in a key.
    pub(super) fn lower(self, key: &[u8]) -> Record {
        match self {
            Self::Numbers => floor(super::number_of(key)),
            Self::Names => {
                let id = *key.last_chunk().unwrap_or(&[0; 32]);
                Self::by_name(&overlane_recon::Id(id))
            }
        }
    }

    /// The lower bound, as stored in the key, of a leaf that begins with this record.
    pub(super) fn lower_of(self, first: &Record) -> Record {
        match self {
            Self::Numbers => floor(record_seq(first)),
            Self::Names => *first,
        }
    }
}

pub(super) fn record(place: u64, id: &[u8; 32]) -> Record {
    let mut record = [0; RECORD_BYTES];
    let source = place.to_be_bytes().into_iter().chain(*id);
    record
        .iter_mut()
        .zip(source)
        .for_each(|(to, from)| *to = from);
    record
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn law_logs_keys_sort_as_records_do() {
        const LOG: LogId = LogId([5; 32]);
        for order in Order::BOTH {
            let mut keys = Vec::new();
            for first in [0, 1, 0x80, 0xff] {
                for last in [0, 1, 0xff] {
                    let mut id = [last; 32];
                    id[..8].fill(first);
                    let seq = u64::from(first) << 8 | u64::from(last);
                    let record = order.record(seq, overlane_recon::Id(id)).unwrap();
                    let lower = order.lower_of(&record);
                    assert!(lower <= record);
                    let key = order.key(&LOG, &lower);
                    assert_eq!(order.lower(&key), lower);
                    keys.push((record, key));
                }
            }
            assert!(
                keys.is_sorted_by(|a, b| a.0 < b.0 && a.1 < b.1),
                "{order:?}"
            );
            let first = order.key(&LOG, &floor(0));
            assert!(keys.iter().all(|it| first <= it.1));
            assert!(keys.iter().all(|it| it.1 <= order.key(&LOG, &TOP_RECORD)));
        }
        // The maximum number is never indexed, but every name is.
        let top = overlane_recon::Id([0xff; 32]);
        assert_eq!(Order::Numbers.record(u64::MAX, top), None);
        assert!(Order::Names.record(u64::MAX, top).is_some());
    }
}
