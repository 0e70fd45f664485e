//! The log in front of the queues' database: power cuts, failing calls, damage, and what it writes.

use std::collections::{BTreeMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use overlane_core::store::StoreError;
use overlane_core::store::queue::{Changes, QueueStore as _};
use overlane_storage_native::QueuesStore;
use overlane_storage_native::repair::{self, DatabaseKind, Salvaged};
use overlane_storage_native::testkit::{
    CrashChoices, Disk, FaultKind, FaultPlan, Image, Mutant, Seeded,
};
use overlane_storage_native::vfs::MeteredVfs;

const FOLDER: &str = "/queues";
const BLOCK: usize = 4_096;
const MIB: usize = 1 << 20;

/// More than two periods of background work.
const STEPS: usize = 25;

type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

fn file(name: &str) -> PathBuf {
    Path::new(FOLDER).join(name)
}

/// With segments of three blocks.
fn open_small(disk: &Disk) -> Result<QueuesStore, StoreError> {
    QueuesStore::open_scaled(disk.vfs(), Path::new(FOLDER), 3 * BLOCK)
}

fn open(disk: &Disk) -> QueuesStore {
    QueuesStore::open_on(disk.vfs(), Path::new(FOLDER)).unwrap()
}

fn rows(store: &mut QueuesStore) -> Result<Rows, StoreError> {
    let (mut rows, mut from) = (Rows::new(), Vec::new());
    while let Some((key, value)) = store.first(&from, &[255])? {
        from = [&key[..], &[0]].concat();
        rows.insert(key, value);
    }
    Ok(rows)
}

fn apply(rows: &mut Rows, changes: &Changes) {
    for (key, value) in changes.clone() {
        match value {
            Some(value) => rows.insert(key, value),
            None => rows.remove(&key),
        };
    }
}

fn key(number: usize) -> Vec<u8> {
    (number as u32).to_be_bytes().to_vec()
}

fn put(number: usize, value: &[u8]) -> Changes {
    [(key(number), Some(value.to_vec()))].into()
}

fn delete(number: usize) -> Changes {
    [(key(number), None)].into()
}

fn holds(image: &Image, name: &str, needle: &[u8]) -> bool {
    let bytes = image.file(&file(name)).unwrap_or_default();
    bytes.windows(needle.len()).any(|it| it == needle)
}

/// What is left of the disk if everything that was not flushed is lost.
fn after_power_cut(disk: &Disk) -> Disk {
    let choices = CrashChoices {
        exhaustive_max: 0,
        samples: 1,
        ..CrashChoices::default()
    };
    let (recording, mut last) = (disk.recording(), Image::default());
    recording.crash_images(recording.len(), choices, |image| last = image);
    Disk::from_image(&last)
}

enum Step {
    Commit(Changes),
    Aside(Changes),
    Maintain,
    Compact,
    Restart,
    Kill,
}

/// Reuses every segment, and takes each way from the log to the database.
fn script() -> Vec<Step> {
    let commit = |number: usize, bytes: usize| {
        let mut changes = put(number + 2, &vec![number as u8; bytes]);
        changes.extend(put(0, &[number as u8]));
        changes.extend(delete(number).into_iter().filter(|_| number % 3 == 1));
        Step::Commit(changes)
    };
    let aside = |number: usize| {
        let changes = put(0, &[100 + number as u8]).into_iter();
        Step::Aside(changes.chain(delete(number)).collect())
    };
    let mut steps: Vec<_> = (0..15).map(|number| commit(number, 600)).collect();
    steps.extend([aside(2), aside(3), Step::Kill, aside(5), commit(15, 5_000)]);
    steps.extend([aside(6), commit(16, 13_000), commit(17, 9), aside(8)]);
    steps.extend((0..STEPS).map(|_| Step::Maintain));
    steps.extend([commit(18, 9), aside(9), Step::Compact]);
    steps.extend([commit(19, 9), aside(11)]);
    steps.extend([Step::Restart, commit(20, 9)]);
    steps
}

fn take_step(disk: &Disk, store: &mut Option<QueuesStore>, step: &Step) -> Result<(), StoreError> {
    match (step, store.as_mut()) {
        (Step::Commit(changes), Some(store)) => return store.commit(changes),
        (Step::Aside(changes), Some(store)) => {
            return store.commit_aside(changes)?.map_or(Ok(()), |flush| flush());
        }
        (Step::Maintain, Some(store)) => return store.maintain().map(drop),
        (Step::Compact, Some(store)) => return store.compact(),
        (Step::Kill, _) => disk.cut_off(|| *store = None),
        _ => *store = None,
    }
    *store = Some(open_small(disk)?);
    Ok(())
}

/// Opens the store, which must show one of these states. That state must then survive a power cut,
/// together with a further commit.
fn check(disk: &Disk, allowed: [&Rows; 2]) -> Result<(), String> {
    let mut store = open_small(disk).map_err(|error| error.to_string())?;
    let mut shown = rows(&mut store).map_err(|error| error.to_string())?;
    if !allowed.contains(&&shown) {
        return Err(format!("shows {} rows", shown.len()));
    }
    store.commit(&put(999, b"later")).unwrap();
    apply(&mut shown, &put(999, b"later"));
    match open_small(&after_power_cut(disk)).and_then(|mut store| rows(&mut store)) {
        Ok(again) if again == shown => Ok(()),
        again => Err(format!("then shows {:?}", again.map(|it| it.len()))),
    }
}

/// Checks the crash images of the script, and returns their number.
fn enumerate() -> Result<usize, String> {
    let disk = Disk::new();
    let mut store = Some(open_small(&disk).unwrap());
    let (mut state, mut spans) = (Rows::new(), Vec::new());
    for step in script() {
        let (from, before) = (disk.position(), state.clone());
        take_step(&disk, &mut store, &step).unwrap();
        if let Step::Commit(changes) | Step::Aside(changes) = &step {
            apply(&mut state, changes);
        }
        spans.push((from + 1..=disk.position(), before, state.clone()));
    }
    let choices = CrashChoices {
        exhaustive_max: 2,
        samples: 4,
        seed: 7,
        last_kept: false,
    };
    let (recording, mut seen) = (disk.recording(), HashSet::new());
    for (positions, before, after) in &spans {
        for position in positions.clone() {
            let returned = position == *positions.end();
            // The reference store's tests crash the database at each of its many writes.
            if !returned && position > *positions.start() && position % 3 > 0 {
                continue;
            }
            let allowed = [if returned { after } else { before }, after];
            let mut images = Vec::new();
            recording.crash_images(position, choices, |image| images.push(image));
            for mut image in images {
                image.take(&file("lock"));
                if seen.insert((returned.then_some(position), image.digest())) {
                    check(&Disk::from_image(&image), allowed)
                        .map_err(|why| format!("crash at effect {position}: {why}"))?;
                }
            }
        }
    }
    Ok(seen.len())
}

#[test]
#[ignore = "slow"]
fn crash_of_the_queue_log_loses_no_commit_that_returned() {
    let images = enumerate().unwrap();
    println!("{images} crash images");
    assert!(images > 200, "{images}");
    for mutant in [Mutant::NoFrameFlush, Mutant::NoDatabaseFlush] {
        assert!(mutant.run(enumerate).is_err(), "{mutant:?} passes");
    }
}

/// Fails each call of the script in turn, and reopens the store without a power cut.
fn fail_every_call(kind: FaultKind, stride: usize) -> Result<(), String> {
    for at in (1..).step_by(stride) {
        let disk = Disk::new();
        let mut store = Some(open_small(&disk).unwrap());
        let (mut before, mut after, for_good) = (Rows::new(), Rows::new(), false);
        disk.fail(FaultPlan { kind, at, for_good });
        for step in script() {
            if let Step::Commit(changes) | Step::Aside(changes) = &step {
                apply(&mut after, changes);
            }
            if take_step(&disk, &mut store, &step).is_err() {
                assert!(store.iter_mut().all(|it| it.commit(&delete(0)).is_err()));
                break;
            }
            before.clone_from(&after);
        }
        drop(store);
        if !disk.heal() {
            break;
        }
        check(&disk, [&before, &after]).map_err(|why| format!("{kind:?} at {at}: {why}"))?;
    }
    Ok(())
}

#[test]
#[ignore = "slow"]
fn law_the_queue_log_fails_closed_and_reopens_with_durable_rows() {
    fail_every_call(FaultKind::FileFlush, 1).unwrap();
    fail_every_call(FaultKind::Io, 11).unwrap();
    let trusting = Mutant::TrustCache.run(|| fail_every_call(FaultKind::FileFlush, 1));
    assert!(trusting.is_err());
}

#[test]
#[ignore = "slow"]
fn prop_queue_reads_match_a_model_while_checkpoints_run() {
    let (disk, mut random, mut model) = (Disk::new(), Seeded::new(1), Rows::new());
    let reopen = || {
        let store = QueuesStore::open_scaled(disk.vfs(), Path::new(FOLDER), 16 * BLOCK);
        store.unwrap().with_background_checkpoints(Arc::default())
    };
    let mut store = reopen();
    for round in 0..2_000_usize {
        let mut below = |bound: usize| random.below(bound as u64) as usize;
        let mut changes = Changes::new();
        for _ in 0..below(6) {
            let bytes = below([50, 50, 900, 9_000][round / 100 % 4]);
            let value = (below(3) > 0).then(|| vec![round as u8; bytes]);
            changes.insert(key(below(200)), value);
        }
        match below(2) {
            0 => store.commit(&changes).unwrap(),
            _ => (store.commit_aside(&changes).unwrap()).map_or((), |flush| flush().unwrap()),
        }
        apply(&mut model, &changes);
        let from = below(200);
        let (from, to) = (key(from), key(from + below(9)));
        let expected = model.range(from.clone()..=to.clone()).next();
        let expected = expected.map(|(key, value)| (key.clone(), value.clone()));
        assert!(store.first(&from, &to) == Ok(expected), "round {round}");
        match below(200) {
            0 => {
                disk.cut_off(|| drop(store));
                store = reopen();
            }
            1..40 => _ = store.maintain().unwrap(),
            _ => {}
        }
        disk.forget_settled();
    }
    assert!(rows(&mut store) == Ok(model));
}

#[test]
fn a_commit_to_the_queue_log_is_one_write_and_one_flush() {
    let disk = Disk::new();
    let mut store = open(&disk);
    store.commit(&put(0, b"first")).unwrap();
    let before = disk.calls();
    for number in 1..=100 {
        store.commit(&put(number, b"next")).unwrap();
    }
    let after = disk.calls();
    assert_eq!(after.changes - before.changes, 100);
    assert_eq!(after.file_flushes - before.file_flushes, 100);
}

#[test]
fn law_a_commit_neither_waits_for_a_draft_nor_loses_it() {
    let disk = Disk::new();
    let mut store = open(&disk);
    store.commit(&put(1, b"acknowledged")).unwrap();
    let before = disk.calls().file_flushes;
    let flush = store.commit_aside(&delete(1)).unwrap().unwrap();
    assert_eq!(rows(&mut store), Ok(Rows::new()));
    store.commit(&put(2, b"arrived")).unwrap();
    flush().unwrap();
    assert_eq!(disk.calls().file_flushes - before, 1);
    let durable = rows(&mut open(&after_power_cut(&disk)));
    assert_eq!(durable, Ok([(key(2), b"arrived".to_vec())].into()));
    let late = store.commit_aside(&delete(2)).unwrap().unwrap();
    disk.cut_off(|| drop(store));
    assert!(late().is_err());
}

#[test]
fn a_draft_survives_a_repair_and_exposes_a_damaged_frame_before_it() {
    for damaged in [false, true] {
        let disk = Disk::new();
        let mut store = open(&disk);
        store.commit(&put(1, b"logged")).unwrap();
        store.commit_aside(&put(2, b"aside")).unwrap().unwrap()().unwrap();
        let mut image = disk.image();
        if damaged {
            image.put(&file("segment-0"), vec![0; BLOCK]);
        }
        let disk = Disk::from_image(&image);
        let (from, to) = (Path::new(FOLDER), Path::new("/copy"));
        let salvaged = repair::salvage(disk.vfs(), from, to, DatabaseKind::Queues).unwrap();
        assert_eq!(salvaged.may_be_outdated(), damaged);
        let mut copy = QueuesStore::open_on(disk.vfs(), to).unwrap();
        assert_eq!(rows(&mut copy).unwrap().len(), if damaged { 0 } else { 2 });
        assert_eq!(QueuesStore::open_on(disk.vfs(), from).is_err(), damaged);
    }
}

#[test]
fn small_commits_between_large_ones_add_few_zeros() {
    let disk = Disk::new();
    let vfs = Arc::new(MeteredVfs::new(disk.vfs()));
    let mut store = QueuesStore::open_on(vfs.clone(), Path::new(FOLDER)).unwrap();
    store.commit(&put(0, b"first")).unwrap();
    let (before, body) = (vfs.written_bytes(), vec![7; MIB / 4]);
    for _ in 0..16 {
        store.commit(&put(1, &body)).unwrap();
        store.commit(&delete(1)).unwrap();
    }
    let written_bytes = (vfs.written_bytes() - before) as usize;
    assert!(written_bytes < 18 * body.len(), "{written_bytes}");
}

#[test]
#[ignore = "slow"]
fn law_bodies_are_written_once_in_a_window_and_in_a_backlog() {
    // The proportions of 256 messages of 16 KiB in flight, and of a backlog of 256 MiB.
    let (segment_bytes, commits, body) = (MIB / 4, 256, vec![7; 31 << 10]);
    for window in [4, commits] {
        let disk = Disk::new();
        let vfs = Arc::new(MeteredVfs::new(disk.vfs()));
        let store = QueuesStore::open_scaled(vfs.clone(), Path::new(FOLDER), segment_bytes);
        let (mut store, created_bytes) = (store.unwrap(), vfs.written_bytes());
        for number in 0..commits {
            let mut changes = put(number, &body);
            changes.extend(number.checked_sub(window).map(delete).unwrap_or_default());
            store.commit(&changes).unwrap();
            disk.forget_settled();
        }
        let (image, names) = (disk.image(), (0..4).map(|it| format!("segment-{it}")));
        let logged = names.map(|name| image.file(&file(&name)).unwrap().len());
        assert_eq!(holds(&image, "database", &body[..99]), window == commits);
        if window == commits {
            assert!(logged.sum::<usize>() <= 3 * segment_bytes);
        } else {
            let written_bytes = (vfs.written_bytes() - created_bytes) as usize;
            assert!(
                written_bytes < commits * body.len() * 3 / 2,
                "{written_bytes}"
            );
        }
    }
}

#[test]
fn law_a_deleted_body_leaves_the_disk_within_two_periods() {
    for busy in [false, true] {
        let disk = Disk::new();
        let mut store = open(&disk);
        let is_readable = || {
            let image = disk.image();
            let mut names = image.files().filter_map(|it| it.file_name()?.to_str());
            names.any(|name| holds(&image, name, b"confidential"))
        };
        store.commit(&put(1, b"confidential")).unwrap();
        (0..9).for_each(|_| assert!(store.maintain().unwrap()));
        store.commit(&delete(1)).unwrap();
        assert!(is_readable());
        for _ in 9..STEPS {
            if busy {
                store.commit(&put(2, b"other")).unwrap();
            }
            store.maintain().unwrap();
        }
        assert!(!is_readable(), "busy: {busy}");
        assert!((0..2 * STEPS).any(|_| !store.maintain().unwrap()));
    }
}

#[test]
fn sparse_checkpoints_spare_the_database_and_still_erase() {
    // The commits in each ten steps, and the steps that may pass until a deleted body is gone.
    for (commits, erased_within) in [(2, 290..303), (200, 10..23)] {
        let disk = Disk::new();
        let mut store = open(&disk).with_sparse_checkpoints();
        store.commit(&put(1, b"confidential")).unwrap();
        store.commit(&delete(1)).unwrap();
        store.commit(&put(3, b"pending")).unwrap();
        let erased_at = (0..400).find(|step| {
            if step % 10 == 0 {
                (0..commits).for_each(|_| store.commit(&put(2, b"other")).unwrap());
            }
            store.maintain().unwrap();
            disk.forget_settled();
            !holds(&disk.image(), "segment-0", b"confidential")
        });
        assert!(erased_within.contains(&erased_at.unwrap()), "{erased_at:?}");
        assert!(holds(&disk.image(), "database", b"pending"));
    }
}

#[test]
fn a_queue_store_changes_its_version_only_when_it_gets_a_log() {
    let disk = Disk::new();
    // Releases without the log accept only `rows 1`.
    let is_old = || holds(&disk.image(), "kind", b"rows 1\n");
    let mut store = open(&disk);
    while store.maintain().unwrap() {}
    drop(store);
    repair::verify(disk.vfs(), Path::new(FOLDER), DatabaseKind::Queues).unwrap();
    assert!(is_old());
    let mut store = open(&disk);
    store.commit(&put(1, b"logged")).unwrap();
    assert!(!is_old() && holds(&disk.image(), "segment-0", b"logged"));
    drop(store);
    assert_eq!(disk.image().file(&file("segment-0")), None);
    assert!(holds(&disk.image(), "database", b"logged"));
}

#[test]
fn law_logged_rows_drain_on_a_full_disk() {
    let (disk, body) = (Disk::new(), vec![7; 60_000]);
    let exhaust = || disk.set_capacity(disk.used_bytes().unwrap());
    disk.set_capacity(1 << 30);
    let mut store = open(&disk);
    store.maintain().unwrap();
    for number in 0..100 {
        store.commit(&put(number, &body)).unwrap();
    }
    for number in (0..100).step_by(10) {
        exhaust();
        assert_eq!(store.room(), Some(0));
        if number % 50 == 0 {
            drop(store);
            exhaust();
            store = open(&disk);
            store.maintain().unwrap();
        }
        let first = store.first(&[], &[255]).unwrap();
        assert!(first == Some((key(number), body.clone())), "{number}");
        let changes = (number..number + 10).flat_map(delete);
        store.commit(&changes.collect()).unwrap();
        disk.forget_settled();
    }
    assert_eq!(rows(&mut store), Ok(Rows::new()));
}

/// A killed store whose database has rows 1 to 3. Its log changes them in frames of one block each,
/// and is sealed.
fn killed() -> (Image, Rows) {
    let disk = Disk::new();
    let mut store = open(&disk);
    (1..=3).for_each(|number| store.commit(&put(number, b"old")).unwrap());
    drop(store);
    let (mut store, mut expected) = (open(&disk), Rows::new());
    let second = put(2, b"new").into_iter().chain(delete(3)).collect();
    for changes in [put(1, b"new"), second, put(4, b"new")] {
        store.commit(&changes).unwrap();
        apply(&mut expected, &changes);
    }
    (0..2).for_each(|_| _ = store.maintain().unwrap());
    (disk.image(), expected)
}

/// Damages a file of that store, which must then refuse to open, and repairs it.
fn repaired(name: &str, damage: impl FnOnce(&mut Vec<u8>)) -> (Salvaged, Rows) {
    let mut image = killed().0;
    let mut bytes = image.take(&file(name)).unwrap();
    damage(&mut bytes);
    if !bytes.is_empty() {
        image.put(&file(name), bytes);
    }
    let (disk, kind) = (Disk::from_image(&image), DatabaseKind::Queues);
    let (from, to) = (Path::new(FOLDER), Path::new("/copy"));
    let verified = repair::verify(disk.vfs(), from, kind);
    assert!(matches!(verified, Err(StoreError::Damaged { .. })));
    let salvaged = repair::salvage(disk.vfs(), from, to, kind).unwrap();
    repair::install(&disk, to, from).unwrap();
    (salvaged, rows(&mut open(&disk)).unwrap())
}

#[test]
fn law_a_flipped_bit_in_the_queue_log_is_found_and_corrected() {
    for at in [0, 9, 30, 47, 51, BLOCK + 90, 2 * BLOCK + 100] {
        let (salvaged, rows) = repaired("segment-0", |bytes| bytes[at] ^= 4);
        assert!(salvaged.is_complete() && rows == killed().1, "byte {at}");
        assert_eq!((salvaged.corrected_pages(), salvaged.rows()), (1, 3));
    }
}

#[test]
fn law_a_lost_frame_of_the_queue_log_brings_back_no_older_row() {
    let (salvaged, rows) = repaired("segment-0", |bytes| bytes[BLOCK..2 * BLOCK].fill(0));
    assert_eq!(rows, [1, 4].map(|it| (key(it), b"new".to_vec())).into());
    let lost = [1, 2, 3, 4].map(|it| salvaged.may_have_lost(&key(it), &key(it)));
    assert_eq!(lost, [false, true, false, false]);
    assert_eq!(salvaged.lost_rows(), Some(1));
    assert!(!salvaged.may_be_outdated());
}

#[test]
fn a_repair_reports_commits_whose_keys_are_lost() {
    let two_frames = repaired("segment-0", |bytes| bytes[..2 * BLOCK].fill(0)).0;
    let (no_database, logged) = repaired("database", Vec::clear);
    assert_eq!(logged, killed().1);
    for salvaged in [two_frames, no_database, repaired("segment-0", Vec::clear).0] {
        assert!(salvaged.may_be_outdated() && salvaged.lost_rows().is_none());
    }
}

#[test]
fn law_a_truncated_or_zeroed_queue_log_is_reported() {
    for from in [1, BLOCK, BLOCK + 50, 2 * BLOCK] {
        let truncated = repaired("segment-0", |bytes| bytes.truncate(from)).0;
        let zeroed = repaired("segment-0", |bytes| bytes[from..].fill(0)).0;
        assert!(truncated.may_be_outdated() && zeroed.may_be_outdated());
    }
}

#[test]
fn a_prompt_watermark_covers_the_newest_commit_and_may_itself_be_lost() {
    let disk = Disk::new();
    let mut store = open(&disk).with_prompt_watermark();
    store.commit(&put(1, b"logged")).unwrap();
    for (emptied, opens) in [("segment-0", false), ("watermark", true)] {
        let mut image = disk.image();
        image.put(&file(emptied), Vec::new());
        let opened = QueuesStore::open_on(Disk::from_image(&image).vfs(), Path::new(FOLDER));
        assert_eq!(opened.is_ok(), opens);
    }
}

#[test]
fn a_salvage_can_keep_an_older_value_but_never_a_deleted_row() {
    let mut image = killed().0;
    let mut bytes = image.take(&file("segment-0")).unwrap();
    bytes[BLOCK..2 * BLOCK].fill(0);
    image.put(&file("segment-0"), bytes);
    let (disk, from, to) = (
        Disk::from_image(&image),
        Path::new(FOLDER),
        Path::new("/copy"),
    );
    let salvaged = repair::salvage_with_older(disk.vfs(), from, to, DatabaseKind::Queues, |_| true);
    assert_eq!(salvaged.unwrap().lost_keys(), [key(2)]);
    let rows = rows(&mut QueuesStore::open_on(disk.vfs(), to).unwrap()).unwrap();
    assert!(rows[&key(2)] == b"old" && !rows.contains_key(&key(3)));
}
