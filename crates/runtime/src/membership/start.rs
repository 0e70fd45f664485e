//! Decides what a node starts as: open, closed, or in a private overlay.
//!
//! Invariant: a node is open only if it was told to be. No setting takes it out of an overlay that has had another member.

use overlane_core::{Did, NetworkId};
use overlane_home::HomeDir;

use super::{Membership, MembershipError, MembershipStore, OverlayId};

/// Whether a node was told to be open.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Openness {
    #[default]
    Closed,
    /// By its file or its environment, which yield to any overlay but the default team.
    Configured,
    /// By a flag or the builder, for this run.
    Required,
}

/// The settings that decide a node's overlay.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Choice {
    pub(crate) owner: Option<Did>,
    pub(crate) openness: Openness,
    /// Whether its home founds a team by default.
    pub(crate) is_founder: bool,
}

impl Choice {
    /// Whether the node's only overlay is the team that its home founds by default.
    pub(crate) fn has_default_team(&self, saved: Option<&Membership>) -> bool {
        self.is_founder && self.owner.is_none() && saved.is_none_or(Membership::is_alone)
    }
}

/// What a node that is to own an overlay continues from: its present overlay, or else the one that it once founded.
pub(crate) fn or_founded(
    saved: Option<Membership>,
    store: &dyn MembershipStore,
) -> Result<Option<Membership>, MembershipError> {
    if saved.as_ref().is_some_and(Membership::is_admitted) {
        return Ok(saved);
    }
    Ok(store.load_founded()?.or(saved))
}

/// A restored founder may have admitted members since its backup, so it keeps its overlay until the restore is confirmed.
pub(crate) fn refuse_restored_founder(
    home: &HomeDir,
    current: Option<&Membership>,
) -> Result<(), MembershipError> {
    match current {
        Some(own) if own.is_alone() && own.is_owner() && home.restore_review().is_some() => {
            Err(MembershipError::AlreadyJoined(own.owner()))
        }
        _ => Ok(()),
    }
}

/// The membership that a node starts with, given what it saved; `None` if it is open.
pub(crate) fn at_start(
    saved: Option<Membership>,
    choice: Choice,
    (network, account): (NetworkId, Did),
) -> Result<Option<Membership>, MembershipError> {
    let fresh = |owner| Membership::new(OverlayId { network, owner }, account);
    let is_own =
        |saved: &Membership| (saved.overlay().network, saved.account()) == (network, account);
    let wants_open = choice.openness != Openness::Closed;
    if choice.has_default_team(saved.as_ref()) {
        // Nobody else is in this team, so it can follow a change of the network number.
        let team = saved.filter(is_own).unwrap_or_else(|| fresh(account));
        return Ok((!wants_open).then_some(team));
    }
    let membership = match (saved, choice.owner) {
        (None, None) => return Ok((!wants_open).then(|| Membership::closed(network, account))),
        // Its record is lost, so the overlay may have members.
        (None, Some(owner)) if choice.openness == Openness::Required => {
            return Err(MembershipError::AlreadyJoined(owner));
        }
        (None, Some(owner)) => fresh(owner),
        (Some(saved), _) if !is_own(&saved) => {
            return Err(MembershipError::Unreadable(format!(
                "it is for account {} on network {}, but this node is {account} on network {network}",
                saved.account(),
                saved.overlay().network
            )));
        }
        (Some(saved), Some(owner)) if owner != saved.overlay().owner && owner != saved.owner() => {
            if saved.is_admitted() && !saved.is_alone() {
                return Err(MembershipError::AlreadyJoined(saved.owner()));
            }
            fresh(owner)
        }
        (Some(saved), _) => saved,
    };
    match choice.openness {
        Openness::Required if membership.is_alone() => Ok(None),
        Openness::Required => Err(MembershipError::AlreadyJoined(membership.owner())),
        Openness::Closed | Openness::Configured => Ok(Some(membership)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: Did = Did([1; 20]);
    const OTHER: Did = Did([2; 20]);

    /// What a node starts as, if it is closed, configured to be open, and required to be.
    fn outcomes(saved: Option<Did>, owner: Option<Did>, is_founder: bool) -> [&'static str; 3] {
        let network = NetworkId(1);
        [Openness::Closed, Openness::Configured, Openness::Required].map(|openness| {
            let saved = saved.map(|owner| Membership::new(OverlayId { network, owner }, OWN));
            let choice = Choice {
                owner,
                openness,
                is_founder,
            };
            match at_start(saved, choice, (network, OWN)) {
                Ok(None) => "open",
                Ok(Some(membership)) if membership.is_closed() => "closed",
                Ok(Some(membership)) if membership.is_owner() => "owner",
                Ok(Some(_)) => "guest",
                Err(_) => "refused",
            }
        })
    }

    #[test]
    fn law_a_node_is_open_only_if_it_was_told_to_be() {
        assert_eq!(outcomes(None, None, true), ["owner", "open", "open"]);
        assert_eq!(outcomes(Some(OWN), None, true), ["owner", "open", "open"]);
        assert_eq!(outcomes(None, None, false), ["closed", "open", "open"]);
        let chosen = outcomes(Some(OWN), Some(OWN), false);
        assert_eq!(chosen, ["owner", "owner", "open"]);
        let lost = outcomes(None, Some(OWN), false);
        assert_eq!(lost, ["owner", "owner", "refused"]);
        let joined = outcomes(Some(OTHER), None, true);
        assert_eq!(joined, ["guest", "guest", "refused"]);
    }
}
