//! The capacity of a disk, and the blocks that its sparse files take.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;

use super::Disk;
use super::effects::Inode;

const BLOCK_BYTES: u64 = 4096;

#[derive(Debug)]
pub(super) struct Space {
    capacity_bytes: u64,
    blocks: BTreeMap<Inode, BTreeSet<u64>>,
}

impl Disk {
    /// Limits the disk to this many bytes, which may be fewer than it holds. A write that needs a
    /// new block then fails when none is free. Files are sparse, and the first call takes their
    /// blocks of zeros for holes. A disk made from an image has no limit until this is called.
    pub fn set_capacity(&self, capacity_bytes: u64) {
        let state = &mut *self.state();
        let blocks_of = |content: &[u8]| {
            let blocks = (0..).zip(content.chunks(BLOCK_BYTES as usize));
            let written = blocks.filter(|(_, block)| block.iter().any(|byte| *byte != 0));
            written.map(|(number, _)| number).collect()
        };
        let files = state.contents.iter();
        let space = state.space.get_or_insert_with(|| Space {
            capacity_bytes,
            blocks: files.map(|(inode, it)| (*inode, blocks_of(it))).collect(),
        });
        space.capacity_bytes = capacity_bytes;
    }

    /// The bytes that count against the capacity; `None` without one.
    pub fn used_bytes(&self) -> Option<u64> {
        self.state().space.as_ref().map(Space::used_bytes)
    }
}

impl Space {
    fn used_bytes(&self) -> u64 {
        self.blocks.values().map(|it| it.len() as u64).sum::<u64>() * BLOCK_BYTES
    }

    pub(super) fn free_bytes(&self) -> u64 {
        self.capacity_bytes.saturating_sub(self.used_bytes())
    }

    /// Allocates all the blocks of a write, or none.
    pub(super) fn allocate(&mut self, inode: Inode, bytes: Range<u64>) -> io::Result<()> {
        let wanted = bytes.start / BLOCK_BYTES..bytes.end.div_ceil(BLOCK_BYTES);
        let free = self.free_bytes() / BLOCK_BYTES;
        let blocks = self.blocks.entry(inode).or_default();
        if wanted.clone().filter(|it| !blocks.contains(it)).count() as u64 > free {
            return Err(io::ErrorKind::StorageFull.into());
        }
        blocks.extend(wanted);
        Ok(())
    }

    /// Frees the blocks that lie wholly in the range.
    pub(super) fn release(&mut self, inode: Inode, bytes: Range<u64>) {
        let released = bytes.start.div_ceil(BLOCK_BYTES)..bytes.end / BLOCK_BYTES;
        let blocks = self.blocks.entry(inode).or_default();
        blocks.retain(|block| !released.contains(block));
    }

    pub(super) fn next_extent(&self, inode: Inode, offset: u64) -> Option<Range<u64>> {
        let blocks = self.blocks.get(&inode)?.range(offset / BLOCK_BYTES..);
        let first = *blocks.clone().next()?;
        let run = blocks.zip(first..).take_while(|(it, next)| *it == next);
        Some(offset.max(first * BLOCK_BYTES)..(first + run.count() as u64) * BLOCK_BYTES)
    }
}
