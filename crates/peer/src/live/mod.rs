//! Live messages: encrypted in sessions of their own, and never stored, mailed or sent again.
//!
//! A session carries messages from its initiator to its responder, and acknowledgements back. The handshake is a ring
//! request, which the replay store admits like any other. Frames are taken before admission, so they write nothing.
//!
//! Invariants:
//!
//! - **At most once, in order** (`inflow`). A frame opens only under keys that a restart of either end erases. Within a
//!   session the numbers ascend, and the first frame of a session erases all earlier ones.
//! - **No backlog.** Each place where a message can wait drops the oldest: the sender's queue (`backlog`), the path
//!   (`window`, `lateness`) and a listener (`listener`).
//! - **Every stream gets its turn** (`backlog`), so the order holds within a stream, and not between streams.
//! - **Every drop is counted**, and shows as a gap in its stream (`gaps`, `listener`). A gap that cannot be measured is
//!   reported as unknown.
//!
//! The application's threads reach only the [`LivePort`]. `sending` and `receiving` connect it to the peer.
//! `rooms` adds presence, and live messages to a group.

mod backlog;
mod counts;
mod error;
mod gaps;
mod inflow;
mod lateness;
mod listener;
mod outflow;
mod port;
mod receiving;
mod recent;
mod rooms;
mod seen;
mod sending;
mod timers;
mod unread;
mod verdicts;
mod window;

use overlane_core::e2e::keys::Prologue;
use overlane_core::e2e::live::{LiveFrame, PROLOGUE_CONTEXT};
use overlane_core::ring::WhyUnreachable;
use overlane_core::transaction::{Data, Message};
use overlane_core::wire::cbor::to_vec;
use overlane_core::{Class, Defect, Did};
use overlane_delivery::AppRules;
use zeroize::Zeroizing;

use crate::{Event, Now, Outgoing, Peer, SendId};
pub use counts::LiveCounts;
pub use error::LiveError;
pub use listener::{LISTENER_MAX_BYTES, LISTENER_MESSAGES_MAX, LiveListener, LiveMessage};
pub use outflow::REACH_MS;
pub use overlane_core::e2e::live::BODY_MAX_BYTES;
pub use port::{DESTINATIONS_MAX, LISTENERS_MAX, LivePort, Skip, WAITING_MAX_BYTES};
pub use receiving::SENDERS_MAX;
pub use rooms::{Channel, FAN_OUT_MAX_BYTES, Presence, PresenceChange, ROOM_NAMESPACES_MAX};

/// The most recently used streams to one destination, whose numbering the sender remembers. A forgotten one starts
/// anew. Its `missed` is then unknown once.
const STREAMS_MAX: usize = 4_096;

const _: () = assert!(STREAMS_MAX >= LISTENERS_MAX);

/// The longest that the receiver delays an acknowledgement.
const ACK_DELAY_MS: u64 = 500;

/// Marks the send ids of frames, whose results nobody awaits.
pub(crate) const LIVE_SENDS: u64 = 3 << 60;

pub(crate) fn is_live_send(id: SendId) -> bool {
    id.0 >> 60 == LIVE_SENDS >> 60
}

/// The peer's state for live messages.
#[derive(Debug, Default)]
pub(crate) struct LiveState {
    port: LivePort,
    /// Secret. Without it, the peer declines live sessions.
    seed: Option<Zeroizing<[u8; 32]>>,
    frames_sent: u64,
    sender: sending::Sender,
    receiver: receiving::Receiver,
    seen: seen::Seen,
    /// The first of the rooms' timers, so that a turn without them takes no lock.
    rooms_due_ms: Option<u64>,
    pub(crate) unread: unread::Unread,
}

impl Drop for LiveState {
    fn drop(&mut self) {
        self.port.close();
    }
}

impl LiveState {
    pub(crate) fn due_ms(&self) -> Option<u64> {
        let due = [
            self.sender.due_ms,
            self.receiver.due_ms(),
            self.rooms_due_ms,
        ];
        due.into_iter().flatten().min()
    }

    pub(crate) fn set_apps(&self, apps: &AppRules) {
        self.port.set_apps(apps);
    }

    /// A frame that has found no route ends its session, so that the next message finds out about the destination.
    pub(crate) fn observe(&mut self, event: &Event) {
        if let Event::Unreachable { stream, why, .. } = event
            && stream.class == Class::E2e
            && *why != WhyUnreachable::Congested
        {
            self.port.restart(stream.destination);
        }
    }
}

#[doc(hidden)]
impl Peer {
    /// Enables live messages. `seed` must be random, and new at every start.
    pub(crate) fn open_live(&mut self, seed: Zeroizing<[u8; 32]>) {
        let streams = blake3::derive_key("overlane live streams", seed.as_slice());
        let [a, b, c, d, ..] = streams;
        let first_stream = u32::from_le_bytes([a, b, c, d]);
        self.live.port.open(self.did, first_stream.into());
        self.live.seed = Some(seed);
    }

    /// A broken variant for the simulator: a frame is taken whatever its number.
    pub fn forget_live_order(&mut self, defect: Defect) {
        self.live.receiver.takes_repeats = defect;
    }

    /// The application's end of live messages.
    pub fn live(&self) -> &LivePort {
        &self.live.port
    }

    /// Whether a live frame has yet to be signed, or to enter its lane. Closing the links now would lose it.
    pub fn has_live_frames(&self) -> bool {
        self.outbound.has_live_frames()
    }

    /// An account from which live traffic has arrived. Frames are not admitted, so no event shows that it is online.
    pub fn poll_seen(&mut self) -> Option<Did> {
        self.live.seen.poll()
    }

    /// Takes what the application has given to the [port](Self::live).
    pub fn handle_live(&mut self, now: Now) {
        self.advance_rooms(now);
        self.advance_outflows(now);
        self.settle(now);
    }
}

impl Peer {
    pub(crate) fn live_timeout(&mut self, now: Now) {
        let is_due = |due_ms: Option<u64>| due_ms.is_some_and(|due_ms| due_ms <= now.steady_ms);
        if is_due(self.live.rooms_due_ms) {
            self.advance_rooms(now);
        }
        if is_due(self.live.sender.due_ms) {
            self.advance_outflows(now);
        }
        if is_due(self.live.receiver.due_ms()) {
            self.advance_inflows(now);
        }
    }

    /// A link to `remote` has opened or closed. That node may have restarted, which has erased its keys.
    pub(crate) fn live_link_changed(&mut self, remote: Did, now: Now) {
        self.live.unread.forget_link(remote);
        // The rooms repeat their requests on the new route, which may need no handshake.
        self.live.port.drop_notes(remote);
        if self.live.port.restart(remote) {
            self.advance_outflows(now);
        }
        self.rooms_link_changed(remote, now);
    }

    fn live_prologue(&self, initiator: Did, responder: Did) -> Prologue {
        Prologue {
            context: PROLOGUE_CONTEXT,
            network: self.network,
            initiator,
            responder,
        }
    }

    /// Without a generator, a ratchet derives the key, so that later state cannot reproduce it.
    pub(crate) fn draw_live_ephemeral(&mut self) -> Option<Zeroizing<[u8; 32]>> {
        let fresh = self.fresh_seed();
        let seed = self.live.seed.as_mut()?;
        let derived = blake3::derive_key("overlane live ephemeral", seed.as_slice());
        **seed = blake3::derive_key("overlane live ratchet", seed.as_slice());
        fresh.or(Some(Zeroizing::new(derived)))
    }

    /// Sends the body of a [`LiveFrame`]. One that cannot leave is lost like one in transit.
    pub(crate) fn send_live_frame(&mut self, to: Did, body: &[u8], now: Now) {
        let message = Message::E2e(body);
        debug_assert!(LiveFrame::is_claimed_by(&message));
        let Ok(data) = Data::parse(to_vec(&message)) else {
            return tracing::error!("a live message exceeds its size limit");
        };
        let id = SendId(LIVE_SENDS | self.live.frames_sent);
        self.live.frames_sent += 1;
        let outgoing = Outgoing::new(to, data, self.next_own_send().1);
        if self.check_send(to, now).is_ok() && self.outbound.begin(id, to, outgoing.data_bytes()) {
            let stream = (to, Class::E2e);
            self.outbound.wait(stream, id, outgoing, now.steady_ms);
            self.reserve(stream, now);
        }
    }
}
