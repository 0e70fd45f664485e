//! Changes the team's directory, and keeps it complete.

use std::collections::BTreeMap;
use std::time::Duration;

use overlane_core::Did;
use tokio::time::{sleep, timeout};

use super::{
    Invitation, InviteOptions, Members, Membership, MembershipError, Name, Registrar, SetAsideMail,
};
use crate::NodeError;
use crate::contacts::{ContactError, ContactList, valid_name, valid_tags};
use crate::runtime::{Clock, WeakDriver};

/// The pause after a publication, in which a burst of admissions gathers. It is also the first delay of a retry.
const PAUSE: Duration = Duration::from_millis(100);

const RETRY_MAX: Duration = Duration::from_secs(30);

/// The result of [`Members::replace`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Replacement {
    /// The ticket for the new machine. It is confining if the old one was confined.
    pub invitation: Invitation,
    /// The name that it gives.
    pub name: String,
    /// The tags that it gives.
    pub tags: Vec<String>,
    /// The old machine's uncollected mail, which the servers have set aside.
    pub set_aside_mail: SetAsideMail,
    /// The messages to the old machine in this node's outbox; `None` if the outbox was not read.
    pub backlog: Option<u64>,
    /// The names of the groups that the old machine owned, as far as this node knows them. They must be created again.
    pub groups: Vec<String>,
}

/// The result of [`Members::import`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Import {
    /// The members whose contacts are now in the directory.
    pub imported: Vec<Did>,
    /// Those whose name is not available there, or that would have too many tags. They stay contacts.
    pub skipped: Vec<Did>,
}

/// # The directory
/// Each change is durable on return. It fails with [`NodeError::Membership`] unless this node is the owner or an
/// administrator and the account is a member, and with [`NodeError::Contacts`] for an invalid name or tag.
impl Members {
    /// Gives a member or this node a name. A removed member loses that name.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let hub = overlane_runtime::NodeBuilder::in_memory()?.team().spawn().await?;
    /// hub.members().rename(hub.did(), "office").await?;
    /// assert_eq!(hub.resolve("office")?.did, hub.did());
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Also if the name is in use, looks like one in use, or is promised by an invitation.
    pub async fn rename(&self, member: Did, name: &str) -> Result<(), NodeError> {
        let name = Name::new(&valid_name(name)?);
        self.edit_directory(move |team, signer, now_ms| team.rename(member, &name, signer, now_ms))
            .await
    }

    /// Gives a member tags.
    ///
    /// # Errors
    /// Also if it would have more than [`TAGS_MAX`](crate::contacts::TAGS_MAX).
    pub async fn tag(
        &self,
        member: Did,
        tags: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Result<(), NodeError> {
        let tags = valid_tags(tags)?;
        self.edit_directory(move |team, signer, now_ms| team.tag(member, &tags, signer, now_ms))
            .await
    }

    /// Takes tags from a member. Its local tags as a contact stay.
    ///
    /// # Errors
    /// Those of every change.
    pub async fn untag(
        &self,
        member: Did,
        tags: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Result<(), NodeError> {
        let tags = valid_tags(tags)?;
        self.edit_directory(move |team, signer, now_ms| team.untag(member, &tags, signer, now_ms))
            .await
    }

    /// [Removes](Self::remove) a member, and issues a ticket with its name, tags and confinement. Members follow the
    /// name to the machine that joins with it. Only the lifetime, URLs and server of `options` count. With
    /// `keeps_invitation`, the ticket that admitted the member stays valid for others.
    ///
    /// # Cancel safety
    /// Until the new machine has joined, a repeat issues another ticket and revokes the earlier one.
    ///
    /// # Errors
    /// Also if the member has no name in the directory. Nothing has changed then.
    pub async fn replace(
        &self,
        member: Did,
        options: InviteOptions,
        keeps_invitation: bool,
    ) -> Result<Replacement, NodeError> {
        self.ready().await;
        let team = self.0.membership().ok_or(MembershipError::NotPrivate)?;
        let entry = team.names().entry(member);
        let entry = entry.ok_or(MembershipError::Unlisted(member))?;
        let contacts = self.0.contacts().list();
        let options = options.confined(entry.enrolment.is_confined);
        // The removal makes this node forget the rules that the member has signed.
        let for_tags = self.0.inspect().tag_groups().await.unwrap_or_default();
        let for_tags = for_tags.into_iter();
        let for_tags = for_tags.map(|group| (group.group, (group.owner, group.name)));
        let invitation = self
            .0
            .issue(&options, move |team, invitation, signer, now_ms| {
                if !keeps_invitation {
                    contacts.close_old_tickets(team, member);
                }
                team.replace(member, invitation, keeps_invitation, signer, now_ms)
            });
        let invitation = invitation.await?;
        self.warn_of_open_invitations(member);
        // The ticket cannot be retrieved again, so no failed store may keep it from the caller.
        let mail = self.administration().set_aside_mail(member).await;
        let joined = self.0.groups().await.unwrap_or_default().into_iter();
        let joined = joined.map(|group| (group.group, (group.owner, group.name)));
        let groups = BTreeMap::from_iter(for_tags.chain(joined)).into_values();
        let mut members = self.list().await.unwrap_or_default().into_iter();
        Ok(Replacement {
            invitation,
            name: entry.name.clone(),
            tags: entry.tags().map(str::to_owned).collect(),
            set_aside_mail: mail.unwrap_or_default(),
            backlog: members
                .find(|listed| listed.did == member)
                .and_then(|listed| listed.backlog),
            groups: groups
                .filter_map(|(owner, name)| (owner == member).then_some(name))
                .collect(),
        })
    }

    /// Publishes the names and tags that this node's contacts have for members, and those of its tickets from
    /// earlier releases. A member keeps a name that the directory has. The contacts that the directory then repeats
    /// are dropped.
    ///
    /// # Errors
    /// Also if the contacts cannot be saved. A repeat completes the import.
    pub async fn import(&self) -> Result<Import, NodeError> {
        self.ready().await;
        let list = self.0.contacts().list();
        let contacts = std::sync::Arc::clone(&list);
        self.edit_directory(move |team, signer, now_ms| {
            team.require_governor()?;
            import_tickets(team, &contacts, now_ms);
            for contact in contacts.iter() {
                let Some(name) = contact.name.as_deref().map(Name::new) else {
                    continue;
                };
                let tags = contacts.tags(contact.did);
                // Any other error has changed nothing, and shows in the result.
                if let Err(error @ (MembershipError::Signing(_) | MembershipError::Backlog)) =
                    team.import(contact.did, &name, &tags, signer, now_ms)
                {
                    return Err(error);
                }
            }
            Ok(())
        })
        .await?;
        let team = self.0.membership().ok_or(MembershipError::NotPrivate)?;
        let mut import = Import::default();
        for contact in list.iter().filter(|contact| contact.name.is_some()) {
            let is_listed = team.names().entry(contact.did).is_some_and(|entry| {
                !entry.name.is_empty() && contact.tags.iter().all(|tag| entry.has_marked(tag))
            });
            match team.check(contact.did) {
                Ok(()) if is_listed => import.imported.push(contact.did),
                Ok(()) => import.skipped.push(contact.did),
                Err(_) => {}
            }
        }
        self.0
            .contacts()
            .finish_import(import.imported.clone())
            .await?;
        Ok(import)
    }

    /// Agrees to follow the moves of names that administrators order. Only a node that joined with an earlier release
    /// needs this, and only once.
    ///
    /// # Errors
    /// The node is in no team, or the change cannot be saved.
    pub async fn follow_moves(&self) -> Result<(), NodeError> {
        let agreed = self.0.parts().registrar.edit(|membership, _| {
            membership.follow_moves();
            Ok(())
        });
        Ok(agreed.await?)
    }

    /// Accepts that a name has [moved](ContactError::NameMoved), agrees to [follow moves](Self::follow_moves), and
    /// returns the account that has the name. A contact that it has moved from becomes `NAME-old`.
    ///
    /// # Errors
    /// No member has that name, or the change cannot be saved.
    pub async fn accept_name(&self, name: &str) -> Result<Did, NodeError> {
        super::await_name(&self.0, name).await;
        let membership = self.0.membership().ok_or(MembershipError::NotPrivate)?;
        let name = valid_name(name)?;
        let Some(account) = membership.names().find(&name).map(|held| held.account) else {
            let hint = "no member has this published name".to_owned();
            return Err(ContactError::Unknown { text: name, hint }.into());
        };
        let accepted = self.0.parts().registrar.edit(move |membership, _| {
            membership.accept_name(account);
            membership.follow_moves();
            Ok(())
        });
        accepted.await?;
        self.0.contacts().yield_name(name).await?;
        Ok(account)
    }

    /// Another administrator may have changed the directory while this node was off.
    async fn edit_directory(
        &self,
        change: impl super::administration::Change,
    ) -> Result<(), NodeError> {
        if self.0.membership().is_some_and(|team| team.follows_names()) {
            self.ready().await;
        }
        self.administration().edit(change).await
    }
}

fn import_tickets(team: &mut Membership, contacts: &ContactList, now_ms: u64) {
    for issued in team.invitations().to_vec() {
        let local = contacts.local_terms(issued.id());
        if issued.is_private || !local.1.is_empty() {
            let name = local.0.map(Name::new).or(issued.name.clone());
            let is_available = |name: &Name| {
                issued.name.as_ref() == Some(name)
                    || team.check_available(name, None, now_ms).is_ok()
            };
            let name = name.filter(is_available);
            if let Err(error) = team.label_invitation(issued.id(), name, local.1.to_vec(), now_ms) {
                tracing::warn!(id = %issued.id(), %error, "cannot import an invitation");
            }
        }
    }
}

impl Registrar {
    /// Signs what the directory lacks, while this node governs. It never returns.
    pub(super) async fn maintain_directory(&self, driver: WeakDriver) {
        let mut retry = PAUSE;
        loop {
            let mut is_complete = true;
            if self.gate().governs(self.identity().did()) {
                is_complete = self
                    .complete_directory(&driver)
                    .await
                    .unwrap_or_else(|error| {
                        tracing::warn!(%error, "cannot update the directory; will retry");
                        false
                    });
                sleep(PAUSE).await;
            }
            let woken = self.directory_due().notified();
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
    async fn complete_directory(&self, driver: &WeakDriver) -> Result<bool, NodeError> {
        let team = self.gate().current().ok_or(MembershipError::NotPrivate)?;
        let mut keyless = Vec::from_iter(team.roster().entries().map(|(did, _)| did));
        keyless.retain(|&did| {
            team.check(did).is_ok()
                && team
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
        let own_name = self.contacts().list().own_name().map(valid_name);
        let own_name = own_name.and_then(Result::ok).map(|name| Name::new(&name));
        self.edit(move |team, signer| {
            team.maintain_directory(own_name.as_ref(), &keys, signer, Clock::wall_ms())
        })
        .await?;
        Ok(is_complete)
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
