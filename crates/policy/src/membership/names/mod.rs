//! A team's directory, as one node sees it: each member's name, tags and confinement.
//!
//! The owner and the administrators sign pages of entries. A node merges each account's entries, and keeps the pages
//! that add something.
//!
//! Invariants:
//!
//! - The entries do not depend on the order in which pages arrive. An old page, or one that a restored administrator
//!   signs from old entries, therefore undoes no change. The roster alone says who is removed.
//! - A name that two members have leads to neither, unless an administrator chose it for only one of them.
//! - A node pins each name to the first account that it sees hold it. The name then moves only by an administrator's
//!   order, or when the user accepts the move.

mod edits;
mod gossip;
mod name;
mod pages;
mod queries;

use std::sync::{Arc, OnceLock};

use overlane_core::Did;
use overlane_core::identity::AccountKey;
use overlane_core::ordered::OrderedMap;
use overlane_core::overlay::{
    NAME_PAGES_MAX, NameEntry, NamePageId, ROSTER_ENTRIES_MAX, Roster, SignedNames,
};
use overlane_core::wire::cbor::{CborError, Reader, Writer, record};

pub use gossip::NameGossip;
pub use name::{FORMER_SUFFIX, NAME_MAX_CHARS, Name, folded_name, is_name, is_publishable};
use pages::Pages;

use super::Membership;
use super::authority::Authority;

/// The most names whose accounts a node remembers. The oldest one that is out of use is evicted.
pub const NAME_PINS_MAX: usize = 4_096;

/// The most former holders that a node remembers for one name.
const FORMER_MAX: usize = 16;

const _: () = assert!(2 * ROSTER_ENTRIES_MAX < NAME_PINS_MAX);

/// A published name and its holder.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PublishedName {
    /// The name, in lower case.
    pub name: String,
    /// The account that has it.
    pub account: Did,
    /// The other account that this node knew by this name, or by a look-alike. The name is unusable meanwhile.
    pub moved_from: Option<Did>,
    /// Another member that has this name too, or a look-alike. The name is unusable until one of them is renamed.
    pub rival: Option<Did>,
}

/// A [`PublishedName`] without its text.
struct Holder {
    account: Did,
    moved_from: Option<Did>,
    rival: Option<Did>,
}

impl Holder {
    fn is(&self, held: &PublishedName) -> bool {
        (self.account, self.moved_from, self.rival) == (held.account, held.moved_from, held.rival)
    }

    fn of(&self, name: &str) -> PublishedName {
        PublishedName {
            name: name.to_owned(),
            account: self.account,
            moved_from: self.moved_from,
            rival: self.rival,
        }
    }
}

record! {
    /// The account that a name leads to on this node.
    #[derive(Debug, Clone, PartialEq, Eq)]
    struct Pin {
        name: String,
        shape: u64,
        account: Did,
        since_ms: u64,
        /// The accounts that it has led to before, oldest first.
        former: Vec<Did> [max FORMER_MAX],
    }
}

impl Pin {
    fn of(entry: &NameEntry) -> Self {
        Self {
            name: entry.name.clone(),
            shape: entry.shape,
            account: entry.account,
            since_ms: entry.since_ms,
            former: Vec::new(),
        }
    }
}

record! {
    /// The issuer of the ticket that this node joined with.
    #[derive(Debug, Clone, PartialEq, Eq)]
    struct Inviter {
        account: Did,
        /// Its name in the ticket, or none. It serves until the directory has one, such as before the first link.
        name: String,
    }
}

/// The directory of a team.
// Every change of membership copies this value, so its maps share their keys and values.
#[derive(Debug, Clone, Default)]
pub struct PublishedNames {
    pages: Pages,
    pins: OrderedMap<Arc<str>, Arc<Pin>>,
    inviter: Option<Inviter>,
    /// Whether this node joined when every move needed its consent, and has not agreed to follow them since.
    needs_consent: bool,
    /// Each account's merged entry.
    entries: Entries,
    holders: OrderedMap<Arc<str>, Arc<PublishedName>>,
}

type Entries = OrderedMap<Did, Arc<Listed>>;

#[derive(Debug)]
struct Listed {
    entry: NameEntry,
    /// Decoded on first use, because that decompresses a curve point.
    key: OnceLock<Option<Box<AccountKey>>>,
}

impl Listed {
    fn new(entry: NameEntry) -> Arc<Self> {
        let key = OnceLock::new();
        Arc::new(Self { entry, key })
    }
}

/// The other fields follow from these and the roster.
impl PartialEq for PublishedNames {
    fn eq(&self, other: &Self) -> bool {
        self.pages.ids().eq(other.pages.ids())
            && self.pins == other.pins
            && self.inviter == other.inviter
            && self.needs_consent == other.needs_consent
    }
}

impl Eq for PublishedNames {}

impl PublishedNames {
    /// Whether this node has never had an entry.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.pins.is_empty()
    }

    /// All names in alphabetical order, including the unusable ones. A removed member keeps its name on the nodes
    /// that knew it, until a member gets that name.
    pub fn iter(&self) -> impl Iterator<Item = &PublishedName> {
        self.holders.values().map(Arc::as_ref)
    }

    /// Looks up a name, in any case. It may be unusable, which [`Membership::account_named`] checks.
    pub fn find(&self, name: &str) -> Option<&PublishedName> {
        self.holders.get(&*folded_name(name)).map(Arc::as_ref)
    }

    /// The name that an account holds, even if it is unusable.
    pub fn held_by(&self, account: Did) -> Option<&PublishedName> {
        let listed = self.entry(account).map(|entry| &entry.name);
        let listed = listed.filter(|name| !name.is_empty());
        let name = listed.or(self.inviter.as_ref().map(|inviter| &inviter.name))?;
        let held = self.holders.get(&**name).map(Arc::as_ref);
        held.filter(|held| held.account == account)
    }

    /// The name to show for an account. An unusable one is not shown.
    pub fn name(&self, account: Did) -> Option<&str> {
        let held = self.held_by(account)?;
        (held.moved_from.is_none() && held.rival.is_none()).then_some(held.name.as_str())
    }

    /// The present name of the account that this node knew by `former`.
    pub fn renamed(&self, former: &str) -> Option<&str> {
        self.name(self.pins.get(&*folded_name(former))?.account)
    }

    /// The accounts that a name has led to on this node before its present holder got it, oldest first.
    pub fn former_holders(&self, name: &str) -> impl Iterator<Item = Did> + use<'_> {
        let pin = self.pins.get(&*folded_name(name));
        let pending = self.find(name).and_then(|held| held.moved_from);
        let followed = pin.into_iter().flat_map(|pin| pin.former.iter().copied());
        followed.chain(pending)
    }

    /// Whether this node joined with an earlier release, and has yet to [agree](Membership::follow_moves) to follow
    /// the moves that administrators order.
    pub fn needs_consent(&self) -> bool {
        self.needs_consent
    }

    /// An account's public key, if it is published.
    pub fn key(&self, account: Did) -> Option<&AccountKey> {
        let Listed { entry, key } = &**self.entries.get(&account)?;
        let decode = || {
            let key = AccountKey::from_protobuf(&entry.key).ok()?;
            (key.did() == account).then(|| Box::new(key))
        };
        key.get_or_init(decode).as_deref()
    }

    /// An account's entry, whether or not it holds the name in it.
    pub fn entry(&self, account: Did) -> Option<&NameEntry> {
        self.entries.get(&account).map(|listed| &listed.entry)
    }

    /// Every account's entry.
    pub fn entries(&self) -> impl Iterator<Item = &NameEntry> {
        self.entries.values().map(|listed| &listed.entry)
    }

    /// The pages that an account has signed.
    pub fn pages_of(&self, signer: Did) -> impl Iterator<Item = NamePageId> {
        self.pages.signed_by(signer)
    }

    /// Whether any page has an entry of `account`, even one that does not count.
    pub(super) fn mentions(&self, account: Did) -> bool {
        let mut entries = self.pages.signed().flat_map(|page| &page.subject().entries);
        entries.any(|entry| entry.account == account)
    }

    pub(super) fn inviter(&self) -> Option<Did> {
        self.inviter.as_ref().map(|inviter| inviter.account)
    }

    pub(super) fn set_inviter(&mut self, account: Did) {
        let name = String::new();
        self.inviter = Some(Inviter { account, name });
    }

    /// Logs each name that has got another holder since `before`.
    pub(super) fn log_moves(&self, before: &Self) {
        if std::ptr::eq(self, before) {
            return;
        }
        for (name, held) in self.holders.iter().filter(|(_, held)| held.rival.is_none()) {
            if let Some(pin) = before.pins.get(&**name)
                && pin.account != held.account
                && before.holders.get(&**name) != Some(held)
            {
                let is_followed = held.moved_from.is_none();
                tracing::warn!(name = held.name, from = %pin.account, to = %held.account, is_followed, "a name has moved");
            }
        }
    }

    /// Recomputes the holders from the entries, pins new names and follows ordered moves.
    fn assign(&mut self, authority: &Authority, roster: &Roster) {
        let owner = authority.owner();
        let is_member = |account| account == owner || !roster.standing(account).removed;
        let is_former_owner = |account| {
            let standing = roster.standing(account);
            standing.removed && authority.recovered_ms() == Some(standing.since_ms)
        };
        let mut named = OrderedMap::new();
        for entry in self.entries.values().map(|listed| &listed.entry) {
            if is_publishable(&entry.name) {
                named.insert((entry.shape, entry.account), entry);
            }
        }
        let named = Vec::from_iter(named.values().copied());
        let by_shape =
            OrderedMap::from_iter(self.pins.values().map(|pin| (pin.shape, pin.account)));
        let stand_in = self.inviter.as_ref().filter(|inviter| {
            let listed = self.entries.get(&inviter.account);
            is_publishable(&inviter.name)
                && listed.is_none_or(|listed| listed.entry.name.is_empty())
        });
        let mut holders = OrderedMap::<&str, Holder>::new();
        let mut pinned = Vec::new();
        let mut claims = Vec::new();
        for entries in named.chunk_by(|one, other| one.shape == other.shape) {
            // An administrator's choice beats a newcomer's own, even if that member has been removed.
            let is_ordered = entries.iter().any(|entry| entry.is_ordered);
            entries.clone_into(&mut claims);
            claims.retain(|entry| entry.is_ordered == is_ordered && is_member(entry.account));
            if claims.is_empty() {
                claims.extend(entries.iter().find(|entry| {
                    let pin = self.pins.get(&*entry.name);
                    !is_member(entry.account) && pin.is_some_and(|pin| pin.account == entry.account)
                }));
            }
            for &entry in &claims {
                let account = entry.account;
                if let Some(held) = holders.get_mut(&*entry.name) {
                    held.rival.get_or_insert(account);
                    continue;
                }
                let rival = claims
                    .iter()
                    .map(|other| other.account)
                    .find(|other| *other != account);
                let pin = self.pins.get(&*entry.name).map(|pin| pin.account);
                let invited_by = stand_in.filter(|inviter| inviter.name == entry.name);
                let known = pin
                    .or(by_shape.get(&entry.shape).copied())
                    .or(invited_by.map(|inviter| inviter.account));
                let from = known.filter(|known| *known != account && rival.is_none());
                // A former owner's name has always passed to its successor without consent.
                let is_succession = account == owner && from.is_some_and(is_former_owner);
                let is_followed = entry.is_ordered && (!self.needs_consent || is_succession);
                let moved_from = if is_followed { None } else { from };
                if rival.is_none() && moved_from.is_none() && pin != Some(account) {
                    pinned.push((Pin::of(entry), from));
                }
                let holder = Holder {
                    account,
                    moved_from,
                    rival,
                };
                holders.insert(&entry.name, holder);
            }
        }
        if let Some(Inviter { account, name }) = stand_in
            && !self.pins.contains_key(&**name)
        {
            let holder = Holder {
                account: *account,
                moved_from: None,
                rival: None,
            };
            holders.entry(name).or_insert(holder);
        }
        // Few holders change, and the others keep their memory.
        self.holders.retain(|name, held| {
            let is_same = holders.get(&**name).is_some_and(|holder| holder.is(held));
            is_same && holders.remove(&**name).is_some()
        });
        for (&name, holder) in &holders {
            self.holders.insert(name.into(), Arc::new(holder.of(name)));
        }
        let shapes = Vec::from_iter(named.iter().map(|entry| entry.shape));
        for (pin, from) in pinned {
            self.pin(pin, from);
        }
        while self.pins.len() > NAME_PINS_MAX
            && let Some(oldest) = (self.pins.values())
                .min_by_key(|pin| (shapes.binary_search(&pin.shape).is_ok(), pin.since_ms))
                .map(|pin| pin.name.clone())
        {
            self.pins.remove(&*oldest);
        }
    }

    /// Pins a name, which may have moved `from` another account.
    fn pin(&mut self, mut pin: Pin, from: Option<Did>) {
        if let Some(from) = from {
            if let Some(old) = self.pins.remove(&*pin.name) {
                pin.former.extend(&old.former);
            }
            pin.former
                .retain(|former| ![pin.account, from].contains(former));
            pin.former.push(from);
            pin.former
                .drain(..pin.former.len().saturating_sub(FORMER_MAX));
            self.pins
                .retain(|_, other| other.shape != pin.shape || other.account == pin.account);
        }
        self.pins.insert(pin.name.as_str().into(), Arc::new(pin));
    }

    /// Writes four items.
    pub(super) fn encode(&self, writer: &mut Writer) {
        writer.list(&Vec::from_iter(self.pages.signed().cloned()));
        writer.list(&Vec::from_iter(
            self.pins.values().map(|pin| Pin::clone(pin)),
        ));
        writer.value(&self.inviter).boolean(self.needs_consent);
    }

    /// Reads what [`encode`](Self::encode) wrote.
    pub(super) fn decode(reader: &mut Reader<'_>) -> Result<Self, CborError> {
        let mut names = Self::saved(reader.list(NAME_PAGES_MAX)?, reader.list(NAME_PINS_MAX)?);
        names.inviter = reader.value()?;
        names.needs_consent = reader.boolean()?;
        Ok(names)
    }

    /// Reads the pages and the pins of version 5 of the membership file.
    pub(super) fn decode_version_5(reader: &mut Reader<'_>) -> Result<Self, CborError> {
        let pages = reader.list(NAME_PAGES_MAX)?;
        let pins = reader.list::<NameEntry>(NAME_PINS_MAX)?;
        Ok(Self::saved(pages, pins.iter().map(Pin::of).collect()))
    }

    /// The pages were verified before they were saved.
    fn saved(pages: Vec<SignedNames>, pins: Vec<Pin>) -> Self {
        let mut names = Self::default();
        for page in pages {
            names.pages.insert(page);
        }
        for pin in pins {
            names.pin(pin, None);
        }
        names
    }
}

impl Membership {
    /// The team's directory. A confined node has only its own entry and the administrators'.
    pub fn names(&self) -> &PublishedNames {
        &self.names
    }

    /// Whether another node can change what this one's names mean.
    pub fn follows_names(&self) -> bool {
        !self.is_closed() && (!self.is_owner() || self.admins().next().is_some())
    }

    /// Lets the name in the ticket of `inviter` lead to it until the directory names it.
    pub fn name_inviter(&mut self, inviter: Did, name: &str) {
        if self.names.inviter() == Some(inviter) {
            let name = folded_name(name);
            Arc::make_mut(&mut self.names).inviter = Some(Inviter {
                account: inviter,
                name,
            });
            self.refresh_names();
        }
    }

    /// Accepts that the name which `account` holds has moved to it.
    pub fn accept_name(&mut self, account: Did) {
        if let Some(from) = self.names.held_by(account).and_then(|held| held.moved_from)
            && let Some(pin) = self.names.entry(account).map(Pin::of)
        {
            Arc::make_mut(&mut self.names).pin(pin, Some(from));
            self.refresh_names();
        }
    }

    /// Agrees to follow the moves that administrators order, including those that wait.
    pub fn follow_moves(&mut self) {
        if self.names.needs_consent {
            Arc::make_mut(&mut self.names).needs_consent = false;
            self.refresh_names();
        }
    }

    /// Keeps the promises of the releases before the directory: moves needed consent, and guests' names were private
    /// unless a setting said otherwise.
    pub(super) fn migrate_names(&mut self) {
        let is_owner = self.is_owner();
        for issued in &mut self.invitations.0 {
            issued.is_private = true;
        }
        Arc::make_mut(&mut self.names).needs_consent = !is_owner;
    }

    /// Follows a change of the pages, the roster, the charter or the confinement.
    pub(super) fn refresh_names(&mut self) {
        let confined = self.is_confined().then_some(self.account);
        let names = Arc::make_mut(&mut self.names);
        names.entries = names.pages.merge(&self.authority, &self.roster, confined);
        names.assign(&self.authority, &self.roster);
        self.follow_tickets();
    }
}
