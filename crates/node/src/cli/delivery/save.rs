//! Saves message bodies durably.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use overlane_node::logs::escape_line;
use overlane_os::windows_name;
use tempfile::NamedTempFile;

use crate::cli::explain::CliCode;
use crate::cli::output::Failure;

/// The longest name that common file systems allow.
pub(super) const FILE_NAME_MAX_BYTES: usize = 255;

/// A longer ending is treated as part of the name.
const EXTENSION_MAX_BYTES: usize = 16;

/// Fits the shortest limits in use, such as the 143 bytes of eCryptfs, with any suffix.
const SHORT_STEM_CHARS: usize = 64;

/// Files of one name that get a number. Later ones get their message's id.
const NUMBERED_MAX: u32 = 99;

/// The directory of `--save`.
pub(super) struct SaveDir(PathBuf);

impl SaveDir {
    /// Creates the directory and checks that it is writable.
    pub(super) fn open(path: &Path) -> Result<Self, Failure> {
        let dir = Self(path.to_owned());
        let checked = create_durably(path).and_then(|()| dir.temporary());
        checked.map_err(|cause| dir.unwritable(&cause))?;
        Ok(dir)
    }

    /// Writes `ID.body` like any named file.
    pub(super) fn write(&self, id: &str, body: &[u8]) -> Result<String, Failure> {
        self.write_named(&format!("{id}.body"), id, body)
    }

    /// Writes a file atomically under the name that its sender chose, made safe, and returns its path
    /// once it is on disk. Another file of that name is kept, and this one gets a suffix.
    pub(super) fn write_named(&self, name: &str, id: &str, body: &[u8]) -> Result<String, Failure> {
        let write = || {
            let mut file = self.temporary()?;
            file.write_all(body)?;
            overlane_os::flush_file(file.as_file())?;
            let file = file.into_temp_path();
            let mut failure = io::Error::from(io::ErrorKind::AlreadyExists);
            // File systems refuse a name with many different errors, so any error leads to a plainer one.
            for name in spellings(name, id) {
                for path in candidates(&name, id).map(|name| self.0.join(name)) {
                    match rename_new(&file, &path) {
                        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
                            failure = error;
                            break;
                        }
                        // A redelivered message has been saved before.
                        Err(_) if !holds(&path, body) => {}
                        _ => {
                            drop(file);
                            return sync_parent(&path).map(|()| path.display().to_string());
                        }
                    }
                }
            }
            Err(failure)
        };
        write().map_err(|cause| {
            self.unwritable(&cause)
                .and(format_args!("message {id} is {name:?}"))
        })
    }

    fn temporary(&self) -> io::Result<NamedTempFile> {
        // Unlike the default, this gives the permissions of any new file.
        tempfile::Builder::new().make_in(&self.0, |path| File::create_new(path))
    }

    fn unwritable(&self, cause: &io::Error) -> Failure {
        let message = format!(
            "cannot save in {}: {cause}; unsaved messages stay in the queue",
            self.0.display()
        );
        Failure::of(CliCode::Write, message)
    }
}

/// Replaces whatever would make a name a path, a hidden file, an option or a terminal command.
pub(super) fn safe_name(name: &str) -> String {
    let safe = name.chars().enumerate().map(|(at, letter)| match letter {
        '.' | '-' if at == 0 => '_',
        '/' | '\\' => '_',
        _ if escape_line(letter.encode_utf8(&mut [0; 4])).len() != letter.len_utf8() => '_',
        _ => letter,
    });
    let safe: String = safe.collect();
    match cfg!(windows) {
        true => windows_name(&safe),
        false => safe,
    }
}

/// The names to try for a file: its own, then ones that ever more file systems accept.
pub(in crate::cli) fn spellings(name: &str, id: &str) -> [String; 4] {
    let name = safe_name(name);
    let windows = windows_name(&name);
    let (stem, extension) = split_extension(&windows);
    let short = stem.chars().take(SHORT_STEM_CHARS).chain(extension.chars());
    let ascii = short
        .map(|it| if it.is_ascii_graphic() { it } else { '_' })
        .collect();
    [name, windows, ascii, format!("{id}.body")]
}

fn split_extension(name: &str) -> (&str, &str) {
    let dot = name
        .rfind('.')
        .filter(|at| name.len() - at <= EXTENSION_MAX_BYTES);
    name.split_at(dot.unwrap_or(name.len()))
}

/// Gives a file a name that does not exist yet. The caller removes `from` if it remains.
fn rename_new(from: &Path, to: &Path) -> io::Result<()> {
    // Unlike a rename, a link never replaces its target.
    match fs::hard_link(from, to) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {}
        linked => return linked,
    }
    // Without hard links, an empty file reserves the name.
    File::create_new(to)?;
    fs::rename(from, to).inspect_err(|_| drop(fs::remove_file(to)))
}

/// `photo.jpg`, then `photo-1.jpg` and so on, and last `photo-ID.jpg`.
fn candidates<'a>(name: &'a str, id: &'a str) -> impl Iterator<Item = String> + 'a {
    let (stem, extension) = split_extension(name);
    let suffixes = (1..=NUMBERED_MAX)
        .map(|it| it.to_string())
        .chain([id.to_owned()]);
    std::iter::once(name.to_owned()).chain(suffixes.map(move |suffix| {
        let room = FILE_NAME_MAX_BYTES.saturating_sub(1 + suffix.len() + extension.len());
        let fitting = stem
            .char_indices()
            .take_while(|(at, it)| at + it.len_utf8() <= room);
        let stem: String = fitting.map(|(_, letter)| letter).collect();
        format!("{stem}-{suffix}{extension}")
    }))
}

/// Whether `path` is a regular file with this content, and on disk.
fn holds(path: &Path, body: &[u8]) -> bool {
    fs::symlink_metadata(path).is_ok_and(|it| it.is_file() && it.len() == body.len() as u64)
        && fs::read(path).is_ok_and(|it| it == body)
        && overlane_os::flush(path).is_ok()
}

pub(in crate::cli) fn create_durably(dir: &Path) -> io::Result<()> {
    let dir = std::path::absolute(dir)?;
    let missing: Vec<_> = dir.ancestors().take_while(|it| !it.exists()).collect();
    if missing.is_empty() && !dir.is_dir() {
        return Err(io::ErrorKind::NotADirectory.into());
    }
    fs::create_dir_all(&dir)?;
    missing.into_iter().try_for_each(sync_parent)
}

/// Makes the directory entry of a file durable.
pub(in crate::cli) fn sync_parent(path: &Path) -> io::Result<()> {
    let parent = path.parent().filter(|it| !it.as_os_str().is_empty());
    match overlane_os::flush(parent.unwrap_or(Path::new("."))) {
        // Some network and FUSE file systems cannot sync a directory.
        Err(error)
            if matches!(
                error.kind(),
                io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported
            ) =>
        {
            Ok(())
        }
        synced => synced,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_has_spellings_for_stricter_file_systems() {
        for (name, windows, ascii) in [
            ("backup 10:30.txt", "backup 10_30.txt", "backup_10_30.txt"),
            ("<é>|\"*?. ", "_é_______", "_________"),
            ("nul.tar.gz", "_nul.tar.gz", "_nul.tar.gz"),
            ("Com1", "_Com1", "_Com1"),
            ("com10.txt", "com10.txt", "com10.txt"),
        ] {
            assert_eq!(spellings(name, "ID"), [name, windows, ascii, "ID.body"]);
        }
    }

    #[test]
    fn a_name_that_the_disk_refuses_is_replaced() {
        let root = tempfile::tempdir().unwrap();
        let dir = SaveDir::open(root.path()).ok().unwrap();
        let too_long = format!("{}.txt", "n".repeat(300));
        for _ in 0..2 {
            let path = dir.write_named(&too_long, "ID", b"body").ok().unwrap();
            assert!(path.ends_with(&format!("/{}.txt", "n".repeat(SHORT_STEM_CHARS))));
            assert_eq!(fs::read(path).unwrap(), b"body");
        }
        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_body_never_replaces_another_with_the_same_id() {
        let root = tempfile::tempdir().unwrap();
        let dir = SaveDir::open(root.path()).ok().unwrap();
        let [first, second, repeat] =
            [b"one", b"two", b"one"].map(|body| dir.write("ID", body).ok().unwrap());
        assert!(first.ends_with("ID.body") && second.ends_with("ID-1.body"));
        assert_eq!(repeat, first);
        assert_eq!(fs::read(first).unwrap(), b"one");
        assert_eq!(fs::read(second).unwrap(), b"two");
    }

    #[test]
    fn law_a_named_file_stays_in_its_directory_and_replaces_nothing() {
        let root = tempfile::tempdir().unwrap();
        let (inside, outside) = (root.path().join("in"), root.path().join("outside"));
        let dir = SaveDir::open(&inside).ok().unwrap();
        let save = |name: &str, body: &str| {
            let path = PathBuf::from(dir.write_named(name, "ID", body.as_bytes()).ok().unwrap());
            assert_eq!(fs::read_to_string(&path).unwrap(), body);
            path.strip_prefix(&inside).unwrap().display().to_string()
        };
        assert_eq!(save("../outside", "a"), "_._outside");
        assert_eq!(save(".profile", "a"), "_profile");
        assert_eq!(save("-é \\\n\u{1b}\u{202e}", "a"), "_é ____");
        std::os::unix::fs::symlink(&outside, inside.join("a.txt")).unwrap();
        assert_eq!(save("a.txt", "one"), "a-1.txt");
        assert_eq!(save("a.txt", "two"), "a-2.txt");
        assert_eq!(save("a.txt", "one"), "a-1.txt");
        assert!(!outside.exists());

        let long = format!("{}.text", "é".repeat(125));
        let names: Vec<_> = candidates(&long, "ID").collect();
        assert!(names.iter().all(|it| it.len() <= FILE_NAME_MAX_BYTES));
        assert!(names.last().unwrap().ends_with("é-ID.text"));
    }
}
