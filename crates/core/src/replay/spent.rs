//! Expiry ("spent") times, after which nothing that a stream admitted or signed can be delivered.
//!
//! Records and the mail floor hold *recorded* instants ([`spent_ms`]), which do not depend on σ.
//! Retirement adds σ when it reads them ([`retire_after_ms`]). A store written under a smaller σ
//! therefore needs no conversion, and its floor still covers everything that was retired.
//!
//! Invariant: after [`retire_after_ms`], no transaction of the stream passes verification on a
//! clock up to σ behind. A proof is live until its last instant. A sealed application transaction
//! may also come from a relay inbox that took it while it was live and kept it for seven days.

use crate::identity::CLOCK_SKEW_MS;
use crate::ids::Class;
use crate::transaction::PROOF_TTL_MAX_MS;

/// The maximum time for which a relay inbox keeps a mail.
pub const MAIL_LIFE_MAX_MS: u64 = 7 * 24 * 3_600 * 1_000;

/// How long a stream must be unused in this process before it may be retired. By then every proof
/// that it admitted has expired, whatever the wall clock says.
///
/// One σ covers a signer that was ahead, one a witness that is behind, and one the witness's
/// tolerance and transit time.
pub const RIPE_MS: u64 = PROOF_TTL_MAX_MS + 3 * CLOCK_SKEW_MS;

/// ρ: the margin included in recorded instants. It is part of the store format: with a larger
/// value, mail that an existing floor refuses would be admitted again.
pub(super) const RECORDED_MARGIN_MS: u64 = 3_000;

/// The latest expiry time to record for a transaction whose proof is valid until `last_ms`.
pub const fn spent_ms(class: Class, last_ms: u64) -> u64 {
    recorded_ms(class, last_ms, true)
}

/// Like [`spent_ms`], but adds the lifetime of mail only if the transaction may be mail.
pub(super) const fn recorded_ms(class: Class, last_ms: u64, may_be_mail: bool) -> u64 {
    let live = last_ms.saturating_add(RECORDED_MARGIN_MS);
    match class {
        Class::Application if may_be_mail => {
            live.saturating_add(MAIL_LIFE_MAX_MS + RECORDED_MARGIN_MS)
        }
        _ => live,
    }
}

/// The wall-clock instant after which a stream or custody entry with this recorded spent instant
/// may be forgotten.
pub fn retire_after_ms(class: Class, spent_ms: u64) -> u64 {
    const WIDENING_MS: u64 = CLOCK_SKEW_MS - RECORDED_MARGIN_MS;
    if mutant!(RetiresAtTheRecordedInstant) {
        return spent_ms;
    }
    spent_ms.saturating_add(match class {
        Class::Application => 2 * WIDENING_MS,
        Class::Control | Class::Storage | Class::E2e => WIDENING_MS,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn application_streams_are_spent_a_mail_later_than_the_others() {
        for class in [Class::Control, Class::Storage, Class::E2e] {
            assert_eq!(spent_ms(class, 10_000), 13_000);
        }
        let application = spent_ms(Class::Application, 10_000);
        assert_eq!(application, 13_000 + 604_800_000 + 3_000);
        assert_eq!(spent_ms(Class::Application, u64::MAX), u64::MAX);
    }
}
