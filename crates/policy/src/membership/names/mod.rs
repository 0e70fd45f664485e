//! The published names of an overlay's members, as one node sees them.
//!
//! The owner signs pages of entries. A node keeps each account's best entry, and the pages that have one.
//!
//! Invariants:
//!
//! - The entries do not depend on the order in which pages arrive. An old page, or one that a restored owner signs
//!   from old entries, therefore undoes no rename. The roster alone says who is removed.
//! - Of the members whose names look alike, only the one that had its name first holds it.
//! - A node pins each name to the first account that it sees hold it. The name leads to no other account until the
//!   user accepts the move.

mod gossip;
mod pages;
mod queries;

use std::sync::{Arc, OnceLock};

use overlane_core::Did;
use overlane_core::identity::AccountKey;
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::overlay::{NAME_PAGES_MAX, NameEntry, ROSTER_ENTRIES_MAX, Roster, SignedNames};
use overlane_core::wire::cbor::{CborError, Reader, Writer};
use unicode_normalization::char::is_combining_mark;

pub use gossip::NameGossip;
use pages::Pages;

use super::Membership;

/// The most names whose accounts a node remembers. The oldest one that is out of use is evicted.
pub const NAME_PINS_MAX: usize = 4_096;

/// The longest name.
pub const NAME_MAX_CHARS: usize = 32;

/// A name of this many hexadecimal digits could be the start of a DID.
const PREFIX_MIN_DIGITS: usize = 4;

const _: () = assert!(2 * ROSTER_ENTRIES_MAX < NAME_PINS_MAX);

/// The form in which a name is published and compared: lower case, without the dot that `İ` leaves.
pub fn folded_name(name: &str) -> String {
    name.trim().to_lowercase().replace('\u{307}', "")
}

/// Whether a folded name may be published. It is one shell word, and hides neither `self` nor a DID prefix.
pub fn is_publishable(name: &str) -> bool {
    let is_prefix = name.len() >= PREFIX_MIN_DIGITS
        && name
            .trim_end_matches('.')
            .bytes()
            .all(|byte| byte.is_ascii_hexdigit());
    is_name(name) && name != "self" && !is_prefix
}

/// The rule for contact names and published names: one shell word, with nothing that a terminal or a page interprets.
pub fn is_name(name: &str) -> bool {
    name.chars().count() <= NAME_MAX_CHARS
        && name.starts_with(char::is_alphanumeric)
        && name.chars().all(|letter| {
            letter.is_alphanumeric() || "-_.@".contains(letter) || is_visible_mark(letter)
        })
}

/// Many scripts need marks that are not letters, such as a virama or a tone mark. The default-ignorable marks of
/// Unicode are drawn as nothing, so they would let two names look the same.
fn is_visible_mark(letter: char) -> bool {
    let is_ignorable = matches!(
        u32::from(letter),
        0x34f | 0x17b4..=0x17b5 | 0x180b..=0x180f | 0xfe00..=0xfe0f | 0xe0100..=0xe01ef
    );
    is_combining_mark(letter) && !is_ignorable
}

/// A published name and its holder.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PublishedName {
    /// The name, in lower case.
    pub name: String,
    /// The account that the owner has given it to.
    pub account: Did,
    /// The other account that this node knew by this name, or by a look-alike. The name is unusable meanwhile.
    pub moved_from: Option<Did>,
}

/// The names that an overlay's owner has published. They grant nothing.
#[derive(Debug, Clone, Default)]
pub struct PublishedNames {
    pages: Pages,
    /// The entry with which this node first saw each name held.
    pins: OrderedMap<String, NameEntry>,
    /// Each account's best entry.
    entries: OrderedMap<Did, Listed>,
    holders: OrderedMap<String, PublishedName>,
}

#[derive(Debug, Clone)]
struct Listed {
    entry: NameEntry,
    /// Decoded on first use, because that decompresses a curve point.
    key: OnceLock<Option<Box<AccountKey>>>,
}

/// The other fields follow from these and the roster.
impl PartialEq for PublishedNames {
    fn eq(&self, other: &Self) -> bool {
        self.pages.ids().eq(other.pages.ids()) && self.pins == other.pins
    }
}

impl Eq for PublishedNames {}

impl PublishedNames {
    /// Whether this node has never had any.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.pins.is_empty()
    }

    /// All names in alphabetical order, including those that have moved. A removed member keeps its name on the
    /// nodes that knew it, until a member gets that name.
    pub fn iter(&self) -> impl Iterator<Item = &PublishedName> {
        self.holders.values()
    }

    /// Looks up a name, in any case. Check [`moved_from`](PublishedName::moved_from) before using it.
    pub fn find(&self, name: &str) -> Option<&PublishedName> {
        self.holders.get(&folded_name(name))
    }

    /// The name that an account holds, even if it has moved.
    pub fn held_by(&self, account: Did) -> Option<&PublishedName> {
        let held = self.holders.get(&self.entry(account)?.name);
        held.filter(|held| held.account == account)
    }

    /// The name to show for an account. One that has moved is not shown.
    pub fn name(&self, account: Did) -> Option<&str> {
        let held = self.held_by(account)?;
        held.moved_from.is_none().then_some(held.name.as_str())
    }

    /// The present name of the account that this node knew by `former`.
    pub fn renamed(&self, former: &str) -> Option<&str> {
        self.name(self.pins.get(&folded_name(former))?.account)
    }

    /// An account's public key, if the owner has published it.
    pub fn key(&self, account: Did) -> Option<&AccountKey> {
        let Listed { entry, key } = self.entries.get(&account)?;
        let decode = || {
            let key = AccountKey::from_protobuf(&entry.key).ok()?;
            (key.did() == account).then(|| Box::new(key))
        };
        key.get_or_init(decode).as_deref()
    }

    /// An account's entry, whether or not it holds the name in it.
    #[doc(hidden)]
    pub fn entry(&self, account: Did) -> Option<&NameEntry> {
        self.entries.get(&account).map(|listed| &listed.entry)
    }

    /// Every account's entry.
    #[doc(hidden)]
    pub fn entries(&self) -> impl Iterator<Item = &NameEntry> {
        self.entries.values().map(|listed| &listed.entry)
    }

    /// The account that this node knows, or once knew, by a name of this shape.
    #[doc(hidden)]
    pub fn pinned(&self, shape: u64) -> Option<Did> {
        Some(self.pins.values().find(|pin| pin.shape == shape)?.account)
    }

    /// Recomputes the entries and the holders, and pins new names.
    fn refresh(&mut self, owner: Did, roster: &Roster) {
        self.entries.clear();
        let (mut members, mut removed) = (OrderedMap::new(), Vec::new());
        for entry in self.pages.prune(owner, roster) {
            if is_publishable(&entry.name) {
                match entry.account == owner || !roster.standing(entry.account).removed {
                    true => _ = members.insert((entry.since_ms, entry.account), entry.clone()),
                    false => removed.push(entry.clone()),
                }
            }
            let key = OnceLock::new();
            self.entries.insert(entry.account, Listed { entry, key });
        }
        removed.retain(|entry| {
            self.pins
                .get(&entry.name)
                .is_some_and(|pin| pin.account == entry.account)
        });
        let pinned: OrderedMap<u64, Did> = self
            .pins
            .values()
            .map(|pin| (pin.shape, pin.account))
            .collect();
        let mut shapes = OrderedSet::new();
        self.holders.clear();
        for mut entry in members.into_values().chain(removed) {
            if self.holders.contains_key(&entry.name) || !shapes.insert(entry.shape) {
                continue;
            }
            let (name, account) = (entry.name.clone(), entry.account);
            let known = self
                .pins
                .get(&name)
                .map(|pin| &pin.account)
                .or(pinned.get(&entry.shape));
            let moved_from = known.copied().filter(|known| *known != account);
            if moved_from.is_none() {
                entry.key = Vec::new();
                self.pins.entry(name.clone()).or_insert(entry);
            }
            self.holders.insert(
                name.clone(),
                PublishedName {
                    name,
                    account,
                    moved_from,
                },
            );
        }
        while self.pins.len() > NAME_PINS_MAX
            && let Some(oldest) = (self.pins.values())
                .min_by_key(|pin| (shapes.contains(&pin.shape), pin.since_ms))
                .map(|pin| pin.name.clone())
        {
            self.pins.remove(&oldest);
        }
    }

    /// Forgets the other accounts that had the name in `entry`.
    fn unpin(&mut self, entry: &NameEntry) {
        self.pins.retain(|name, pin| {
            pin.account == entry.account || (*name != entry.name && pin.shape != entry.shape)
        });
    }

    /// Writes two items: the pages and the pins.
    pub(super) fn encode(&self, writer: &mut Writer) {
        writer.list(&Vec::from_iter(self.pages.signed().cloned()));
        writer.list(&Vec::from_iter(self.pins.values().cloned()));
    }

    /// Reads what [`encode`](Self::encode) wrote. The pages were verified before they were saved.
    pub(super) fn decode(reader: &mut Reader<'_>) -> Result<Self, CborError> {
        let mut names = Self::default();
        for page in reader.list::<SignedNames>(NAME_PAGES_MAX)? {
            names.pages.insert(page);
        }
        for pin in reader.list::<NameEntry>(NAME_PINS_MAX)? {
            names.pins.insert(pin.name.clone(), pin);
        }
        Ok(names)
    }
}

impl Membership {
    /// The names that the owner has published. A confined node has none.
    pub fn names(&self) -> &PublishedNames {
        &self.names
    }

    /// Accepts that the name which `account` holds has moved to it.
    pub fn accept_name(&mut self, account: Did) {
        let entry = self.names.held_by(account).and(self.names.entry(account));
        if let Some(entry) = entry.cloned() {
            Arc::make_mut(&mut self.names).unpin(&entry);
            self.refresh_names();
        }
    }

    /// Follows a change of the pages, the roster, the owner or the confinement.
    pub(super) fn refresh_names(&mut self) {
        let owner = self.owner();
        if self.is_confined() {
            self.names = Arc::default();
        } else if self.names.pages.ids().next().is_some() {
            Arc::make_mut(&mut self.names).refresh(owner, &self.roster);
        }
    }
}
