//! The codes of this crate's errors, with their meanings and remedies.

use overlane_core::catalogue::{
    Entry, FIREWALL, NOTHING, PEER_CODE, RESEND, RETRIED, START, THEIRS, entry,
};

pub const ENTRIES: &[Entry] = &[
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
        "raise that node's `links.max`, or its `leaves.max` for leaves, or remove a peer with `{overlane} peer drop URL`",
    ),
    entry(
        "link/mixed_content",
        "A page served over HTTPS was given the http URL of a node on another machine. Browsers block such requests.",
        "put the node behind an HTTPS reverse proxy, and use a ticket from `overlane invite --url URL` there",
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
        "One source address has used its share of the node's links or handshakes: at most half of `links.max` plus `leaves.max`. Members of a private overlay are not counted by address.",
        "retry later; on the refusing node, raise `leaves.max`, or list its reverse proxy in \
         `http.trusted_proxies`",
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
        "sdp/candidate_reach",
        "An ICE candidate's address is not reachable from this node.",
        "check that both machines have a network address, and that `links.bind` is not a loopback \
         address",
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
        "sdp/too_many_lines",
        "The session description has too many lines.",
        THEIRS,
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
