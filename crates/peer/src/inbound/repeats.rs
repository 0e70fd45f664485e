//! Declares, for each subsystem, the messages whose handlers survive repeats.
//!
//! Invariant (one rule): a transaction is recorded for as long as a copy could take effect, unless it comes on its
//! origin's link and its handler survives repeats. That must also hold after a restart or an eviction, and under any load.
//!
//! A message that is not listed here is recorded. That is always safe, but costs a write and a stream, so list what idle
//! nodes and one-time clients send. The table in `host/tests/peers/peer_laws/peer_replay/repeats.rs` has a row for each
//! kind. Whole namespaces, such as that of the outbox's bundles, are declared when the peer is built.

use overlane_core::overlay::{ROSTER_MARKER, RosterMessage};
use overlane_core::ring::{LeafMessage, RenewalMessage, RingMessage, RoutingMessage};
use overlane_core::transaction::Message;
use overlane_core::wire::cbor::from_slice;
use overlane_groups::{GROUPS_NAMESPACE, WireMessage};
use overlane_relay::inbox::CopyFrame;
use overlane_signal::spares::SpareMessage;

use crate::Peer;
use crate::mail::Said;
use crate::refs::{self, REFERENCES_NAMESPACE};
use crate::services::namespace_of;

/// Polls of rosters and inboxes, and their replies, are shorter than this unless they carry a roster or mail.
const POLL_MAX_BYTES: usize = 256;

impl Peer {
    /// A subsystem that is not running declares nothing, because its messages may go to the application.
    pub(super) fn survives_repeats(&self, message: &Message<'_>) -> bool {
        match *message {
            // A witness's notice states what is known, and each proof in it acts only once.
            _ if refs::notice_in(message).is_some() => true,
            Message::Control(body) => match body.strip_prefix(&ROSTER_MARKER) {
                Some(body) => roster(body) && self.policies.gate().current().is_some(),
                None => self.ring().is_some() && RingMessage::from_body(body).is_ok_and(ring),
            },
            Message::Storage(body) => mail(body),
            // The tables store the frame numbers of an epoch. The Begin that could revive an evicted epoch is recorded.
            _ if namespace_of(message) == Some(REFERENCES_NAMESPACE) => {
                self.references().is_some() && refs::is_repeatable(message.body())
            }
            _ if namespace_of(message) == Some(GROUPS_NAMESPACE) => {
                self.carries_groups()
                    && WireMessage::read(message.body())
                        .is_ok_and(|message| message.is_repeatable())
            }
            _ => false,
        }
    }
}

/// A digest only asks for a comparison.
fn roster(body: &[u8]) -> bool {
    body.len() <= POLL_MAX_BYTES && matches!(from_slice(body), Ok(RosterMessage::Digest(_)))
}

fn mail(body: &[u8]) -> bool {
    match Said::from_body(body) {
        // A poll of an inbox only reads, and its reply counts only while it is open.
        Ok(Said::Log(_)) => body.len() <= POLL_MAX_BYTES,
        // A server stores a copy once and refuses a retracted one, and a receipt counts only while it is awaited.
        // A request for copies only reads, and the mail in its answer has an admission of its own.
        Ok(Said::Inbox(frame)) => matches!(
            CopyFrame::from_bytes(&frame),
            Ok(CopyFrame::Keep { .. }
                | CopyFrame::Kept(_)
                | CopyFrame::Get(_)
                | CopyFrame::Mail(..))
        ),
        _ => false,
    }
}

fn ring(message: RingMessage) -> bool {
    match message {
        // These only read.
        RingMessage::Ask { .. }
        | RingMessage::Find { .. }
        | RingMessage::Ping { .. }
        | RingMessage::Where { .. }
        | RingMessage::KeyOf { .. } => true,
        // These are hints about their origin, which stabilisation checks.
        RingMessage::Notify | RingMessage::Leave { .. } => true,
        // A report counts once, for a transaction that was sent recently.
        RingMessage::Unreachable { .. } => true,
        RingMessage::Offer { offer, .. } => routing(&offer),
        // A card can replace a newer one. Its record also gives a linked home its positions after a rollback.
        RingMessage::Key { card: Some(_), .. } => false,
        // A reply counts only while its request is open.
        _ => message.answers().is_some(),
    }
}

/// These requests read, or set state of their origin's own route, which expires or ends with the link. A list
/// of spares only replaces the one from the same peer.
fn routing(request: &[u8]) -> bool {
    matches!(
        LeafMessage::from_bytes(request),
        Ok(LeafMessage::Attach { .. } | LeafMessage::Register { .. })
    ) || matches!(
        RenewalMessage::from_bytes(request),
        Ok(RenewalMessage::Maintain(_) | RenewalMessage::Renew(_) | RenewalMessage::Refresh)
    ) || matches!(
        RoutingMessage::from_bytes(request),
        Ok(RoutingMessage::Moved { .. }
            | RoutingMessage::Release { .. }
            | RoutingMessage::Introduce { .. }
            | RoutingMessage::Direct
            | RoutingMessage::FormerHolder
            | RoutingMessage::ReplyVia(_)
            | RoutingMessage::IsServer
            | RoutingMessage::HasArrived { .. })
    ) || SpareMessage::from_bytes(request).is_ok()
}
