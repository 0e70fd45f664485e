//! Records a service's variables and flags in `config.toml`, where other commands and backups find them.
//!
//! The settings of a home's first boot stay. A later override lasts only while the service is given it, so
//! `overrides.json` holds the value that it has displaced. A backup leaves that file out, and so keeps the settings
//! that were in effect.
//!
//! Invariants:
//!
//! - No credential is copied from the environment to the disk.
//! - At every instant, a value in `config.toml` is the home's own, or `overrides.json` has the one that it displaces.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use toml_edit::{DocumentMut, Value};

use super::keys::KEYS;
use super::sections::sections;
use super::spec::KeySpec;
use super::write::edited;
use super::{Origin, RawFile, Settings, Sources, layers, managed, values, written};
use crate::files::{self, PRIVATE};
use crate::{HomeDir, HomeError};

const VERSION: u32 = 1;

/// Only the service itself can read the files that systemd puts here.
const CREDENTIALS: &str = "/run/credentials";

#[derive(Serialize, Deserialize)]
struct Stored {
    version: u32,
    keys: BTreeMap<String, Override>,
}

/// Values are in TOML syntax, and `None` if the file lacks the key.
#[derive(Default, PartialEq, Serialize, Deserialize)]
struct Override {
    /// The variable or flag.
    origin: String,
    value: Option<String>,
    displaced: Option<String>,
}

impl HomeDir {
    /// The variable or flag that set the key `name` when the home's service last started.
    pub fn service_override(&self, name: &str) -> Option<String> {
        self.overrides().remove(name).map(|found| found.origin)
    }

    /// Writes the settings of `sources` into `config.toml`, and undoes earlier ones that it lacks. The node must be
    /// stopped. Invalid settings change nothing; [`settings`](Self::settings) reports them.
    ///
    /// # Errors
    /// The home is in use, or the file cannot be written.
    pub fn record_settings(&self, sources: &Sources) -> Result<(), HomeError> {
        let (_lock, path) = (self.lock()?, self.config_path());
        let RawFile { text: before, mode } = written(&path)?;
        let Ok(given) = layers::resolve("", &path, sources) else {
            return Ok(());
        };
        let is_first_boot = !self.store_path().exists() && !self.is_in_postgres()?;
        // A managed file's own value returns once the variable is gone.
        let is_permanent = is_first_boot && !managed::is_managed(&path);
        let (earlier, saved) = (self.overrides(), documents(&before));
        let mut keys = BTreeMap::new();
        let mut withdrawn = before.clone();
        let mut after = before.clone();
        for spec in KEYS {
            let (table, last) = spec
                .name
                .split_once('.')
                .map_or((None, spec.name), |(table, last)| (Some(table), last));
            let current = value_in(&saved, table, last);
            // A value that the operator has changed since is the home's own.
            let own = match earlier.get(spec.name) {
                Some(earlier) if earlier.value == current => earlier.displaced.clone(),
                _ => current.clone(),
            };
            let mut wanted = own.clone();
            if let Origin::Environment(origin) | Origin::Flag(origin) = given.origin(spec.key) {
                let mut entry = Override {
                    origin,
                    ..Override::default()
                };
                if is_recorded(&given, spec) {
                    wanted = value_of(&given, spec);
                    entry.value.clone_from(&wanted);
                    entry.displaced = if is_permanent { &wanted } else { &own }.clone();
                }
                keys.insert(spec.name.to_owned(), entry);
            }
            let with = |text: &str, value: Option<String>| {
                let value = value.and_then(|value| value.parse().ok());
                edited(text, &path, table, last, value)
            };
            if own != current && keys.get(spec.name) != earlier.get(spec.name) {
                withdrawn = with(&withdrawn, own)?;
            }
            if wanted != current {
                after = with(&after, wanted)?;
            }
        }
        if layers::resolve(&after, &path, sources).is_err() {
            return Ok(());
        }
        // An override leaves the file before its entry changes, and enters it only afterwards.
        if withdrawn != before {
            managed::save(&path, &withdrawn, mode)?;
        }
        if keys != earlier {
            let record = self.overrides_path();
            let bytes = serde_json::to_vec(&Stored {
                version: VERSION,
                keys,
            });
            let bytes = bytes.map_err(|error| HomeError::io("write", &record)(error.into()))?;
            files::replace(&record, &bytes, PRIVATE)?;
        }
        if after == withdrawn {
            return Ok(());
        }
        managed::save(&path, &after, mode)
    }

    fn overrides_path(&self) -> PathBuf {
        self.dir().join("overrides.json")
    }

    /// Without a readable record, the file's values count as the home's own.
    fn overrides(&self) -> BTreeMap<String, Override> {
        let bytes = std::fs::read(self.overrides_path()).unwrap_or_default();
        let stored = serde_json::from_slice::<Stored>(&bytes).ok();
        stored
            .filter(|stored| stored.version == VERSION)
            .map(|stored| stored.keys)
            .unwrap_or_default()
    }
}

fn is_recorded(given: &Settings, spec: &KeySpec) -> bool {
    let value = values::written(&given.config, spec);
    let text = value.as_ref().and_then(Value::as_str).unwrap_or_default();
    spec.is_recordable && !Path::new(text).starts_with(CREDENTIALS)
}

fn value_of(given: &Settings, spec: &KeySpec) -> Option<String> {
    let mut value = values::written(&given.config, spec)?;
    if spec.is_path {
        value = std::path::absolute(value.as_str()?)
            .ok()?
            .display()
            .to_string()
            .into();
    }
    Some(value.decorated("", "").to_string())
}

pub(super) fn documents(text: &str) -> Vec<DocumentMut> {
    sections(text)
        .into_iter()
        .filter_map(|section| text.get(section)?.parse().ok())
        .collect()
}

pub(super) fn value_in(
    documents: &[DocumentMut],
    table: Option<&str>,
    key: &str,
) -> Option<String> {
    let item = documents.iter().rev().find_map(|document| match table {
        Some(table) => document.get(table)?.get(key),
        None => document.get(key),
    })?;
    Some(
        item.clone()
            .into_value()
            .ok()?
            .decorated("", "")
            .to_string(),
    )
}

#[cfg(test)]
mod tests {
    use std::fs;

    use overlane_core::identity::Account;

    use super::*;
    use crate::{Config, KeyLock};

    fn named(name: Option<&str>) -> Sources {
        Sources::of_environment(name.map(|name| ("OVERLANE_NAME".to_owned(), name.to_owned())))
    }

    #[test]
    fn law_an_interrupted_start_makes_no_override_permanent() {
        // A directory in the place of a temporary file ends the start before that file's replacement.
        for blocked in ["config.new", "overrides.new"] {
            for interrupted in [None, Some("second")] {
                let dir = tempfile::tempdir().unwrap();
                let home = HomeDir::at(dir.path().join("home"));
                let account = Account::ed25519([1; 32].into()).unwrap();
                home.init(&account, &Config::default(), &KeyLock::Open)
                    .unwrap();
                home.record_settings(&named(Some("own"))).unwrap();
                fs::create_dir(home.store_path()).unwrap();
                home.record_settings(&named(Some("first"))).unwrap();

                fs::create_dir(home.dir().join(blocked)).unwrap();
                assert!(home.record_settings(&named(interrupted)).is_err());
                fs::remove_dir(home.dir().join(blocked)).unwrap();
                home.record_settings(&named(None)).unwrap();
                let name = home.config().unwrap().name;
                assert_eq!(name.as_deref(), Some("own"), "{blocked} {interrupted:?}");
            }
        }
    }
}
