//! Damages a closed queue store, then opens and salvages it. Neither may show a wrong row.
//!
//! Every four bytes of input change one byte: which file, a 16-bit place in it, and an XOR mask.

#![no_main]

use std::path::Path;
use std::sync::LazyLock;

use overlane_delivery::QueueStore as _;
use overlane_storage_native::QueuesStore;
use overlane_storage_native::disk::{Disk, Image};
use overlane_storage_native::repair::{DatabaseKind, salvage};

const FOLDER: &str = "/queues";
const ROWS: u8 = 100;

static CLOSED: LazyLock<Image> = LazyLock::new(|| {
    let disk = Disk::new();
    let mut store = QueuesStore::open_on(disk.vfs(), Path::new(FOLDER)).unwrap();
    let rows = (0..ROWS).map(|key| (vec![key], Some(vec![key; 100])));
    store.commit(&rows.collect()).unwrap();
    drop(store);
    disk.image()
});

/// How many rows it shows; `None` if it reports damage.
fn rows(disk: &Disk, folder: &str) -> Option<u8> {
    let mut store = QueuesStore::open_on(disk.vfs(), Path::new(folder)).ok()?;
    (0..ROWS).try_fold(0, |found, key| {
        let row = store.first(&[key], &[key]).ok()?;
        assert!(row.iter().all(|(_, value)| *value == [key; 100]));
        Some(found + u8::from(row.is_some()))
    })
}

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let mut image = CLOSED.clone();
    for &[file, high, low, mask] in input.as_chunks().0.iter().take(8) {
        let path = Path::new(FOLDER).join(if file < 16 { "clean" } else { "database" });
        let mut bytes = image.file(&path).unwrap().to_vec();
        let at = usize::from(u16::from_be_bytes([high, low])) % bytes.len();
        bytes[at] ^= mask;
        image.put(&path, bytes);
    }
    let disk = Disk::from_image(&image);
    let (from, to) = (Path::new(FOLDER), Path::new("/copy"));
    let salvaged = salvage(disk.vfs(), from, to, DatabaseKind::Queues).unwrap();
    assert_eq!(rows(&disk, "/copy") == Some(ROWS), salvaged.is_complete());
    assert!(rows(&disk, FOLDER).is_none_or(|found| found == ROWS));
});
