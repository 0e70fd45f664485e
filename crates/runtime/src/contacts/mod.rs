//! Contacts: local names and tags for accounts, and the decision whose messages a node accepts.
//!
//! A node refuses the messages, mail and reference calls of blocked accounts, and hides their group
//! posts. With [`Accept::Contacts`] it treats every other stranger the same way. It still
//! links to them, forwards their traffic and holds their mail, because the ring depends on that.
//!
//! ```no_run
//! # async fn example(node: overlane_runtime::Node, did: overlane_core::Did)
//! # -> Result<(), Box<dyn std::error::Error>> {
//! node.contacts().add("bob", did).await?;
//! node.message(node.resolve("bob")?.did, "hello").await?;
//! # Ok(()) }
//! ```

mod error;
mod file;
mod identifier;
mod list;
mod published;
mod tags;
mod tickets;
mod upgrade;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use overlane_core::Did;
use overlane_home::HomeDir;
use overlane_peer::membership::Gate;
use overlane_peer::policy::{Decision, Policy};
use parking_lot::{Mutex, RwLock};

use crate::{Node, NodeBuilder};

pub use error::ContactError;
pub use identifier::{Identifier, PREFIX_MAX_DIGITS, PREFIX_MIN_DIGITS};
pub use list::{Accept, CONTACTS_MAX, Contact, ContactList, NAME_MAX_CHARS, valid_name};
pub use overlane_core::overlay::TAGS_MAX;
pub(crate) use published::release_owner_name;
pub use tags::valid_tag;
pub(crate) use tags::valid_tags;
pub(crate) use tickets::name_inviter;
pub use tickets::{named_ticket, ticket_name};
pub(crate) use upgrade::save_guests;

/// A node's contacts. Clones share one list.
///
/// A change is durable when its method returns, and applies to the next message. Each method
/// returns whether it changed anything. A node that was not opened from a home keeps the list in memory.
/// Once the node has stopped, every change fails with [`ContactError::Closed`].
///
/// # Cancel safety
/// A change completes once its future has been polled, and is safe to repeat.
#[derive(Debug, Clone, Default)]
pub struct Contacts(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    list: RwLock<Arc<ContactList>>,
    home: Option<HomeDir>,
    /// Serializes edits, so that readers never wait for the disk. Holds whether the file lacks
    /// some of the list's guests.
    editing: Mutex<bool>,
    /// Whether the node has stopped. It changes only under `editing`.
    is_closed: AtomicBool,
}

impl Contacts {
    /// A snapshot of the list.
    pub fn list(&self) -> Arc<ContactList> {
        Arc::clone(&self.0.list.read())
    }

    /// Names an account, or renames it. The name wins over a published one, and fails once that has moved from this
    /// account to another. A blocked account stays blocked.
    ///
    /// # Errors
    /// The name is invalid or taken, the account is this node's own, the list is full, or it cannot be saved.
    pub async fn add(&self, name: &str, peer: impl Into<Identifier>) -> Result<bool, ContactError> {
        let (name, peer) = (name.to_owned(), peer.into());
        let did = peer.did;
        self.edit(move |list| {
            list.add(&name, peer)?;
            list.inherited.provisional.remove(&did);
            Ok(())
        })
        .await
    }

    /// Removes an account's name and tags on this node. A blocked account stays blocked, and a member keeps its
    /// published name.
    ///
    /// # Errors
    /// The list cannot be saved.
    pub async fn remove(&self, did: Did) -> Result<bool, ContactError> {
        self.edit(move |list| list.update(did, |contact| contact.name = None))
            .await
    }

    /// Blocks an account, whether or not it has a name.
    ///
    /// # Errors
    /// The account is this node's own, the list is full, or it cannot be saved.
    pub async fn block(&self, did: Did) -> Result<bool, ContactError> {
        self.edit(move |list| list.update(did, |contact| contact.blocked = true))
            .await
    }

    /// Unblocks an account.
    ///
    /// # Errors
    /// The list cannot be saved.
    pub async fn unblock(&self, did: Did) -> Result<bool, ContactError> {
        self.edit(move |list| list.update(did, |contact| contact.blocked = false))
            .await
    }

    async fn edit(
        &self,
        edit: impl FnOnce(&mut ContactList) -> Result<(), ContactError> + Send + 'static,
    ) -> Result<bool, ContactError> {
        let contacts = self.clone();
        let edited = tokio::task::spawn_blocking(move || {
            let mut is_unsaved = contacts.0.editing.lock();
            if contacts.0.is_closed.load(Ordering::Relaxed) {
                return Err(ContactError::Closed);
            }
            let before = contacts.list();
            let mut list = ContactList::clone(&before);
            edit(&mut list)?;
            if list == *before {
                return Ok(false);
            }
            if let Some(home) = &contacts.0.home {
                file::write(home, &list)?;
            }
            contacts.replace(list);
            *is_unsaved = false;
            Ok(true)
        });
        edited.await.map_err(|_| ContactError::Closed)?
    }

    /// Blocks until an edit in progress is saved, and refuses later ones.
    pub(crate) fn close(&self) {
        let _editing = self.0.editing.lock();
        self.0.is_closed.store(true, Ordering::Relaxed);
    }

    /// The home that saves the list, if any.
    pub(crate) fn home(&self) -> Option<&HomeDir> {
        self.0.home.as_ref()
    }

    fn replace(&self, list: ContactList) {
        *self.0.list.write() = Arc::new(list);
    }

    /// Makes the list refuse the senders that `gate` does. Called before the list is shared.
    pub(crate) fn follow(&self, gate: Gate) {
        let mut list = self.0.list.write();
        Arc::make_mut(&mut *list).overlay.0 = gate;
    }

    /// Sets whether a confinement hides posts. Called before the list is shared.
    pub(crate) fn confine_posts(&self, confines: bool) {
        let mut list = self.0.list.write();
        Arc::make_mut(&mut *list).has_unconfined_posts = !confines;
    }

    /// Applies the settings that are not in the file. Called before the list is shared.
    pub(crate) fn configure(&self, own: Did, own_name: Option<String>, accept: Accept) {
        let mut list = ContactList::clone(&self.list());
        (list.own, list.own_name, list.accept) = (Some(own), own_name, accept);
        self.replace(list);
    }
}

impl Policy for Contacts {
    fn before_accept(&self, sender: Did) -> Decision {
        match self.list().accepts(sender) {
            true => Decision::Allow,
            false => Decision::Refuse,
        }
    }
}

impl Contacts {
    /// The contacts with which a test node restarts.
    pub(crate) fn reopened(&self) -> Self {
        Self(Arc::new(Shared {
            list: RwLock::new(self.list()),
            ..Shared::default()
        }))
    }

    /// Reads the contacts of `home`.
    pub(crate) fn load(home: &HomeDir, accept: Accept) -> Result<Contacts, ContactError> {
        let (own, path) = (home.account_key()?.0.did(), home.contacts_path());
        // A running node saves the contacts first, so they are read last. An unreadable membership
        // is reported elsewhere.
        let membership = home.read_membership();
        let contacts = Contacts(Arc::new(Shared {
            list: RwLock::new(Arc::new(file::read(&path)?)),
            home: Some(home.clone()),
            ..Shared::default()
        }));
        contacts.configure(own, None, accept);
        if let Ok(Some(membership)) = membership {
            // The file may lack the latest guests.
            contacts.reconcile(&membership);
            contacts.list().overlay.0.publish(membership);
        }
        Ok(contacts)
    }
}

impl NodeBuilder {
    /// Whose messages the node accepts; [`Accept::Anyone`] by default.
    pub fn accept(mut self, accept: Accept) -> Self {
        self.accept = accept;
        self
    }

    /// The name that this node's tickets give it. It is also the name that the node asks for in a team's
    /// directory, if it is a [valid name](valid_name).
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.name = Some(name.into());
        self
    }
}

/// # Contacts
impl Node {
    /// This node's contacts.
    pub fn contacts(&self) -> &Contacts {
        &self.parts().contacts
    }

    /// Resolves text as [`ContactList::resolve`] does. A prefix can also match a linked or
    /// configured peer, and `self` is this node unless a contact has that name.
    ///
    /// # Errors
    /// The text identifies no account, or several.
    pub fn resolve(&self, text: &str) -> Result<Identifier, ContactError> {
        // Lazy, because only a prefix needs the peers.
        let known = std::iter::once(self).flat_map(|node| node.inspect().known_peers());
        let list = self.contacts().list();
        match text.trim() {
            "self" if list.named("self").is_none() => Ok(list.identify(self.did())),
            _ => list.resolve(text, known),
        }
    }
}
