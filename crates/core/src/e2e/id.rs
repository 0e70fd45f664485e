//! The ID of a session.

use std::fmt;

use crate::wire::cbor::record;

/// The hash context for a session's ID.
const NAME_CONTEXT: &str = "overlane session name";

record! {
    /// Identifies a session, by the hash of its second handshake message.
    #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub struct SessionId(pub [u8; 16]);
}

impl SessionId {
    /// The ID that is derived from a handshake message.
    pub fn of(handshake_message: &[u8]) -> Self {
        let [id @ .., _, _, _, _, _, _, _, _, _, _, _, _, _, _, _, _] =
            blake3::derive_key(NAME_CONTEXT, handshake_message);
        Self(id)
    }
}

impl fmt::Debug for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SessionId(")?;
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))?;
        f.write_str(")")
    }
}
