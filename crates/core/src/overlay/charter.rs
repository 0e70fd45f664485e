//! Who governs an overlay: its recovery key, its current owner and its administrators.
//!
//! The founder, whose DID identifies the overlay, names a recovery key in an [`Anchor`]. That key
//! names each later owner in a [`Succession`]. The current owner signs the [`Appointments`].

use std::fmt;
use std::str::FromStr;

use zeroize::Zeroizing;

use super::{OverlayId, Roster, Standing, VERSION, expect_versioned, sign};
use crate::identity::{
    Delegatee, DelegateeKey, Signature, Signer, Statement, StatementError, Subject, sealed,
    transcript,
};
use crate::ids::{Did, parse_hex};
use crate::wire::cbor::{CborError, Decode, Encode, Reader, Writer, record};
use crate::wire::word;

/// The most administrators of an overlay.
pub const ADMINS_MAX: usize = 16;

/// The most entries of [`Appointments`]. Above it, the oldest dismissals are folded into the floor.
pub const APPOINTMENTS_MAX: usize = 32;

const SUCCESSION_CONTEXT: &str = "overlane overlay succession";

const KEY_PREFIX: &str = "recovery:";

/// The longest recovery key as text that is decoded.
const KEY_TEXT_MAX_BYTES: usize = 128;

/// The longest charter as text that is decoded.
const TEXT_MAX_BYTES: usize = 4_096;

const _: () = assert!(ADMINS_MAX < APPOINTMENTS_MAX);

/// The secret that replaces an overlay's owner: `[1, Ed25519 seed]`. No node stores it.
#[derive(Debug, Clone)]
pub struct RecoveryKey(Delegatee);

/// The text is not a recovery key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("invalid or incomplete recovery key")]
pub struct NotARecoveryKey;

impl RecoveryKey {
    /// A key from `seed`, which must be random.
    pub fn from_seed(seed: Zeroizing<[u8; 32]>) -> Self {
        Self(Delegatee::from_seed(seed))
    }

    /// Its public half.
    pub fn anchor(&self) -> Anchor {
        Anchor(self.0.key())
    }

    /// Makes `owner` the owner of `overlay` from `since_ms`.
    pub fn appoint(&self, overlay: OverlayId, owner: Did, since_ms: u64) -> Succession {
        let body = SuccessionBody(overlay, owner, since_ms);
        Succession {
            owner,
            since_ms,
            signature: self.0.sign(&transcript(SUCCESSION_CONTEXT, &body)),
        }
    }
}

impl fmt::Display for RecoveryKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&word::write(KEY_PREFIX, self))
    }
}

impl FromStr for RecoveryKey {
    type Err = NotARecoveryKey;

    fn from_str(text: &str) -> Result<Self, NotARecoveryKey> {
        word::read(KEY_PREFIX, text, KEY_TEXT_MAX_BYTES).ok_or(NotARecoveryKey)
    }
}

impl Encode for RecoveryKey {
    fn encode(&self, writer: &mut Writer) {
        writer.array(2).uint(VERSION).value(&*self.0.to_seed());
    }
}

impl<'a> Decode<'a> for RecoveryKey {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        expect_versioned(reader, 1)?;
        Ok(Self::from_seed(Zeroizing::new(reader.byte_array()?)))
    }
}

record! {
    /// `[1, public key]`: the public half of a [`RecoveryKey`]. As text, it is 64 hexadecimal digits.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct Anchor(DelegateeKey): [VERSION else "version" at 1];
}

impl Anchor {
    /// Signs the anchor as the overlay's founder.
    ///
    /// # Errors
    /// The signer's delegation does not verify.
    pub fn sign(self, founder: &Signer) -> Result<Statement<Self>, StatementError> {
        Ok(sign(self, founder)?.into_inner())
    }

    /// Whether its recovery key signed `succession` for `overlay`.
    pub fn verifies(&self, overlay: OverlayId, succession: &Succession) -> bool {
        let body = SuccessionBody(overlay, succession.owner, succession.since_ms);
        let signed = transcript(SUCCESSION_CONTEXT, &body);
        self.0.verifies(&signed, &succession.signature)
    }
}

impl fmt::Display for Anchor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut bytes = self.0.as_bytes().iter();
        bytes.try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl FromStr for Anchor {
    type Err = NotARecoveryKey;

    fn from_str(text: &str) -> Result<Self, NotARecoveryKey> {
        let key = parse_hex::<32>(text.trim()).and_then(|it| DelegateeKey::from_bytes(&it));
        key.map(Self).ok_or(NotARecoveryKey)
    }
}

impl sealed::Sealed for Anchor {}

impl Subject for Anchor {
    const NAME: &'static str = "recovery anchor";
    const CONTEXT: &'static str = "overlane overlay anchor";
    const TTL_MAX_MS: u64 = 0;
}

record! {
    /// `[owner, since_ms, signature]`: the recovery key's choice of an owner. The latest is in force.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct Succession {
        /// The new owner.
        pub owner: Did,
        /// When it took over, in milliseconds of Unix time.
        pub since_ms: u64,
        signature: Signature,
    }
}

/// What a succession signs: `[1, network, founder, owner, since_ms]`.
struct SuccessionBody(OverlayId, Did, u64);

impl Encode for SuccessionBody {
    fn encode(&self, writer: &mut Writer) {
        let Self(overlay, owner, since_ms) = self;
        writer.array(5).uint(VERSION).value(&overlay.network);
        writer.value(&overlay.owner).value(owner).uint(*since_ms);
    }
}

record! {
    /// The administrators, in the form of a [`Roster`]: an admission appoints and a removal dismisses.
    #[derive(Debug, Clone, Default, PartialEq, Eq)]
    pub struct Appointments(Roster [
        check(|roster| roster.entries().count() <= APPOINTMENTS_MAX)
        else "appointments: too many entries"
    ]);
}

impl Appointments {
    /// The appointments and dismissals.
    pub fn roster(&self) -> &Roster {
        &self.0
    }

    /// Records a change.
    pub fn set(&mut self, account: Did, standing: Standing) {
        self.0.set(account, standing);
        self.0.prune(APPOINTMENTS_MAX);
    }

    /// The list with the changes of both.
    #[must_use]
    pub fn merged(&self, other: &Self) -> Self {
        let mut merged = self.0.merged(&other.0);
        merged.prune(APPOINTMENTS_MAX);
        Self(merged)
    }

    /// Signs the list as the current owner of `overlay`.
    ///
    /// # Errors
    /// The signer's delegation does not verify.
    pub fn sign(
        self,
        overlay: OverlayId,
        owner: &Signer,
    ) -> Result<Statement<Self>, StatementError> {
        let scoped = Self(self.0.scoped(overlay.scope(owner.did())));
        Ok(sign(scoped, owner)?.into_inner())
    }
}

impl sealed::Sealed for Appointments {}

impl Subject for Appointments {
    const NAME: &'static str = "list of administrators";
    const CONTEXT: &'static str = "overlane overlay appointments";
    const TTL_MAX_MS: u64 = 0;
}

record! {
    /// `[1, anchor, succession, appointments]`, unverified. It is empty while the founder governs alone.
    #[derive(Debug, Clone, Default, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct Charter: [VERSION else "version" at 1] {
        /// The recovery key, signed by the founder.
        pub anchor: Option<Statement<Anchor>>,
        /// The latest change of owner.
        pub succession: Option<Succession>,
        /// The administrators, signed by the current owner.
        pub appointments: Option<Statement<Appointments>>,
    }
}

impl Charter {
    /// Whether it has no part.
    pub fn is_empty(&self) -> bool {
        self.anchor.is_none() && self.succession.is_none() && self.appointments.is_none()
    }

    /// Its form in a session description.
    pub fn to_text(&self) -> String {
        word::write("", self)
    }

    /// Reads what [`to_text`](Self::to_text) returned.
    pub fn from_text(text: &str) -> Option<Self> {
        word::read("", text, TEXT_MAX_BYTES)
    }
}
