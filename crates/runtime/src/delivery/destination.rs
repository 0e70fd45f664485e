//! Destinations by name.

use overlane_core::{Coded, Did};
use overlane_delivery::DeliveryError;

use crate::Node;
use crate::runtime::Command;

/// Where a message goes: a [`Did`], or text that [`Node::resolve`] understands, such as a contact's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Destination<'a> {
    /// An account.
    Did(Did),
    /// A contact's name, `self`, a DID or a unique prefix of one, a `did:key` or a peer ID.
    Text(&'a str),
}

impl From<Did> for Destination<'_> {
    fn from(did: Did) -> Self {
        Self::Did(did)
    }
}

impl<'a> From<&'a str> for Destination<'a> {
    fn from(text: &'a str) -> Self {
        Self::Text(text)
    }
}

impl<'a> From<&'a String> for Destination<'a> {
    fn from(text: &'a String) -> Self {
        Self::Text(text)
    }
}

/// A destination, as far as the node can resolve it at once.
#[derive(Debug)]
pub(crate) enum Recipient {
    Resolved(Result<Did, DeliveryError>),
    /// A name whose meaning is about to arrive.
    Awaited(Node, String),
}

impl Recipient {
    pub(crate) fn of(to: Destination<'_>, node: &Node) -> Self {
        match to {
            Destination::Text(name) if crate::membership::awaits_name(node, name) => {
                Self::Awaited(node.unowned(), name.to_owned())
            }
            to => Self::Resolved(to.resolve(node)),
        }
    }

    /// The account by the saved names.
    pub(crate) fn expected(&self) -> Option<Did> {
        match self {
            Self::Resolved(to) => to.as_ref().ok().copied(),
            Self::Awaited(node, name) => Some(node.resolve(name).ok()?.did),
        }
    }

    pub(crate) async fn resolve(self) -> Result<Did, DeliveryError> {
        match self {
            Self::Resolved(to) => to,
            Self::Awaited(node, name) => {
                crate::membership::await_name(&node, &name).await;
                Destination::Text(&name).resolve(&node)
            }
        }
    }
}

impl Destination<'_> {
    /// If the text yields a public key, the node learns it, so that it can seal mail for an offline account.
    fn resolve(self, node: &Node) -> Result<Did, DeliveryError> {
        let peer = match self {
            Self::Did(did) => return Ok(did),
            Self::Text(text) => {
                node.resolve(text)
                    .map_err(|error| DeliveryError::BadDestination {
                        code: error.code(),
                        cause: error.to_string(),
                    })?
            }
        };
        if let Some(key) = peer.key {
            // Waiting here would let a later send overtake. A busy node looks the key up instead.
            let learn = Command::host(move |host, now| host.peer_mut().learn(&key, now));
            let _ = node.parts().commands.try_send(learn);
        }
        Ok(peer.did)
    }
}
