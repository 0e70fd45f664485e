//! The codes of this crate's errors, with their meanings and remedies.

use overlane_core::catalogue::{Entry, NOTHING, REFETCH, entry};

const DROP: &str = "find unused references with `{overlane} ref list`, and remove them with `{overlane} ref drop \
     NUMBER`";

pub const ENTRIES: &[Entry] = &[
    entry(
        "refs/bad_arguments",
        "The arguments of a call do not have the types that its method takes.",
        "compare the call with the method; several arguments are a tuple",
    ),
    entry(
        "refs/bad_result",
        "The method ran, but its result does not have the type that the caller expects.",
        "compare the call's result type with the method's",
    ),
    entry(
        "refs/busy",
        "The called node has spent its budget for unanswered calls from this caller.",
        "wait for pending calls to finish, then retry",
    ),
    entry(
        "refs/cannot_send_to_data",
        "The called promise resolved to plain data, which cannot receive calls.",
        NOTHING,
    ),
    entry(
        "refs/disconnected",
        "One of the two nodes lost its reference store or ended the session. All references \
         shared with it are now invalid.",
        REFETCH,
    ),
    entry(
        "refs/exports_full",
        "The node has reached its limit of exported services.",
        "find unused ones with `{overlane} ref list`, then revoke and drop them",
    ),
    entry(
        "refs/foreign",
        "A program with several nodes passed one node's reference to another.",
        "issue a ticket on the first node, and redeem it on the second",
    ),
    entry(
        "refs/held_elsewhere",
        "The reference cannot be dropped while other nodes hold it.",
        "revoke it first with `{overlane} ref revoke NUMBER --reason TEXT`",
    ),
    entry(
        "refs/kept_full",
        "The node has reached its limit of stored references.",
        DROP,
    ),
    entry(
        "refs/no_answer",
        "The peer does not reply to reference requests.",
        "check that it has a reference store, free disk space and room for new senders",
    ),
    entry(
        "refs/no_store",
        "The node was built without a reference store, so references and file sharing are \
         disabled.",
        "start it with `Node::open`, or call `NodeBuilder::refs_store`",
    ),
    entry(
        "refs/no_such_call",
        "The call has already been answered, or its caller is gone.",
        NOTHING,
    ),
    entry(
        "refs/no_such_peer",
        "The node shares no references with that peer.",
        "list the peers with `{overlane} ref peers`",
    ),
    entry(
        "refs/not_kept",
        "No stored reference has that number.",
        "list the references with `{overlane} ref list`",
    ),
    entry(
        "refs/not_published",
        "No object is published under that name.",
        "check the name, or publish the object first",
    ),
    entry(
        "refs/note_too_long",
        "The note attached to a stored reference is too long.",
        "shorten the note; the error states the limit",
    ),
    entry(
        "refs/peers_full",
        "The node shares references with the maximum number of peers, and can evict none.",
        "on that node, list them with `{overlane} ref peers`, and release one with `{overlane} ref release DID`",
    ),
    entry(
        "refs/refused",
        "The called service rejected the call for the reason given in the error.",
        NOTHING,
    ),
    entry(
        "refs/resolved_to_promise",
        "A promise cannot be resolved to another promise.",
        "resolve it to an object or to data",
    ),
    entry(
        "refs/revoked",
        "The owner revoked the reference for the reason given in the error.",
        "ask the owner for a new ticket",
    ),
    entry(
        "refs/service_ended",
        "The service behind the reference stopped and will not restart.",
        "ask the owner for a new reference",
    ),
    entry(
        "refs/tickets_full",
        "The reference has reached its limit of tickets.",
        "reuse a ticket, or create a new reference with `{overlane} share FILE`",
    ),
    entry(
        "refs/timeout",
        "A call was not answered in time. It may have run, or may still run.",
        "check that the owner is online, and repeat the call only if that is harmless",
    ),
    entry(
        "refs/to_itself",
        "The reference belongs to this node.",
        "use the ticket on another node",
    ),
    entry(
        "refs/too_many_waiting",
        "Too many requests are waiting for a reference session with this peer.",
        "retry when some have finished",
    ),
    entry(
        "refs/undeliverable",
        "The call or its answer hit a limit on the way. The error says so if the call ran.",
        "if the call ran, make its answer smaller; otherwise retry later",
    ),
    entry(
        "refs/unknown_method",
        "The called object has no method of that name.",
        "check the name, and the version of the program that owns the object",
    ),
    entry(
        "refs/unknown_ticket",
        "The node does not recognise the ticket. Its reference was dropped, or another node \
         issued it.",
        "ask the owner for a new ticket",
    ),
    entry(
        "refs/unreachable",
        "There is no link or route to the node.",
        "check that it is online with `{overlane} doctor peer DID`",
    ),
];
