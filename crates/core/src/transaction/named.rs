//! Locates the two delegation references in a payload frame, without decoding the rest.

use std::ops::Range;

use crate::identity::DelegationDigest;
use crate::wire::bounds::MARKER_BYTES;
use crate::wire::cbor::Reader;

/// A delegation reference in a frame.
#[derive(Debug, Clone)]
pub(crate) struct Named<'a> {
    /// Its byte range in the frame, including its array head.
    pub(crate) at: Range<usize>,
    /// Its content.
    pub(crate) by: NamedBy<'a>,
}

/// How a frame refers to a delegation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NamedBy<'a> {
    /// The delegation's bytes.
    Inline(&'a [u8]),
    /// Its digest.
    Digest(DelegationDigest),
}

/// Finds the origin's and the hop's delegation references. Returns `None` if the frame does not
/// have a payload's structure. Nothing else in the frame is checked.
pub(crate) fn named(frame: &[u8]) -> Option<[Named<'_>; 2]> {
    named_from(frame, MARKER_BYTES)
}

/// The same for a payload that begins at `offset`.
pub(super) fn named_from(bytes: &[u8], offset: usize) -> Option<[Named<'_>; 2]> {
    let mut reader = Reader::new(bytes.get(offset..)?);
    reader.expect_array(3).ok()?;
    reader.expect_array(5).ok()?;
    // Destination, tx_id, sequence, data.
    for _ in 0..4 {
        reader.skip().ok()?;
    }
    reader.expect_array(4).ok()?;
    let origin = reference(&mut reader, offset)?;
    // The proof's life and signature, the relay fields.
    for _ in 0..4 {
        reader.skip().ok()?;
    }
    reader.expect_array(4).ok()?;
    Some([origin, reference(&mut reader, offset)?])
}

fn reference<'a>(reader: &mut Reader<'a>, offset: usize) -> Option<Named<'a>> {
    let start = reader.at();
    reader.expect_array(2).ok()?;
    let by = match reader.u8().ok()? {
        0 => {
            let start = reader.at();
            reader.skip().ok()?;
            NamedBy::Inline(reader.since(start))
        }
        1 => NamedBy::Digest(reader.value().ok()?),
        _ => return None,
    };
    let at = offset.saturating_add(start)..offset.saturating_add(reader.at());
    Some(Named { at, by })
}
