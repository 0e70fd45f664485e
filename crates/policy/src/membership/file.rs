//! The saved form of a [`Membership`]: a CBOR array, followed by its BLAKE3 hash.
//!
//! Version 6 is written. The earlier versions are read, because homes have stored them.

use overlane_core::overlay::{Charter, MEMBERS_MAX, OverlayId, Pass, PassSubject, SignedRoster};
use overlane_core::wire::cbor::{CborError, Reader, Writer};

use super::{INVITATIONS_MAX, IssuedInvitation, Membership, MembershipError, PublishedNames};

/// The number of fields and the version.
const HEAD_1: (usize, u64) = (9, 1);

/// Adds the charter and the rosters of other signers.
const HEAD_2: (usize, u64) = (11, 2);

/// Adds confinement.
const HEAD_3: (usize, u64) = (12, 3);

/// Adds a certificate, which is no longer used, and restored invitations.
const HEAD_4: (usize, u64) = (13, 4);

/// Adds published names.
const HEAD_5: (usize, u64) = (15, 5);

/// Drops the certificate. Adds the names and tags of invitations, the inviter, and the former holders of names.
const HEAD_6: (usize, u64) = (16, 6);

impl Membership {
    /// The bytes to save. They hold no secret.
    pub fn to_bytes(&self) -> Vec<u8> {
        let vouched = self.vouched.iter();
        let vouched = vouched.map(|(&account, &since_ms)| PassSubject { account, since_ms });
        let (mut writer, overlay) = (Writer::new(), self.overlay());
        writer.array(HEAD_6.0).uint(HEAD_6.1);
        writer.value(&overlay.network).value(&overlay.owner);
        writer.value(&self.account).value(&self.pass);
        writer.value(&self.claim);
        writer.value(&self.signed_roster().cloned());
        writer
            .list(&Vec::from_iter(vouched))
            .list(self.invitations());
        writer.value(self.charter());
        writer.list(&Vec::from_iter(self.amendments().cloned()));
        writer.boolean(self.is_confined);
        self.names.encode(&mut writer);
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
    let head = (reader.array()?, reader.uint()?);
    if ![HEAD_1, HEAD_2, HEAD_3, HEAD_4, HEAD_5, HEAD_6].contains(&head) {
        return Err(Reader::invalid(0, "version: upgrade this program"));
    }
    let overlay = OverlayId {
        network: reader.value()?,
        owner: reader.value()?,
    };
    let mut it = Membership::new(overlay, reader.value()?);
    let pass: Option<Pass> = reader.value()?;
    it.claim = reader.value()?;
    let roster: Option<SignedRoster> = reader.value()?;
    let vouched = reader.list::<PassSubject>(MEMBERS_MAX)?;
    it.vouched = vouched.iter().map(|it| (it.account, it.since_ms)).collect();
    if head == HEAD_6 {
        it.invitations.0 = reader.list(INVITATIONS_MAX)?;
    } else {
        for _ in 0..reader.array()? {
            let issued = IssuedInvitation::decode_before_6(&mut reader)?;
            it.invitations.0.push(issued);
        }
    }
    let (charter, amendments): (Charter, Vec<SignedRoster>) = match head {
        HEAD_1 => Default::default(),
        _ => (reader.value()?, reader.list(MEMBERS_MAX)?),
    };
    it.is_confined = head >= HEAD_3 && reader.boolean()?;
    if [HEAD_4, HEAD_5].contains(&head) {
        reader.skip()?;
    }
    it.names = match head {
        HEAD_6 => PublishedNames::decode(&mut reader)?,
        HEAD_5 => PublishedNames::decode_version_5(&mut reader)?,
        _ => PublishedNames::default(),
    }
    .into();
    reader.finish()?;

    let forged = || Reader::invalid(0, "signature");
    it.authority.absorb(&charter);
    if *it.charter() != charter {
        return Err(forged());
    }
    if let Some(pass) = pass {
        it.pass = Some(it.authority.authenticate(pass).ok_or_else(forged)?);
    }
    for roster in roster.into_iter().chain(amendments) {
        let verified = it.authority.authenticate(roster).ok_or_else(forged)?;
        it.rosters.insert(verified);
    }
    if head != HEAD_6 {
        it.migrate_names();
    }
    it.refresh();
    Ok(it)
}
