//! Lets messages overtake downloads.
//!
//! A lane keeps its order, so a message waits for everything that was signed before it. The large frames of
//! references, and the blocks of files, therefore wait here, unsigned. A link takes a **window** of them, and the next
//! one only when its transport has accepted those. The window is what the link carries in [`WINDOW_MS`], and at least
//! one frame.
//!
//! Invariants:
//!
//! - The sends to one destination keep their order, so a small one waits behind a large one.
//! - All downloads through a link share its window in turn, however many there are.
//! - A flood of messages slows a download, but cannot stop it: the link waits only for frames that were queued earlier.
//! - A destination that pauses or paces its sender holds up no download to another.

use std::collections::VecDeque;

use overlane_core::ordered::OrderedMap;
use overlane_core::{Class, Did};

use super::OutKey;
use crate::{BlockEvent, Effect, LinkId, Now, Outgoing, Peer, SendId};

/// A smaller send needs no turn.
const BULK_MIN_BYTES: u64 = 16 * 1024;

/// The time that a window should take.
const WINDOW_MS: u64 = 100;

/// The frames of a link's first window.
const WINDOW_FIRST: u64 = 2;

/// This many of the largest frames fill a lane.
const WINDOW_MAX: u64 = 32;

#[derive(Debug, Default)]
pub(super) struct Bulk {
    windows: OrderedMap<LinkId, Window>,
    /// The sends that wait for a turn, or behind one that does. No queue is empty.
    held: OrderedMap<Did, VecDeque<(SendId, Outgoing)>>,
    /// The sends that have had their turn, but are not in a lane yet.
    unplaced: OrderedMap<SendId, LinkId>,
    /// The sends that gave up their turn to wait for their destination's pace. Its held sends wait for them.
    paced: OrderedMap<SendId, Did>,
    /// The destinations for which such a send has ended.
    resumed: Vec<Did>,
}

#[derive(Debug)]
struct Window {
    frames: u64,
    used: u64,
    opened_ms: u64,
    /// Whether the driver has been asked to report that the transport has accepted the window.
    is_draining: bool,
    waiting: VecDeque<Waiter>,
}

#[derive(Debug)]
enum Waiter {
    /// The first held send to this destination.
    Held(Did),
    /// A block's link frame.
    Block(SendId, Vec<u8>),
}

impl Window {
    fn is_used_up(&self) -> bool {
        self.used >= self.frames
    }

    /// The time includes any wait for the sender, so only a sender that keeps the link busy gets a large window.
    fn reopen(&mut self, now_ms: u64) {
        let took_ms = now_ms.saturating_sub(self.opened_ms).max(1);
        let doubled = (2 * self.frames).min(WINDOW_MAX);
        self.frames = (self.frames * WINDOW_MS / took_ms).clamp(1, doubled);
        self.used = 0;
        self.opened_ms = now_ms;
        self.is_draining = false;
    }
}

impl Bulk {
    /// Whether no block waits. The held sends are pending sends, and are counted as such.
    pub(super) fn is_empty(&self) -> bool {
        self.windows.values().all(|link| link.waiting.is_empty())
    }

    fn window(&mut self, link: LinkId, now: Now) -> &mut Window {
        self.windows.entry(link).or_insert_with(|| Window {
            frames: WINDOW_FIRST,
            used: 0,
            opened_ms: now.steady_ms,
            is_draining: false,
            waiting: VecDeque::new(),
        })
    }

    fn take_turn(&mut self, link: LinkId, id: SendId, now: Now) -> bool {
        let window = self.window(link, now);
        if window.is_used_up() {
            return false;
        }
        window.used += 1;
        self.unplaced.insert(id, link);
        true
    }

    fn next_waiter(&mut self, link: LinkId) -> Option<Waiter> {
        let window = self.windows.get_mut(&link)?;
        if window.is_used_up() {
            return None;
        }
        window.waiting.pop_front()
    }
}

impl Peer {
    /// Begins a send when it has its turn.
    pub(crate) fn begin_bulk_send(&mut self, id: SendId, outgoing: Outgoing, now: Now) {
        let to = outgoing.destination;
        let held = self.outbound.bulk.held.entry(to).or_default();
        held.push_back((id, outgoing));
        if held.len() == 1 {
            self.release_held(to, now);
        }
    }

    /// Queues a block's link frame when it has its turn. [`BlockEvent::Sent`] follows.
    pub(crate) fn send_bulk_frame(&mut self, link: LinkId, id: SendId, frame: Vec<u8>, now: Now) {
        let bulk = &mut self.outbound.bulk;
        if bulk.take_turn(link, id, now) {
            self.queue_link_frame((link, Class::Application), frame, Some(id), now);
        } else {
            let waiting = &mut bulk.window(link, now).waiting;
            waiting.push_back(Waiter::Block(id, frame));
        }
    }

    /// Begins the held sends to a destination, until one has to wait.
    fn release_held(&mut self, to: Did, now: Now) {
        while let Some((id, outgoing)) = self.outbound.bulk.held.get(&to).and_then(VecDeque::front)
            && !self.outbound.bulk.paced.values().any(|&paced| paced == to)
        {
            let id = *id;
            // A send without a route begins too, and fails there.
            if outgoing.data_bytes() >= BULK_MIN_BYTES
                && let Some((link, _)) = self
                    .visit_route(id, to)
                    .or_else(|| self.route_own(to, (None, None)))
                && !self.outbound.bulk.take_turn(link, id, now)
            {
                let waiting = &mut self.outbound.bulk.window(link, now).waiting;
                if !waiting
                    .iter()
                    .any(|it| matches!(it, Waiter::Held(held) if *held == to))
                {
                    waiting.push_back(Waiter::Held(to));
                }
                return;
            }
            let held = &mut self.outbound.bulk.held;
            let next = held.get_mut(&to).and_then(VecDeque::pop_front);
            if held.get(&to).is_some_and(VecDeque::is_empty) {
                held.remove(&to);
            }
            if let Some((id, outgoing)) = next {
                self.begin_send(id, outgoing, now);
            }
        }
    }

    /// A send or a block is in a lane, or has failed.
    pub(crate) fn bulk_placed(&mut self, id: SendId) {
        let bulk = &mut self.outbound.bulk;
        bulk.resumed.extend(bulk.paced.remove(&id));
        if let Some(link) = bulk.unplaced.remove(&id)
            && let Some(window) = bulk.windows.get_mut(&link)
            && window.is_used_up()
            && !bulk.unplaced.values().any(|&other| other == link)
        {
            window.is_draining = true;
            let class = Class::Application;
            self.effects.push_back(Effect::AwaitDrain { link, class });
        }
    }

    /// Lets a link go on without the sends that wait for the pace of `stream`, which can take any time.
    pub(super) fn bulk_paced(&mut self, stream: OutKey) {
        let outbound = &self.outbound;
        if outbound.bulk.unplaced.is_empty() || !outbound.paced_streams.contains_key(&stream) {
            return;
        }
        let waiting = outbound.streams.get(&stream).map(|stream| &stream.waiting);
        let ids = waiting.into_iter().flatten().map(|(id, _)| *id);
        for id in Vec::from_iter(ids.filter(|id| outbound.bulk.unplaced.contains_key(id))) {
            self.bulk_placed(id);
            self.outbound.bulk.paced.insert(id, stream.0);
        }
    }

    /// Continues a download that has waited for its pace. Returns whether there was one.
    pub(crate) fn resume_bulk(&mut self, now: Now) -> bool {
        let resumed = self.outbound.bulk.resumed.pop();
        resumed.map(|to| self.release_held(to, now)).is_some()
    }

    /// Opens a link's next window, if it waited for this report.
    pub(super) fn bulk_drained(&mut self, link: LinkId, now: Now) {
        match self.outbound.bulk.windows.get_mut(&link) {
            Some(window) if window.is_draining => window.reopen(now.steady_ms),
            _ => return,
        }
        while let Some(waiter) = self.outbound.bulk.next_waiter(link) {
            match waiter {
                Waiter::Held(to) => self.release_held(to, now),
                Waiter::Block(id, frame) => self.send_bulk_frame(link, id, frame, now),
            }
        }
        self.settle(now);
    }

    /// Drops the blocks that waited for a closed link, and gives the sends that did to their new routes.
    pub(super) fn abandon_bulk(&mut self, link: LinkId, now: Now) {
        let window = self.outbound.bulk.windows.remove(&link);
        for waiter in window.into_iter().flat_map(|window| window.waiting) {
            match waiter {
                Waiter::Held(to) => self.release_held(to, now),
                Waiter::Block(id, _) => self.report_block(BlockEvent::Sent(id)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use overlane_core::TxId;
    use overlane_core::transaction::{Data, Message, Namespace};
    use overlane_core::wire::cbor::to_vec;

    use super::*;
    use crate::LaneAnswer;
    use crate::links::fast_path::tests::{LINK, NOW, peer};

    /// Places the frames that the peer offers, on a link whose transport accepts none yet. Returns their sends.
    fn placed(peer: &mut Peer, now: Now) -> Vec<u64> {
        let mut sends = Vec::new();
        while let Some(effect) = peer.poll_effect() {
            match effect {
                Effect::Send { link, class, .. } => {
                    peer.handle_lane(link, class, LaneAnswer::Placed, now);
                }
                Effect::Seal { ticket, job } => peer.handle_sealed(ticket, job.run(), now),
                Effect::Write(batch) => peer.handle_batch_done(batch.id, Ok(()), now),
                Effect::Sent { id, result } => {
                    assert!(result.is_ok(), "{id:?}: {result:?}");
                    sends.push(id.0);
                }
                _ => {}
            }
        }
        sends
    }

    fn begin(peer: &mut Peer, number: u8, to: Did, bytes: u64) {
        let body = vec![number; bytes as usize];
        let message = Message::Application {
            namespace: Namespace::default(),
            body: &body,
        };
        let data = Data::parse(to_vec(&message)).unwrap();
        let outgoing = Outgoing::new(to, data, TxId([number; 16]));
        let id = SendId(number.into());
        assert!(peer.outbound.begin(id, to, outgoing.data_bytes()));
        peer.begin_bulk_send(id, outgoing, NOW);
        peer.settle(NOW);
    }

    /// A peer, its only neighbour, and three accounts behind that.
    fn behind_a_relay() -> (Peer, Did, Vec<Did>) {
        let (mut sender, relay) = (peer(1), peer(2).did());
        sender.join_ring([1; 32], NOW);
        sender.handle_link_up(LINK, relay, None, NOW);
        placed(&mut sender, NOW);
        let accounts = (0..=u8::MAX).map(|byte| Did([byte; 20]));
        let relayed = accounts.filter(|&to| sender.route_own(to, (None, None)).is_some());
        let relayed = Vec::from_iter(relayed.take(3));
        assert_eq!(relayed.len(), 3, "the relay leads to other accounts");
        (sender, relay, relayed)
    }

    #[test]
    fn law_a_paused_destination_holds_up_no_other_download() {
        let (mut sender, relay, relayed) = behind_a_relay();
        sender.quota.pauses.destinations.insert(relay, u64::MAX);
        for (to, numbers) in [(relay, 10..20), (relayed[0], 20..22)] {
            for number in numbers {
                begin(&mut sender, number, to, BULK_MIN_BYTES);
            }
        }
        assert_eq!(placed(&mut sender, NOW), [20]);
        let mut now = NOW;
        let mut next_window = |sender: &mut Peer| {
            now.steady_ms += 2 * WINDOW_MS;
            sender.handle_lane_room(LINK, Class::Application, now);
            (placed(sender, now), now)
        };
        assert_eq!(next_window(&mut sender).0, [21]);
        let (idle, resumed) = next_window(&mut sender);
        assert!(idle.is_empty());

        // After the pause, only the frame that has had its turn passes the window.
        sender.quota.pauses.destinations.clear();
        sender.reserve((relay, Class::Application), resumed);
        sender.settle(resumed);
        assert_eq!(placed(&mut sender, resumed), [10, 11]);
        assert_eq!(next_window(&mut sender).0, [12]);
    }

    #[test]
    fn law_relayed_downloads_share_their_link_in_turn() {
        let (mut sender, _, relayed) = behind_a_relay();
        // The tens of a send's number name its download.
        for (&to, numbers) in relayed.iter().zip([10..14, 20..22, 30..33]) {
            for number in numbers {
                begin(&mut sender, number, to, BULK_MIN_BYTES);
            }
        }
        begin(&mut sender, 22, relayed[1], 1);
        assert_eq!(placed(&mut sender, NOW), [10, 11]);

        // A slow link's window is one frame. The small send needs no turn, but stays behind those of its download.
        let turns: [&[u64]; 7] = [&[12], &[20], &[30], &[13], &[21, 22], &[31], &[32]];
        let mut now = NOW;
        for expected in turns {
            now.steady_ms += 2 * WINDOW_MS;
            sender.handle_lane_room(LINK, Class::Application, now);
            assert_eq!(placed(&mut sender, now), expected);
        }
        assert!(sender.outbound.bulk.held.is_empty());
    }
}
