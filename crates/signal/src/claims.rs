//! Forwarded claims: a server passes a newcomer's offer to the issuer of its ticket, and returns the issuer's answer inside
//! its own.
//!
//! The newcomer signs the offer, and the issuer signs an answer to exactly that offer. The server can change neither.

use std::time::Duration;

use overlane_core::ordered::OrderedMap;
use overlane_core::replay::{Bucket, QuotaLimits};
use overlane_core::ring::RingError;
use overlane_core::signal::Source;
use overlane_core::wire::bounds::SIGNAL_MAX_BYTES;
use overlane_core::{Coded, Did};
use overlane_policy::membership::Denied;

use crate::HANDSHAKES_DEFAULT_MAX;
use crate::error::LinkError;

/// Precedes the offer in a ring request, so that the issuer judges it and opens no link.
const MARKER: &[u8] = b"OvCl";

/// Precedes the issuer's answer, in hexadecimal.
const ATTRIBUTE: &str = "a=x-overlane-admission:";

/// The description of an offer or answer that opens no link.
pub const NO_LINK: &str = "v=0";

/// The most claims that wait for their issuers. Each holds a handshake slot, and the other slots stay free for members.
pub const FORWARDED_MAX: usize = HANDSHAKES_DEFAULT_MAX / 2;

/// How long a server waits for an issuer. The newcomer's request must outlast it.
pub const FORWARD_DEADLINE: Duration = Duration::from_millis(crate::SIGNAL_DEADLINE_MS / 2);

/// What a server forwards in all. Only the issuer can tell a claim from a forgery, so this protects the issuer's line.
const TOTAL: QuotaLimits = QuotaLimits {
    messages_per_s: 32,
    burst_messages: 256,
    bytes_per_s: 64 << 10,
    burst_bytes: 512 << 10,
};

/// What it forwards for one address, behind which a whole site may enrol.
const PER_SOURCE: QuotaLimits = QuotaLimits {
    messages_per_s: 4,
    burst_messages: 64,
    bytes_per_s: 8 << 10,
    burst_bytes: 128 << 10,
};

/// The most addresses with a record. A further one replaces another, and [`TOTAL`] still applies.
const SOURCES_MAX: usize = 1_024;

/// The ring request that asks for a verdict on `offer`. `None` if it would be too large.
pub fn request(offer: &[u8]) -> Option<Vec<u8>> {
    Some([MARKER, offer].concat()).filter(|request| request.len() <= SIGNAL_MAX_BYTES)
}

/// The offer in a [`request`], or `None` for any other bytes.
pub fn offer_in(request: &[u8]) -> Option<&[u8]> {
    request.strip_prefix(MARKER)
}

/// Appends the issuer's encoded answer to a server's description.
pub fn attach(sdp: String, admission: Option<&[u8]>) -> String {
    match admission {
        Some(answer) => format!(
            "{}\r\n{ATTRIBUTE}{}\r\n",
            sdp.trim_end(),
            hex::encode(answer)
        ),
        None => sdp,
    }
}

/// The issuer's unverified answer in a server's description. A malformed one counts as none.
pub fn extract(sdp: &str) -> Option<Vec<u8>> {
    hex::decode(sdp.lines().find_map(|line| line.strip_prefix(ATTRIBUTE))?).ok()
}

/// What a server tells `newcomer` when the request to `issuer` has failed.
pub fn denial(error: &LinkError, newcomer: Did, issuer: Did) -> Denied {
    let LinkError::Ring(RingError::Declined { code, .. }) = error else {
        return Denied::IssuerOffline(issuer);
    };
    let verdicts = [
        Denied::NotMember(newcomer),
        Denied::Removed(newcomer),
        Denied::InvitationExpired,
        Denied::InvitationUsed,
        Denied::InvitationRevoked,
        Denied::Full,
    ];
    let verdict = verdicts.into_iter().find(|known| known.code() == code);
    verdict.unwrap_or(Denied::Unavailable)
}

/// Limits the rate at which a server forwards claims.
#[derive(Debug, Default)]
pub struct ForwardingQuota {
    total: Option<Bucket>,
    sources: OrderedMap<Source, Bucket>,
}

impl ForwardingQuota {
    /// Charges a request of `bytes`, and returns whether it may be sent. A refused one costs nothing.
    pub fn take(&mut self, source: Source, bytes: usize, steady_ms: u64) -> bool {
        let known = self.sources.get(&source).copied();
        let mut own = known.unwrap_or(Bucket::full(&PER_SOURCE, steady_ms));
        let total = self.total.get_or_insert(Bucket::full(&TOTAL, steady_ms));
        let bytes = bytes as u64;
        let has_share = source == Source::Local || own.take(&PER_SOURCE, bytes, steady_ms).is_ok();
        if !has_share || total.take(&TOTAL, bytes, steady_ms).is_err() {
            return false;
        }
        if known.is_none() && self.sources.len() >= SOURCES_MAX {
            self.sources.pop_first();
        }
        self.sources.insert(source, own);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(number: u32) -> Source {
        Source::V4(number.to_be_bytes())
    }

    #[test]
    fn law_a_flood_from_one_address_leaves_room_for_a_newcomer() {
        let mut quota = ForwardingQuota::default();
        let mut flooded = 0;
        for now_ms in 0..60_000 {
            flooded += u64::from(quota.take(address(1), 1_000, now_ms));
            if now_ms % 2_000 == 0 {
                assert!(quota.take(address(2), 2_000, now_ms), "at {now_ms}");
            }
        }
        assert_eq!(flooded, 64 + 4 * 60 - 1);
    }

    #[test]
    fn law_a_flood_from_many_addresses_is_bounded_in_bytes_and_memory() {
        for size in [500, SIGNAL_MAX_BYTES] {
            let mut quota = ForwardingQuota::default();
            let passed = (0..60_000).filter(|&at| quota.take(address(at), size, at.into()));
            let count = passed.count() as u64;
            assert!(count > 0 && count <= TOTAL.burst_messages + 60 * TOTAL.messages_per_s);
            assert!(count * size as u64 <= TOTAL.burst_bytes + 60 * TOTAL.bytes_per_s);
            assert!(quota.sources.len() <= SOURCES_MAX);
        }
    }

    #[test]
    fn golden_a_request_and_an_admission_are_marked() {
        assert_eq!(request(b"x").as_deref(), Some(&b"OvClx"[..]));
        assert_eq!(offer_in(b"OvClx"), Some(&b"x"[..]));
        assert_eq!(offer_in(b"\x86x"), None);
        assert_eq!(request(&[0; SIGNAL_MAX_BYTES]), None);
        let sdp = attach("v=0\r\n".to_owned(), Some(&[1, 255]));
        assert_eq!(sdp, "v=0\r\na=x-overlane-admission:01ff\r\n");
        assert_eq!(extract(&sdp), Some(vec![1, 255]));
        assert_eq!(extract(&sdp.replace("ff", "f")), None);
    }
}
