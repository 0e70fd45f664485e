//! Items, their fixed-size records, and the fingerprint type.

use core::fmt;

use crate::bounds::TOP;

/// Content address of an item: 32 bytes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Id(pub [u8; 32]);

/// The BLAKE3 hash of the items in a range.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Fingerprint(pub [u8; 32]);

/// One item: a sequence number and a content address.
///
/// Both sides must give an id the same seq, and few items may share one. Unless one side assigns all seqs, derive
/// them with [`Item::from_id`] or [`Item::from_time`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Item {
    /// The sequence number. Never [`TOP`].
    pub seq: u64,
    /// Content address.
    pub id: Id,
}

/// An item as it is stored and hashed: eight bytes of `seq`, big-endian, then the id. Records sort as items do.
pub type Record = [u8; RECORD_BYTES];

/// Bytes of a [`Record`].
pub const RECORD_BYTES: usize = 40;

/// An item has the seq 2^64-1, which lies outside every range and so cannot be in a set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("seq 2^64-1 is reserved as the upper bound: give item {id} a lower one")]
pub struct ReservedSeq {
    /// The rejected item's id.
    pub id: Id,
}

impl ReservedSeq {
    /// The stable error code.
    #[must_use]
    pub fn code(&self) -> &'static str {
        "recon/reserved_seq"
    }
}

/// The bits of a seq from [`Item::from_time`] that come from the id.
const ID_BITS: u32 = 20;

impl Item {
    /// An item whose seq is the first 63 bits of its id, which must be a hash or random.
    #[must_use]
    pub fn from_id(id: Id) -> Self {
        let seq = u64::from_be_bytes(*id.0.first_chunk().unwrap_or(&[0; 8])) >> 1;
        Self { seq, id }
    }

    /// An item whose seq is a time followed by the first 20 bits of its id, which must be a hash or random. Millions
    /// of items may share a time. New items lie together, so they cost less to find than with [`Self::from_id`].
    ///
    /// The time must belong to the item, so that both sides use the same. All times after the year 2527 count as one.
    #[must_use]
    pub fn from_time(unix_ms: u64, id: Id) -> Self {
        let time = unix_ms.min((TOP >> ID_BITS) - 1);
        let seq = time << ID_BITS | Self::from_id(id).seq >> (63 - ID_BITS);
        Self { seq, id }
    }

    /// Encodes the item as a record. Fails if its seq is [`TOP`].
    pub fn record(&self) -> Result<Record, ReservedSeq> {
        if self.seq == TOP {
            return Err(ReservedSeq { id: self.id });
        }
        let mut record = [0; RECORD_BYTES];
        let source = self.seq.to_be_bytes().into_iter().chain(self.id.0);
        record
            .iter_mut()
            .zip(source)
            .for_each(|(to, from)| *to = from);
        Ok(record)
    }

    /// Decodes a record.
    #[must_use]
    pub fn from_record(record: &Record) -> Self {
        Self {
            seq: record_seq(record),
            id: Id(*record_id(record)),
        }
    }
}

/// The seq of a record.
#[inline]
#[must_use]
pub fn record_seq(record: &Record) -> u64 {
    u64::from_be_bytes(*record.first_chunk().unwrap_or(&[0; 8]))
}

/// The id of a record.
#[inline]
#[must_use]
pub fn record_id(record: &Record) -> &[u8; 32] {
    record.last_chunk().unwrap_or(&[0; 32])
}

macro_rules! hex_text {
    ($name:ident) => {
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}({self})", stringify!($name))
            }
        }
    };
}

hex_text!(Id);
hex_text!(Fingerprint);

#[cfg(feature = "serde")]
impl serde::Serialize for Id {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[cfg(feature = "serde")]
impl<'de> serde::Deserialize<'de> for Id {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = <alloc::string::String as serde::Deserialize>::deserialize(deserializer)?;
        hex::FromHex::from_hex(text)
            .map(Self)
            .map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn law_records_sort_as_items_do() {
        let item = |seq, id| Item {
            seq,
            id: Id([id; 32]),
        };
        let items = [
            item(0, 9),
            item(1, 0),
            item(255, 1),
            item(256, 0),
            item(256, 1),
        ];
        let records = items.map(|item| item.record().unwrap());
        assert!(records.is_sorted());
        assert_eq!(records.map(|record| Item::from_record(&record)), items);
    }

    #[test]
    fn law_the_top_names_no_item() {
        let item = Item {
            seq: TOP,
            id: Id([1; 32]),
        };
        let refusal = item.record().unwrap_err();
        assert_eq!(refusal.code(), "recon/reserved_seq");
    }
}
