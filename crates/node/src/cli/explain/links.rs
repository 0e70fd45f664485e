//! Errors of signalling, links and transports.

use super::remedies::{CLOCKS, NETWORK, PEER_CODE, RESEND, RETRIED, START};
use super::{Entry, NOTHING, THEIRS, entry};

const FIREWALL: &str =
    "allow UDP between the two nodes, or WebSockets on the signalling port; the dial is retried";

const UPGRADE: &str = "upgrade the node that refused the link; only release 0.1.0 rejects this";

pub(super) const ENTRIES: &[Entry] = &[
    entry(
        "ice/refused",
        "A TURN server refused to relay for this node. Links are attempted without it.",
        "check the username and credential in `ice.servers`, and the server's log",
    ),
    entry(
        "ice/unreachable",
        "A STUN or TURN server's name did not resolve, or the server did not reply. Links are \
         attempted without it.",
        "check its URL in `ice.servers`, and that the firewall allows UDP to it",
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
        "link/crossed",
        "Both nodes dialled each other at once, and the peer's offer took precedence.",
        "no action needed; the link opens automatically",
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
        "link/handshakes_full",
        "Too many link handshakes are in progress.",
        "retry later",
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
        "link/payload_violation",
        "The peer sent an invalid payload, so this node closed the link.",
        THEIRS,
    ),
    entry(
        "link/peer_gone",
        "The peer did not answer a keepalive probe for 45 seconds.",
        "check that it is running and online; the node reconnects automatically",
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
        "link/wrong_channel",
        "A link control frame arrived on the wrong channel.",
        THEIRS,
    ),
    entry(
        "link/wrong_network",
        "The other node belongs to a different network.",
        NETWORK,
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
        "signal/broken_request",
        "The connection closed before the whole offer arrived.",
        "check the network; the dialling node retries automatically",
    ),
    entry(
        "signal/content_type",
        "The offer's content type is not application/cbor.",
        THEIRS,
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
        "signal/late_request",
        "The offer did not arrive in time.",
        "check the network and retry",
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
        "signal/no_upgrade",
        "A WebSocket request arrived without the upgrade headers or the subprotocol.",
        "make the reverse proxy forward the Upgrade and Connection headers over HTTP/1.1; see \
         docs/proxies.md",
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
        "signal/websocket_off",
        "The dialled node does not accept WebSocket links.",
        "allow UDP between the nodes, or set `links.websocket` to \"fallback\" on that node",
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
        "transport/send_deadline",
        "Sending timed out because the peer stopped reading.",
        "check whether the peer is stuck; the node reconnects automatically",
    ),
    entry(
        "transport/relayed",
        "The link would use a TURN relay, but `links.require` is \"direct\". The peer is reached \
         through other nodes instead.",
        "to allow relayed links, set `links.require` to \"any\"",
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
