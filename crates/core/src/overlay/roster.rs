//! The list of an overlay's members and removed members.
//!
//! Law (no way back): rosters are ordered by content, not by a revision number. One replaces another
//! only if it knows every change that the other knows. An owner restored from a backup therefore
//! cannot undo a removal; it merges the roster that its members return.

use super::{Charter, VERSION, expect_versioned, sign};
use crate::identity::{Signer, Statement, StatementError, Subject, Verified, sealed, transcript};
use crate::ids::Did;
use crate::ordered::OrderedMap;
use crate::wire::bounds::DATA_MAX_BYTES;
use crate::wire::cbor::{CborError, Decode, Encode, Reader, Writer};

/// The most members of an overlay, besides its owner.
pub const MEMBERS_MAX: usize = 1_024;

/// The most entries of a roster. Above it, the oldest removals are folded into the floor.
pub const ROSTER_ENTRIES_MAX: usize = 1_536;

/// Starts the body of a control message that holds a [`RosterMessage`].
pub const ROSTER_MARKER: [u8; 4] = *b"OvMb";

const SCOPED_VERSION: u64 = 2;

const ENTRY_MAX_BYTES: usize = 32;

const DIGEST_CONTEXT: &str = "overlane overlay roster digest";

const _: () = assert!(MEMBERS_MAX < ROSTER_ENTRIES_MAX);
const _: () = assert!(
    ROSTER_ENTRIES_MAX * ENTRY_MAX_BYTES + 1_024 < DATA_MAX_BYTES,
    "a signed roster fits one frame"
);

/// The latest change to one account. The greater of two standings is the one in force.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Standing {
    /// When the owner made the change, in milliseconds of Unix time.
    pub since_ms: u64,
    /// Whether the change was a removal, not an admission.
    pub removed: bool,
}

/// `[1, floor_ms, [[account, since_ms, removed], …]]`, ascending by account. Unless the founder signs
/// it, it is `[2, floor_ms, entries, founder]`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Roster {
    /// An account without an entry counts as removed at this time.
    floor_ms: u64,
    entries: OrderedMap<Did, Standing>,
    scope: Option<Did>,
}

/// A roster with its owner's signature.
pub type SignedRoster = Statement<Roster>;

impl Roster {
    /// The account's entry.
    pub fn entry(&self, account: Did) -> Option<Standing> {
        self.entries.get(&account).copied()
    }

    /// Every entry, ascending by account.
    pub fn entries(&self) -> impl Iterator<Item = (Did, Standing)> {
        self.entries.iter().map(|(&did, &standing)| (did, standing))
    }

    /// The account's entry, or else a removal at the floor.
    pub fn standing(&self, account: Did) -> Standing {
        self.entry(account).unwrap_or(Standing {
            since_ms: self.floor_ms,
            removed: true,
        })
    }

    /// The time of the latest change.
    pub fn latest_ms(&self) -> u64 {
        let changes = self.entries.values().map(|it| it.since_ms);
        changes.fold(self.floor_ms, u64::max)
    }

    /// Records a change.
    pub fn set(&mut self, account: Did, standing: Standing) {
        self.entries.insert(account, standing);
        self.prune(ROSTER_ENTRIES_MAX);
    }

    /// Whether this roster knows every change that `other` knows.
    pub fn covers(&self, other: &Self) -> bool {
        let mut accounts = self.entries.keys().chain(other.entries.keys());
        self.floor_ms >= other.floor_ms
            && accounts.all(|&it| self.standing(it) >= other.standing(it))
    }

    /// The roster with the changes of both.
    #[must_use]
    pub fn merged(&self, other: &Self) -> Self {
        let latest = |&(account, standing): &(Did, Standing)| {
            standing == self.standing(account).max(other.standing(account))
        };
        let entries = self.entries().chain(other.entries());
        let mut merged = Self {
            floor_ms: self.floor_ms.max(other.floor_ms),
            entries: entries.filter(latest).collect(),
            scope: self.scope,
        };
        merged.prune(ROSTER_ENTRIES_MAX);
        merged
    }

    /// The roster with every change after `latest_ms` moved back to that time.
    #[must_use]
    pub fn clamped(mut self, latest_ms: u64) -> Self {
        self.floor_ms = self.floor_ms.min(latest_ms);
        for standing in self.entries.values_mut() {
            standing.since_ms = standing.since_ms.min(latest_ms);
        }
        self
    }

    /// The [scope](super::OverlayId::scope) that it is signed for.
    pub fn scope(&self) -> Option<Did> {
        self.scope
    }

    /// The roster with this [scope](super::OverlayId::scope).
    #[must_use]
    pub fn scoped(self, scope: Option<Did>) -> Self {
        Self { scope, ..self }
    }

    /// A hash of its content.
    pub fn digest(&self) -> [u8; 32] {
        transcript(DIGEST_CONTEXT, self)
    }

    /// Signs the roster as the overlay's owner.
    ///
    /// # Errors
    /// The signer's delegation does not verify.
    pub fn sign(self, owner: &Signer) -> Result<Verified<SignedRoster>, StatementError> {
        sign(self, owner)
    }

    /// Drops the oldest removals until the roster fits. Only a merge of two nearly full, nearly
    /// disjoint rosters runs out of removals; its oldest members then need a new invitation.
    pub(super) fn prune(&mut self, entries_max: usize) {
        while self.entries.len() > entries_max
            && let Some((account, oldest)) = self
                .entries()
                .min_by_key(|(_, it)| (!it.removed, it.since_ms))
        {
            self.entries.remove(&account);
            self.floor_ms = self.floor_ms.max(oldest.since_ms);
        }
    }
}

impl sealed::Sealed for Roster {}

impl Subject for Roster {
    const NAME: &'static str = "overlay roster";
    const CONTEXT: &'static str = "overlane overlay roster";
    const TTL_MAX_MS: u64 = 0;
}

impl Encode for Roster {
    fn encode(&self, writer: &mut Writer) {
        match self.scope {
            None => writer.array(3).uint(VERSION),
            Some(_) => writer.array(4).uint(SCOPED_VERSION),
        };
        writer.uint(self.floor_ms).array(self.entries.len());
        for (account, standing) in &self.entries {
            writer.array(3).value(account);
            writer.uint(standing.since_ms).boolean(standing.removed);
        }
        if let Some(founder) = &self.scope {
            writer.value(founder);
        }
    }
}

impl<'a> Decode<'a> for Roster {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        let is_scoped = match (reader.array()?, reader.uint()?) {
            (3, VERSION) => false,
            (4, SCOPED_VERSION) => true,
            _ => return Err(Reader::invalid(at, "version")),
        };
        let (floor_ms, at) = (reader.uint()?, reader.at());
        let count = reader.array()?;
        if count > ROSTER_ENTRIES_MAX {
            return Err(Reader::invalid(at, "roster: too many entries"));
        }
        let mut entries = OrderedMap::new();
        for _ in 0..count {
            reader.expect_array(3)?;
            let account: Did = reader.value()?;
            let last = entries.last_key_value();
            if last.is_some_and(|(&last, _)| account <= last) {
                return Err(Reader::invalid(at, "roster: not ascending"));
            }
            let (since_ms, removed) = (reader.uint()?, reader.boolean()?);
            entries.insert(account, Standing { since_ms, removed });
        }
        let scope = is_scoped.then(|| reader.value::<Did>()).transpose()?;
        Ok(Self {
            floor_ms,
            entries,
            scope,
        })
    }
}

/// What linked members tell each other about the roster: `[1, kind, value]`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum RosterMessage {
    /// Kind 0: the digest of the sender's roster. A receiver with another roster sends it.
    Digest([u8; 32]),
    /// Kind 1: the sender's roster, unverified.
    Roster(Box<SignedRoster>),
    /// Kind 2: an unverified roster whose signer is not the current owner.
    Amendment(Box<SignedRoster>),
    /// Kind 3: the sender's charter, unverified.
    Charter(Box<Charter>),
    /// Kind 5: the pages of names that the sender has.
    NameOffer(super::NamePageList),
    /// Kind 6: those of the offered pages that the sender wants.
    NameRequest(super::NamePageList),
    /// Kind 7: a requested page, unverified.
    Names(Box<super::SignedNames>),
}

impl Encode for RosterMessage {
    fn encode(&self, writer: &mut Writer) {
        writer.array(3).uint(VERSION);
        match self {
            Self::Digest(digest) => writer.uint(0).value(digest),
            Self::Roster(roster) => writer.uint(1).value(&**roster),
            Self::Amendment(roster) => writer.uint(2).value(&**roster),
            Self::Charter(charter) => writer.uint(3).value(&**charter),
            Self::NameOffer(pages) => writer.uint(5).value(pages),
            Self::NameRequest(pages) => writer.uint(6).value(pages),
            Self::Names(page) => writer.uint(7).value(&**page),
        };
    }
}

impl<'a> Decode<'a> for RosterMessage {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        expect_versioned(reader, 2)?;
        let at = reader.at();
        match reader.uint()? {
            0 => reader.value().map(Self::Digest),
            1 => Ok(Self::Roster(Box::new(reader.value()?))),
            2 => Ok(Self::Amendment(Box::new(reader.value()?))),
            3 => Ok(Self::Charter(Box::new(reader.value()?))),
            5 => reader.value().map(Self::NameOffer),
            6 => reader.value().map(Self::NameRequest),
            7 => Ok(Self::Names(Box::new(reader.value()?))),
            _ => Err(Reader::invalid(at, "kind of roster message")),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::wire::cbor::{from_slice, to_vec};

    fn account(number: usize) -> Did {
        let mut did = [0; 20];
        did[..8].copy_from_slice(&(number as u64).to_be_bytes());
        Did(did)
    }

    fn roster() -> impl Strategy<Value = Roster> {
        let standing = (1..8u64, any::<bool>());
        let standing = standing.prop_map(|(since_ms, removed)| Standing { since_ms, removed });
        let entries =
            proptest::collection::btree_map((0..6usize).prop_map(account), standing, 0..6);
        entries.prop_map(|entries| Roster {
            floor_ms: 0,
            entries,
            scope: None,
        })
    }

    proptest! {
        #[test]
        fn law_roster_merge_covers_both_inputs(
            one in roster(), other in roster()
        ) {
            let merged = one.merged(&other);
            prop_assert!(merged.covers(&one) && merged.covers(&other));
            prop_assert_eq!(&merged, &other.merged(&one));
            prop_assert_eq!(one.covers(&other), merged == one);
            prop_assert_eq!(from_slice::<Roster>(&to_vec(&merged)), Ok(merged));
        }
    }

    #[test]
    fn law_a_full_roster_forgets_old_removals_without_undoing_them() {
        let standing = |since_ms, removed| Standing { since_ms, removed };
        let (member, removed) = (account(0), account(1));
        let mut roster = Roster::default();
        roster.set(member, standing(1, false));
        roster.set(removed, standing(2, false));
        let stale = roster.clone();
        for number in 1..=ROSTER_ENTRIES_MAX {
            roster.set(
                account(number),
                standing(u64::MAX / 2 + number as u64, true),
            );
        }
        assert_eq!(roster.entries().count(), ROSTER_ENTRIES_MAX);
        assert!(to_vec(&roster).len() <= ROSTER_ENTRIES_MAX * ENTRY_MAX_BYTES + 16);
        assert_eq!(roster.entry(removed), None);
        assert!(roster.standing(removed) > stale.standing(removed));
        assert!(!roster.standing(member).removed);
        assert!(roster.covers(&stale) && !stale.covers(&roster));
        assert_eq!(stale.merged(&roster), roster);
    }

    #[test]
    fn golden_roster_encoding() {
        let mut roster = Roster::default();
        let (since_ms, removed) = (5, true);
        roster.set(Did([7; 20]), Standing { since_ms, removed });
        let entry = [&[0x83, 0x54][..], &[7; 20], &[0x05, 0xf5]].concat();
        let encoded = |head: &[u8], entries| [head, &entry.repeat(entries)].concat();
        assert_eq!(to_vec(&roster), encoded(&[0x83, 1, 0, 0x81], 1));
        for other_version_or_duplicate in [
            encoded(&[0x83, 2, 0, 0x81], 1),
            encoded(&[0x83, 1, 0, 0x82], 2),
        ] {
            assert!(from_slice::<Roster>(&other_version_or_duplicate).is_err());
        }
    }
}
