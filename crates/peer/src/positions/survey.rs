//! Schedules the queries with which a node asks its unlinked correspondents for their positions.

use std::collections::VecDeque;

use overlane_core::Did;
use overlane_core::ordered::OrderedSet;

const ROUND_MS: u64 = 5_000;

/// Queries per round, so that a node with thousands of correspondents congests no relay.
const ROUND_QUERIES: usize = 32;

/// A node that is offline or too old never answers.
const TRIES_MAX: u32 = 6;

#[derive(Debug)]
struct Unanswered {
    node: Did,
    tries: u32,
}

#[derive(Debug)]
pub(super) struct Survey {
    unanswered: VecDeque<Unanswered>,
    next_round_ms: u64,
}

impl Survey {
    pub(super) fn new(nodes: OrderedSet<Did>, steady_ms: u64) -> Self {
        let unanswered = nodes.into_iter().map(|node| Unanswered { node, tries: 0 });
        Self {
            unanswered: unanswered.collect(),
            next_round_ms: steady_ms,
        }
    }

    pub(super) fn note_answer(&mut self, node: Did) {
        self.unanswered.retain(|query| query.node != node);
    }

    pub(super) fn due_ms(&self) -> Option<u64> {
        (!self.unanswered.is_empty()).then_some(self.next_round_ms)
    }

    /// Returns the nodes to ask now.
    pub(super) fn poll(&mut self, steady_ms: u64) -> Vec<Did> {
        if steady_ms < self.next_round_ms {
            return Vec::new();
        }
        self.next_round_ms = steady_ms.saturating_add(ROUND_MS);
        let mut asked = Vec::new();
        for query in self.unanswered.iter_mut().take(ROUND_QUERIES) {
            query.tries += 1;
            asked.push(query.node);
        }
        self.unanswered.rotate_left(asked.len());
        self.unanswered.retain(|query| query.tries < TRIES_MAX);
        asked
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_are_paced_and_end_with_an_answer_or_the_last_try() {
        let nodes: OrderedSet<Did> = (0..100).map(|byte| Did([byte; 20])).collect();
        let answering = Did([0; 20]);
        let (mut survey, mut asked) = (Survey::new(nodes.clone(), 0), Vec::new());
        for at_ms in (0..100).map(|round| round * ROUND_MS) {
            let round = survey.poll(at_ms);
            assert!(round.len() <= ROUND_QUERIES);
            assert!(survey.poll(at_ms + ROUND_MS - 1).is_empty());
            asked.extend(round);
            survey.note_answer(answering);
        }
        assert_eq!(survey.due_ms(), None);
        for node in nodes {
            let tries = asked.iter().filter(|other| **other == node).count();
            let expected = if node == answering { 1 } else { TRIES_MAX };
            assert_eq!(tries, expected as usize);
        }
    }
}
