//! What a stop could not hand over. The node saves it, because `stop` reports it after the process has ended.
//!
//! Invariant: the file is absent only if nothing is left. A start saves an unknown report, so that a node which is killed, or
//! whose disk fails, cannot pass for one that has handed over everything.

use overlane_core::Did;
use overlane_host::lifecycle;
use serde::{Deserialize, Serialize};

use super::{HomeDir, HomeError};

const FILE: &str = "leftovers.json";
const VERSION: u32 = 1;

/// What no other node had confirmed when a node stopped. Its next start sends it. The default is that nothing is left.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Leftovers {
    /// Pending messages and replies. `None` if that is unknown, because their store has failed or hung, or the node has
    /// ended without counting.
    pub messages: Option<u64>,
    /// The node's own posts. `None` if that is unknown, and then so are the [`groups`](Self::groups).
    pub posts: Option<u64>,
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
    /// Logs all but the node's own posts, which the stop logs as a sum.
    fn log(&self) {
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

impl Default for Leftovers {
    fn default() -> Self {
        Self::of(&lifecycle::Leftovers::default())
    }
}

impl Leftovers {
    pub(crate) fn of(left: &lifecycle::Leftovers) -> Self {
        let groups = left
            .groups
            .iter()
            .map(|(group, name, unshared)| GroupLeftovers {
                group: group.to_string(),
                name: name.clone(),
                posts: unshared.posts,
                member_posts: unshared.member_posts,
                roster: unshared.roster,
                removals: unshared.removals.iter().map(Did::to_string).collect(),
            });
        Self {
            messages: left.messages,
            posts: left.posts,
            membership: left.has_membership,
            removals: left.removals.iter().map(Did::to_string).collect(),
            groups: groups.collect(),
            removed_messages: left.removed_messages,
            is_removed: left.is_removed,
            dialling: left.is_dialling,
        }
    }

    pub(crate) fn unknown() -> Self {
        Self::of(&lifecycle::Leftovers::unknown())
    }

    /// Whether the node is known to have handed over everything.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Whether the node could not count its messages or its posts.
    pub fn is_unknown(&self) -> bool {
        self.messages.is_none() || self.posts.is_none()
    }

    /// The messages that the next start sends, if they were counted.
    pub fn deliverable_messages(&self) -> Option<u64> {
        Some(self.messages?.saturating_sub(self.removed_messages))
    }

    /// Those of the home's last stop. They are unknown while its node runs, and after a crash.
    pub fn read(home: &HomeDir) -> Self {
        match std::fs::read(home.dir().join(FILE)).map(|bytes| serde_json::from_slice(&bytes)) {
            Ok(Ok(Saved {
                version: VERSION,
                left,
            })) => left,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Self::default(),
            _ => Self::unknown(),
        }
    }

    pub(crate) fn log(&self) {
        let messages = self.deliverable_messages();
        for (count, store) in [(messages, "queues"), (self.posts, "groups")] {
            if count.is_none() {
                tracing::warn!(
                    store,
                    "a store has failed or does not answer, so the stop cannot tell what it leaves there; its next start sends that"
                );
            }
        }
        if self.is_removed {
            return tracing::warn!(
                messages = self.messages,
                posts = self.posts,
                "the overlay has removed this node, so its messages and posts cannot leave unless it is readmitted"
            );
        }
        for member in &self.removals {
            tracing::warn!(%member, "no other node has confirmed this removal, so the others may accept the member until this node runs again");
        }
        self.groups.iter().for_each(GroupLeftovers::log);
        if messages > Some(0) || self.posts > Some(0) {
            tracing::warn!(
                messages,
                posts = self.posts,
                "the node stops with messages or posts that no other node has confirmed; its next start sends them"
            );
        }
        if self.removed_messages > 0 {
            tracing::warn!(
                messages = self.removed_messages,
                "the outbox has messages to removed members, which no start sends; cancel or move them"
            );
        }
        if self.dialling {
            tracing::warn!(
                "the node was still dialling its server; to wait longer, call `flush` in Rust, or send with a `wait`, before stopping"
            );
        }
        if self.membership && self.removals.is_empty() {
            tracing::info!(
                "no other node has confirmed the latest change of membership; the next start sends it"
            );
        }
    }

    /// Deletes the file if nothing is left.
    pub(crate) fn save(self, home: &HomeDir) -> Result<(), HomeError> {
        let saved = (!self.is_empty()).then_some(Saved {
            version: VERSION,
            left: self,
        });
        let bytes = saved.and_then(|saved| serde_json::to_vec(&saved).ok());
        let result = home.save_local_file(FILE, bytes.as_deref());
        if result.is_err() && bytes.is_some() && home.check_held().is_ok() {
            // An empty file usually fits on a full disk, and it reads as unknown.
            let _ = std::fs::File::create(home.dir().join(FILE));
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_that_cannot_be_saved_reads_as_unknown() {
        let dir = tempfile::tempdir().unwrap();
        let home = HomeDir::at(dir.path());
        // The file is written under this name first.
        std::fs::create_dir(dir.path().join("leftovers.new")).unwrap();
        let left = Leftovers {
            messages: Some(1),
            ..Leftovers::default()
        };
        assert!(left.save(&home).is_err());
        assert!(Leftovers::read(&home).is_unknown());
    }
}
