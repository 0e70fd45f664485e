//! The codes of this crate's errors, with their meanings and remedies.

use overlane_core::catalogue::{DISK_OR_DAMAGE, Entry, MAY_ARRIVE, RESEND, RETRIED, THEIRS, entry};

/// The codes of the crates that this one re-exports.
pub const INHERITED: [&[Entry]; 4] = [
    overlane_signal::codes::ENTRIES,
    overlane_policy::codes::ENTRIES,
    overlane_refs::codes::ENTRIES,
    overlane_groups::codes::ENTRIES,
];

pub const ENTRIES: &[Entry] = &[
    entry(
        "e2e/no_key",
        "A peer opened a session, but its encryption key is unknown. Its account is not Ed25519, \
         and its contact card has not been received.",
        "send it an ordinary sealed message first, which fetches its contact card",
    ),
    entry(
        "e2e/unread",
        "The program has left its single transactions of the E2E class unread. A further one was dropped, because \
         it would have stopped the live messages behind it.",
        "read them with `Node::messages`, or send live or ordinary messages instead",
    ),
    entry(
        "inbox/busy",
        "A holder has too many mail requests waiting for ring lookups.",
        MAY_ARRIVE,
    ),
    entry(
        "inbox/custody_full",
        "This node has reached its limit of unread mail. Further mail stays with its holders, and \
         probes cannot run.",
        "read the waiting mail with `{overlane} recv --save downloads`",
    ),
    entry(
        "inbox/empty",
        "There is no unread mail on this node.",
        "check the holders for new mail with `{overlane} inbox list --fetch`",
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
        "inbox/store_failed",
        "The mail store is damaged or cannot be written, so mail is unavailable.",
        DISK_OR_DAMAGE,
    ),
    entry(
        "inbox/too_many_sends",
        "Too many messages are waiting to be delivered or held. This one was not sent.",
        "retry when some have finished",
    ),
    entry(
        "leaf/full",
        "A ring node has reached its limit of linked leaves, `leaves.max`, or of registered leaves. The leaf keeps retrying, at least every 40 seconds.",
        "join through another node, or ask that node's operator to raise `leaves.max`",
    ),
    entry(
        "leaf/not_responsible",
        "A leaf tried to register with a node that is not next to its DID on the ring. This happens while nodes join or leave.",
        "no action needed; the leaf repeats its lookup",
    ),
    entry(
        "leaf/unsupported",
        "The other node runs a release without the leaf role. A leaf cannot link to it, and is reachable only if one of the two ring nodes next to its DID supports leaves.",
        "upgrade that node, join through a newer one, or set `role` to \"ring\"",
    ),
    entry(
        "live/full",
        "This node has its maximum of listeners for live messages, or the destination has its \
         maximum of senders.",
        "close listeners that are no longer read; or make the sender a contact of the \
         destination, which prefers contacts to strangers",
    ),
    entry(
        "live/no_host",
        "No host of the group answers. Its presence is unknown, and live messages go only to the \
         listeners that this node already knows.",
        "check the group's hosts with `{overlane} group list`, and start one of them",
    ),
    entry(
        "live/not_a_member",
        "This node is no member of the group, so it has no part in its presence and live messages.",
        "ask the group's owner for an invitation, and then run `{overlane} group join GROUP`",
    ),
    entry(
        "live/offline",
        "The destination does not answer, so live messages to it are dropped.",
        "check it with `{overlane} peer ping DID`, or send an ordinary message, which waits for it",
    ),
    entry(
        "live/refused",
        "The destination does not accept messages from this node, in general or in this namespace, \
         or it is no member of this node's private overlay.",
        "ask its operator to unblock this node, to add it as a contact, or to allow it in the \
         namespace's application, and check `{overlane} member list`",
    ),
    entry(
        "live/too_large",
        "The body of a live message is larger than 16 KiB.",
        "send it as an ordinary message",
    ),
    entry(
        "live/too_many_listeners",
        "A live message to a group takes one copy for each listener, and these copies would exceed \
         256 KiB.",
        "send smaller messages, spread the listeners over namespaces, or post to the group",
    ),
    entry(
        "live/too_many_namespaces",
        "In one group, a node listens in at most 32 namespaces, and sends in at most 32 within two \
         minutes.",
        "use fewer namespaces, and put the distinction into the body",
    ),
    entry(
        "live/wildcard",
        "A listener for live messages has exactly one namespace.",
        "name the whole namespace, and start a listener for each",
    ),
    entry(
        "payload/bad_origins",
        "The peer forwarded too many transactions with invalid signatures, so its link was \
         closed.",
        THEIRS,
    ),
    entry(
        "payload/link_cut",
        "The frame was dropped because its link had been closed for a protocol violation.",
        THEIRS,
    ),
    entry(
        "payload/orphaned",
        "A frame was dropped because its link closed while the admission queue was full.",
        RESEND,
    ),
    entry(
        "payload/verifier_stopped",
        "The signature verification task stopped unexpectedly, and the frame was dropped.",
        "the sender's outbox retries automatically; if this persists, restart the node",
    ),
    entry(
        "payload/wrong_destination",
        "The transaction is addressed to another node, and this node cannot forward it.",
        "link the sender directly to the destination, with `overlane peer add URL` on the sender",
    ),
    entry(
        "payload/wrong_hop",
        "The peer forwarded a frame with another node's hop signature.",
        THEIRS,
    ),
    entry(
        "payload/wrong_lane",
        "The message arrived on a lane of a different traffic class.",
        THEIRS,
    ),
    entry(
        "payload/wrong_next_hop",
        "The frame names a different node as its next hop.",
        THEIRS,
    ),
    entry(
        "receipt/unavailable",
        "A browser node asked for a receipt, but the message was not delivered or was sent without the receipt option, or its destination did not answer.",
        "send with the receipt option, and ask for the receipt soon after delivery, while the destination is online",
    ),
    entry(
        "ring/offers_full",
        "Too many link offers are waiting for this node's answer.",
        RETRIED,
    ),
    entry(
        "ring/slots_full",
        "The node has no free slot for a link that the ring does not require. Messages are routed \
         through other nodes instead.",
        "to allow more direct links, raise `links.max` on that node",
    ),
    entry(
        "route/no_progress",
        "A peer forwarded a message away from its destination, so its link was closed.",
        THEIRS,
    ),
    entry(
        "route/unknown_report",
        "A delivery failure was reported for a message that this node did not send recently.",
        THEIRS,
    ),
    entry(
        "seal/keys_asked",
        "Too many lookups of encryption keys are in progress. Nothing was sent.",
        "retry when some have finished, or address the destination by its did:key",
    ),
    entry(
        "seal/no_key",
        "The destination's encryption key is unknown, and neither the destination nor its mail \
         holders supplied it. Nothing was sent.",
        "check the DID for typos and try `{overlane} peer ping DID`; to reach an offline node, \
         use its did:key, which contains the key",
    ),
    entry(
        "seal/not_told",
        "A node did not return a valid encryption key when asked.",
        "check that both nodes run compatible versions, or address the destination by its did:key",
    ),
    entry(
        "seal/required",
        "An unencrypted message was admitted and discarded, because this node accepts only sealed \
         messages.",
        "use `overlane send` on the sender, which always encrypts",
    ),
    entry(
        "seal/stopped",
        "The encryption task stopped unexpectedly. Nothing was sent.",
        "send the message again",
    ),
    entry(
        "send/cancelled",
        "The message was cancelled before it was transmitted and will not arrive.",
        "send it again if you still need it",
    ),
    entry(
        "send/not_signed",
        "The data is not a signed message.",
        "use a file written by `{overlane} transaction DID TEXT --keep FILE`",
    ),
    entry(
        "send/too_many_pending",
        "Too many sends are in flight, in total or to this destination. This one was not sent.",
        "retry when some have finished",
    ),
];
