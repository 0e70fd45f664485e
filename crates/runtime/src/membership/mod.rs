//! Private overlays: networks that only invited accounts can link to, route through or store mail in.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use overlane_runtime::membership::InviteOptions;
//! use overlane_runtime::{Node, NodeBuilder};
//!
//! let owner = NodeBuilder::open("owner").await?.private().spawn().await?;
//! let invitation = owner.invite(InviteOptions::default()).await?;
//!
//! let guest = Node::open("guest").await?;
//! guest.join(&invitation).await?;
//!
//! owner.remove_member(guest.did()).await?;
//! # Ok(()) }
//! ```

mod administration;
mod members;
mod refusals;
mod registrar;
mod sightings;

use std::sync::Arc;
use std::time::Duration;

use overlane_core::ring::Ticket;
use overlane_core::{Did, NetworkId};
use overlane_home::peer_url;
use overlane_link::http::URL_SEPARATOR;
use zeroize::Zeroizing;

pub use administration::{Administration, new_recovery_key};
pub(crate) use members::saved_members;
pub use members::{MemberStatus, Members};
pub use overlane_core::overlay::{
    ADMINS_MAX, Anchor, Charter, Invitation, InvitationId, MEMBERS_MAX, NotARecoveryKey, OverlayId,
    RecoveryKey, Roster, Standing,
};
pub use overlane_peer::membership::{
    Denied, INVITATION_LIFETIME_MAX_MS, INVITATIONS_MAX, IssuedInvitation, Membership,
    MembershipError, Mismatch,
};
pub use refusals::{REFUSALS_MAX, RefusedNode};
pub(crate) use registrar::Registrar;

use crate::contacts::{named_ticket, valid_name, valid_tags};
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
    /// Where the invited node reaches this one; [`Node::urls`] if empty.
    pub urls: Vec<String>,
    /// The contact name for the first account that it admits, unless that name is taken by then.
    pub name: Option<String>,
    /// Whether it stays valid when an account that it admitted is removed, as for a fleet.
    pub shared: bool,
    /// The tags for every account that it admits, which becomes a contact of this node as with
    /// [`Contacts::tag`](crate::contacts::Contacts::tag). They are not part of the ticket.
    pub tags: Vec<String>,
    /// Whether the nodes that join with it accept messages only from the owner and the
    /// administrators. Releases before 0.4.0 cannot read such a ticket.
    pub confined: bool,
}

impl Default for InviteOptions {
    fn default() -> Self {
        Self {
            lifetime: Duration::from_secs(7 * 86_400),
            uses: 1,
            urls: Vec::new(),
            name: None,
            shared: false,
            tags: Vec::new(),
            confined: false,
        }
    }
}

/// The builder's settings for a private overlay.
#[derive(Default)]
pub(crate) struct OverlaySettings {
    store: Option<Box<dyn MembershipStore>>,
    owner: Option<Did>,
    is_own: bool,
}

impl NodeBuilder {
    /// Makes this node the owner of a private overlay. The choice is saved in the membership store,
    /// so the node stays private at later starts.
    pub fn private(mut self) -> Self {
        self.overlay.is_own = true;
        self
    }

    /// Keeps this node in the private overlay of `owner`, even before it has joined.
    pub fn overlay_owner(mut self, owner: Did) -> Self {
        self.overlay.owner = Some(owner);
        self
    }

    /// Where the node saves its membership. [`NodeBuilder::open`] sets it. Without one the node
    /// cannot own or join a private overlay, because a restart would forget removals.
    pub fn membership_store(mut self, store: impl MembershipStore) -> Self {
        self.overlay.store = Some(Box::new(store));
        self
    }
}

impl Node {
    /// This node's view of its private overlay; `None` in an open network.
    pub fn membership(&self) -> Option<Arc<Membership>> {
        self.parts().registrar.gate().current()
    }

    /// The code and message of the latest `overlay/…` refusal of a dial, until a dial succeeds. The
    /// refusing node is not authenticated.
    pub fn overlay_refusal(&self) -> Option<(String, String)> {
        self.parts().registrar.refusal()
    }

    /// As the owner or an administrator, issues an invitation. It is durable on return.
    ///
    /// # Errors
    /// [`NodeError::Membership`]: this node may not invite, or the options are invalid.
    /// [`NodeError::Contacts`]: the name or a tag is invalid, or cannot be saved.
    pub async fn invite(&self, options: InviteOptions) -> Result<Invitation, NodeError> {
        let name = options.name.as_deref().map(valid_name).transpose()?;
        let tags = valid_tags(&options.tags)?;
        let urls = match options.urls.is_empty() {
            true => self.urls(),
            false => options.urls,
        };
        let urls = peer_url(&urls.join(URL_SEPARATOR)).map_err(|_| MembershipError::NoUrl)?;
        let ticket = Ticket {
            network: self.network(),
            did: self.did(),
            urls: urls.split(URL_SEPARATOR).map(str::to_owned).collect(),
        };
        let ticket = named_ticket(ticket, self.contacts().list().own_name());
        let now_ms = Clock::wall_ms();
        let lifetime_ms = u64::try_from(options.lifetime.as_millis()).unwrap_or(u64::MAX);
        let seed = Zeroizing::new(self.parts().identity.nonce());
        let invitation = Invitation::new(ticket, now_ms.saturating_add(lifetime_ms), seed);
        let invitation = invitation.confining(options.confined);
        let issued = invitation.clone();
        let registrar = &self.parts().registrar;
        registrar
            .edit(move |membership, _| {
                membership.invite(&issued, options.uses, now_ms)?;
                match options.shared {
                    true => membership.share_invitation(issued.id()),
                    false => Ok(()),
                }
            })
            .await?;
        if name.is_some() || !tags.is_empty() {
            let contacts = self.contacts();
            contacts.expect_guests(invitation.id(), name, tags).await?;
        }
        Ok(invitation)
    }

    /// Joins a private overlay and keeps a link to the inviting node, which must be online. A member may
    /// repeat the call with the same invitation.
    ///
    /// From here on the node links only to members, also if the owner refuses the invitation.
    ///
    /// # Errors
    /// [`NodeError::Membership`] for an invitation that this node cannot use, and
    /// [`NodeError::Link`] if the owner is unreachable or refuses it.
    pub async fn join(&self, invitation: &Invitation) -> Result<(), NodeError> {
        self.accept_invitation(invitation).await?;
        let url = invitation.ticket().urls.join(URL_SEPARATOR);
        self.connect(&url).await?;
        self.add_peer(&url)
    }

    /// The first step of [`join`](Self::join): saves the invitation for the next dial to its owner.
    /// A name in it becomes a contact, as with [`add_from`](crate::contacts::Contacts::add_from).
    ///
    /// # Errors
    /// [`NodeError::Membership`]
    pub async fn accept_invitation(&self, invitation: &Invitation) -> Result<(), NodeError> {
        self.parts().registrar.accept(invitation.clone()).await?;
        let named = self
            .contacts()
            .add_from(invitation.ticket(), self.known_peers());
        if let Err(error) = named.await {
            tracing::warn!(%error, "ignoring the name in a ticket");
        }
        Ok(())
    }

    /// As the owner or an administrator, removes a member and revokes the invitation that admitted
    /// it, unless that is shared. Each member closes its links to it on learning of this.
    ///
    /// # Errors
    /// [`NodeError::Membership`]
    pub async fn remove_member(&self, account: Did) -> Result<(), NodeError> {
        let registrar = &self.parts().registrar;
        let removed =
            registrar.edit(move |it, signer| it.remove(account, signer, Clock::wall_ms()));
        Ok(removed.await?)
    }

    /// Revokes an invitation. The accounts that it admitted stay members.
    ///
    /// # Errors
    /// [`NodeError::Membership`]
    pub async fn revoke_invitation(&self, id: InvitationId) -> Result<(), NodeError> {
        let registrar = &self.parts().registrar;
        Ok(registrar.edit(move |it, _| it.revoke(id)).await?)
    }
}

/// The membership that a node starts with, given what it saved and the configured owner.
pub(crate) fn at_start(
    saved: Option<Membership>,
    owner: Option<Did>,
    (network, account): (NetworkId, Did),
) -> Result<Option<Membership>, MembershipError> {
    let fresh = owner.map(|owner| Membership::new(OverlayId { network, owner }, account));
    let Some(saved) = saved else {
        return Ok(fresh);
    };
    let overlay = saved.overlay();
    if (overlay.network, saved.account()) != (network, account) {
        return Err(MembershipError::Unreadable(format!(
            "it is for account {} on network {}, but this node is {account} on network {network}",
            saved.account(),
            overlay.network
        )));
    }
    match owner.is_none_or(|owner| owner == overlay.owner || owner == saved.owner()) {
        true => Ok(Some(saved)),
        false if saved.is_admitted() => Err(MembershipError::AlreadyJoined(saved.owner())),
        false => Ok(fresh),
    }
}
