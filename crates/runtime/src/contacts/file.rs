//! `contacts.json`, which is replaced atomically on every change.
//!
//! A file that cannot be loaded is an error and never an empty list, which would lift every block.
//! Version 1, which has no tags, is still read, because homes have stored it.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

use overlane_core::Did;
use overlane_core::identity::AccountKey;
use overlane_home::{HomeDir, HomeError};
use serde::{Deserialize, Serialize};

use super::changes::Changes;
use super::claims::Claims;
use super::conflicts::Origin;
use super::guests::Enrolment;
use super::succession::Succession;
use super::{ContactError, ContactList, Identifier, valid_tags};

const VERSION_WITHOUT_TAGS: u32 = 1;

const VERSION: u32 = 2;

#[derive(Serialize, Deserialize)]
struct Stored<T> {
    version: u32,
    contacts: T,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    guests: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    enrolments: BTreeMap<String, Enrolment>,
    #[serde(default, skip_serializing_if = "Succession::is_empty")]
    succession: Succession,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    claims: Claims,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    changes: Changes,
    /// By DID.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    origins: BTreeMap<String, Origin>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    did: String,
    name: Option<String>,
    did_key: Option<String>,
    blocked: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    tags: Vec<String>,
}

pub(super) fn read(path: &Path) -> Result<ContactList, ContactError> {
    match std::fs::read(path) {
        Ok(bytes) => decode(&bytes).map_err(|cause| ContactError::Unreadable {
            path: path.to_owned(),
            cause: cause.to_string(),
        }),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(ContactList::default()),
        Err(error) => Err(HomeError::io("read", path)(error).into()),
    }
}

fn decode(bytes: &[u8]) -> Result<ContactList, Box<dyn std::error::Error>> {
    let text = overlane_os::text::decode(bytes).map_err(|cause| format!("it {cause}"))?;
    let Stored {
        version,
        contacts,
        guests,
        mut enrolments,
        succession,
        claims,
        changes,
        origins,
    } = serde_json::from_str(&text)?;
    if ![VERSION_WITHOUT_TAGS, VERSION].contains(&version) {
        return Err(
            format!("it has format version {version}; use the release that wrote it").into(),
        );
    }
    let mut list = ContactList::default();
    for enrolment in enrolments.values_mut() {
        enrolment.tags = valid_tags(&enrolment.tags)?;
    }
    (list.guests, list.enrolments) = (guests, enrolments);
    (list.succession, list.claims) = (succession, claims);
    list.changes = changes;
    for entry in serde_json::from_value::<Vec<Entry>>(contacts)? {
        let did: Did = entry.did.parse()?;
        let key: Option<AccountKey> = entry.did_key.map(|key| key.parse()).transpose()?;
        if key.as_ref().is_some_and(|key| key.did() != did) || list.get(did).is_some() {
            return Err(format!("{did} is listed twice, or with another account's key").into());
        }
        list.update(did, |it| {
            (it.blocked, it.key) = (entry.blocked, key.clone())
        })?;
        if let Some(name) = &entry.name {
            list.add(name, Identifier { did, key })?;
        }
        list.tag(did.into(), &valid_tags(&entry.tags)?)?;
        match origins.get(&entry.did) {
            Some(&origin) => list.origins.insert(did, origin),
            None => list.origins.remove(&did),
        };
    }
    Ok(list)
}

pub(super) fn write(home: &HomeDir, list: &ContactList) -> Result<(), HomeError> {
    let path = &home.contacts_path();
    let entries = list.iter().map(|contact| Entry {
        did: contact.did.to_string(),
        name: contact.name.clone(),
        did_key: contact.key.as_ref().map(ToString::to_string),
        blocked: contact.blocked,
        tags: contact.tags.iter().cloned().collect(),
    });
    let stored = Stored {
        version: VERSION,
        contacts: entries.collect::<Vec<_>>(),
        guests: list.guests.clone(),
        enrolments: list.enrolments.clone(),
        succession: list.succession.clone(),
        claims: list.claims.clone(),
        changes: list.changes.clone(),
        origins: BTreeMap::from_iter(
            list.origins
                .iter()
                .map(|(did, origin)| (did.to_string(), *origin)),
        ),
    };
    let text = serde_json::to_string_pretty(&stored);
    let text = text.map_err(|error| HomeError::io("write", path)(error.into()))?;
    home.save_file(path, Some(format!("{text}\n").as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const VERSION_1: &str = r#"{"version": 1, "contacts": [
        {"did": "0101010101010101010101010101010101010101", "name": "ann", "did_key": null, "blocked": false},
        {"did": "0202020202020202020202020202020202020202", "name": null, "did_key": null, "blocked": true}]}"#;

    #[test]
    fn golden_version_1_loads_and_survives_a_rewrite() {
        let mut list = decode(VERSION_1.as_bytes()).unwrap();
        assert_eq!(list.name(Did([1; 20])), Some("ann"));
        assert!(!list.accepts(Did([2; 20])));
        let account = overlane_core::identity::Account::ed25519([3; 32].into()).unwrap();
        list.add("cy", account.key().clone().into()).unwrap();
        list.guests.insert("3fa85f6457174562".into(), "dee".into());
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("contacts.json");
        assert!(read(&path).unwrap().is_empty());
        write(&HomeDir::at(dir.path()), &list).unwrap();
        assert_eq!(read(&path).unwrap(), list);
        let text = || std::fs::read_to_string(&path).unwrap();
        list.tag(Did([1; 20]).into(), &["ops".to_owned()]).unwrap();
        write(&HomeDir::at(dir.path()), &list).unwrap();
        assert_eq!(read(&path).unwrap(), list);
        assert!(text().contains("\"version\": 2"));
    }

    #[test]
    fn a_damaged_or_later_file_is_an_error() {
        for end in 0..VERSION_1.len() {
            assert!(decode(&VERSION_1.as_bytes()[..end]).is_err(), "{end}");
        }
        for (from, to) in [
            ("\": 1,", "\": 3,"),
            ("02", "01"),
            ("ann", "a n"),
            ("blocked", "blocke"),
        ] {
            assert!(
                decode(VERSION_1.replace(from, to).as_bytes()).is_err(),
                "{to}"
            );
        }
    }
}
