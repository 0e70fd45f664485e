//! Publishes the owner's names for its members, and changes or accepts single names.

use std::collections::BTreeMap;
use std::time::Duration;

use overlane_core::Did;
use overlane_core::overlay::NameEntry;
use tokio::time::{sleep, timeout};

use super::{Members, MembershipError, Registrar};
use crate::contacts::{ContactError, name_entry, valid_name};
use crate::runtime::{Clock, WeakDriver};
use crate::{NodeBuilder, NodeError};

/// The pause after a publication, in which a burst of admissions gathers. It is also the first delay of a retry.
const PAUSE: Duration = Duration::from_millis(100);

const RETRY_MAX: Duration = Duration::from_secs(30);

impl NodeBuilder {
    /// Whether this node, while it owns a private overlay, publishes its contact names for the members. They can then
    /// use those names wherever an address is expected. The default is not to.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let hub = overlane_runtime::NodeBuilder::in_memory()?.private().publish_names(true).spawn().await?;
    /// hub.members().rename(hub.did(), "office").await?;
    /// assert_eq!(hub.resolve("office")?.did, hub.did());
    /// assert_eq!(hub.contacts().list().display_name(hub.did()).as_deref(), Some("office"));
    /// # Ok(()) }
    /// ```
    pub fn publish_names(mut self, publishes: bool) -> Self {
        self.overlay.publishes_names = publishes;
        self
    }
}

impl Members {
    /// Whether this node is the owner, and [publishes names](NodeBuilder::publish_names).
    pub fn publishes_names(&self) -> bool {
        self.0.parts().registrar.is_publishing()
    }

    /// As the owner, gives a member or itself a published name. It is also the member's contact name here. A removed
    /// member loses that name.
    ///
    /// # Errors
    /// This node does not [publish names](NodeBuilder::publish_names), the account is no member, or the name is
    /// invalid, in use or like one in use.
    pub async fn rename(&self, member: Did, name: &str) -> Result<(), NodeError> {
        self.await_member(member).await;
        let (registrar, contacts) = (&self.0.parts().registrar, self.0.contacts());
        let membership = self.0.membership().ok_or(MembershipError::NotPrivate)?;
        if !membership.is_owner() {
            return Err(MembershipError::OwnerOnly(membership.owner()).into());
        }
        if !registrar.is_publishing() {
            return Err(ContactError::NamesOff.into());
        }
        membership
            .check(member)
            .map_err(|_| MembershipError::UnknownMember(member))?;
        let (name, list) = (valid_name(name)?, contacts.list());
        contacts.make_available(&name, Some(member)).await?;
        let latest_ms = list
            .published_ms(member)
            .max(list.named_ms(member))
            .max(membership.roster().latest_ms());
        let changed_ms = Clock::wall_ms().max(latest_ms.saturating_add(1));
        let entry = name_entry(member, Some(&name), changed_ms);
        if member != self.0.did() {
            contacts.rename_member(member, name, changed_ms).await?;
        }
        Ok(registrar.publish(vec![entry]).await?)
    }

    /// Accepts that a published name has [moved](ContactError::NameMoved), and returns the account that it now leads
    /// to. A contact of that name is renamed, unless a person has added it. For any other published name, it changes
    /// nothing.
    ///
    /// # Errors
    /// No member has that name, or the change cannot be saved.
    pub async fn accept_name(&self, name: &str) -> Result<Did, NodeError> {
        super::await_name(&self.0, name).await;
        let (membership, name) = (
            self.0.membership().ok_or(MembershipError::NotPrivate)?,
            valid_name(name)?,
        );
        let Some(account) = membership.names().find(&name).map(|held| held.account) else {
            let hint = "no member has this published name".to_owned();
            return Err(ContactError::Unknown { text: name, hint }.into());
        };
        let accepted = self.0.parts().registrar.edit(move |membership, _| {
            membership.accept_name(account);
            Ok(())
        });
        accepted.await?;
        self.0.contacts().yield_name(name).await?;
        Ok(account)
    }
}

impl Registrar {
    pub(super) fn is_publishing(&self) -> bool {
        self.publishes_names()
            && self
                .gate()
                .current()
                .is_some_and(|membership| membership.is_owner())
    }

    /// Keeps the published names in step with the contacts. It never returns.
    pub(super) async fn keep_names_published(&self, driver: WeakDriver) {
        let mut retry = PAUSE;
        loop {
            let mut is_complete = true;
            if self.is_publishing() {
                is_complete = self
                    .publish_contacts(&driver)
                    .await
                    .unwrap_or_else(|error| {
                        tracing::warn!(%error, "cannot publish the members' names; will retry");
                        false
                    });
                sleep(PAUSE).await;
            }
            let woken = self.contacts().names_due().notified();
            if is_complete {
                woken.await;
            } else if timeout(retry, woken).await.is_err() {
                retry = RETRY_MAX.min(2 * retry);
                continue;
            }
            retry = PAUSE;
        }
    }

    /// Returns whether the key of every linked member is published. One is known soon after its link opens.
    async fn publish_contacts(&self, driver: &WeakDriver) -> Result<bool, NodeError> {
        self.contacts().regain_renames().await?;
        let membership = self.gate().current().ok_or(MembershipError::NotPrivate)?;
        let mut entries = self.contacts().list().entries_to_publish(&membership);
        let mut keyless = Vec::from_iter(entries.iter().map(|entry| entry.account));
        keyless.retain(|&did| {
            membership
                .names()
                .entry(did)
                .is_none_or(|entry| entry.key.is_empty())
        });
        let mut keys = known_keys(keyless.clone(), driver)
            .await
            .unwrap_or_default();
        let signer = self.identity().signer();
        keys.insert(
            signer.did(),
            signer.delegation().account().to_protobuf().to_vec(),
        );
        let is_complete = keyless
            .iter()
            .all(|did| keys.contains_key(did) || !self.sightings().is_linked(*did));
        for entry in &mut entries {
            entry.key = keys.remove(&entry.account).unwrap_or_default();
        }
        self.publish(entries).await?;
        Ok(is_complete)
    }

    async fn publish(&self, entries: Vec<NameEntry>) -> Result<(), MembershipError> {
        self.edit(move |membership, signer| {
            membership.publish_names(&entries, signer, Clock::wall_ms())?;
            // The owner need not be told of a move that it has made.
            for entry in &entries {
                let held = membership.names().held_by(entry.account);
                if held.is_some_and(|held| held.moved_from.is_some() && held.name == entry.name) {
                    membership.accept_name(entry.account);
                }
            }
            Ok(())
        })
        .await
    }
}

/// The encoded public keys that the node has seen in traffic.
async fn known_keys(accounts: Vec<Did>, driver: &WeakDriver) -> Option<BTreeMap<Did, Vec<u8>>> {
    let keys = driver.call(move |host, _| {
        let key_of = |did| Some((did, host.peer().account_key(did)?.to_protobuf().to_vec()));
        accounts.into_iter().filter_map(key_of).collect()
    });
    keys.await
}
