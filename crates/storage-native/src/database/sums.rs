//! Checksums of a database file's blocks, and the file `clean` that keeps them between runs.
//!
//! redb verifies its own checksums only in a scan of the whole file. Otherwise it trusts each page
//! that it reads, and a write would give a damaged page a new, valid checksum. The backend therefore
//! checks every read against these.

use twox_hash::XxHash3_64;

/// The unit of a checksum, and redb's smallest page.
pub(super) const BLOCK_BYTES: usize = 4096;

const MAGIC: &[u8; 8] = b"OVCL\0\0\0\x01";

/// A block that was not written whole: the header, or new space.
const UNKNOWN: u32 = 0;

/// One checksum for each block of the file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Sums(Vec<u32>);

fn sum(block: &[u8]) -> u32 {
    (XxHash3_64::oneshot(block) as u32).max(UNKNOWN + 1)
}

fn block_at(offset: u64) -> usize {
    usize::try_from(offset / BLOCK_BYTES as u64).unwrap_or(usize::MAX)
}

fn is_aligned(offset: u64) -> bool {
    offset.is_multiple_of(BLOCK_BYTES as u64)
}

impl Sums {
    /// Records that the file holds `bytes` at `offset`.
    pub(super) fn record(&mut self, offset: u64, bytes: &[u8]) {
        let end = (offset + bytes.len() as u64).next_multiple_of(BLOCK_BYTES as u64);
        if self.0.len() < block_at(end) {
            self.0.resize(block_at(end), UNKNOWN);
        }
        let sums = self.0.get_mut(block_at(offset)..block_at(end));
        let mut blocks = bytes.chunks_exact(BLOCK_BYTES);
        for slot in sums.unwrap_or_default() {
            let block = blocks.next().filter(|_| is_aligned(offset));
            *slot = block.map_or(UNKNOWN, sum);
        }
    }

    /// The offset of the first block of `bytes` that differs from what was recorded.
    pub(super) fn mismatch(&self, offset: u64, bytes: &[u8]) -> Option<u64> {
        let sums = self
            .0
            .get(block_at(offset)..)
            .filter(|_| is_aligned(offset))?;
        let mut blocks = bytes.chunks_exact(BLOCK_BYTES).zip(sums);
        let index = blocks.position(|(block, &known)| known != UNKNOWN && known != sum(block))?;
        Some(offset + (index * BLOCK_BYTES) as u64)
    }

    /// Stops checking these blocks.
    pub(super) fn forget(&mut self, bytes: &std::ops::Range<u64>) {
        let blocks = self.0.iter_mut().take(block_at(bytes.end));
        let blocks = blocks.skip(block_at(bytes.start));
        blocks.for_each(|sum| *sum = UNKNOWN);
    }

    pub(super) fn truncate(&mut self, file_bytes: u64) {
        self.0.truncate(block_at(file_bytes));
    }
}

/// The state of a database that was closed without any failure.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Clean {
    pub(super) file_bytes: u64,
    /// Bytes of deleted rows that compaction has not returned yet.
    pub(super) freed_bytes: u64,
    pub(super) sums: Sums,
}

impl Clean {
    /// The longest encoding for a database file of this length.
    pub(super) fn max_bytes(file_bytes: u64) -> usize {
        block_at(file_bytes).saturating_mul(4).saturating_add(64)
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = MAGIC.to_vec();
        bytes.extend(self.file_bytes.to_be_bytes());
        bytes.extend(self.freed_bytes.to_be_bytes());
        bytes.extend(self.sums.0.iter().flat_map(|sum| sum.to_be_bytes()));
        bytes.extend(XxHash3_64::oneshot(&bytes).to_be_bytes());
        bytes
    }

    /// `None` for a damaged file or another version.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (body, check) = bytes.split_last_chunk()?;
        let (file_bytes, rest) = body.strip_prefix(MAGIC)?.split_first_chunk()?;
        let (freed_bytes, sums) = rest.split_first_chunk()?;
        let sums = sums.as_chunks().0.iter().copied().map(u32::from_be_bytes);
        (XxHash3_64::oneshot(body).to_be_bytes() == *check).then(|| Self {
            file_bytes: u64::from_be_bytes(*file_bytes),
            freed_bytes: u64::from_be_bytes(*freed_bytes),
            sums: Sums(sums.collect()),
        })
    }
}
