//! Decides who may open streams to a port.

use std::collections::BTreeSet;

use overlane_core::Did;
use overlane_policy::membership::Membership;

/// The members that may use a port. The default is nobody.
///
/// Names and tags are those of the team's directory, as they are at each moment. A contact's name or tag grants nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Callers {
    /// The members that have these names.
    pub names: BTreeSet<String>,
    /// These accounts, whatever their names are.
    pub accounts: BTreeSet<Did>,
    /// The members that have one of these tags.
    pub tags: BTreeSet<String>,
    /// The team's owner and administrators.
    pub admins: bool,
}

impl Callers {
    /// Whether `caller` is among them. Its membership, blocks and confinement are checked elsewhere.
    pub fn include(&self, caller: Did, membership: Option<&Membership>) -> bool {
        let is_listed = |team: &Membership| {
            let governs = || team.owner() == caller || team.admins().any(|admin| admin == caller);
            (self.admins && governs())
                || (self.names.iter()).any(|name| team.account_named(name) == Some(caller))
                || self.tags.iter().any(|tag| team.has_tag(caller, tag))
        };
        self.accounts.contains(&caller) || membership.is_some_and(is_listed)
    }
}
