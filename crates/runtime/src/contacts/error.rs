//! Errors of contacts and peer identifiers.

use std::path::PathBuf;

use overlane_core::{Coded, Did, Fault};
use overlane_home::HomeError;
use overlane_home::contacts::BadName;
pub(super) use overlane_home::contacts::excerpt;

use super::{CONTACTS_MAX, NAME_MAX_CHARS, TAGS_MAX};

/// Why an identifier did not resolve, or the contacts did not change.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum ContactError {
    /// The text identifies no account.
    #[error("\"{}\" does not identify a node: {hint}", text.escape_debug())]
    Unknown {
        /// The start of the text.
        text: String,
        /// What was expected instead.
        hint: String,
    },
    /// The prefix matches several accounts.
    #[error("{prefix:?} matches several nodes: {}", candidates.join(", "))]
    Ambiguous {
        /// The prefix.
        prefix: String,
        /// Each match, with its name if it has one.
        candidates: Vec<String>,
    },
    /// The name is not allowed.
    #[error("{}", BadName(name.clone()))]
    BadName {
        /// The start of the name.
        name: String,
    },
    /// The tag is not allowed.
    #[error(
        "{tag:?} is not a valid tag: use 1 to {NAME_MAX_CHARS} letters, digits or the characters - _ . @, starting with a letter or digit"
    )]
    BadTag {
        /// The start of the tag.
        tag: String,
    },
    /// A contact or invitation would have too many tags.
    #[error("a contact or an invitation may have at most {TAGS_MAX} tags")]
    TooManyTags,
    /// Another account has the name.
    #[error("the name \"{name}\" already belongs to {did}")]
    NameTaken {
        /// The name.
        name: String,
        /// The account that has it.
        did: Did,
    },
    /// A member has this published name, or one that looks like it.
    #[error("the name \"{name}\" is not available, because a member is called \"{used}\"")]
    NameInUse {
        /// The name.
        name: String,
        /// The member's name.
        used: String,
    },
    /// A published name has passed to another account. It is unusable until that is
    /// [accepted](crate::membership::Members::accept_name).
    #[error("the name \"{name}\" has moved from {from} to {to}")]
    NameMoved {
        /// The name.
        name: String,
        /// The account that this node knew by it.
        from: Did,
        /// The account that has it now.
        to: Did,
    },
    /// A published name was given where access is granted.
    #[error("\"{name}\" is only a published name, which grants nothing")]
    OnlyPublished {
        /// The name.
        name: String,
    },
    /// The name would hide another identifier.
    #[error("\"{name}\" cannot be published, because it reads as `self` or as the start of a DID")]
    Unpublishable {
        /// The name.
        name: String,
    },
    /// This node publishes no names.
    #[error("this node does not publish names")]
    NamesOff,
    /// The ticket's node is in a network that this node has not joined.
    #[error("this node has not joined the ticket's network, so it cannot reach that contact")]
    NotJoined,
    /// The account is this node's own.
    #[error("this identifier is the node's own, so it cannot be added or blocked")]
    Own,
    /// The account is blocked.
    #[error("{did} is blocked")]
    Blocked {
        /// The account.
        did: Did,
    },
    /// The list is full.
    #[error("the contact list is full (limit {CONTACTS_MAX}, blocked accounts included)")]
    Full,
    /// The file is damaged, or of a later version.
    #[error("cannot load the contacts from {}: {cause}", path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        cause: String,
    },
    /// The home cannot be read or written.
    #[error(transparent)]
    Home(#[from] HomeError),
    /// The node has shut down.
    #[error("the node has shut down")]
    Closed,
}

impl Coded for ContactError {
    fn code(&self) -> &'static str {
        match self {
            Self::Unknown { .. } => "api/bad_destination",
            Self::Ambiguous { .. } => "contact/ambiguous",
            Self::BadName { .. } => "contact/bad_name",
            Self::BadTag { .. } => "contact/bad_tag",
            Self::TooManyTags => "contact/too_many_tags",
            Self::NameTaken { .. } => "contact/name_taken",
            Self::NameInUse { .. } => "contact/name_in_use",
            Self::NameMoved { .. } => "contact/name_moved",
            Self::OnlyPublished { .. } => "contact/only_published",
            Self::Unpublishable { .. } => "contact/unpublishable",
            Self::NamesOff => "contact/names_off",
            Self::NotJoined => "contact/not_joined",
            Self::Own => "contact/own",
            Self::Blocked { .. } => "contact/blocked",
            Self::Full => "contact/full",
            Self::Unreadable { .. } => "contact/unreadable",
            Self::Home(error) => error.code(),
            Self::Closed => "node/closed",
        }
    }

    fn fault(&self) -> Fault {
        match self {
            Self::Full => Fault::RefusedByBound,
            Self::Unreadable { .. } => Fault::StoreFailedClosed,
            Self::Home(error) => error.fault(),
            _ => Fault::Usage,
        }
    }
}
