use std::collections::BTreeMap;
use std::os::unix::fs::{PermissionsExt, symlink};

use overlane_core::Coded;
use tempfile::TempDir;

use super::super::Note;
use super::super::source::Source;
use super::*;

/// A temporary directory with the folder `from`, and that folder's description and source.
fn shared() -> (TempDir, About, Source) {
    let dir = tempfile::tempdir().unwrap();
    let from = dir.path().join("from");
    fs::create_dir_all(from.join("a/empty")).unwrap();
    for (name, text) in [
        ("a/one", "first"),
        ("a/zero", ""),
        ("a.sh", "#!"),
        ("-\n\\..", "odd"),
    ] {
        fs::write(from.join(name), text).unwrap();
    }
    fs::set_permissions(from.join("a.sh"), fs::Permissions::from_mode(0o4755)).unwrap();
    fs::write(dir.path().join("outside"), "secret").unwrap();
    symlink("../outside", from.join("link")).unwrap();
    let (
        Note::Shared {
            path,
            modified_ns,
            about,
        },
        summary,
    ) = Source::inspect(&from).unwrap()
    else {
        panic!("it is shared");
    };
    assert_eq!(
        summary.map(|it| (it.summary.files, it.summary.skipped)),
        Some((4, 1))
    );
    let source = Source::reopen(&path, modified_ns, &about, &Default::default()).unwrap();
    (dir, about, source)
}

/// Contents, and whether it is executable; nothing for a directory. Links are left out.
fn tree(root: &Path) -> BTreeMap<PathBuf, Option<(Vec<u8>, bool)>> {
    let mut all = BTreeMap::new();
    for child in fs::read_dir(root).unwrap().flatten() {
        let (name, metadata) = (PathBuf::from(child.file_name()), child.metadata().unwrap());
        if metadata.is_dir() {
            all.extend(
                tree(&child.path())
                    .into_iter()
                    .map(|(path, it)| (name.join(path), it)),
            );
            all.insert(name, None);
        } else if metadata.is_file() {
            let executable = metadata.permissions().mode() & 0o100 != 0;
            all.insert(name, Some((fs::read(child.path()).unwrap(), executable)));
        }
    }
    all
}

fn complete(target: &Path, about: &About, source: &Source) -> Result<u64, ShareError> {
    let mut download = Download::open(target, about)?;
    let resumed_at = download.position();
    while download.position() < about.size {
        download.write(&source.read(download.position(), 3).unwrap())?;
    }
    download.finish().map(|()| resumed_at)
}

fn interrupt(target: &Path, about: &About, source: &Source, at: u64) {
    let bytes = source.read(0, usize::try_from(at).unwrap()).unwrap();
    Download::open(target, about)
        .unwrap()
        .write(&bytes)
        .unwrap();
}

#[test]
fn a_folder_resumes_at_every_byte() {
    let (dir, about, source) = shared();
    let head = about.size - 10;
    for at in [0, 2, head - 1].into_iter().chain(head..=about.size) {
        let target = dir.path().join(format!("to-{at}"));
        interrupt(&target, &about, &source, at);
        assert!(!target.exists());
        let resumed_at = complete(&target, &about, &source).unwrap();
        assert_eq!(resumed_at, if at < head { 0 } else { at });
        assert_eq!(tree(&target), tree(&dir.path().join("from")));
        assert!(!target.join("link").exists() && !partial_path(&target, &about).exists());
        assert_eq!(
            target.join("a.sh").metadata().unwrap().permissions().mode() & 0o7000,
            0
        );
    }
}

#[test]
fn law_nothing_is_written_through_a_link() {
    let (dir, about, source) = shared();
    let (outside, elsewhere) = (dir.path().join("outside"), dir.path().join("elsewhere"));
    fs::create_dir(&elsewhere).unwrap();
    type Plant<'a> = &'a dyn Fn(&Path) -> io::Result<()>;
    let plants: [(&str, Plant<'_>); 6] = [
        ("", &|at| symlink(&elsewhere, at)),
        ("content", &|at| symlink(&elsewhere, at)),
        ("content/a", &|at| symlink(&elsewhere, at)),
        ("content/a/one", &|at| symlink(&outside, at)),
        ("content/a/one", &|at| fs::hard_link(&outside, at)),
        ("manifest", &|at| symlink(&outside, at)),
    ];
    for (index, (name, plant)) in plants.into_iter().enumerate() {
        let target = dir.path().join(format!("to-{index}"));
        interrupt(&target, &about, &source, about.size - 2);
        let at: PathBuf = partial_path(&target, &about)
            .join(name)
            .components()
            .collect();
        fs::remove_dir_all(&at)
            .or_else(|_| fs::remove_file(&at))
            .unwrap();
        plant(&at).unwrap();
        assert_eq!(
            complete(&target, &about, &source).unwrap_err().code(),
            "share/io",
            "{name}"
        );
    }
    let file = About {
        name: "file".to_owned(),
        ..about.clone()
    };
    let target = dir.path().join("file");
    symlink(&outside, partial_path(&target, &file)).unwrap();
    assert_eq!(
        Download::open(&target, &file).unwrap_err().code(),
        "share/io"
    );
    symlink("nowhere", &target).unwrap();
    assert_eq!(
        Download::open(&dir.path().join("file/"), &about)
            .unwrap_err()
            .code(),
        "share/exists"
    );
    assert_eq!(fs::read(&outside).unwrap(), b"secret");
    assert!(tree(&elsewhere).is_empty());
}

#[test]
fn a_bad_stream_leaves_nothing_behind() {
    let (dir, about, source) = shared();
    let before = tree(dir.path());
    let stream = source.read(0, 1_000).unwrap();
    let replaced = |old: &[u8], new: &[u8]| {
        let at = stream.windows(old.len()).position(|it| it == old).unwrap();
        [&stream[..at], new, &stream[at + old.len()..]].concat()
    };
    for (stream, code) in [
        (replaced(b"a/one", b"../xy"), "share/bad_manifest"),
        (replaced(b"a/one", b"/tmp/"), "share/bad_manifest"),
        (vec![0xff; 4], "share/bad_manifest"),
        (
            replaced(b"a/one\x01\x05", b"a/one\x01\x06"),
            "share/not_a_file",
        ),
        (replaced(b"first", b"FIRST"), "share/wrong_hash"),
    ] {
        let mut download = Download::open(&dir.path().join("to"), &about).unwrap();
        let error = download
            .write(&stream)
            .and_then(|()| download.finish())
            .unwrap_err();
        assert_eq!((error.code(), tree(dir.path())), (code, before.clone()));
    }
}

#[test]
fn a_target_is_written_by_one_fetch_and_never_replaced() {
    let (dir, about, source) = shared();
    let target = dir.path().join("n".repeat(255));
    let mut download = Download::open(&target, &about).unwrap();
    assert_eq!(
        Download::open(&target, &about).unwrap_err().code(),
        "share/io"
    );
    download.write(&source.read(0, 1_000).unwrap()).unwrap();
    fs::create_dir(&target).unwrap();
    assert_eq!(download.finish().unwrap_err().code(), "share/exists");
}

#[test]
fn a_link_that_replaces_a_shared_directory_is_not_followed() {
    let (dir, _, source) = shared();
    let (inside, other) = (dir.path().join("from/a"), dir.path().join("other"));
    fs::rename(&inside, dir.path().join("moved")).unwrap();
    fs::create_dir(&other).unwrap();
    fs::write(other.join("one"), "other").unwrap();
    let modified = dir
        .path()
        .join("moved/one")
        .metadata()
        .unwrap()
        .modified()
        .unwrap();
    File::open(other.join("one"))
        .unwrap()
        .set_modified(modified)
        .unwrap();
    symlink(&other, &inside).unwrap();
    assert!(source.read(0, 1_000).is_err());
}

#[test]
fn a_taken_name_is_found_before_any_data_and_leaves_nothing() {
    let (dir, about, source) = shared();
    let target = dir.path().join("to");
    let partial = partial_path(&target, &about);
    // An entry that exists already is what a disk that ignores case shows for the second of two twins.
    for name in ["a", "a.sh"] {
        let mut download = Download::open(&target, &about).unwrap();
        fs::create_dir_all(partial.join("content").join(name)).unwrap();
        let head = source
            .read(0, usize::try_from(about.size).unwrap() - 10)
            .unwrap();
        let error = download.write(&head).unwrap_err().to_string();
        assert!(
            error.starts_with(&format!("cannot write {name}: this disk does not tell")),
            "{error}"
        );
        assert!(!partial.exists());
    }
}

#[test]
fn a_partial_folder_of_an_older_release_resumes() {
    let (dir, about, source) = shared();
    let target = dir.path().join("to");
    interrupt(&target, &about, &source, about.size - 8);
    let partial = partial_path(&target, &about);
    fs::remove_file(partial.join("names-tried-1")).unwrap();
    fs::remove_file(partial.join("content/a.sh")).unwrap();
    fs::remove_dir_all(partial.join("content/a")).unwrap();
    assert_eq!(complete(&target, &about, &source).unwrap(), about.size - 8);
    assert_eq!(tree(&target), tree(&dir.path().join("from")));
}

#[test]
fn a_file_that_is_removed_during_the_download_is_fetched_again() {
    let (dir, about, source) = shared();
    let target = dir.path().join("to");
    let mut download = Download::open(&target, &about).unwrap();
    download.write(&source.read(0, 1_000).unwrap()).unwrap();
    fs::remove_file(partial_path(&target, &about).join("content/a/one")).unwrap();
    assert_eq!(download.finish().unwrap_err().code(), "share/io");
    complete(&target, &about, &source).unwrap();
    assert_eq!(tree(&target), tree(&dir.path().join("from")));
}

#[test]
fn a_fetched_copy_is_no_more_readable_than_its_source() {
    let (dir, ..) = shared();
    let from = dir.path().join("from");
    let others_read = |path: PathBuf| path.metadata().unwrap().permissions().mode() & 0o044 != 0;
    let fetch = |source: &Path, name: &str| {
        let Note::Shared {
            path,
            modified_ns,
            about,
        } = Source::inspect(source).unwrap().0
        else {
            panic!("it is shared");
        };
        let source = Source::reopen(&path, modified_ns, &about, &Default::default()).unwrap();
        complete(&dir.path().join(name), &about, &source).unwrap();
        dir.path().join(name)
    };
    // The umask decides about both the source and its copy.
    assert_eq!(
        others_read(fetch(&from.join("a/one"), "usual")),
        others_read(from.join("a/one"))
    );
    fs::set_permissions(from.join("a"), fs::Permissions::from_mode(0o744)).unwrap();
    assert!(!others_read(fetch(&from, "listed").join("a/one")));
    fs::set_permissions(from.join("a"), fs::Permissions::from_mode(0o755)).unwrap();
    fs::set_permissions(from.join("a/one"), fs::Permissions::from_mode(0o600)).unwrap();
    assert!(!others_read(fetch(&from.join("a/one"), "file")));
    let folder = fetch(&from, "folder");
    assert!(!others_read(folder.join("a/one")) && !others_read(folder));
}
