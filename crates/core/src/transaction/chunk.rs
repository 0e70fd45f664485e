//! Chunking: splits a payload that is too large for one frame into envelopes.
//!
//! An envelope is an ordinary payload, signed by the origin, forwarded hop by hop and verified
//! before use. Its transaction has the whole message's sequence and ID. Its digest uses a separate
//! domain, so it consumes no sequence and is not a fork of the message.
//!
//! The envelope's overhead is measured on a real envelope, so every frame but the last is full.

use super::data::{Data, Message};
use super::error::SignError;
use super::payload::{Payload, RelayFields, Terms, Transaction};
use crate::identity::{Life, Signer};
use crate::ids::{Class, Did, TxId};
use crate::wire::bounds::{CHUNK_FRAME_BYTES, CHUNKS_MAX};
use crate::wire::cbor::{CborError, Encode, Reader, Writer, to_vec};

/// The message tag of a chunk.
const TAG: u64 = 4;

/// A chunk's position in its message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChunkHead {
    /// The message's class, which is also the chunk's.
    pub class: Class,
    /// Its index among the message's chunks, from 0.
    pub index: u32,
    /// How many chunks the message has, from 2 to [`CHUNKS_MAX`].
    pub total: u32,
    /// The last time at which the message can be verified.
    pub expiry_ms: u64,
}

/// `[4, class, index, total, expiry_ms, bytes]`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Chunk<'a> {
    /// Its position.
    pub head: ChunkHead,
    /// Its part of the payload.
    pub bytes: &'a [u8],
}

impl<'a> Chunk<'a> {
    /// The length of its array, which no other message has.
    pub(super) const ITEMS: usize = 6;

    /// Reads what follows the head of the array.
    pub(super) fn decode_items(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        if reader.uint()? != TAG {
            return Err(Reader::invalid(at, "chunk"));
        }
        let class = reader.value()?;
        let at = reader.at();
        let (index, total) = (reader.u32()?, reader.u32()?);
        if !(2..=CHUNKS_MAX).contains(&total) || index >= total {
            return Err(Reader::invalid(at, "chunk position"));
        }
        let expiry_ms = reader.uint()?;
        Ok(Self {
            head: ChunkHead {
                class,
                index,
                total,
                expiry_ms,
            },
            bytes: reader.bytes()?,
        })
    }
}

impl Encode for Chunk<'_> {
    fn encode(&self, writer: &mut Writer) {
        let ChunkHead {
            class,
            index,
            total,
            expiry_ms,
        } = &self.head;
        writer
            .array(Self::ITEMS)
            .uint(TAG)
            .value(class)
            .value(index)
            .value(total)
            .value(expiry_ms)
            .bytes(self.bytes);
    }
}

/// Splits one payload, whose bytes are in `B`, into chunks.
#[derive(Debug, Clone)]
pub struct Cutter<B> {
    whole: B,
    destination: Did,
    tx_id: TxId,
    sequence: u64,
    life: Life,
    class: Class,
    expiry_ms: u64,
    chunk_bytes: usize,
    total: u32,
}

impl<B: AsRef<[u8]>> Cutter<B> {
    /// Prepares to split `whole`, the output of [`Payload::to_frame`] for `payload`, into envelopes
    /// with the relay fields `relay`.
    ///
    /// # Errors
    /// The message needs more than [`CHUNKS_MAX`] chunks, or an envelope cannot be signed.
    pub fn new(
        payload: &Payload,
        whole: B,
        relay: RelayFields,
        signer: &Signer,
    ) -> Result<Self, SignError> {
        let transaction = payload.transaction();
        let life = transaction.proof().life();
        let delegation_ends_ms = signer.delegation().life().last_ms();
        let mut cutter = Self {
            destination: transaction.destination(),
            tx_id: transaction.tx_id(),
            sequence: transaction.sequence(),
            class: transaction.data().class(),
            expiry_ms: life.last_ms().min(delegation_ends_ms),
            life,
            chunk_bytes: CHUNK_FRAME_BYTES,
            total: CHUNKS_MAX,
            whole,
        };
        // Measure twice. An oversized trial frame has CBOR heads as long as a full frame's, so its
        // excess gives the overhead.
        for _ in 0..2 {
            let bytes = vec![0; cutter.chunk_bytes];
            let envelope = cutter.envelope(CHUNKS_MAX - 1, &bytes, relay, signer, life)?;
            let over = envelope
                .to_frame(|_| false)
                .len()
                .saturating_sub(CHUNK_FRAME_BYTES);
            cutter.chunk_bytes = cutter.chunk_bytes.saturating_sub(over);
        }
        let total = cutter
            .whole
            .as_ref()
            .len()
            .div_ceil(cutter.chunk_bytes.max(1));
        let size_bytes = cutter.whole.as_ref().len();
        cutter.total = u32::try_from(total)
            .ok()
            .filter(|total| (2..=CHUNKS_MAX).contains(total))
            .ok_or(SignError::Oversized { size_bytes })?;
        Ok(cutter)
    }

    /// The destination.
    pub fn destination(&self) -> Did {
        self.destination
    }

    /// How many chunks there are.
    pub fn total(&self) -> u32 {
        self.total
    }

    /// Bytes of the payload in all chunks before this one.
    pub fn bytes_before(&self, index: u32) -> usize {
        let before = usize::try_from(index).unwrap_or(usize::MAX);
        before
            .saturating_mul(self.chunk_bytes)
            .min(self.whole.as_ref().len())
    }

    /// Bytes of the payload.
    pub fn whole_bytes(&self) -> usize {
        self.whole.as_ref().len()
    }

    /// Signs the envelope for the chunk at `index`, with the relay fields `relay`.
    ///
    /// # Errors
    /// It cannot be signed.
    pub fn chunk(
        &self,
        index: u32,
        relay: RelayFields,
        signer: &Signer,
        hop: Life,
    ) -> Result<Payload, SignError> {
        let (from, to) = (
            self.bytes_before(index),
            self.bytes_before(index.saturating_add(1)),
        );
        let bytes = self.whole.as_ref().get(from..to).unwrap_or_default();
        self.envelope(index, bytes, relay, signer, hop)
    }

    fn envelope(
        &self,
        index: u32,
        bytes: &[u8],
        relay: RelayFields,
        signer: &Signer,
        hop: Life,
    ) -> Result<Payload, SignError> {
        let head = ChunkHead {
            class: self.class,
            index,
            total: self.total,
            expiry_ms: self.expiry_ms,
        };
        let message = Message::Chunk(Chunk { head, bytes });
        let terms = Terms {
            destination: self.destination,
            tx_id: self.tx_id,
            sequence: self.sequence,
            life: self.life,
        };
        let data = Data::parse(to_vec(&message))?;
        let transaction = Transaction::sign_data(terms, data, signer)?;
        Payload::carry(transaction, relay, signer, hop)
    }
}
