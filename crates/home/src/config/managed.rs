//! A `config.toml` that another tool manages: a mount, a link or a read-only file.
//!
//! Invariant: such a file is never written or replaced. Changes to it, such as the peer of a ticket, are saved beside
//! it, and applied whenever it is read. A later edit of the file wins over a saved change; lists take both.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use toml_edit::{Array, DocumentMut, Value};

use super::keys::KEYS;
use super::layers::RETIRED_KEYS;
use super::service::{documents, value_in};
use super::write::edited;
use crate::HomeError;
use crate::files::{self, PRIVATE};

/// The file with the changes.
pub(crate) const CHANGES: &str = "config-changes.json";

const VERSION: u32 = 1;

/// The lists that the node itself adds to.
const MERGED_LISTS: [&str; 2] = ["peers", "links.advertise"];

#[derive(Serialize, Deserialize)]
struct Stored {
    version: u32,
    keys: BTreeMap<String, Change>,
}

/// Values are in TOML syntax, and `None` for a key that is not set.
#[derive(Serialize, Deserialize)]
struct Change {
    /// The file's value when the change was saved.
    base: Option<String>,
    value: Option<String>,
}

impl Change {
    /// The value of the key `name`, given that the file now has `current`.
    fn applied_to(self, name: &str, current: Option<String>) -> Option<String> {
        if current == self.base {
            return self.value;
        }
        match [&self.base, &self.value, &current].map(|list| items(list.as_deref())) {
            [Some(base), Some(mut added), Some(mut list)] if MERGED_LISTS.contains(&name) => {
                list.retain(|item| added.contains(item) || !base.contains(item));
                added.retain(|item| !base.contains(item) && !list.contains(item));
                Some(Array::from_iter(list.iter().chain(&added)).to_string())
            }
            _ => current,
        }
    }
}

fn items(list: Option<&str>) -> Option<Vec<String>> {
    let list: Value = list.unwrap_or("[]").parse().ok()?;
    list.as_array()?
        .iter()
        .map(|item| item.as_str().map(str::to_owned))
        .collect()
}

pub(super) fn changes_path(config: &Path) -> PathBuf {
    config.with_file_name(CHANGES)
}

/// A file that has saved changes still counts, because a command may run without the node's mounts.
pub(crate) fn is_managed(path: &Path) -> bool {
    let is_read_only = path
        .metadata()
        .is_ok_and(|about| about.permissions().readonly());
    is_read_only || path.is_symlink() || changes_path(path).exists() || is_mount_point(path)
}

/// Only Linux mounts single files. The fifth field of its table is the mount point (proc_pid_mountinfo(5)).
fn is_mount_point(path: &Path) -> bool {
    let (Ok(path), Ok(mounts)) = (path.canonicalize(), fs::read("/proc/self/mountinfo")) else {
        return false;
    };
    let escaped = path
        .to_string_lossy()
        .replace('\\', "\\134")
        .replace(' ', "\\040");
    String::from_utf8_lossy(&mounts)
        .lines()
        .any(|mount| mount.split(' ').nth(4) == Some(&escaped))
}

/// Applies the saved changes, if there are any, to the `text` of the file at `path`.
pub(super) fn with_saved_changes(text: String, path: &Path) -> Result<String, HomeError> {
    match fs::read(changes_path(path)) {
        Ok(changes) => with_changes(text, path, &changes),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(text),
        Err(error) => Err(HomeError::io("read", &changes_path(path))(error)),
    }
}

/// As [`with_saved_changes`], given the contents of [`CHANGES`].
pub(crate) fn with_changes(
    mut text: String,
    path: &Path,
    changes: &[u8],
) -> Result<String, HomeError> {
    let invalid = |line, cause| HomeError::Config {
        path: changes_path(path),
        line,
        cause,
    };
    let stored: Stored = serde_json::from_slice(changes)
        .map_err(|error| invalid(error.line(), error.to_string()))?;
    if stored.version != VERSION {
        return Err(invalid(
            1,
            format!("format version {} needs a newer release", stored.version),
        ));
    }
    let file = documents(&text);
    for (name, change) in stored.keys {
        text = with_value(
            &text,
            path,
            &name,
            change.applied_to(&name, value_of(&file, &name)),
        )?;
    }
    Ok(text)
}

/// Makes `text` the configuration: it replaces the file, or is saved as changes to a managed one.
pub(super) fn save(path: &Path, text: &str, mode: u32) -> Result<(), HomeError> {
    if !is_managed(path) {
        return files::replace(path, text.as_bytes(), mode);
    }
    save_changes(path, differences(&super::read_file(path)?.text, text))
}

/// Adds to a managed file the keys of a backup's configuration that it does not set, and the backup's peers.
pub(crate) fn restore(path: &Path, backup: &Path) -> Result<(), HomeError> {
    let mut keys = differences("", &super::read_file(backup)?.text);
    let file = documents(&super::read_file(path)?.text);
    keys.retain(|name, _| MERGED_LISTS.contains(&name.as_str()) || value_of(&file, name).is_none());
    save_changes(path, keys)
}

/// The keys whose values differ between two texts.
pub(super) fn changed_keys(before: &str, after: &str) -> Vec<String> {
    differences(before, after).into_keys().collect()
}

fn differences(before: &str, after: &str) -> BTreeMap<String, Change> {
    let (before, after) = (documents(before), documents(after));
    let change = |name: &str| {
        let (base, value) = (value_of(&before, name), value_of(&after, name));
        (base != value).then(|| (name.to_owned(), Change { base, value }))
    };
    // A migration may still need a retired key.
    let names = KEYS.iter().map(|spec| spec.name).chain(RETIRED_KEYS);
    names.filter_map(change).collect()
}

fn save_changes(config: &Path, keys: BTreeMap<String, Change>) -> Result<(), HomeError> {
    let path = changes_path(config);
    let bytes = serde_json::to_vec_pretty(&Stored {
        version: VERSION,
        keys,
    });
    files::replace(
        &path,
        &bytes.map_err(|error| HomeError::io("write", &path)(error.into()))?,
        PRIVATE,
    )
}

fn split(name: &str) -> (Option<&str>, &str) {
    name.split_once('.')
        .map_or((None, name), |(table, key)| (Some(table), key))
}

/// Each `[[table]]` is a document of its own, so their entries are joined.
fn value_of(file: &[DocumentMut], name: &str) -> Option<String> {
    let (table, key) = split(name);
    let parts = file
        .iter()
        .filter_map(|part| part.get(table?)?.get(key)?.as_array_of_tables());
    let tables: Array = parts.flat_map(|part| part.clone().into_array()).collect();
    match tables.is_empty() {
        true => value_in(file, table, key),
        false => Some(tables.to_string()),
    }
}

fn with_value(
    text: &str,
    path: &Path,
    name: &str,
    value: Option<String>,
) -> Result<String, HomeError> {
    let (table, key) = split(name);
    edited(
        text,
        path,
        table,
        key,
        value.and_then(|value| value.parse().ok()),
    )
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use overlane_core::identity::Account;

    use super::*;
    use crate::backup::{Stillness, backup, restore};
    use crate::{Config, HomeDir, KeyLock, Sources};

    const FILE: &str = "peers = ['http://a:1', 'http://b:1']\n[links]\nmax = 9\n";

    fn linked_home(root: &Path, name: &str, text: &str) -> HomeDir {
        let (home, target) = (
            HomeDir::at(root.join(name)),
            root.join(format!("{name}.toml")),
        );
        files::private_dir(home.dir()).unwrap();
        files::replace(&target, text.as_bytes(), 0o644).unwrap();
        std::os::unix::fs::symlink(target, home.config_path()).unwrap();
        home
    }

    fn changed_home(root: &Path) -> HomeDir {
        let home = linked_home(root, "home", FILE);
        home.init(
            &Account::ed25519([1; 32].into()).unwrap(),
            &Config::default(),
            &KeyLock::Open,
        )
        .unwrap();
        home.set_config("peers", "http://a:1,http://c:1").unwrap();
        home.set_config("links.max", "10").unwrap();
        home.set_config(
            "ice.servers",
            "[{url='turn:t', username='u', credential='c'}]",
        )
        .unwrap();
        home
    }

    #[test]
    fn law_a_managed_file_is_never_written_and_its_edits_win() {
        let root = tempfile::tempdir().unwrap();
        let home = changed_home(root.path());
        let mut sources = Sources::default();
        sources.flag("--set", "links.max", "12");
        for (sources, links_max) in [(sources, 12), (Sources::default(), 10)] {
            home.record_settings(&sources).unwrap();
            assert_eq!(home.config().unwrap().limits.links_max, links_max);
        }
        assert!(home.config_path().is_symlink());
        assert_eq!(fs::read_to_string(home.config_path()).unwrap(), FILE);

        fs::write(
            home.config_path(),
            FILE.replace("//a", "//d").replace('9', "11"),
        )
        .unwrap();
        let config = home.config().unwrap();
        assert_eq!(config.peers, ["http://d:1", "http://c:1"]);
        assert_eq!((config.limits.links_max, config.ice_servers.len()), (11, 1));

        fs::write(home.config_path(), "[links]\nmax = 0").unwrap();
        assert!(matches!(
            home.config(),
            Err(HomeError::Config { line: 2, .. })
        ));
    }

    #[test]
    fn a_backup_has_the_changes_and_restores_beside_a_managed_file() {
        let root = tempfile::tempdir().unwrap();
        let (home, copy) = (changed_home(root.path()), root.path().join("copy"));
        backup(&home, &copy, &Stillness::default()).unwrap();
        let mut expected = home.config().unwrap();
        assert_eq!(HomeDir::at(&copy).config().unwrap(), expected);

        let new = linked_home(root.path(), "new", "links.max = 20");
        restore(&new, &copy, &|| Ok(())).unwrap();
        expected.limits.links_max = 20;
        assert_eq!(new.config().unwrap(), expected);
        assert!(new.config_path().is_symlink());
    }

    #[test]
    fn the_retired_key_for_names_counts_in_every_form() {
        let root = tempfile::tempdir().unwrap();
        let cases = [
            ("", None, false),
            ("[overlay]\nnames = 'yes'", None, true),
            ("[overlay]\nnames = true\n[api]\n[api]", None, true),
            ("", Some(r#"{"base": null, "value": "true"}"#), true),
            (
                "overlay.names = true",
                Some(r#"{"base": "true", "value": "false"}"#),
                false,
            ),
        ];
        for (index, (text, change, expected)) in cases.into_iter().enumerate() {
            let home = linked_home(root.path(), &index.to_string(), text);
            let account = Account::ed25519([1; 32].into()).unwrap();
            home.init(&account, &Config::default(), &KeyLock::Open)
                .unwrap();
            if let Some(change) = change {
                let stored = format!(r#"{{"version": 1, "keys": {{"overlay.names": {change}}}}}"#);
                fs::write(changes_path(&home.config_path()), stored).unwrap();
            }
            home.set_config("links.max", "10").unwrap();
            assert_eq!(home.has_published_guests(), expected, "{text} {change:?}");
        }
    }

    #[test]
    fn unreadable_changes_are_an_error() {
        for changes in ["", "{}", r#"{"version": 2, "keys": {}}"#] {
            let error = with_changes(String::new(), Path::new("config.toml"), changes.as_bytes())
                .unwrap_err();
            assert!(error.to_string().contains(CHANGES), "{error}");
        }
    }
}
