//! The store of references on the platform's own file system.

#![expect(
    clippy::disallowed_methods,
    reason = "what the store must cope with is put in place past its door"
)]

use std::path::Path;

use overlane_core::Coded as _;
use overlane_core::store::StoreError;
use overlane_relay::refs::store::Store as _;
use overlane_relay::refs::table::Change;
use overlane_storage_native::{RefsStore, StoreKind, open};

fn put(row: u8, value: &[u8]) -> Change {
    Change {
        key: vec![row],
        value: Some(value.to_vec()),
    }
}

fn made(folder: &Path) {
    let mut store = RefsStore::open(folder).unwrap();
    let rows = (0..200).map(|row| put(row, &[row; 60]));
    store.commit(rows.collect()).unwrap();
}

#[test]
fn rows_outlive_the_process_that_wrote_them() {
    let home = tempfile::tempdir().unwrap();
    let folder = home.path().join("a/references");
    made(&folder);
    let mut store = RefsStore::open(&folder).unwrap();
    let mut rows = store.rows().unwrap();
    rows.sort();
    let expected: Vec<_> = (0..200).map(|row| (vec![row], vec![row; 60])).collect();
    assert_eq!(rows, expected);
}

#[test]
fn law_one_owner_is_named_and_foreign_files_are_refused() {
    let home = tempfile::tempdir().unwrap();
    let held = RefsStore::open(home.path()).unwrap();
    let second = RefsStore::open(home.path()).unwrap_err();
    let pid = Some(std::process::id());
    let path = home.path().display().to_string();
    assert_eq!(second, StoreError::Locked { path, pid });
    drop(held);
    RefsStore::open(home.path()).unwrap();

    // Neither store takes the other's folder.
    for kind in [StoreKind::Files, StoreKind::Journal] {
        let refused = open(home.path(), kind, 1 << 26).unwrap_err();
        assert_eq!(refused.code(), "store/wrong_kind");
        let home = tempfile::tempdir().unwrap();
        drop(open(home.path(), kind, 1 << 26).unwrap());
        let refused = RefsStore::open(home.path()).unwrap_err();
        assert_eq!(refused.code(), "store/wrong_kind");
    }
}

#[test]
fn law_rows_of_a_newer_form_are_refused_and_stay_as_they_are() {
    let home = tempfile::tempdir().unwrap();
    made(home.path());
    let database = home.path().join("database");
    let before = std::fs::read(&database).unwrap();
    for (settings, says) in [
        ("rows 3\n", "it has format version 3"),
        ("", "has no valid format version"),
        ("rows 1\nmore\n", "has no valid format version"),
    ] {
        let kind = format!("overlane references\n{settings}");
        std::fs::write(home.path().join("kind"), kind).unwrap();
        let refused = RefsStore::open(home.path()).unwrap_err();
        assert_eq!(refused.code(), "store/wrong_kind");
        assert!(refused.to_string().contains(says), "{refused}");
    }
    assert!(std::fs::read(&database).unwrap() == before);
    std::fs::write(home.path().join("kind"), "overlane references\nrows 1\n").unwrap();
    assert_eq!(
        RefsStore::open(home.path()).unwrap().rows().unwrap().len(),
        200
    );
}

#[test]
fn law_a_store_of_an_earlier_release_is_upgraded_by_a_commit_and_not_by_a_read() {
    let home = tempfile::tempdir().unwrap();
    made(home.path());
    let kind = home.path().join("kind");
    std::fs::write(&kind, "overlane references\nrows 1\n").unwrap();
    let mut store = RefsStore::open(home.path()).unwrap();
    assert_eq!(store.rows().unwrap().len(), 200);
    assert!(std::fs::read(&kind).unwrap().ends_with(b"rows 1\n"));
    store.commit(vec![put(200, b"new")]).unwrap();
    assert!(std::fs::read(&kind).unwrap().ends_with(b"rows 2\n"));
    assert_eq!(store.rows().unwrap().len(), 201);
}

#[cfg(unix)]
#[test]
fn store_files_are_private() {
    use std::os::unix::fs::PermissionsExt as _;
    let home = tempfile::tempdir().unwrap();
    let folder = home.path().join("references");
    made(&folder);
    let mode = |path: &Path| std::fs::metadata(path).unwrap().permissions().mode();
    assert_eq!(mode(&folder) & 0o777, 0o700);
    for entry in std::fs::read_dir(&folder).unwrap() {
        let path = entry.unwrap().path();
        assert_eq!(mode(&path) & 0o077, 0, "{}", path.display());
    }
}
