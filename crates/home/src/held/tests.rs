use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};

use overlane_core::store::{Change, Effect, RecordName};
use overlane_delivery::QueueStore;
use overlane_storage_native::{QueuesStore, StoreKind};
use tempfile::TempDir;

use super::*;

struct Locked {
    home: HomeDir,
    _lock: HomeLock,
    root: TempDir,
}

fn locked_home() -> Locked {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("home");
    overlane_os::create_private_dir(&dir).unwrap();
    let lock = HomeDir::at(&dir).lock().unwrap();
    Locked {
        home: HomeDir::at(dir).held_by(&lock),
        _lock: lock,
        root,
    }
}

fn commit(queues: &mut QueuesStore, value: u8) -> Result<(), StoreError> {
    queues.commit(&[(vec![1, value], Some(vec![value; 100]))].into())
}

fn files_of(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).unwrap();
    let mut files: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    files.retain(|file| !file.ends_with("reserve"));
    files.sort();
    files
}

/// As `rsync` does it.
fn replace(file: &Path) {
    let temporary = file.with_extension("new");
    fs::copy(file, &temporary).unwrap();
    fs::rename(temporary, file).unwrap();
}

fn delete(file: &Path) {
    fs::remove_file(file).unwrap();
}

#[test]
fn law_no_commit_succeeds_after_any_file_of_its_store_is_lost() {
    for harm in [replace, delete] {
        for name in ["database", "kind", "lock", "segment-0", "segment-3"] {
            let Locked { home, .. } = &locked_home();
            let mut queues = home.open_queues().unwrap();
            commit(&mut queues, 1).unwrap();
            harm(&home.queues_path().join(name));
            assert!(commit(&mut queues, 2).is_err(), "{name}");
            drop(queues);
            assert!(home.open_queues().is_err(), "{name}");
        }
    }
}

#[test]
fn every_file_of_every_idle_store_is_watched() {
    let Locked { home, .. } = &locked_home();
    // The second open finds the files that the first has created.
    for _ in 0..2 {
        let mut queues = home.open_queues().unwrap();
        commit(&mut queues, 1).unwrap();
        let _open = (
            home.open_store(StoreKind::Journal).unwrap(),
            home.open_inbox().unwrap(),
            home.open_groups().unwrap(),
            home.open_references().unwrap(),
        );
        for (store, files) in &home.held.watch.as_ref().unwrap().stores {
            let mut expected = files_of(&store.path(home));
            expected.extend((*store == StoreName::Replay).then(|| home.marker_path()));
            expected.sort();
            let watched = files::locked(&files.watched);
            let mut watched: Vec<_> = watched.iter().map(|file| file.path.clone()).collect();
            watched.sort();
            assert_eq!(watched, expected);
        }
        home.check_held_stores().unwrap();
    }
}

#[test]
fn a_copy_over_the_files_is_noticed_although_the_store_writes_on() {
    let Locked { home, .. } = &locked_home();
    let mut queues = home.open_queues().unwrap();
    commit(&mut queues, 1).unwrap();
    let read = |file: PathBuf| (fs::read(&file).unwrap(), file);
    let copy: Vec<_> = files_of(&home.queues_path())
        .into_iter()
        .map(read)
        .collect();
    commit(&mut queues, 2).unwrap();
    home.check_present(StoreName::Queues).unwrap();
    // The timestamps must differ from those of the last check.
    for (bytes, file) in copy {
        fs::write(&file, bytes).unwrap();
        let file = fs::File::open(file).unwrap();
        file.set_modified(std::time::UNIX_EPOCH).unwrap();
    }
    let _ = commit(&mut queues, 3);
    assert!(home.check_present(StoreName::Queues).is_err());
    assert!(commit(&mut queues, 4).is_err());
}

#[test]
fn changes_that_lose_nothing_raise_no_alarm() {
    for kind in [StoreKind::Journal, StoreKind::Files] {
        let Locked { home, root, .. } = &locked_home();
        for round in 0..3 {
            let mut replay = home.open_store(kind).unwrap();
            let mut queues = home.open_queues().unwrap();
            commit(&mut queues, round).unwrap();
            for (index, file) in files_of(&home.queues_path()).iter().enumerate() {
                fs::hard_link(file, root.path().join(format!("{round}-{index}"))).unwrap();
                fs::set_permissions(file, PermissionsExt::from_mode(0o640)).unwrap();
                let file = fs::File::open(file).unwrap();
                file.set_modified(std::time::UNIX_EPOCH).unwrap();
            }
            let _ = fs::remove_file(home.queues_path().join("reserve"));
            fs::write(home.queues_path().join("notes"), "").unwrap();
            // Clearing a record renames it, or writes a new snapshot, and replaces the marker.
            let name = RecordName([round; 20]);
            let effect = Effect::Write(Arc::new(vec![round; 10]));
            replay.write(&[Change { name, effect }]).unwrap();
            replay.clear(name).unwrap();
            commit(&mut queues, round).unwrap();
            for store in StoreName::ALL {
                home.check_present(*store).unwrap();
            }
        }
    }
}

#[test]
fn a_held_home_outlasts_its_symbolic_link() {
    let root = tempfile::tempdir().unwrap();
    let (dir, link) = (root.path().join("home"), root.path().join("link"));
    overlane_os::create_private_dir(&dir).unwrap();
    symlink(&dir, &link).unwrap();
    let lock = HomeDir::at(&link).lock().unwrap();
    fs::remove_file(&link).unwrap();
    let home = HomeDir::at(&link).held_by(&lock);
    home.check_held_stores().unwrap();
    assert_eq!(home.dir(), dir.canonicalize().unwrap());
    assert_eq!(home.held_by(&lock).shown_dir(), link);
}
