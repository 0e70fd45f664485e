//! Schedules the queries with which a node asks its unlinked correspondents for their positions.

use std::collections::VecDeque;

use overlane_core::Did;
use overlane_core::ordered::OrderedSet;

const ROUND_MS: u64 = 5_000;

/// Queries per round, so that a node with thousands of correspondents congests no relay.
const ROUND_QUERIES: usize = 32;

/// A node that is offline never answers.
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
    /// When the survey is extended to all members, which happens at most once.
    widening_ms: Option<u64>,
    is_widened: bool,
}

impl Survey {
    pub(super) fn new(nodes: OrderedSet<Did>, steady_ms: u64) -> Self {
        let unanswered = nodes.into_iter().map(|node| Unanswered { node, tries: 0 });
        Self {
            unanswered: unanswered.collect(),
            next_round_ms: steady_ms,
            widening_ms: None,
            is_widened: false,
        }
    }

    pub(super) fn note_answer(&mut self, node: Did) {
        self.unanswered.retain(|query| query.node != node);
    }

    /// The delay lets a node with an empty disk fetch the roster.
    pub(super) fn schedule_widening(&mut self, steady_ms: u64) {
        if !self.is_widened {
            self.widening_ms
                .get_or_insert(steady_ms.saturating_add(ROUND_MS));
        }
    }

    pub(super) fn is_widening_due(&self, steady_ms: u64) -> bool {
        self.widening_ms.is_some_and(|due_ms| due_ms <= steady_ms)
    }

    pub(super) fn widen(&mut self, mut nodes: OrderedSet<Did>) {
        (self.widening_ms, self.is_widened) = (None, true);
        for query in &self.unanswered {
            nodes.remove(&query.node);
        }
        self.unanswered
            .extend(nodes.into_iter().map(|node| Unanswered { node, tries: 0 }));
    }

    pub(super) fn due_ms(&self) -> Option<u64> {
        let round_ms = (!self.unanswered.is_empty()).then_some(self.next_round_ms);
        round_ms.into_iter().chain(self.widening_ms).min()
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
    fn a_survey_is_widened_once_and_asks_no_node_twice_in_a_round() {
        let (known, member) = (Did([1; 20]), Did([2; 20]));
        let mut survey = Survey::new([known].into(), 0);
        survey.schedule_widening(0);
        assert!(!survey.is_widening_due(ROUND_MS - 1) && survey.is_widening_due(ROUND_MS));
        survey.widen([known, member].into());
        assert_eq!(survey.poll(ROUND_MS), [known, member]);
        survey.schedule_widening(ROUND_MS);
        assert!(!survey.is_widening_due(u64::MAX));
    }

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
