//! Lets a node learn from its peers that its home has gone back in time, and which restrictions it has forgotten.
//!
//! A node that takes a message gives some neighbours a **mark**: the time and its [`Restrictions`], under keys that derive
//! from its account. A neighbour returns the latest mark on every new link. An idle node without restrictions sends no mark.
//!
//! Invariants:
//!
//! - A mark is stored before it is sent, so a node that does not know its own mark has gone back in time. A moved home
//!   knows them all.
//! - A peer can neither invent a mark nor read its restrictions, and each mark acts only once.
//! - A node's marks have ascending times, whatever its clock does.

use overlane_core::Did;
use overlane_core::identity::CLOCK_SKEW_MS;
use overlane_core::ordered::OrderedMap;
use overlane_core::transaction::PROOF_TTL_MAX_MS;
use overlane_core::wire::cbor::{from_slice, record, to_vec};

use super::notice::{Mark, Notice, RESTRICTIONS_MAX, Restrictions, Tag};
use super::returned::Returned;
use super::rows::Key;
use super::{Now, References, WITNESSED_MAX};

/// While single transactions keep arriving, a node makes a new mark this often. Only the replay store stops their repeats.
pub const MARK_EVERY_MS: u64 = 30_000;

/// The same for messages of outboxes, whose senders notice a loss anyway.
const RARE_MARK_EVERY_MS: u64 = 3_600_000;

/// How long a peer keeps a mark.
const MARK_LIFE_MS: u64 = 30 * 86_400_000;

/// The most of its own marks that a node remembers. One that is older than all of those proves nothing.
const OWN_MARKS_MAX: usize = 512;

// A node remembers the marks of all single transactions that could still be repeated.
const _: () =
    assert!((PROOF_TTL_MAX_MS + 2 * CLOCK_SKEW_MS) / MARK_EVERY_MS < OWN_MARKS_MAX as u64);

/// While the clock is behind the latest mark, the next one follows it by up to this much.
const SPREAD_MS: u64 = 1_000;

const TAG_CONTEXT: &str = "overlane history mark";
const CIPHER_CONTEXT: &str = "overlane history restrictions";
const ROW_VERSION: u8 = 1;

record! {
    /// `[1, reverted_ms, [at_ms, …]]`, in Unix milliseconds.
    #[derive(Debug, Default)]
    pub(super) struct History: [ROW_VERSION else "history: version"] {
        /// When this node last learned of a revert; zero if it never has.
        reverted_ms: u64,
        /// The times of its marks, in ascending order.
        marks: Vec<u64> [max OWN_MARKS_MAX],
    }
}

#[derive(Debug, Default)]
pub(super) struct Marks {
    pub(super) history: History,
    /// The latest mark of each peer. Beyond [`WITNESSED_MAX`], that of the peer which has been away longest is evicted.
    pub(super) held: OrderedMap<Did, Mark>,
    /// When this process last got or returned each of those, on the monotonic clock.
    used_ms: OrderedMap<Did, u64>,
    /// The latest mark of this process, and when it was made, on the monotonic clock.
    current: Option<(Mark, u64)>,
    /// The time of the mark that each linked peer was last given.
    pub(super) given: OrderedMap<Did, u64>,
    restrictions: Restrictions,
    /// Whether this process has had any restriction. The witnesses then get each change, also the end of the last.
    has_had_restrictions: bool,
    /// A write to a full disk would close the store, so no mark is then made or kept.
    pub(super) is_disk_full: bool,
    pub(super) returned: Returned,
}

impl History {
    /// Whether a mark with this time may be one that the node has made or seen.
    fn may_know(&self, at_ms: u64) -> bool {
        let is_too_old = self.marks.len() == OWN_MARKS_MAX && Some(&at_ms) < self.marks.first();
        is_too_old || self.marks.contains(&at_ms)
    }

    fn remember(&mut self, at_ms: u64) {
        let position = self.marks.partition_point(|&known_ms| known_ms < at_ms);
        self.marks.insert(position, at_ms);
        self.marks
            .drain(..self.marks.len().saturating_sub(OWN_MARKS_MAX));
    }
}

impl References {
    /// When this node last learned that it had gone back in time, in Unix milliseconds.
    pub fn reverted_ms(&self) -> Option<u64> {
        Some(self.marks.history.reverted_ms).filter(|at_ms| *at_ms > 0)
    }

    /// This node has admitted a single transaction that `neighbour` brought.
    pub fn handle_single(&mut self, neighbour: Did, now: Now) {
        self.give_mark(neighbour, MARK_EVERY_MS, now);
    }

    /// Whether the next message of an outbox leads to a new mark.
    pub fn is_mark_due(&self, now: Now) -> bool {
        !self.marks.is_disk_full && !self.has_mark_within(RARE_MARK_EVERY_MS, now)
    }

    /// This node has taken a message of an outbox, of which `neighbour` is to know.
    pub fn handle_exchange(&mut self, neighbour: Did, now: Now) {
        self.give_mark(neighbour, RARE_MARK_EVERY_MS, now);
    }

    /// Sets whether the disk is full.
    pub fn set_disk_full(&mut self, is_disk_full: bool) {
        self.marks.is_disk_full = is_disk_full;
    }

    /// Sets all the accounts that this node blocks. The change must be saved already.
    pub fn set_blocks(&mut self, blocks: &[Did]) {
        // The witnesses must also learn that the last block was lifted while the node was stopped.
        self.marks.has_had_restrictions |= self.note_blocks(blocks);
        self.set_restrictions(Restrictions {
            blocks: blocks.iter().copied().take(RESTRICTIONS_MAX).collect(),
            uses_left: self.marks.restrictions.uses_left.clone(),
        });
    }

    /// Sets the uses that each partly used invitation has left, by its public key.
    pub fn set_uses_left(&mut self, uses_left: impl Iterator<Item = ([u8; 32], u32)>) {
        self.set_restrictions(Restrictions {
            blocks: self.marks.restrictions.blocks.clone(),
            uses_left: uses_left.take(RESTRICTIONS_MAX).collect(),
        });
    }

    fn set_restrictions(&mut self, restrictions: Restrictions) {
        if self.marks.restrictions != restrictions {
            self.marks.restrictions = restrictions;
            self.marks.has_had_restrictions = true;
            self.marks.current = None;
        }
    }

    /// Gives the current restrictions to the witnesses that lack them. Call it before polling the effects.
    pub fn share_restrictions(&mut self, now: Now) {
        if !self.marks.has_had_restrictions {
            return;
        }
        let current_ms = self.marks.current.as_ref().map(|(mark, _)| mark.at_ms);
        let lacks = |witness: &Did| {
            current_ms.is_none() || self.marks.given.get(witness).copied() != current_ms
        };
        for witness in Vec::from_iter(self.witnesses.chosen.iter().copied().filter(lacks)) {
            self.give_mark(witness, u64::MAX, now);
        }
    }

    fn has_mark_within(&self, age_max_ms: u64, now: Now) -> bool {
        let current = self.marks.current.as_ref();
        current.is_some_and(|(_, made_ms)| now.steady_ms.saturating_sub(*made_ms) < age_max_ms)
    }

    fn give_mark(&mut self, peer: Did, age_max_ms: u64, now: Now) {
        if self.failure.is_some() || self.marks.is_disk_full || !self.linked.contains(&peer) {
            return;
        }
        if !self.has_mark_within(age_max_ms, now) {
            self.marks.current = self.make_mark(now).map(|mark| (mark, now.steady_ms));
        }
        let Some((mark, _)) = &self.marks.current else {
            return;
        };
        let at_ms = mark.at_ms;
        if self.marks.given.get(&peer) != Some(&at_ms) {
            let notice = Notice::Mark(mark.clone());
            if self.send_notice(peer, &notice) {
                self.marks.given.insert(peer, at_ms);
            }
        }
    }

    fn make_mark(&mut self, now: Now) -> Option<Mark> {
        let history = &self.marks.history;
        // A mark from before the last revert proves nothing, and its time names it.
        let latest_ms = history.marks.last().copied().unwrap_or_default();
        let latest_ms = latest_ms.max(history.reverted_ms);
        let at_ms = if now.wall_ms > latest_ms {
            now.wall_ms
        } else if now.wall_ms.saturating_add(SPREAD_MS) > latest_ms {
            latest_ms.checked_add(1)?
        } else {
            // The clock was set back. Two runs from one copy of the home must still not choose the same times.
            latest_ms.checked_add(1 + now.wall_ms % SPREAD_MS)?
        };
        let mut sealed = to_vec(&self.marks.restrictions);
        let tag = self.tag_of_mark(at_ms, &sealed)?;
        self.apply_cipher(&tag, &mut sealed)?;
        self.marks.history.remember(at_ms);
        self.change(Key::History.holds(&self.marks.history));
        Some(Mark { at_ms, tag, sealed })
    }

    fn tag_of_mark(&self, at_ms: u64, restrictions: &[u8]) -> Option<Tag> {
        let subject = [&at_ms.to_be_bytes()[..], restrictions].concat();
        Some(self.witnesses.tagger(TAG_CONTEXT)?(&subject))
    }

    /// Encrypts or decrypts. The tag of the plaintext is the nonce, as in SIV, so a reverted home reuses none.
    fn apply_cipher(&self, tag: &Tag, bytes: &mut [u8]) -> Option<()> {
        let key = self.witnesses.secret.as_ref()?.derive_key(CIPHER_CONTEXT);
        let mut stream = vec![0; bytes.len()];
        let mut hasher = blake3::Hasher::new_keyed(&key);
        hasher.update(tag).finalize_xof().fill(&mut stream);
        for (byte, mask) in bytes.iter_mut().zip(stream) {
            *byte ^= mask;
        }
        Some(())
    }

    /// The restrictions in a mark, if this node's account has made it.
    fn open_mark(&self, mark: Mark) -> Option<Restrictions> {
        let mut plain = mark.sealed;
        self.apply_cipher(&mark.tag, &mut plain)?;
        if self.tag_of_mark(mark.at_ms, &plain)? != mark.tag {
            return None;
        }
        from_slice(&plain).ok()
    }

    pub(super) fn keep_mark(&mut self, owner: Did, mark: Mark) {
        if self.marks.is_disk_full {
            return;
        }
        self.change(Key::Mark(owner).holds(&mark));
        self.marks.held.insert(owner, mark);
        self.marks.used_ms.insert(owner, self.now_ms);
        // A mark's own time is its sender's choice, so it has no say in the eviction.
        let rank = |peer: &Did| (self.linked.contains(peer), self.marks.used_ms.get(peer));
        if self.marks.held.len() > WITNESSED_MAX
            && let Some(evicted) = self.marks.held.keys().copied().min_by_key(rank)
        {
            self.drop_mark(evicted);
        }
    }

    fn drop_mark(&mut self, owner: Did) {
        self.marks.held.remove(&owner);
        self.marks.used_ms.remove(&owner);
        self.change(Key::Mark(owner).is_gone());
    }

    pub(super) fn return_mark(&mut self, owner: Did, now: Now) {
        let held = self.marks.held.get(&owner).cloned();
        let Some(mark) = held.filter(|_| self.failure.is_none()) else {
            return;
        };
        if now.wall_ms.saturating_sub(mark.at_ms) > MARK_LIFE_MS {
            self.drop_mark(owner);
        } else {
            self.marks.used_ms.insert(owner, self.now_ms);
            self.send_notice(owner, &Notice::Returned(mark));
        }
    }

    pub(super) fn check_mark(&mut self, mark: Mark, now: Now) {
        let at_ms = mark.at_ms;
        if self.marks.history.may_know(at_ms) {
            return;
        }
        let Some(restrictions) = self.open_mark(mark) else {
            return;
        };
        self.marks.history.remember(at_ms);
        self.change(Key::History.holds(&self.marks.history));
        self.note_returned(at_ms, restrictions);
        // Another peer may have proved the same revert with an earlier mark.
        if at_ms > self.marks.history.reverted_ms {
            self.note_revert(now.wall_ms.max(at_ms));
        }
    }

    /// Records that this node has forgotten a history that ended no later than `at_ms`.
    pub(super) fn note_revert(&mut self, at_ms: u64) {
        tracing::warn!(
            "a peer has proved that this home went back in time; refusing transactions that it may have admitted already"
        );
        self.counters.reverts += 1;
        let history = &mut self.marks.history;
        history.reverted_ms = history.reverted_ms.max(at_ms);
        self.marks.current = None;
        self.change(Key::History.holds(&self.marks.history));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_that_was_dropped_at_the_limit_proves_nothing() {
        let mut history = History::default();
        history.remember(10);
        assert!(!history.may_know(4));
        for number in 0..OWN_MARKS_MAX as u64 {
            history.remember(20 + 2 * number);
        }
        assert_eq!(history.marks.len(), OWN_MARKS_MAX);
        let known = [10, 20, 21, 5_000].map(|at_ms| history.may_know(at_ms));
        assert_eq!(known, [true, true, false, false]);
    }
}
