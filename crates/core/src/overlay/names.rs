//! The signed pages of a team's directory.

use super::{NameEntry, VERSION, sign};
use crate::identity::{Signer, Statement, StatementError, Subject, Verified, sealed};
use crate::ids::Did;
use crate::wire::bounds::DATA_MAX_BYTES;
use crate::wire::cbor::record;

/// The most entries of a [`NamePage`].
pub const NAME_PAGE_ENTRIES_MAX: usize = 64;

/// The most bytes that a signer puts into the entries of one page.
pub const NAME_PAGE_BYTES_MAX: usize = 32 * 1_024;

/// The most pages that a node keeps, offers or requests. Each confined member has a page of its own.
pub const NAME_PAGES_MAX: usize = 2 * super::ROSTER_ENTRIES_MAX;

const _: () = assert!(NAME_PAGE_BYTES_MAX + 1_024 < DATA_MAX_BYTES);
const _: () = assert!(NAME_PAGES_MAX * (size_of::<NamePageId>() + 1) + 1_024 < DATA_MAX_BYTES);

/// The start of the hash of an encoded [`NamePage`].
pub type NamePageId = [u8; 16];

record! {
    /// `[1, founder, serial, entries]`: the entries of some members.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct NamePage: [VERSION else "version" at 1] {
        /// The overlay's founder.
        pub founder: Did,
        /// When it was signed, in milliseconds of Unix time. It exceeds that of the signer's earlier pages.
        pub serial: u64,
        /// At most [`NAME_PAGE_ENTRIES_MAX`] entries.
        pub entries: Vec<NameEntry> [max NAME_PAGE_ENTRIES_MAX],
    }
}

/// A page with the signature of the owner or an administrator.
pub type SignedNames = Statement<NamePage>;

impl NamePage {
    /// Signs a page.
    ///
    /// # Errors
    /// The signer's delegation does not verify.
    pub fn sign(
        founder: Did,
        serial: u64,
        entries: Vec<NameEntry>,
        signer: &Signer,
    ) -> Result<Verified<SignedNames>, StatementError> {
        sign(
            Self {
                founder,
                serial,
                entries,
            },
            signer,
        )
    }
}

impl sealed::Sealed for NamePage {}

impl Subject for NamePage {
    const NAME: &'static str = "page of names";
    const CONTEXT: &'static str = "overlane overlay names";
    const TTL_MAX_MS: u64 = 0;
}

record! {
    /// `[round, ids, is_confined]`: the pages that a node offers, or those of them that its neighbour requests.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct NamePageList {
        /// The number of the offer, which the request repeats.
        pub round: u64,
        /// At most [`NAME_PAGES_MAX`] pages.
        pub ids: Vec<NamePageId> [max NAME_PAGES_MAX],
        /// In a request: whether its sender is confined, and is to be offered only the pages for such a member.
        pub is_confined: bool,
    }
}

impl NamePageList {
    /// The list of these pages.
    pub fn new(round: u64, ids: Vec<NamePageId>) -> Self {
        Self {
            round,
            ids,
            is_confined: false,
        }
    }
}
