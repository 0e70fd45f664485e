//! What an issuer granted a member, in a form that the member can show to a restored or new owner.

use super::credential::NAME_MAX_BYTES;
use super::{InvitationId, PassSubject, VERSION, sign};
use crate::identity::{Signer, Statement, StatementError, Subject, Verified, sealed};
use crate::wire::cbor::{CborError, Decode, Encode, Reader, Writer, record};
use crate::wire::word;

/// The longest certificate as text that is decoded.
const TEXT_MAX_BYTES: usize = 8_192;
/// The version of a certificate with [changes](ContactChanges).
const CHANGES_VERSION: u64 = 2;

/// What the operator has changed about a member's contact. The times are in Unix milliseconds.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ContactChanges {
    /// When it was last named or lost its name, or zero.
    pub named_ms: u64,
    /// The tags that were taken from it.
    pub withdrawn: Vec<WithdrawnTag>,
}

impl ContactChanges {
    /// The most withdrawn tags in a certificate.
    pub const WITHDRAWN_MAX: usize = 16;
}

record! {
    /// `[tag, at_ms]`.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct WithdrawnTag {
        /// The tag, of up to 128 bytes.
        pub tag: String [max NAME_MAX_BYTES else "certificate: tag too long"],
        /// When it was taken.
        pub at_ms: u64,
    }
}

/// `[1, pass subject, ticket, name]`, or with changes `[2, pass subject, ticket, name, named_ms, withdrawn tags]`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct CertificateSubject {
    /// The admission that it describes. A later change to the account voids the certificate.
    pub admission: PassSubject,
    /// The shared invitation that admitted the account; `None` if none did.
    pub ticket: Option<InvitationId>,
    /// The account's name at the signer.
    pub name: Option<String>,
    /// A certificate without any is encoded as version 1.
    pub changes: ContactChanges,
}

/// The statement of the owner or an administrator on how an account joined, and under which name.
pub type Certificate = Statement<CertificateSubject>;

impl CertificateSubject {
    /// Describes an admission. A name of more than 128 bytes is left out.
    pub fn new(admission: PassSubject, ticket: Option<InvitationId>, name: Option<&str>) -> Self {
        let name = name
            .filter(|name| name.len() <= NAME_MAX_BYTES)
            .map(str::to_owned);
        Self {
            admission,
            ticket,
            name,
            changes: ContactChanges::default(),
        }
    }

    /// Signs the certificate.
    ///
    /// # Errors
    /// The signer's delegation does not verify.
    pub fn sign(self, issuer: &Signer) -> Result<Verified<Certificate>, StatementError> {
        sign(self, issuer)
    }
}

impl Certificate {
    /// Its form in a session description.
    pub fn to_text(&self) -> String {
        word::write("", self)
    }

    /// Reads what [`to_text`](Self::to_text) returned.
    pub fn from_text(text: &str) -> Option<Self> {
        word::read("", text, TEXT_MAX_BYTES)
    }
}

impl sealed::Sealed for CertificateSubject {}

impl Subject for CertificateSubject {
    const NAME: &'static str = "certificate";
    const CONTEXT: &'static str = "overlane overlay certificate";
    const TTL_MAX_MS: u64 = 0;
}

impl Encode for CertificateSubject {
    fn encode(&self, writer: &mut Writer) {
        let has_changes = self.changes != ContactChanges::default();
        match has_changes {
            true => writer.array(6).uint(CHANGES_VERSION),
            false => writer.array(4).uint(VERSION),
        };
        writer.value(&self.admission);
        writer.value(&self.ticket.map(|id| id.0.to_be_bytes()));
        writer.value(&self.name);
        if has_changes {
            writer
                .uint(self.changes.named_ms)
                .list(&self.changes.withdrawn);
        }
    }
}

impl<'a> Decode<'a> for CertificateSubject {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        let has_changes = match (reader.array()?, reader.uint()?) {
            (4, VERSION) => false,
            (6, CHANGES_VERSION) => true,
            _ => return Err(Reader::invalid(at, "version")),
        };
        let admission = reader.value()?;
        let ticket: Option<[u8; 8]> = reader.value()?;
        let at = reader.at();
        let name = reader.at_most_or(NAME_MAX_BYTES, "certificate: name too long")?;
        let mut subject = Self::new(
            admission,
            ticket.map(u64::from_be_bytes).map(InvitationId),
            name,
        );
        if has_changes {
            subject.changes = ContactChanges {
                named_ms: reader.uint()?,
                withdrawn: reader.list(ContactChanges::WITHDRAWN_MAX)?,
            };
            if subject.changes == ContactChanges::default() {
                return Err(Reader::invalid(at, "certificate: not canonical"));
            }
        }
        Ok(subject)
    }
}
