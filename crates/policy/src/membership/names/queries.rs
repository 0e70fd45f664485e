//! What the other parts of a node ask the directory.

use overlane_core::Did;

use super::is_name;
use crate::membership::Membership;

impl Membership {
    /// The present member that has this name, in any case. A name that two members have, or that has moved without
    /// an order that this node follows, leads to nobody.
    pub fn account_named(&self, name: &str) -> Option<Did> {
        let account = self.names.find(name)?.account;
        (self.names.name(account).is_some() && self.check(account).is_ok()).then_some(account)
    }

    /// The name to show for an account. A removed member keeps it until another account gets it.
    pub fn name_of(&self, account: Did) -> Option<&str> {
        self.names.name(account)
    }

    /// A present member's tags in the directory, in lower case and alphabetical order.
    pub fn tags_of(&self, account: Did) -> impl Iterator<Item = &str> {
        let entry = self.names.entry(account);
        let entry = entry.filter(|entry| self.check(entry.account).is_ok());
        let tags = entry.into_iter().flat_map(|entry| entry.tags());
        tags.filter(|tag| is_name(tag))
    }

    /// Whether a present member has this lower-case tag in the directory.
    pub fn has_tag(&self, account: Did, tag: &str) -> bool {
        self.tags_of(account).any(|held| held == tag)
    }

    /// The present members that have this lower-case tag in the directory, in ascending order.
    pub fn tagged<'a>(&'a self, tag: &'a str) -> impl Iterator<Item = Did> + 'a {
        let accounts = self.names.entries().map(|entry| entry.account);
        accounts.filter(move |&account| self.has_tag(account, tag))
    }

    /// Whether a member is confined. The owner and the administrators never are.
    pub fn confines(&self, account: Did) -> bool {
        let entry = self.names.entry(account);
        let is_confined = (account == self.account && self.is_confined)
            || entry.is_some_and(|entry| entry.enrolment.is_confined);
        is_confined && !self.authority.governs(account)
    }

    /// Whether an account has invited this node, or has joined with a ticket of this node that named or tagged it.
    /// An owner by recovery stands in for an inviter that was removed.
    pub fn is_introduced(&self, account: Did) -> bool {
        let stands_for = |node: Did, inviter: Did| {
            let is_recovered = node == self.owner() && node != self.overlay().owner;
            node == inviter || (is_recovered && self.check(inviter).is_err())
        };
        let entry = self.names.entry(account);
        let its_inviter = entry.and_then(|entry| entry.enrolment.inviter);
        let own_inviter = self.names.inviter.as_ref().map(|inviter| inviter.account);
        its_inviter.is_some_and(|inviter| stands_for(self.account, inviter))
            || own_inviter.is_some_and(|inviter| stands_for(account, inviter))
    }
}
