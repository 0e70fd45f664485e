//! Turns the audience that a person names into the rule that a port keeps.

use overlane_core::Did;

use super::{Exposure, StreamError};
use crate::Node;
use crate::contacts::valid_tag;
use crate::delivery::Recipient;

/// Who may open streams to a port. A name or a [`Did`] converts into an audience of one.
///
/// ```
/// # use overlane_runtime::streams::Audience;
/// let audience = Audience::default().member("laptop").tag("support").admins(true);
/// ```
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[must_use]
pub struct Audience {
    members: Vec<String>,
    tags: Vec<String>,
    admins: bool,
}

impl Audience {
    /// Adds a member. A name in the team's directory follows an ordered replacement. A DID, or the name of one of
    /// this node's contacts, stands for that one account.
    pub fn member(mut self, member: impl Into<String>) -> Self {
        self.members.push(member.into());
        self
    }

    /// Adds the members that have this tag in the team's directory, now or later. A contact's tag grants nothing.
    pub fn tag(mut self, tag: impl Into<String>) -> Self {
        self.tags.push(tag.into());
        self
    }

    /// Whether to add the team's owner and administrators.
    pub fn admins(mut self, admins: bool) -> Self {
        self.admins = admins;
        self
    }

    /// An exposure of `port` on loopback.
    pub(super) async fn resolve(self, node: &Node, port: u16) -> Result<Exposure, StreamError> {
        let invalid = |cause: &str| StreamError::Invalid(cause.to_owned());
        if port == 0 {
            return Err(invalid("a port is a number from 1 to 65535"));
        }
        if self == Self::default() {
            return Err(invalid(
                "a port needs its audience: members, a tag, or the administrators",
            ));
        }
        let mut exposure = Exposure::closed(port);
        exposure.admins = self.admins;
        for tag in &self.tags {
            let tag = valid_tag(tag).map_err(|error| invalid(&error.to_string()))?;
            exposure.tags.insert(tag);
        }
        let gate = node.parts().registrar.gate();
        let mut is_for_others = !self.tags.is_empty();
        for text in &self.members {
            let account = Recipient::of(text.into(), node).resolve().await?;
            if account == node.did() || gate.check(account).is_err() {
                return Err(invalid(&format!(
                    "{text:?} is this node itself, or no member of its team"
                )));
            }
            is_for_others |= !gate.governs(account);
            let team = gate.current();
            // A contact pins its name to its account.
            let is_pinned = node.contacts().list().named(text.trim()).is_some();
            let listed = team
                .as_ref()
                .filter(|team| !is_pinned && team.account_named(text) == Some(account));
            match listed.and_then(|team| team.name_of(account)) {
                Some(name) => exposure.names.insert(name.to_owned()),
                None => exposure.accounts.insert(account.to_string()),
            };
        }
        match gate.current() {
            None if self.admins || !self.tags.is_empty() => Err(invalid(
                "this node is in no team, so it knows no tags or administrators: name the members",
            )),
            Some(team) if team.is_confined() && is_for_others => Err(invalid(
                "this device is confined, so only the administrators can be its audience",
            )),
            _ => Ok(exposure),
        }
    }
}

impl From<&str> for Audience {
    fn from(member: &str) -> Self {
        Self::default().member(member)
    }
}

impl From<Did> for Audience {
    fn from(account: Did) -> Self {
        Self::default().member(account.to_string())
    }
}
