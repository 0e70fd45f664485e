//! Delegation compression: after a delegation has crossed a link once, frames refer to it by
//! digest.
//!
//! For each link generation and direction, the sender remembers the delegations that it has
//! **shown** (sent inline), and the receiver caches those that it **holds**. Frames are shortened
//! as they are sent and expanded as they arrive, so nothing outside the session sees a reference. A
//! reference stands for bytes that arrived on this link and that the receiver hashed itself. The
//! delegation is still verified with every frame.
//!
//! Invariant (lease): a sender refers to a delegation only between the receiver's KNOWN and its
//! DISCLAIM. The receiver drops one only `FORGETS_AFTER_MS` after both the DISCLAIM and the last
//! frame that used it. A frame that is in flight for at most `DELIVERY_BOUND_MS` therefore never
//! misses the cache.
//!
//! Invariant (a miss loses nothing): a frame that misses keeps its position and blocks only its own
//! lane. The receiver sends MISSING. The sender, which keeps a referenced delegation until the
//! frame is credited, replies with SHOW. Without a reply in `MISSED_WAITS_MS`, the frame is
//! delivered unexpanded, and its reader refuses it.

use std::ops::Range;

use bytes::Bytes;

use super::bounds::{
    DISCLAIMED_MAX, HELD_DELEGATIONS_MAX, KNOWN_AGAIN_MS, MISSING_MAX, REFERRED_MAX_BYTES,
    SHOWN_DELEGATIONS_MAX, STATEMENTS_MAX, STATEMENTS_OWED_MAX,
};
use super::per_lane::PerLane;
use super::rules::Rules;
use crate::identity::DelegationDigest;
use crate::ids::Class;
use crate::ordered::{OrderedMap, OrderedSet};
use crate::transaction::{NamedBy, named};
use crate::wire::cbor::{CborError, Decode, Encode, Reader, Writer};

/// A larger frame keeps its delegations. They are under 2 % of it, and replacing them takes a copy at
/// each end.
const SHORTENED_MAX_BYTES: usize = 32 << 10;

/// A receiver's statements about the delegations that it has cached.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Statements {
    /// Digests that the sender may refer to.
    pub known: Vec<DelegationDigest>,
    /// Digests that the sender must stop referring to.
    pub disclaimed: Vec<DelegationDigest>,
}

impl Statements {
    /// The total number of statements.
    pub fn count(&self) -> usize {
        self.known.len().saturating_add(self.disclaimed.len())
    }
}

impl Encode for Statements {
    fn encode(&self, writer: &mut Writer) {
        writer.array(2).list(&self.known).list(&self.disclaimed);
    }
}

impl<'a> Decode<'a> for Statements {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.expect_array(2)?;
        let at = reader.at();
        let statements = Self {
            known: reader.list(STATEMENTS_MAX)?,
            disclaimed: reader.list(STATEMENTS_MAX)?,
        };
        match statements.count() {
            1..=STATEMENTS_MAX => Ok(statements),
            _ => Err(Reader::invalid(at, "number of statements")),
        }
    }
}

/// The position of an outgoing frame.
#[derive(Debug, Clone, Copy)]
pub(super) struct Leaves<'a> {
    /// Its lane.
    pub(super) class: Class,
    /// The number of payload frames sent before it on that lane.
    pub(super) number: u64,
    /// The number of credited payload frames, per lane.
    pub(super) passed: &'a PerLane<u64>,
}

/// A received frame.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct ReceivedFrame {
    /// The frame, expanded as far as possible.
    pub(super) frame: Bytes,
    /// Whether it refers to a delegation that is not cached.
    pub(super) misses: bool,
    /// When it arrived.
    pub(super) at_ms: u64,
}

impl ReceivedFrame {
    /// A frame that has just arrived and is not yet expanded.
    pub(super) fn now(frame: Bytes, at_ms: u64) -> Self {
        Self {
            frame,
            misses: false,
            at_ms,
        }
    }
}

/// The delegations that a sender has sent inline.
#[derive(Debug)]
pub(super) struct SentDelegations {
    /// Keyed by their bytes, so that a frame with known delegations needs no hashing.
    delegations: OrderedMap<Vec<u8>, SentDelegation>,
    /// The delegations to resend in SHOW frames.
    to_show: OrderedSet<DelegationDigest>,
    uses: u64,
    rules: Rules,
    /// References sent.
    pub(super) referred: u64,
}

#[derive(Debug)]
struct SentDelegation {
    digest: DelegationDigest,
    /// The receiver has confirmed it with KNOWN.
    known: bool,
    used: u64,
    /// For each lane, the payload frame count as of the last frame that refers to it.
    referred: PerLane<u64>,
}

impl SentDelegation {
    /// Whether a frame that refers to it is still uncredited.
    fn is_in_flight(&self, passed: &PerLane<u64>) -> bool {
        let mut lanes = self.referred.each();
        lanes.any(|(class, &referred)| referred > *passed.of(class))
    }
}

impl SentDelegations {
    pub(super) fn new(rules: Rules) -> Self {
        Self {
            delegations: OrderedMap::new(),
            to_show: OrderedSet::new(),
            uses: 0,
            rules,
            referred: 0,
        }
    }

    /// Replaces the delegations that the receiver knows by references. `None` if there are none.
    pub(super) fn shorten(&mut self, frame: &[u8], leaves: &Leaves<'_>) -> Option<Vec<u8>> {
        let [origin, hop] = named(frame).filter(|_| frame.len() <= SHORTENED_MAX_BYTES)?;
        let edits = [origin, hop].map(|named| match named.by {
            NamedBy::Inline(bytes) => {
                let digest = self.refer(bytes, leaves);
                digest.map(|digest| (named.at, digest))
            }
            NamedBy::Digest(_) => None,
        });
        let mut short = Vec::with_capacity(frame.len());
        let mut copied = 0;
        for (at, digest) in edits.into_iter().flatten() {
            short.extend_from_slice(frame.get(copied..at.start)?);
            short = by_digest(short, digest);
            copied = at.end;
            self.referred = self.referred.saturating_add(1);
        }
        if copied == 0 {
            return None;
        }
        short.extend_from_slice(frame.get(copied..)?);
        Some(short)
    }

    /// Applies a KNOWN or DISCLAIM. Digests that this sender does not remember are ignored.
    pub(super) fn known(&mut self, digest: DelegationDigest, known: bool) {
        let shown = self.delegations.values_mut();
        for one in shown.filter(|one| one.digest == digest) {
            one.known = known;
        }
    }

    /// Handles MISSING. It is ignored unless a frame in flight refers to the delegation, because an
    /// honest receiver misses no other.
    pub(super) fn missed(&mut self, digest: DelegationDigest, passed: &PerLane<u64>) {
        let shown = self.delegations.values_mut();
        for one in shown.filter(|one| one.digest == digest && one.is_in_flight(passed)) {
            one.known = false;
            if self.rules.shows_again {
                self.to_show.insert(digest);
            }
        }
    }

    /// The next delegation to resend.
    pub(super) fn next_to_show(&mut self) -> Option<Vec<u8>> {
        while let Some(digest) = self.to_show.pop_first() {
            let mut shown = self.delegations.iter();
            if let Some((bytes, _)) = shown.find(|(_, one)| one.digest == digest) {
                return Some(bytes.clone());
            }
        }
        None
    }

    /// Records a use of a delegation, and returns its digest if the receiver knows it.
    fn refer(&mut self, bytes: &[u8], leaves: &Leaves<'_>) -> Option<DelegationDigest> {
        if bytes.len() > REFERRED_MAX_BYTES {
            return None;
        }
        self.uses = self.uses.wrapping_add(1);
        let used = self.uses;
        if let Some(one) = self.delegations.get_mut(bytes) {
            one.used = used;
            if !one.known {
                return None;
            }
            let referred = one.referred.of_mut(leaves.class);
            *referred = (*referred).max(leaves.number.saturating_add(1));
            return Some(one.digest);
        }
        if self.delegations.len() >= SHOWN_DELEGATIONS_MAX {
            let keeps = self.rules.keeps_referred;
            let free = self.delegations.iter();
            let free = free.filter(|(_, one)| !keeps || !one.is_in_flight(leaves.passed));
            let oldest = free.min_by_key(|(_, one)| one.used);
            // If frames in flight refer to every entry, a new delegation stays inline and
            // untracked.
            let oldest = oldest.map(|(bytes, _)| bytes.clone())?;
            self.delegations.remove(&oldest);
        }
        let one = SentDelegation {
            digest: DelegationDigest::of(bytes),
            known: false,
            used,
            referred: PerLane::default(),
        };
        self.delegations.insert(bytes.to_vec(), one);
        None
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.delegations.len()
    }
}

/// The receiver's delegation cache.
#[derive(Debug)]
pub(super) struct DelegationCache {
    delegations: OrderedMap<DelegationDigest, CachedDelegation>,
    /// Unsent statements: `true` for KNOWN, `false` for DISCLAIM.
    owed: OrderedMap<DelegationDigest, bool>,
    /// The digests for the next MISSING frames.
    missing: OrderedSet<DelegationDigest>,
    rules: Rules,
    /// The number of references that missed the cache.
    pub(super) missed: u64,
    /// The number of frames delivered with an unresolved reference.
    pub(super) lost: u64,
}

#[derive(Debug)]
struct CachedDelegation {
    bytes: Vec<u8>,
    /// When a frame last used it.
    named_ms: u64,
    /// When KNOWN or DISCLAIM was last sent for it.
    stated_ms: u64,
    lease: Lease,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Lease {
    /// The sender may refer to it.
    Known,
    /// DISCLAIM is waiting to be sent.
    Ending,
    /// DISCLAIM was sent.
    Disclaimed,
}

impl DelegationCache {
    pub(super) fn new(rules: Rules) -> Self {
        Self {
            delegations: OrderedMap::new(),
            owed: OrderedMap::new(),
            missing: OrderedSet::new(),
            rules,
            missed: 0,
            lost: 0,
        }
    }

    /// Expands a frame's references, requests the missing delegations, and caches the inline ones.
    pub(super) fn write_out(&mut self, came: ReceivedFrame, now_ms: u64) -> ReceivedFrame {
        self.write_out_asking(came, true, now_ms)
    }

    fn write_out_asking(&mut self, came: ReceivedFrame, asks: bool, now_ms: u64) -> ReceivedFrame {
        let Some([origin, hop]) = named(&came.frame) else {
            return came;
        };
        let origin_digest = origin.by.digest();
        let of_origin = self.take(&origin.by, origin_digest, asks, now_ms);
        let of_hop = match hop.by {
            // The hop may always refer to the origin's delegation in the same frame.
            NamedBy::Digest(digest) if digest == origin_digest => FieldAction::Stays,
            by => self.take(&by, by.digest(), asks, now_ms),
        };
        let takes = [(origin.at, of_origin), (hop.at, of_hop)];
        let misses = takes.iter().any(|(_, take)| *take == FieldAction::Missed);
        let held = takes.map(|(at, take)| match take {
            FieldAction::Cached(digest) => {
                self.delegations.get(&digest).map(|one| (at, &*one.bytes))
            }
            FieldAction::Stays | FieldAction::Missed => None,
        });
        let frame = inlined(&came.frame, held);
        ReceivedFrame {
            frame: frame.map_or(came.frame, Bytes::from),
            misses,
            at_ms: came.at_ms,
        }
    }

    /// Expands a waiting frame with `shown`, the newly arrived delegation of `digest`.
    pub(super) fn write_out_shown(
        &mut self,
        came: ReceivedFrame,
        digest: DelegationDigest,
        shown: &[u8],
        now_ms: u64,
    ) -> ReceivedFrame {
        let frame = match named(&came.frame) {
            Some([origin, hop]) => {
                let first = origin.by == NamedBy::Digest(digest);
                let also = hop.by == NamedBy::Digest(digest) && !first;
                let here = [(origin.at, first), (hop.at, also)];
                inlined(
                    &came.frame,
                    here.map(|(at, here)| here.then_some((at, shown))),
                )
            }
            None => None,
        };
        match frame {
            // Any other missing delegation has already been requested.
            Some(frame) => {
                let frame = frame.into();
                self.write_out_asking(ReceivedFrame { frame, ..came }, false, now_ms)
            }
            None => came,
        }
    }

    /// Takes the digests for the next MISSING frame.
    pub(super) fn missing(&mut self) -> Option<Vec<DelegationDigest>> {
        let mut missing = Vec::new();
        while missing.len() < MISSING_MAX
            && let Some(digest) = self.missing.pop_first()
        {
            missing.push(digest);
        }
        (!missing.is_empty()).then_some(missing)
    }

    /// Whether any statement is waiting to be sent.
    pub(super) fn owes(&self) -> bool {
        !self.owed.is_empty()
    }

    /// Takes the statements for the next CREDIT.
    pub(super) fn statements(&mut self, now_ms: u64) -> Option<Statements> {
        let mut statements = Statements::default();
        while statements.count() < STATEMENTS_MAX
            && let Some((digest, known)) = self.owed.pop_first()
        {
            if let Some(one) = self.delegations.get_mut(&digest) {
                one.stated_ms = now_ms;
                one.lease.said();
            }
            let list = if known {
                &mut statements.known
            } else {
                &mut statements.disclaimed
            };
            list.push(digest);
        }
        (statements.count() > 0).then_some(statements)
    }

    /// Resolves one delegation field of a frame.
    fn take(
        &mut self,
        by: &NamedBy<'_>,
        digest: DelegationDigest,
        asks: bool,
        now_ms: u64,
    ) -> FieldAction {
        match *by {
            NamedBy::Inline(bytes) => {
                self.hold(bytes, digest, now_ms);
                FieldAction::Stays
            }
            NamedBy::Digest(_) => {
                if let Some(one) = self.delegations.get_mut(&digest) {
                    one.named_ms = now_ms;
                    return FieldAction::Cached(digest);
                }
                if asks {
                    self.missed = self.missed.saturating_add(1);
                    // Bound the requests that a sender can cause with bogus references.
                    if self.missing.len() >= STATEMENTS_OWED_MAX {
                        self.lost = self.lost.saturating_add(1);
                        return FieldAction::Stays;
                    }
                    self.missing.insert(digest);
                }
                FieldAction::Missed
            }
        }
    }

    /// Caches a delegation that the sender sent inline, under the digest of its bytes.
    pub(super) fn hold(&mut self, bytes: &[u8], digest: DelegationDigest, now_ms: u64) {
        if bytes.len() > REFERRED_MAX_BYTES {
            return;
        }
        if let Some(one) = self.delegations.get_mut(&digest) {
            one.named_ms = now_ms;
            // It still arrives inline: either the frame crossed the KNOWN, or the sender forgot.
            let again = one.stated_ms.saturating_add(KNOWN_AGAIN_MS) <= now_ms;
            if one.lease != Lease::Known || again {
                one.lease = Lease::Known;
                one.stated_ms = now_ms;
                self.owe(digest, true);
            }
            return;
        }
        if self.delegations.len() >= HELD_DELEGATIONS_MAX && !self.forget_one(now_ms) {
            return self.disclaim_one();
        }
        let one = CachedDelegation {
            bytes: bytes.to_vec(),
            named_ms: now_ms,
            stated_ms: now_ms,
            lease: Lease::Known,
        };
        self.delegations.insert(digest, one);
        self.owe(digest, true);
    }

    /// Evicts an entry whose lease has ended, if there is one.
    fn forget_one(&mut self, now_ms: u64) -> bool {
        let after_ms = self.rules.forgets_after_ms;
        let over = |one: &CachedDelegation| {
            let since_ms = one.stated_ms.max(one.named_ms);
            let ended = one.lease == Lease::Disclaimed || !self.rules.disclaims;
            ended && since_ms.saturating_add(after_ms) <= now_ms
        };
        let over = self.delegations.iter().find(|(_, one)| over(one));
        let over = over.map(|(&digest, _)| digest);
        over.and_then(|over| self.delegations.remove(&over))
            .is_some()
    }

    /// Disclaims the least recently used entry.
    fn disclaim_one(&mut self) {
        let ending = |one: &&CachedDelegation| one.lease != Lease::Known;
        if self.delegations.values().filter(ending).count() >= DISCLAIMED_MAX {
            return;
        }
        let known = self.delegations.iter_mut();
        let known = known.filter(|(_, one)| one.lease == Lease::Known);
        if let Some((&digest, one)) = known.min_by_key(|(_, one)| one.named_ms) {
            one.lease = Lease::Ending;
            self.owe(digest, false);
        }
    }

    fn owe(&mut self, digest: DelegationDigest, known: bool) {
        // There should be no more than cache entries, but enforce the limit regardless.
        if self.owed.len() < STATEMENTS_OWED_MAX || self.owed.contains_key(&digest) {
            self.owed.insert(digest, known);
        }
    }

    #[cfg(test)]
    pub(super) fn sizes(&self) -> (usize, usize, usize) {
        let (owed, missing) = (self.owed.len(), self.missing.len());
        (self.delegations.len(), owed, missing)
    }
}

/// How to handle one delegation field of a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FieldAction {
    /// It stays as it is.
    Stays,
    /// Expand it from the cache.
    Cached(DelegationDigest),
    /// It is not cached.
    Missed,
}

impl Lease {
    fn said(&mut self) {
        if *self == Self::Ending {
            *self = Self::Disclaimed;
        }
    }
}

impl NamedBy<'_> {
    fn digest(&self) -> DelegationDigest {
        match *self {
            Self::Inline(bytes) => DelegationDigest::of(bytes),
            Self::Digest(digest) => digest,
        }
    }
}

/// The frame with these delegations inlined, or `None` if there are none.
fn inlined(frame: &[u8], held: [Option<(Range<usize>, &[u8])>; 2]) -> Option<Vec<u8>> {
    let added = held
        .iter()
        .flatten()
        .map(|(_, delegation)| delegation.len());
    let mut whole = Vec::with_capacity(frame.len() + added.reduce(usize::saturating_add)?);
    let mut copied = 0;
    for (at, delegation) in held.into_iter().flatten() {
        whole.extend_from_slice(frame.get(copied..at.start)?);
        whole = inline(whole, delegation);
        copied = at.end;
    }
    whole.extend_from_slice(frame.get(copied..)?);
    Some(whole)
}

/// Appends `[0, delegation]`.
fn inline(out: Vec<u8>, delegation: &[u8]) -> Vec<u8> {
    let mut writer = Writer::append(out);
    writer.array(2).uint(0);
    let mut out = writer.into_bytes();
    out.extend_from_slice(delegation);
    out
}

/// Appends `[1, digest]`.
fn by_digest(out: Vec<u8>, digest: DelegationDigest) -> Vec<u8> {
    let mut writer = Writer::append(out);
    writer.array(2).uint(1).value(&digest);
    writer.into_bytes()
}
