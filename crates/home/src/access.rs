//! Records what a home without a private overlay runs as, and migrates the open homes of releases before 0.12.0.
//!
//! In those releases, such a home was open without any setting. Every later home has the file [`CLOSED`], so a
//! `config.toml` that is lost or replaced never opens it.

use std::path::PathBuf;

use crate::config::write_value;
use crate::database::save_locally;
use crate::{Config, HomeDir, HomeError, Settings, Sources, backup, files};

/// Shows that only the setting `open` opens this home. The number is the version of the format.
pub(super) const CLOSED: &str = "closed-1.marker";

/// Shows that the account was generated in this home, and has been in no overlay but its default team.
const FOUNDER: &str = "founder-1.marker";

/// How the generated `config.toml` of any release starts.
const GENERATED: [&str; 2] = [
    "# Overlane node configuration",
    "# What this node is to do.",
];

impl HomeDir {
    /// Whether the node founds a team unless it is open. An imported or restored account founds none: it may have
    /// founded one elsewhere, whose removed members would be members again.
    pub fn is_founder(&self) -> bool {
        self.founder_path().exists()
    }

    /// Records that the home's overlay, or its lack of one, is the operator's choice from now on.
    #[doc(hidden)]
    pub fn end_founding(&self) -> Result<(), HomeError> {
        save_locally(&self.founder_path(), None)
    }

    fn founder_path(&self) -> PathBuf {
        self.dir().join(FOUNDER)
    }

    /// Marks a home that is about to get its key.
    pub(super) fn mark_new(&self, is_founder: bool) -> Result<(), HomeError> {
        self.mark_closed()?;
        save_locally(&self.founder_path(), is_founder.then_some(&[]))
    }

    fn mark_closed(&self) -> Result<(), HomeError> {
        files::replace(&self.dir().join(CLOSED), &[], files::PRIVATE)
    }

    fn has_run(&self) -> bool {
        self.store_path().exists() || self.marker_path().exists()
    }

    /// Whether an earlier release has left this home open, and its operator has not decided otherwise since.
    pub(super) fn was_open(&self, settings: &Settings) -> bool {
        if self.dir().join(CLOSED).exists()
            || settings.decides_open()
            || settings.config.overlay_owner.is_some()
            || self.membership_path().exists()
        {
            return false;
        }
        self.looks_old()
    }

    /// Whether the home has stores, or a `config.toml` that [`migrate_access`](Self::migrate_access) may change.
    pub(super) fn may_be_migrated(&self) -> bool {
        self.has_run() || (!self.dir().join(CLOSED).exists() && self.looks_old())
    }

    /// Whether an unmarked home comes from an earlier release.
    fn looks_old(&self) -> bool {
        // A key that was copied into an empty directory makes no old home. Later files describe `open`.
        let is_old = |text: String| {
            GENERATED.iter().any(|start| text.starts_with(start)) && !text.contains("\n# open = ")
        };
        self.has_run() || std::fs::read_to_string(self.config_path()).is_ok_and(is_old)
    }

    /// Writes `open = true` if the home [was open](Self::was_open), and then marks it. The home must be locked.
    pub(super) fn migrate_access(&self) -> Result<(), HomeError> {
        if self.dir().join(CLOSED).exists() || !self.is_initialised()? || backup::is_backup(self)? {
            return Ok(());
        }
        let Ok(settings) = Config::resolve(&self.config_path(), &Sources::default()) else {
            // The environment can make the file valid, and a new home would pass for old once it has stores.
            if !self.looks_old() {
                self.mark_closed()?;
            }
            return Ok(());
        };
        let migrate = || {
            if self.was_open(&settings) {
                write_value(&self.config_path(), None, "open", Some(true.into()))?;
            }
            self.mark_closed()
        };
        match migrate() {
            // A full disk must not keep an old node from starting. A new one would pass for old once it has stores.
            Err(error) if self.has_run() => {
                tracing::warn!(%error, "cannot record whether the home is open; will retry at the next start");
                Ok(())
            }
            migrated => migrated,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use overlane_core::identity::Account;

    use super::*;
    use crate::KeyLock;

    fn new_home(dir: &tempfile::TempDir) -> HomeDir {
        let home = HomeDir::at(dir.path().join("home"));
        let account = Account::ed25519([1; 32].into()).unwrap();
        home.init(&account, &Config::default(), &KeyLock::Open)
            .unwrap();
        home
    }

    #[test]
    fn a_new_home_whose_file_is_invalid_by_itself_stays_closed() {
        let dir = tempfile::tempdir().unwrap();
        let home = new_home(&dir);
        fs::remove_file(home.dir().join(CLOSED)).unwrap();
        fs::write(home.config_path(), "metrics = \"0.0.0.0:9464\"\n").unwrap();
        drop(home.lock().unwrap());

        fs::create_dir(home.store_path()).unwrap();
        fs::write(home.config_path(), "").unwrap();
        assert!(!home.config().unwrap().open);
    }

    #[test]
    fn law_only_an_old_open_home_becomes_open() {
        let old_file = "# Overlane node configuration, read at startup.\n";
        let new_file = Config::default().to_toml();
        let owner = format!("[overlay]\nowner = \"{}\"\n", "07".repeat(20));
        // Whether the home is marked and has run, its file, and whether it is open.
        for (is_marked, has_run, file, is_open) in [
            (false, true, "", true),
            (false, false, old_file, true),
            (false, false, "# What this node is to do.\n", true),
            (false, true, "open = false\n", false),
            (false, true, owner.as_str(), false),
            (false, false, "", false),
            (false, false, new_file.as_str(), false),
            (true, true, "", false),
            (true, true, old_file, false),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let home = new_home(&dir);
            fs::write(home.config_path(), file).unwrap();
            if !is_marked {
                fs::remove_file(home.dir().join(CLOSED)).unwrap();
            }
            if has_run {
                fs::create_dir(home.store_path()).unwrap();
            }
            assert_eq!(home.config().unwrap().open, is_open, "{file}");

            drop(home.lock().unwrap());
            fs::create_dir_all(home.store_path()).unwrap();
            assert_eq!(home.config().unwrap().open, is_open, "{file}");
            let saved = fs::read_to_string(home.config_path()).unwrap();
            assert_eq!(saved.lines().any(|line| line == "open = true"), is_open);
        }
    }
}
