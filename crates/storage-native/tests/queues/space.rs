//! The queue store on a small or full volume.

use std::path::Path;

use overlane_core::store::StoreError;
use overlane_core::store::queue::{Changes, QueueStore as _};
use overlane_storage_native::testkit::{Disk, Seeded};
use overlane_storage_native::{JournalConfig, JournalStore, QueuesStore};

const MIB: u64 = 1 << 20;

fn open(disk: &Disk) -> QueuesStore {
    let mut store = QueuesStore::open_on(disk.vfs(), Path::new("/queues")).unwrap();
    store.maintain().unwrap();
    store
}

fn small(capacity_bytes: u64) -> Disk {
    let disk = Disk::new();
    disk.set_capacity(capacity_bytes);
    disk
}

fn value(number: u64, bytes: u64) -> Vec<u8> {
    vec![number as u8 | 1; bytes as usize]
}

fn put(
    store: &mut QueuesStore,
    numbers: std::ops::Range<u64>,
    bytes: u64,
) -> Result<(), StoreError> {
    let rows = numbers.map(|it| (it.to_be_bytes().to_vec(), Some(value(it, bytes))));
    store.commit(&rows.collect())
}

fn delete(store: &mut QueuesStore, numbers: impl Iterator<Item = u64>) {
    let rows: Changes = numbers.map(|it| (it.to_be_bytes().into(), None)).collect();
    store.commit(&rows).unwrap();
}

/// Takes all the room that the store reports, and returns the number of rows.
fn fill(store: &mut QueuesStore, bytes: u64) -> u64 {
    let mut rows = 0;
    while let batch @ 1.. = store.room().unwrap().min(2 * MIB) / (bytes + 16) {
        put(store, rows..rows + batch, bytes).unwrap();
        rows += batch;
    }
    rows
}

#[track_caller]
fn assert_holds(store: &mut QueuesStore, numbers: impl Iterator<Item = u64>, bytes: u64) {
    let mut from = Vec::new();
    for number in numbers {
        let (key, found) = store.first(&from, &[255]).unwrap().unwrap();
        assert!(key == number.to_be_bytes() && found == value(number, bytes));
        from = [&key[..], &[0]].concat();
    }
    assert_eq!(store.first(&from, &[255]), Ok(None));
}

/// Another program takes every free byte.
fn exhaust(disk: &Disk) {
    disk.set_capacity(disk.used_bytes().unwrap());
}

#[test]
#[ignore = "slow"]
fn law_a_store_that_took_its_room_drains_and_has_room_again() {
    for (capacity, bytes) in [
        (4, 200),
        (6, 2_100),
        (9, 17_000),
        (13, 30_800),
        (20, 62_000),
    ] {
        let disk = small(capacity * MIB);
        let mut store = open(&disk);
        let first_room = store.room().unwrap();
        let rows = fill(&mut store, bytes);
        assert!(rows * bytes > first_room / 3, "{capacity} MiB: {rows}");
        drop(store);
        let mut store = open(&disk);
        delete(&mut store, 0..rows / 2);
        store.maintain().unwrap();
        assert!(store.room() > Some(first_room / 10), "{capacity} MiB");
        store.compact().unwrap();
        assert_holds(&mut store, rows / 2..rows, bytes);
        delete(&mut store, rows / 2..rows);
        store.maintain().unwrap();
        assert!(store.room() > Some(first_room / 4 * 3), "{capacity} MiB");
    }
}

#[test]
#[ignore = "slow"]
fn law_a_store_drains_and_reopens_on_a_full_disk() {
    for bytes in [700, 30_800] {
        let disk = small(12 * MIB);
        let mut store = open(&disk);
        let rows = fill(&mut store, bytes);
        for step in 0..8 {
            exhaust(&disk);
            assert_eq!(store.room(), Some(0));
            match step % 2 {
                0 => drop(store),
                _ => disk.cut_off(|| drop(store)),
            }
            exhaust(&disk);
            store = open(&disk);
            exhaust(&disk);
            delete(&mut store, rows * step / 8..rows * (step + 1) / 8);
            exhaust(&disk);
            store.maintain().unwrap();
            assert_holds(&mut store, rows * (step + 1) / 8..rows, bytes);
        }
    }
}

#[test]
#[ignore = "slow"]
fn law_a_store_that_ran_out_of_space_without_a_reserve_drains() {
    for (batch, bytes) in [(4, 700), (64, 700), (1, 30_800), (32, 30_800)] {
        let disk = small(7 * MIB);
        let config = JournalConfig {
            segments: 2,
            segment_bytes: 2 << 20,
            ..JournalConfig::default()
        };
        let journal = || JournalStore::open(disk.vfs(), Path::new("/replay"), config).unwrap();
        journal();
        let mut store = QueuesStore::open_on(disk.vfs(), Path::new("/queues")).unwrap();
        let mut rows = 2 * MIB / (bytes + 400);
        put(&mut store, 0..rows, bytes).unwrap();
        while put(&mut store, rows..rows + batch, bytes).is_ok() {
            rows += batch;
        }
        drop(store);
        journal();
        let mut store = open(&disk);
        assert_holds(&mut store, 0..rows, bytes);
        for from in (0..rows).step_by(64) {
            delete(&mut store, from..rows.min(from + 64));
        }
        assert_holds(&mut store, 0..0, bytes);
    }
}

#[test]
#[ignore = "slow"]
fn crash_while_free_pages_are_released_loses_no_row() {
    let disk = small(64 * MIB);
    let mut store = open(&disk);
    put(&mut store, 0..120, 9_000).unwrap();
    delete(&mut store, (0..120).filter(|it| it % 8 != 0));
    disk.forget_settled();
    let (from, used_bytes) = (disk.position(), disk.used_bytes());
    store.maintain().unwrap();
    assert!(disk.used_bytes().map(|it| it + MIB / 2) < used_bytes);
    put(&mut store, 0..1, 9_000).unwrap();
    let (recording, mut chance) = (disk.recording(), Seeded::new(1));
    for position in from..=recording.len() {
        let crashed = Disk::from_image(&recording.crash_image(position, &mut chance));
        crashed.set_capacity(64 * MIB);
        assert_holds(&mut open(&crashed), (0..120).step_by(8), 9_000);
    }
}
