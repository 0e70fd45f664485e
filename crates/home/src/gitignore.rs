//! Keeps a new home out of git, because its account key cannot be revoked.
//!
//! A directory that Overlane creates ignores everything. In an existing one, the user's files may lie beside the
//! node's, also in a store's directory, so its `.gitignore` gets a block that names the node's files one by one.
//!
//! Invariant: git stages no file of the node, and no file of the user is hidden. A `.gitignore` is only appended to.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use super::{HomeDir, HomeError, HomeLock, files};

const NAME: &str = ".gitignore";

const EVERYTHING: &str =
    "# This is the home of an Overlane node. Its keys and messages must stay out of git.\n*\n";

/// The first line of a block. Without it, a `.gitignore` gets no further names.
const HEADER: &str =
    "# Files of the Overlane node in this directory. Its keys and messages must stay out of git.";

/// The entries that do not come from [`files::replace`], which adds each of its files as it creates it.
/// `<N>` stands for N hexadecimal digits.
const ENTRIES: &str = "overlane.lock overlane.log overlane.log.1 overlane.sock program.lock on-demand enrolled \
    from-0.2.0.marker replay.marker replay.marker.tmp backup.tmp/ repair.tmp/ migrated-<13>/ damaged/*-<13>/ \
    shares/<32>/ share-indexes/<32><32>-<16> \
    replay/kind replay/kind.tmp replay/lock replay/segment-[0-9]* replay/snapshot-<16>* replay/damaged-*-<16>* \
    replay/<40>* queues/segment-[0-9].tmp queues/draft-[01].tmp \
    queues/reserve queues/encrypted queues/encrypted.new queues/encrypting.tmp/";

const DATABASES: [&str; 4] = ["groups", "inbox", "queues", "references"];

const DATABASE_FILES: &str = "clean clean.tmp damaged damaged.tmp database database.tmp kind kind.tmp lock \
    segment-[0-9] draft-[01] watermark";

impl HomeDir {
    /// Whether Overlane is known to have created the directory. Any other may hold the user's files.
    #[doc(hidden)]
    pub fn owns_directory(&self) -> bool {
        read(&self.dir().join(NAME)).is_some_and(|rules| rules == EVERYTHING)
    }

    /// Creates the directory for a new account, and locks it.
    pub(super) fn create_and_lock(&self) -> Result<HomeLock, HomeError> {
        let is_new = !self.dir().exists();
        files::private_dir(self.dir())?;
        let lock = self.lock_in_any_state()?;
        let path = self.dir().join(NAME);
        if self.is_initialised()? {
            return Ok(lock);
        }
        if is_new {
            files::replace(&path, EVERYTHING.as_bytes(), files::PRIVATE)?;
            return Ok(lock);
        }
        if !files::exists(&path)? {
            files::create(&path, &[])?;
        }
        if let Some(rules) = read(&path).filter(|rules| rules != EVERYTHING) {
            append(&path, &rules, fixed_patterns());
        }
        Ok(lock)
    }
}

/// Makes the new directory of a backup ignore itself.
pub(super) fn hide_backup(dir: &Path) -> Result<(), HomeError> {
    let rules =
        "# This is a backup of an Overlane node. Its keys and messages must stay out of git.\n*\n";
    files::create(&dir.join(NAME), rules.as_bytes())
}

/// Hides a file that is about to be written, and its `temporary` name. One that exists already may be the user's.
pub(super) fn hide_new(file: &Path, temporary: Option<&Path>) {
    let path = file.with_file_name(NAME);
    let Some(rules) = read(&path).filter(|rules| rules.contains(HEADER)) else {
        return;
    };
    let created = [temporary, Some(file).filter(|file| !file.exists())];
    let names = created
        .into_iter()
        .filter_map(|file| file?.file_name()?.to_str());
    append(&path, &rules, names.map(str::to_owned));
}

fn fixed_patterns() -> Vec<String> {
    let mut entries = ENTRIES.to_owned();
    for digits in [13, 16, 32, 40] {
        entries = entries.replace(&format!("<{digits}>"), &"[0-9a-f]".repeat(digits));
    }
    let mut patterns = Vec::from_iter(entries.split_whitespace().map(str::to_owned));
    for store in DATABASES {
        patterns.push(format!("{store}.marker"));
        patterns.extend(
            DATABASE_FILES
                .split(' ')
                .map(|name| format!("{store}/{name}")),
        );
    }
    patterns
}

/// Git does not follow a link in this place, so neither does the node.
fn read(path: &Path) -> Option<String> {
    fs::symlink_metadata(path)
        .ok()
        .filter(fs::Metadata::is_file)?;
    Some(String::from_utf8_lossy(&fs::read(path).ok()?).into_owned())
}

/// Appends the patterns that `rules` lacks. A failure stops no command, and `doctor` reports an exposed key.
fn append(path: &Path, rules: &str, patterns: impl IntoIterator<Item = String>) {
    let mut added = String::new();
    for pattern in patterns {
        if rules
            .lines()
            .any(|line| line.strip_prefix('/') == Some(&pattern))
        {
            continue;
        }
        added += &format!("/{pattern}\n");
        // A pattern matches directories too. The exception must not undo a rule of the user.
        if !pattern.contains(['.', '/'])
            && !rules.lines().any(|line| line.trim_matches('/') == pattern)
        {
            added += &format!("!/{pattern}/\n");
        }
    }
    if added.is_empty() {
        return;
    }
    let is_pattern = |line: &&str| line.starts_with('/') || line.starts_with("!/");
    let opening = match rules.lines().rfind(|line| !is_pattern(line)) {
        Some(HEADER) if rules.ends_with('\n') => String::new(),
        _ if rules.is_empty() => format!("{HEADER}\n"),
        _ => format!("\n{HEADER}\n"),
    };
    let write = || -> io::Result<()> {
        let mut file = File::options().append(true).open(path)?;
        file.write_all((opening + &added).as_bytes())?;
        overlane_os::flush_file(&file)
    };
    if let Err(error) = write() {
        tracing::warn!(path = %path.display(), %error, "cannot keep the node's files out of git");
    }
}

#[cfg(test)]
mod tests {
    use overlane_core::identity::Account;

    use super::*;
    use crate::{Config, KeyLock};

    fn rules_after_init(dir: &Path) -> String {
        let account = Account::ed25519([1; 32].into()).unwrap();
        HomeDir::at(dir)
            .init(&account, &Config::default(), &KeyLock::Open)
            .unwrap();
        fs::read_to_string(dir.join(NAME)).unwrap()
    }

    #[test]
    fn law_a_home_ignores_its_own_files_and_none_of_the_users() {
        let project = tempfile::tempdir().unwrap();
        let project = project.path();
        assert_eq!(rules_after_init(&project.join("nodes/hub")), EVERYTHING);
        assert!(!project.join("nodes").join(NAME).exists());

        fs::write(project.join("config.toml"), "").unwrap();
        fs::write(project.join(NAME), "neighbours/\r\ntarget").unwrap();
        let rules = rules_after_init(project);
        assert!(rules.starts_with(&format!(
            "neighbours/\r\ntarget\n{HEADER}\n/overlane.lock\n"
        )));
        assert!(
            rules.contains("/references/database\n")
                && rules.ends_with("/account.new\n/account.key\n")
        );
        assert!(!rules.contains("/migration") && !rules.contains("/dashboard.html"));

        for name in ["config.toml", "migration", "neighbours", "migration"] {
            files::replace(&project.join(name), b"", files::PRIVATE).unwrap();
        }
        let added =
            "/config.new\n/migration.new\n/migration\n!/migration/\n/neighbours.new\n/neighbours\n";
        assert_eq!(
            fs::read_to_string(project.join(NAME)).unwrap(),
            rules + added
        );
    }
}
