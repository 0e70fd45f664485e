//! The invitations that this node issued.

use overlane_core::Did;
use overlane_core::overlay::{InvitationId, MEMBERS_MAX, TAGS_MAX};
use overlane_core::wire::cbor::{CborError, Reader, record};

use super::{Denied, MembershipError, Name};

/// The most invitations on record. A new one evicts the oldest that is used up or expired.
pub const INVITATIONS_MAX: usize = 1_024;

/// The longest lifetime of an invitation: 365 days.
pub const INVITATION_LIFETIME_MAX_MS: u64 = 365 * 86_400_000;

/// The expiry of a closed invitation.
pub(super) const CLOSED_MS: u64 = 0;

record! {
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
        pub admitted: Vec<Did> [max MEMBERS_MAX],
        /// Whether removing one of those accounts leaves it on record.
        pub is_shared: bool,
        /// Whether those accounts accept messages only from the owner and the administrators.
        pub is_confining: bool,
        /// The name in the directory for the first account that it admits.
        pub name: Option<Name>,
        /// The tags in the directory for every account that it admits.
        pub tags: Vec<String> [max TAGS_MAX],
        /// Whether it is from a release that kept its guests' names at this node, so that it publishes none.
        pub is_private: bool,
        /// Whether it has been closed, so that this node may not know of every removal since it was issued.
        pub(super) is_restored: bool,
        /// The date of the last order to close it that this node has carried out.
        pub(super) closed_ms: u64,
    }
}

impl IssuedInvitation {
    /// Its public id.
    pub fn id(&self) -> InvitationId {
        InvitationId::of(&self.key)
    }

    /// Whether it gives a name or tags.
    pub(super) fn is_labelled(&self) -> bool {
        self.name.is_some() || !self.tags.is_empty()
    }

    fn new(key: [u8; 32], issued_ms: u64, expires_ms: u64, uses: u32) -> Self {
        Self {
            key,
            issued_ms,
            expires_ms,
            uses,
            admitted: Vec::new(),
            is_shared: false,
            is_confining: false,
            name: None,
            tags: Vec::new(),
            is_private: false,
            is_restored: false,
            closed_ms: 0,
        }
    }

    /// Reads the form in versions 1 to 5 of the membership file, which omits trailing flags that are false.
    pub(super) fn decode_before_6(reader: &mut Reader<'_>) -> Result<Self, CborError> {
        let items = reader.array()?;
        let mut issued = Self::new(
            reader.value()?,
            reader.uint()?,
            reader.uint()?,
            reader.u32()?,
        );
        issued.admitted = reader.list(MEMBERS_MAX)?;
        issued.is_shared = items > 5 && reader.boolean()?;
        issued.is_confining = items > 6 && reader.boolean()?;
        issued.is_restored = items > 7 || issued.is_closed();
        for _ in 7..items {
            reader.skip()?;
        }
        Ok(issued)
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
        self.0
            .push(IssuedInvitation::new(key, issued_ms, expires_ms, uses));
        Ok(())
    }
}

pub(super) fn check_terms(expires_ms: u64, uses: u32, now_ms: u64) -> Result<(), MembershipError> {
    let is_valid = (1..=INVITATION_LIFETIME_MAX_MS).contains(&expires_ms.saturating_sub(now_ms))
        && (1..=MEMBERS_MAX).contains(&(uses as usize));
    is_valid.then_some(()).ok_or(MembershipError::BadTerms)
}
