//! Errors of remote references and file sharing.

use super::remedies::DISK_OR_DAMAGE;
use super::{Entry, NOTHING, THEIRS, entry};

const DROP: &str = "find unused references with `{overlane} ref list`, and remove them with `{overlane} ref drop \
     NUMBER`";

const REFETCH: &str = "get the reference again with `{overlane} fetch TICKET`";

pub(super) const ENTRIES: &[Entry] = &[
    entry(
        "refs/ack_beyond_sent",
        "The peer acknowledged a frame that was never sent. All references shared with it are now \
         invalid.",
        THEIRS,
    ),
    entry(
        "refs/ack_deadline",
        "The peer was linked for a minute without acknowledging a frame. All references shared \
         with it are now invalid.",
        "check whether the peer is stuck, then run `{overlane} fetch TICKET` again",
    ),
    entry(
        "refs/already_revoked",
        "The reference has already been revoked.",
        "to erase its identity as well, run `{overlane} ref revoke NUMBER --hard --reason TEXT`",
    ),
    entry(
        "refs/bad_ticket",
        "The text is not a complete file or reference ticket.",
        "copy the whole ticket, starting with \"ref:\"",
    ),
    entry(
        "refs/busy",
        "The called node has reached its limit of concurrent calls from this caller.",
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
        "refs/double_drop",
        "The peer dropped the same reference twice. All references shared with it are now \
         invalid.",
        THEIRS,
    ),
    entry(
        "refs/ended",
        "This node ended its reference session with the peer.",
        NOTHING,
    ),
    entry(
        "refs/exports_full",
        "The node has reached its limit of exported services.",
        "find unused ones with `{overlane} ref list`, then revoke and drop them",
    ),
    entry(
        "refs/forged_ref",
        "The peer used a reference that it was never given. All references shared with it are now \
         invalid.",
        THEIRS,
    ),
    entry(
        "refs/held_elsewhere",
        "The reference cannot be dropped while other nodes hold it.",
        "revoke it first with `{overlane} ref revoke NUMBER --reason TEXT`",
    ),
    entry(
        "refs/id_jump",
        "The peer skipped a reference id. All references shared with it are now invalid.",
        THEIRS,
    ),
    entry(
        "refs/id_reuse",
        "The peer reused a reference id. All references shared with it are now invalid.",
        THEIRS,
    ),
    entry(
        "refs/kept_full",
        "The node has reached its limit of stored references.",
        DROP,
    ),
    entry(
        "refs/kind_mismatch",
        "The peer confused an object with a promise. All references shared with it are now \
         invalid.",
        THEIRS,
    ),
    entry(
        "refs/limit_exceeded",
        "The peer exceeded a negotiated limit. All references shared with it are now invalid.",
        THEIRS,
    ),
    entry(
        "refs/link_open",
        "A reference session with this peer is already open.",
        NOTHING,
    ),
    entry(
        "refs/malformed",
        "A reference protocol frame from the peer could not be decoded. All references shared \
         with it are now invalid.",
        THEIRS,
    ),
    entry(
        "refs/misdirected",
        "The peer sent this node a call to one of the peer's own objects. All references shared \
         with it are now invalid.",
        THEIRS,
    ),
    entry(
        "refs/no_answer",
        "The peer does not reply to reference requests.",
        "check that it has a reference store and free disk space; release 0.1.0 also needs a \
         direct link",
    ),
    entry(
        "refs/no_link",
        "There is no reference session with this peer.",
        REFETCH,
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
        "refs/not_decider",
        "The peer resolved a promise that it does not own. All references shared with it are now \
         invalid.",
        THEIRS,
    ),
    entry(
        "refs/not_exported",
        "The peer revoked a reference that it does not own. All references shared with it are now \
         invalid.",
        THEIRS,
    ),
    entry(
        "refs/not_held",
        "The peer dropped a reference that it does not hold. All references shared with it are \
         now invalid.",
        THEIRS,
    ),
    entry(
        "refs/not_kept",
        "No stored reference has that number.",
        "list the references with `{overlane} ref list`",
    ),
    entry(
        "refs/not_open",
        "The promise is already resolved, or belongs to another node.",
        NOTHING,
    ),
    entry(
        "refs/not_owner",
        "Only the node that owns the reference can do that.",
        "to release your copy, run `{overlane} ref drop NUMBER`",
    ),
    entry(
        "refs/note_too_long",
        "The note attached to a stored reference is too long.",
        "shorten the note; the error states the limit",
    ),
    entry(
        "refs/other_epoch",
        "The peer started a new reference session. All references shared with it are now invalid.",
        REFETCH,
    ),
    entry(
        "refs/other_node",
        "A different node answers at the ticket's address.",
        "ask the ticket's owner for the current URL, run `{overlane} peer add URL`, and fetch \
         again",
    ),
    entry(
        "refs/peer_closed",
        "The peer ended the reference session for the reason given in the error. All references \
         shared with it are now invalid.",
        REFETCH,
    ),
    entry(
        "refs/peer_rolled_back",
        "The peer's reference store was rolled back to an earlier state. All references shared \
         with it are now invalid.",
        "notify its operator, then run `{overlane} fetch TICKET` again",
    ),
    entry(
        "refs/peers_full",
        "The node shares references with the maximum number of peers.",
        DROP,
    ),
    entry(
        "refs/queue_full",
        "Too many calls are queued on one unresolved promise.",
        "wait until the promise resolves",
    ),
    entry(
        "refs/reference_not_held",
        "The reference was released or never received.",
        NOTHING,
    ),
    entry(
        "refs/refused",
        "The called service rejected the call for the reason given in the error.",
        NOTHING,
    ),
    entry(
        "refs/repeated_revoke",
        "The peer revoked the same reference twice. All references shared with it are now \
         invalid.",
        THEIRS,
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
        "refs/soft_violations",
        "The peer kept calling references that it knew were revoked. All references shared with \
         it are now invalid.",
        THEIRS,
    ),
    entry(
        "refs/store_closed",
        "The reference store is closed after an earlier failure.",
        DISK_OR_DAMAGE,
    ),
    entry(
        "refs/store_corrupt",
        "The reference store is corrupt and was not loaded.",
        "stop the node and run `{overlane} store repair references`",
    ),
    entry(
        "refs/store_failed",
        "The reference store is damaged or cannot be written, so references are unavailable. After \
         the store is reopened, a program must restore its references by token.",
        DISK_OR_DAMAGE,
    ),
    entry(
        "refs/store_unreadable",
        "The reference store cannot be read.",
        "check the permissions of the home's `references` directory, then run `{overlane} store verify`",
    ),
    entry(
        "refs/table_full",
        "The peer holds the maximum number of references from this node.",
        "revoke some with `{overlane} ref revoke NUMBER --reason TEXT`, or wait until the peer \
         drops them",
    ),
    entry(
        "refs/taboo",
        "The message contains a reference that was hard-revoked.",
        "remove that reference from the message",
    ),
    entry(
        "refs/tickets_full",
        "The reference has reached its limit of tickets.",
        "reuse a ticket, or create a new reference with `{overlane} share FILE`",
    ),
    entry(
        "refs/to_itself",
        "The reference belongs to this node.",
        "use the ticket on another node",
    ),
    entry(
        "refs/too_large",
        "The message does not fit in one reference protocol frame.",
        "split it into smaller messages",
    ),
    entry(
        "refs/too_many_resolutions",
        "The message contains too many resolved promises.",
        "split it into smaller messages",
    ),
    entry(
        "refs/too_many_waiting",
        "Too many requests are waiting for a reference session with this peer.",
        "retry when some have finished",
    ),
    entry(
        "refs/undeliverable",
        "The call hit a limit on the way to the reference or at its service.",
        "retry later; if this persists, make fewer or smaller calls",
    ),
    entry(
        "refs/unknown_ref",
        "The peer used a reference that it had already dropped. All references shared with it are \
         now invalid.",
        THEIRS,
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
    entry(
        "refs/we_rolled_back",
        "This node's reference store was rolled back to an earlier state. References shared with \
         the peer are no longer valid.",
        REFETCH,
    ),
    entry(
        "refs/window_full",
        "Too many frames are waiting for the peer's acknowledgement.",
        "wait for pending calls to finish, then retry",
    ),
    entry(
        "share/cut_short",
        "The download was interrupted.",
        "make sure that the node is running, then repeat `{overlane} fetch TICKET` to resume",
    ),
    entry(
        "share/exists",
        "The output path already exists.",
        "choose another path with `{overlane} fetch TICKET -o PATH`",
    ),
    entry(
        "share/io",
        "A file could not be read or written.",
        "check the path, its permissions and the free disk space",
    ),
    entry(
        "share/no_file",
        "The path is not a regular file or a folder, or the folder contains a node's home.",
        "share a regular file, or a folder that contains no home",
    ),
    entry(
        "share/not_a_file",
        "The ticket refers to a service that is not a shared file.",
        "ask the owner for a ticket from `overlane share FILE`",
    ),
    entry(
        "share/unreadable",
        "The node cannot read the file to share.",
        "check that the file exists and is readable; unlike the HTTP API, `{overlane} share PATH` \
         also reads outside the node's sandbox",
    ),
    entry(
        "share/wrong_hash",
        "The downloaded data does not match its hash. A partial file or folder has been removed.",
        "fetch it again; if this persists, ask the owner to share the file again",
    ),
];
