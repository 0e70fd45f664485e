//! What makes an acknowledgement confirm messages instead of a position.
//!
//! A home that goes back in time gives new messages the offsets of earlier ones. So each run of a
//! sender draws a random *term* for the messages that it accepts, and an offset with its term names
//! one message in all histories of that home. A bundle carries its [`Lineage`]. The destination
//! appends it only to the same history, and answers with a [`Proof`] of what it has.
//!
//! Both travel as the *annex* of a frame.
//!
//! Releases up to 0.11.0 began a conversation without terms. Such a *first contact* may still be stored, or held as mail.
//! The destination keeps a [`fingerprint`] of each of its records, with the [`Tag`] of its term, and confirms it by those.

use std::ops::Range;

use overlane_core::identity::CLOCK_SKEW_MS;
use overlane_core::wire::cbor::{numbered, record};

use crate::held_mail::Tag;
use crate::id::{ConversationId, run_id};
use crate::skip::Skip;
use crate::wire::{POSITION_END, Record};
use crate::{MessageId, Source};

/// Stands for the term of offsets that came without one.
pub(crate) const UNKNOWN: u64 = 0;

/// The term of messages that a release without terms accepted.
pub(crate) const LEGACY: u64 = 1;

/// Terms in a bundle up to that of its first record.
pub(crate) const LEADING_TERMS_MAX: usize = 6;

/// Further terms and gaps in a bundle. Each costs the destination a row.
pub(crate) const BREAKS_MAX: usize = 16;

/// Moves to another epoch that a conversation remembers, and that one mail makes.
pub(crate) const BRANCHES_MAX: usize = 8;

/// Skips in one lineage. Earlier ones are sent as frames of their own.
pub(crate) const SKIPS_MAX: usize = 4;

/// The largest encoding of a term or a lifetime with its offset.
pub(crate) const ENTRY_BYTES: usize = 19;

/// The largest lineage of a bundle with one page. Further pages pay for their entries.
pub(crate) const LINEAGE_BYTES: usize = 67 + (LEADING_TERMS_MAX + 1 + 2 * SKIPS_MAX) * ENTRY_BYTES;

/// Extents in one proof, which fits in a mail.
pub(crate) const EXTENTS_MAX: usize = 512;

/// The records of a first contact have fingerprints up to this offset. Each costs a row.
pub(crate) const FINGERPRINTS_MAX: u64 = 256;

/// Marks a sum of fingerprints in [`Ack::rejected`](crate::wire::Ack::rejected). No offset is this large.
pub(crate) const CHECKSUM_BIT: u64 = 1 << 63;

record! {
    /// The history that a bundle continues.
    #[derive(Debug, Clone)]
    pub(crate) struct Lineage else "Lineage" {
        /// The offset from which the sender needs proofs.
        pub(crate) base: u64,
        /// The sender's lowest pending offset.
        pub(crate) low: u64,
        /// No record from this offset on was sent without a lineage.
        pub(crate) plain_to: u64,
        /// Whether the sender has found that its home went back in time.
        pub(crate) rolled_back: bool,
        /// Offsets in increasing order, each with the term that starts there.
        pub(crate) terms: Vec<(u64, u64)>,
        /// The sender's wall clock.
        pub(crate) sent_ms: u64,
        /// Offsets in increasing order, each with the time that records from there on had left, at most.
        /// In mail, an entry below the bundle's `from` stands for all the pending records before the bundle.
        pub(crate) lives: Vec<(u64, u64)>,
        /// The first epoch of its conversation, if its messages have moved from that.
        pub(crate) root: Option<u64>,
        /// What the destination must skip in other epochs before it takes the bundle, each with
        /// the offset that it has acknowledged there.
        pub(crate) skips: Vec<(Skip, u64)>,
    } later {
        /// The offset from which ids depend on terms. The messages before it were stored with their ids.
        pub(crate) named_from: Option<u64>,
        /// The epochs that were idle for so long that the destination may have evicted them. Bit 0 stands for the
        /// bundle's own, and the next bits for those of `skips`.
        pub(crate) evictable: Option<u64>,
    }
}

record! {
    /// What the destination must have of another conversation before it stores a mailed bundle.
    #[derive(Debug, Clone, Copy)]
    pub(crate) struct Prerequisite else "Prerequisite" {
        pub(crate) epoch: u64,
        /// The offset that the conversation in that epoch must reach.
        pub(crate) end: u64,
        /// The time from [`Lineage::sent_ms`] after which the earlier messages can no longer be stored.
        pub(crate) left_ms: u64,
    }
}

/// The prerequisites of one mail. A conversation that follows more others waits in the outbox.
pub(crate) const PREREQUISITES_MAX: usize = 3;

/// Their largest encoding, which takes its room from the bundle's records.
pub(crate) const PREREQUISITES_BYTES: usize = 1 + 28 * PREREQUISITES_MAX;

/// The value that applies at an offset, and the offset at which the next one starts.
pub(crate) fn entry_at(entries: &[(u64, u64)], offset: u64) -> (Option<u64>, u64) {
    let (started, later) = entries.split_at(entries.partition_point(|entry| entry.0 <= offset));
    let end = later.first().map_or(u64::MAX, |entry| entry.0);
    (started.last().map(|entry| entry.1), end)
}

impl Lineage {
    pub(crate) fn is_valid(&self) -> bool {
        let ascends = |entries: &[(u64, u64)]| entries.is_sorted_by(|one, next| one.0 < next.0);
        self.terms.len() <= LEADING_TERMS_MAX + BREAKS_MAX
            && ascends(&self.terms)
            && ascends(&self.lives)
            && self.skips.len() <= SKIPS_MAX
            && self.skips.iter().all(|(skip, _)| skip.is_valid())
    }

    /// Whether the destination may have evicted the bundle's epoch, or that of the skip at this index.
    pub(crate) fn is_evictable(&self, skip: Option<usize>) -> bool {
        let bit = skip.map_or(0, |index| index.min(SKIPS_MAX) + 1);
        self.evictable.is_some_and(|bits| bits & (1 << bit) != 0)
    }

    /// The term at an offset, and where it ends.
    pub(crate) fn term_at(&self, offset: u64) -> (u64, u64) {
        let (term, end) = entry_at(&self.terms, offset);
        (term.unwrap_or(UNKNOWN), end)
    }

    /// The id of the message at an offset of a conversation.
    pub(crate) fn id_at(&self, conversation: ConversationId, offset: u64) -> MessageId {
        let term = if self.named_from.is_some_and(|from| from <= offset) {
            self.term_at(offset).0
        } else {
            UNKNOWN
        };
        MessageId::new(run_id(conversation, name(term)), offset)
    }

    /// Whether a message's time to live has passed, however the clocks differ within their bound.
    /// Requests have their own deadline. A live bundle that looks late only shows that the clocks differ more.
    pub(crate) fn has_expired(&self, record: &Record, source: &Source) -> bool {
        let age_ms = self.age_ms(source);
        let is_over = |left_ms| left_ms < age_ms - CLOCK_SKEW_MS;
        age_ms > CLOCK_SKEW_MS
            && entry_at(&self.lives, record.offset).0.is_some_and(is_over)
            && !record.is_call()
    }

    /// The time that the pending records below a bundle's `from` had left, if its sender has said so.
    pub(crate) fn life_before(&self, from: u64) -> Option<u64> {
        entry_at(&self.lives, from.checked_sub(1)?).0
    }

    /// How long its bundle has been in transit.
    pub(crate) fn age_ms(&self, source: &Source) -> u64 {
        let held_ms = source.mail.map_or(source.received_ms, |mail| mail.held_ms);
        source.received_ms.saturating_sub(self.sent_ms.max(held_ms))
    }
}

numbered! {
    /// What a destination did with offsets.
    pub(crate) enum Fate {
        Stored = 0,
        /// Their sender passed over them, or it refused them as mail.
        Skipped = 1,
        /// They came after their time to live.
        Expired = 2,
        /// It has no record of that.
        Unknown = 3,
        /// It stored this one record of a first contact. The digest is its fingerprint; in a proof,
        /// that is [blinded](blind) with the extent's term.
        Fingerprinted = 4,
    }
}

record! {
    /// Consecutive offsets with one term and one fate.
    #[derive(Debug, Clone, Copy)]
    pub(crate) struct Extent else "Extent" {
        pub(crate) first: u64,
        pub(crate) end: u64,
        /// The [`name`] of their term.
        pub(crate) term: u64,
        pub(crate) fate: Fate,
        /// The [`digest`] of the last record.
        pub(crate) digest: Option<u64>,
        /// The epoch that has stored these messages, if that is another one of their conversation. For a
        /// fingerprinted record, its [`Tag`] instead.
        pub(crate) stored_in: Option<u64>,
    }
}

impl Extent {
    /// Whether the two can be one extent if they are adjacent.
    pub(crate) fn is_like(&self, other: &Self) -> bool {
        (self.term, self.fate, self.stored_in) == (other.term, other.fate, other.stored_in)
    }

    /// Its part in a range that overlaps it.
    pub(crate) fn within(self, offsets: &Range<u64>) -> Self {
        Self {
            first: self.first.max(offsets.start),
            end: self.end.min(offsets.end),
            digest: self.digest.filter(|_| self.end <= offsets.end),
            ..self
        }
    }

    pub(crate) fn fingerprint(&self) -> Option<u64> {
        self.digest.filter(|_| self.fate == Fate::Fingerprinted)
    }

    pub(crate) fn tag(&self) -> Option<Tag> {
        self.stored_in
            .filter(|_| self.fate == Fate::Fingerprinted)
            .map(Tag)
    }

    /// The form that a proof may carry.
    pub(crate) fn blinded(self, term: u64) -> Self {
        match self
            .fingerprint()
            .map(|fingerprint| blind(term, fingerprint))
        {
            None => self,
            Some(None) => Self::without_term(self.first, self.end, Fate::Stored),
            Some(digest) => Self {
                term: name(term),
                digest,
                ..self
            },
        }
    }

    pub(crate) fn without_term(first: u64, end: u64, fate: Fate) -> Self {
        Self {
            first,
            end,
            term: UNKNOWN,
            fate,
            digest: None,
            stored_in: None,
        }
    }
}

record! {
    /// What a destination has of a conversation.
    #[derive(Debug, Default)]
    pub(crate) struct Proof else "Proof" {
        /// Adjacent, from the latest [`Lineage::base`] on.
        pub(crate) extents: Vec<Extent>,
        /// The evicted extents arrived before this time of its wall clock.
        pub(crate) evicted_ms: Option<u64>,
        /// It has seen two bodies under one offset and term, and appends nothing more.
        pub(crate) closed: bool,
        /// Whether it has found that its own home went back in time.
        pub(crate) rolled_back: bool,
        /// The size of the message that the acknowledgement rejects as too large.
        pub(crate) rejected_bytes: Option<u64>,
        /// The [`name`] of a term whose messages it has in their [`branch_epoch`] instead.
        pub(crate) moved: Option<u64>,
        /// The offsets that it skipped without a term had ended by this time of its wall clock.
        pub(crate) skipped_ms: Option<u64>,
        /// How many mails of other histories it has moved from this epoch.
        pub(crate) moved_mails: u64,
    }
}

impl Proof {
    pub(crate) fn is_valid(&self, next: u64) -> bool {
        let fits = |extent: &Extent| extent.first < extent.end && extent.end <= next;
        self.extents.len() <= EXTENTS_MAX
            && self.extents.iter().all(fits)
            && (self.extents).is_sorted_by(|one, later| one.end == later.first)
    }
}

/// 64 bits that depend on a purpose, a term and some data, and are neither of the reserved terms.
fn derive(purpose: u8, term: u64, data: &[u8]) -> u64 {
    let mut hasher = blake3::Hasher::new();
    hasher.update(data).update(&term.to_be_bytes());
    let hash = hasher.update(&[purpose]).finalize();
    u64::from_be_bytes(hash.as_bytes().first_chunk().copied().unwrap_or_default()).max(LEGACY + 1)
}

/// Stands for a term in proofs, which relays can read, and on the destination's disk.
pub(crate) fn name(term: u64) -> u64 {
    match term {
        UNKNOWN | LEGACY => term,
        _ => derive(0, term, &[]),
    }
}

/// Tells two bodies apart within one term, as a process that resumes from a memory snapshot can
/// accept them. Without the term, nobody can test a guess of the body against it.
pub(crate) fn digest(term: u64, body: &[u8]) -> Option<u64> {
    (term > LEGACY).then(|| derive(1, term, body))
}

/// Identifies a record that came without a term.
pub(crate) fn fingerprint(offset: u64, body: &[u8]) -> u64 {
    derive(4, offset, body)
}

/// Hides a fingerprint from relays, which could test a guess of the body against it.
pub(crate) fn blind(term: u64, fingerprint: u64) -> Option<u64> {
    digest(term, &fingerprint.to_be_bytes())
}

/// The epoch that a history moves to when it parts from the destination's at this term. Every copy
/// of the home derives the same one, so the messages that they share still arrive once.
pub(crate) fn branch_epoch(epoch: u64, term: u64) -> u64 {
    derive(2, term, &epoch.to_be_bytes()) % POSITION_END
}

/// A memory snapshot repeats the random number, but not the time.
pub(crate) fn new_term(random: u64, wall_ms: u64) -> u64 {
    derive(3, random, &wall_ms.to_be_bytes())
}
