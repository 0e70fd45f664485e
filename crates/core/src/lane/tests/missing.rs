//! Frames that refer to an evicted delegation are not lost, and block only their own lane.

use std::collections::VecDeque;

use super::delegations::{delegation, outline};
use super::pair::NETWORK;
use crate::ids::Class;
use crate::lane::bounds::*;
use crate::lane::rules::Rules;
use crate::lane::{CloseReason, Session, SessionConfig, SessionEvent};

/// Two open sessions. The test controls when the first one's storage messages arrive.
struct Slow {
    ends: [Session; 2],
    now_ms: u64,
    slow: bool,
    under_way: VecDeque<Vec<u8>>,
    /// The frames that the second session received, with their lanes.
    came: Vec<(Class, Vec<u8>)>,
    closed: Option<CloseReason>,
}

/// A frame from this origin.
fn frame(origin: u64) -> Vec<u8> {
    outline(&delegation(origin), &delegation(0))
}

impl Slow {
    fn new(rules: Rules) -> Self {
        let session = || {
            let mut config = SessionConfig::new(NETWORK);
            config.rules = rules;
            Session::new(config, 0)
        };
        let mut slow = Self {
            ends: [session(), session()],
            now_ms: 0,
            slow: false,
            under_way: VecDeque::new(),
            came: Vec::new(),
            closed: None,
        };
        for class in Class::ALL {
            let ends = slow.ends.iter_mut();
            ends.for_each(|end| end.handle_channel_open(class, 0));
        }
        slow.settle();
        slow.slow = true;
        slow
    }

    fn settle(&mut self) {
        let now_ms = self.now_ms;
        loop {
            self.take(now_ms);
            let next = (0..2).find_map(|side| Some((side, self.ends[side].poll_transmit(now_ms)?)));
            let Some((side, sent)) = next else {
                return;
            };
            self.ends[side].handle_accepted(sent.class, now_ms);
            if side == 0 && sent.class == Class::Storage && self.slow {
                self.under_way.push_back(sent.bytes);
            } else {
                self.ends[1 - side].handle_message(sent.class, sent.bytes, now_ms);
            }
        }
    }

    fn take(&mut self, now_ms: u64) {
        while let Some(event) = self.ends[1].poll_event() {
            match event {
                SessionEvent::Frames { class, frames } => {
                    self.ends[1].taken(class, frames.len(), now_ms);
                    let frames = frames.into_iter();
                    self.came.extend(frames.map(|frame| (class, frame.into())));
                }
                SessionEvent::Closed { reason } => self.closed = Some(reason),
                _ => {}
            }
        }
    }

    fn sends(&mut self, class: Class, frame: Vec<u8>) {
        self.ends[0].send(class, frame).unwrap();
        self.settle();
    }

    /// Delivers the delayed messages.
    fn arrives(&mut self) {
        for message in std::mem::take(&mut self.under_way) {
            let now_ms = self.now_ms;
            self.ends[1].handle_message(Class::Storage, message, now_ms);
        }
    }

    fn received_on(&self, class: Class) -> Vec<Vec<u8>> {
        let came = self.came.iter().filter(|(of, _)| *of == class);
        came.map(|(_, frame)| frame.clone()).collect()
    }

    /// Delays two storage frames that refer to one delegation, while traffic on another lane makes
    /// the receiver evict it.
    fn forgotten(rules: Rules) -> Self {
        let mut slow = Self::new(rules);
        slow.sends(Class::Application, frame(1));
        slow.sends(Class::Storage, frame(1));
        slow.sends(Class::Storage, frame(1));
        assert!(
            slow.under_way
                .iter()
                .all(|sent| sent.len() < frame(1).len())
        );
        let others = HELD_DELEGATIONS_MAX as u64 + 2 * FORGETS_AFTER_MS / 1_000;
        for origin in 2..others {
            slow.now_ms += 1_000;
            slow.sends(Class::Application, frame(origin));
        }
        slow
    }
}

/// The frames received on the storage lane, after their delegation was evicted in flight.
fn late(rules: Rules) -> (Vec<Vec<u8>>, Slow) {
    let mut slow = Slow::forgotten(rules);
    slow.arrives();
    // The other lanes continue even before MISSING is sent.
    slow.take(slow.now_ms);
    assert!(
        slow.received_on(Class::Storage).is_empty(),
        "its lane waits"
    );
    slow.ends[0].send(Class::E2e, frame(2)).unwrap();
    slow.settle();
    assert_eq!(slow.received_on(Class::E2e), [frame(2)]);
    slow.sends(Class::Storage, frame(3));
    slow.arrives();
    slow.settle();
    (slow.received_on(Class::Storage), slow)
}

#[test]
fn law_a_frame_missing_its_delegation_keeps_its_order() {
    let (came, slow) = late(Rules::PROTOCOL);
    assert_eq!(came, [frame(1), frame(1), frame(3)], "whole, in order");
    let counters = slow.ends[1].status().counters;
    assert_eq!(
        (counters.references_missed, counters.references_lost),
        (2, 0)
    );
    assert_eq!(slow.closed, None);
}

#[test]
fn a_sender_that_never_resends_delegations_is_caught() {
    let silent = Rules {
        shows_again: false,
        ..Rules::PROTOCOL
    };
    let forgetful = Rules {
        keeps_referred: false,
        ..Rules::PROTOCOL
    };
    for broken in [silent, forgetful] {
        let (came, _) = late(broken);
        assert_eq!(came, [[0; 0]; 0], "{broken:?}");
    }
}

/// The sender stays until it has resent the missing delegation.
#[test]
fn law_closing_during_a_delegation_miss_loses_nothing() {
    let mut slow = Slow::forgotten(Rules::PROTOCOL);
    slow.ends[0].close(slow.now_ms);
    slow.settle();
    slow.arrives();
    slow.slow = false;
    slow.settle();
    assert_eq!(slow.received_on(Class::Storage), [frame(1), frame(1)]);
    slow.now_ms += LINGER_MS;
    for end in &mut slow.ends {
        end.handle_timeout(slow.now_ms);
    }
    slow.settle();
    assert_eq!(slow.closed, Some(CloseReason::Peer));
}

/// A sender that never resends a delegation blocks only one lane of its own link, for a limited
/// time.
#[test]
fn law_an_unresolved_frame_is_released_after_a_timeout() {
    let silent = Rules {
        shows_again: false,
        ..Rules::PROTOCOL
    };
    let (came, mut slow) = late(silent);
    assert!(came.is_empty());
    let due_ms = slow.ends[1].poll_timeout().unwrap();
    assert!(due_ms <= slow.now_ms + MISSED_WAITS_MS, "{due_ms}");
    slow.now_ms += MISSED_WAITS_MS;
    slow.ends[1].handle_timeout(slow.now_ms);
    slow.settle();
    let came = slow.received_on(Class::Storage);
    assert_eq!(came.len(), 3);
    assert!(came[0].len() < frame(1).len(), "as it came: to be refused");
    assert_eq!(came[2], frame(3), "what is behind it goes on");
    assert_eq!(slow.ends[1].status().counters.references_lost, 2);
}

#[test]
fn unresolved_frames_are_reported_before_close() {
    let silent = Rules {
        shows_again: false,
        ..Rules::PROTOCOL
    };
    let (came, mut slow) = late(silent);
    assert!(came.is_empty());
    slow.ends[1].handle_transport_closed("lost".to_owned(), slow.now_ms);
    slow.take(slow.now_ms);
    assert_eq!(slow.received_on(Class::Storage).len(), 3);
    assert!(slow.closed.is_some());
}
