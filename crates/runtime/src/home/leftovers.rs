//! What a stop could not hand over. The node saves it, because `stop` reports it after the process has ended.

use overlane_core::Did;
use overlane_peer::groups::GroupDrain;
use serde::{Deserialize, Serialize};

use super::{HomeDir, HomeError};

const FILE: &str = "leftovers.json";
const VERSION: u32 = 1;

/// What no other node had confirmed when a node stopped. Its next start sends it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Leftovers {
    /// Pending messages and replies.
    pub messages: u64,
    /// The node's own posts.
    pub posts: u64,
    /// Whether there are changes of membership.
    pub membership: bool,
    /// The DIDs of the members that those changes remove.
    pub removals: Vec<String>,
    /// The groups that the node hosts and has not handed over.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<GroupLeftovers>,
    /// Those of the [`messages`](Self::messages) that are to or from a removed member. No start sends them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub removed_messages: u64,
    /// Whether the overlay has removed this node.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_removed: bool,
    /// Whether the node had no link to a configured peer, and was still dialling one.
    #[serde(default, skip_serializing_if = "is_default")]
    pub dialling: bool,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// What no other host of a group had confirmed when this host stopped.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GroupLeftovers {
    /// The group's network-wide id.
    pub group: String,
    /// Its local name.
    pub name: String,
    /// The node's own posts, which [`Leftovers::posts`] includes.
    pub posts: u64,
    /// The posts that it has accepted from members.
    pub member_posts: u64,
    /// Whether there are changes of the roster.
    pub roster: bool,
    /// The DIDs of the accounts that those changes remove.
    pub removals: Vec<String>,
}

impl GroupLeftovers {
    pub(crate) fn all(drain: GroupDrain) -> Vec<Self> {
        let groups = drain.unshared.into_iter();
        let groups = groups.map(|(group, name, unshared)| Self {
            group: group.to_string(),
            name,
            posts: unshared.posts,
            member_posts: unshared.member_posts,
            roster: unshared.roster,
            removals: unshared.removals.iter().map(Did::to_string).collect(),
        });
        groups.collect()
    }

    /// Logs all but the node's own posts, which the stop logs as a sum.
    pub(crate) fn log(&self) {
        let group = &self.name;
        for member in &self.removals {
            tracing::warn!(group, %member, "no other host has confirmed this removal, so the member may read new posts until this node runs again");
        }
        if self.member_posts > 0 {
            tracing::warn!(
                group,
                posts = self.member_posts,
                "the node stops with members' posts that no other host has confirmed; its next start sends them"
            );
        }
        if self.roster && self.removals.is_empty() {
            tracing::info!(
                group,
                "no other host has confirmed the latest change of the group's roster; the next start sends it"
            );
        }
    }
}

#[derive(Serialize, Deserialize)]
struct Saved {
    version: u32,
    left: Leftovers,
}

impl Leftovers {
    /// The messages that the next start sends.
    pub fn deliverable_messages(&self) -> u64 {
        self.messages.saturating_sub(self.removed_messages)
    }

    /// Those of the home's last stop. A start deletes them.
    pub fn read(home: &HomeDir) -> Self {
        let bytes = std::fs::read(home.dir().join(FILE));
        match bytes.map(|bytes| serde_json::from_slice(&bytes)) {
            Ok(Ok(Saved {
                version: VERSION,
                left,
            })) => left,
            _ => Self::default(),
        }
    }

    /// Deletes the file if nothing is left.
    pub(crate) fn save(self, home: &HomeDir) -> Result<(), HomeError> {
        let saved = (self != Self::default()).then_some(Saved {
            version: VERSION,
            left: self,
        });
        let bytes = saved.and_then(|saved| serde_json::to_vec(&saved).ok());
        home.save_local_file(FILE, bytes.as_deref())
    }
}
