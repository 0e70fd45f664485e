//! The rollback marker on a disk that crashes and fails: no false alarm, and no missed rollback.

use std::collections::HashSet;
use std::path::Path;
use std::sync::Arc;

use overlane_core::replay::Fence;
use overlane_core::replay::record::{FloorRecord, Record, SenderRecord, Table};
use overlane_core::store::{Change, Effect, RecordStore, StoreError};
use overlane_core::wire::cbor::to_vec;
use overlane_core::{Class, Coded, Did, NetworkId, StreamKey};
use overlane_storage_native::testkit::{
    CrashChoices, Disk, FaultKind, FaultPlan, FilesSubject, Image, JournalSubject, STORE_FOLDER,
    Subject,
};
use overlane_storage_native::{MarkedStore, MarkerFile, StoreAdmin};

const MARKER: &str = "/home/replay.marker";
const BUDGET_BYTES: u64 = 1 << 20;
const SUBJECTS: [&dyn Subject; 2] = [&FilesSubject, &JournalSubject::SHORT];

fn open(subject: &dyn Subject, disk: &Disk) -> Result<MarkedStore, StoreError> {
    MarkerFile::at(disk.vfs(), MARKER).guard(subject.open(disk, BUDGET_BYTES)?)
}

fn stream(number: u8) -> StreamKey {
    StreamKey {
        network: NetworkId(1),
        origin: Did([0; 20]),
        destination: Did([number; 20]),
        class: Class::Control,
    }
}

fn write(record: &Record) -> Change {
    Change {
        name: record.id().name(),
        effect: Effect::Write(Arc::new(to_vec(record))),
    }
}

fn put(number: u8, version: u64) -> Change {
    write(&Record::Sender(SenderRecord {
        stream: stream(number),
        version,
        end: version,
        spent_ms: 1,
    }))
}

fn floor(version: u64) -> Change {
    write(&Record::Floor(FloorRecord {
        version,
        ..FloorRecord::default()
    }))
}

fn remove(number: u8) -> Change {
    Change {
        name: Table::Sender.record_name(&stream(number)),
        effect: Effect::Remove,
    }
}

/// Streams advance, retire, start again at version 1 and are cleared, across a restart.
fn live(subject: &dyn Subject, disk: &Disk) -> Result<(), StoreError> {
    let mut store = open(subject, disk)?;
    store.write(&[put(1, 1), put(2, 1), put(3, 1)])?;
    store.write(&[put(1, 2), put(2, 2)])?;
    drop(store);
    let mut store = open(subject, disk)?;
    store.write(&[remove(1), floor(1), put(2, 3)])?;
    store.write(&[put(1, 1)])?;
    store.clear(remove(2).name)?;
    store.write(&[remove(3)])?;
    store.seal()
}

#[test]
#[ignore = "slow"]
fn crash_at_any_point_raises_no_false_alarm() {
    for subject in SUBJECTS {
        let disk = Disk::new();
        live(subject, &disk).unwrap();
        let (recording, mut seen) = (disk.recording(), HashSet::new());
        let choices = CrashChoices {
            exhaustive_max: 5,
            samples: 24,
            ..CrashChoices::default()
        };
        for position in 0..=recording.len() {
            recording.crash_images(position, choices, |image| {
                if seen.insert(image.digest()) {
                    let opened = open(subject, &Disk::from_image(&image)).map(drop);
                    assert_eq!(opened, Ok(()), "{} at {position}", subject.name());
                }
            });
        }
        assert!(seen.len() > 100, "{}", seen.len());
    }
}

#[test]
fn a_failing_disk_raises_no_false_alarm() {
    for (subject, kind) in SUBJECTS
        .iter()
        .flat_map(|it| FaultKind::ALL.map(|kind| (*it, kind)))
    {
        for at in 0.. {
            let disk = Disk::new();
            disk.fail(FaultPlan {
                kind,
                at,
                for_good: false,
            });
            let _ = live(subject, &disk);
            if !disk.heal() {
                break;
            }
            let opened = open(subject, &disk).map(drop);
            assert_eq!(opened, Ok(()), "{}: {kind:?} at {at}", subject.name());
        }
    }
}

#[test]
fn law_every_earlier_store_is_refused() {
    for subject in SUBJECTS {
        let disk = Disk::new();
        let mut store = open(subject, &disk).unwrap();
        let mut fence = Fence::default();
        fence.raise(5);
        let mut earlier = Vec::new();
        for batch in [
            vec![put(1, 1), put(2, 1)],
            vec![put(1, 2)],
            vec![fence.to_change()],
            vec![remove(1), floor(1)],
            vec![put(1, 1)],
        ] {
            earlier.push(disk.image());
            store.write(&batch).unwrap();
            // As after `kill -9`: the marker was not flushed, but the system still has it.
            let marker = disk.image().take(Path::new(MARKER)).unwrap();
            for mut image in earlier.clone() {
                image.put(Path::new(MARKER), marker.clone());
                assert_eq!(refusal(subject, &image), Some("store/rolled_back"));
            }
        }
    }
}

fn refusal(subject: &dyn Subject, image: &Image) -> Option<&'static str> {
    let error = open(subject, &Disk::from_image(image)).err();
    error.map(|error| error.code())
}

#[test]
fn a_damaged_record_stays_local_until_it_is_deleted_by_hand() {
    let disk = Disk::new();
    open(&FilesSubject, &disk)
        .unwrap()
        .write(&[put(1, 1), put(2, 1)])
        .unwrap();
    let name = remove(1).name;
    disk.tamper(|image| FilesSubject.damage(image, name));
    open(&FilesSubject, &disk).unwrap();

    let mut image = disk.image();
    for file in [name.to_string(), format!("{name}.p")] {
        image.take(&Path::new(STORE_FOLDER).join(file)).unwrap();
    }
    assert_eq!(refusal(&FilesSubject, &image), Some("store/rolled_back"));
    // Without a marker, as in a home of version 0.1.0, the store is trusted.
    image.take(Path::new(MARKER)).unwrap();
    assert_eq!(refusal(&FilesSubject, &image), None);
    image.put(Path::new(MARKER), vec![0; 100]);
    assert_eq!(refusal(&FilesSubject, &image), Some("store/rolled_back"));
}

#[test]
fn the_marker_adds_no_flush_to_a_batch() {
    for subject in SUBJECTS {
        let flushes = |disk: &Disk, store: &mut dyn StoreAdmin| {
            let before = disk.calls();
            for version in 1..=20 {
                store.write(&[put(1, version), put(2, 1)]).unwrap();
                store.write(&[remove(2), floor(version)]).unwrap();
                store.seal().unwrap();
            }
            let after = disk.calls();
            after.file_flushes + after.folder_flushes - before.file_flushes - before.folder_flushes
        };
        let (bare, marked) = (Disk::new(), Disk::new());
        assert_eq!(
            flushes(&marked, &mut open(subject, &marked).unwrap()),
            flushes(&bare, subject.open(&bare, BUDGET_BYTES).unwrap().as_mut())
        );
    }
}

#[test]
#[ignore = "slow"]
fn the_marker_is_compacted_at_its_limit() {
    let (disk, elsewhere) = (Disk::new(), Disk::new());
    drop(open(&FilesSubject, &disk).unwrap());
    let subject = JournalSubject::SHORT;
    let store = subject.open(&elsewhere, BUDGET_BYTES).unwrap();
    let mut store = MarkerFile::at(disk.vfs(), MARKER).guard(store).unwrap();
    // Removals of absent records fill the marker and leave the store small.
    let mut batch: Vec<_> = (0..100).map(remove).collect();
    let batches = overlane_storage_native::MARKER_LOG_MAX_BYTES / (101 * 28) + 2;
    for version in 1..=batches {
        batch.truncate(100);
        batch.push(floor(version));
        store.write(&batch).unwrap();
    }
    let marker = disk.image().take(Path::new(MARKER)).unwrap();
    assert!(marker.len() < 100_000, "{}", marker.len());
    drop(store);
    assert_eq!(
        refusal(&FilesSubject, &disk.image()),
        Some("store/rolled_back")
    );
    let store = subject.open(&elsewhere, BUDGET_BYTES).unwrap();
    MarkerFile::at(disk.vfs(), MARKER).guard(store).unwrap();
}
