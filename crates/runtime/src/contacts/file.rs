//! `contacts.json`, which is replaced atomically on every change.
//!
//! A file that cannot be loaded is an error and never an empty list, which would lift every block.
//! Versions 1 and 2 are still read, because homes have stored them. Their records of certificates are ignored.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

use overlane_core::Did;
use overlane_core::identity::AccountKey;
use overlane_home::{HomeDir, HomeError};
use serde::{Deserialize, Serialize};

use super::upgrade::Enrolment;
use super::{ContactError, ContactList, Identifier, valid_tags};

const VERSION: u32 = 3;

#[derive(Serialize, Deserialize)]
struct Stored<T> {
    version: u32,
    contacts: T,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    guests: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    enrolments: BTreeMap<String, Enrolment>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    provisional: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    introduced: Vec<String>,
    /// In version 2, by DID: `derived` for a contact that no person has added.
    #[serde(default, skip_serializing)]
    origins: BTreeMap<String, String>,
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
        mut provisional,
        introduced,
        origins,
    } = serde_json::from_str(&text)?;
    if !(1..=VERSION).contains(&version) {
        return Err(
            format!("it has format version {version}; use the release that wrote it").into(),
        );
    }
    let mut list = ContactList::default();
    for enrolment in enrolments.values_mut() {
        enrolment.tags = valid_tags(&enrolment.tags)?;
    }
    list.inherited.guests = guests;
    list.inherited.enrolments = enrolments;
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
    }
    provisional.extend(
        origins
            .into_iter()
            .filter(|(_, origin)| origin == "derived")
            .map(|(did, _)| did),
    );
    for did in provisional {
        let did = did.parse()?;
        let is_named = list.name(did).is_some();
        list.inherited.provisional.extend(is_named.then_some(did));
    }
    for did in introduced {
        list.inherited.introduced.insert(did.parse()?);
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
        guests: list.inherited.guests.clone(),
        enrolments: list.inherited.enrolments.clone(),
        provisional: list
            .inherited
            .provisional
            .iter()
            .map(Did::to_string)
            .collect(),
        introduced: list
            .inherited
            .introduced
            .iter()
            .map(Did::to_string)
            .collect(),
        origins: BTreeMap::new(),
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
        list.inherited.provisional.insert(Did([1; 20]));
        list.inherited.introduced.insert(Did([4; 20]));
        list.inherited
            .guests
            .insert("3fa85f6457174562".into(), "dee".into());
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("contacts.json");
        assert!(read(&path).unwrap().is_empty());
        write(&HomeDir::at(dir.path()), &list).unwrap();
        assert_eq!(read(&path).unwrap(), list);
        let text = || std::fs::read_to_string(&path).unwrap();
        list.tag(Did([1; 20]).into(), &["ops".to_owned()]).unwrap();
        write(&HomeDir::at(dir.path()), &list).unwrap();
        assert_eq!(read(&path).unwrap(), list);
        assert!(text().contains("\"version\": 3"));
    }

    #[test]
    fn a_damaged_or_later_file_is_an_error() {
        for end in 0..VERSION_1.len() {
            assert!(decode(&VERSION_1.as_bytes()[..end]).is_err(), "{end}");
        }
        for (from, to) in [
            ("\": 1,", "\": 4,"),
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
