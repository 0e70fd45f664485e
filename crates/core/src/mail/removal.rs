//! Removals: the destination's signed acknowledgement, which deletes mail from its holders.

use super::MAIL_LIFE_MAX_MS;
use crate::identity::{Statement, Subject, sealed};
use crate::ids::TransactionDigest;
use crate::wire::cbor::record;

/// The maximum number of mails in one removal. More are refused with `cbor/over_bound`.
pub const REMOVAL_DIGESTS_MAX: usize = 64;

record! {
    /// The digests of the received transactions: at least one, strictly ascending.
    #[derive(Debug, Clone, PartialEq, Eq, Hash)]
    pub struct RemovalSubject(Vec<TransactionDigest> [
        max REMOVAL_DIGESTS_MAX,
        check(|digests| !digests.is_empty() && digests.is_sorted_by(|one, next| one < next))
        else "removal: digests not ascending"
    ]);
}

/// A statement that the signer has received these transactions and that holders should delete them.
///
/// The signer identifies the inbox. Holders forward removals to each other, so that a holder that
/// missed one does not bring the mail back.
pub type Removal = Statement<RemovalSubject>;

impl RemovalSubject {
    /// Sorts and deduplicates `digests`. Returns `None` if there are none, or more than
    /// [`REMOVAL_DIGESTS_MAX`].
    pub fn of(digests: impl IntoIterator<Item = TransactionDigest>) -> Option<Self> {
        let mut digests: Vec<_> = digests.into_iter().collect();
        digests.sort_unstable();
        digests.dedup();
        (1..=REMOVAL_DIGESTS_MAX)
            .contains(&digests.len())
            .then_some(Self(digests))
    }

    /// The transactions, ascending.
    pub fn digests(&self) -> &[TransactionDigest] {
        &self.0
    }
}

impl sealed::Sealed for RemovalSubject {}

impl Subject for RemovalSubject {
    const NAME: &'static str = "removal";
    const CONTEXT: &'static str = "overlane mail removal";
    const TTL_MAX_MS: u64 = MAIL_LIFE_MAX_MS;
}
