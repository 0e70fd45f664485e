//! Errors of the leaf role.

use super::{Entry, entry};

pub(super) const ENTRIES: &[Entry] = &[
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
];
