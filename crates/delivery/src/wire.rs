//! The frames of the delivery namespace.

use bytes::Bytes;
use overlane_core::seal::SEALED_NAMESPACE;
use overlane_core::wire::bounds::{DATA_MAX_BYTES, NAMESPACE_MAX_BYTES};
use overlane_core::wire::cbor::{CborError, Decode, Encode, Reader, Writer, numbered, record};

pub(crate) use crate::label::{label, split_label};
use crate::lineage::{Lineage, PREREQUISITES_MAX, Prerequisite, Proof};
use crate::{BODY_MAX_BYTES, DeliveryError, PART_BYTES, RECORD_OVERHEAD_BYTES};

/// The version that every frame starts with.
pub const VERSION: u64 = 1;

/// Epochs and offsets are below this.
pub const POSITION_END: u64 = 1 << 40;

record! {
    /// A message, or one part of a large message.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct Record else "Record" {
        /// Its offset in the conversation.
        pub offset: u64,
        /// Which part of the message it is, from zero.
        pub part: u32,
        /// The size of the whole body.
        pub total_bytes: u32,
        /// The message's namespace; for a file the byte `0xff` and its name; and for a message with
        /// headers, a request or a reply, the byte `0xfe` and an extension.
        pub namespace: Bytes,
        /// This part of the body.
        pub body: Bytes,
    }
}

/// How many records a body of this size has.
pub(crate) fn parts(body_bytes: usize) -> u64 {
    body_bytes.div_ceil(PART_BYTES).max(1) as u64
}

/// What a whole message counts against a budget.
pub(crate) fn message_cost(namespace_bytes: usize, body_bytes: usize) -> u64 {
    parts(body_bytes) * (RECORD_OVERHEAD_BYTES + namespace_bytes) as u64 + body_bytes as u64
}

/// Checks that an application may use this namespace.
pub(crate) fn check_namespace(namespace: &[u8]) -> Result<(), DeliveryError> {
    if namespace.len() > NAMESPACE_MAX_BYTES || str::from_utf8(namespace).is_err() {
        return Err(DeliveryError::BadNamespace);
    }
    if namespace == SEALED_NAMESPACE.as_bytes() || namespace.starts_with(b"overlane/") {
        return Err(DeliveryError::ReservedNamespace);
    }
    Ok(())
}

/// The longest file name of a message, in bytes.
pub const FILE_NAME_MAX_BYTES: usize = 255;

/// Checks that a name is a single path component.
pub(crate) fn check_file_name(name: &[u8]) -> Result<(), DeliveryError> {
    let valid = name.len() <= FILE_NAME_MAX_BYTES
        && str::from_utf8(name)
            .is_ok_and(|it| !matches!(it, "" | "." | "..") && !it.contains(['/', '\0']));
    valid.then_some(()).ok_or(DeliveryError::BadFileName)
}

impl Record {
    /// The records of the message that starts at `offset`.
    pub fn split(offset: u64, namespace: Bytes, mut body: Bytes) -> impl Iterator<Item = Self> {
        let total_bytes = u32::try_from(body.len()).unwrap_or(u32::MAX);
        (0..)
            .zip(offset..offset + parts(body.len()))
            .map(move |(part, offset)| Self {
                offset,
                part,
                total_bytes,
                namespace: namespace.clone(),
                body: body.split_to(body.len().min(PART_BYTES)),
            })
    }

    /// The offset of its message's first record.
    pub(crate) fn start(&self) -> u64 {
        self.offset - u64::from(self.part)
    }

    /// The offset after its message's last record.
    pub(crate) fn end(&self) -> u64 {
        self.start() + parts(self.total_bytes as usize)
    }

    pub(crate) fn is_last(&self) -> bool {
        self.offset + 1 == self.end()
    }

    /// An upper bound of its encoded size.
    pub(crate) fn cost(&self) -> usize {
        RECORD_OVERHEAD_BYTES + self.namespace.len() + self.body.len()
    }

    pub(crate) fn message_cost(&self) -> u64 {
        message_cost(self.namespace.len(), self.total_bytes as usize)
    }

    fn is_valid(&self) -> bool {
        let (total, part) = (self.total_bytes as usize, u64::from(self.part));
        let (namespace, file_name) = split_label(&self.namespace);
        total <= BODY_MAX_BYTES
            && part < parts(total)
            && (part..POSITION_END).contains(&self.offset)
            && self.body.len() == (total - self.part as usize * PART_BYTES).min(PART_BYTES)
            && check_namespace(namespace).is_ok()
            && file_name.is_none_or(|name| check_file_name(name).is_ok())
            && self.has_valid_extension()
    }
}

record! {
    /// Consecutive pending records of one conversation.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct Bundle else "Bundle" {
        /// The conversation's epoch.
        pub epoch: u64,
        /// The bundle has every pending record from this offset up to its last one. Zero if nothing
        /// before it is pending, so cancelled and expired messages never block later ones.
        pub from: u64,
        /// Everything below this was acknowledged. A restored receiver learns from it what it lost.
        pub acked: u64,
        /// Whether the records waited for a destination that was offline.
        pub delayed: bool,
        /// The records, by increasing offset.
        pub records: Vec<Record>,
    }
}

numbered! {
    /// What a receiver reports about a conversation.
    pub enum Flow {
        /// It accepts more.
        Open = 0,
        /// It discarded a bundle that came out of order.
        Gap = 1,
        /// The sender's share of its queue is full.
        Full = 2,
        /// Its conversation table is full.
        TooManyConversations = 3,
        /// Its queue store failed.
        Failed = 4,
        /// It does not accept this sender's messages: see [`Ack::rejected`].
        Refused = 5,
/// It runs without a queue store.
NoQueue = 6,
    }
}

record! {
    /// A cumulative acknowledgement.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct Ack else "Ack" {
        /// The conversation's epoch.
        pub epoch: u64,
        /// Every record below this offset is durable at the receiver, or was skipped by the sender.
        pub next: u64,
        /// Whether the receiver accepts more.
        pub flow: Flow,
        /// The offset of a message that exceeds the receiver's whole budget and is never accepted.
        /// With [`Flow::Refused`], the last offset that is refused.
        pub rejected: Option<u64>,
        /// The nonce of the probe that this answers.
        pub echo: Option<u64>,
    } later {
        /// The start and end of offsets that the receiver had acknowledged, and has lost since.
        pub lost: Option<(u64, u64)>,
    }
}

impl Ack {
    /// The answer of a receiver that cannot look its conversations up, for the reason in `flow`.
    pub fn unavailable(epoch: u64, flow: Flow) -> Self {
        Self {
            epoch,
            next: 0,
            flow,
            rejected: None,
            echo: None,
            lost: None,
        }
    }

    /// The offset of a message that exceeds the receiver's whole budget.
    pub(crate) fn too_large(&self) -> Option<u64> {
        self.rejected.filter(|_| self.flow != Flow::Refused)
    }
}

record! {
    /// Asks for an acknowledgement.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct Probe else "Probe" {
        /// The conversation's epoch.
        pub epoch: u64,
        /// Returned in [`Ack::echo`].
        pub nonce: u64,
        /// As in [`Bundle::acked`]. Zero if the receiver may have evicted the conversation.
        pub acked: u64,
    } later {
        /// `[first, end]`: every message below `end` has ended at the sender. The receiver skips those that it lacks,
        /// and its answer says what became of the offsets from `first` on.
        pub ended: Option<(u64, u64)>,
    }
}

/// The body of a transaction in the delivery namespace: `[version, kind, fields]`. A bundle or an
/// acknowledgement may have an annex as a fourth element, and a bundle prerequisites as a fifth. Only the queues read them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Frame {
    /// Kind 0.
    Bundle(Bundle),
    /// Kind 1.
    Ack(Ack),
    /// Kind 2.
    Probe(Probe),
}

/// Encodes a frame of about `bytes` beside its header.
fn encode(kind: u64, fields: &impl Encode, annex: Option<&impl Encode>, bytes: usize) -> Bytes {
    let mut writer = Writer::append(Vec::with_capacity(bytes + 128));
    writer.array(3 + usize::from(annex.is_some()));
    fields.encode(writer.uint(VERSION).uint(kind));
    if let Some(annex) = annex {
        annex.encode(&mut writer);
    }
    writer.into_bytes().into()
}

/// Encodes a mailed bundle that follows messages of other conversations.
pub(crate) fn encode_follower(
    bundle: &Bundle,
    lineage: &Lineage,
    prerequisites: Vec<Prerequisite>,
) -> Bytes {
    let mut writer = Writer::append(Vec::with_capacity(bundle.size_hint() + 128));
    bundle.encode(writer.array(5).uint(VERSION).uint(0));
    lineage.encode(&mut writer);
    prerequisites.encode(&mut writer);
    writer.into_bytes().into()
}

impl Frame {
    /// The frame's one encoding without an annex.
    pub fn encode(&self) -> Bytes {
        self.encode_with(None::<&Proof>)
    }

    pub(crate) fn encode_with(&self, annex: Option<&impl Encode>) -> Bytes {
        match self {
            Self::Bundle(bundle) => encode(
                0,
                bundle,
                annex,
                bundle.records.iter().map(Record::cost).sum(),
            ),
            Self::Ack(ack) => encode(1, ack, annex, 0),
            Self::Probe(probe) => encode(2, probe, annex, 0),
        }
    }

    /// Parses a frame, and leaves out its annex.
    ///
    /// # Errors
    /// It is oversized, of another version, not canonical, or has inconsistent records.
    pub fn decode(source: &Bytes) -> Result<Self, CborError> {
        match Parsed::decode(source)? {
            Parsed::Bundle(bundle, ..) => Ok(Self::Bundle(bundle)),
            Parsed::Ack(ack, _) => Ok(Self::Ack(ack)),
            Parsed::Probe(probe) => Ok(Self::Probe(probe)),
        }
    }

    /// Whether an encoded frame has an annex.
    pub fn has_annex(source: &[u8]) -> bool {
        matches!(Reader::new(source).array(), Ok(4 | 5))
    }
}

/// A frame with all that accompanies it.
pub(crate) enum Parsed {
    Bundle(Bundle, Option<Lineage>, Vec<Prerequisite>),
    Ack(Ack, Option<Proof>),
    Probe(Probe),
}

impl Parsed {
    pub(crate) fn decode(source: &Bytes) -> Result<Self, CborError> {
        fn read<'a, T: Decode<'a>, Annex: Decode<'a>>(
            reader: &mut Reader<'a>,
            source: &Bytes,
        ) -> Result<(T, Option<Annex>), CborError> {
            let fields = T::decode(reader)?;
            let annex = Frame::has_annex(source).then(|| Annex::decode(reader));
            Ok((fields, annex.transpose()?))
        }

        if source.len() > DATA_MAX_BYTES {
            return Err(Reader::invalid(0, "delivery frame size"));
        }
        let mut reader = Reader::sharing(source);
        let parsed = match (reader.array()?, reader.uint()?, reader.uint()?) {
            (3 | 4, VERSION, 0) => read(&mut reader, source)
                .map(|(bundle, lineage)| Self::Bundle(bundle, lineage, Vec::new())),
            (5, VERSION, 0) => {
                let (bundle, lineage) = read(&mut reader, source)?;
                let prerequisites: Vec<_> = reader.value()?;
                if !(1..=PREREQUISITES_MAX).contains(&prerequisites.len()) {
                    return Err(Reader::invalid(0, "delivery frame prerequisites"));
                }
                Ok(Self::Bundle(bundle, lineage, prerequisites))
            }
            (3 | 4, VERSION, 1) => {
                read(&mut reader, source).map(|(ack, proof)| Self::Ack(ack, proof))
            }
            (3, VERSION, 2) => reader.value().map(Self::Probe),
            _ => Err(Reader::invalid(1, "delivery frame version or kind")),
        }?;
        reader.finish()?;
        match parsed.is_valid() {
            true => Ok(parsed),
            false => Err(Reader::invalid(0, "delivery frame")),
        }
    }

    pub(crate) fn is_valid(&self) -> bool {
        match self {
            Self::Bundle(Bundle { from, records, .. }, lineage, _) => {
                records.first().is_some_and(|first| *from <= first.offset)
                    && records.is_sorted_by(|one, next| one.offset < next.offset)
                    && records.iter().all(Record::is_valid)
                    && lineage.as_ref().is_none_or(Lineage::is_valid)
            }
            Self::Ack(ack, proof) => proof.as_ref().is_none_or(|proof| proof.is_valid(ack.next)),
            Self::Probe(probe) => {
                (probe.ended).is_none_or(|(first, end)| first < end && end <= POSITION_END)
            }
        }
    }
}
