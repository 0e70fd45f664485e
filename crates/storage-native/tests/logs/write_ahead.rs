//! Commits that only the write-ahead log has are read, verified and salvaged like all others.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use overlane_core::{Coded as _, Seeded};
use overlane_logs::{Change, LogStore};
use overlane_recon::Item;
use overlane_storage_native::LogsStore;
use overlane_storage_native::repair::{DatabaseKind, salvage, verify};
use overlane_storage_native::testkit::Disk;
use overlane_storage_native::vfs::MeteredVfs;

use crate::index::{LOG, append, compare, id};

const FOLDER: &str = "/home/logs";

fn open(disk: &Disk) -> LogsStore {
    LogsStore::open_on(disk.vfs(), Path::new(FOLDER)).unwrap()
}

fn numbers(store: &mut LogsStore) -> Vec<u64> {
    let entries = store.entries(&LOG, 0, usize::MAX).unwrap();
    entries.iter().map(|entry| entry.seq).collect()
}

/// Adds, removes and moves envelopes and rows across checkpoints, kills and clean restarts.
fn follow_the_model(seed: u64, rounds: usize) {
    println!("seed {seed}");
    let (disk, mut rng) = (Disk::new(), Seeded::new(seed));
    let mut store = open(&disk).filing(20, 30);
    let (mut held, mut rows) = (BTreeMap::new(), BTreeMap::new());
    for _ in 0..rounds {
        let mut changes = Vec::new();
        for _ in 0..=rng.below(12) {
            let (seq, name) = (1 + rng.below(80), id(rng.below(80)));
            let moved = held
                .iter()
                .find(|(_, id)| **id == name)
                .map(|(seq, _)| *seq);
            for seq in [seq].into_iter().chain(moved) {
                changes.extend(
                    held.remove(&seq)
                        .map(|id| Change::Remove { log: LOG, seq, id }),
                );
            }
            let key = vec![rng.below(3) as u8, rng.below(6) as u8];
            let value = (rng.below(3) > 0).then(|| vec![seq as u8]);
            if let Some(value) = &value {
                let mut change = append(LOG, seq);
                if let Change::Append { entry, .. } = &mut change {
                    entry.id = name;
                }
                changes.push(change);
                held.insert(seq, name);
                rows.insert(key.clone(), value.clone());
            } else {
                rows.remove(&key);
            }
            changes.push(Change::Row { key, value });
        }
        store.commit(changes).unwrap();
        match rng.below(12) {
            0 => {
                disk.cut_off(|| drop(store));
                store = open(&disk).filing(20, 30);
            }
            1 => {
                drop(store);
                store = open(&disk).filing(20, 30);
            }
            2 | 3 => (0..2).for_each(|_| _ = store.maintain().unwrap()),
            _ => {}
        }

        let items = held.iter().map(|(&seq, &id)| Item { seq, id });
        compare(&mut store, &mut items.collect(), &mut rng);
        for name in (0..80).map(id) {
            let seq = held
                .iter()
                .find(|(_, id)| **id == name)
                .map(|(seq, _)| *seq);
            assert_eq!(store.seq_of(&LOG, &name).unwrap(), seq);
        }
        let (from, most) = (rng.below(80), rng.below(9) as usize);
        let entries = store.entries(&LOG, from, most).unwrap();
        let wanted = held.range(from..).take(most).map(|(seq, id)| (*seq, *id));
        assert_eq!(
            Vec::from_iter(entries.iter().map(|entry| (entry.seq, entry.id))),
            Vec::from_iter(wanted)
        );
        assert_eq!(store.logs().unwrap().is_empty(), held.is_empty());
        assert_eq!(store.rows(&[]).unwrap(), Vec::from_iter(rows.clone()));
        let wanted = rows
            .clone()
            .into_iter()
            .filter(|(key, _)| key[0] == 1 && key[1] >= 2);
        assert_eq!(
            store.rows_from(&[1], &[1, 2], most).unwrap(),
            Vec::from_iter(wanted.take(most))
        );
    }
}

#[test]
fn law_logs_reads_include_the_write_ahead_log() {
    follow_the_model(0, 25);
}

#[test]
#[ignore = "slow"]
fn law_logs_reads_include_the_write_ahead_log_in_long_runs() {
    (1..5).for_each(|seed| follow_the_model(seed, 120));
}

#[test]
fn law_logs_a_small_commit_writes_little_more_than_a_block() {
    // That fills the log, so it includes a checkpoint.
    const COMMITS: u64 = 600;
    let disk = Disk::new();
    let meter = Arc::new(MeteredVfs::new(disk.vfs()));
    let mut store = LogsStore::open_on(meter.clone(), Path::new(FOLDER)).unwrap();
    let before = meter.written_bytes();
    for seq in 1..=COMMITS {
        store.commit(vec![append(LOG, seq)]).unwrap();
    }
    let each = (meter.written_bytes() - before) / COMMITS;
    assert!(each < 10_000, "{each} bytes");
    disk.cut_off(|| drop(store));
    assert_eq!(numbers(&mut open(&disk)), Vec::from_iter(1..=COMMITS));
}

#[test]
fn law_logs_verify_and_salvage_cover_the_write_ahead_log() {
    let disk = Disk::new();
    let mut store = open(&disk);
    for seq in 1..=4 {
        store.commit(vec![append(LOG, seq)]).unwrap();
    }
    // The seal shows that damage to the last commit is no torn write.
    while store.maintain().unwrap() {}
    let (from, to) = (Path::new(FOLDER), Path::new("/home/copy"));
    let segment = from.join("segment-0");
    for lost in [None, Some(2), Some(4)] {
        let mut image = disk.image();
        let mut bytes = image.take(&segment).unwrap();
        if let Some(seq) = lost {
            bytes[(seq as usize - 1) * 4_096..][..4_096].fill(0);
        }
        image.put(&segment, bytes);
        let verified = verify(Disk::from_image(&image).vfs(), from, DatabaseKind::Logs);
        assert_eq!(
            verified.err().map(|error| error.code()),
            lost.map(|_| "store/damaged")
        );

        let disk = Disk::from_image(&image);
        let report = salvage(disk.vfs(), from, to, DatabaseKind::Logs).unwrap();
        assert_eq!(report.lost_rows(), Some(u64::from(lost.is_some())));
        let mut copy = LogsStore::open_on(disk.vfs(), to).unwrap();
        copy.verify(&LOG).unwrap();
        let kept = (1..=4_u64).filter(|seq| Some(*seq) != lost);
        assert_eq!(numbers(&mut copy), Vec::from_iter(kept));
    }
}

#[test]
fn law_logs_removals_return_space_while_a_checkpoint_has_no_room() {
    let large = |seq| {
        let mut change = append(LOG, seq);
        if let Change::Append { envelope, .. } = &mut change {
            *envelope = vec![7; 40_000];
        }
        change
    };
    let remove = |seq| Change::Remove {
        log: LOG,
        seq,
        id: id(seq),
    };
    // The store is killed after this many steps of its background work.
    for steps in [Some(0), Some(1), None] {
        let disk = Disk::new();
        let mut store = open(&disk);
        store.commit((1..=100).map(large).collect()).unwrap();
        for seq in 101..=115 {
            store.commit(vec![large(seq)]).unwrap();
        }
        while store.maintain().unwrap() {}
        disk.set_capacity(u64::MAX);
        let used_bytes = disk.used_bytes().unwrap();
        disk.set_capacity(used_bytes + (512 << 10));

        // The last of these envelopes is only in the log.
        let removed = (1..=90).chain([101]);
        store.commit(removed.map(remove).collect()).unwrap();
        let kept = Vec::from_iter((91..=100).chain(102..=115));
        if let Some(steps) = steps {
            (0..steps).for_each(|_| _ = store.maintain().unwrap());
            store.verify(&LOG).unwrap();
            disk.cut_off(|| drop(store));
            store = open(&disk);
            assert_eq!(numbers(&mut store), kept);
        }
        while store.maintain().unwrap() {}
        let freed_bytes = used_bytes.saturating_sub(disk.used_bytes().unwrap());
        assert!(freed_bytes > 2 << 20, "{steps:?}: {freed_bytes} bytes");
        store.verify(&LOG).unwrap();
        drop(store);
        assert_eq!(numbers(&mut open(&disk)), kept);
    }
}
