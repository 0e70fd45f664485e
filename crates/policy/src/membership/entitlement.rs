//! Decides what a ticket gives an account: membership, a name and tags.
//!
//! Invariant: a claim proves possession of a ticket, not admission by it. It counts only while the ticket is open or
//! adopted, or if the owner's signed date of the admission points to that ticket. It never changes a known member.

use overlane_core::Did;
use overlane_core::overlay::InvitationId;

use super::{Denied, IssuedInvitation};

/// What ties an account to a ticket. Every signature in it is verified.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Evidence {
    /// It has the ticket and no pass, as a node that joins does.
    Joining,
    /// It has the ticket and a pass, which another ticket may have earned.
    Returning,
    /// A certificate says that the ticket admitted it, and under which name.
    Certified(Option<String>),
}

/// The name for an account that has none yet.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Naming {
    /// It gets none.
    #[default]
    Unchanged,
    /// The one in its offer, which a valid ticket lets it choose.
    Chosen,
    /// The one in its certificate.
    Certified(String),
    /// The one in its offer, marked as unverified.
    Claimed,
}

/// What a member gets for a ticket. The default is nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entitlement {
    /// The ticket that it counts as a member of, and whose tags it gets once.
    pub ticket: Option<InvitationId>,
    /// Its name.
    pub name: Naming,
}

/// What a node's contacts record about accounts and tickets. `()` records nothing.
pub trait Records {
    /// Whether the account is a contact, or a member of any adopted ticket.
    fn knows(&self, _account: Did) -> bool {
        false
    }

    /// Whether the account has its ticket's tags, but its name is still undecided.
    fn awaits_name(&self, _account: Did) -> bool {
        false
    }

    /// Whether the operator has adopted the ticket.
    fn has_adopted(&self, _ticket: InvitationId) -> bool {
        false
    }

    /// Whether the account is on record as a member of this adopted ticket.
    fn lists(&self, _ticket: InvitationId, _account: Did) -> bool {
        false
    }
}

impl Records for () {}

/// An account's place in the roster.
#[derive(Debug, Clone, Copy)]
pub(super) enum Status {
    New,
    Member { since_ms: u64 },
    Removed { since_ms: u64 },
}

/// An account that shows a ticket.
pub(super) struct Applicant<'a> {
    pub(super) account: Did,
    pub(super) status: Status,
    pub(super) ticket: InvitationId,
    pub(super) evidence: &'a Evidence,
}

/// `Ok` means that the account is a member, or becomes one.
pub(super) fn decide(
    applicant: &Applicant<'_>,
    invitations: &[IssuedInvitation],
    records: &dyn Records,
    now_ms: u64,
) -> Result<Entitlement, Denied> {
    let &Applicant {
        account,
        status,
        ticket,
        evidence,
    } = applicant;
    let granted = |name| {
        Ok(Entitlement {
            ticket: Some(ticket),
            name,
        })
    };
    let lists = |issued: &IssuedInvitation| issued.admitted.contains(&account);
    let issued = invitations.iter().find(|issued| issued.id() == ticket);
    let shared = issued.filter(|issued| issued.is_shared);

    let since_ms = match status {
        Status::Member { since_ms } => since_ms,
        Status::Removed { since_ms }
            if issued.is_none_or(|issued| issued.issued_ms <= since_ms || lists(issued)) =>
        {
            return Err(Denied::Removed(account));
        }
        // A full roster has dropped its removal.
        Status::New if shared.is_some_and(lists) => return Err(Denied::NotMember(account)),
        Status::New | Status::Removed { .. } => {
            issued.ok_or(Denied::InvitationRevoked)?.check(now_ms)?;
            return granted(Naming::Chosen);
        }
    };

    if issued.is_some_and(lists) || records.lists(ticket, account) {
        // A crash or a lost answer may have come between the listing and the naming.
        return granted(match (evidence, issued) {
            (Evidence::Joining, Some(issued)) if now_ms < issued.expires_ms => Naming::Chosen,
            (Evidence::Certified(Some(name)), Some(issued))
                if issued.is_restored() && records.awaits_name(account) =>
            {
                Naming::Certified(name.clone())
            }
            _ => Naming::Unchanged,
        });
    }

    let is_adopted = records.has_adopted(ticket);
    let is_open =
        shared.is_some_and(|issued| issued.issued_ms <= since_ms && issued.check(now_ms).is_ok());
    let is_dated = shared.is_some_and(|issued| issued.explains(since_ms));
    match evidence {
        Evidence::Certified(name) if shared.is_some() || is_adopted => {
            granted(name.clone().map_or(Naming::Unchanged, Naming::Certified))
        }
        _ if invitations.iter().any(lists) || records.knows(account) => Ok(Entitlement::default()),
        Evidence::Joining if is_open => granted(Naming::Claimed),
        Evidence::Returning if is_open || is_adopted || is_dated => granted(Naming::Claimed),
        _ => Ok(Entitlement::default()),
    }
}
