//! Errors of depositing, holding and collecting mail.

use super::remedies::DISK_OR_DAMAGE;
use super::{Entry, NOTHING, entry};

/// The transaction may have left before its holders refused it.
const MAY_ARRIVE: &str = "do not resend, because the message may still arrive: the outbox retries automatically, and a \
     message that bypassed it can be repeated safely only with `{overlane} send --signed FILE`";

pub(super) const ENTRIES: &[Entry] = &[
    entry(
        "inbox/busy",
        "A holder has too many mail requests waiting for ring lookups.",
        MAY_ARRIVE,
    ),
    entry(
        "inbox/custody_full",
        "This node has reached its limit of unread mail. Further mail stays with its holders, and \
         probes cannot run.",
        "read the waiting mail with `{overlane} recv` or `{overlane} inbox take --all`",
    ),
    entry(
        "inbox/empty",
        "There is no unread mail on this node.",
        "check the holders for new mail with `{overlane} inbox list --fetch`",
    ),
    entry(
        "inbox/inboxes_full",
        "A holder has reached its limit of inboxes and cannot create another.",
        MAY_ARRIVE,
    ),
    entry(
        "inbox/no_holder",
        "The destination is offline, and no node was found to hold its mail.",
        "check with `{overlane} status` that this node has joined a ring; do not resend, because \
         the message may still arrive",
    ),
    entry(
        "inbox/no_store",
        "The node was built without a mail store, so it cannot hold or deposit mail.",
        "start it with `Node::open`, or call `NodeBuilder::inbox_store`",
    ),
    entry(
        "inbox/not_a_holder",
        "A node was asked to hold mail for an account, but is not one of that account's \
         successors on the ring.",
        MAY_ARRIVE,
    ),
    entry(
        "inbox/not_fresh",
        "The message's signature had already expired according to the holder's clock.",
        "check the clocks of both nodes with `date -u`; the outbox retries automatically",
    ),
    entry(
        "inbox/not_held",
        "The destination is offline, and none of its mail holders confirmed storing the message.",
        MAY_ARRIVE,
    ),
    entry(
        "inbox/not_waiting",
        "No unread mail has this digest. It was already read, or has not been fetched from its \
         holders.",
        "fetch and list the mail with `{overlane} inbox list --fetch`",
    ),
    entry(
        "inbox/removed",
        "The destination has already collected this mail, so it is not stored again.",
        NOTHING,
    ),
    entry(
        "inbox/store_failed",
        "The mail store is damaged or cannot be written, so mail is unavailable.",
        DISK_OR_DAMAGE,
    ),
    entry(
        "inbox/store_unreadable",
        "The mail store cannot be read. Mail that other nodes hold for this node is not affected.",
        "check the permissions of the home's `inbox` directory, then run `{overlane} store verify`",
    ),
    entry(
        "inbox/too_many_sends",
        "Too many messages are waiting to be delivered or held. This one was not sent.",
        "retry when some have finished",
    ),
];
