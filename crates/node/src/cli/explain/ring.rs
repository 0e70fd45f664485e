//! Errors of the ring, routing and invitation tickets.

use super::remedies::{PEER_CODE, RESEND, RETRIED};
use super::{Entry, THEIRS, entry};

pub(super) const ENTRIES: &[Entry] = &[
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
        "ring/offers_full",
        "Too many link offers are waiting for this node's answer.",
        RETRIED,
    ),
    entry(
        "ring/other_answer",
        "A reply does not match the type of its request.",
        THEIRS,
    ),
    entry(
        "ring/slots_full",
        "The node has no free slot for a link that the ring does not require. Messages are routed \
         through other nodes instead.",
        "to allow more direct links, raise `links.max` on that node",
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
        "route/no_progress",
        "A peer forwarded a message away from its destination, so its link was closed.",
        THEIRS,
    ),
    entry(
        "ticket/malformed",
        "The text is not a complete invitation ticket.",
        "copy the whole output of `overlane invite`",
    ),
    entry(
        "ticket/no_url",
        "This node has no URL that others could use to join.",
        "provide one with `{overlane} invite --url URL`",
    ),
    entry(
        "ticket/other_network",
        "The ticket belongs to a different network.",
        "use a node on that network, or create one with `overlane --home DIR init --network \
         NUMBER`",
    ),
    entry(
        "ticket/own",
        "The ticket was issued by this node.",
        "run `overlane join TICKET` on the other node",
    ),
    entry(
        "route/unknown_report",
        "A delivery failure was reported for a message that this node did not send recently.",
        THEIRS,
    ),
];
