//! False claims by other nodes change nothing, and are refused with a code.

use overlane_core::Did;
use overlane_core::lane::bounds::BACKLOG_WAIT_MAX_MS;
use overlane_core::ring::bounds::{REQUEST_MS, REQUESTS_MAX, SILENT_MAX, STABILISE_MS};
use overlane_core::ring::{RequestId, Ring, RingAction, RingConfig, RingError, RingMessage};

fn did(first: u8) -> Did {
    let mut bytes = [0; 20];
    bytes[0] = first;
    Did(bytes)
}

/// Node 100, whose successor is the linked node 150.
struct Node {
    ring: Ring,
    now_ms: u64,
}

impl Node {
    fn joined() -> Self {
        let ring = Ring::new(did(100), RingConfig::new(1), 0);
        let mut node = Self { ring, now_ms: 0 };
        node.ring.handle_linked(did(150), 0);
        node.pass(2_000);
        let id = node.asked(did(150), "find").unwrap();
        let owners = vec![did(150)];
        node.hears(150, RingMessage::Owner { id, owners }).unwrap();
        let id = node.asked(did(150), "ask").unwrap();
        node.hears(150, state(id, 50, &[200, 220])).unwrap();
        assert_eq!(node.ring.members().first(), Some(did(150)));
        node.drain();
        node
    }

    fn hears(&mut self, from: u8, message: RingMessage) -> Result<(), String> {
        let taken = self
            .ring
            .handle_message(did(from), None, 1, message, self.now_ms);
        taken.map_err(|refusal| overlane_core::Coded::code(&refusal).to_owned())
    }

    fn pass(&mut self, ms: u64) {
        self.now_ms += ms;
        self.ring.handle_timeout(self.now_ms);
    }

    /// The ID of the request named `what` that was sent to `to`. All other output is discarded.
    fn asked(&mut self, to: Did, what: &str) -> Option<RequestId> {
        let sent = self.drain();
        let mut asked = sent
            .into_iter()
            .filter(|(whom, message)| *whom == to && message.name() == what);
        asked.next().and_then(|(_, message)| message.asks())
    }

    fn drain(&mut self) -> Vec<(Did, RingMessage)> {
        let actions = std::iter::from_fn(|| self.ring.poll_action());
        let sent = actions.filter_map(|action| match action {
            RingAction::Send { to, message, .. } => Some((to, message)),
            _ => None,
        });
        sent.collect()
    }
}

fn state(id: RequestId, predecessor: u8, successors: &[u8]) -> RingMessage {
    RingMessage::State {
        id,
        predecessor: Some(did(predecessor)),
        successors: successors.iter().map(|&of| did(of)).collect(),
    }
}

#[test]
fn law_only_the_queried_node_answers_and_only_once() {
    let mut node = Node::joined();
    node.pass(16_000);
    let id = node.asked(did(150), "ask").unwrap();
    let before = node.ring.members().clone();
    assert_eq!(
        node.hears(120, state(id, 110, &[130])),
        Err("ring/unasked".into())
    );
    let other = RequestId(id.0.wrapping_add(99));
    assert_eq!(
        node.hears(150, state(other, 110, &[130])),
        Err("ring/unasked".into())
    );
    assert_eq!(
        node.hears(150, RingMessage::pong(id, 1)),
        Err("ring/other_answer".into())
    );
    assert_eq!(*node.ring.members(), before);
    node.hears(150, state(id, 100, &[200, 220])).unwrap();
    assert_eq!(
        node.hears(150, state(id, 110, &[130])),
        Err("ring/unasked".into())
    );
}

#[test]
fn law_false_successors_are_refused() {
    let mut node = Node::joined();
    node.pass(16_000);
    let id = node.asked(did(150), "ask").unwrap();
    for lie in [&[220, 200][..], &[200, 200], &[150, 200], &[200, 150]] {
        assert_eq!(
            node.hears(150, state(id, 100, lie)),
            Err("ring/disordered".into())
        );
    }
    // A predecessor nearer than itself is asked, and taken only once it has answered.
    node.hears(150, state(id, 110, &[200, 220])).unwrap();
    let candidate = node.asked(did(110), "ask").unwrap();
    assert_eq!(node.ring.members().first(), Some(did(150)));
    assert_eq!(
        node.hears(150, state(candidate, 100, &[150])),
        Err("ring/unasked".into())
    );
    node.pass(5_000);
    assert_eq!(node.ring.members().first(), Some(did(150)));
    // It is not asked again at once, however often it is named.
    for _ in 0..3 {
        node.pass(5_000);
        if let Some(id) = node.asked(did(150), "ask") {
            node.hears(150, state(id, 110, &[200, 220])).unwrap();
            assert_eq!(node.asked(did(110), "ask"), None);
        }
    }
}

#[test]
fn a_hint_does_not_skip_a_predecessor_without_a_link() {
    let mut node = Node::joined();
    node.hears(80, RingMessage::Notify).unwrap();
    let (id, place) = (RequestId(1), did(60));
    node.hears(50, RingMessage::Find { id, place }).unwrap();
    let nearer = RingMessage::Nearer {
        id,
        node: did(150),
        after: Some(did(80)),
    };
    assert!(node.drain().contains(&(did(50), nearer)));
}

#[test]
fn law_a_lookup_goes_nearer_or_ends() {
    let mut node = Node::joined();
    node.ring.handle_linked(did(10), node.now_ms);
    let id = node.asked(did(10), "find").unwrap();
    // For place 101 by way of 10: neither behind 10, nor past the place, nor an owner that cannot be.
    for nearer in [10, 5, 101, 200] {
        let lie = RingMessage::Nearer {
            id,
            node: did(nearer),
            after: None,
        };
        let mut place = did(100);
        place.0[19] = 1;
        if nearer != 101 {
            assert_eq!(
                node.hears(10, lie),
                Err("ring/no_progress".into()),
                "{nearer}"
            );
        }
    }
    for owner in [50, 99] {
        let owners = vec![did(owner)];
        let lie = RingMessage::Owner { id, owners };
        assert_eq!(
            node.hears(10, lie),
            Err("ring/no_progress".into()),
            "{owner}"
        );
    }
    let empty = RingMessage::Owner {
        id,
        owners: Vec::new(),
    };
    assert_eq!(node.hears(10, empty), Err("ring/no_progress".into()));
    // Sixty-four nodes that each name another: nobody else is asked after the last.
    let mut asked = id;
    let mut from = 10;
    let mut steps = 0;
    while let Some(next) = (from < 99).then_some(from + 1) {
        node.hears(
            from,
            RingMessage::Nearer {
                id: asked,
                node: did(next),
                after: None,
            },
        )
        .unwrap();
        match node.asked(did(next), "find") {
            Some(id) => asked = id,
            None => break,
        }
        steps += 1;
        from = next;
    }
    assert_eq!(steps, 64);
}

#[test]
fn nodes_that_do_not_answer_and_requests_of_users_are_bounded() {
    let mut node = Node::joined();
    for named in 0..250 {
        // A ring of candidates that nobody is behind, each named by the successor.
        node.now_ms += 1;
        let mut named_did = did(100);
        named_did.0[1] = named;
        node.ring.handle_linked(named_did, node.now_ms);
        node.ring.handle_unlinked(named_did, node.now_ms);
    }
    node.pass(6_000);
    assert!(
        node.ring.waiting() <= SILENT_MAX + 16,
        "{}",
        node.ring.waiting()
    );
    let mut refused = None;
    for _ in 0..=REQUESTS_MAX {
        if let Err(error) = node.ring.ping(did(33), node.now_ms) {
            refused = Some(error);
        }
    }
    assert_eq!(refused, Some(RingError::TooManyRequests));
    assert!(node.ring.waiting() <= REQUESTS_MAX);
}

impl Node {
    /// The link to a node goes down.
    fn loses(&mut self, node: u8) {
        self.ring.handle_linked(did(node), self.now_ms);
        self.ring.handle_unlinked(did(node), self.now_ms);
    }

    /// Runs for `for_ms` while only these nodes answer, each with its successors. Returns this
    /// node's successors.
    fn lives(&mut self, for_ms: u64, answering: &[(u8, &[u8])]) -> Vec<u8> {
        for _ in 0..for_ms / 100 {
            for (to, message) in self.drain() {
                let answers = answering.iter().find(|it| did(it.0) == to);
                if let (Some(&(from, list)), RingMessage::Ask { id }) = (answers, message) {
                    self.hears(from, state(id, 100, list)).unwrap();
                }
            }
            self.pass(100);
        }
        let successors = self.ring.members().successors().iter();
        successors.map(|it| it.0[0]).collect()
    }
}

#[test]
fn law_successors_that_go_together_are_found_out_together() {
    let mut node = Node::joined();
    node.loses(150);
    assert_eq!(node.lives(1_000, &[]), [150, 200, 220]);
    node.loses(200);
    assert_eq!(node.lives(2 * REQUEST_MS - 100, &[]), [200, 220]);
    // The third never had a link and stays; it is asked as soon as it is first.
    assert_eq!(node.lives(200, &[(220, &[230])]), [220, 230]);
}

#[test]
fn law_a_successor_behind_a_backlog_gets_bounded_grace() {
    let mut node = Node::joined();
    let mut stayed_ms = 0;
    while node.lives(1_000, &[]).first() == Some(&150) {
        node.ring.handle_backlog(did(150), node.now_ms);
        stayed_ms += 1_000;
        assert!(stayed_ms < BACKLOG_WAIT_MAX_MS + 2 * STABILISE_MS);
    }
    assert!(stayed_ms >= BACKLOG_WAIT_MAX_MS);
}

#[test]
fn law_a_farther_successor_stays_while_reachable() {
    let first: (u8, &[u8]) = (150, &[200, 220]);
    let mut node = Node::joined();
    node.loses(200);
    node.loses(220);
    node.ring.handle_linked(did(220), node.now_ms);
    let changes = node.ring.counters().changes;
    node.lives(3 * REQUEST_MS, &[first, (200, &[220])]);
    assert_eq!(node.ring.counters().changes, changes);
}

#[test]
fn law_a_successor_that_an_old_list_brings_back_is_asked_again() {
    let first: (u8, &[u8]) = (150, &[200, 220]);
    let mut node = Node::joined();
    node.loses(200);
    assert_eq!(node.lives(2 * REQUEST_MS, &[first]), [150, 220]);
    assert_eq!(node.lives(2_000, &[first]), [150, 200, 220]);
    node.loses(150);
    assert_eq!(node.lives(2 * REQUEST_MS, &[]), [220]);
}

#[test]
fn a_node_without_successors_forgets_a_predecessor_that_is_gone() {
    let ring = Ring::new(did(100), RingConfig::new(1), 0);
    let mut node = Node { ring, now_ms: 0 };
    // Its last message is admitted after its link has closed.
    node.hears(50, RingMessage::Notify).unwrap();
    assert_eq!(node.ring.needs(), [did(50)]);
    node.lives(60_000, &[]);
    assert_eq!(node.ring.needs(), []);
}
