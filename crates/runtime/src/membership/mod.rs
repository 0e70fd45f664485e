//! Private overlays: networks that only invited accounts can link to, route through or store mail in.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use overlane_runtime::membership::InviteOptions;
//! use overlane_runtime::Node;
//!
//! let owner = Node::open("owner").await?;
//! let invitation = owner.invite(InviteOptions::default()).await?;
//!
//! let guest = Node::open("guest").await?;
//! guest.join_ticket(&invitation.to_string()).await?;
//!
//! owner.members().remove(guest.did()).await?;
//! # Ok(()) }
//! ```

mod administration;
mod join;
mod join_status;
mod members;
mod names;
mod presence;
mod ready;
mod refusals;
mod registrar;
mod reverts;
mod servers;
mod sightings;
mod start;
mod tickets;

use std::sync::Arc;
use std::time::Duration;

use overlane_core::identity::Signer;
use overlane_core::{Coded, Did};
use zeroize::Zeroizing;

pub use administration::{Administration, new_recovery_key};
pub use join_status::{JoinStatus, check_ticket};
pub(crate) use members::other_members;
pub(crate) use members::saved_members;
pub use members::{MemberStatus, Members};
pub use names::{Import, Replacement};
pub use overlane_core::overlay::{
    ADMINS_MAX, Anchor, Charter, Invitation, InvitationId, MEMBERS_MAX, NotARecoveryKey, OverlayId,
    RecoveryKey, Roster, Standing,
};
pub use overlane_host::lifecycle::SetAsideMail;
pub use overlane_peer::membership::{
    Denied, INVITATION_LIFETIME_MAX_MS, INVITATIONS_MAX, IssuedInvitation, Membership,
    MembershipError, Mismatch, NAME_PINS_MAX, Name, PublishedName, PublishedNames,
};
pub(crate) use ready::{await_name, awaits_name};
pub use refusals::{REFUSALS_MAX, RefusedNode};
pub(crate) use registrar::Registrar;
pub(crate) use servers::keep_pass;
pub(crate) use start::{Choice, Openness, at_start, or_founded, refuse_restored_founder};

use crate::contacts::{valid_name, valid_tags};
use crate::runtime::Clock;
use crate::{Node, NodeBuilder, NodeError};

/// Keeps a node's [`Membership`] across restarts. Both methods may block.
pub trait MembershipStore: Send + 'static {
    /// The membership that was saved last, if any.
    ///
    /// # Errors
    /// [`MembershipError::Unreadable`]. The node does not start then.
    fn load(&mut self) -> Result<Option<Membership>, MembershipError>;

    /// Replaces the saved membership atomically, and returns once that is durable.
    ///
    /// # Errors
    /// [`MembershipError::NotSaved`]
    fn save(&mut self, membership: &Membership) -> Result<(), MembershipError>;

    /// The last state of the overlay that this account has founded and left, if the store keeps it.
    ///
    /// # Errors
    /// [`MembershipError::Unreadable`]
    fn load_founded(&self) -> Result<Option<Membership>, MembershipError> {
        Ok(None)
    }

    /// Whether the store knows that the node is [confined](Membership::is_confined), even if it has
    /// lost the membership.
    fn is_confined(&self) -> bool {
        false
    }
}

/// The terms of an invitation. By default it admits one account within 7 days.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct InviteOptions {
    /// How long it is valid; at most 365 days.
    pub lifetime: Duration,
    /// How many accounts it admits.
    pub uses: u32,
    /// Where the invited node reaches this one, or a server that forwards its claim. If empty, the ticket names the
    /// team's servers and [this node's URLs](crate::Inspect::urls). The node
    /// [advertises](crate::servers::Servers::advertise) those that are not another node's.
    pub urls: Vec<String>,
    /// The URL at which the invited node will answer as a server. This node dials it from now on.
    pub server: Option<String>,
    /// The name in the team's directory for the first account that it admits.
    pub name: Option<String>,
    /// Whether it outlasts the removal of an account that it admitted, as for a fleet. With tags, such a removal
    /// closes it until it is [extended](Members::extend_invitation).
    pub shared: bool,
    /// The tags in the team's directory for every account that it admits. They are not part of the ticket's text.
    pub tags: Vec<String>,
    /// Whether the nodes that join with it accept messages only from the owner and the
    /// administrators.
    pub confined: bool,
}

impl Default for InviteOptions {
    fn default() -> Self {
        Self {
            lifetime: Duration::from_secs(7 * 86_400),
            uses: 1,
            urls: Vec::new(),
            server: None,
            name: None,
            shared: false,
            tags: Vec::new(),
            confined: false,
        }
    }
}

impl InviteOptions {
    /// Sets how long the invitation is valid.
    #[must_use]
    pub fn lifetime(mut self, lifetime: Duration) -> Self {
        self.lifetime = lifetime;
        self
    }

    /// Sets how many accounts it admits.
    #[must_use]
    pub fn uses(mut self, uses: u32) -> Self {
        self.uses = uses;
        self
    }

    /// Makes it the invitation of a server that will answer at `url`.
    #[must_use]
    pub fn server(mut self, url: impl Into<String>) -> Self {
        self.server = Some(url.into());
        self
    }

    /// Adds a URL at which the invited node reaches this one.
    #[must_use]
    pub fn url(mut self, url: impl Into<String>) -> Self {
        self.urls.push(url.into());
        self
    }

    /// Sets the name for the first account that it admits.
    #[must_use]
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.name = Some(name.into());
        self
    }

    /// Sets whether it stays valid when an account that it admitted is removed.
    #[must_use]
    pub fn shared(mut self, shared: bool) -> Self {
        self.shared = shared;
        self
    }

    /// Adds a tag for every account that it admits.
    #[must_use]
    pub fn tag(mut self, tag: impl Into<String>) -> Self {
        self.tags.push(tag.into());
        self
    }

    /// Sets whether its nodes accept messages only from the owner and the administrators.
    #[must_use]
    pub fn confined(mut self, confined: bool) -> Self {
        self.confined = confined;
        self
    }
}

/// The builder's settings for a private overlay.
#[derive(Default)]
pub(crate) struct OverlaySettings {
    store: Option<Box<dyn MembershipStore>>,
    pub(crate) choice: Choice,
    pub(crate) is_own: bool,
}

impl NodeBuilder {
    /// Another name for [`team`](Self::team).
    pub fn private(self) -> Self {
        self.team()
    }

    /// Whether anyone who knows a URL in this node's network can join it and send to this node. The node also needs
    /// this to join an open network. It holds for this run; the key `open` in a home's `config.toml` holds for all.
    ///
    /// A founder that has admitted nobody gives up its team and its invitations. In any other private overlay,
    /// [`spawn`](Self::spawn) fails with `overlay/already_joined`.
    pub fn open_network(mut self, is_open: bool) -> Self {
        self.overlay.is_own &= !is_open;
        self.is_team &= !is_open;
        self.overlay.choice.openness = if is_open {
            Openness::Required
        } else {
            Openness::Closed
        };
        self
    }

    /// Keeps this node in the private overlay of `owner`, even before it has joined.
    pub fn overlay_owner(mut self, owner: Did) -> Self {
        self.overlay.choice.owner = Some(owner);
        self
    }

    /// Where the node saves its membership. [`NodeBuilder::open`] sets it. Without one the node
    /// cannot own or join a private overlay, because a restart would forget removals.
    pub fn membership_store(mut self, store: impl MembershipStore) -> Self {
        self.overlay.store = Some(Box::new(store));
        // What a home knows about its default team says nothing about another store.
        self.overlay.choice.is_founder = false;
        self
    }
}

/// # Invitations and members
impl Node {
    pub(crate) fn membership(&self) -> Option<Arc<Membership>> {
        self.parts().registrar.gate().current()
    }

    /// The ticket with which others [join](Self::join_ticket) this node in an open network, as `overlane invite`
    /// prints it. It has the node's URLs and its [name](crate::NodeBuilder::name). A private overlay admits nobody
    /// without an [invitation](Self::invite).
    ///
    /// # Errors
    /// [`NodeError::Membership`] if the node does not listen, or is neither [open](NodeBuilder::open_network) nor has
    /// other members.
    pub fn own_ticket(&self) -> Result<String, NodeError> {
        self.refuse_closed()?;
        Ok(self.ticket_at(Vec::new())?.to_string())
    }

    /// As the owner or an administrator, issues an invitation. It is durable on return. Its text form is the
    /// secret ticket for [`join_ticket`](Self::join_ticket) or `overlane join`.
    ///
    /// ```
    /// # use overlane_runtime::{Node, NodeBuilder, membership::InviteOptions};
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let hub = NodeBuilder::in_memory()?.team().name("hub").spawn().await?;
    /// let ticket = hub.invite(InviteOptions::default().uses(5).tag("pumps")).await?.to_string();
    ///
    /// let pump = overlane_runtime::testing::node().await?;
    /// pump.join_ticket(&ticket).await?;
    /// pump.message_to("hub", "hello").await?.delivered().await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Cancel safety
    /// A cancelled call may leave an invitation that nobody has, until it expires. A repeat issues another.
    ///
    /// # Errors
    /// [`NodeError::Membership`]: this node may not invite, the options are invalid, or the name is not available.
    /// [`NodeError::Contacts`]: the name or a tag is invalid.
    pub async fn invite(&self, options: InviteOptions) -> Result<Invitation, NodeError> {
        let name = options.name.as_deref().map(valid_name).transpose()?;
        let name = name.as_deref().map(Name::new);
        let tags = valid_tags(&options.tags)?;
        let InviteOptions { uses, shared, .. } = options;
        self.issue(&options, move |team, invitation, _, now_ms| {
            team.invite(invitation, uses, now_ms)?;
            if shared {
                team.share_invitation(invitation.id())?;
            }
            team.label_invitation(invitation.id(), name.clone(), tags.clone(), now_ms)
        })
        .await
    }

    /// Makes an invitation with the URLs, lifetime and confinement in `options`, which `record` adds to the membership.
    async fn issue(
        &self,
        options: &InviteOptions,
        record: impl Fn(&mut Membership, &Invitation, &Signer, u64) -> Result<(), MembershipError>
        + Clone
        + Send
        + 'static,
    ) -> Result<Invitation, NodeError> {
        let ticket = self.ticket_at(self.invitation_urls(options)?)?;
        let now_ms = Clock::wall_ms();
        let lifetime_ms = u64::try_from(options.lifetime.as_millis()).unwrap_or(u64::MAX);
        let seed = Zeroizing::new(self.parts().identity.nonce());
        let invitation = Invitation::new(ticket, now_ms.saturating_add(lifetime_ms), seed);
        let invitation = invitation.confining(options.confined);
        let invitation = invitation.for_server(options.server.is_some());
        let issued = invitation.clone();
        self.members()
            .administration()
            .edit(move |team, signer, _| record(team, &issued, signer, now_ms))
            .await?;
        if invitation.is_for_server() {
            self.dial_server(&invitation).await?;
        }
        if !options.urls.is_empty() {
            self.inspect()
                .servers()
                .advertise_ticket(invitation.ticket())
                .await?;
        }
        Ok(invitation)
    }

    /// Lists and removes the members of this node's private overlay, and manages its invitations and administrators.
    pub fn members(&self) -> Members {
        Members(self.unowned())
    }
}

impl Members {
    /// This node's view of its private overlay; `None` in an open network. A node that is in neither has a
    /// [closed](Membership::is_closed) one.
    pub fn membership(&self) -> Option<Arc<Membership>> {
        self.0.membership()
    }

    /// The code and message of the latest `overlay/…` refusal of a dial, until a dial succeeds. The
    /// refusing node is not authenticated.
    pub fn own_refusal(&self) -> Option<(String, String)> {
        self.0.parts().registrar.refusal()
    }

    /// The [refusal](Self::own_refusal) that keeps this node out of its private overlay. It counts only while the node
    /// has no link, and never for the owner.
    pub fn exclusion(&self) -> Option<(String, String)> {
        let parts = self.0.parts();
        let has_links = !parts.up.borrow().is_empty();
        parts.registrar.gate().own_refusal(has_links)?;
        self.own_refusal()
    }

    /// Fails if the overlay has removed `account`. The outbox accepts messages to it all the same: they wait for a
    /// readmission, with the problem `overlay/removed`.
    ///
    /// # Errors
    /// [`Denied::Removed`]
    pub fn refuse_removed(&self, account: Did) -> Result<(), NodeError> {
        if self.0.parts().registrar.gate().is_removed(account) {
            return Err(MembershipError::from(Denied::Removed(account)).into());
        }
        Ok(())
    }

    /// The removal of `peer` or of this node, after which waiting for `peer` is futile.
    pub(crate) fn removal(&self, peer: Did) -> Option<NodeError> {
        self.refuse_removed(peer).err().or_else(|| {
            let own = Denied::Removed(self.0.did());
            let (code, _) = self.exclusion()?;
            (code == own.code()).then(|| MembershipError::from(own).into())
        })
    }

    /// The first step of [`Node::join_ticket`]: saves the invitation for the next dial to its owner.
    ///
    /// # Errors
    /// [`NodeError::Membership`]
    pub async fn accept_invitation(&self, invitation: &Invitation) -> Result<(), NodeError> {
        self.0.parts().registrar.accept(invitation.clone()).await?;
        if invitation.is_for_server() && !self.membership().is_some_and(|own| own.is_admitted()) {
            self.0.become_server(invitation).await?;
        }
        Ok(())
    }

    /// As the owner or an administrator, removes a member and revokes the invitation that admitted
    /// it. A shared one is closed instead if it gives tags, and otherwise stays open. Each member closes its links to it on learning of this.
    ///
    /// The log names each invitation that [stays open](MemberStatus::open_invitations). Servers
    /// [set aside](Administration::set_aside_mail) the member's uncollected mail.
    ///
    /// # Errors
    /// [`NodeError::Membership`]
    pub async fn remove(&self, account: Did) -> Result<(), NodeError> {
        let contacts = self.0.contacts().list();
        self.administration().await_changes_of(account).await;
        self.administration()
            .edit(move |membership, signer, now_ms| {
                if membership.check(account).is_ok() {
                    contacts.close_old_tickets(membership, account);
                }
                membership.remove(account, signer, now_ms)
            })
            .await?;
        self.warn_of_open_invitations(account);
        Ok(())
    }

    /// Revokes an invitation. The accounts that it admitted stay members.
    ///
    /// # Errors
    /// [`NodeError::Membership`]
    pub async fn revoke_invitation(&self, id: InvitationId) -> Result<(), NodeError> {
        let registrar = &self.0.parts().registrar;
        Ok(registrar
            .edit(move |membership, _| membership.revoke(id))
            .await?)
    }
}
