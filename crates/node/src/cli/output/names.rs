//! Puts contact names and published names into the output of every command.
//!
//! JSON gains fields beside each DID. Text shows the name instead of the DID, so a suggested
//! command stays valid.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use overlane_core::Did;
use overlane_daemon::api::{annotate, annotates};
use overlane_node::contacts::{ContactList, Contacts};
use overlane_node::home::{Home, Sources};
use serde_json::Value;

use super::{Failure, Report};

/// A long-running command reads the contacts again after this time.
const RELOAD_AFTER: Duration = Duration::from_secs(1);

/// The length of a DID.
const DIGITS: usize = 40;

static HOME: OnceLock<Home> = OnceLock::new();

static LOADED: Mutex<Option<(Instant, Arc<ContactList>)>> = Mutex::new(None);

/// Uses the contacts of this home from now on.
pub(in crate::cli) fn use_home(home: &Home) {
    HOME.get_or_init(|| home.clone());
}

/// The contacts as the home has them.
pub(in crate::cli) fn load(home: &Home) -> Result<Contacts, Failure> {
    let settings = home.settings(&Sources::of_process())?;
    Ok(home.contacts(settings.config.accept)?)
}

/// Output has no names if the contacts cannot be loaded; `contact list` reports why.
pub(in crate::cli) fn current() -> Option<Arc<ContactList>> {
    let home = HOME.get()?;
    let mut loaded = LOADED.lock().unwrap_or_else(PoisonError::into_inner);
    loaded.take_if(|(at, _)| at.elapsed() > RELOAD_AFTER);
    let read = || {
        (
            Instant::now(),
            load(home).map(|it| it.list()).unwrap_or_default(),
        )
    };
    Some(Arc::clone(&loaded.get_or_insert_with(read).1)).filter(|list| annotates(list))
}

/// How a suggested command names the account with this DID.
pub(in crate::cli) fn argument(did: &str) -> String {
    look_up(did, ContactList::display_name).unwrap_or_else(|| did.to_owned())
}

/// How a person reads of the account with this DID. A name that has moved stands only beside another identifier.
pub(in crate::cli) fn label(did: &str) -> String {
    let name = look_up(did, ContactList::display_name);
    let short = name.as_deref().or(did.get(..8)).unwrap_or(did);
    if let Some(moved) = look_up(did, ContactList::moved_name)
        && moved != short
    {
        return format!("{short} (now called {moved})");
    }
    match look_up(did, ContactList::former_name) {
        Some(former) if name.is_none() => format!("{short} (was {former})"),
        _ => name.unwrap_or_else(|| did.to_owned()),
    }
}

pub(in crate::cli) fn look_up(
    did: &str,
    name: fn(&ContactList, Did) -> Option<String>,
) -> Option<String> {
    name(&*current()?, did.parse().ok()?)
}

/// Whether this node refuses the messages of the account with this DID.
pub(in crate::cli) fn is_refused(did: &str) -> bool {
    let known = current().zip(did.parse().ok());
    known.is_some_and(|(list, did)| !list.accepts(did))
}

/// The JSON of a result with names, or `None` if that adds nothing.
pub(super) fn in_json(result: &dyn Report) -> Option<Value> {
    let list = current()?;
    let plain = result.to_value().ok()?;
    let mut value = plain.clone();
    annotate(&mut value, &list);
    (value != plain).then_some(value)
}

/// The text of a result, with names for the contacts that its fields refer to.
pub(super) fn in_text(result: &dyn Report, text: String) -> String {
    let named = |list: Arc<ContactList>| {
        let mut value = result.to_value().ok()?;
        let mut dids = BTreeSet::from_iter(annotate(&mut value, &list));
        let quoted = peer_text(&value);
        dids.retain(|did| !quoted.contains(&did.to_string()));
        // `id` and `status` must print the node's own address. Only among the others does it go by its name.
        let is_among_others = ["author", "members"]
            .iter()
            .any(|field| value.get(field).is_some());
        dids.retain(|did| is_among_others || !list.is_own(*did));
        let name = |did| list.display_name(did).filter(|_| dids.contains(&did));
        Some(replace(&text, name))
    };
    current().and_then(named).unwrap_or(text)
}

/// An error or finding with names for its contacts, except those that it shows as `DID (name)`.
pub(in crate::cli) fn in_message(message: &str) -> String {
    let Some(list) = current() else {
        return message.to_owned();
    };
    replace(message, |did| {
        let name = list.display_name(did).filter(|_| !list.is_own(did))?;
        (!message.contains(&format!("{did} ({name})"))).then_some(name)
    })
}

/// The peers' own texts that are long enough to contain a DID, in lower case. They must be shown unchanged.
fn peer_text(value: &Value) -> String {
    match value {
        Value::Array(items) => items.iter().map(peer_text).collect(),
        Value::Object(fields) => fields
            .iter()
            .map(|field| match (field.0.as_str(), field.1) {
                ("text" | "namespace" | "name", Value::String(text)) if text.len() >= DIGITS => {
                    text.to_ascii_lowercase() + "\n"
                }
                (_, value) => peer_text(value),
            })
            .collect(),
        _ => String::new(),
    }
}

/// Replaces the DIDs that stand alone. Names in a column are padded to the longest of them.
fn replace<N: AsRef<str>>(text: &str, name: impl Fn(Did) -> Option<N>) -> String {
    let (_, longest) = replace_padded(text, &name, 0);
    replace_padded(text, &name, longest).0
}

/// Also returns the length of the longest name in a column.
fn replace_padded<N: AsRef<str>>(
    text: &str,
    name: impl Fn(Did) -> Option<N>,
    width: usize,
) -> (String, usize) {
    let (mut replaced, mut rest) = (String::with_capacity(text.len()), text);
    let mut longest = 0;
    while let Some(letter) = rest.chars().next() {
        if replaced
            .chars()
            .next_back()
            .is_none_or(|it| " \n(".contains(it))
            && let Some((word, after)) = rest.split_at_checked(DIGITS)
            && after.chars().next().is_none_or(|it| " \n,;:)".contains(it))
            && let Some(name) = word.parse().ok().and_then(&name)
        {
            let name = name.as_ref();
            if after.starts_with("  ") {
                longest = longest.max(name.chars().count());
                replaced += &format!("{name:width$}");
            } else {
                replaced += name;
            }
            rest = after;
        } else {
            replaced.push(letter);
            rest = rest.get(letter.len_utf8()..).unwrap_or_default();
        }
    }
    (replaced, longest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_dids_that_stand_alone_become_names() {
        let did = Did([1; 20]);
        let shown = |text: &str| {
            let text = text.replace("DID", &did.to_string());
            replace(&text, |it| (it == did).then_some("ann")).replace(&did.to_string(), "DID")
        };
        assert_eq!(shown("DID answers, via DID; é"), "ann answers, via ann; é");
        assert_eq!(shown("DID  linked"), "ann  linked");
        let rows = format!("{did}  up\n{}  down", Did([2; 20]));
        let rows = replace(&rows, |it| Some(if it == did { "ann" } else { "carol" }));
        assert_eq!(rows, "ann    up\ncarol  down");
        for kept in ["1:DID>DID/application", "DID00", "DID#7"] {
            assert_eq!(shown(kept), kept);
        }
    }
}
