//! Refusals by logs at their retention limits.

use super::{Entry, entry};

pub(super) const ENTRIES: &[Entry] = &[
    entry(
        "group/evicted_unconfirmed",
        "This node evicted one of its own posts before a host confirmed it, so the post may not have arrived.",
        "post it again if the group lacks it, and raise the `groups.keep_*` limits of this node",
    ),
    entry(
        "log/below_floor",
        "The post is older than what the log has evicted, so the log cannot tell whether it held the post before.",
        "if `{overlane} group refused GROUP` lists the post, post it again",
    ),
    entry(
        "log/evicted",
        "The log held this post and evicted it. It does not accept the post again.",
        "no action is needed; the `groups.keep_*` limits of a node decide how much it keeps",
    ),
];
