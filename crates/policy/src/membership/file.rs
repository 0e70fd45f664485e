//! The saved form of a [`Membership`]: a CBOR array, followed by its BLAKE3 hash.

use overlane_core::identity::{Statement, Subject, Verified};
use overlane_core::overlay::{MEMBERS_MAX, OverlayId, PassSubject};
use overlane_core::wire::cbor::{CborError, Decode, Reader, Writer};

use super::{INVITATIONS_MAX, Invitations, Membership, MembershipError};

const VERSION: u64 = 1;

const FIELDS: usize = 9;

impl Membership {
    /// The bytes to save. They hold no secret.
    pub fn to_bytes(&self) -> Vec<u8> {
        let vouched = self.vouched.iter();
        let vouched = vouched.map(|(&account, &since_ms)| PassSubject { account, since_ms });
        let mut writer = Writer::new();
        writer.array(FIELDS).uint(VERSION);
        writer
            .value(&self.overlay.network)
            .value(&self.overlay.owner);
        writer.value(&self.account).value(&self.pass);
        writer.value(&self.claim).value(&self.roster);
        writer
            .list(&Vec::from_iter(vouched))
            .list(self.invitations());
        let mut bytes = writer.into_bytes();
        bytes.extend(*blake3::hash(&bytes).as_bytes());
        bytes
    }

    /// Reads what [`to_bytes`](Self::to_bytes) returned.
    ///
    /// # Errors
    /// [`MembershipError::Unreadable`]: the bytes are damaged, or of a later version.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, MembershipError> {
        let unreadable = MembershipError::Unreadable;
        let parts = bytes.split_last_chunk::<32>();
        let (body, _) = parts
            .filter(|(body, hash)| blake3::hash(body) == **hash)
            .ok_or_else(|| unreadable("checksum mismatch".to_owned()))?;
        decode(body).map_err(|error| unreadable(error.to_string()))
    }
}

fn decode(body: &[u8]) -> Result<Membership, CborError> {
    let mut reader = Reader::new(body);
    if (reader.array()?, reader.uint()?) != (FIELDS, VERSION) {
        return Err(Reader::invalid(0, "version: upgrade this program"));
    }
    let overlay = OverlayId {
        network: reader.value()?,
        owner: reader.value()?,
    };
    let membership = Membership {
        overlay,
        account: reader.value()?,
        pass: owners_statement(&mut reader, overlay)?,
        claim: reader.value()?,
        roster: owners_statement(&mut reader, overlay)?,
        vouched: (reader.list::<PassSubject>(MEMBERS_MAX)?.iter())
            .map(|it| (it.account, it.since_ms))
            .collect(),
        invitations: Invitations(reader.list(INVITATIONS_MAX)?),
    };
    reader.finish()?;
    Ok(membership)
}

fn owners_statement<'a, T: Subject + Decode<'a>>(
    reader: &mut Reader<'a>,
    overlay: OverlayId,
) -> Result<Option<Verified<Statement<T>>>, CborError> {
    let forged = Reader::invalid(reader.at(), "signature of the owner");
    let statement: Option<Statement<T>> = reader.value()?;
    let verified = statement.map(|it| overlay.verify(it).ok_or(forged));
    verified.transpose()
}
