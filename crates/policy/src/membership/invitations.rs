//! The invitations that this node issued.

use std::ops::Range;

use overlane_core::Did;
use overlane_core::overlay::{InvitationId, MEMBERS_MAX};
use overlane_core::wire::cbor::{CborError, Decode, Encode, Reader, Writer};

use super::{Denied, MembershipError};

/// The most invitations on record. A new one evicts the oldest that is used up or expired.
pub const INVITATIONS_MAX: usize = 1_024;

/// The longest lifetime of an invitation: 365 days.
pub const INVITATION_LIFETIME_MAX_MS: u64 = 365 * 86_400_000;

/// The expiry of a closed invitation.
pub(super) const CLOSED_MS: u64 = 0;

/// One invitation, without its secret.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct IssuedInvitation {
    pub(super) key: [u8; 32],
    pub(super) issued_ms: u64,
    /// When it expires, in milliseconds of Unix time.
    pub expires_ms: u64,
    /// How many accounts it may admit.
    pub uses: u32,
    /// The accounts that it has admitted.
    pub admitted: Vec<Did>,
    /// Whether it stays valid when one of those accounts is removed.
    pub is_shared: bool,
    /// Whether those accounts accept messages only from the owner and the administrators.
    pub is_confining: bool,
    /// Set by a restore: the time after the backup in which no other invitation of that backup was valid.
    pub(super) sole_ms: Option<Range<u64>>,
}

impl IssuedInvitation {
    /// Its public id.
    pub fn id(&self) -> InvitationId {
        InvitationId::of(&self.key)
    }

    /// The length of its encoding, which omits trailing flags that are false.
    fn items(&self) -> usize {
        match self.is_confining {
            _ if self.sole_ms.is_some() => 9,
            true => 7,
            false => 5 + usize::from(self.is_shared),
        }
    }

    /// Checks that it can admit another account at `now_ms`.
    ///
    /// # Errors
    /// It is closed, used up or expired.
    pub fn check(&self, now_ms: u64) -> Result<(), Denied> {
        if self.is_closed() {
            return Err(Denied::InvitationRevoked);
        }
        if self.admitted.len() >= self.uses as usize {
            return Err(Denied::InvitationUsed);
        }
        if now_ms >= self.expires_ms {
            return Err(Denied::InvitationExpired);
        }
        Ok(())
    }
}

/// The invitations on record, oldest first. Revoking one deletes it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Invitations(pub(super) Vec<IssuedInvitation>);

impl Invitations {
    /// When the latest one was issued.
    pub(super) fn latest_ms(&self) -> u64 {
        self.0.last().map_or(0, |it| it.issued_ms)
    }

    pub(super) fn find(
        &mut self,
        id: InvitationId,
    ) -> Result<&mut IssuedInvitation, MembershipError> {
        let found = self.0.iter_mut().find(|it| it.id() == id);
        found.ok_or(MembershipError::UnknownInvitation(id))
    }

    /// Revokes those that admitted a removed account, unless they are shared.
    pub(super) fn revoke_admitting(&mut self, is_removed: impl Fn(Did) -> bool) {
        self.0
            .retain(|it| it.is_shared || !it.admitted.iter().any(|&it| is_removed(it)));
    }

    /// Records an invitation. `issued_ms` orders it among removals and may be ahead of `now_ms`.
    pub(super) fn issue(
        &mut self,
        key: [u8; 32],
        (expires_ms, uses): (u64, u32),
        issued_ms: u64,
        now_ms: u64,
    ) -> Result<(), MembershipError> {
        check_terms(expires_ms, uses, now_ms)?;
        if self.0.len() >= INVITATIONS_MAX {
            let spent = self.0.iter().position(|it| it.check(now_ms).is_err());
            let spent = spent.ok_or(MembershipError::TooManyInvitations)?;
            self.0.remove(spent);
        }
        self.0.push(IssuedInvitation {
            key,
            issued_ms,
            expires_ms,
            uses,
            admitted: Vec::new(),
            is_shared: false,
            is_confining: false,
            sole_ms: None,
        });
        Ok(())
    }

    /// Notes an admission that this node has dated itself, and that no restored invitation therefore explains.
    pub(super) fn end_sole_periods(&mut self, since_ms: u64) {
        for sole_ms in self
            .0
            .iter_mut()
            .filter_map(|issued| issued.sole_ms.as_mut())
        {
            if sole_ms.contains(&since_ms) {
                sole_ms.end = since_ms;
            }
        }
    }
}

pub(super) fn check_terms(expires_ms: u64, uses: u32, now_ms: u64) -> Result<(), MembershipError> {
    let is_valid = (1..=INVITATION_LIFETIME_MAX_MS).contains(&expires_ms.saturating_sub(now_ms))
        && (1..=MEMBERS_MAX).contains(&(uses as usize));
    is_valid.then_some(()).ok_or(MembershipError::BadTerms)
}

impl Encode for IssuedInvitation {
    fn encode(&self, writer: &mut Writer) {
        writer.array(self.items());
        writer.value(&self.key);
        writer.uint(self.issued_ms).uint(self.expires_ms);
        writer.uint(self.uses.into()).list(&self.admitted);
        for flag in [self.is_shared, self.is_confining]
            .into_iter()
            .take(self.items() - 5)
        {
            writer.boolean(flag);
        }
        if let Some(sole_ms) = &self.sole_ms {
            writer.uint(sole_ms.start).uint(sole_ms.end);
        }
    }
}

impl<'a> Decode<'a> for IssuedInvitation {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let (at, items) = (reader.at(), reader.array()?);
        let invitation = Self {
            key: reader.value()?,
            issued_ms: reader.uint()?,
            expires_ms: reader.uint()?,
            uses: reader.u32()?,
            admitted: reader.list(MEMBERS_MAX)?,
            is_shared: items > 5 && reader.boolean()?,
            is_confining: items > 6 && reader.boolean()?,
            sole_ms: match items > 7 {
                true => Some(reader.uint()?..reader.uint()?),
                false => None,
            },
        };
        match items == invitation.items() {
            true => Ok(invitation),
            false => Err(Reader::invalid(at, "invitation")),
        }
    }
}
