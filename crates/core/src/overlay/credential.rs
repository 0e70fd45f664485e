//! What a node shows in an offer or answer to prove that it belongs to a private overlay.

use super::{Charter, Claim, VERSION, sign};
use crate::identity::{AccountKey, Signer, Statement, StatementError, Subject, Verified, sealed};
use crate::ids::Did;
use crate::wire::cbor::record;
use crate::wire::word;

/// The longest credential as text that is decoded.
const TEXT_MAX_BYTES: usize = 4_096;

/// The longest name that is decoded.
pub(super) const NAME_MAX_BYTES: usize = 128;

record! {
    /// `[1, account, since_ms]`.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct PassSubject: [VERSION else "version" at 1] {
        /// The member, or its [alias](super::OverlayId::alias).
        pub account: Did,
        /// When the owner admitted it, as the roster records.
        pub since_ms: u64,
    }
}

/// The owner's statement that it admitted an account. It is useless without that account's key.
pub type Pass = Statement<PassSubject>;

impl PassSubject {
    /// Signs the pass as the overlay's owner.
    ///
    /// # Errors
    /// The signer's delegation does not verify.
    pub fn sign(self, owner: &Signer) -> Result<Verified<Pass>, StatementError> {
        sign(self, owner)
    }
}

impl sealed::Sealed for PassSubject {}

impl Subject for PassSubject {
    const NAME: &'static str = "pass";
    const CONTEXT: &'static str = "overlane overlay pass";
    const TTL_MAX_MS: u64 = 0;
}

record! {
    /// `[1, owner, pass, claim, grant]`, unverified. It holds no secret.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct Credential: [VERSION else "version" at 1] {
        /// The founder of the overlay that the sender belongs to.
        pub owner: Did,
        /// The sender's pass.
        pub pass: Option<Pass>,
        /// The sender's claim on an invitation, until the owner has answered it.
        pub claim: Option<Claim>,
        /// In an answer of the owner: the pass of the node that dialled.
        pub grant: Option<Pass>,
        /// The sender's charter. It is encoded separately.
        pub charter: Charter [skip],
        /// The name that the sender gives itself, as unchecked text. It is encoded separately too.
        pub name: Option<String> [skip],
        /// The sender's public key, which a receiver takes from the signature of the description.
        pub key: Option<Box<AccountKey>> [skip],
    }
}

impl Credential {
    /// A credential that only names the overlay.
    pub fn new(owner: Did) -> Self {
        Self {
            owner,
            pass: None,
            claim: None,
            grant: None,
            name: None,
            key: None,
            charter: Charter::default(),
        }
    }

    /// Its form in a session description: base58 with a checksum, as a ticket has.
    pub fn to_text(&self) -> String {
        word::write("", self)
    }

    /// Reads what [`to_text`](Self::to_text) returned.
    pub fn from_text(text: &str) -> Option<Self> {
        word::read("", text, TEXT_MAX_BYTES)
    }

    /// The form of its name in a session description: UTF-8 in hexadecimal.
    pub fn name_to_text(&self) -> Option<String> {
        let name = self
            .name
            .as_ref()
            .filter(|name| name.len() <= NAME_MAX_BYTES)?;
        Some(Vec::from_iter(name.bytes().map(|byte| format!("{byte:02x}"))).concat())
    }

    /// Reads what [`name_to_text`](Self::name_to_text) returned.
    pub fn name_from_text(text: &str) -> Option<String> {
        let text = Some(text).filter(|text| text.len() <= 2 * NAME_MAX_BYTES)?;
        let byte = |at: usize| u8::from_str_radix(text.get(at..at + 2)?, 16).ok();
        let bytes: Option<Vec<u8>> = (0..text.len()).step_by(2).map(byte).collect();
        String::from_utf8(bytes?).ok()
    }
}
