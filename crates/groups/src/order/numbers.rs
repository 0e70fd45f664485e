//! The numbers that readers see, as runs of consecutive posts of the log.
//!
//! Invariant: numbers only grow, and none is given twice. A log that is stored in reading order is
//! one run.

use overlane_core::wire::cbor::record;

/// The most runs in one row.
pub(super) const RUNS_PER_ROW: usize = 64;

/// More posts than a node stores in a millisecond.
const NUMBERS_PER_MS: u64 = 1_000;

/// The size of a jump if the clock is behind.
pub(super) const JUMP_MIN: u64 = 1_000_000_000;

/// The most terms that a log remembers.
pub(super) const TERMS_MAX: usize = 32;

record! {
    /// The numbers that one run of the node has given. See [`cursor`](super::cursor).
    #[derive(Debug, Clone, Copy)]
    pub(super) struct Term {
        /// Random.
        pub(super) id: u64,
        pub(super) first: u64,
    }
}

/// The most jumps that a log remembers.
pub(super) const JUMPS_MAX: usize = 32;

record! {
    /// The numbers `from..to`, which were skipped after a restore and stand for no post.
    #[derive(Debug, Clone, Copy)]
    pub(super) struct Jump {
        pub(super) from: u64,
        pub(super) to: u64,
    }
}

/// How many posts the unused numbers `from..to` stand for. That is unknown beside a jump that is not on record.
pub(super) fn missed_between(jumps: &[Jump], from: u64, to: u64) -> u64 {
    let jumped = jumps
        .iter()
        .map(|jump| jump.to.min(to).saturating_sub(jump.from.max(from)));
    let posts = jumped.fold(to.saturating_sub(from), u64::saturating_sub);
    if posts < JUMP_MIN / 2 { posts } else { 0 }
}

record! {
    /// `len` posts whose numbers start at `number`, and which the log stores from `seq` on.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub(crate) struct Run {
        pub(crate) number: u64,
        pub(crate) seq: u64,
        pub(crate) len: u64,
    }
}

impl Run {
    /// The number after its last post.
    pub(crate) fn end(&self) -> u64 {
        self.number.saturating_add(self.len)
    }

    /// The part from this number on, if there is one.
    pub(crate) fn starting_at(self, number: u64) -> Option<Self> {
        self.skip(number.saturating_sub(self.number))
    }

    /// The number of the post that the log stores at `seq`, if it is in this run.
    pub(crate) fn number_of(&self, seq: u64) -> Option<u64> {
        let offset = seq
            .checked_sub(self.seq)
            .filter(|offset| *offset < self.len)?;
        Some(self.number.saturating_add(offset))
    }

    fn skip(self, posts: u64) -> Option<Self> {
        (posts < self.len).then(|| Self {
            number: self.number.saturating_add(posts),
            seq: self.seq.saturating_add(posts),
            len: self.len - posts,
        })
    }
}

#[derive(Debug, Clone)]
pub(super) struct Numbers {
    /// The number of the next post.
    pub(super) next: u64,
    /// The latest runs. Earlier ones are in rows of their own.
    pub(super) open: Vec<Run>,
    /// The end of the last run in such a row.
    pub(super) sealed_to: u64,
    /// Whether any post has a number that differs from its place in the log.
    pub(super) is_shifted: bool,
    /// Oldest first.
    pub(super) terms: Vec<Term>,
    /// Oldest first. They have a row of their own.
    pub(super) jumps: Vec<Jump>,
}

impl Default for Numbers {
    fn default() -> Self {
        Self {
            next: 1,
            open: Vec::new(),
            sealed_to: 0,
            is_shifted: false,
            terms: Vec::new(),
            jumps: Vec::new(),
        }
    }
}

impl Numbers {
    /// Makes the next numbers belong to this term.
    pub(super) fn enter_term(&mut self, id: u64) {
        if self.terms.last().is_some_and(|term| term.id == id) {
            return;
        }
        if self.terms.len() >= TERMS_MAX {
            self.terms.remove(0);
        }
        self.terms.push(Term {
            id,
            first: self.next,
        });
    }

    /// Gives the next number to the post at `seq`. Returns the runs that must now get their own row.
    pub(super) fn push(&mut self, seq: u64) -> Option<Vec<Run>> {
        let number = self.next;
        self.next = number.saturating_add(1);
        self.is_shifted |= number != seq;
        let mut sealed = None;
        if let Some(last) = self.open.last_mut() {
            let end = last.end();
            if end == number && last.seq.saturating_add(last.len) == seq {
                last.len += 1;
                return None;
            }
            if self.open.len() >= RUNS_PER_ROW {
                self.sealed_to = end;
                sealed = Some(std::mem::take(&mut self.open));
            }
        }
        self.open.push(Run {
            number,
            seq,
            len: 1,
        });
        sealed
    }

    /// Whether a number can only come from a jump that this copy of the store has not made.
    pub(super) fn is_after_a_jump(&self, number: u64, wall_ms: u64) -> bool {
        (self.next.saturating_add(JUMP_MIN)..=wall_ms.saturating_mul(NUMBERS_PER_MS))
            .contains(&number)
    }

    /// Skips every number that a lost future of this store can have given.
    pub(super) fn jump(&mut self, wall_ms: u64) {
        let by_clock = wall_ms.saturating_mul(NUMBERS_PER_MS);
        let to = self.next.saturating_add(JUMP_MIN).max(by_clock);
        if self.jumps.len() >= JUMPS_MAX {
            self.jumps.remove(0);
        }
        // A log that is numbered again has terms but no runs. Its posts follow, so their old numbers are no loss.
        let is_restarted = self.open.is_empty() && !self.terms.is_empty();
        let from = if is_restarted { 0 } else { self.next };
        self.jumps.push(Jump { from, to });
        self.next = to;
    }
}
