//! The names that an overlay's owner publishes for its members.

use super::credential::NAME_MAX_BYTES;
use super::{VERSION, sign};
use crate::identity::{Signer, Statement, StatementError, Subject, Verified, sealed};
use crate::ids::Did;
use crate::wire::bounds::DATA_MAX_BYTES;
use crate::wire::cbor::record;

/// The most entries of a [`NamePage`].
pub const NAME_PAGE_ENTRIES_MAX: usize = 64;

/// The most pages that a node keeps, offers or requests.
pub const NAME_PAGES_MAX: usize = 128;

const KEY_MAX_BYTES: usize = 64;

const _: () =
    assert!(NAME_PAGE_ENTRIES_MAX * (NAME_MAX_BYTES + KEY_MAX_BYTES + 64) + 1_024 < DATA_MAX_BYTES);
const _: () = assert!(4 * super::ROSTER_ENTRIES_MAX < NAME_PAGES_MAX * NAME_PAGE_ENTRIES_MAX);

/// The start of the hash of an encoded [`NamePage`].
pub type NamePageId = [u8; 16];

record! {
    /// `[account, name, shape, changed_ms, since_ms, key]`.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct NameEntry {
        /// The member.
        pub account: Did,
        /// Its name, as unchecked text; empty if it has none.
        pub name: String,
        /// A hash that names share if they look alike. The owner computes it, so that readers need no Unicode tables.
        pub shape: u64,
        /// When the operator chose the name, in milliseconds of Unix time; 0 for the name that the member joined with.
        pub changed_ms: u64,
        /// When the owner first published this name for this member.
        pub since_ms: u64,
        /// The member's encoded public key, unchecked; empty if the owner lacks it.
        pub key: Vec<u8>,
    }
    check(|entry| entry.name.len() <= NAME_MAX_BYTES && entry.key.len() <= KEY_MAX_BYTES)
    else "name entry: too long"
}

impl NameEntry {
    /// The member's tags. An entry of this format has none.
    pub fn tags(&self) -> impl Iterator<Item = &str> {
        std::iter::empty()
    }

    /// An entry without a name or a key.
    pub fn new(account: Did) -> Self {
        Self {
            account,
            name: String::new(),
            shape: 0,
            changed_ms: 0,
            since_ms: 0,
            key: Vec::new(),
        }
    }
}

record! {
    /// `[1, founder, serial, entries]`: the entries of some members.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct NamePage: [VERSION else "version" at 1] {
        /// The overlay's founder.
        pub founder: Did,
        /// It exceeds that of every page which the signer had.
        pub serial: u64,
        /// At most [`NAME_PAGE_ENTRIES_MAX`] entries.
        pub entries: Vec<NameEntry> [max NAME_PAGE_ENTRIES_MAX],
    }
}

/// A page with the owner's signature.
pub type SignedNames = Statement<NamePage>;

impl NamePage {
    /// Signs a page as the overlay's owner.
    ///
    /// # Errors
    /// The signer's delegation does not verify.
    pub fn sign(
        founder: Did,
        serial: u64,
        entries: Vec<NameEntry>,
        owner: &Signer,
    ) -> Result<Verified<SignedNames>, StatementError> {
        sign(
            Self {
                founder,
                serial,
                entries,
            },
            owner,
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
    /// `[round, ids]`: the pages that a node offers, or those of them that its neighbour requests.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct NamePageList {
        /// The number of the offer, which the request repeats.
        pub round: u64,
        /// At most [`NAME_PAGES_MAX`] pages.
        pub ids: Vec<NamePageId> [max NAME_PAGES_MAX],
    }
}

impl NamePageList {
    /// The list of these pages.
    pub fn new(round: u64, ids: Vec<NamePageId>) -> Self {
        Self { round, ids }
    }
}
