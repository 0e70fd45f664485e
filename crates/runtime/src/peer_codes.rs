//! The codes of the peer's errors, with their meanings and remedies.

use overlane_core::catalogue::{
    DISK_OR_DAMAGE, Entry, FIREWALL, LOGS_CORRUPT, MAY_ARRIVE, NOTHING, PEER_CODE, REFETCH, RESEND,
    RETRIED, START, THEIRS, entry,
};

const DROP: &str = "find unused references with `{overlane} ref list`, and remove them with `{overlane} ref drop \
     NUMBER`";

const NEW_INVITATION: &str = "ask the overlay's owner for a new ticket from `overlane invite`, then run `{overlane} join TICKET`";

const UPGRADE: &str = "upgrade the node that refused the link; only release 0.1.0 rejects this";

pub(crate) const ENTRIES: &[Entry] = &[
    entry(
        "e2e/no_key",
        "A peer opened a session, but its encryption key is unknown. Its account is not Ed25519, \
         and its contact card has not been received.",
        "send it an ordinary sealed message first, which fetches its contact card",
    ),
    entry(
        "group/alone",
        "This node is the group's only host, so there is no other host to sync with.",
        NOTHING,
    ),
    entry(
        "group/asks_full",
        "Too many group requests are waiting for replies from other nodes.",
        "retry when some have finished",
    ),
    entry(
        "group/bad_name",
        "The group name is empty, too long or contains control characters.",
        "use 1 to 64 bytes of text on one line",
    ),
    entry(
        "group/closed",
        "The node or its group worker has stopped.",
        START,
    ),
    entry(
        "group/evicted_unconfirmed",
        "This node evicted one of its own posts before a host confirmed it, so the post may not have arrived.",
        "post it again if the group lacks it, and raise `groups.keep_posts`, `groups.keep_max_bytes` \
         or `groups.keep_ms` on this node",
    ),
    entry(
        "group/full",
        "The node has reached its limit of 1,024 groups.",
        "leave a group with `{overlane} group leave GROUP`",
    ),
    entry(
        "group/in_already",
        "The account is already in the group.",
        NOTHING,
    ),
    entry(
        "group/known_already",
        "This node has already joined the group.",
        "find its local name with `{overlane} group list`",
    ),
    entry(
        "group/member_key_unknown",
        "The owner was restored from a backup and lacks the public key of a member who was added \
         after it.",
        "invite that member again by its did:key, or remove it; `{overlane} group list --json` \
         lists the members",
    ),
    entry(
        "group/name_taken",
        "Another group on this node already has that name.",
        "choose another name; when joining, use `{overlane} group join TICKET --name NAME`",
    ),
    entry(
        "group/no_answer",
        "The group's host did not reply in time.",
        "check that the host is running and has joined the group; the node retries automatically",
    ),
    entry(
        "group/no_roster",
        "The node has joined the group but has not received the member list from a host yet.",
        "wait until a host is reachable; `{overlane} group list` shows the last error",
    ),
    entry(
        "group/no_sealing_key",
        "The group key cannot be encrypted to this type of account.",
        "use an Ed25519 account, the default of `overlane init`",
    ),
    entry(
        "group/no_store",
        "The node was built without a group store, so groups are disabled.",
        "start it with `Node::open`, or call `NodeBuilder::logs_store`",
    ),
    entry(
        "group/not_a_host",
        "This node's copy of the roster does not list that node as a host.",
        "list the hosts with `{overlane} group list`; if the host was just added, run `{overlane} \
         group sync GROUP` first",
    ),
    entry(
        "group/not_here",
        "The host refused the request because its roster does not list this node.",
        "ask the group's owner whether this node is still a member",
    ),
    entry(
        "group/not_in",
        "The account is not in the group.",
        "list the members with `{overlane} group list --json`",
    ),
    entry(
        "group/not_known",
        "This node has not joined the group, or has left it.",
        "join it with `{overlane} group join TICKET`",
    ),
    entry(
        "group/not_owner",
        "Only the group's owner can add or remove members.",
        "ask the owner to make the change",
    ),
    entry(
        "group/owner_stays",
        "The owner cannot leave while the group has other members, because nobody else can change \
         the roster.",
        "remove them first with `{overlane} group remove GROUP DID`",
    ),
    entry(
        "group/posts_waiting",
        "Too many posts are waiting for the group's host to confirm them. The new post was not \
         accepted.",
        "retry when the host is reachable, or switch to another host with `{overlane} group sync \
         GROUP --host DID`",
    ),
    entry(
        "group/store_corrupt",
        "A record in the group store is corrupt.",
        LOGS_CORRUPT,
    ),
    entry(
        "group/store_failed",
        "The group store is damaged or cannot be written, so groups are unavailable.",
        DISK_OR_DAMAGE,
    ),
    entry(
        "group/store_unreadable",
        "The group store cannot be read.",
        "check the permissions of the home's `groups` directory, then run `{overlane} store verify`",
    ),
    entry(
        "group/too_many_posts",
        "The request contains more than 1,024 posts.",
        "split it into smaller requests",
    ),
    entry(
        "group/unreachable",
        "The group's host is unreachable.",
        "diagnose the route with `{overlane} doctor peer DID`",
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
        "read the waiting mail with `{overlane} recv` or `{overlane} inbox take --all`",
    ),
    entry(
        "inbox/empty",
        "There is no unread mail on this node.",
        "check the holders for new mail with `{overlane} inbox list --fetch`",
    ),
    entry(
        "inbox/holding_off",
        "A node declined to hold mail, because its operator set `inbox.hold = \"off\"`. The recipient's other holders are still asked.",
        "no action needed if another node holds the mail; otherwise the outbox keeps the message until the recipient is online",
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
        "leaf/cannot_host",
        "The ticket invites this node to host a group, but a leaf hosts only the groups that it created.",
        "ask the owner to remove this node and invite it without --host, or set `role` to \"ring\"",
    ),
    entry(
        "leaf/full",
        "A ring node has reached its limit of linked leaves, which is half of its `links.max`, or of registered leaves. The leaf retries after 30 seconds.",
        "join through another node, or ask that node's operator to raise `links.max`",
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
        "link/crossed",
        "Both nodes dialled each other at once, and the peer's offer took precedence.",
        "no action needed; the link opens automatically",
    ),
    entry(
        "link/handshakes_full",
        "Too many link handshakes are in progress.",
        "retry later",
    ),
    entry(
        "link/itself",
        "The URL points to this node.",
        "use another node's URL",
    ),
    entry(
        "link/links_full",
        "The node has reached its link limit.",
        "raise `links.max`, or remove a peer with `{overlane} peer drop URL`",
    ),
    entry(
        "link/mixed_content",
        "A page served over HTTPS was given the http URL of a node on another machine. Browsers block such requests.",
        "put the node behind an HTTPS reverse proxy, and make the ticket with `overlane invite --url` and that URL",
    ),
    entry(
        "link/not_a_node",
        "The server at the URL is not an Overlane node.",
        "use the URL that `overlane run` prints on the other node, and check any proxy in between",
    ),
    entry(
        "link/not_opened",
        "The peer accepted the offer, but the connection could not be established.",
        FIREWALL,
    ),
    entry(
        "link/other_signer",
        "The offer or answer was signed by an unexpected node, so no link was opened.",
        THEIRS,
    ),
    entry(
        "link/payload_violation",
        "The peer sent an invalid payload, so this node closed the link.",
        THEIRS,
    ),
    entry(
        "link/refused_by_peer",
        "The other node refused the link.",
        PEER_CODE,
    ),
    entry(
        "link/replaced",
        "The link was replaced by a newer link to the same peer.",
        NOTHING,
    ),
    entry(
        "link/share_full",
        "One source address has used its share of the node's links or handshakes.",
        "retry later; behind a reverse proxy, list the proxy in `http.trusted_proxies` on the \
         refusing node",
    ),
    entry("link/shutting_down", "The node is shutting down.", START),
    entry(
        "link/unknown",
        "The link is closed or does not exist.",
        "list the open links with `{overlane} status`",
    ),
    entry(
        "link/unreachable",
        "Nothing answers at the URL.",
        "check that the other node is running, and that its `listen` address is reachable from \
         this machine",
    ),
    entry(
        "link/url",
        "The text is not a valid node URL.",
        "use http://HOST:PORT or https://HOST/PATH",
    ),
    entry(
        "overlay/already_joined",
        "The node belongs to a different private overlay from the one in the invitation or `overlay.owner`. A node is in one overlay at a time.",
        "use another home with --home, or stop the node and run `{overlane} member leave`",
    ),
    entry(
        "overlay/bad_terms",
        "The invitation's lifetime or number of uses is out of range.",
        "give --expires between 1s and 365d, and --uses between 1 and 1024",
    ),
    entry(
        "overlay/forged_roster",
        "A member sent a roster that the overlay's owner did not sign. It was ignored.",
        "tell the owner, who can remove that member",
    ),
    entry(
        "overlay/full",
        "The private overlay has reached its member limit. The invitation was not used up.",
        "ask the owner to remove a member with `overlane member remove DID`",
    ),
    entry(
        "overlay/invitation_expired",
        "The invitation's lifetime has passed.",
        NEW_INVITATION,
    ),
    entry(
        "overlay/invitation_revoked",
        "The owner revoked the invitation, removed an account that it admitted, or was restored from a backup.",
        NEW_INVITATION,
    ),
    entry(
        "overlay/invitation_used",
        "The invitation has already admitted as many accounts as it allows.",
        NEW_INVITATION,
    ),
    entry(
        "overlay/is_owner",
        "An overlay cannot exist without its owner.",
        "to run an open node as well, create another home with `overlane --home DIR init`",
    ),
    entry(
        "overlay/not_member",
        "One node is in a private overlay and the named account is not a member of it. Its links, messages and mail are refused.",
        "the overlay's owner runs `overlane invite`, and the named account runs `overlane join TICKET`",
    ),
    entry(
        "overlay/not_owner",
        "Only the owner of a private overlay can invite, revoke and remove.",
        "run the command on the owner's node; `{overlane} member list` shows the owner",
    ),
    entry(
        "overlay/not_private",
        "The node is in an open network, which has no members. Its tickets do not expire and anyone can use them.",
        "create a private overlay in a new home with `overlane --home DIR init --private`",
    ),
    entry(
        "overlay/not_saved",
        "The home's `membership` file or `config.toml` could not be written, so the change was not made.",
        "free disk space or correct the permissions, then repeat the command",
    ),
    entry(
        "overlay/other_overlay",
        "The two nodes belong to different private overlays.",
        "stop dialling that node with `{overlane} peer drop URL`, or join its overlay from another home",
    ),
    entry(
        "overlay/removed",
        "The overlay's owner removed the named account. Its links, messages and mail are refused.",
        "the account needs a ticket that the owner issues after the removal; or its operator can make it an open node with `overlane stop`, then `overlane member leave`",
    ),
    entry(
        "overlay/too_many_invitations",
        "The owner has reached the limit of unused invitations.",
        "list them with `{overlane} member list`, and revoke one with `{overlane} member revoke ID`",
    ),
    entry(
        "overlay/unavailable",
        "The owner's node could not sign or save an admission. The invitation was not used up.",
        "ask the owner to run `overlane doctor`; this node keeps dialling",
    ),
    entry(
        "overlay/unknown_invitation",
        "The owner has no invitation with that id. It may have been revoked already.",
        "see the ids with `{overlane} member list`",
    ),
    entry(
        "overlay/unknown_member",
        "The account was never admitted to this overlay.",
        "see the members with `{overlane} member list`",
    ),
    entry(
        "overlay/unreadable",
        "The home's `membership` file is damaged, is from a newer release, or is for another account or network. The node does not start, so that it never runs as an open node.",
        "correct `network` or upgrade if the message says so; if the file is damaged, check that config.toml sets overlay.owner and move the file away: the node refetches the roster from a member, and until then does not know of removals",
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
        "policy/refused_sender",
        "This node refused a message because its sender is blocked, or is not a contact while `accept` is \"contacts\". The sender was notified.",
        "to accept that sender, use `{overlane} contact add NAME DID` or `{overlane} contact unblock DID`",
    ),
    entry(
        "receipt/unavailable",
        "A browser node asked for a receipt, but the message was not delivered or was sent without the receipt option, or its destination did not answer.",
        "send with the receipt option, and ask for the receipt soon after delivery, while the destination is online",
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
        "refs/exports_full",
        "The node has reached its limit of exported services.",
        "find unused ones with `{overlane} ref list`, then revoke and drop them",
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
        "check that it has a reference store and free disk space; release 0.1.0 also needs a \
         direct link",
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
        "refs/not_kept",
        "No stored reference has that number.",
        "list the references with `{overlane} ref list`",
    ),
    entry(
        "refs/note_too_long",
        "The note attached to a stored reference is too long.",
        "shorten the note; the error states the limit",
    ),
    entry(
        "refs/peers_full",
        "The node shares references with the maximum number of peers.",
        DROP,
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
        "The call hit a limit on the way to the reference or at its service.",
        "retry later; if this persists, make fewer or smaller calls",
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
        "relay/declined",
        "A node did not forward a message, because of its `relay` settings. The sender sees `route/congested` and dials the destination directly.",
        "no action needed if the direct link opens; otherwise add the destination, or a node that relays, with `{overlane} peer add URL`",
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
        "sdp/candidate",
        "The session description has a malformed ICE candidate.",
        UPGRADE,
    ),
    entry(
        "sdp/candidate_name",
        "An ICE candidate has a host name instead of an IP address.",
        UPGRADE,
    ),
    entry(
        "sdp/candidate_reach",
        "An ICE candidate's address is not reachable from this node.",
        "check that both machines have a network address, and that `links.bind` is not a loopback \
         address",
    ),
    entry(
        "sdp/candidate_transport",
        "An ICE candidate uses a transport other than UDP.",
        UPGRADE,
    ),
    entry(
        "sdp/fingerprint_kind",
        "The certificate fingerprint is not SHA-256.",
        THEIRS,
    ),
    entry(
        "sdp/fingerprints",
        "The session description does not have exactly one certificate fingerprint.",
        THEIRS,
    ),
    entry(
        "sdp/ice_credentials",
        "The session description does not have exactly one ICE username fragment and password.",
        THEIRS,
    ),
    entry(
        "sdp/listens",
        "The session description has a duplicate or invalid signalling port.",
        THEIRS,
    ),
    entry(
        "sdp/no_candidate",
        "The session description has no ICE candidates.",
        UPGRADE,
    ),
    entry(
        "sdp/not_a_line",
        "A line of the session description is not in the form type=value.",
        THEIRS,
    ),
    entry(
        "sdp/sections",
        "The session description has a media section other than one for data channels.",
        THEIRS,
    ),
    entry(
        "sdp/too_long",
        "The session description exceeds 16 KiB.",
        THEIRS,
    ),
    entry(
        "sdp/too_many_candidates",
        "The session description has too many ICE candidates.",
        UPGRADE,
    ),
    entry(
        "sdp/too_many_lines",
        "The session description has too many lines.",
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
        "ask the sender to send it without --plain",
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
        "use a file written by `{overlane} send DID TEXT --keep FILE`",
    ),
    entry(
        "send/too_many_pending",
        "Too many sends are in flight, in total or to this destination. This one was not sent.",
        "retry when some have finished",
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
    entry("transport/closed", "The connection is closed.", RETRIED),
    entry(
        "transport/closed_by_peer",
        "The peer closed the connection.",
        RETRIED,
    ),
    entry(
        "transport/foreign_channel",
        "The peer opened an unexpected data channel or broke the WebSocket framing.",
        THEIRS,
    ),
    entry(
        "transport/lost",
        "The connection was lost: the peer stopped responding, the path carried no data, or this \
         machine's address changed.",
        "check the network; the node reconnects automatically",
    ),
    entry(
        "transport/message_too_long",
        "A transport message exceeds the frame size limit.",
        NOTHING,
    ),
    entry(
        "transport/negotiation",
        "WebRTC negotiation failed.",
        RETRIED,
    ),
    entry(
        "transport/open",
        "A local socket or connection could not be created.",
        "check the open file limit with `ulimit -n`, and that `links.bind` and `links.ports` \
         allow binding a UDP port",
    ),
    entry(
        "transport/relayed",
        "The link would use a TURN relay, but `links.require` is \"direct\". The peer is reached \
         through other nodes instead.",
        "to allow relayed links, set `links.require` to \"any\"",
    ),
    entry(
        "transport/send_deadline",
        "Sending timed out because the peer stopped reading.",
        "check whether the peer is stuck; the node reconnects automatically",
    ),
    entry(
        "transport/vanished",
        "The peer's process exited without closing the link. The last frames sent may be lost.",
        RESEND,
    ),
    entry(
        "transport/wrong_certificate",
        "The peer's certificate or WebSocket key does not match its signed offer or answer. \
         Nothing was sent.",
        "check the network path for a proxy or an attacker that intercepts the connection",
    ),
];
