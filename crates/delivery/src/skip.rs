//! Closes the gaps of an earlier epoch, so that its mail cannot overtake the order of a later one.
//!
//! Within an epoch, the next bundle makes the destination skip cancelled and expired messages. The
//! last ones of an epoch have no next bundle, and a holder may still deliver them. Acknowledged ones need a skip too:
//! the destination may lose them in a rollback, while a holder or a copy of the sender still has them.

use bytes::Bytes;
use overlane_core::wire::cbor::{Reader, Writer, record};

use crate::wire::{POSITION_END, VERSION};

const KIND: u64 = 27;

record! {
    /// Every message of `epoch` below offset `to` has ended at its sender.
    #[derive(Debug, Clone, Copy)]
    pub(crate) struct Skip else "Skip" {
        pub(crate) epoch: u64,
        pub(crate) to: u64,
    }
}

impl Skip {
    pub(crate) fn is_valid(&self) -> bool {
        self.to <= POSITION_END
    }

    pub(crate) fn encode(self) -> Bytes {
        let mut writer = Writer::append(Vec::new());
        writer.array(3).uint(VERSION).uint(KIND).value(&self);
        writer.into_bytes().into()
    }

    /// `None` for any other frame.
    pub(crate) fn decode(source: &Bytes) -> Option<Self> {
        let mut reader = Reader::sharing(source);
        reader.expect_array(3).ok()?;
        if (reader.uint().ok()?, reader.uint().ok()?) != (VERSION, KIND) {
            return None;
        }
        let skip: Self = reader.value().ok()?;
        reader.finish().ok()?;
        skip.is_valid().then_some(skip)
    }
}
