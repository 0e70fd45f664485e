//! The frames of the log. Each holds one commit, and is padded to whole blocks so that no
//! write touches an earlier frame. `spec/store-format.md` has the layout.

use overlane_core::store::queue::Changes;
use twox_hash::XxHash3_128;

use crate::journal::fields::{FieldReader, Put as _};
use crate::vfs::DIRECT_BYTES;

/// Random, and known only to the store. A body in a reused segment therefore cannot pose as a frame.
pub(crate) type LogId = [u8; 16];

/// The magic, the version, the cipher (none) and two unused bytes.
const TAG: [u8; 8] = *b"OVQL\x01\0\0\0";

/// Where the checked bytes start, with the log's id.
const CHECKED_AT: usize = 24;

/// Zeros, where an encrypted frame would have its nonce.
const NONCE_BYTES: usize = 24;

pub(crate) const HEADER_BYTES: usize = CHECKED_AT + 16 + 8 + 3 * 4 + NONCE_BYTES;

/// Stands for the length of a deleted row's value.
const DELETED: u32 = u32::MAX;

/// A frame whose checksum is valid.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Frame<'a> {
    pub(crate) number: u64,
    /// The encoded keys, each with the length of its value.
    pub(crate) keys: &'a [u8],
    /// Those of the previous frame. They say which rows are lost if that frame is damaged.
    pub(crate) previous_keys: &'a [u8],
    values: &'a [u8],
    /// All of it but the padding.
    pub(crate) bytes: &'a [u8],
}

impl<'a> Frame<'a> {
    /// The frame of log `id` that starts `bytes`.
    pub(crate) fn parse(bytes: &'a [u8], id: LogId) -> Option<Self> {
        let (frame, check) = Self::unchecked(bytes).filter(|_| id_of(bytes) == Some(id))?;
        let valid = check == checksum(frame.bytes)
            && values_bytes(frame.keys) == Some(frame.values.len())
            && values_bytes(frame.previous_keys).is_some();
        valid.then_some(frame)
    }

    fn unchecked(bytes: &'a [u8]) -> Option<(Self, [u8; 16])> {
        let mut take = FieldReader(bytes.strip_prefix(&TAG)?);
        let (check, _id, number) = (take.array()?, take.array::<16>()?, take.u64()?);
        let (keys, previous_keys, values) = (take.size()?, take.size()?, take.size()?);
        take.raw(NONCE_BYTES)?;
        let frame = Self {
            number,
            keys: take.raw(keys)?,
            previous_keys: take.raw(previous_keys)?,
            values: take.raw(values)?,
            bytes: bytes.get(..bytes.len() - take.0.len())?,
        };
        Some((frame, check))
    }

    /// Its new values by key. `None` deletes the row.
    pub(crate) fn changes(&self) -> impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + use<'a> {
        let mut values = FieldReader(self.values);
        entries(self.keys).map(move |(key, bytes)| (key, bytes.and_then(|it| values.raw(it))))
    }
}

/// The id in a frame that may be damaged.
pub(crate) fn id_of(bytes: &[u8]) -> Option<LogId> {
    bytes.get(CHECKED_AT..)?.first_chunk().copied()
}

/// The length that a frame which may be damaged claims.
pub(crate) fn claimed_bytes(bytes: &[u8]) -> Option<usize> {
    Frame::unchecked(bytes).map(|(frame, _)| frame.bytes.len())
}

fn checksum(frame: &[u8]) -> [u8; 16] {
    XxHash3_128::oneshot(frame.get(CHECKED_AT..).unwrap_or_default()).to_be_bytes()
}

fn entry<'a>(take: &mut FieldReader<'a>) -> Option<(&'a [u8], Option<usize>)> {
    let key_bytes = take.size()?;
    let (key, bytes) = (take.raw(key_bytes)?, take.u32()?);
    Some((key, (bytes != DELETED).then_some(bytes as usize)))
}

/// Each key with the length of its value, or `None` if the row is deleted.
pub(crate) fn entries(keys: &[u8]) -> impl Iterator<Item = (&[u8], Option<usize>)> {
    let mut take = FieldReader(keys);
    std::iter::from_fn(move || entry(&mut take))
}

/// `None` if the keys are malformed.
fn values_bytes(keys: &[u8]) -> Option<usize> {
    let (mut take, mut bytes) = (FieldReader(keys), 0_usize);
    while !take.0.is_empty() {
        bytes = bytes.checked_add(entry(&mut take)?.1.unwrap_or_default())?;
    }
    Some(bytes)
}

/// Encodes the consecutive frames of one log.
#[derive(Default)]
pub(crate) struct Encoder {
    buffer: Vec<u8>,
    /// The keys of the latest frame.
    keys: Vec<u8>,
}

impl Encoder {
    /// The padded length of the next frame.
    pub(crate) fn frame_bytes(&self, changes: &Changes) -> usize {
        let rows = changes.iter();
        let rows = rows.map(|(key, value)| 8 + key.len() + value.as_ref().map_or(0, Vec::len));
        (HEADER_BYTES + self.keys.len() + rows.sum::<usize>()).next_multiple_of(DIRECT_BYTES)
    }

    /// Whether the latest frame has no rows.
    pub(crate) fn is_sealed(&self) -> bool {
        self.keys.is_empty()
    }

    /// The next frame, padded with zeros to `padded_bytes`. It must be shorter than 4 GiB.
    pub(crate) fn encode(
        &mut self,
        (id, number): (LogId, u64),
        changes: &Changes,
        padded_bytes: usize,
    ) -> &[u8] {
        let previous_keys = std::mem::take(&mut self.keys);
        for (key, value) in changes {
            self.keys.u32(key.len() as u32);
            self.keys.raw(key);
            self.keys
                .u32(value.as_ref().map_or(DELETED, |it| it.len() as u32));
        }
        let start = self.begin(padded_bytes);
        let (out, values) = (&mut self.buffer, changes.values().flatten());
        out.raw(&TAG);
        out.raw(&[0; 16]);
        out.raw(&id);
        out.u64(number);
        out.u32(self.keys.len() as u32);
        out.u32(previous_keys.len() as u32);
        out.u32(values.clone().map(Vec::len).sum::<usize>() as u32);
        out.raw(&[0; NONCE_BYTES]);
        out.raw(&self.keys);
        out.raw(&previous_keys);
        values.for_each(|value| out.raw(value));
        let check = checksum(out.get(start..).unwrap_or_default());
        if let Some(field) = out.get_mut(start + TAG.len()..start + CHECKED_AT) {
            field.copy_from_slice(&check);
        }
        self.finish(start, padded_bytes)
    }

    /// A padded copy of a recovered frame, which becomes the latest.
    pub(crate) fn repeat(&mut self, frame: &Frame<'_>) -> &[u8] {
        self.keys = frame.keys.to_vec();
        let padded_bytes = frame.bytes.len().next_multiple_of(DIRECT_BYTES);
        let start = self.begin(padded_bytes);
        self.buffer.raw(frame.bytes);
        self.finish(start, padded_bytes)
    }

    /// Frees the buffer, which has the size of the largest frame.
    pub(crate) fn shrink(&mut self) {
        self.buffer = Vec::new();
    }

    /// Empties the buffer up to a place that is aligned for direct I/O, and returns that place.
    fn begin(&mut self, bytes: usize) -> usize {
        self.buffer.clear();
        self.buffer.reserve(bytes + DIRECT_BYTES);
        let start = self.buffer.as_ptr().align_offset(DIRECT_BYTES);
        self.buffer.resize(start.min(DIRECT_BYTES), 0);
        self.buffer.len()
    }

    fn finish(&mut self, start: usize, padded_bytes: usize) -> &[u8] {
        self.buffer.resize(start + padded_bytes, 0);
        self.buffer.get(start..).unwrap_or_default()
    }
}
