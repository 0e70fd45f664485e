//! What a sender tells a destination of unknown release about the records in a transaction.
//!
//! Older nodes reject a frame with an annex. So a hint is the number of milliseconds by which the lifetime of the
//! transaction's proof falls short of the maximum. That number is signed, and means nothing to them.

use overlane_core::transaction::PROOF_TTL_MAX_MS;

use crate::lineage::{LEGACY, name};
use crate::wire::Bundle;

const STRIPPED: u64 = 1;
const INEXACT: u64 = 2;
const FLAG_BITS: u32 = 2;

/// With the flags, this shortens a lifetime by under 5 minutes.
const TAG_BITS: u32 = 16;
const HINT_BITS: u32 = TAG_BITS + FLAG_BITS;

/// Set in a token whose low bits are a hint. No counted token has this bit.
const HINTED_TOKEN: u64 = 1 << 63;

/// Says whether a transaction's headers were removed, and which term its last record has. The default says nothing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Hint(u64);

impl Hint {
    pub(crate) fn new(tag: Option<Tag>, is_stripped: bool) -> Self {
        Self(tag.map_or(0, |tag| tag.0) | if is_stripped { STRIPPED } else { 0 })
    }

    /// The hint for the transaction of the action with this token.
    pub fn of_token(token: u64) -> Option<Self> {
        (token >= HINTED_TOKEN).then_some(Self(token % (1 << HINT_BITS)))
    }

    /// The hint in a transaction with this lifetime.
    pub fn of_lifetime(ttl_ms: u64) -> Option<Self> {
        let bits = PROOF_TTL_MAX_MS.checked_sub(ttl_ms)?;
        (1..1 << HINT_BITS).contains(&bits).then_some(Self(bits))
    }

    /// The lifetime that carries it.
    pub fn lifetime_ms(self) -> u64 {
        PROOF_TTL_MAX_MS - self.0
    }

    /// Whether the headers were removed in case the destination is old. This release waits for a copy with them.
    pub fn is_stripped(self) -> bool {
        self.0 & STRIPPED != 0
    }

    /// Adds it to a counted token.
    pub(crate) fn token(self, counted: u64) -> u64 {
        match self.0 {
            0 => counted,
            bits => HINTED_TOKEN | (counted << HINT_BITS) | bits,
        }
    }

    pub(crate) fn has_tag(self) -> bool {
        self.0 >> FLAG_BITS != 0
    }

    /// The tag of the record at an offset of its transaction's bundle.
    pub(crate) fn tag_at(self, bundle: &Bundle, offset: u64) -> Option<Tag> {
        let is_in_last = bundle.records.last()?.start() <= offset;
        let cleared = STRIPPED | if is_in_last { INEXACT } else { 0 };
        self.has_tag().then_some(Tag(self.0 & !cleared))
    }
}

/// A short hash of a record's term. An *inexact* tag is that of a later record, and the term may change between them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Tag(pub(crate) u64);

impl Tag {
    /// `None` for a term that all histories share.
    pub(crate) fn of(term: u64) -> Option<Self> {
        (term > LEGACY).then(|| Self((name(term) % (1 << TAG_BITS)).max(1) << FLAG_BITS))
    }

    pub(crate) fn inexact(self) -> Self {
        Self(self.0 | INEXACT)
    }

    pub(crate) fn is_exact(self) -> bool {
        self.0 & INEXACT == 0
    }

    /// Whether two records at one offset are the same message. Histories that share a term share all before it.
    pub(crate) fn matches(self, other: Self) -> bool {
        self.inexact() == other.inexact()
    }

    /// Whether two records at one offset are certainly different messages.
    pub(crate) fn contradicts(self, other: Self) -> bool {
        self.is_exact() && other.is_exact() && self != other
    }
}

#[cfg(test)]
mod tests {
    use overlane_core::transaction::PROOF_TTL_DEFAULT_MS;

    use super::*;
    use crate::features::{NONCE_SHIFT, OWN};

    #[test]
    fn every_hint_survives_its_token_and_lifetime_and_older_nodes_give_none() {
        let counted = (OWN << NONCE_SHIFT) | u64::from(u32::MAX);
        for hint in (1..1 << HINT_BITS).map(Hint) {
            assert_eq!(Hint::of_token(hint.token(counted)), Some(hint));
            assert_ne!(hint.token(counted), hint.token(counted + 1));
            assert_eq!(Hint::of_lifetime(hint.lifetime_ms()), Some(hint));
        }
        assert_eq!(Hint::of_token(Hint::default().token(counted)), None);
        for ttl_ms in [0, PROOF_TTL_DEFAULT_MS, PROOF_TTL_MAX_MS, u64::MAX] {
            assert_eq!(Hint::of_lifetime(ttl_ms), None);
        }
    }
}
