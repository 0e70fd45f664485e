//! The codes of this crate's errors, with their meanings and remedies.

use overlane_core::catalogue::{
    DISK_OR_DAMAGE, Entry, MAY_ARRIVE, NOTHING, REFETCH, THEIRS, entry,
};

pub const ENTRIES: &[Entry] = &[
    entry(
        "inbox/copies_full",
        "A server had no room for its copy of a mail. The message stays in its sender's outbox.",
        "raise `inbox.copies` on the server, free space on its disk, or bring the recipient online.",
    ),
    entry(
        "inbox/inboxes_full",
        "A holder has reached its limit of inboxes and cannot create another.",
        MAY_ARRIVE,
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
        "inbox/removed",
        "The destination has already collected this mail, so it is not stored again.",
        NOTHING,
    ),
    entry(
        "refs/ack_beyond_sent",
        "The peer acknowledged a frame that was never sent. All references shared with it are now \
         invalid.",
        THEIRS,
    ),
    entry(
        "refs/ack_deadline",
        "The peer was linked, but did not acknowledge a frame in time. All references shared \
         with it are now invalid.",
        "check whether the peer is stuck, then run `{overlane} fetch TICKET` again",
    ),
    entry(
        "refs/already_revoked",
        "The reference has already been revoked.",
        "to erase its identity as well, run `{overlane} ref revoke NUMBER --hard --reason TEXT`",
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
        "refs/forged_ref",
        "The peer used a reference that it was never given. All references shared with it are now \
         invalid.",
        THEIRS,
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
        "refs/kind_mismatch",
        "The peer confused an object with a promise. All references shared with it are now \
         invalid.",
        THEIRS,
    ),
    entry(
        "refs/limit_exceeded",
        "The peer exceeded a limit of the session. All references shared with it are now invalid.",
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
        "refs/no_link",
        "There is no reference session with this peer.",
        REFETCH,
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
        "refs/other_epoch",
        "The peer started a new reference session. All references shared with it are now invalid.",
        REFETCH,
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
        "refs/repeated_revoke",
        "The peer revoked the same reference twice. All references shared with it are now \
         invalid.",
        THEIRS,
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
        "refs/unknown_ref",
        "The peer used a reference that it had already dropped. All references shared with it are \
         now invalid.",
        THEIRS,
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
];
