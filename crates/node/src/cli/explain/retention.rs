//! Refusals by logs at their retention limits.

use super::{Entry, entry};

pub(super) const ENTRIES: &[Entry] = &[
    entry(
        "group/evicted_unconfirmed",
        "This node evicted one of its own posts before a host confirmed it, so the post may not have arrived.",
        "post it again if the group lacks it, and raise `groups.keep_posts`, `groups.keep_max_bytes` \
         or `groups.keep_ms` on this node",
    ),
    entry(
        "log/below_floor",
        "The post is older than what the log has evicted, so the log cannot tell whether it held the post before.",
        "if `{overlane} group refused GROUP` lists the post, post it again",
    ),
    entry(
        "log/evicted",
        "The log held this post and evicted it. It does not accept the post again.",
        "no action needed; `groups.keep_posts`, `groups.keep_max_bytes` and `groups.keep_ms` set how \
         much a node keeps",
    ),
];
