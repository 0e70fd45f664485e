//! Builder methods for the resources that a node grants to others.

use std::time::Duration;

use overlane_core::Did;
use overlane_core::mail::MAIL_LIFE_MAX_MS;
use overlane_home::MAIL_LIFE_MIN_MS;

use crate::{NodeBuilder, Quota, Quotas};

impl NodeBuilder {
    /// Limits each directly linked peer; unlimited by default. A faster sender is slowed down, and
    /// its messages are not dropped.
    pub fn direct_quota(mut self, quota: Quota) -> Self {
        self.quotas.direct = quota;
        self
    }

    /// Limits each origin whose messages other nodes forward; [`Quota::RELAYED`] by default. The
    /// quota is announced to senders, and the excess is refused.
    pub fn relayed_quota(mut self, quota: Quota) -> Self {
        self.quotas.relayed = quota;
        self
    }

    /// Replaces the direct and the relayed quota for one peer.
    pub fn peer_quota(mut self, peer: Did, quota: Quota) -> Self {
        self.quotas.peers.insert(peer, quota);
        self
    }

    /// Whether this node forwards other nodes' messages; it does by default. Ring messages are
    /// always forwarded, so a sender that is declined can link to its destination directly.
    pub fn relay(mut self, enabled: bool) -> Self {
        self.relaying.enabled = enabled;
        self
    }

    /// Limits what this node forwards for all other nodes together; unlimited by default.
    pub fn relay_limit(mut self, limit: Quota) -> Self {
        self.relaying.quota = limit;
        self
    }

    /// Whether this node holds new mail for offline peers; it does by default. It receives its own
    /// mail either way.
    pub fn hold_mail(mut self, enabled: bool) -> Self {
        self.holds_mail = enabled;
        self
    }

    /// Replaces all quotas.
    pub fn quotas(mut self, quotas: Quotas) -> Self {
        self.quotas = quotas;
        self
    }

    /// How many mails this node keeps for one offline member while it is a server of a private overlay: at most 4,096.
    /// Zero selects the default, as for the setting `inbox.copies`.
    pub fn inbox_copies(mut self, mails: u64) -> Self {
        self.setup.copies_max = mails;
        self
    }

    /// How long this node holds new mail for an offline peer; one day by default. The value is
    /// clamped to between 10 minutes and 7 days.
    pub fn inbox_lifetime(mut self, lifetime: Duration) -> Self {
        let lifetime_ms = u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX);
        self.setup.mail_lifetime_ms = lifetime_ms.clamp(MAIL_LIFE_MIN_MS, MAIL_LIFE_MAX_MS);
        self
    }
}
