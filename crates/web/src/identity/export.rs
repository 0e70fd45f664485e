//! The plaintext of an exported identity: `[1, secret, network, [membership], [[url, did or null], …]]`.

use overlane_core::wire::cbor::{CborError, Decode, Encode, Reader, Writer, record};
use overlane_core::{Did, NetworkId};

const VERSION: u64 = 1;

/// More saved peers than a tab can have.
const PEERS_MAX: usize = 4_096;

/// An identity with what it needs to return to its network. It borrows the secret, which its owner zeroises.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Export<'a> {
    pub(crate) secret: &'a [u8; 32],
    pub(crate) network: NetworkId,
    pub(crate) membership: Option<&'a [u8]>,
    pub(crate) peers: Vec<SavedPeer>,
}

record! {
    /// A node that the tab dials at every start.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub(crate) struct SavedPeer {
        pub(crate) url: String,
        /// Unknown if it was saved by version 0.2.0, or by a URL that has only refused so far.
        pub(crate) did: Option<Did>,
    }
}

impl Encode for Export<'_> {
    fn encode(&self, writer: &mut Writer) {
        writer.array(5).uint(VERSION).bytes(self.secret);
        writer.value(&self.network);
        match self.membership {
            Some(membership) => writer.array(1).bytes(membership),
            None => writer.array(0),
        };
        writer.list(&self.peers);
    }
}

impl<'a> Decode<'a> for Export<'a> {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        if (reader.array()?, reader.uint()?) != (5, VERSION) {
            return Err(Reader::invalid(0, "version: upgrade the package"));
        }
        let secret = reader.bytes()?.try_into();
        Ok(Self {
            secret: secret.map_err(|_| Reader::invalid(0, "secret"))?,
            network: reader.value()?,
            membership: match reader.array()? {
                0 => None,
                1 => Some(reader.bytes()?),
                _ => return Err(Reader::invalid(reader.at(), "membership")),
            },
            peers: reader.list(PEERS_MAX)?,
        })
    }
}
