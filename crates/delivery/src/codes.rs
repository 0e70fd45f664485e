//! The codes of this crate's errors, with their meanings and remedies.

use overlane_core::catalogue::{DISK_OR_DAMAGE, Entry, START, entry};

pub const ENTRIES: &[Entry] = &[
    entry(
        "app/forbidden",
        "The request uses an application's token or handle, and reaches beyond that application's \
         messages. Nothing was changed.",
        "use the application's own namespaces, or the node's socket or `api.token` for anything else",
    ),
    entry(
        "app/invalid",
        "The application's name, budget or list of senders is not valid, its namespaces overlap \
         another's, or the node already has 32 applications.",
        "the error names the cause; `{overlane} app list` shows the declared applications",
    ),
    entry(
        "app/unknown",
        "No application of this name is declared on this node.",
        "check the name with `{overlane} app list`, or declare it with `{overlane} app add NAME`",
    ),
    entry(
        "delivery/backlog_full",
        "A send to many left out this recipient, because its backlog has reached its share of the \
         outbox. The other recipients get the message, and this one keeps its earlier messages.",
        "send it again when the recipient has caught up, or drop its backlog with `{overlane} outbox cancel --to PEER`",
    ),
    entry(
        "delivery/bad_audience",
        "A send to many selects no recipient, or more than 16,384. Nothing was sent.",
        "check `{overlane} member list`, or the tags in `{overlane} contact list`",
    ),
    entry(
        "delivery/bad_file_name",
        "The message's file name is empty, too long, or a path.",
        "give the name alone, without directories",
    ),
    entry(
        "delivery/bad_header",
        "A header is malformed or repeated, or the headers exceed 1 KiB. Nothing was sent.",
        "write NAME=VALUE with a name as in HTTP, and put large values in the body",
    ),
    entry(
        "delivery/bad_id",
        "The text is not a message id.",
        "copy the whole id from the output of `send`, `recv --json`, `{overlane} outbox list` or \
         `{overlane} queue list`",
    ),
    entry(
        "delivery/bad_key",
        "The idempotency key is empty or longer than 256 bytes. Nothing was sent.",
        "use a key of 1 to 256 bytes, such as an order number or a UUID",
    ),
    entry(
        "delivery/bad_namespace",
        "The namespace is too long. Nothing was sent.",
        "choose a shorter namespace; the error states the limit",
    ),
    entry(
        "delivery/bad_ttl",
        "The message's lifetime is zero or longer than 30 days. Nothing was sent.",
        "choose a time in that range, for example `--ttl 12h`",
    ),
    entry(
        "delivery/behind_earlier",
        "A request timed out behind this node's earlier messages to the same destination, such as a \
         large file. Namespaces share one order unless they belong to different applications.",
        "run `{overlane} app add NAME` on both nodes for the requests' namespace, or raise `--timeout`",
    ),
    entry(
        "delivery/behind_shared",
        "The destination is offline, and this message follows one that was sent to many and \
         is too large to be left as mail, so both wait in this node's outbox.",
        "keep this node running until the destination returns, or cancel the earlier message, which `{overlane} outbox list` shows",
    ),
    entry(
        "delivery/clock_unconfirmed",
        "By this machine's clock, the message expired while the node was not running. No peer has \
         confirmed that clock yet, so the message is neither sent nor expired.",
        "check the clock, and link to any node; the message then expires or is sent",
    ),
    entry(
        "delivery/dialling",
        "A request timed out before this node's own dial had an answer. Its destination may be online.",
        "raise `--timeout`; if this persists, run `{overlane} doctor`",
    ),
    entry(
        "delivery/key_reused",
        "The idempotency key already names a different message to this destination. The new \
         message was not sent.",
        "to retry, send the original body and namespace; for a new message, use a new key",
    ),
    entry(
        "delivery/linking",
        "A request timed out while this node was still linking to a peer that had answered its dial.",
        "raise `--timeout`, or keep the node running between requests",
    ),
    entry(
        "delivery/lost",
        "The message was delivered, but the destination's home has since gone back to a time before \
         it. A consumer may have processed it first.",
        "send it again with the same idempotency key; it then arrives under its first id, so a \
         consumer that has processed it can skip it",
    ),
    entry(
        "delivery/no_answer",
        "The destination has a link to this node but has not acknowledged the message yet. The line \
         is slow, or the destination is busy or paused. The message stays in the outbox.",
        "do not resend; if this persists, run `{overlane} doctor peer DID`",
    ),
    entry(
        "delivery/no_queue",
        "The destination runs without a queue store, so it refuses messages and requests. A message \
         stays in the outbox, and a request fails.",
        "do not resend; the destination's program must open its node on a home, with `Node::open`, \
         or call `NodeBuilder::queue_store`",
    ),
    entry(
        "delivery/no_store",
        "The node was built without a queue store, so it has no outbox and no receive queue.",
        "start it with `Node::open`, or call `NodeBuilder::queue_store`",
    ),
    entry(
        "delivery/not_delivered",
        "A program waited for a message's delivery, but the message expired, was cancelled or was rejected.",
        "`{overlane} outbox show ID` shows the state, which says whether the message may have arrived",
    ),
    entry(
        "delivery/not_flushed",
        "The outbox still had pending messages when a flush ran out of time. They stay in the outbox.",
        "do not resend; keep the node running or open it again later, and check that the destination is online",
    ),
    entry(
        "delivery/not_pending",
        "The message cannot be cancelled because it has reached a final state.",
        "`{overlane} outbox show ID` shows that state; a delivered message cannot be recalled",
    ),
    entry(
        "delivery/not_retryable",
        "The outbox has no body to send again. It keeps those of expired and unconfirmed messages \
         until they are discarded, or pending messages or the disk need the room. With a lifetime \
         other than the default of 7 days, it keeps them for 7 days.",
        "`{overlane} outbox show ID` shows the state; if the message did not arrive, send it again, with the same key if it had one",
    ),
    entry(
        "delivery/offline",
        "The destination does not answer. The message stays in the outbox and is retransmitted \
         until it expires.",
        "do not resend; if the destination should be online, run `{overlane} doctor peer DID`",
    ),
    entry(
        "delivery/outbox_full",
        "The outbox, this destination's share of it, or its disk is full. Nothing was sent, so a \
         retry is safe.",
        "wait for deliveries, cancel messages (`{overlane} outbox cancel --to PEER`), free disk space, or raise \
         `outbox.max_bytes` and restart the node",
    ),
    entry(
        "delivery/receiver_conversations",
        "The destination tracks too many senders, or too many new or restored outboxes of this \
         account. The message stays in the outbox.",
        "do not resend; if the destination is reached through a relay, link to it with \
         `{overlane} peer add URL`; otherwise it frees entries that have been idle for 38 days",
    ),
    entry(
        "delivery/receiver_failed",
        "The destination's queue store has failed. The message stays in the outbox.",
        "do not resend; delivery resumes when the destination's operator fixes its disk and \
         restarts it",
    ),
    entry(
        "delivery/receiver_full",
        "This sender's share of the destination's receive queue is full, or the destination's disk \
         is. The message stays in the outbox; a single transaction is refused before admission.",
        "do not resend; delivery resumes when the destination consumes messages, frees disk space or raises `queue.max_bytes`; \
         `overlane doctor` there says how",
    ),
    entry(
        "delivery/refused",
        "The destination does not accept messages from this account. It accepts only its contacts, has blocked the account, or does not list it for this application.",
        "ask its operator to add your DID (`{overlane} id`) as a contact or an allowed sender, then send the message again",
    ),
    entry(
        "delivery/retransmitting",
        "Messages were lost in transit and are being retransmitted.",
        "do not resend; if this persists, check the route with `{overlane} doctor peer DID`",
    ),
    entry(
        "delivery/routed_to_sql",
        "The configuration routes this namespace to SQL, so no other consumer gets its messages.",
        "receive them in the database (docs/guides/postgres-sql.md), or remove the namespace from `postgres.namespaces` in config.toml",
    ),
    entry(
        "delivery/shared_too_large",
        "The destination is offline, and this message to many cannot be left as mail. Above 4 KiB that needs a \
         server, and a team's server takes 256 MiB for all recipients that still lack the message.",
        "keep this node running until the destination returns, or cancel the message and send it to that recipient alone",
    ),
    entry(
        "delivery/store_failed",
        "The store of the outbox and the receive queue is damaged or cannot be written. The node \
         accepts and hands out no messages; senders keep theirs. Do not delete the store.",
        DISK_OR_DAMAGE,
    ),
    entry(
        "delivery/too_large",
        "The body is larger than 60 MB. Nothing was sent.",
        "run `{overlane} share FILE` and send the ticket instead",
    ),
    entry(
        "delivery/too_many_destinations",
        "The outbox tracks 65,536 destinations and cannot add another. Nothing was sent.",
        "cancel messages to destinations that no longer exist, and retry once idle destinations \
         have been evicted",
    ),
    entry(
        "delivery/uncertain",
        "The node stopped or its store failed during the request, which may or may not have taken \
         effect.",
        "once the node is healthy, repeat the request with the same idempotency key (`--id`); a send \
         without a key may arrive twice, so ask the receiver first",
    ),
    entry(
        "delivery/unknown_message",
        "The outbox has no record of this id. Final states are kept for 7 days.",
        "check the id, and that this home sent the message; an unknown id does not mean that the \
         message was lost",
    ),
    entry("node/closed", "The node has shut down.", START),
    entry(
        "request/bad_timeout",
        "The timeout is zero or longer than an hour. Nothing was sent.",
        "choose a time in that range, or send a message and let the answer be another",
    ),
    entry(
        "request/busy",
        "Too many requests wait, at this node or at the destination. No consumer got this one.",
        "retry with backoff, or add consumers",
    ),
    entry(
        "request/failed",
        "The request's handler answered with an error or failed, its reply was too large, or its destination restarted. The handler may have done its work.",
        "correct the request as the reason says, or read the log of the destination's consumer",
    ),
    entry(
        "request/no_consumer",
        "The destination is online, but no program answers requests in this namespace. It deleted the request.",
        "check the namespace, and run `{overlane} recv --exec CMD --reply` there",
    ),
    entry(
        "request/not_waiting",
        "The message has expired, was answered already, or is not a request. No reply was sent.",
        "reply only to requests, and give slow ones a longer timeout",
    ),
    entry(
        "request/offline",
        "The destination did not acknowledge the request, which is withdrawn. A copy may have arrived.",
        "run `{overlane} doctor peer DID`; to wait for an offline node, use `{overlane} send DID TEXT`",
    ),
    entry(
        "request/repeated",
        "A request with this idempotency key was already sent. Its reply is not kept.",
        "use a new key if the request may run again",
    ),
    entry(
        "request/timed_out",
        "No reply came in time. A consumer may have processed the request; none gets it from now on.",
        "raise `--timeout`; unless the error names another cause, check the consumers and the queue of the destination",
    ),
    entry(
        "request/too_large",
        "The request exceeds the budget of the destination's receive queue.",
        "send less, or raise `queue.max_bytes` there",
    ),
    entry(
        "send/reserved_namespace",
        "The namespace is reserved for the node's own protocols.",
        "choose another namespace with --namespace",
    ),
    entry(
        "send/to_itself",
        "A message to this node itself must name it as `self`, cannot bypass the outbox, and gets no receipt.",
        "name another node, or send an ordinary message to `self`",
    ),
    entry(
        "send/unreachable",
        "There is no link or route to the destination.",
        "check the links with `{overlane} peer list`, and connect with `{overlane} join TICKET` \
         or `{overlane} peer add URL`; to reach an offline node, use its did:key",
    ),
    entry(
        "subscription/full",
        "A subscription takes no more posts, because its parked posts or those behind a failing one fill its share of the \
         receive queue, or the disk is nearly full. Later posts wait in the group's log until retention evicts them.",
        "retry or delete the posts of `{overlane} queue list --parked --namespace NAME`, park the failing post that `{overlane} health` names, \
         or free disk space",
    ),
    entry(
        "subscription/invalid",
        "The subscription's name is not valid or belongs to a subscription to another group, or the node \
         already has 256 subscriptions.",
        "the error names the cause; `{overlane} group subscriptions` shows the existing ones",
    ),
    entry(
        "subscription/publish_only",
        "This node has joined the subscription's group again with `--publish-only`, so it fetches no posts.",
        "leave the group, get a new invitation and join without that option, or run `{overlane} group unsubscribe NAME`",
    ),
    entry(
        "subscription/unknown",
        "No subscription of this name exists on this node.",
        "check the name with `{overlane} group subscriptions`",
    ),
];
