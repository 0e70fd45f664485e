//! The codes of this crate's errors, with their meanings and remedies.

use overlane_core::catalogue::{Entry, THEIRS, entry};

pub const ENTRIES: &[Entry] = &[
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
        "signal/foreign_origin",
        "A web page tried to reach an open node through loopback, and its origin is neither local nor listed.",
        "if the page is yours, add its origin to `http.allowed_origins`; behind a reverse proxy, make the proxy set X-Forwarded-For",
    ),
    entry(
        "signal/late_request",
        "The offer did not arrive in time.",
        "check the network and retry",
    ),
    entry(
        "signal/no_upgrade",
        "A WebSocket request arrived without the upgrade headers or the subprotocol.",
        "make the reverse proxy forward the Upgrade and Connection headers over HTTP/1.1; see \
         docs/guides/networks.md",
    ),
    entry(
        "signal/websocket_off",
        "The dialled node does not accept WebSocket links.",
        "allow UDP between the nodes, or set `links.websocket` to \"fallback\" on that node",
    ),
];
