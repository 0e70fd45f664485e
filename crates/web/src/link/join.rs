//! Joining by ticket, invitation or URL.

use overlane_core::codes::SharedCode;
use overlane_core::overlay::Invitation;
use overlane_core::ring::{NotATicket, Ticket};
use overlane_core::{Coded, Did, NetworkId};
use overlane_peer::driver::link::error::LinkError;
use overlane_peer::driver::link::url::{MixedContent, NodeUrl, URL_SEPARATOR};
use overlane_peer::membership::{Denied, MembershipError, UPGRADE_REQUIRED};

use super::Links;

/// The node that a tab has joined.
#[derive(Debug, Clone)]
pub(crate) struct Joined {
    pub(crate) peer: Did,
    /// Its URLs in canonical form, for [`Links::keep`].
    pub(crate) url: String,
}

/// Why a tab cannot join a node.
#[derive(Debug, Clone, thiserror::Error, Coded)]
pub(crate) enum JoinError {
    #[code(link_code(inner), inner.fault())]
    #[error(transparent)]
    Link(LinkError),
    #[code(of = cause)]
    #[error(
        "this device's clock is too far {side} the node's: correct the one that is wrong ({cause})"
    )]
    Clock {
        side: &'static str,
        cause: LinkError,
    },
    #[error(transparent)]
    MixedContent(#[from] MixedContent),
    #[error(transparent)]
    Membership(#[from] MembershipError),
    #[error(transparent)]
    Ticket(#[from] NotATicket),
    #[code(like = MembershipError::OtherNetwork)]
    #[error("the ticket is for network {ticket}, but this node is on network {own}")]
    OtherNetwork { ticket: NetworkId, own: NetworkId },
    #[code(like = MembershipError::NoUrl)]
    #[error("the ticket is for a server, which a tab cannot be: ask for one without --server")]
    ServerTicket,
}

impl From<LinkError> for JoinError {
    fn from(cause: LinkError) -> Self {
        // The node judges the date of the offer, and this tab that of the answer.
        let (code, is_offer) = match &cause {
            LinkError::RefusedByPeer { code, .. } => (code.as_str(), true),
            error => (error.code(), false),
        };
        let is_ahead = match code {
            "signal/from_the_future" | "delegation/from_the_future" => is_offer,
            "signal/expired" | "delegation/expired" => !is_offer,
            _ => return Self::Link(cause),
        };
        let side = if is_ahead { "ahead of" } else { "behind" };
        Self::Clock { side, cause }
    }
}

impl JoinError {
    /// Whether the node has given no verdict: it is down, or a proxy or a captive portal answered instead.
    pub(crate) fn is_unanswered(&self) -> bool {
        match self {
            Self::Link(LinkError::NotOpened { reason, .. }) => reason.may_pass(),
            Self::Link(LinkError::RefusedByPeer { code, .. }) => code == "link/shutting_down",
            Self::Link(LinkError::Http(_)) => true,
            error => matches!(error.code(), "signal/malformed" | "signal/oversized"),
        }
    }

    /// Whether a server has answered, but the ticket's issuer is offline.
    pub(crate) fn awaits_issuer(&self) -> bool {
        self.code() == Denied::ISSUER_OFFLINE
    }

    /// Whether the node has no room for this link at the moment.
    pub(crate) fn is_full(&self) -> bool {
        let codes = [
            "leaf/full",
            "link/links_full",
            "link/handshakes_full",
            "link/share_full",
        ];
        matches!(self, Self::Link(LinkError::RefusedByPeer { code, .. }) if codes.contains(&code.as_str()))
    }
}

/// Preserves an overlay's refusal code, because the page can act on it.
fn link_code(error: &LinkError) -> &'static str {
    let LinkError::RefusedByPeer { code, .. } = error else {
        return error.code();
    };
    let denials = [
        Denied::NOT_MEMBER,
        SharedCode::REMOVED,
        Denied::OTHER_OVERLAY,
        Denied::INVITATION_EXPIRED,
        Denied::INVITATION_USED,
        Denied::INVITATION_REVOKED,
        Denied::FULL,
        Denied::UNAVAILABLE,
        Denied::ISSUER_OFFLINE,
        UPGRADE_REQUIRED,
    ];
    denials
        .into_iter()
        .find(|denial| denial == code)
        .unwrap_or(error.code())
}

/// The URLs of one node.
#[derive(Debug, Clone)]
pub(super) struct Address {
    /// All of them, in canonical form.
    pub(super) text: String,
    /// Those that this page may request; at least one.
    pub(super) urls: Vec<NodeUrl>,
}

impl Address {
    fn of(ticket: &Ticket) -> Result<Self, JoinError> {
        Self::parse(&ticket.urls.join(URL_SEPARATOR))
    }

    pub(super) fn parse(text: &str) -> Result<Self, JoinError> {
        let mut urls = NodeUrl::parse_list(text).map_err(LinkError::from)?;
        let text = Vec::from_iter(urls.iter().map(NodeUrl::to_string)).join(URL_SEPARATOR);
        if is_https_page() {
            let blocked = urls.iter().find_map(|it| it.check_from_https().err());
            urls.retain(|it| it.check_from_https().is_ok());
            if let Some(blocked) = blocked.filter(|_| urls.is_empty()) {
                return Err(blocked.into());
            }
        }
        Ok(Self { text, urls })
    }
}

/// A worker has an origin too, but no window.
fn is_https_page() -> bool {
    let origin = js_sys::Reflect::get(&js_sys::global(), &"origin".into());
    let origin = origin.ok().and_then(|it| it.as_string());
    origin.is_some_and(|it| it.starts_with("https:"))
}

/// The ticket in `text`, with its invitation if it is one.
fn parse_ticket(text: &str) -> Result<(Ticket, Option<Invitation>), NotATicket> {
    if !Invitation::is_invitation(text) {
        return Ok((text.parse()?, None));
    }
    let invitation: Invitation = text.parse()?;
    Ok((invitation.ticket().clone(), Some(invitation)))
}

/// The canonical URLs that `text` names, and the DID if it is a ticket or an invitation.
pub(crate) fn target_of(text: &str) -> Option<(String, Option<Did>)> {
    let text = text.trim();
    if text.contains("://") {
        return Some((Address::parse(text).ok()?.text, None));
    }
    let (ticket, _) = parse_ticket(text).ok()?;
    Some((Address::of(&ticket).ok()?.text, Some(ticket.did)))
}

impl Links {
    /// Links to the node of a ticket, an invitation or URLs, and keeps that link from then on.
    ///
    /// An invitation makes this node private, also if its owner then refuses it.
    pub(crate) async fn join(&self, text: &str) -> Result<Joined, JoinError> {
        let text = text.trim();
        let (address, did) = if text.contains("://") {
            (Address::parse(text)?, None)
        } else {
            let (ticket, invitation) = parse_ticket(text)?;
            let own = self.0.host.signer().network();
            if ticket.network != own {
                let ticket = ticket.network;
                return Err(JoinError::OtherNetwork { ticket, own });
            }
            let address = Address::of(&ticket)?;
            match invitation {
                Some(invitation) if invitation.is_for_server() => {
                    return Err(JoinError::ServerTicket);
                }
                // A server may answer for the issuer, so the membership decides who may.
                Some(invitation) => {
                    self.accept(&invitation).await?;
                    (address, None)
                }
                None => (address, Some(ticket.did)),
            }
        };
        let link = async {
            let dialled = self.dial_once(&address, did).await?;
            self.fed().await.map(|()| dialled)
        };
        let dialled = self.unless_stopping(link).await?;
        let (peer, url) = (dialled.0, address.text.clone());
        self.keep_address(address, Some(dialled))?;
        Ok(Joined { peer, url })
    }
}
