//! What an issuer granted a member, in a form that the member can show to a restored or new owner.

use super::credential::NAME_MAX_BYTES;
use super::{InvitationId, PassSubject, VERSION, expect_versioned, sign};
use crate::identity::{Signer, Statement, StatementError, Subject, Verified, sealed};
use crate::wire::cbor::{CborError, Decode, Encode, Kind, Reader, Writer};
use crate::wire::word;

/// The longest certificate as text that is decoded.
const TEXT_MAX_BYTES: usize = 2_048;

/// `[1, pass subject, ticket, name]`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct CertificateSubject {
    /// The admission that it describes. A later change to the account voids the certificate.
    pub admission: PassSubject,
    /// The shared invitation that admitted the account; `None` if none did.
    pub ticket: Option<InvitationId>,
    /// The account's name at the signer.
    pub name: Option<String>,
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
        writer.array(4).uint(VERSION).value(&self.admission);
        writer.value(&self.ticket.map(|id| id.0.to_be_bytes()));
        match &self.name {
            Some(name) => writer.text(name),
            None => writer.null(),
        };
    }
}

impl<'a> Decode<'a> for CertificateSubject {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        expect_versioned(reader, 3)?;
        let admission = reader.value()?;
        let ticket: Option<[u8; 8]> = reader.value()?;
        let at = reader.at();
        let name = match reader.peek()? {
            Kind::Null => reader.null().map(|()| None)?,
            _ => Some(reader.text()?),
        };
        if name.is_some_and(|name| name.len() > NAME_MAX_BYTES) {
            return Err(Reader::invalid(at, "certificate: name too long"));
        }
        Ok(Self::new(
            admission,
            ticket.map(u64::from_be_bytes).map(InvitationId),
            name,
        ))
    }
}
