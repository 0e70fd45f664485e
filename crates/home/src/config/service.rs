//! Records a service's variables and flags in `config.toml`, where other commands and backups find them.
//!
//! The settings of a home's first boot stay. A later override lasts only while the service is given it, so
//! `overrides.json` holds the value that it has displaced. A backup leaves that file out, and so keeps the settings
//! that were in effect.
//!
//! Invariant: no credential is copied from the environment to the disk.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use toml_edit::{DocumentMut, Value};

use super::keys::{KEYS, Key};
use super::sections::sections;
use super::write::edited;
use super::{Origin, RawFile, Settings, Sources, layers, managed, values, written};
use crate::files::{self, PRIVATE};
use crate::{HomeDir, HomeError};

const VERSION: u32 = 1;

/// These may hold credentials, or are saved with the membership.
const UNRECORDED: [Key; 3] = [Key::PostgresUrl, Key::IceServers, Key::OverlayOwner];

const PATHS: [Key; 3] = [Key::PassphraseFile, Key::UnlockFile, Key::HttpCaFile];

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
        let (mut keys, mut after) = (BTreeMap::new(), before.clone());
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
                if is_recorded(&given, spec.key) {
                    wanted = value_of(&given, spec.key);
                    entry.value.clone_from(&wanted);
                    entry.displaced = if is_permanent { wanted.clone() } else { own };
                }
                keys.insert(spec.name.to_owned(), entry);
            }
            if wanted != current {
                after = edited(
                    &after,
                    &path,
                    table,
                    last,
                    wanted.and_then(|text| text.parse().ok()),
                )?;
            }
        }
        if layers::resolve(&after, &path, sources).is_err() {
            return Ok(());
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
        if after == before {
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

fn is_recorded(given: &Settings, key: Key) -> bool {
    let value = values::written(&given.config, key);
    let text = value.as_ref().and_then(Value::as_str).unwrap_or_default();
    !UNRECORDED.contains(&key) && !Path::new(text).starts_with(CREDENTIALS)
}

fn value_of(given: &Settings, key: Key) -> Option<String> {
    let mut value = values::written(&given.config, key)?;
    if PATHS.contains(&key) {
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
