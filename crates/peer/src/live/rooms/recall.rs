//! Finds the subscribers that a host had before its start.
//!
//! A relayed subscriber notices that its host has restarted only when it next renews its request. The host therefore asks
//! every member to subscribe again. It does so once its table is needed, so that an unused room stays free.
//!
//! Invariant: a host gives no first list until every member has answered or has had time to.

use overlane_core::Did;
use overlane_core::ordered::OrderedSet;

use super::note::Body;
use super::{ANSWER_MS, SILENCE_MS, Turn};

/// How long a host keeps a subscriber or a message waiting for the members. Both must be served before they time out.
pub(super) const SHORT_WAIT_MS: u64 = 2_000;

const _: () = assert!(SHORT_WAIT_MS < ANSWER_MS);

#[derive(Debug)]
pub(super) struct Recall {
    /// When the node started or got its first link, and whether it has had one.
    reachable_ms: u64,
    has_had_link: bool,
    /// When the members were asked.
    asked_ms: Option<u64>,
    /// Those that have yet to answer.
    silent: OrderedSet<Did>,
}

impl Recall {
    pub(super) fn new(has_link: bool, now_ms: u64) -> Self {
        Self {
            reachable_ms: now_ms,
            has_had_link: has_link,
            asked_ms: None,
            silent: OrderedSet::new(),
        }
    }

    /// A link to `remote` has opened or closed.
    pub(super) fn handle_link(&mut self, remote: Did, turn: &mut Turn<'_>) {
        if !turn.is_linked(remote) {
            return;
        }
        if !self.has_had_link {
            // No earlier request has left this node.
            *self = Self::new(true, turn.now_ms);
        } else if self.silent.contains(&remote) {
            turn.send(remote, Body::Recall);
        }
    }

    pub(super) fn handle_answer(&mut self, from: Did) {
        self.silent.remove(&from);
    }

    /// Asks these members, unless they have been asked or have had time to subscribe by themselves.
    pub(super) fn ask(&mut self, members: impl Iterator<Item = Did>, turn: &mut Turn<'_>) {
        if self.asked_ms.is_some() {
            return;
        }
        self.asked_ms = Some(turn.now_ms);
        if turn.now_ms < self.reachable_ms + SILENCE_MS {
            self.silent.extend(members);
        }
        if self.has_had_link {
            for member in &self.silent {
                turn.send(*member, Body::Recall);
            }
        }
    }

    /// Handles the timer, and returns whether there is nothing left to do.
    pub(super) fn advance(&mut self, turn: &Turn<'_>) -> bool {
        let Some(asked_ms) = &mut self.asked_ms else {
            return false;
        };
        if !self.has_had_link && turn.is_dialling {
            // The members' time begins once they can be reached.
            *asked_ms = turn.now_ms;
        } else if turn.now_ms >= *asked_ms + ANSWER_MS {
            self.silent.clear();
        }
        self.has_had_link && self.silent.is_empty()
    }

    /// When a wait of this length for the members ends, unless it is over.
    pub(super) fn wait_ends_ms(&self, wait_ms: u64, now_ms: u64) -> Option<u64> {
        let ends_ms = self.asked_ms? + wait_ms;
        (now_ms < ends_ms && !self.silent.is_empty()).then_some(ends_ms)
    }
}
