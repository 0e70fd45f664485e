//! The operator's rate limits on inbound messages.
//!
//! Direct traffic is limited by backpressure (`throttle`), which loses nothing. Relayed traffic
//! shares its lane with other origins, so the replay engine refuses the excess instead. Both
//! limits are announced to senders (`announce`), which pace themselves before they sign.

mod announce;
mod pause;
mod throttle;

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use overlane_core::Did;
use overlane_core::lane::{QuotaHint, QuotaNotice};
use overlane_core::replay::{QuotaLimits, RelayedLimits};

use crate::Peer;

use announce::Announcements;
pub use announce::QUOTA_NAMESPACE;
pub(crate) use announce::QuotaSubsystem;
use throttle::Throttle;

/// The sustained rate at which one origin may send messages of one traffic class.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Quota {
    /// Messages per second; `None` for no limit.
    pub messages_per_s: Option<NonZeroU32>,
    /// Bytes per second; `None` for no limit.
    pub bytes_per_s: Option<NonZeroU32>,
}

impl Quota {
    /// No limit: the default for directly linked peers.
    pub const UNLIMITED: Self = Self::per_second(0, 0);

    /// 256 messages and 4 MiB per second: the default for relayed origins.
    pub const RELAYED: Self = Self::per_second(256, 4 << 20);

    /// A quota with these rates. Zero means no limit.
    pub const fn per_second(messages: u32, bytes: u32) -> Self {
        Self {
            messages_per_s: NonZeroU32::new(messages),
            bytes_per_s: NonZeroU32::new(bytes),
        }
    }

    /// Its form on a direct link. The burst is one second's worth, and fits the largest message.
    pub fn direct_hint(self) -> QuotaHint {
        let [messages_per_s, bytes_per_s] =
            [self.messages_per_s, self.bytes_per_s].map(|it| it.map_or(u32::MAX, NonZeroU32::get));
        QuotaHint {
            messages_per_s,
            burst_messages: messages_per_s,
            bytes_per_s,
            burst_bytes: bytes_per_s.max(QuotaHint::default().burst_bytes),
        }
    }

    /// The burst is never below the default, which a sender assumes until it gets a notice.
    fn relayed_hint(self) -> QuotaHint {
        let mut hint = self.direct_hint();
        hint.burst_messages = hint.burst_messages.max(QuotaHint::default().burst_messages);
        hint
    }
}

/// All the quotas of a node. They do not apply to the control class, whose quota is fixed.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Quotas {
    /// For messages that arrive on their origin's own link.
    pub direct: Quota,
    /// For forwarded messages and mail.
    pub relayed: Quota,
    /// Replaces both for these origins.
    pub peers: BTreeMap<Did, Quota>,
}

impl Default for Quotas {
    fn default() -> Self {
        Self {
            direct: Quota::UNLIMITED,
            relayed: Quota::RELAYED,
            peers: BTreeMap::new(),
        }
    }
}

impl Quotas {
    fn direct_for(&self, origin: Did) -> Quota {
        *self.peers.get(&origin).unwrap_or(&self.direct)
    }

    fn notice_for(&self, origin: Did) -> QuotaNotice {
        let relayed = self.peers.get(&origin).unwrap_or(&self.relayed);
        QuotaNotice::new(
            self.direct_for(origin).direct_hint(),
            relayed.relayed_hint(),
        )
    }
}

/// The peer's state for quotas.
#[derive(Debug, Default)]
pub(crate) struct QuotaState {
    own: Option<Quotas>,
    throttle: Throttle,
    pub(crate) pauses: pause::Pauses,
    announcements: Announcements,
}

impl QuotaState {
    /// Whether direct traffic is limited by backpressure alone.
    pub(crate) fn has_direct_quota(&self) -> bool {
        self.own.is_some()
    }

    /// The limits for all other traffic of an origin.
    pub(crate) fn relayed_limits(&self, origin: Did) -> QuotaLimits {
        self.own.as_ref().map_or(QuotaLimits::DEFAULT, |own| {
            limits_of(own.notice_for(origin).relayed)
        })
    }
}

impl Peer {
    /// Applies the operator's quotas. Call it before the first link, and put
    /// `quotas.direct.direct_hint()` in each link's HELLO. Without this call, every stream has the
    /// quota [`QuotaLimits::DEFAULT`] on every route.
    pub fn set_quotas(&mut self, quotas: Quotas) {
        let mut relayed = RelayedLimits::default();
        relayed.default = limits_of(quotas.relayed.relayed_hint());
        for (&origin, quota) in &quotas.peers {
            relayed
                .origins
                .insert(origin, limits_of(quota.relayed_hint()));
        }
        self.engine.set_relayed_limits(relayed);
        self.quota.own = Some(quotas);
    }
}

/// A hint may come from another node, so it is raised until every message can eventually pass.
pub(crate) fn limits_of(hint: QuotaHint) -> QuotaLimits {
    QuotaLimits {
        messages_per_s: hint.messages_per_s.max(1).into(),
        burst_messages: hint.burst_messages.max(1).into(),
        bytes_per_s: hint.bytes_per_s.max(1).into(),
        burst_bytes: u64::from(hint.burst_bytes).max(QuotaLimits::DEFAULT.burst_bytes),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_relayed_default_is_the_quota_that_senders_assume() {
        assert_eq!(Quota::RELAYED.relayed_hint(), QuotaHint::default());
        assert_eq!(limits_of(QuotaHint::default()), QuotaLimits::DEFAULT);
        // The default hint in a HELLO identifies a node without backpressure.
        assert_ne!(Quota::RELAYED.direct_hint(), QuotaHint::default());
    }
}
