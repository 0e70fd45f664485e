//! Invites several accounts to a group at once, optionally with its earlier posts.

use overlane_core::Did;
use overlane_core::identity::AccountKey;
use overlane_core::seal::SealingKey;
use overlane_peer::groups::{Admissions, GROUP_TICKET_URL_MAX_BYTES, Reply};

use super::{Group, GroupTicket, GroupsError};

/// The accounts that [`Group::invite_all`] adds.
#[derive(Debug, Clone, Default)]
#[must_use]
pub struct GroupInvitation {
    members: Vec<AccountKey>,
    hosts: Vec<Did>,
    writers: Vec<Did>,
    history: bool,
    skips_former: bool,
}

impl GroupInvitation {
    /// An invitation for nobody, without the earlier posts.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds an account that can read and post.
    pub fn member(mut self, account: AccountKey) -> Self {
        self.members.push(account);
        self
    }

    /// Adds a member of a table that may also write to it. It may be a member already.
    pub fn writer(mut self, account: AccountKey) -> Self {
        self.writers.push(account.did());
        self.member(account)
    }

    /// Adds an account that stores and serves the posts. It can read them only if it is a member too.
    pub fn host(mut self, account: Did) -> Self {
        self.hosts.push(account);
        self
    }

    /// Whether the members can also read the posts from before their invitation. This
    /// cannot be undone, and applies to accounts that are members already too.
    pub fn history(mut self, history: bool) -> Self {
        self.history = history;
        self
    }

    /// Leaves out the accounts that were removed from the group or have left it, which
    /// [`GroupStatus::former_members`](super::GroupStatus::former_members) lists. Use it when you invite a whole
    /// team or tag.
    pub fn skip_former(mut self) -> Self {
        self.skips_former = true;
        self
    }
}

impl Group {
    /// Finds the public key with which `account` can be [invited](Self::invite). If this node has not seen it, the
    /// account must be online.
    ///
    /// # Errors
    /// [`GroupsError::NoKey`], or [`GroupsError::NoSealingKey`] if the account's type cannot receive group keys.
    pub async fn key_of(&self, account: Did) -> Result<AccountKey, GroupsError> {
        let mut key = self.node.inspect().account_key(account).await;
        if matches!(key, Ok(None)) {
            // An account that is online shows its key in its answer.
            let _ = self.node.ping(account).await;
            key = self.node.inspect().account_key(account).await;
        }
        let key = key
            .map_err(|_| GroupsError::Closed)?
            .ok_or(GroupsError::NoKey { account })?;
        SealingKey::of_account(&key).ok_or(GroupsError::NoSealingKey)?;
        Ok(key)
    }

    /// Adds all accounts of an invitation, or none, and returns the ticket that they all join with.
    /// Accounts that already have their roles are no error, so the call is safe to repeat.
    ///
    /// ```no_run
    /// # use overlane_runtime::{Node, groups::{Group, GroupInvitation}};
    /// # async fn example(node: Node, group: Group) -> Result<(), Box<dyn std::error::Error>> {
    /// let contacts = node.contacts().list();
    /// let sensors = contacts.iter().filter(|contact| contact.tags.contains("sensor"));
    /// let keys = sensors.filter_map(|contact| contact.key.clone());
    /// let invitation = keys.fold(GroupInvitation::new(), GroupInvitation::member);
    /// println!("{}", group.invite_all(invitation.skip_former().history(true)).await?);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Those of [`invite`](Self::invite), or the group would have too many members or hosts.
    pub async fn invite_all(
        &self,
        invitation: GroupInvitation,
    ) -> Result<GroupTicket, GroupsError> {
        let mut admissions = Admissions::default();
        for account in &invitation.members {
            let key = SealingKey::of_account(account).ok_or(GroupsError::NoSealingKey)?;
            admissions.members.insert(account.did(), key);
        }
        admissions.hosts.extend(invitation.hosts);
        admissions.writers = invitation.writers;
        admissions.earlier_posts = invitation.history;
        admissions.skips_former = invitation.skips_former;
        let contacts = self.node.contacts().list();
        for &account in admissions.members.keys().chain(&admissions.hosts) {
            if contacts.refuse_blocked(account).is_err() {
                tracing::warn!(%account, "inviting a blocked account, whose posts this node hides");
            }
        }
        let (groups, group) = (&self.node.parts().groups, self.id);
        let invite =
            groups.command(move |groups, id, now| groups.invite_all(id, group, &admissions, now));
        self.ticket_in(invite.await?)
    }

    /// The ticket of a reply, with this node's address.
    fn ticket_in(&self, reply: Reply) -> Result<GroupTicket, GroupsError> {
        let Reply::Ticket(mut ticket) = reply else {
            return Err(GroupsError::Closed);
        };
        let url = self.node.inspect().current_url();
        ticket.url = url.filter(|url| url.len() <= GROUP_TICKET_URL_MAX_BYTES);
        Ok(*ticket)
    }
}
