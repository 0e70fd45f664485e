//! A node beside bare tables, which keep no budget.

use overlane_core::replay::Now;
use overlane_core::wire::cbor::{Reader, Writer};
use overlane_peer::refs::{
    ACCEPTED_MAX_BYTES, ANSWERS_UNSENT_MAX, Ask, AskId, BODY_MAX_BYTES, CALL_OVERHEAD_BYTES,
    CALLS_MAX, Effect, References, SENT_MAX_BYTES, UNSENT_MAX_BYTES, limits,
};
use overlane_relay::refs::Limits;
use overlane_relay::refs::table::{Answer, Event, LinkId, Local, Step, Tables};
use overlane_relay::refs::wire::{Body, Epoch, Outcome, Reason};

use super::SECRET;
use super::fixture::{did, handle, send};
use super::refs_bounds::{NOW, asked, commit};

const LINK: LinkId = LinkId(0);

struct Pair {
    node: References,
    peer: Tables,
    now: Now,
    sequence: u64,
    effects: Vec<Effect>,
    events: Vec<Event>,
    /// The node's handle of the peer's service, and the peer's handles of two services of the node.
    at_node: Local,
    at_peer: Vec<Local>,
}

impl Pair {
    fn new(announced: Limits) -> Self {
        let (mut node, mut peer) = (
            References::open(did(0), limits(), &[], NOW).unwrap(),
            Tables::new(Limits {
                introductions_per_s: 4_096,
                frames_per_s: 16_384,
                ack_deadline_ms: 60_000,
                ..announced
            }),
        );
        let (bootstrap, service) = (peer.export(), peer.export().into());
        peer.open_link(LINK, Epoch(1), limits(), bootstrap, 0)
            .unwrap();
        node.handle_linked(did(1), NOW);
        node.handle_message(
            did(1),
            1,
            Writer::new()
                .array(3)
                .uint(0)
                .uint(1)
                .value(&announced)
                .as_bytes(),
            NOW,
        );
        let own = [(); 2].map(|()| handle(asked(&mut node, Ask::Export)));
        let (effects, events, at_peer) = Default::default();
        let mut pair = Self {
            node,
            peer,
            now: NOW,
            sequence: 1,
            effects,
            events,
            at_node: service,
            at_peer,
        };
        pair.ask(Ask::Redeem(did(1), SECRET));
        pair.answer_all(&Outcome::Reference(service));
        pair.exchange();
        for effect in pair.effects.drain(..) {
            if let Effect::Became {
                outcome: Outcome::Reference(handle),
                ..
            } = effect
            {
                pair.at_node = handle.local;
            }
        }
        pair.ask(send(pair.at_node, b"", &own));
        pair.exchange();
        if let Some(Event::Deliver { body, .. }) = pair.events.first() {
            pair.at_peer.extend(body.refs());
        }
        assert_eq!(pair.answer_all(&Outcome::Data(Body::data(b""))), 1);
        pair
    }

    fn ask(&mut self, ask: Ask) {
        self.node.ask(AskId(0), ask, self.now);
    }

    /// Passes the peer's frames to the node.
    fn follow(&mut self, step: Step) {
        assert!(
            self.peer.links().next().is_some(),
            "{:?}",
            step.events.first()
        );
        self.events.extend(step.events);
        for transmit in step.transmits {
            self.sequence += 1;
            let mut message = Writer::new();
            message.array(2).uint(2).bytes(&transmit.bytes);
            self.node
                .handle_message(did(1), self.sequence, message.as_bytes(), self.now);
        }
    }

    /// Lets a millisecond pass, and passes the node's frames to the peer.
    fn exchange(&mut self) {
        self.now.steady_ms += 1;
        self.node.handle_timeout(self.now);
        let step = self.peer.handle_timeout(self.now.steady_ms);
        self.follow(step);
        for effect in commit(&mut self.node) {
            let Effect::Say { peer, data } = effect else {
                self.effects.push(effect);
                continue;
            };
            self.node.handle_said(peer);
            let message = data.message();
            let mut reader = Reader::new(message.body());
            if (reader.array(), reader.u8()) == (Ok(2), Ok(2)) {
                let step =
                    self.peer
                        .handle_frame(LINK, reader.bytes().unwrap(), self.now.steady_ms);
                self.follow(step);
            }
        }
    }

    /// The peer answers its open calls. Returns their number.
    fn answer_all(&mut self, outcome: &Outcome<Local>) -> usize {
        self.exchange();
        let mut calls = 0;
        for event in std::mem::take(&mut self.events) {
            if let Event::Deliver {
                result: Some(result),
                ..
            } = event
            {
                let step = self
                    .peer
                    .resolve(result, outcome.clone(), self.now.steady_ms)
                    .unwrap();
                self.follow(step);
                calls += 1;
            }
        }
        calls
    }

    fn call_node(&mut self, service: usize, bytes: &[u8], answer: Answer) {
        loop {
            match self.peer.send(
                self.at_peer[service],
                Body::data(bytes),
                answer,
                self.now.steady_ms,
            ) {
                Ok((_, step)) => return self.follow(step),
                Err(_) => self.exchange(),
            }
        }
    }
}

#[test]
#[ignore = "slow"]
fn law_a_peer_that_exceeds_the_rate_limits_keeps_its_epoch() {
    let mut pair = Pair::new(limits());
    let (frames, introductions) = (limits().frames_per_s + 1, limits().introductions_per_s + 1);
    for call in 0..frames {
        pair.call_node(
            0,
            b"",
            if call < introductions {
                Answer::New
            } else {
                Answer::Unwanted
            },
        );
    }
    assert!(pair.now.steady_ms < 1_000);
    assert_eq!(pair.node.open_calls(), frames as usize);
}

#[test]
fn law_calls_are_bounded_per_sender() {
    let mut pair = Pair::new(Limits::default());
    let (body, cost) = (
        vec![0; BODY_MAX_BYTES],
        BODY_MAX_BYTES + CALL_OVERHEAD_BYTES,
    );
    for (service, budget) in [SENT_MAX_BYTES, ACCEPTED_MAX_BYTES].into_iter().enumerate() {
        (pair.node.open_calls()..budget / cost)
            .for_each(|_| pair.call_node(service, &body, Answer::Unwanted));
        pair.call_node(service, &body, Answer::New);
        pair.exchange();
        assert_eq!(pair.node.open_calls(), budget / cost);
        assert_eq!(pair.node.counters().calls_refused, service as u64 + 1);
        let busy = Outcome::broken(Reason::BUSY);
        assert!(
            matches!(pair.events.pop(), Some(Event::Resolved { outcome, .. }) if outcome == busy)
        );
    }
}

#[test]
fn law_unsent_calls_are_bounded() {
    let mut pair = Pair::new(Limits {
        promises: 1,
        ..Limits::default()
    });
    let room = UNSENT_MAX_BYTES / (BODY_MAX_BYTES + CALL_OVERHEAD_BYTES);
    (0..room + 2).for_each(|_| pair.ask(send(pair.at_node, &[0; BODY_MAX_BYTES], &[])));
    assert_eq!(pair.node.current_load(pair.now).unsent_calls, room);
    let mut refused = commit(&mut pair.node);
    refused.retain(|effect| matches!(effect, Effect::Answer(_, Err(_))));
    assert_eq!(refused.len(), 1);
}

#[test]
#[ignore = "slow"]
fn law_calls_of_a_peer_that_takes_no_answers_stop_starting() {
    let mut pair = Pair::new(Limits {
        unacked_frames: 8,
        ..limits()
    });
    pair.effects.clear();
    (0..ANSWERS_UNSENT_MAX + 2 * CALLS_MAX).for_each(|_| pair.call_node(0, b"", Answer::New));
    // From here on, no frame reaches the peer.
    while let Some(effect) = pair.effects.pop() {
        if let Effect::Call(call) = effect {
            pair.ask(Ask::Answer {
                call: call.id,
                outcome: Outcome::Data(Body::data(b"")),
            });
            pair.effects.extend(commit(&mut pair.node));
        }
    }
    let due = pair.node.fars().next().unwrap().link.unwrap().due;
    assert!(
        (ANSWERS_UNSENT_MAX..=ANSWERS_UNSENT_MAX + CALLS_MAX).contains(&due),
        "{due}"
    );
    assert!(pair.node.open_calls() > 0);
}
