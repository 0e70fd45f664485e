//! Groups: a log that several accounts write and read, and that its hosts cannot read.
//!
//! A group's ID is a hash of its owner and a nonce, so the ID determines who may change the group.
//! The owner signs the **roster**, which lists the members and hosts, with the current **epoch**'s
//! group key sealed to each member. A **post** is sealed once under the epoch's key and signed by
//! its author, so its size does not depend on the number of members. Removing a member starts a new
//! epoch with a fresh key.
//!
//! Invariants:
//!
//! - Epoch keys are independent, so a removed member cannot read posts of later epochs. A new
//!   member reads from its first epoch on.
//! - A post is valid only with its author's signature over the ciphertext. All members share the
//!   key, but none can post in another's name.
//!
//! **A removed member can still decrypt** every post of the epochs that it had keys for. That
//! includes posts that it has not fetched yet, and posts written under the old key by members that
//! had not seen the new roster. Hosts no longer serve it, so someone else would have to give it
//! those posts.

mod error;
mod history;
mod key;
mod post;
mod roster;
mod tag_rule;
mod terms;
mod verifier;

pub use error::GroupError;
pub use history::{HistorySubject, SignedHistory};
pub use key::{GroupKey, WRAPPED_KEY_MAX_BYTES};
pub use post::{KeyVersion, POST_BODY_MAX_BYTES, POST_MAX_BYTES, Post, PostSubject, StoredPost};
pub use roster::{
    GROUP_HOSTS_MAX, GROUP_MEMBERS_MAX, GroupId, Membership, ROSTER_TTL_MAX_MS, Roster,
    RosterSubject,
};
pub use tag_rule::{SignedTagRule, TagRule};
pub use terms::{GroupKind, TABLE_WRITERS_MAX, Terms};
pub use verifier::{POST_DELEGATIONS_MAX, PostFacts, PostVerifier, ValidPost};
