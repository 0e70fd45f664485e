//! The stored form of a record in its own file or row: a marker, the record's name, the record, and
//! a checksum of all three. It detects a flipped bit, truncation or a misplaced record before the
//! record is decoded.

use super::{Found, RecordName};

const MARKER: [u8; 4] = *b"OVRC";
const NAME_BYTES: usize = 20;
const CHECKSUM_BYTES: usize = 32;
const CHECKSUM_CONTEXT: &str = "overlane record file";

/// The bytes that the envelope adds to a record.
pub const ENVELOPE_BYTES: usize = MARKER.len() + NAME_BYTES + CHECKSUM_BYTES;

/// Wraps a record in its envelope.
pub fn seal(name: RecordName, record: &[u8]) -> Vec<u8> {
    let mut file = Vec::with_capacity(record.len().saturating_add(ENVELOPE_BYTES));
    file.extend_from_slice(&MARKER);
    file.extend_from_slice(&name.0);
    file.extend_from_slice(record);
    let checksum = blake3::derive_key(CHECKSUM_CONTEXT, &file);
    file.extend_from_slice(&checksum);
    file
}

/// Validates the envelope stored under `name`, and extracts its record.
pub fn open(name: RecordName, file: &[u8]) -> Found {
    let Some((sealed, checksum)) = file.split_last_chunk::<CHECKSUM_BYTES>() else {
        return Found::Torn(format!("too short for a record ({} bytes)", file.len()));
    };
    if blake3::derive_key(CHECKSUM_CONTEXT, sealed) != *checksum {
        return Found::Torn("checksum mismatch".into());
    }
    let parts = sealed
        .strip_prefix(&MARKER)
        .and_then(|rest| rest.split_first_chunk::<NAME_BYTES>());
    match parts {
        None => Found::Torn("not a record".into()),
        Some((own, _)) if *own != name.0 => Found::Foreign(RecordName(*own)),
        Some((_, record)) => Found::Bytes(record.to_vec()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn law_isolation_every_flipped_bit_and_every_cut_is_torn() {
        let name = RecordName::of(b"stream");
        let file = seal(name, b"a record of some length");
        assert_eq!(
            open(name, &file),
            Found::Bytes(b"a record of some length".to_vec())
        );
        for bit in 0..file.len() * 8 {
            let mut flipped = file.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(matches!(open(name, &flipped), Found::Torn(_)), "bit {bit}");
        }
        for cut in 0..file.len() {
            assert!(matches!(open(name, &file[..cut]), Found::Torn(_)));
        }
        let longer = [file.as_slice(), &[0]].concat();
        assert!(matches!(open(name, &longer), Found::Torn(_)));
    }

    #[test]
    fn law_own_key_another_records_file_is_foreign() {
        let (own, other) = (RecordName::of(b"own"), RecordName::of(b"other"));
        assert_eq!(open(own, &seal(other, b"record")), Found::Foreign(other));
    }
}
