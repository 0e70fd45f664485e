use std::fs::{self, TryLockError};
use std::io::{ErrorKind, Write};

use super::*;

#[cfg(unix)]
#[test]
fn only_an_unsupported_flush_falls_back_to_fsync() {
    use rustix::io::Errno;
    let file = tempfile::tempfile().unwrap();
    let after = |errno: Errno| unix::or_plain_fsync(Err(errno.into()), &file);
    assert!(after(Errno::NOTSUP).is_ok());
    assert!(after(Errno::IO).is_err() && after(Errno::NOSPC).is_err());
}

#[test]
fn new_files_and_directories_are_private() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("a").join("b");
    create_private_dirs(&dir).unwrap();
    create_private_dirs(&dir).unwrap();
    assert!(access_at(&dir).unwrap().is_private());
    assert_eq!(
        create_private_dir(&dir).unwrap_err().kind(),
        ErrorKind::AlreadyExists
    );

    let path = dir.join("key");
    assert!(
        access(&create_private(&path).unwrap())
            .unwrap()
            .is_private()
    );
    assert_eq!(
        create_private(&path).unwrap_err().kind(),
        ErrorKind::AlreadyExists
    );
    flush(&path).unwrap();
    flush(&dir).unwrap();
    check_writable(&dir).unwrap();
    assert!(free_bytes(&dir).unwrap() > 0);
}

#[test]
fn a_lock_excludes_lockers_but_not_readers() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("lock");
    let mut first = LockFile::from(open_private(&path).unwrap());
    try_lock(&first).unwrap();
    first.write_all(b"7").unwrap();
    let second = open_private(&path).unwrap();
    assert!(matches!(try_lock(&second), Err(TryLockError::WouldBlock)));
    assert_eq!(fs::read(&path).unwrap(), b"7");
    drop(first);
    try_lock(&second).unwrap();
}

#[cfg(unix)]
#[test]
fn a_dropped_lock_is_free_although_its_file_is_still_shared() {
    let root = tempfile::tempdir().unwrap();
    let open = || LockFile::from(open_private(&root.path().join("lock")).unwrap());
    let holder = open();
    try_lock(&holder).unwrap();
    let _inherited = holder.try_clone().unwrap();
    drop(open());
    assert!(matches!(try_lock(&open()), Err(TryLockError::WouldBlock)));
    drop(holder);
    try_lock(&open()).unwrap();
}

#[test]
fn a_hard_link_has_the_same_id_and_is_not_written() {
    let root = tempfile::tempdir().unwrap();
    let [file, link, other] = ["file", "link", "other"].map(|it| root.path().join(it));
    let id = file_id(&create_private(&file).unwrap()).unwrap();
    assert_ne!(file_id(&create_private(&other).unwrap()).unwrap(), id);
    fs::hard_link(&file, &link).unwrap();
    assert_eq!(file_id_at(&link, &fs::metadata(&link).unwrap()), id);
    assert!(open_own_file(&link, 0o600).is_err());
    assert!(open_own_file(&other, 0o600).is_ok());
}

#[test]
fn a_move_replaces_nothing() {
    let root = tempfile::tempdir().unwrap();
    let dir = Dir::open(root.path()).unwrap();
    dir.make_child(b"from")
        .unwrap()
        .create_file(b"file", 0o666)
        .unwrap();
    dir.make_child(b"empty").unwrap();
    let refused = dir.move_out(b"from", &root.path().join("empty"));
    assert_eq!(refused.unwrap_err().kind(), ErrorKind::AlreadyExists);
    dir.move_out(b"from", &root.path().join("to")).unwrap();
    assert!(root.path().join("to").join("file").is_file());
}

#[test]
fn windows_names_are_no_paths_streams_or_devices() {
    let cases = [
        (r"..\up", ".._up"),
        ("C:file", "C_file"),
        ("nul.txt", "_nul.txt"),
        ("CONOUT$", "_CONOUT$"),
        (".. ", "___"),
        ("résumé 2.txt", "résumé 2.txt"),
    ];
    for (name, expected) in cases {
        assert_eq!(windows_name(name), expected);
    }
}
