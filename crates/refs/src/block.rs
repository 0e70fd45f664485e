//! Bulk data that a call asks for and that needs no store.
//!
//! The answer to a call is written to disk at both ends. Data that can be read again, such as a shared
//! file, travels as blocks instead: link frames or plain transactions on the direct link, which are lost if the link
//! ends. The call names a random [`BlockId`], and its caller asks again for what is missing.

use overlane_core::transaction::{Data, Message, Namespace};
use overlane_core::wire::cbor::to_vec;

/// The namespace of blocks. It ends in the version of the format.
pub const BLOCKS_NAMESPACE: &str = "overlane/refs/block/1";

/// Identifies the blocks of one call.
pub type BlockId = [u8; 16];

/// One block, as the body `id`, `index`, `bytes`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Block<'a> {
    /// The call that asked for it.
    pub id: BlockId,
    /// Its position among that call's blocks, from 0.
    pub index: u8,
    /// The data.
    pub bytes: &'a [u8],
}

impl<'a> Block<'a> {
    /// Reads the body of a message in [`BLOCKS_NAMESPACE`].
    pub fn read(body: &'a [u8]) -> Option<Self> {
        let (&id, rest) = body.split_first_chunk()?;
        let (&index, bytes) = rest.split_first()?;
        Some(Self { id, index, bytes })
    }

    /// The body that [`read`](Self::read) reads.
    pub fn to_body(self) -> Vec<u8> {
        [&self.id[..], &[self.index], self.bytes].concat()
    }

    /// The data of its transaction; `None` if it is too large for one.
    #[doc(hidden)]
    pub fn to_data(self) -> Option<Data> {
        let message = Message::Application {
            namespace: Namespace::new(BLOCKS_NAMESPACE).ok()?,
            body: &self.to_body(),
        };
        Data::parse(to_vec(&message)).ok()
    }
}
