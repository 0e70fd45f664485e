//! Keeps a new home out of git, because its account key cannot be revoked.
//!
//! Invariant: no file that was in the directory before is hidden or changed.

use std::path::Path;

use super::{HomeDir, HomeError, HomeLock, files};

const NAME: &str = ".gitignore";

const HEADER: &str =
    "# This is the home of an Overlane node. Its keys and messages must stay out of git.\n";

/// The entries that a node may create in its home. Those with `.new` are secrets during their replacement.
const ENTRIES: &str = "account.key account.new api.new api.token backup.tmp config.new config.toml confined \
    contacts.json daily.keys daily.new damaged dashboard.html delegated.key delegated.new enrolled from-0.2.0.marker \
    groups inbox last-port last-seen.json membership migrated-[0-9]*[0-9] migration neighbours on-demand overlane.lock \
    overlane.log overlane.log.1 overlane.sock overrides.json program.lock queues references repair.tmp replay \
    restore-review.json share-indexes shares groups.marker inbox.marker queues.marker references.marker replay.marker";

impl HomeDir {
    /// Creates the directory for a new account, and locks it.
    pub(super) fn create_and_lock(&self) -> Result<HomeLock, HomeError> {
        let is_new = !self.dir().exists();
        files::private_dir(self.dir())?;
        let lock = self.lock()?;
        let path = self.dir().join(NAME);
        if !self.is_initialised()? && !files::exists(&path)? {
            let patterns = match is_new {
                true => "*\n".to_owned(),
                false => own_entries(self.dir()),
            };
            files::replace(
                &path,
                [HEADER, &patterns].concat().as_bytes(),
                files::PRIVATE,
            )?;
        }
        Ok(lock)
    }
}

/// A directory that the user made, even an empty one, may come to hold the user's files.
fn own_entries(dir: &Path) -> String {
    let is_own = |name: &&str| name.starts_with("overlane.") || !dir.join(name).exists();
    let names = ENTRIES.split_whitespace().filter(is_own);
    names.flat_map(|name| ["/", name, "\n"]).collect()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use overlane_core::identity::Account;

    use super::*;
    use crate::{Config, KeyLock};

    fn ignored_after_init(dir: &Path) -> String {
        let account = Account::ed25519([1; 32].into()).unwrap();
        HomeDir::at(dir)
            .init(&account, &Config::default(), &KeyLock::Open)
            .unwrap();
        fs::read_to_string(dir.join(NAME))
            .unwrap()
            .replace(HEADER, "")
    }

    #[test]
    fn law_a_home_ignores_its_own_files_and_none_of_the_users() {
        let [project, with_rules] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        assert_eq!(ignored_after_init(&project.path().join("nodes/hub")), "*\n");
        assert!(!project.path().join("nodes").join(NAME).exists());

        fs::write(project.path().join("config.toml"), "").unwrap();
        let patterns = ignored_after_init(project.path());
        assert!(patterns.contains("/account.key\n") && patterns.contains("/overlane.lock\n"));
        assert!(
            patterns
                .lines()
                .all(|line| line.starts_with('/') && line != "/config.toml")
        );

        fs::write(with_rules.path().join(NAME), "target\n").unwrap();
        assert_eq!(ignored_after_init(with_rules.path()), "target\n");
    }
}
