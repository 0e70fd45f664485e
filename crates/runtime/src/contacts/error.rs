//! Errors of contacts and peer identifiers.

use std::path::PathBuf;

use overlane_core::codes::SharedCode;
use overlane_core::{Coded, Did};
use overlane_home::HomeError;
use overlane_home::contacts::BadName;
pub(super) use overlane_home::contacts::excerpt;

use super::{CONTACTS_MAX, NAME_MAX_CHARS, TAGS_MAX};
use crate::membership::MembershipError;

/// Why an identifier did not resolve, or the contacts did not change.
#[derive(Debug, Clone, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum ContactError {
    /// The text is not a contact name, a published name, a DID or a unique prefix of one, a did:key or a peer ID.
    #[code("api/bad_destination", Usage)]
    #[remedy = "use a name from `{overlane} contact list` or `{overlane} member list`, or an identifier that `overlane \
                id` prints on the other node"]
    #[error("\"{}\" does not identify a node: {hint}", text.escape_debug())]
    Unknown {
        /// The start of the text.
        text: String,
        /// What was expected instead.
        hint: String,
    },
    /// The prefix matches the DIDs of several contacts or peers.
    #[code("contact/ambiguous", Usage)]
    #[remedy = "type more digits, or use a contact name"]
    #[error("{prefix:?} matches several nodes: {}", candidates.join(", "))]
    Ambiguous {
        /// The prefix.
        prefix: String,
        /// Each match, with its name if it has one.
        candidates: Vec<String>,
    },
    /// A contact name has 1 to 32 letters, digits or the characters - _ . @, and starts with a letter or digit.
    #[code("contact/bad_name", Usage)]
    #[remedy = "choose another name; to add a contact, put the name first: `{overlane} contact add NAME DID-OR-TICKET`"]
    #[error("{}", BadName(name.clone()))]
    BadName {
        /// The start of the name.
        name: String,
    },
    /// A tag has 1 to 32 letters, digits or the characters - _ . @, and starts with a letter or digit.
    #[code("contact/bad_tag", Usage)]
    #[remedy = "choose another tag; `send` takes one, and other commands take several as separate arguments"]
    #[error(
        "{tag:?} is not a valid tag: use 1 to {NAME_MAX_CHARS} letters, digits or the characters - _ . @, starting with a letter or digit"
    )]
    BadTag {
        /// The start of the tag.
        tag: String,
    },
    /// A contact or an invitation has at most 16 tags.
    #[code(like = MembershipError::TooManyTags)]
    #[error("a contact or an invitation may have at most {TAGS_MAX} tags")]
    TooManyTags,
    /// Another account has this name. Names ignore case.
    #[code("contact/name_taken", Usage)]
    #[remedy = "choose another name, or free this one with `{overlane} contact remove NAME`"]
    #[error("the name \"{name}\" already belongs to {did}")]
    NameTaken {
        /// The name.
        name: String,
        /// The account that has it.
        did: Did,
    },
    /// Two members have this name, or names that look alike, because two administrators gave it at the same time.
    #[code("contact/name_contested", Usage)]
    #[remedy = "rename one of them with `overlane member rename DID NAME` on the owner's node or an administrator's"]
    #[error("the name \"{name}\" is given to both {one} and {other}")]
    NameContested {
        /// The name.
        name: String,
        /// One member that has it.
        one: Did,
        /// Another.
        other: Did,
    },
    /// This name has moved to another account, and this node does not follow: a contact pins it, no administrator
    /// ordered the move, or the node joined with an earlier release and has not agreed to follow moves.
    ///
    /// The name is unusable until that is [accepted](crate::membership::Members::accept_name).
    #[code("contact/name_moved", Usage)]
    #[remedy = "if that is expected, as for a replaced laptop, run `{overlane} member accept NAME`"]
    #[error("the name \"{name}\" has moved from {from} to {to}")]
    NameMoved {
        /// The name.
        name: String,
        /// The account that this node knew by it.
        from: Did,
        /// The account that has it now.
        to: Did,
    },
    /// Access is granted only to a contact or an address, because administrators choose published names.
    #[code("contact/only_published", Usage)]
    #[remedy = "make it a contact with `{overlane} contact add NAME NAME`, or give its DID"]
    #[error("\"{name}\" is only a published name, which grants nothing")]
    OnlyPublished {
        /// The name.
        name: String,
    },
    /// The ticket's node is in another network. Adding a contact does not move this node there, so messages to it would
    /// wait in vain.
    #[code("contact/not_joined", Usage)]
    #[remedy = "run `{overlane} join TICKET` first; to save only the name, give the DID, or add --no-join"]
    #[error("this node has not joined the ticket's network, so it cannot reach that contact")]
    NotJoined,
    /// The identifier or ticket belongs to this node.
    #[code("contact/own", Usage)]
    #[remedy = "use what `overlane id` prints on the other node, or a ticket from `overlane invite` there"]
    #[error("this identifier is the node's own, so it cannot be added or blocked")]
    Own,
    /// A blocked account cannot be invited to a group.
    #[code("contact/blocked", Usage)]
    #[remedy = "unblock it first: `{overlane} contact unblock PEER`"]
    #[error("{did} is blocked")]
    Blocked {
        /// The account.
        did: Did,
    },
    /// The contact list has reached its limit, which includes blocked accounts.
    #[code("contact/full", RefusedByBound)]
    #[remedy = "remove or unblock some entries; `accept = \"contacts\"` refuses all strangers without listing them"]
    #[error("the contact list is full (limit {CONTACTS_MAX}, blocked accounts included)")]
    Full,
    /// contacts.json is damaged or was written by a later release. The node does not start without it, because that
    /// would lift every block.
    #[code("contact/unreadable", StoreFailedClosed)]
    #[remedy = "correct the file or copy it from a backup; moving it away discards all names and blocks"]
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
    #[code(like = SharedCode::NodeClosed)]
    #[error("the node has shut down")]
    Closed,
}
