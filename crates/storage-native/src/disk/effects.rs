//! A log of a disk's operations ("effects"), and the states that a crash can leave.
//!
//! An effect is durable once a later flush of its file or directory has succeeded. A crash keeps
//! every durable effect and any subset of the others, in order, and may tear a write. An effect
//! that a failed flush covered never becomes durable, even if a later flush succeeds.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use super::Seeded;
use super::image::{Image, Key, Node};

/// The unit that a device writes whole or not at all.
const SECTOR_BYTES: usize = 512;

pub(super) type Inode = u64;

/// One operation on the disk.
#[derive(Debug, Clone)]
pub(super) enum Effect {
    MakeFolder(Key),
    Make(Key, Inode),
    /// Truncates to this length, or extends to it with zeros.
    Resize(Inode, usize),
    Write {
        inode: Inode,
        offset: usize,
        bytes: Arc<[u8]>,
    },
    Rename(Key, Key, Inode),
    Remove(Key),
    /// A flush. It changes nothing, but marks a position in the log.
    Flush,
}

#[derive(Debug, Clone)]
pub(super) struct Logged {
    pub(super) effect: Effect,
    /// The position of the flush that made it durable.
    pub(super) durable_at: Option<usize>,
    /// A failed flush covered it, so it never becomes durable.
    pub(super) in_limbo: bool,
}

/// A disk's contents at some moment and every effect since.
#[derive(Debug, Clone)]
pub struct Recording {
    pub(super) base: Image,
    pub(super) base_inodes: BTreeMap<Key, Inode>,
    pub(super) log: Vec<Logged>,
}

/// How thoroughly the possible crash states are explored.
#[derive(Debug, Clone, Copy)]
pub struct CrashChoices {
    /// With up to this many pending effects, every subset is tried.
    pub exhaustive_max: u32,
    /// With more, this many subsets are sampled.
    pub samples: u32,
    /// The seed for sampling.
    pub seed: u64,
    /// Only try states that keep the last effect. The others belong to the previous position.
    pub last_kept: bool,
}

impl Default for CrashChoices {
    fn default() -> Self {
        Self {
            exhaustive_max: 8,
            samples: 64,
            seed: 0,
            last_kept: false,
        }
    }
}

/// The part of one write that survives a crash.
///
/// An exhaustive search tears one write at a time. Sampling draws from the named patterns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Surviving {
    Nothing,
    Whole,
    FirstHalf,
    LastHalf,
    AllButFirstSector,
    AllButLastSector,
    EverySecondSector,
    /// The file grew, and the bytes did not arrive.
    LengthAlone,
    /// A bit mask of the surviving sectors, for a write of at most eight.
    Sectors(u8),
}

const TEARS: [Surviving; 6] = [
    Surviving::FirstHalf,
    Surviving::LastHalf,
    Surviving::AllButFirstSector,
    Surviving::AllButLastSector,
    Surviving::EverySecondSector,
    Surviving::LengthAlone,
];

impl Recording {
    /// How many effects and flushes were recorded.
    pub fn len(&self) -> usize {
        self.log.len()
    }

    /// Whether nothing was recorded.
    pub fn is_empty(&self) -> bool {
        self.log.is_empty()
    }

    /// Visits the images that a crash after the first `position` effects may leave, within the
    /// limits of `choices`.
    pub fn crash_images(
        &self,
        position: usize,
        choices: CrashChoices,
        mut visit: impl FnMut(Image),
    ) {
        let pending: Vec<usize> = (0..position.min(self.log.len()))
            .filter(|&index| self.is_pending(index, position))
            .collect();
        let count = u32::try_from(pending.len()).unwrap_or(u32::MAX);
        if choices.last_kept && pending.last() != position.checked_sub(1).as_ref() {
            return;
        }
        // Every crash state is the same up to the first pending effect.
        let first = pending.first().copied().unwrap_or(position);
        let mut settled = Replayed::of(&self.base, &self.base_inodes);
        for logged in self.log.iter().take(first.min(position)) {
            settled.apply(&logged.effect, Surviving::Whole);
        }
        let replay = |kept: &[Surviving]| self.replay(&settled, first..position, &pending, kept);
        let mut kept = vec![Surviving::Nothing; pending.len()];
        if count <= choices.exhaustive_max {
            let subsets = 1_u64 << count;
            let first = if choices.last_kept { subsets / 2 } else { 0 };
            for subset in first..subsets {
                fill(&mut kept, subset);
                visit(replay(&kept));
                self.torn(&pending, &settled, &mut kept, |kept| visit(replay(kept)));
            }
        } else {
            let mut chance = Seeded::new(choices.seed ^ position as u64);
            for sample in 0..choices.samples {
                for kept in &mut kept {
                    *kept = draw(&mut chance, sample);
                }
                visit(replay(&kept));
            }
        }
    }

    /// One image that a crash after the first `position` effects may leave, drawn from `chance`.
    pub fn crash_image(&self, position: usize, chance: &mut Seeded) -> Image {
        let position = position.min(self.log.len());
        let pending: Vec<usize> = (0..position)
            .filter(|&index| self.is_pending(index, position))
            .collect();
        let sample = u32::try_from(chance.below(8)).unwrap_or_default();
        let kept: Vec<Surviving> = pending.iter().map(|_| draw(chance, sample)).collect();
        let settled = Replayed::of(&self.base, &self.base_inodes);
        self.replay(&settled, 0..position, &pending, &kept)
    }

    fn is_pending(&self, index: usize, position: usize) -> bool {
        self.log.get(index).is_some_and(|logged| {
            !matches!(logged.effect, Effect::Flush)
                && logged.durable_at.is_none_or(|at| at >= position)
        })
    }

    /// Visits every tear of every kept write, one write at a time.
    fn torn(
        &self,
        pending: &[usize],
        settled: &Replayed,
        kept: &mut [Surviving],
        mut visit: impl FnMut(&[Surviving]),
    ) {
        for (at, index) in pending.iter().enumerate() {
            let is_write = matches!(
                self.log.get(*index).map(|logged| &logged.effect),
                Some(Effect::Write { .. })
            );
            if !is_write || kept.get(at) != Some(&Surviving::Whole) {
                continue;
            }
            for tear in tears(self.log.get(*index), settled) {
                kept.iter_mut()
                    .skip(at)
                    .take(1)
                    .for_each(|kept| *kept = tear);
                visit(kept);
            }
            kept.iter_mut()
                .skip(at)
                .take(1)
                .for_each(|kept| *kept = Surviving::Whole);
        }
    }

    fn replay(
        &self,
        settled: &Replayed,
        positions: Range<usize>,
        pending: &[usize],
        kept: &[Surviving],
    ) -> Image {
        let mut disk = settled.clone();
        let mut choices = pending.iter().zip(kept).peekable();
        for index in positions {
            let kept = choices
                .next_if(|(pending, _)| **pending == index)
                .map_or(Surviving::Whole, |(_, kept)| *kept);
            if let Some(logged) = self.log.get(index).filter(|_| kept != Surviving::Nothing) {
                disk.apply(&logged.effect, kept);
            }
        }
        disk.into_image()
    }
}

/// The ways to tear a write: every subset of its changed sectors if it overwrites at most eight, or
/// else the six patterns in `TEARS`.
fn tears(logged: Option<&Logged>, settled: &Replayed) -> Vec<Surviving> {
    let Some(Effect::Write {
        inode,
        offset,
        bytes,
    }) = logged.map(|logged| &logged.effect)
    else {
        return Vec::new();
    };
    let content = settled.contents.get(inode);
    let content = content.map_or(&[][..], |content| content.as_slice());
    let there = content.get(*offset..).unwrap_or_default();
    if bytes.len() > 8 * SECTOR_BYTES || there.len() < bytes.len() {
        return TEARS.to_vec();
    }
    let sectors = bytes.chunks(SECTOR_BYTES).zip(there.chunks(SECTOR_BYTES));
    let changed = sectors
        .enumerate()
        .filter(|(_, (new, old))| *new != old.get(..new.len()).unwrap_or_default());
    let changed = changed.fold(0_u8, |bits, (sector, _)| bits | 1 << sector);
    let subsets = (0..changed).filter(|bits| bits & !changed == 0);
    subsets.map(Surviving::Sectors).collect()
}

fn fill(kept: &mut [Surviving], subset: u64) {
    for (bit, kept) in kept.iter_mut().enumerate() {
        *kept = match subset >> bit & 1 {
            0 => Surviving::Nothing,
            _ => Surviving::Whole,
        };
    }
}

/// The first two samples are nothing and everything.
fn draw(chance: &mut Seeded, sample: u32) -> Surviving {
    match (sample, chance.below(16)) {
        (0, _) => Surviving::Nothing,
        (1, _) | (_, 8..=13) => Surviving::Whole,
        (_, 0..=7) => Surviving::Nothing,
        (_, tear) => match tear.wrapping_add(chance.below(3)) % 6 {
            0 => Surviving::FirstHalf,
            1 => Surviving::LastHalf,
            2 => Surviving::AllButFirstSector,
            3 => Surviving::AllButLastSector,
            4 => Surviving::EverySecondSector,
            _ => Surviving::LengthAlone,
        },
    }
}

/// Splits a log into the effects that every future crash keeps and those that must stay recorded,
/// preserving order. A durable effect stays if it does not commute with an earlier one that stays:
/// a change to the same file's bytes, or any change of names.
pub(super) fn split(log: Vec<Logged>) -> (Vec<Logged>, Vec<Logged>) {
    let (mut names_wait, mut files_wait) = (false, BTreeSet::new());
    let (settled, mut kept): (Vec<_>, Vec<_>) = log.into_iter().partition(|logged| {
        let file = match &logged.effect {
            Effect::Flush => return true,
            Effect::Resize(inode, _) | Effect::Write { inode, .. } => Some(*inode),
            Effect::MakeFolder(_) | Effect::Make(..) | Effect::Rename(..) | Effect::Remove(_) => {
                None
            }
        };
        let waits = names_wait || file.is_some_and(|file| files_wait.contains(&file));
        let is_settled = logged.durable_at.is_some() && !waits;
        match file {
            _ if is_settled => {}
            Some(file) => {
                files_wait.insert(file);
            }
            None => names_wait = true,
        }
        is_settled
    });
    for logged in &mut kept {
        logged.durable_at = logged.durable_at.map(|_| 0);
    }
    (settled, kept)
}

/// Applies `settled` to `base`, and returns the new image and its inodes.
pub(super) fn settle(
    base: Image,
    inodes: BTreeMap<Key, Inode>,
    settled: &[Logged],
) -> (Image, BTreeMap<Key, Inode>) {
    let mut disk = Replayed::of(&base, &inodes);
    // Drop the other references to the files, so that writes do not copy them.
    drop(base);
    for logged in settled {
        disk.apply(&logged.effect, Surviving::Whole);
    }
    let inodes = disk.names.clone();
    (disk.into_image(), inodes)
}

/// The state of a disk while a log is replayed on it.
#[derive(Clone)]
struct Replayed {
    folders: Vec<Key>,
    names: BTreeMap<Key, Inode>,
    contents: BTreeMap<Inode, Arc<Vec<u8>>>,
}

impl Replayed {
    fn of(base: &Image, inodes: &BTreeMap<Key, Inode>) -> Self {
        let mut disk = Self {
            folders: Vec::new(),
            names: inodes.clone(),
            contents: BTreeMap::new(),
        };
        for (path, node) in &base.nodes {
            match (node, inodes.get(path)) {
                (Node::File(bytes), Some(inode)) => {
                    disk.contents.insert(*inode, Arc::clone(bytes));
                }
                _ => disk.folders.push(Arc::clone(path)),
            }
        }
        disk
    }

    fn apply(&mut self, effect: &Effect, kept: Surviving) {
        match effect {
            Effect::MakeFolder(path) => self.folders.push(Arc::clone(path)),
            Effect::Make(path, inode) => {
                self.names.insert(Arc::clone(path), *inode);
            }
            Effect::Resize(inode, bytes) => {
                let content = self.contents.entry(*inode).or_default();
                Arc::make_mut(content).resize(*bytes, 0);
            }
            Effect::Write {
                inode,
                offset,
                bytes,
            } => {
                let content = self.contents.entry(*inode).or_default();
                write_surviving(Arc::make_mut(content), *offset, bytes, kept);
            }
            Effect::Rename(from, to, inode) => {
                self.names.remove(from);
                self.names.insert(Arc::clone(to), *inode);
            }
            Effect::Remove(path) => {
                self.names.remove(path);
            }
            Effect::Flush => {}
        }
    }

    fn into_image(self) -> Image {
        let mut image = Image::default();
        for folder in self.folders {
            image.nodes.insert(folder, Node::Folder);
        }
        for (path, inode) in self.names {
            let bytes = self.contents.get(&inode).cloned().unwrap_or_default();
            image.nodes.insert(path, Node::File(bytes));
        }
        image.drop_orphans();
        image
    }
}

fn write_surviving(content: &mut Vec<u8>, offset: usize, bytes: &[u8], kept: Surviving) {
    let end = offset.saturating_add(bytes.len());
    let half = (bytes.len() / 2).next_multiple_of(SECTOR_BYTES);
    let last = bytes.len().saturating_sub(1) / SECTOR_BYTES;
    let arrives = |sector: usize| match kept {
        Surviving::Whole => true,
        Surviving::Nothing | Surviving::LengthAlone => false,
        Surviving::FirstHalf => sector.saturating_mul(SECTOR_BYTES) < half,
        Surviving::LastHalf => sector.saturating_mul(SECTOR_BYTES) >= half,
        Surviving::AllButFirstSector => sector != 0,
        Surviving::AllButLastSector => sector != last,
        Surviving::EverySecondSector => sector.is_multiple_of(2),
        Surviving::Sectors(bits) => bits >> sector.min(7) & 1 == 1,
    };
    if content.len() < end {
        content.resize(end, 0);
    }
    let target = content.get_mut(offset..end).unwrap_or_default();
    let sectors = target
        .chunks_mut(SECTOR_BYTES)
        .zip(bytes.chunks(SECTOR_BYTES));
    for (sector, (to, from)) in sectors.enumerate() {
        if arrives(sector) {
            to.copy_from_slice(from);
        }
    }
}
