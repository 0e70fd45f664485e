//! The codes of this crate's errors, with their meanings and remedies.

use crate::catalogue::{Entry, FIREWALL, NOTHING, PEER_CODE, RESEND, RETRIED, THEIRS, entry};

const CLOCKS: &str = "check the clocks of both nodes with `date -u` and enable NTP; they may differ by at most \
     five minutes";

const DISK: &str = "free some space or repair the disk; the node then reopens the store by itself";

const NETWORK: &str = "set the same `network` in config.toml on both nodes";

const STALLED: &str = "no action needed; stalled messages are dropped after 30 seconds";

pub const ENTRIES: &[Entry] = &[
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
        "copy the whole output of `overlane key request`, or the whole output of `overlane key delegate`",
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
    entry("e2e/again", "A session message was received twice.", THEIRS),
    entry(
        "e2e/does_not_open",
        "A session message could not be decrypted.",
        THEIRS,
    ),
    entry(
        "e2e/handshake",
        "A session handshake does not match the identity of its signer.",
        THEIRS,
    ),
    entry(
        "e2e/malformed",
        "A session message could not be decoded.",
        THEIRS,
    ),
    entry(
        "e2e/paced",
        "A peer exceeded the per-minute rate limit for session handshakes.",
        NOTHING,
    ),
    entry(
        "e2e/unknown_session",
        "A message belongs to a session that was evicted or lost in a restart. The sender \
         notices the silence and opens a new session.",
        NOTHING,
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
        "group/does_not_open",
        "A group post could not be decrypted with the key of its epoch.",
        THEIRS,
    ),
    entry(
        "group/malformed",
        "A group post or roster could not be decoded.",
        THEIRS,
    ),
    entry(
        "group/no_key",
        "A post was written before this member joined or after it left, so the member has no key \
         for it.",
        NOTHING,
    ),
    entry(
        "group/not_a_member",
        "An account that is not a member tried to post to the group or requested its key.",
        "ask the group's owner for an invitation",
    ),
    entry(
        "group/old_revision",
        "A roster was ignored because it is not newer than the current one.",
        NOTHING,
    ),
    entry(
        "group/other_group",
        "A post or roster belongs to a different group.",
        THEIRS,
    ),
    entry(
        "group/over_bound",
        "The group has too many members or hosts, or a post is too long.",
        "split the group or the post; the error states the limit",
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
        "lane/ended",
        "The link is closing or closed and accepts no more frames.",
        "wait until `{overlane} peer list` shows the link again; the outbox retries automatically",
    ),
    entry(
        "lane/full",
        "The send queue for this peer has reached its frame limit.",
        "wait for it to drain; if it stays full, check the peer with `{overlane} doctor peer DID`",
    ),
    entry(
        "lane/full_bytes",
        "The send queue for this peer has reached its byte limit, because the peer reads too \
         slowly.",
        "wait for it to drain; a peer that stops reading is disconnected automatically",
    ),
    entry(
        "lane/node_full",
        "The send queues of all links together have reached their byte limit.",
        "wait for them to drain, or raise `limits.queued_max_bytes`",
    ),
    entry(
        "lane/not_payload",
        "The data passed to a lane is not a payload frame.",
        NOTHING,
    ),
    entry(
        "link/after_fin",
        "The peer sent data on a lane after closing it.",
        THEIRS,
    ),
    entry(
        "link/before_hello",
        "The peer sent a frame before its HELLO.",
        THEIRS,
    ),
    entry(
        "link/closed_local",
        "This node closed the link after the peer had received all queued frames.",
        NOTHING,
    ),
    entry(
        "link/closed_peer",
        "The peer closed the link after receiving all queued frames.",
        NOTHING,
    ),
    entry(
        "link/control_gap",
        "Link control frames are missing or out of order.",
        THEIRS,
    ),
    entry(
        "link/control_malformed",
        "A link control frame could not be decoded.",
        THEIRS,
    ),
    entry(
        "link/credit_unsent",
        "The peer returned flow control credit for data that was never sent.",
        THEIRS,
    ),
    entry(
        "link/fin_count",
        "The peer closed a lane with a frame count that does not match the frames received.",
        THEIRS,
    ),
    entry(
        "link/fin_timeout",
        "Closing the link timed out. Queued frames may not have been delivered.",
        RESEND,
    ),
    entry(
        "link/handshake_timeout",
        "The handshake of a new link timed out.",
        FIREWALL,
    ),
    entry(
        "link/heard_unsent",
        "The peer acknowledged a control frame that was never sent.",
        THEIRS,
    ),
    entry(
        "link/hello_changed",
        "The peer sent a HELLO that contradicts its first one.",
        THEIRS,
    ),
    entry(
        "link/hello_flood",
        "The peer sent too many HELLO frames.",
        THEIRS,
    ),
    entry(
        "link/over_control",
        "The peer exceeded the flow control window for control frames.",
        THEIRS,
    ),
    entry(
        "link/over_lane_bytes",
        "The peer exceeded a lane's flow control window in bytes.",
        THEIRS,
    ),
    entry(
        "link/over_lane_frames",
        "The peer exceeded a lane's flow control window in frames.",
        THEIRS,
    ),
    entry(
        "link/over_link_bytes",
        "The peer exceeded the link's flow control window in bytes.",
        THEIRS,
    ),
    entry(
        "link/peer_gone",
        "The peer did not answer a keepalive probe for 45 seconds.",
        "check that it is running and online; the node reconnects automatically",
    ),
    entry(
        "link/transport_ended",
        "The link's underlying connection was lost.",
        "check the network; the node reconnects automatically",
    ),
    entry(
        "link/unasked",
        "The peer sent an unsolicited reply.",
        THEIRS,
    ),
    entry(
        "link/wrong_channel",
        "A link control frame arrived on the wrong channel.",
        THEIRS,
    ),
    entry(
        "link/wrong_network",
        "The other node belongs to a different network.",
        NETWORK,
    ),
    entry("mail/malformed", "Held mail could not be decoded.", THEIRS),
    entry(
        "mail/not_application",
        "Only messages of the application class can be held for an offline node.",
        "send without --class, or wait until the destination is online",
    ),
    entry(
        "mail/not_sealed",
        "Unencrypted messages are not held for an offline node, because the holders could read \
         them.",
        "send without --plain, or wait until the destination is online",
    ),
    entry(
        "mail/other_transaction",
        "A hold proof does not match the mail that it came with.",
        THEIRS,
    ),
    entry(
        "mail/too_large",
        "The message exceeds 32 KiB, the limit for mail that other nodes hold for an offline \
         destination.",
        "use the outbox (`{overlane} send DID --file FILE --id KEY`), which keeps up to 60 MB \
         until the destination is online; for larger files, use `{overlane} share FILE`",
    ),
    entry(
        "mail/wrong_destination",
        "Mail was deposited in the inbox of the wrong account.",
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
        "payload/malformed",
        "A payload frame could not be decoded.",
        THEIRS,
    ),
    entry(
        "payload/malformed_path",
        "The Merkle path of a signed run has an unknown version, a wrong length, or too many levels.",
        THEIRS,
    ),
    entry(
        "payload/misplaced_run",
        "A transaction from a signed run was to be forwarded or held as mail. Tabs could not read it.",
        "resend the bytes of the sender's receipt, which have single signatures, and not a copy that a node received",
    ),
    entry(
        "payload/not_payload",
        "A link control frame arrived where a payload was expected.",
        THEIRS,
    ),
    entry(
        "payload/unknown_delegation",
        "The frame refers to a delegation that this node has not received.",
        RESEND,
    ),
    entry(
        "receipt/not_the_destination",
        "The receipt was not signed by the message's destination.",
        "do not accept it as proof of delivery",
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
        "replay/fenced",
        "This node was restored or recovered, and may have admitted the transaction before that.",
        "the sender's outbox retransmits by itself; send any other message again only if it never arrived",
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
        "read the waiting mail with `{overlane} recv --save downloads`",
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
        "a node evicts idle streams unless its records are damaged: run `{overlane} doctor`",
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
        "The sequence number is below the replay window of 32, so the transaction is a duplicate, \
         arrived too late, or comes from a home that went back in time.",
        "the sender's outbox retransmits a missing message, and a sender that is behind skips \
         ahead; if the refusals continue, check that only one node runs with that key",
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
        "wait for idle streams to expire, after two hours or, if their messages can be mail, seven days; \
         `{overlane} bounds` shows the shares",
    ),
    entry(
        "replay/stream_unavailable",
        "The stream's replay record is corrupt, so this stream cannot send or receive. Other \
         streams are not affected.",
        "stop the node; `{overlane} replay verify` names the record, and `{overlane} replay clear \
         NAME --yes` unblocks its stream safely",
    ),
    entry(
        "ring/declined",
        "The other node declined a direct link. Messages are routed through other nodes instead.",
        PEER_CODE,
    ),
    entry(
        "ring/disordered",
        "A peer listed its neighbours out of ring order.",
        THEIRS,
    ),
    entry(
        "ring/malformed",
        "A ring control message could not be decoded.",
        THEIRS,
    ),
    entry(
        "ring/no_answer",
        "The other node did not reply in time.",
        "check that it is running and on the same network; `{overlane} route DID` shows where the \
         route ends",
    ),
    entry(
        "ring/no_progress",
        "A peer answered a lookup with a node that is no closer to the target.",
        THEIRS,
    ),
    entry(
        "ring/not_joined",
        "This node has not joined a ring.",
        "restart the node, which joins at startup",
    ),
    entry(
        "ring/other_answer",
        "A reply does not match the type of its request.",
        THEIRS,
    ),
    entry(
        "ring/to_itself",
        "The DID is this node's own.",
        "use the DID that `overlane id` prints on the other node",
    ),
    entry(
        "ring/too_many_requests",
        "Too many ring requests are waiting for replies.",
        "retry when some have finished",
    ),
    entry(
        "ring/unasked",
        "A peer sent an unsolicited or duplicate reply.",
        THEIRS,
    ),
    entry(
        "route/congested",
        "A node on the route dropped the message because its send queue is full.",
        RESEND,
    ),
    entry(
        "route/destination_unreachable",
        "There is no route to the destination. It is offline or not in this ring.",
        "check the DID and that the destination is running; `{overlane} route DID` shows where \
         the route ends",
    ),
    entry(
        "route/hop_budget",
        "The message reached its hop limit before it arrived.",
        "inspect the route with `{overlane} route DID`; the outbox retries automatically",
    ),
    entry(
        "seal/does_not_open",
        "A sealed message could not be decrypted. It was encrypted for another key, sender or \
         network, or was modified in transit.",
        "if this node's key or contact card changed recently, ask the sender to send the message \
         again",
    ),
    entry(
        "seal/malformed",
        "A sealed message could not be decoded.",
        THEIRS,
    ),
    entry(
        "seal/not_a_message",
        "The decrypted content is not an application message, or is sealed twice.",
        THEIRS,
    ),
    entry(
        "seal/too_large",
        "The message exceeds the size limit once it is encrypted.",
        "split it, or run `{overlane} share FILE` and send the ticket",
    ),
    entry(
        "seal/weak_key",
        "The destination's encryption key is a low-order point and would protect nothing.",
        "ask its owner to publish a new contact card",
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
        "signal/bad_signature",
        "The offer or answer has an invalid signature.",
        THEIRS,
    ),
    entry(
        "signal/before_floor",
        "The offer is too old to be checked against this node's replay cache.",
        RETRIED,
    ),
    entry(
        "signal/description_too_long",
        "The session description in the offer exceeds 16 KiB.",
        THEIRS,
    ),
    entry(
        "signal/expired",
        "The offer or answer has expired.",
        "the dial is retried automatically; if this persists, check the clocks of both nodes with \
         `date -u`",
    ),
    entry(
        "signal/from_the_future",
        "The offer or answer is dated in the future.",
        CLOCKS,
    ),
    entry(
        "signal/guard_full",
        "The replay cache for offers is full.",
        "retry later, when cached offers have expired",
    ),
    entry(
        "signal/life_too_long",
        "The offer or answer has a longer lifetime than the protocol allows.",
        THEIRS,
    ),
    entry(
        "signal/malformed",
        "The offer or answer could not be decoded.",
        THEIRS,
    ),
    entry(
        "signal/other_offer",
        "The answer belongs to a different offer.",
        THEIRS,
    ),
    entry(
        "signal/oversized",
        "The offer or answer exceeds the size limit.",
        THEIRS,
    ),
    entry(
        "signal/replayed",
        "The offer has already been used.",
        THEIRS,
    ),
    entry(
        "signal/resigned",
        "The session description was already signed by a different node.",
        THEIRS,
    ),
    entry(
        "signal/share_full",
        "One source address has used its share of the replay cache for offers.",
        "retry later; behind a reverse proxy, list the proxy in `http.trusted_proxies` on the \
         refusing node",
    ),
    entry(
        "statement/bad_signature",
        "A signed statement has an invalid signature.",
        THEIRS,
    ),
    entry(
        "statement/expired",
        "A contact card, hold proof, removal or roster has expired.",
        "check the clocks of both nodes with `date -u`; otherwise its issuer must renew it",
    ),
    entry(
        "statement/from_the_future",
        "A signed statement is dated in the future.",
        CLOCKS,
    ),
    entry(
        "statement/life_too_long",
        "A signed statement has a longer lifetime than the protocol allows.",
        THEIRS,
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
        "open the page in a normal window over HTTPS; see docs/guides/browser.md",
    ),
    entry(
        "store/not_strict",
        "The browser does not support durable IndexedDB transactions.",
        "use a browser that supports strict durability; see docs/guides/browser.md",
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
        "store/rolled_back",
        "The replay store was deleted, damaged or replaced by an older copy, or its marker is unreadable.",
        "run `{overlane} replay recover`, then start the node; do not delete replay.marker",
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
    entry(
        "ticket/malformed",
        "The text is not a complete invitation ticket.",
        "copy the whole output of `overlane invite`",
    ),
];
