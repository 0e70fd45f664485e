//! The signed values of a private overlay, specified in `spec/protocol-overlays.md`.
//!
//! One account, the owner, decides who is a member. It hands out an [`Invitation`], and the invited
//! account presents a [`Claim`] on it. The owner then lists the account in its [`Roster`] and gives
//! it a [`Pass`] for members that have not seen that roster yet.
//!
//! Passes and rosters never expire and are verified without a clock, so members keep working while
//! the owner is offline. Only a later change supersedes them.
//!
//! A [`Charter`] shares this power with administrators, or moves it to a new owner.

mod charter;
mod credential;
mod entry;
mod invitation;
mod names;
mod roster;

pub use charter::{
    ADMINS_MAX, APPOINTMENTS_MAX, Anchor, Appointments, Charter, NotARecoveryKey, RecoveryKey,
    Succession,
};
pub use credential::{Credential, Pass, PassSubject};
pub use entry::{Enrolment, NameEntry, TAGS_MAX};
pub use invitation::{Claim, Invitation, InvitationId};
pub use names::{
    NAME_PAGE_BYTES_MAX, NAME_PAGE_ENTRIES_MAX, NAME_PAGES_MAX, NamePage, NamePageId, NamePageList,
    SignedNames,
};
pub use roster::{
    MEMBERS_MAX, ROSTER_ENTRIES_MAX, ROSTER_MARKER, Roster, RosterMessage, SignedRoster, Standing,
};

use crate::identity::{
    Life, Signer, Statement, StatementError, Subject, Verified, VerifyContext, transcript,
};
use crate::ids::{Did, NetworkId};
use crate::wire::cbor::{CborError, Reader};

/// The first item of every format in this module.
const VERSION: u64 = 1;

const ALIAS_CONTEXT: &str = "overlane overlay alias";

/// Identifies a private overlay.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OverlayId {
    /// The network that its members sign for.
    pub network: NetworkId,
    /// Its founder, who is the owner until a [`Succession`] names another.
    pub owner: Did,
}

impl OverlayId {
    /// Returns `statement` as verified if the owner signed it for this network.
    pub fn verify<T: Subject>(self, statement: Statement<T>) -> Option<Verified<Statement<T>>> {
        if statement.signer() != self.owner {
            return None;
        }
        verify_when_issued(statement, self.network).ok()
    }

    /// What binds a roster of `signer` to this overlay. An account founds at most one overlay, but
    /// may govern others before or after, so its rosters for those name their founder.
    pub fn scope(self, signer: Did) -> Option<Did> {
        (signer != self.owner).then_some(self.owner)
    }

    /// What stands for `account` in a pass of `signer`. It binds the pass as a
    /// [scope](Self::scope) binds a roster.
    pub fn alias(self, signer: Did, account: Did) -> Did {
        let Some(founder) = self.scope(signer) else {
            return account;
        };
        let hash = transcript(ALIAS_CONTEXT, &(founder, account));
        Did(hash.first_chunk().copied().unwrap_or_default())
    }
}

/// Signs `subject`, dated at the start of the signer's delegation.
fn sign<T: Subject>(subject: T, signer: &Signer) -> Result<Verified<Statement<T>>, StatementError> {
    let life = Life {
        issued_ms: signer.delegation().life().issued_ms,
        ttl_ms: 0,
    };
    verify_when_issued(Statement::sign(subject, signer, life)?, signer.network())
}

fn verify_when_issued<T: Subject>(
    statement: Statement<T>,
    network: NetworkId,
) -> Result<Verified<Statement<T>>, StatementError> {
    let now_ms = statement.life().issued_ms;
    Verified::verify(statement, &VerifyContext { network, now_ms })
}

/// Reads the head of an array that holds [`VERSION`] and `fields` more items.
fn expect_versioned(reader: &mut Reader<'_>, fields: usize) -> Result<(), CborError> {
    reader.expect_array(1 + fields)?;
    let at = reader.at();
    match reader.uint()? {
        VERSION => Ok(()),
        _ => Err(Reader::invalid(at, "version")),
    }
}
