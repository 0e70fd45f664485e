//! Errors of encoding, signing, replay protection and the replay store.

use super::remedies::{CLOCKS, DISK, NETWORK, RESEND};
use super::{Entry, NOTHING, THEIRS, entry};

const STALLED: &str = "no action needed; stalled messages are dropped after 30 seconds";

pub(super) const ENTRIES: &[Entry] = &[
    entry(
        "cbor/indefinite",
        "The CBOR data uses an indefinite length, which is not allowed.",
        THEIRS,
    ),
    entry(
        "cbor/invalid",
        "A CBOR value is out of range for its field.",
        THEIRS,
    ),
    entry(
        "cbor/key_order",
        "CBOR map keys are unsorted or duplicated.",
        THEIRS,
    ),
    entry(
        "cbor/length",
        "A CBOR structure has the wrong number of fields.",
        THEIRS,
    ),
    entry(
        "cbor/malformed",
        "A CBOR item has an invalid initial byte.",
        THEIRS,
    ),
    entry(
        "cbor/not_shortest",
        "A CBOR integer or length is not in its shortest encoding.",
        THEIRS,
    ),
    entry(
        "cbor/not_used",
        "The CBOR data contains an unsupported tag or simple value.",
        THEIRS,
    ),
    entry(
        "cbor/not_utf8",
        "A CBOR text string is not valid UTF-8.",
        THEIRS,
    ),
    entry(
        "cbor/over_bound",
        "A CBOR array or string exceeds its length limit.",
        THEIRS,
    ),
    entry(
        "cbor/too_deep",
        "The CBOR data is nested too deeply.",
        THEIRS,
    ),
    entry(
        "cbor/too_long",
        "A CBOR length exceeds the remaining input.",
        THEIRS,
    ),
    entry(
        "cbor/trailing",
        "There is trailing data after the CBOR value.",
        THEIRS,
    ),
    entry(
        "cbor/truncated",
        "The CBOR data ends in the middle of an item.",
        THEIRS,
    ),
    entry(
        "cbor/unexpected",
        "A CBOR value has the wrong type.",
        THEIRS,
    ),
    entry(
        "chunk/disagrees",
        "A chunk's total, expiry or content conflicts with earlier chunks of the same message.",
        THEIRS,
    ),
    entry(
        "chunk/expired",
        "A chunk belongs to a message that has expired.",
        "check the clocks of both nodes with `date -u`; the outbox retries automatically",
    ),
    entry(
        "chunk/finished",
        "A duplicate chunk arrived after its message was complete, which is normal after a \
         reconnect.",
        NOTHING,
    ),
    entry(
        "chunk/link_bytes",
        "Incomplete messages from this link have reached their byte limit.",
        STALLED,
    ),
    entry(
        "chunk/link_sets",
        "This link has too many incomplete messages.",
        STALLED,
    ),
    entry(
        "chunk/node_bytes",
        "Incomplete messages from all links have reached their byte limit.",
        "wait, because stalled messages are dropped after 30 seconds, or raise \
         `limits.chunks_max_bytes`",
    ),
    entry(
        "chunk/node_sets",
        "The node has too many incomplete messages.",
        STALLED,
    ),
    entry(
        "chunk/not_whole",
        "The reassembled chunks are not a valid message from their sender.",
        THEIRS,
    ),
    entry(
        "chunk/too_large",
        "The chunks of one message exceed 60 MB.",
        THEIRS,
    ),
    entry(
        "delegation/bad_signature",
        "The delegation has an invalid signature.",
        THEIRS,
    ),
    entry(
        "delegation/expired",
        "The delegation has expired.",
        "a node with its own account key renews it automatically, so check the clocks; otherwise \
         run `{overlane} key request`, then `overlane key delegate REQUEST` where the account key \
         is, then `{overlane} key accept DELEGATION`",
    ),
    entry(
        "delegation/from_the_future",
        "The delegation is dated in the future.",
        CLOCKS,
    ),
    entry(
        "delegation/life_too_long",
        "The delegation has a longer lifetime than the protocol allows.",
        THEIRS,
    ),
    entry(
        "delegation/malformed",
        "The text is not a complete delegation or delegation request.",
        "copy the whole output of `overlane key request` or `overlane key delegate`",
    ),
    entry(
        "delegation/other_account",
        "The delegation request is addressed to a different account.",
        "run `overlane key delegate REQUEST` in the home of that account",
    ),
    entry(
        "delegation/wrong_network",
        "The delegation belongs to a different network.",
        NETWORK,
    ),
    entry(
        "delegation/wrong_possession",
        "The delegatee's proof of key possession is invalid.",
        THEIRS,
    ),
    entry(
        "fork/apart_streams",
        "The evidence shows no fork: its two headers differ in stream or sequence number.",
        NOTHING,
    ),
    entry(
        "fork/not_the_destination",
        "The fork evidence was not reported by the stream's destination.",
        NOTHING,
    ),
    entry(
        "fork/same_transaction",
        "The evidence shows no fork: both headers describe the same transaction.",
        NOTHING,
    ),
    entry("frame/oversized", "A frame exceeds 64 KiB.", THEIRS),
    entry(
        "frame/unknown_marker",
        "A frame starts with an unknown type marker.",
        THEIRS,
    ),
    entry(
        "identity/malformed_key",
        "The data is not a canonical Ed25519 or secp256k1 public key.",
        "copy the did:key that `overlane id` prints on the other node",
    ),
    entry(
        "identity/not_did_key",
        "The text is not a supported did:key.",
        "copy the did:key that `overlane id` prints on the other node",
    ),
    entry(
        "identity/weak_key",
        "The public key is weak, so its signatures could be forged.",
        THEIRS,
    ),
    entry(
        "payload/bad_origins",
        "The peer forwarded too many transactions with invalid signatures, so its link was \
         closed.",
        THEIRS,
    ),
    entry(
        "payload/bad_signature",
        "The signature of the sender, the previous hop or the reporter is invalid.",
        THEIRS,
    ),
    entry(
        "payload/expired",
        "The message's signature has expired.",
        "check the clocks of both nodes with `date -u`; send a new message only if the receiver \
         confirms that no copy arrived",
    ),
    entry(
        "payload/from_the_future",
        "The message's signature is dated in the future.",
        CLOCKS,
    ),
    entry(
        "payload/life_too_long",
        "The message's signature has a longer lifetime than the protocol allows.",
        THEIRS,
    ),
    entry(
        "payload/link_cut",
        "The frame was dropped because its link had been closed for a protocol violation.",
        THEIRS,
    ),
    entry(
        "payload/malformed",
        "A payload frame could not be decoded.",
        THEIRS,
    ),
    entry(
        "payload/not_payload",
        "A link control frame arrived where a payload was expected.",
        THEIRS,
    ),
    entry(
        "policy/broken",
        "A policy hook of the embedding program panicked, which counts as a rejection.",
        "fix the hook; the node's log shows the link, message or mail that caused the panic",
    ),
    entry(
        "policy/refused_link",
        "The node's policy does not allow a link with this account.",
        NOTHING,
    ),
    entry(
        "policy/refused_mail",
        "The node's policy does not allow holding this mail.",
        NOTHING,
    ),
    entry(
        "policy/refused_message",
        "The node's policy rejected the message. The replay window is unchanged, so the message \
         can be admitted later.",
        NOTHING,
    ),
    entry(
        "payload/orphaned",
        "A frame was dropped because its link closed while the admission queue was full.",
        RESEND,
    ),
    entry(
        "payload/unknown_delegation",
        "The frame refers to a delegation that this node has not received.",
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
        "link the sender directly to the destination with `overlane peer add URL`",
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
        "replay/clock_suspect",
        "The clock appears to have moved backwards, and no peer confirms it. New streams are \
         refused.",
        "correct the clock, or link to a peer if the clock is right; `{overlane} replay floor` \
         shows the difference while the node is stopped",
    ),
    entry(
        "replay/evidence_too_large",
        "The fork evidence exceeds the size limit and was not stored.",
        NOTHING,
    ),
    entry(
        "replay/expired",
        "The message's signature expired while it waited for admission.",
        "the outbox retries automatically; otherwise send a new message only if the receiver \
         confirms that no copy arrived",
    ),
    entry(
        "replay/floor_unavailable",
        "The record of the replay floors is corrupt.",
        "stop the node and run `{overlane} replay recover`",
    ),
    entry(
        "replay/fork",
        "The sender signed two different transactions with the same sequence number. The second \
         was refused.",
        "if the account is yours, make sure that only one node uses its key, and run \
         `overlane replay recover --whole-home` there if its home was rolled back; \
         `{overlane} replay forks` shows the evidence while this node is stopped",
    ),
    entry(
        "replay/fork_log_full",
        "The log of fork evidence is full.",
        "stop the node, save the evidence with `{overlane} replay forks --export DIR`, then \
         remove its records with `{overlane} replay clear NAME`",
    ),
    entry(
        "replay/link_local_streams_full",
        "The connection has reached its limit of link-local streams.",
        NOTHING,
    ),
    entry(
        "replay/no_store",
        "This home has no replay store yet.",
        "start the node once with `{overlane} run` to create it",
    ),
    entry(
        "replay/not_in_custody",
        "The mail was already read or has expired.",
        NOTHING,
    ),
    entry(
        "replay/pending_full",
        "Too many admissions and sends are waiting for the replay store.",
        "retry later; if this persists, move the home to a faster disk",
    ),
    entry(
        "replay/quota_bytes",
        "The sender exceeded its rate limit in bytes per second.",
        "send more slowly, or raise `quota.relayed_bytes_per_s` or `quota.direct_bytes_per_s` on \
         the receiver; `quota.peers` sets limits per peer",
    ),
    entry(
        "replay/quota_messages",
        "The sender exceeded its rate limit in messages per second.",
        "send more slowly, or raise `quota.relayed_messages_per_s` or \
         `quota.direct_messages_per_s` on the receiver; `quota.peers` sets limits per peer",
    ),
    entry(
        "replay/quota_over_burst",
        "The message is larger than the burst size of the receiver's rate limit.",
        "send smaller messages",
    ),
    entry(
        "replay/quota_records",
        "The rate limiter is tracking the maximum number of streams.",
        "retry later",
    ),
    entry(
        "replay/relay_custody_full",
        "This node has reached its limit of unread mail. Further mail stays with its holders.",
        "read the waiting mail with `{overlane} recv` or `{overlane} inbox take --all`",
    ),
    entry(
        "replay/replay",
        "The transaction is a duplicate of one that was already admitted.",
        "no action needed; the duplicate was discarded",
    ),
    entry(
        "replay/reservation_size",
        "The number of sequence numbers requested at once is out of range.",
        NOTHING,
    ),
    entry(
        "replay/sender_streams_full",
        "This node has reached its limit of outgoing streams.",
        "wait for idle streams to expire: about ten minutes after their last message, or seven \
         days for application streams",
    ),
    entry(
        "replay/sequences_exhausted",
        "The stream has run out of sequence numbers.",
        "check that the system clock is not far in the future",
    ),
    entry(
        "replay/spent_mail",
        "The mail was refused because it is too old to be checked for replays.",
        "if recent mail is refused, stop the node and run `{overlane} replay floor`",
    ),
    entry(
        "replay/stale",
        "The sequence number is below the replay window of 32, so the transaction is a duplicate \
         or arrived too late.",
        "no action needed; the sender's outbox retransmits a message that is missing",
    ),
    entry(
        "replay/storage_unavailable",
        "The node was built without a replay store, so it cannot send or admit messages.",
        "start it with `Node::open`, or call `NodeBuilder::store`",
    ),
    entry(
        "replay/store_failed",
        "A write to the replay store failed. The node refuses to send or admit messages until the \
         store is reopened.",
        DISK,
    ),
    entry(
        "replay/stream_share_full",
        "The peer that introduced this new stream has used its share of the stream table.",
        "wait for its idle streams to expire; `{overlane} bounds` shows the shares",
    ),
    entry(
        "replay/stream_unavailable",
        "The stream's replay record is corrupt, so this stream cannot send or receive. Other \
         streams are not affected.",
        "stop the node; `{overlane} replay verify` names the record, and `{overlane} replay clear \
         NAME --yes` unblocks its stream safely",
    ),
    entry(
        "send/not_signed",
        "The data is not a signed message.",
        "use a file written by `{overlane} send DID TEXT --keep FILE`",
    ),
    entry(
        "send/reserved_namespace",
        "The namespace is reserved for the node's own protocols.",
        "choose another namespace with --namespace",
    ),
    entry(
        "send/to_itself",
        "The destination is this node.",
        "use another node's DID",
    ),
    entry(
        "send/cancelled",
        "The message was cancelled before it was transmitted and will not arrive.",
        "send it again if you still need it",
    ),
    entry(
        "send/too_many_pending",
        "Too many sends are in flight, in total or to this destination. This one was not sent.",
        "retry when some have finished",
    ),
    entry(
        "send/unreachable",
        "There is no link or route to the destination.",
        "check the links with `{overlane} peer list`, and connect with `{overlane} join TICKET` \
         or `{overlane} peer add URL`; to reach an offline node, use its did:key",
    ),
    entry(
        "sign/life_too_long",
        "The requested signature lifetime exceeds the protocol's limit.",
        "choose a shorter lifetime; the error states the limit",
    ),
    entry(
        "sign/not_message",
        "The data to sign is not an encoded message.",
        NOTHING,
    ),
    entry(
        "sign/oversized",
        "The message exceeds the size limit.",
        "split it, or run `{overlane} share FILE` and send the ticket",
    ),
    entry(
        "sign/too_many_hops",
        "The requested hop limit exceeds the protocol's maximum.",
        "choose a lower hop limit",
    ),
    entry(
        "sign/unresolved_delegation",
        "The transaction cannot be forwarded until its delegation is known.",
        NOTHING,
    ),
    entry(
        "store/bad_record",
        "A corrupt record in the replay store cannot be updated.",
        "stop the node and run `{overlane} replay verify`",
    ),
    entry(
        "store/blocked",
        "The browser's store cannot be upgraded while a page with an older version has it open.",
        "close the site's other tabs, then reload this one",
    ),
    entry(
        "store/budget_exhausted",
        "The replay store has reached its size budget. Records are never evicted to make room.",
        "stop the node and inspect the store with `{overlane} replay verify`",
    ),
    entry(
        "store/capacity_exhausted",
        "The browser's store has reached its record capacity. It was opened with too low a \
         capacity, or other code wrote to it.",
        "open it with its original capacity; the inspect page lists its records",
    ),
    entry(
        "store/damaged",
        "A store is damaged. The error names its file or directory.",
        "stop the node and run `{overlane} store repair`, or for the replay store `{overlane} replay \
         recover`; do not delete a store or copy an old one into place",
    ),
    entry(
        "store/full",
        "The disk or a disk quota is full.",
        "free some space; a running node then resumes by itself",
    ),
    entry(
        "store/io",
        "Reading or writing a store failed.",
        "check the directory's owner and permissions and the state of its disk; a running node \
         retries by itself",
    ),
    entry(
        "store/locked",
        "Another process has the store open.",
        "stop that process first",
    ),
    entry(
        "store/no_storage",
        "The browser provides no persistent storage. The page is in a private window or a \
         sandboxed frame, storage is disabled, or the page is not served over HTTPS or from \
         localhost.",
        "open the page in a normal window over HTTPS; see docs/browser.md",
    ),
    entry(
        "store/not_strict",
        "The browser does not support durable IndexedDB transactions.",
        "use a browser that supports strict durability; see docs/browser.md",
    ),
    entry(
        "store/poisoned",
        "An earlier write failed, so the store refuses all writes until it is reopened.",
        DISK,
    ),
    entry(
        "store/record_too_large",
        "A record exceeds the store's size limit.",
        NOTHING,
    ),
    entry(
        "store/unknown_record",
        "The store has no record with that name.",
        "list the records with `{overlane} replay list`",
    ),
    entry(
        "store/wrong_kind",
        "A store's file `kind` is damaged, or names another type of store or a later format.",
        "for the replay store, set `store` in config.toml to the type that the home was created with; \
         for another store, use the release that wrote it or run `{overlane} store repair`",
    ),
];
