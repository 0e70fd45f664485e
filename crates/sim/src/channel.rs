//! The simulated link driver, like `link::driver`: moves the sessions' messages through the network, and
//! their events to the hosts.

use overlane_core::Class;
use overlane_core::lane::{CloseReason, SessionEvent};
use overlane_core::wire::frame::{BATCH_MARKER, CONTROL_MARKER, PAYLOAD_MARKER};
use overlane_host::NewLink;
use overlane_peer::driver::link::error::LinkError;
use overlane_peer::driver::link::transport::Ended;

use super::check::Observation;
use super::link::End;
use super::names::{Broken, Fault};
use super::net::Transmission;
use super::node::EndId;
use super::report::Phase;
use super::world::{Event, World};

/// How many messages overtake one that a broken variant holds back.
const HELD_FOR: u32 = 40;

impl World<'_> {
    pub(super) fn end(&mut self, (link, side): EndId) -> Option<&mut End> {
        self.links.get_mut(&link)?.end(side)
    }

    /// Drains a session's messages and events.
    pub(super) fn pump(&mut self, at: EndId) {
        let (link, side) = at;
        loop {
            let Some(node) = self.links.get(&link).map(|link| link.node(side)) else {
                return;
            };
            let steady_ms = self.now_at(node).steady_ms;
            self.transmit(at, steady_ms);
            if let Some(running) = self.running(node).filter(|it| !it.host.wants_frames()) {
                running.is_full = true;
                break;
            }
            let Some(event) = self.end(at).and_then(|end| end.session.poll_event()) else {
                break;
            };
            self.session_event(at, node, event);
        }
        self.schedule_end(at);
    }

    /// Moves the session's messages to its channels, and as many as those accept into the network.
    fn transmit(&mut self, (link, side): EndId, steady_ms: u64) {
        while let Some(state) = self.links.get_mut(&link) {
            let Some(transmit) = state
                .end(side)
                .and_then(|it| it.session.poll_transmit(steady_ms))
            else {
                break;
            };
            state
                .channel(side, transmit.class)
                .offered
                .push_back(transmit.bytes);
        }
        for class in Class::ALL {
            self.accept((link, side), class, steady_ms);
        }
    }

    fn accept(&mut self, (link, side): EndId, class: Class, steady_ms: u64) {
        while let Some(state) = self.links.get_mut(&link) {
            let (from, to) = (state.node(side), state.node(1 - side));
            let channel = state.channel(side, class);
            let message = match channel.has_room() {
                true => channel.offered.pop_front(),
                false => None,
            };
            let Some(message) = message else { return };
            if let Some(end) = state.end(side) {
                end.session.handle_accepted(class, steady_ms);
            }
            match self.net.send(from, to, &mut self.rng) {
                Transmission::Takes(ms) => {
                    let late_ms = state.lateness_ms(side, &message);
                    let line_ms = self
                        .net
                        .occupy((from, to), class, message.len(), self.now_ms);
                    if line_ms > 0 {
                        self.delivery.note_slow_message(class, message.len());
                        self.trace.note(self.now_ms, &[b"slow line"], || {
                            let bytes = message.len();
                            format!("the slow line from node {from} to node {to} takes {bytes} bytes of class {class}")
                        });
                    }
                    if self.phase == Phase::Faults {
                        // A lost message is retransmitted with backoff, however soon the loss ends.
                        self.fault_lasts_until(self.now_ms + ms);
                    }
                    self.in_flight((link, side), class, ms + late_ms + line_ms, message);
                }
                Transmission::Breaks => {
                    state.channel(side, class).given_up = true;
                    self.trace.note(self.now_ms, &[b"given up"], || {
                        format!(
                            "the {class} channel from node {from} to node {to} gives a message up"
                        )
                    });
                    for side in [0, 1] {
                        let wait_ms = self.between(1, 2_000);
                        let words = "too much was lost";
                        self.after(wait_ms, Event::TransportOver((link, side), words));
                    }
                }
            }
        }
    }

    /// Schedules the arrival of a message. A channel delivers in order.
    fn in_flight(&mut self, (link, side): EndId, class: Class, takes_ms: u64, message: Vec<u8>) {
        let payload = is_payload(&message);
        if payload && self.is_broken(Broken::LostMessage) && self.permille(20) {
            return;
        }
        let Some(message) = self.hold_back((link, side, class), payload, message) else {
            return;
        };
        let swap = payload && self.is_broken(Broken::SwappedMessages) && self.permille(200);
        let now_ms = self.now_ms;
        let Some(state) = self.links.get_mut(&link) else {
            return;
        };
        let channel = state.channel(side, class);
        let before_ms = channel.in_flight.back().map_or(0, |&(at_ms, _)| at_ms);
        let at_ms = before_ms.max(now_ms + takes_ms);
        let last = channel
            .in_flight
            .back_mut()
            .filter(|(_, last)| swap && is_payload(last));
        let message = match last {
            Some((_, last)) => std::mem::replace(last, message),
            None => message,
        };
        channel.in_flight.push_back((at_ms, message));
        if !std::mem::replace(&mut channel.scheduled, true) {
            self.queue.push(at_ms, Event::Arrive(link, side, class));
        }
    }

    /// Ends the limit on a line. The messages that wait for it arrive at once.
    pub(super) fn speed_up(&mut self, one: usize, other: usize) {
        self.net.speed_up(one, other);
        let soon_ms = self.now_ms + self.net.latency_ms(one, other);
        let on_line = |nodes: [usize; 2]| nodes == [one, other] || nodes == [other, one];
        for (&number, link) in self.links.iter_mut().filter(|(_, it)| on_line(it.nodes)) {
            for (side, way) in link.directions.iter_mut().enumerate() {
                for (class, channel) in way.each_mut().filter(|(_, it)| it.scheduled) {
                    for (at_ms, _) in &mut channel.in_flight {
                        *at_ms = soon_ms.min(*at_ms);
                    }
                    self.queue.push(soon_ms, Event::Arrive(number, side, class));
                }
            }
        }
    }

    /// The broken variant that reorders a channel. Returns the message to send now, if any.
    fn hold_back(
        &mut self,
        at: (usize, usize, Class),
        payload: bool,
        message: Vec<u8>,
    ) -> Option<Vec<u8>> {
        if !payload || !self.is_broken(Broken::HeldMessage) {
            return Some(message);
        }
        let starts = self.permille(20);
        match self.held_back.remove(&at) {
            Some((held, 0)) => {
                self.in_flight((at.0, at.1), at.2, 1, message);
                Some(held)
            }
            Some((held, left)) => {
                self.held_back.insert(at, (held, left - 1));
                Some(message)
            }
            None if starts => {
                self.held_back.insert(at, (message, HELD_FOR));
                None
            }
            None => Some(message),
        }
    }

    /// Delivers a channel's due messages.
    pub(super) fn arrive(&mut self, link: usize, from: usize, class: Class) {
        let Some(state) = self.links.get_mut(&link) else {
            return;
        };
        let (sender, receiver) = (state.node(from), state.node(1 - from));
        state.channel(from, class).scheduled = false;
        if let Some(until_ms) = self.net.blocked(sender, receiver, self.now_ms) {
            let at_ms = until_ms + self.between(50, 1_000);
            if let Some(state) = self.links.get_mut(&link) {
                state.channel(from, class).scheduled = true;
            }
            return self.queue.push(at_ms, Event::Arrive(link, from, class));
        }
        let to = (link, 1 - from);
        let steady_ms = self.now_at(receiver).steady_ms;
        let twice = self.phase == Phase::Faults && self.config.faults.has(Fault::Duplicate);
        while let Some(message) = self.due(link, from, class) {
            let repeat = twice && message.starts_with(&CONTROL_MARKER) && self.permille(30);
            let Some(end) = self.end(to).filter(|end| *end.opened.of(class)) else {
                continue;
            };
            if repeat {
                end.session
                    .handle_message(class, message.clone(), steady_ms);
            }
            end.session.handle_message(class, message, steady_ms);
        }
        let mut next_ms = None;
        if let Some(state) = self.links.get_mut(&link) {
            let channel = state.channel(from, class);
            next_ms = channel.in_flight.front().map(|&(at_ms, _)| at_ms);
            channel.scheduled = next_ms.is_some();
            if !channel.offered.is_empty() {
                self.dirty_ends.insert((link, from));
            }
        }
        if let Some(next_ms) = next_ms {
            self.queue.push(next_ms, Event::Arrive(link, from, class));
        }
        self.dirty_ends.insert(to);
    }

    fn due(&mut self, link: usize, from: usize, class: Class) -> Option<Vec<u8>> {
        let now_ms = self.now_ms;
        let channel = self.links.get_mut(&link)?.channel(from, class);
        channel
            .in_flight
            .front()
            .filter(|(at_ms, _)| *at_ms <= now_ms)?;
        channel.in_flight.pop_front().map(|(_, message)| message)
    }

    pub(super) fn open_channel(&mut self, at: EndId, class: Class) {
        let Some(node) = self.links.get(&at.0).map(|link| link.node(at.1)) else {
            return;
        };
        let steady_ms = self.now_at(node).steady_ms;
        if let Some(end) = self.end(at) {
            *end.opened.of_mut(class) = true;
            end.session.handle_channel_open(class, steady_ms);
            self.dirty_ends.insert(at);
        }
    }

    pub(super) fn wake_end(&mut self, at: EndId) {
        let Some((node, far)) = self
            .links
            .get(&at.0)
            .map(|link| (link.node(at.1), link.node(1 - at.1)))
        else {
            return;
        };
        let steady_ms = self.now_at(node).steady_ms;
        let progress_ms = self.net.since_progress_ms(node, far, self.now_ms);
        if let Some(end) = self.end(at) {
            end.wake_ms = None;
            if let Some(ago_ms) = progress_ms {
                end.session
                    .handle_progress(steady_ms.saturating_sub(ago_ms));
            }
            if end
                .session
                .poll_timeout()
                .is_some_and(|due| due <= steady_ms)
            {
                end.session.handle_timeout(steady_ms);
            }
            self.dirty_ends.insert(at);
        }
    }

    /// The transport of a link end has closed.
    pub(super) fn transport_over(&mut self, at: EndId, words: &'static str) {
        let Some(node) = self.links.get(&at.0).map(|link| link.node(at.1)) else {
            return;
        };
        let steady_ms = self.now_at(node).steady_ms;
        if let Some(end) = self.end(at) {
            end.session
                .handle_transport_closed(words.to_owned(), steady_ms);
            self.dirty_ends.insert(at);
        }
    }

    fn session_event(&mut self, at: EndId, node: usize, event: SessionEvent) {
        let now = self.now_at(node);
        let Some((id, notified)) = self.end(at).map(|end| (end.id, end.notified)) else {
            return;
        };
        match event {
            SessionEvent::Open { .. } => self.session_open(at, node),
            SessionEvent::Closed { reason } => self.session_closed(at, node, &reason),
            // The host does not know this link.
            SessionEvent::Room { .. } if !notified => {}
            SessionEvent::Frames { class, frames } => {
                // A superseded link is reported late, because it has delivered frames.
                self.report_link_up(at, node, true);
                if let Some(running) = self.running(node) {
                    running.host.receive(id, class, frames);
                    self.read_frames(node);
                    self.dirty_nodes.insert(node);
                }
            }
            SessionEvent::Room { class } => {
                if let Some(running) = self.running(node) {
                    running.host.handle_lane_room(id, class, now);
                    self.dirty_nodes.insert(node);
                }
            }
        }
    }

    fn session_open(&mut self, at: EndId, node: usize) {
        let Some(id) = self.end(at).map(|end| end.id) else {
            return;
        };
        let up = self.running(node).is_some_and(|it| it.registry.up(id));
        self.apply_registry(node);
        // A superseded link is closing, and is reported only if it delivers frames.
        if up {
            self.report_link_up(at, node, false);
        }
    }

    /// Reports a link to its host, once.
    fn report_link_up(&mut self, at: EndId, node: usize, leaving: bool) {
        let state = self.links.get(&at.0);
        let is_by_url = state.is_some_and(|link| !link.by_ring);
        let far = state.map(|link| link.node(1 - at.1));
        let Some(peer) = far.and_then(|far| self.nodes.get(far)).map(|far| far.did) else {
            return;
        };
        let now = self.now_at(node);
        let Some(end) = self.end(at).filter(|end| !end.notified) else {
            return;
        };
        end.notified = true;
        let id = end.id;
        let witness_ms = end.witness.map(|(wall_ms, heard_ms)| {
            wall_ms.saturating_add(now.steady_ms.saturating_sub(heard_ms))
        });
        let number = node.to_be_bytes();
        self.trace
            .note(self.now_ms, &[b"up", &number, &peer.0], || {
                format!("node {node} is linked to {peer}")
            });
        if let Some(far) = far.filter(|_| is_by_url) {
            self.note_dialled_link(node, far, at.1 == 0);
        }
        let dialled = is_by_url && at.1 == 0 && !self.blackout.is_sought(far);
        let quotas = far.map(|far| self.quotas_of(far));
        let account = far.and_then(|far| Some(self.nodes.get(far)?.key()));
        if let Some(running) = self.running(node) {
            let new = NewLink {
                link: id,
                remote: peer,
                account: account.as_ref(),
                witness_ms,
                quota: quotas.map(|quotas| quotas.direct.direct_hint()),
                is_pinned: dialled,
                is_leaving: leaving,
                has_fast_path: true,
                is_metered: false,
            };
            running.host.link_up(&new, now);
            self.dirty_nodes.insert(node);
        }
    }

    fn session_closed(&mut self, at: EndId, node: usize, reason: &CloseReason) {
        let (link, side) = at;
        let now = self.now_at(node);
        let Some(state) = self.links.get_mut(&link) else {
            return;
        };
        let (far, takes_ms) = (
            state.node(1 - side),
            self.net.latency_ms(node, state.node(1 - side)),
        );
        state.drop_outgoing(side);
        let Some(end) = state.ends.get_mut(side).and_then(Option::take) else {
            return;
        };
        if state.is_over() {
            self.links.remove(&link);
        } else {
            let words = "the other side closed the connection";
            self.after(takes_ms, Event::TransportOver((link, 1 - side), words));
        }
        // The discarded messages had waited in the connection's send buffer, so they must not delay the next link.
        if !self.links.values().any(|other| other.carries((node, far))) {
            self.net.drop_backlog((node, far), self.now_ms);
        }
        if let CloseReason::Violation(violation) = reason {
            let words = violation.to_string();
            if !self.hostile.contains(&far) {
                self.check(&Observation::PeerBlamed {
                    node,
                    words: &words,
                });
            }
        }
        let words = end
            .fate
            .as_ref()
            .map_or_else(|| reason.to_string(), ToString::to_string);
        let far_did = self.nodes.get(far).map(|far| far.did);
        if let Some(running) = self.running(node) {
            running.registry.remove(end.id);
            running.links.remove(&end.id);
            if let (true, Some(far)) = (end.notified, far_did) {
                running.host.peer_mut().unpin(far);
                running.host.link_down(end.id, far, &words, now);
                self.dirty_nodes.insert(node);
            }
        }
        // Side 0 dialled.
        match far_did.zip(end.dial) {
            _ if end.notified || side != 0 => {}
            Some((peer, policy)) => {
                let reason = end.fate.map_or(Ended::Lost.into(), Into::into);
                self.offer_failed(node, peer, policy, LinkError::NotOpened { peer, reason });
            }
            _ => self.retry_dial(node, far),
        }
    }

    /// Closes the sessions that the node's registry has ended.
    pub(super) fn apply_registry(&mut self, node: usize) {
        let steady_ms = self.now_at(node).steady_ms;
        let ended = self
            .running(node)
            .map(|it| it.ended.take())
            .unwrap_or_default();
        for (at, cut, reason) in ended {
            if let Some(end) = self.end(at) {
                if cut {
                    end.session
                        .handle_transport_closed(reason.to_string(), steady_ms);
                } else {
                    end.session.close(steady_ms);
                }
                end.fate.get_or_insert(reason);
                self.dirty_ends.insert(at);
            }
        }
    }

    fn schedule_end(&mut self, at: EndId) {
        let now_ms = self.now_ms;
        let node = self.links.get(&at.0).map(|link| link.node(at.1));
        let clock = node
            .and_then(|node| self.nodes.get(node))
            .map(|it| it.clock);
        let Some((end, clock)) = self.end(at).zip(clock) else {
            return;
        };
        let due_ms = end
            .session
            .poll_timeout()
            .map(|due| clock.when(due, now_ms));
        if let Some(due_ms) = due_ms.filter(|due| end.wake_ms.is_none_or(|at| *due < at)) {
            end.wake_ms = Some(due_ms);
            self.queue.push(due_ms, Event::WakeEnd(at));
        }
    }
}

/// Whether a message holds payload frames.
fn is_payload(message: &[u8]) -> bool {
    message.starts_with(&PAYLOAD_MARKER) || message.starts_with(&BATCH_MARKER)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use overlane_core::transaction::RelayFields;

    use super::super::config::SimConfig;
    use super::super::names::{Faults, Topology};
    use super::super::trace::Trace;
    use super::*;
    use overlane_peer::driver::VERIFY_OUTSTANDING_MAX;

    const BEYOND: usize = 8;

    /// Two linked nodes, and node 0's end of their link.
    fn linked() -> (World<'static>, EndId) {
        let config = SimConfig {
            nodes: 2,
            topology: Topology::Mesh,
            faults: Faults::none(),
            messages_per_minute: 0,
            mails_per_minute: 0,
            groups: 0,
            references_per_minute: 0,
            ..SimConfig::default()
        };
        let mut world = World::new(config, Trace::new(None));
        world.begin();
        while world.nodes.iter().any(|node| node.linked().is_empty()) {
            let (at_ms, event) = world.queue.pop().unwrap();
            world.now_ms = world.now_ms.max(at_ms);
            world.happen(event);
            world.settle();
        }
        let ends = &world.nodes[0].running.as_ref().unwrap().links;
        let end = *ends.values().next().unwrap();
        (world, end)
    }

    /// If the FIN arrived without the frame before it, the receiver would blame the sender.
    #[test]
    fn a_channel_that_gave_a_message_up_carries_nothing_behind_it() {
        let (mut world, (link, side)) = linked();
        let class = Class::Application;
        let mut in_flight = Vec::new();
        for loss_permille in [0, 1_000, 0] {
            world.net.lose(loss_permille);
            let channel = world.links.get_mut(&link).unwrap().channel(side, class);
            channel.in_flight.clear();
            channel.offered.push_back(PAYLOAD_MARKER.to_vec());
            world.accept((link, side), class, 0);
            let channel = world.links.get_mut(&link).unwrap().channel(side, class);
            in_flight.push(channel.in_flight.len());
        }
        assert_eq!(in_flight, [1, 0, 0]);
    }

    /// As in `runtime::driver`, the limit on outstanding verifications applies within one batch of frames.
    /// The rest waits in order, and no link is read meanwhile.
    #[test]
    fn law_a_simulated_node_stops_at_the_check_limit() {
        let (mut world, end) = linked();
        let (incarnation, to) = (world.incarnation(0), world.nodes[0].did);
        let signer = world.nodes[1].running.as_ref().unwrap().signer.clone();
        let sent = world.payload(to, RelayFields::direct(to), &signer, &signer);
        let frame: Bytes = sent.unwrap().to_frame(|_| false).into();
        let frames = vec![frame; VERIFY_OUTSTANDING_MAX + BEYOND];
        let class = Class::Application;
        world.session_event(end, 0, SessionEvent::Frames { class, frames });
        world.settle();
        let jobs = VERIFY_OUTSTANDING_MAX / overlane_core::wire::bounds::BATCH_MAX_FRAMES;
        let running = world.running(0).unwrap();
        assert_eq!(running.jobs.len(), jobs);
        assert_eq!(running.host.queued_frames(), BEYOND);
        assert!(!running.host.wants_frames());
        let ticket = *running.jobs.keys().next().unwrap();
        // Pumping the link meanwhile takes no event from its session.
        world.dirty_ends.insert(end);
        world.verified(incarnation, ticket);
        world.settle();
        // The first result makes room for the frames beyond the limit, which are one job.
        let running = world.running(0).unwrap();
        assert_eq!(running.jobs.len(), jobs);
        assert_eq!(running.host.queued_frames(), 0);
        assert!(
            running.host.wants_frames() && !running.is_full,
            "its ends are asked again"
        );
    }
}
