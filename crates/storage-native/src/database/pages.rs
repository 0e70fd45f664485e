//! Reads the rows of a damaged redb file (format 3) without redb, which stops at the first bad page.
//!
//! Invariant: every row comes from the newest commit, through pages that match the 128-bit checksum
//! in their parent. A deleted or overwritten row never reappears.

use std::io;
use std::path::Path;

use overlane_core::store::StoreError;
use twox_hash::XxHash3_128;

use super::sums::BLOCK_BYTES;
use crate::vfs::{VfsFile, failed, read_full_at};

const FLAGS_AT: usize = 9;
const SLOTS_AT: usize = 64;
const SLOT_BYTES: usize = 128;
const SLOT_ROOT_AT: usize = 8;
const SLOT_COMMIT_AT: usize = 104;
const SLOT_CHECKSUM_AT: usize = 112;
const REGION_BYTES: u64 = 1 << 32;
const LEAF: u8 = 1;
const BRANCH: u8 = 2;

/// No store writes a larger page.
const PAGE_MAX_BYTES: u64 = 64 << 20;

/// No tree that fits a disk is deeper.
const DEPTH_MAX: usize = 32;

/// Bytes hashed in fruitless searches for flipped bits, at most. This takes about half a minute. A page of N bytes
/// needs 8 N², so the largest has about 146 KB, which covers the receive queue's shared pages.
pub(crate) const CORRECTION_MAX_BYTES: u64 = 160 << 30;

/// A range of keys whose rows did not read.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Gap {
    /// `None` stands for any table.
    pub(crate) table: Option<String>,
    /// The exclusive lower bound.
    after: Option<Vec<u8>>,
    /// The inclusive upper bound.
    last: Option<Vec<u8>>,
}

impl Gap {
    /// The gap of one row.
    pub(crate) fn of_key(table: &str, key: &[u8]) -> Self {
        let after = key
            .split_last()
            .map(|(last, rest)| match last.checked_sub(1) {
                Some(lower) => [rest, &[lower][..], &[u8::MAX; 64][..]].concat(),
                None => rest.to_vec(),
            });
        Self {
            table: Some(table.to_owned()),
            after,
            last: Some(key.to_vec()),
        }
    }

    /// Whether it overlaps the keys `from..=to`.
    pub(crate) fn overlaps(&self, from: &[u8], to: &[u8]) -> bool {
        self.after.as_deref().is_none_or(|after| after < to)
            && self.last.as_deref().is_none_or(|last| from <= last)
    }
}

/// The damage that a walk found.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Damage {
    pub(crate) gaps: Vec<Gap>,
    /// Rows in the gaps of known tables.
    pub(crate) lost_rows: u64,
    /// The keys of those of them that a log names.
    pub(crate) lost_keys: Vec<Vec<u8>>,
    /// Pages with one flipped bit, which were read correctly.
    pub(crate) corrected_pages: u64,
    /// Whether whole commits of a log are lost, so that older values may have come back.
    pub(crate) outdated: bool,
}

type Visit<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> Result<(), StoreError>;

/// Passes the rows of the `wanted` tables to `visit`, in key order. It hashes up to
/// `correction_bytes` in search of flipped bits.
pub(crate) fn walk(
    file: &mut dyn VfsFile,
    path: &Path,
    correction_bytes: u64,
    wanted: impl Fn(&str) -> bool,
    mut visit: impl FnMut(&str, &[u8], &[u8]) -> Result<(), StoreError>,
) -> Result<Damage, StoreError> {
    let mut walker = Walker {
        file_bytes: file.length().map_err(failed("measure", path))?,
        file,
        correction_bytes,
        damage: Damage::default(),
    };
    let mut tables = Vec::new();
    match walker.newest_root() {
        None => walker.damage.gaps.push(Gap::default()),
        Some(root) => walker.tree(root, Gap::default(), 0, &mut |name, definition| {
            tables.push((
                String::from_utf8_lossy(name).into_owned(),
                table(definition),
            ));
            Ok(())
        })?,
    }
    // The bounds of these gaps are table names, not keys.
    walker.damage.gaps.fill(Gap::default());
    for (name, definition) in tables {
        let Some((stored, root)) = definition.filter(|_| wanted(&name)) else {
            continue;
        };
        let whole = Gap {
            table: Some(name.clone()),
            ..Gap::default()
        };
        let mut found = 0;
        walker.tree(root, whole, 0, &mut |key, value| {
            found += 1;
            visit(&name, key, value)
        })?;
        walker.damage.lost_rows += stored.saturating_sub(found);
    }
    Ok(walker.damage)
}

/// A page's number and checksum.
#[derive(Clone, Copy)]
struct Link(u64, u128);

struct Walker<'a> {
    file: &'a mut dyn VfsFile,
    file_bytes: u64,
    correction_bytes: u64,
    damage: Damage,
}

impl Walker<'_> {
    /// The root of the table directory in the newest commit.
    fn newest_root(&mut self) -> Option<Link> {
        let header = self.read(0, (SLOTS_AT + 2 * SLOT_BYTES) as u64).ok()?;
        let primary = usize::from(header.get(FLAGS_AT)? & 1);
        let [primary, other] = [primary, primary ^ 1].map(|index| {
            let slot = header.get(SLOTS_AT + index * SLOT_BYTES..)?;
            let mut slot = slot.get(..SLOT_BYTES)?.to_vec();
            let valid = self.make_valid(&mut slot, SLOT_BYTES, |slot| {
                let hash = slot.get(..SLOT_CHECKSUM_AT).map(XxHash3_128::oneshot);
                hash == field(slot, SLOT_CHECKSUM_AT).map(u128::from_le_bytes)
            });
            let commit = u64::from_le_bytes(field(&slot, SLOT_COMMIT_AT)?);
            valid.then_some((commit, link(&slot, SLOT_ROOT_AT)?))
        });
        // Without the primary slot, the other may be an older commit.
        let primary = primary?;
        Some(other.filter(|it| it.0 > primary.0).unwrap_or(primary).1)
    }

    fn tree(
        &mut self,
        root: Link,
        mut keys: Gap,
        depth: usize,
        visit: Visit<'_>,
    ) -> Result<(), StoreError> {
        let page = self.page(root).filter(|_| depth < DEPTH_MAX);
        let page = page.as_deref().unwrap_or_default();
        if let Some(rows) = leaf(page) {
            return rows
                .into_iter()
                .try_for_each(|(key, value)| visit(key, value));
        }
        let Some(children) = branch(page) else {
            self.damage.gaps.push(keys);
            return Ok(());
        };
        for (child, last) in children {
            let last = last.map(<[u8]>::to_vec).or_else(|| keys.last.clone());
            let below = Gap {
                table: keys.table.clone(),
                after: std::mem::replace(&mut keys.after, last.clone()),
                last,
            };
            self.tree(child, below, depth + 1, visit)?;
        }
        Ok(())
    }

    /// `None` if the page cannot be read, as with a bad sector, or does not match its checksum.
    fn page(&mut self, Link(number, checksum): Link) -> Option<Vec<u8>> {
        let order = number >> 59;
        let bytes = (BLOCK_BYTES as u64) << order;
        let (region, index) = (number >> 20 & 0xf_ffff, number & 0xf_ffff >> order);
        let offset = BLOCK_BYTES as u64 + region * REGION_BYTES + index * bytes;
        let mut page = self.read(offset, bytes).ok()?;
        // A flip that shortens the page lies in its offset table.
        let suspect = used(&page).map_or(0, <[u8]>::len).max(BLOCK_BYTES);
        let matches = |page: &[u8]| used(page).map(XxHash3_128::oneshot) == Some(checksum);
        self.make_valid(&mut page, suspect, matches).then_some(page)
    }

    fn read(&mut self, offset: u64, bytes: u64) -> io::Result<Vec<u8>> {
        let bytes = bytes.min(self.file_bytes.saturating_sub(offset));
        let mut read = vec![0; bytes.min(PAGE_MAX_BYTES) as usize];
        read_full_at(self.file, &mut read, offset)?;
        Ok(read)
    }

    /// Whether `bytes` are valid, if necessary after flipping one bit of the first `suspect` bytes.
    fn make_valid(
        &mut self,
        bytes: &mut [u8],
        suspect: usize,
        is_valid: impl Fn(&[u8]) -> bool,
    ) -> bool {
        if is_valid(bytes) {
            return true;
        }
        let corrected = correct(bytes, suspect, &mut self.correction_bytes, is_valid);
        self.damage.corrected_pages += u64::from(corrected);
        corrected
    }
}

/// Makes `bytes` valid by flipping one bit of the first `suspect` bytes, if that is possible within
/// the budget of bytes to hash. Only a failure is charged, so that a correction never prevents the next.
pub(crate) fn correct(
    bytes: &mut [u8],
    suspect: usize,
    budget_bytes: &mut u64,
    is_valid: impl Fn(&[u8]) -> bool,
) -> bool {
    let flip = |bytes: &mut [u8], bit: usize| {
        if let Some(byte) = bytes.get_mut(bit / 8) {
            *byte ^= 1 << (bit % 8);
        }
    };
    let bits = suspect.min(bytes.len()) * 8;
    // One huge page must not use up the budget of all others.
    let cost_bytes = bits as u64 * suspect as u64;
    if cost_bytes > *budget_bytes {
        return false;
    }
    for bit in 0..bits {
        flip(bytes, bit);
        if is_valid(bytes) {
            return true;
        }
        flip(bytes, bit);
    }
    *budget_bytes -= cost_bytes;
    false
}

fn field<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..)?.first_chunk().copied()
}

fn link(bytes: &[u8], at: usize) -> Option<Link> {
    let number = u64::from_le_bytes(field(bytes, at)?);
    Some(Link(number, u128::from_le_bytes(field(bytes, at + 8)?)))
}

/// The row count and root of a table; `None` if it is empty.
fn table(definition: &[u8]) -> Option<(u64, Link)> {
    let rows = u64::from_le_bytes(field(definition, 1)?);
    (*definition.get(9)? != 0).then_some((rows, link(definition, 10)?))
}

/// Where a page's table of end offsets starts and ends.
fn layout(page: &[u8]) -> Option<(usize, usize)> {
    let keys = usize::from(u16::from_le_bytes(field(page, 2)?));
    match *page.first()? {
        LEAF => Some((4, 4 + 8 * keys)),
        BRANCH => Some((8 + 24 * (keys + 1), 32 + 28 * keys)),
        _ => None,
    }
}

/// The part of a page that its checksum covers.
fn used(page: &[u8]) -> Option<&[u8]> {
    let (_, data_at) = layout(page)?;
    page.get(..u32::from_le_bytes(field(page, data_at - 4)?) as usize)
}

/// The keys of a page, followed by its values.
fn strings(page: &[u8]) -> Option<Vec<&[u8]>> {
    let (ends_at, mut at) = layout(page)?;
    let ends = page.get(ends_at..at)?.as_chunks().0.iter();
    ends.map(|end| {
        let end = u32::from_le_bytes(*end) as usize;
        page.get(std::mem::replace(&mut at, end)..end)
    })
    .collect()
}

fn leaf(page: &[u8]) -> Option<Vec<(&[u8], &[u8])>> {
    let mut keys = strings(page).filter(|_| page.first() == Some(&LEAF))?;
    let values = keys.split_off(keys.len() / 2);
    Some(keys.into_iter().zip(values).collect())
}

/// A child page and the upper bound of its keys, which the last child lacks.
type Child<'a> = (Link, Option<&'a [u8]>);

fn branch(page: &[u8]) -> Option<Vec<Child<'_>>> {
    let keys = strings(page).filter(|_| page.first() == Some(&BRANCH))?;
    let children = keys.len() + 1;
    let child = |index| {
        let checksum = u128::from_le_bytes(field(page, 8 + 16 * index)?);
        let number = u64::from_le_bytes(field(page, 8 + 16 * children + 8 * index)?);
        Some((Link(number, checksum), keys.get(index).copied()))
    };
    (0..children).map(child).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_full_shared_page_is_corrected_and_fruitless_searches_end() {
        let (mut page, mut budget_bytes) = (vec![0; 128 << 10], CORRECTION_MAX_BYTES);
        let length = page.len();
        for (last, is_corrected) in [(0x80, true), (0x01, true), (0x03, false), (0x01, false)] {
            page[length - 1] = last;
            assert_eq!(
                correct(&mut page, length, &mut budget_bytes, |page| page
                    [length - 1]
                    == 0),
                is_corrected
            );
        }
    }
}
