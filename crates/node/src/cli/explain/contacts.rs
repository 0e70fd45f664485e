//! Errors of contacts and of refused senders.

use super::{Entry, entry};

pub(super) const ENTRIES: &[Entry] = &[
    entry(
        "contact/ambiguous",
        "The prefix matches the DIDs of several contacts or peers.",
        "type more digits, or use a contact name",
    ),
    entry(
        "contact/bad_name",
        "A contact name has 1 to 32 letters, digits or the characters - _ . @, and starts with a letter or digit.",
        "put the name first: `{overlane} contact add NAME DID-OR-TICKET`",
    ),
    entry(
        "contact/blocked",
        "A blocked account cannot be invited to a group.",
        "unblock it first: `{overlane} contact unblock PEER`",
    ),
    entry(
        "contact/full",
        "The contact list has reached its limit, which includes blocked accounts.",
        "remove or unblock some entries; `accept = \"contacts\"` refuses all strangers without listing them",
    ),
    entry(
        "contact/name_taken",
        "Another account has this name. Names ignore case.",
        "choose another name, or free this one with `{overlane} contact remove NAME`",
    ),
    entry(
        "contact/own",
        "The identifier or ticket belongs to this node.",
        "use the output of `overlane id` or `overlane invite` from the other node",
    ),
    entry(
        "contact/unreadable",
        "contacts.json is damaged or was written by a later release. The node does not start without it, because that would lift every block.",
        "correct the file or copy it from a backup; moving it away discards all names and blocks",
    ),
    entry(
        "delivery/refused",
        "The destination does not accept messages from this account. It accepts only its contacts, or has blocked the account.",
        "ask its operator to add your DID (`{overlane} id`) as a contact, then send the message again",
    ),
    entry(
        "policy/refused_sender",
        "This node refused a message because its sender is blocked, or is not a contact while `accept` is \"contacts\". The sender was notified.",
        "to accept that sender, use `{overlane} contact add NAME DID` or `{overlane} contact unblock DID`",
    ),
];
