//! Log and envelope IDs.

use overlane_core::group::GroupId;
use overlane_core::wire::cbor::record;
use overlane_core::{Did, TransactionDigest};
use std::fmt;

pub use overlane_recon::Id as EnvelopeId;

/// The key derivation context for the ID of an inbox's log.
const INBOX_CONTEXT: &str = "overlane inbox";

/// The same for a server's copies of an inbox, with the version of that log.
const COPIES_CONTEXT: &str = "overlane inbox copies 1";

record! {
    /// The ID of a log.
    #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub struct LogId(pub [u8; 32]);
}

impl LogId {
    /// The log of a group.
    pub fn group(group: GroupId) -> Self {
        Self(group.0)
    }

    /// The log that the holders of an account's inbox keep.
    pub fn inbox(owner: &Did) -> Self {
        Self(blake3::derive_key(INBOX_CONTEXT, &owner.0))
    }

    /// The log in which a server keeps copies of an account's mail.
    pub fn copies(owner: &Did) -> Self {
        Self(blake3::derive_key(COPIES_CONTEXT, &owner.0))
    }
}

/// The content address of an envelope's bytes: BLAKE3 over all of them.
pub fn address(envelope: &[u8]) -> EnvelopeId {
    overlane_recon::Id(*blake3::hash(envelope).as_bytes())
}

/// A mail's ID is its transaction digest. It is therefore the same at every holder, although each
/// stores the mail with its own proof.
pub fn mail_id(digest: TransactionDigest) -> EnvelopeId {
    overlane_recon::Id(digest.0)
}

/// An envelope's position in the sequence space that all holders share: the first 63 bits of its
/// ID. Dropping one bit avoids the reserved top number.
pub fn shared_place(id: &EnvelopeId) -> u64 {
    overlane_recon::Item::from_id(*id).seq
}

impl fmt::Display for LogId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for LogId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LogId({self})")
    }
}

/// The encoding of an [`EnvelopeId`] in a record. Its crate does not depend on the one with the traits.
#[doc(hidden)]
pub mod envelope_id {
    use super::EnvelopeId;
    use overlane_core::wire::cbor::{CborError, Reader, Writer};

    pub fn encode(id: &EnvelopeId, writer: &mut Writer) {
        writer.value(&id.0);
    }

    pub fn decode(reader: &mut Reader<'_>) -> Result<EnvelopeId, CborError> {
        reader.value().map(overlane_recon::Id)
    }
}

/// The encoding of an optional [`EnvelopeId`] in a record.
pub(crate) mod optional_envelope_id {
    use super::EnvelopeId;
    use overlane_core::wire::cbor::{CborError, Reader, Writer};

    pub(crate) fn encode(id: &Option<EnvelopeId>, writer: &mut Writer) {
        writer.value(&id.map(|id| id.0));
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Option<EnvelopeId>, CborError> {
        Ok(reader.value::<Option<_>>()?.map(overlane_recon::Id))
    }
}
