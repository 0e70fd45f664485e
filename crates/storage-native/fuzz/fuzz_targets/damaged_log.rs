//! Damages the log of a killed queue store, then salvages and opens it.
//!
//! Every four bytes of input change one byte: which frame, a place in it, an XOR mask, and whether
//! the frame's checksum is then made valid. Unless one is, neither store may show a wrong row.

#![no_main]

use std::path::Path;
use std::sync::LazyLock;

use overlane_delivery::QueueStore as _;
use overlane_storage_native::QueuesStore;
use overlane_storage_native::disk::{Disk, Image};
use overlane_storage_native::repair::{DatabaseKind, salvage};
use twox_hash::XxHash3_128;

const FOLDER: &str = "/queues";
const SEGMENT: &str = "/queues/segment-0";
const FRAMES: u8 = 6;
const BLOCK_BYTES: usize = 4096;

/// One row in each frame, and a seal.
static KILLED: LazyLock<Image> = LazyLock::new(|| {
    let disk = Disk::new();
    let mut store = QueuesStore::open_on(disk.vfs(), Path::new(FOLDER)).unwrap();
    for key in 0..FRAMES {
        let changes = [(vec![key], Some(vec![key; 100])), (vec![key, 0], None)];
        store.commit(&changes.into()).unwrap();
    }
    (0..2).for_each(|_| _ = store.maintain().unwrap());
    disk.image()
});

/// How many rows it shows; `None` if it reports damage.
fn rows(disk: &Disk, folder: &str, forged: bool) -> Option<u8> {
    let mut store = QueuesStore::open_on(disk.vfs(), Path::new(folder)).ok()?;
    (0..FRAMES).try_fold(0, |found, key| {
        let row = store.first(&[key], &[key]).ok()?;
        assert!(forged || row.iter().all(|(_, value)| *value == [key; 100]));
        Some(found + u8::from(row.is_some()))
    })
}

fn forge_checksum(frame: &mut [u8]) {
    let lengths = frame[48..60].as_chunks().0.iter();
    let end = lengths.fold(84_usize, |end, it| end + u32::from_be_bytes(*it) as usize);
    let check = XxHash3_128::oneshot(&frame[24..end.min(frame.len())]);
    frame[8..24].copy_from_slice(&check.to_be_bytes());
}

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let (mut image, mut forged) = (KILLED.clone(), false);
    let mut bytes = image.take(Path::new(SEGMENT)).unwrap();
    for &[frame, at, mask, forges] in input.as_chunks().0.iter().take(8) {
        let frame = &mut bytes[usize::from(frame % FRAMES) * BLOCK_BYTES..];
        frame[usize::from(at)] ^= mask;
        if forges >= 128 {
            forge_checksum(frame);
            forged = true;
        }
    }
    image.put(Path::new(SEGMENT), bytes);
    let disk = Disk::from_image(&image);
    let (from, to) = (Path::new(FOLDER), Path::new("/copy"));
    let salvaged = salvage(disk.vfs(), from, to, DatabaseKind::Queues).unwrap();
    let (copied, shown) = (rows(&disk, "/copy", forged), rows(&disk, FOLDER, forged));
    assert!(forged || (copied == Some(FRAMES)) == salvaged.is_complete());
    assert!(forged || shown.is_none_or(|found| found == FRAMES));
});
