//! The statement in which a group's owner gives the group to every member of its team that has a tag.

use super::roster::{GROUP_HOSTS_MAX, GROUP_MEMBERS_MAX};
use crate::identity::{Statement, Subject, sealed};
use crate::ids::Did;
use crate::wire::cbor::record;

const VERSION: u8 = 1;

/// The most bytes of a rule's name, and of its tag.
const TEXT_MAX_BYTES: usize = 256;

record! {
    /// `[1, nonce, name, tag, is_table, history, is_ended, revision, members, hosts, writers]`.
    #[derive(Debug, Clone, Default, PartialEq, Eq)]
    pub struct TagRule: [VERSION else "tag rule: version"] {
        /// With the signer, it gives the group's ID. Only the owner can therefore sign a rule for a group.
        pub nonce: [u8; 16],
        /// The owner's name for the group, as unchecked text.
        pub name: String [max TEXT_MAX_BYTES],
        /// The tag, as unchecked text.
        pub tag: String [max TEXT_MAX_BYTES],
        /// Whether the group is a table.
        pub is_table: bool,
        /// Whether a newcomer gets the keys of the earlier posts.
        pub history: bool,
        /// Whether the owner has deleted the group.
        pub is_ended: bool,
        /// The revision of the roster that the remaining fields repeat.
        pub revision: u64,
        /// The members.
        pub members: Vec<Did> [max GROUP_MEMBERS_MAX],
        /// The hosts.
        pub hosts: Vec<Did> [max GROUP_HOSTS_MAX],
        /// The writers of a table, which are members without the tag too.
        pub writers: Vec<Did> [max GROUP_MEMBERS_MAX],
    }
}

/// A rule with the signature of the group's owner. It does not expire.
pub type SignedTagRule = Statement<TagRule>;

impl sealed::Sealed for TagRule {}

impl Subject for TagRule {
    const NAME: &'static str = "tag rule";
    const CONTEXT: &'static str = "overlane group tag rule";
    const TTL_MAX_MS: u64 = 0;
}
