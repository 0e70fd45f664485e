//! The database behind the write-ahead log: clean starts, damage found while running, salvage and compaction.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use overlane_core::store::StoreError;
use overlane_core::{Coded as _, Did};
use overlane_logs::{Change, Entry, LogId, LogStore};
use overlane_storage_native::LogsStore;
use overlane_storage_native::repair::{DatabaseKind, Salvaged, salvage, verify};
use overlane_storage_native::testkit::{Disk, Image, Seeded};
use overlane_storage_native::vfs::{MeteredVfs, RealVfs, Vfs};

const FOLDER: &str = "/home/logs";
const LOG: LogId = LogId([1; 32]);

type Envelopes = BTreeMap<u64, Vec<u8>>;

fn database() -> PathBuf {
    Path::new(FOLDER).join("database")
}

fn id(seq: u64) -> overlane_recon::Id {
    overlane_recon::Id(*blake3::hash(&seq.to_be_bytes()).as_bytes())
}

fn body(seq: u64, bytes: usize) -> Vec<u8> {
    let text = format!("<envelope {seq}>");
    text.bytes().cycle().take(bytes).collect()
}

fn append(seq: u64, bytes: usize) -> Change {
    let entry = Entry {
        seq,
        id: id(seq),
        author: Did([1; 20]),
        slot: 0,
        stored_ms: 5,
        expires_ms: 9,
        bytes: bytes as u32,
    };
    let (log, envelope) = (LOG, body(seq, bytes));
    Change::Append {
        log,
        entry,
        envelope,
    }
}

fn remove(seq: u64) -> Change {
    let (log, id) = (LOG, id(seq));
    Change::Remove { log, seq, id }
}

fn open(vfs: Arc<dyn Vfs>) -> Result<LogsStore, StoreError> {
    LogsStore::open_on(vfs, Path::new(FOLDER)).map(LogsStore::without_log)
}

fn filled(disk: &Disk, envelopes: u64, bytes: usize) -> LogsStore {
    let mut store = open(disk.vfs()).unwrap();
    let changes = (1..=envelopes).map(|seq| append(seq, bytes));
    store.commit(changes.collect()).unwrap();
    store
}

fn read(store: &mut LogsStore) -> Result<Envelopes, StoreError> {
    store.verify(&LOG)?;
    let entries = store.entries(&LOG, 0, usize::MAX)?.into_iter();
    entries
        .map(|it| Ok((it.seq, store.envelope(&LOG, it.seq)?.unwrap())))
        .collect()
}

fn changed(image: &Image, change: impl FnOnce(&mut Vec<u8>)) -> Disk {
    let (mut image, mut bytes) = (image.clone(), image.file(&database()).unwrap().to_vec());
    change(&mut bytes);
    image.put(&database(), bytes);
    Disk::from_image(&image)
}

fn place_of(bytes: &[u8], seq: u64) -> usize {
    let text = format!("<envelope {seq}>");
    let mut windows = bytes.windows(text.len());
    windows.position(|it| it == text.as_bytes()).unwrap()
}

fn salvaged(disk: &Disk) -> (Salvaged, Envelopes) {
    let (from, to) = (Path::new(FOLDER), Path::new("/home/copy"));
    let report = salvage(disk.vfs(), from, to, DatabaseKind::Logs).unwrap();
    let mut copy = LogsStore::open_on(disk.vfs(), to).unwrap();
    (report, read(&mut copy).unwrap())
}

fn finish_upkeep(store: &mut LogsStore) -> Result<(), StoreError> {
    for _ in 0..100 {
        if !store.maintain()? {
            return Ok(());
        }
    }
    panic!("upkeep never ends");
}

#[test]
#[ignore = "slow"]
fn law_only_an_unclean_start_writes_everything_back() {
    let disk = Disk::new();
    drop(filled(&disk, 1_000, 16_000));
    let file_bytes = disk.image().file(&database()).unwrap().len() as u64;
    assert!(file_bytes > 16_000_000);

    let meter = Arc::new(MeteredVfs::new(disk.vfs()));
    let store = open(meter.clone()).unwrap();
    let (read, written) = (meter.read_bytes(), meter.written_bytes());
    assert!(read < file_bytes / 100, "read {read} of {file_bytes}");
    assert!(written < 4_096, "wrote {written}");

    disk.cut_off(|| drop(store));
    let meter = Arc::new(MeteredVfs::new(disk.vfs()));
    let _store = open(meter.clone()).unwrap();
    assert!(meter.written_bytes() >= file_bytes);
}

/// Filling the holes would need space that a nearly full disk does not have.
#[cfg(target_os = "linux")]
#[allow(clippy::disallowed_methods, reason = "it measures a real sparse file")]
#[test]
#[ignore = "slow"]
fn law_the_write_back_covers_every_written_block_and_no_hole() {
    use std::os::unix::fs::MetadataExt as _;
    let folder = tempfile::tempdir().unwrap();
    let mut store = LogsStore::open(folder.path()).unwrap();
    let changes = (1..=1_200).map(|seq| append(seq, 3_900));
    store.commit(changes.collect()).unwrap();
    let killed = tempfile::tempdir().unwrap();
    let copy = std::process::Command::new("cp")
        .args(["-r", "--sparse=always"])
        .args([&folder.path().join("."), killed.path()])
        .status();
    assert!(copy.unwrap().success());
    let file = killed.path().join("database").metadata().unwrap();
    assert!(file.blocks() * 512 < file.len() * 3 / 4, "not sparse");

    let meter = Arc::new(MeteredVfs::new(Arc::new(RealVfs)));
    let mut store = LogsStore::open_on(meter.clone(), killed.path()).unwrap();
    let written = meter.written_bytes();
    assert!((1_200 * 3_900..file.len() * 3 / 4).contains(&written));
    assert_eq!(read(&mut store).unwrap().len(), 1_200);
}

#[test]
#[ignore = "slow"]
fn prop_a_flipped_bit_is_never_served_and_salvage_corrects_it() {
    let disk = Disk::new();
    let mut store = filled(&disk, 300, 500);
    let expected = read(&mut store).unwrap();
    drop(store);
    let image = disk.image();
    let file = image.file(&database()).unwrap();
    let used: Vec<usize> = (0..file.len()).filter(|at| file[*at] != 0).collect();
    let (mut chance, mut refused) = (Seeded::new(24), 0);
    for round in 0..120 {
        let at = match round % 4 {
            0 => chance.below(320) as usize,
            _ => used[chance.below(used.len() as u64) as usize],
        };
        let disk = changed(&image, |bytes| bytes[at] ^= 1 << (round % 8));
        assert_eq!(salvaged(&disk).1, expected, "byte {at}");
        match open(disk.vfs()).and_then(|mut store| read(&mut store)) {
            Ok(shown) => assert_eq!(shown, expected, "byte {at}"),
            Err(error) => {
                assert_eq!(error.code(), "store/damaged", "byte {at}");
                refused += 1;
            }
        }
    }
    assert!(refused > 60, "{refused}");
}

#[test]
fn law_a_write_does_not_mask_a_damaged_neighbour() {
    let disk = Disk::new();
    drop(filled(&disk, 300, 100));
    let disk = changed(&disk.image(), |bytes| {
        let at = place_of(bytes, 300);
        bytes[at] ^= 1;
    });
    let mut store = open(disk.vfs()).unwrap();
    let refused = store.commit(vec![append(301, 100)]).unwrap_err();
    assert_eq!(refused.code(), "store/damaged");
    drop(store);
    assert_eq!(open(disk.vfs()).unwrap_err().code(), "store/damaged");
}

#[test]
#[ignore = "slow"]
fn law_the_scrub_and_verify_find_damage_that_nothing_reads() {
    let disk = Disk::new();
    drop(filled(&disk, 1_000, 3_000));
    let flip = |bytes: &mut Vec<u8>| {
        let at = place_of(bytes, 900);
        bytes[at] ^= 1;
    };
    let mut store = open(changed(&disk.image(), flip).vfs()).unwrap();
    assert_eq!(
        finish_upkeep(&mut store).unwrap_err().code(),
        "store/damaged"
    );

    let check = |disk: &Disk| verify(disk.vfs(), Path::new(FOLDER), DatabaseKind::Logs);
    let damaged = changed(&disk.image(), flip);
    assert_eq!(check(&damaged).unwrap_err().code(), "store/damaged");
    assert_eq!(open(damaged.vfs()).unwrap_err().code(), "store/damaged");
    check(&disk).unwrap();
}

#[test]
fn law_damage_to_a_sealed_commit_is_not_mistaken_for_a_crash() {
    let after_a_kill = |sealed: bool| {
        let disk = Disk::new();
        let mut store = filled(&disk, 3, 100);
        store.commit(vec![append(4, 100)]).unwrap();
        if sealed {
            finish_upkeep(&mut store).unwrap();
        }
        disk.cut_off(|| drop(store));
        let disk = changed(&disk.image(), |bytes| {
            let at = place_of(bytes, 4);
            bytes[at] ^= 1;
        });
        let shown = open(disk.vfs()).and_then(|mut store| read(&mut store));
        shown.map(|it| it.len()).map_err(|error| error.code())
    };
    assert_eq!(after_a_kill(false), Ok(3));
    assert_eq!(after_a_kill(true), Err("store/damaged"));
}

#[test]
#[ignore = "slow"]
fn law_salvage_counts_losses_and_revives_no_deleted_row() {
    let disk = Disk::new();
    let mut store = filled(&disk, 200, 500);
    store
        .commit((1..=200).step_by(2).map(remove).collect())
        .unwrap();
    let expected = read(&mut store).unwrap();
    // Without a close, the older commit and its pages are still in the file.
    disk.cut_off(|| drop(store));
    let image = disk.image();
    let file = image.file(&database()).unwrap();
    let mut partial = 0;
    for at in (0..file.len()).step_by(4_096).filter(|at| file[*at] != 0) {
        let (report, rows) = salvaged(&changed(&image, |bytes| bytes[at..at + 4_096].fill(0)));
        assert!(rows.iter().all(|(seq, it)| expected.get(seq) == Some(it)));
        assert_eq!(report.is_complete(), rows == expected, "block at {at}");
        if let Some(lost) = report.lost_rows() {
            assert_eq!(rows.len() + lost as usize, expected.len(), "block at {at}");
            partial += usize::from(lost > 0 && !rows.is_empty());
        }
    }
    assert!(partial > 10, "{partial}");
}

#[test]
#[ignore = "slow"]
fn law_deleted_envelopes_free_their_space() {
    for restart in [None, Some("clean"), Some("kill")] {
        let disk = Disk::new();
        let mut store = filled(&disk, 700, 16_000);
        // The newest ones stay, so the file cannot simply be truncated.
        store.commit((1..=680).map(remove).collect()).unwrap();
        if let Some(how) = restart {
            match how {
                "kill" => disk.cut_off(|| drop(store)),
                _ => drop(store),
            }
            store = open(disk.vfs()).unwrap();
        }
        let length = || disk.image().file(&database()).unwrap().len();
        assert!(length() > 8_000_000, "{restart:?}: {}", length());
        finish_upkeep(&mut store).unwrap();
        assert!(length() < 1_500_000, "{restart:?}: {}", length());
        assert_eq!(read(&mut store).unwrap().len(), 20);
    }
}
