//! The messages that can do without a replay record: the polls of an idle node, and those of a visitor.
//!
//! A poll only reads, or renews what its origin may renew at any time, and a reply counts only while
//! its request is open, so handling either twice is harmless. On a direct link they need no durable
//! replay record, which would cost two writes each.

use overlane_core::overlay::{ROSTER_MARKER, RosterMessage};
use overlane_core::ring::{LeafMessage, RingMessage};
use overlane_core::transaction::Message;
use overlane_core::wire::cbor::from_slice;

use crate::Peer;
use crate::mail::Said;
use crate::refs::REFERENCES_NAMESPACE;
use crate::services::namespace_of;

/// Polls and their replies are shorter than this, unless they carry mail.
const POLL_MAX_BYTES: usize = 256;

impl Peer {
    /// Whether a node sends this only to join and leave the ring, or to use references.
    pub(crate) fn is_part_of_visit(&self, message: &Message<'_>) -> bool {
        match *message {
            Message::Control(body) => self.ring().is_some() && RingMessage::from_body(body).is_ok(),
            _ => self.references().is_some() && namespace_of(message) == Some(REFERENCES_NAMESPACE),
        }
    }

    pub(crate) fn is_poll(&self, message: &Message<'_>) -> bool {
        match *message {
            _ if message.body().len() > POLL_MAX_BYTES => false,
            Message::Control(body) if body.starts_with(&ROSTER_MARKER) => {
                let message = body.strip_prefix(&ROSTER_MARKER).map(from_slice);
                matches!(message, Some(Ok(RosterMessage::Digest(_))))
                    && self.policies.gate().current().is_some()
            }
            // Outside a ring, these go to the application.
            Message::Control(body) if self.ring().is_some() => match RingMessage::from_body(body) {
                Ok(RingMessage::Offer { offer: bytes, .. })
                | Ok(RingMessage::Answer { answer: bytes, .. }) => {
                    LeafMessage::is_leaf_message(&bytes)
                }
                message => matches!(
                    message,
                    Ok(RingMessage::Ask { .. }
                        | RingMessage::State { .. }
                        | RingMessage::Find { .. }
                        | RingMessage::Owner { .. }
                        | RingMessage::Nearer { .. })
                ),
            },
            Message::Storage(body) => matches!(Said::from_body(body), Ok(Said::Log(_))),
            _ => false,
        }
    }
}
