//! The roster: a group's members and hosts, and the sealed keys of the current epoch.

use super::error::GroupError;
use super::key::{GroupKey, WRAPPED_KEY_MAX_BYTES};
use super::terms::{GroupKind, TABLE_WRITERS_MAX, Terms};
use crate::identity::{
    DELEGATION_TTL_MAX_MS, Statement, Subject, Verified, VerifyContext, sealed, transcript,
};
use crate::ids::{Did, NetworkId, NotHex, parse_hex};
use crate::seal::SealingSecret;
use crate::wire::cbor::{
    CborError, CborReason, Decode, Encode, Reader, Writer, from_slice, record, to_vec,
};
use std::fmt;

/// The most members of a group, its owner included. More members or hosts are refused with `group/over_bound`.
pub const GROUP_MEMBERS_MAX: usize = 256;

/// The most hosts of a group.
pub const GROUP_HOSTS_MAX: usize = 8;

/// A roster's maximum lifetime: one year. The owner must sign a new one before then. A longer lifetime is refused with
/// `statement/life_too_long`.
pub const ROSTER_TTL_MAX_MS: u64 = DELEGATION_TTL_MAX_MS;

/// The hash context for a group's ID.
const GROUP_CONTEXT: &str = "overlane group";

/// The most bytes of a roster.
const ROSTER_MAX_BYTES: usize = GROUP_MEMBERS_MAX * (24 + WRAPPED_KEY_MAX_BYTES)
    + (GROUP_HOSTS_MAX + TABLE_WRITERS_MAX) * 21
    + 1024;

const _: () = assert!(ROSTER_MAX_BYTES < crate::wire::bounds::DATA_MAX_BYTES);

record! {
    /// A group's ID: the hash of its network, its owner and a nonce.
    #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub struct GroupId(pub [u8; 32]);
}

record! {
    /// One member, and the current epoch's key sealed to it.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct Membership {
        /// The member.
        pub member: Did,
        /// The wrapped key ([`GroupKey::wrap`]).
        pub key: Vec<u8> [max WRAPPED_KEY_MAX_BYTES],
    }
}

/// `[nonce, revision, epoch, members, hosts]`. Any group but a plain log appends its [`Terms`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RosterSubject {
    nonce: [u8; 16],
    revision: u64,
    epoch: u64,
    members: Vec<Membership>,
    hosts: Vec<Did>,
    terms: Terms,
}

/// A roster: its signer is the group's owner.
pub type Roster = Statement<RosterSubject>;

impl GroupId {
    /// The ID of the group that `owner` creates with this nonce.
    pub fn of(network: NetworkId, owner: Did, nonce: &[u8; 16]) -> Self {
        Self(transcript(GROUP_CONTEXT, &(network, owner, nonce)))
    }
}

impl RosterSubject {
    /// Creates a roster, sorting and deduplicating the members and hosts.
    ///
    /// # Errors
    /// Too many members or hosts.
    pub fn new(
        nonce: [u8; 16],
        revision: u64,
        epoch: u64,
        mut members: Vec<Membership>,
        mut hosts: Vec<Did>,
    ) -> Result<Self, GroupError> {
        members.sort_by_key(|it| it.member);
        members.dedup_by_key(|it| it.member);
        hosts.sort_unstable();
        hosts.dedup();
        for (what, found, bound) in [
            ("members", members.len(), GROUP_MEMBERS_MAX),
            ("hosts", hosts.len(), GROUP_HOSTS_MAX),
        ] {
            if found > bound {
                return Err(GroupError::OverBound { what, found, bound });
            }
        }
        Ok(Self {
            nonce,
            revision,
            epoch,
            members,
            hosts,
            terms: Terms::default(),
        })
    }

    /// Replaces the terms of a plain log, sorting and deduplicating their writers.
    ///
    /// # Errors
    /// Too many writers.
    pub fn with_terms(mut self, mut terms: Terms) -> Result<Self, GroupError> {
        for accounts in [&mut terms.writers, &mut terms.former_writers] {
            accounts.sort_unstable();
            accounts.dedup();
        }
        if terms.all_writers() > TABLE_WRITERS_MAX {
            return Err(GroupError::OverBound {
                what: "past and present writers",
                found: terms.all_writers(),
                bound: TABLE_WRITERS_MAX,
            });
        }
        self.terms = terms;
        Ok(self)
    }

    /// The group's kind and writers.
    pub fn terms(&self) -> &Terms {
        &self.terms
    }

    /// The nonce that distinguishes this group from its owner's other groups.
    pub fn nonce(&self) -> &[u8; 16] {
        &self.nonce
    }

    /// The revision number. The roster with the highest is the current one.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// The epoch whose key it carries.
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// The members, ascending.
    pub fn members(&self) -> &[Membership] {
        &self.members
    }

    /// The hosts, ascending.
    pub fn hosts(&self) -> &[Did] {
        &self.hosts
    }

    /// Whether the account is a member.
    pub fn has(&self, account: &Did) -> bool {
        let found = self.members.binary_search_by_key(account, |it| it.member);
        found.is_ok()
    }

    fn key_of(&self, account: &Did) -> Option<&[u8]> {
        let found = self.members.binary_search_by_key(account, |it| it.member);
        self.members.get(found.ok()?).map(|it| it.key.as_slice())
    }

    fn ascends(&self) -> bool {
        self.members
            .is_sorted_by(|one, next| one.member < next.member)
            && self.hosts.is_sorted_by(|one, next| one < next)
    }
}

impl Encode for RosterSubject {
    fn encode(&self, writer: &mut Writer) {
        let has_terms = self.terms.kind != GroupKind::Log;
        writer
            .array(5 + usize::from(has_terms))
            .value(&self.nonce)
            .uint(self.revision)
            .uint(self.epoch)
            .list(&self.members)
            .list(&self.hosts);
        if has_terms {
            writer.value(&self.terms);
        }
    }
}

impl<'a> Decode<'a> for RosterSubject {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        let fields = reader.array()?;
        if !(5..=6).contains(&fields) {
            return Err(Reader::invalid(at, "roster"));
        }
        let mut subject = Self {
            nonce: reader.value()?,
            revision: reader.uint()?,
            epoch: reader.uint()?,
            members: reader.list(GROUP_MEMBERS_MAX)?,
            hosts: reader.list(GROUP_HOSTS_MAX)?,
            terms: Terms::default(),
        };
        if fields == 6 {
            subject.terms = reader.value()?;
            if subject.terms.kind == GroupKind::Log {
                return Err(Reader::invalid(at, "roster"));
            }
        }
        if !subject.ascends() {
            return Err(Reader::invalid(at + 1, "roster: not ascending"));
        }
        Ok(subject)
    }
}

impl Roster {
    /// The canonical encoding.
    pub fn to_bytes(&self) -> Vec<u8> {
        to_vec(self)
    }

    /// Decodes a roster and verifies that it is currently valid.
    ///
    /// # Errors
    /// The roster is malformed or invalid.
    pub fn read(bytes: &[u8], context: &VerifyContext) -> Result<Verified<Self>, GroupError> {
        if bytes.len() > ROSTER_MAX_BYTES {
            let (bound, found) = (ROSTER_MAX_BYTES, bytes.len());
            let reason = CborReason::OverBound { bound, found };
            return Err(CborError { at: 0, reason }.into());
        }
        let roster: Self = from_slice(bytes)?;
        Ok(Verified::verify(roster, context)?)
    }

    /// Whether the group's kind lets this account write now. It must be a member too.
    pub fn lets_write(&self, account: &Did) -> bool {
        let terms = self.subject().terms();
        terms.kind == GroupKind::Log
            || *account == self.signer()
            || terms.writers.binary_search(account).is_ok()
    }

    /// The roster's group.
    pub fn group(&self) -> GroupId {
        let network = self.delegation().network();
        GroupId::of(network, self.signer(), self.subject().nonce())
    }
}

impl Verified<Roster> {
    /// Decrypts the current epoch's key for this member.
    ///
    /// # Errors
    /// The account is not a member, or its key cannot be decrypted.
    pub fn key(&self, member: Did, secret: &SealingSecret) -> Result<GroupKey, GroupError> {
        let group = self.group();
        let none = GroupError::NotAMember {
            group,
            author: member,
        };
        let wrapped = self.subject().key_of(&member).ok_or(none)?;
        GroupKey::unwrap(group, self.subject().epoch(), member, secret, wrapped)
    }

    /// Checks that this roster can replace `current`.
    ///
    /// # Errors
    /// It belongs to another group, or is not newer.
    pub fn check_follows(&self, current: &Self) -> Result<(), GroupError> {
        let (wanted, found) = (current.group(), self.group());
        if wanted != found {
            return Err(GroupError::OtherGroup { wanted, found });
        }
        let (current, found) = (current.subject().revision(), self.subject().revision());
        if found <= current {
            return Err(GroupError::OldRevision { current, found });
        }
        Ok(())
    }
}

impl sealed::Sealed for RosterSubject {}

impl Subject for RosterSubject {
    const NAME: &'static str = "roster";
    const CONTEXT: &'static str = "overlane group roster";
    const TTL_MAX_MS: u64 = ROSTER_TTL_MAX_MS;
}

impl fmt::Display for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl std::str::FromStr for GroupId {
    type Err = NotHex;

    fn from_str(text: &str) -> Result<Self, NotHex> {
        parse_hex(text).map(Self).ok_or(NotHex { digits: 64 })
    }
}

impl fmt::Debug for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "GroupId({self})")
    }
}
