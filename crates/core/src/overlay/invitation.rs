//! Invitations, and the claims that redeem them.
//!
//! An invitation is a key pair. The ticket holds the secret key and the owner keeps the public key.
//! A claim signs the invited account with the secret key, so an eavesdropper on plain HTTP cannot
//! redeem the invitation for another account.

use std::fmt;
use std::str::FromStr;

use zeroize::Zeroizing;

use super::{OverlayId, VERSION};
use crate::identity::{Delegatee, DelegateeKey, Signature, transcript};
use crate::ids::{Did, NotHex};
use crate::ring::{NotATicket, TICKET_URL_MAX_BYTES, TICKET_URLS_MAX, Ticket};
use crate::wire::cbor::{CborError, Decode, Encode, Reader, Writer, record};
use crate::wire::word;

const CLAIM_CONTEXT: &str = "overlane overlay claim";

const PREFIX: &str = "invite:";

/// The version of a confining invitation. Releases that would not enforce it cannot read it.
const CONFINING_VERSION: u64 = 2;

/// The version of a server's invitation. Releases that would dial its URLs cannot read it.
const SERVER_VERSION: u64 = 3;

/// The longest invitation that is decoded.
const TEXT_MAX_BYTES: usize = 2 * TICKET_URLS_MAX * TICKET_URL_MAX_BYTES;

/// The ticket to a private overlay: `[version, ticket, expires_ms, secret key]`. Keep it secret.
#[derive(Debug, Clone)]
pub struct Invitation {
    ticket: Ticket,
    expires_ms: u64,
    secret: Delegatee,
    is_confining: bool,
    is_for_server: bool,
}

impl Invitation {
    /// An invitation to the overlay of the ticket's node. `seed` must be random.
    pub fn new(ticket: Ticket, expires_ms: u64, seed: Zeroizing<[u8; 32]>) -> Self {
        Self {
            ticket,
            expires_ms,
            secret: Delegatee::from_seed(seed),
            is_confining: false,
            is_for_server: false,
        }
    }

    /// Sets whether a node that takes it accepts messages only from the owner and the administrators.
    #[must_use]
    pub fn confining(mut self, is_confining: bool) -> Self {
        self.is_confining = is_confining;
        self
    }

    /// Whether it is [confining](Self::confining).
    pub fn is_confining(&self) -> bool {
        self.is_confining
    }

    /// Sets whether it is for a server: its URLs are then the invited node's own, at which the issuer dials it. Such
    /// an invitation cannot also be confining.
    #[must_use]
    pub fn for_server(mut self, is_for_server: bool) -> Self {
        self.is_for_server = is_for_server;
        self
    }

    /// Whether it is [for a server](Self::for_server).
    pub fn is_for_server(&self) -> bool {
        self.is_for_server
    }

    /// Whether `text` is meant as an invitation, valid or not.
    pub fn is_invitation(text: &str) -> bool {
        text.trim_start().starts_with(PREFIX)
    }

    /// The issuer's network and DID, and the URLs at which it or one of its servers answers.
    pub fn ticket(&self) -> &Ticket {
        &self.ticket
    }

    /// The overlay that it invites to.
    pub fn overlay(&self) -> OverlayId {
        OverlayId {
            network: self.ticket.network,
            owner: self.ticket.did,
        }
    }

    /// When it expires, in milliseconds of Unix time. The owner enforces its own copy of this.
    pub fn expires_ms(&self) -> u64 {
        self.expires_ms
    }

    /// Its public key.
    pub fn key(&self) -> [u8; 32] {
        *self.secret.key().as_bytes()
    }

    /// Its public name.
    pub fn id(&self) -> InvitationId {
        InvitationId::of(&self.key())
    }

    /// The claim that redeems it for `account`.
    pub fn claim(&self, account: Did) -> Claim {
        let signed = transcript(CLAIM_CONTEXT, &ClaimBody(self.overlay(), account));
        Claim {
            key: self.secret.key(),
            signature: self.secret.sign(&signed),
        }
    }
}

impl fmt::Display for Invitation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&word::write(PREFIX, self))
    }
}

impl FromStr for Invitation {
    type Err = NotATicket;

    fn from_str(text: &str) -> Result<Self, NotATicket> {
        word::read(PREFIX, text, TEXT_MAX_BYTES).ok_or(NotATicket)
    }
}

impl Encode for Invitation {
    fn encode(&self, writer: &mut Writer) {
        let version = if self.is_confining {
            CONFINING_VERSION
        } else if self.is_for_server {
            SERVER_VERSION
        } else {
            VERSION
        };
        writer.array(4).uint(version).value(&self.ticket);
        writer.uint(self.expires_ms).value(&*self.secret.to_seed());
    }
}

impl<'a> Decode<'a> for Invitation {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.expect_array(4)?;
        let (at, version) = (reader.at(), reader.uint()?);
        if ![VERSION, CONFINING_VERSION, SERVER_VERSION].contains(&version) {
            return Err(Reader::invalid(at, "version"));
        }
        let (ticket, expires_ms) = (reader.value()?, reader.uint()?);
        let seed = Zeroizing::new(reader.byte_array()?);
        Ok(Self::new(ticket, expires_ms, seed)
            .confining(version == CONFINING_VERSION)
            .for_server(version == SERVER_VERSION))
    }
}

record! {
    /// Names an invitation without revealing it: the first 8 bytes of its public key, in hexadecimal.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub struct InvitationId(u64);
}

impl InvitationId {
    /// The name of the invitation with this public key.
    pub fn of(key: &[u8; 32]) -> Self {
        let [a, b, c, d, e, f, g, h, ..] = *key;
        Self(u64::from_be_bytes([a, b, c, d, e, f, g, h]))
    }
}

impl fmt::Display for InvitationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl FromStr for InvitationId {
    type Err = NotHex;

    fn from_str(text: &str) -> Result<Self, NotHex> {
        let (text, digits) = (text.trim(), 16);
        let is_hex = text.len() == digits && text.bytes().all(|it| it.is_ascii_hexdigit());
        let number = u64::from_str_radix(text, 16).ok().filter(|_| is_hex);
        number.map(Self).ok_or(NotHex { digits })
    }
}

record! {
    /// `[public key, signature]`: proves that one account was given an invitation.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct Claim {
        key: DelegateeKey,
        signature: Signature,
    }
}

impl Claim {
    /// The invitation's public key, if the claim was made for `account` in `overlay`.
    pub fn verify(&self, overlay: OverlayId, account: Did) -> Option<&[u8; 32]> {
        let signed = transcript(CLAIM_CONTEXT, &ClaimBody(overlay, account));
        let is_valid = self.key.verifies(&signed, &self.signature);
        is_valid.then(|| self.key.as_bytes())
    }
}

/// What a claim signs: `[1, network, owner, account]`.
struct ClaimBody(OverlayId, Did);

impl Encode for ClaimBody {
    fn encode(&self, writer: &mut Writer) {
        let Self(OverlayId { network, owner }, account) = self;
        writer.array(4).uint(VERSION);
        writer.value(network).value(owner).value(account);
    }
}
