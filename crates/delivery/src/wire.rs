//! The frames of the delivery namespace, and positions in transaction ids.

use bytes::Bytes;
use overlane_core::seal::SEALED_NAMESPACE;
use overlane_core::wire::bounds::{DATA_MAX_BYTES, NAMESPACE_MAX_BYTES};
use overlane_core::{Did, TransactionDigest, TxId};

use crate::codec::{CborError, Field, Reader, Writer, numbered, record};
use crate::features::{INTACT_MAX, Report};
pub(crate) use crate::label::{label, split_label};
use crate::lineage::{Lineage, PREREQUISITES_MAX, Prerequisite, Proof};
use crate::{BODY_MAX_BYTES, DeliveryError, PART_BYTES, RECORD_OVERHEAD_BYTES};

/// The version that every frame starts with.
pub const VERSION: u64 = 1;

/// Epochs and offsets are below this, so that both fit in a transaction id.
pub const POSITION_END: u64 = 1 << 40;

/// The top 47 bits of a transaction id that carries a position.
const POSITION_TAG: u128 = 0xd74f_4c70_6f72 >> 1;

record! {
    /// A message, or one part of a large message.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct Record {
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
    pub struct Bundle {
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
    }
}

record! {
    /// A cumulative acknowledgement.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct Ack {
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
    }
}

impl Ack {
    /// The offset of a message that exceeds the receiver's whole budget.
    pub(crate) fn too_large(&self) -> Option<u64> {
        self.rejected.filter(|_| self.flow != Flow::Refused)
    }
}

record! {
    /// Asks for an acknowledgement.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct Probe {
        /// The conversation's epoch.
        pub epoch: u64,
        /// Returned in [`Ack::echo`].
        pub nonce: u64,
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

/// The kind of a [`Report`].
pub(crate) const REPORT: u64 = 40;

/// The kind of a [`Withdrawal`].
const WITHDRAWAL: u64 = 60;

/// The kind of an [`Inventory`].
const INVENTORY: u64 = 61;

/// The kind of a [`Retraction`].
const RETRACTION: u64 = 62;

/// The kind of a [`Replacement`].
const REPLACEMENT: u64 = 63;

/// Encodes a frame of about `bytes` beside its header.
pub(crate) fn encode(
    kind: u64,
    fields: &impl Field,
    annex: Option<&impl Field>,
    bytes: usize,
) -> Bytes {
    let mut writer = Writer::append(Vec::with_capacity(bytes + 128));
    writer.array(3 + usize::from(annex.is_some()));
    fields.write(writer.uint(VERSION).uint(kind));
    if let Some(annex) = annex {
        annex.write(&mut writer);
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
    bundle.write(writer.array(5).uint(VERSION).uint(0));
    lineage.write(&mut writer);
    prerequisites.write(&mut writer);
    writer.into_bytes().into()
}

impl Frame {
    /// The frame's one encoding without an annex.
    pub fn encode(&self) -> Bytes {
        self.encode_with(None::<&Proof>)
    }

    pub(crate) fn encode_with(&self, annex: Option<&impl Field>) -> Bytes {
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
            Parsed::Ack(ack, None, _) => Ok(Self::Ack(ack)),
            Parsed::Probe(probe) => Ok(Self::Probe(probe)),
            Parsed::Ack(..) => Err(Reader::invalid(1, "delivery frame version or kind")),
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
    Ack(Ack, Option<Report>, Option<Proof>),
    Probe(Probe),
}

impl Parsed {
    pub(crate) fn decode(source: &Bytes) -> Result<Self, CborError> {
        fn read<T: Field, Annex: Field>(
            reader: &mut Reader<'_>,
            source: &Bytes,
        ) -> Result<(T, Option<Annex>), CborError> {
            let fields = T::read(reader, source)?;
            let annex = Frame::has_annex(source).then(|| Annex::read(reader, source));
            Ok((fields, annex.transpose()?))
        }

        if source.len() > DATA_MAX_BYTES {
            return Err(Reader::invalid(0, "delivery frame size"));
        }
        let mut reader = Reader::new(source);
        let parsed = match (reader.array()?, reader.uint()?, reader.uint()?) {
            (3 | 4, VERSION, 0) => read(&mut reader, source)
                .map(|(bundle, lineage)| Self::Bundle(bundle, lineage, Vec::new())),
            (5, VERSION, 0) => {
                let (bundle, lineage) = read(&mut reader, source)?;
                let prerequisites: Vec<_> = Field::read(&mut reader, source)?;
                if !(1..=PREREQUISITES_MAX).contains(&prerequisites.len()) {
                    return Err(Reader::invalid(0, "delivery frame prerequisites"));
                }
                Ok(Self::Bundle(bundle, lineage, prerequisites))
            }
            (3 | 4, VERSION, 1) => {
                read(&mut reader, source).map(|(ack, proof)| Self::Ack(ack, None, proof))
            }
            (3, VERSION, 2) => Field::read(&mut reader, source).map(Self::Probe),
            (3 | 4, VERSION, REPORT) => read::<Report, _>(&mut reader, source)
                .map(|(report, proof)| Self::Ack(report.ack, Some(report), proof)),
            _ => Err(Reader::invalid(1, "delivery frame version or kind")),
        }?;
        reader.finish()?;
        match parsed.is_valid() {
            true => Ok(parsed),
            false => Err(Reader::invalid(0, "delivery frame")),
        }
    }

    fn is_valid(&self) -> bool {
        match self {
            Self::Bundle(Bundle { from, records, .. }, lineage, _) => {
                records.first().is_some_and(|first| *from <= first.offset)
                    && records.is_sorted_by(|one, next| one.offset < next.offset)
                    && records.iter().all(Record::is_valid)
                    && lineage.as_ref().is_none_or(Lineage::is_valid)
            }
            Self::Ack(ack, report, proof) => {
                report
                    .as_ref()
                    .is_none_or(|report| report.intact.len() <= INTACT_MAX)
                    && proof.as_ref().is_none_or(|proof| proof.is_valid(ack.next))
            }
            Self::Probe(_) => true,
        }
    }
}

record! {
    /// Asks this node's own mail store to delete mail that it holds for a destination. The transport
    /// gets it as a control frame for that destination, does not transmit it, and answers with
    /// [`Input::Withdrawn`](crate::Input::Withdrawn).
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct Withdrawal {
        /// The mail to delete.
        pub mails: Vec<TransactionDigest>,
        /// The mail from whose deposit on the answer counts what was given out.
        pub since: Option<TransactionDigest>,
    }
}

impl Withdrawal {
    pub(crate) fn encode(&self) -> Bytes {
        encode(WITHDRAWAL, self, None::<&Proof>, 0)
    }

    /// `None` for any other frame.
    pub fn decode(source: &Bytes) -> Option<Self> {
        decode_local(WITHDRAWAL, source)
    }
}

record! {
    /// Asks servers which of a destination's mails they have. The transport gets it like a [`Withdrawal`], and
    /// reports each answer as [`Input::Checked`](crate::Input::Checked).
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[doc(hidden)]
    #[non_exhaustive]
    pub struct Inventory {
        /// The servers to ask.
        pub servers: Vec<Did>,
        /// The mails, in order.
        pub mails: Vec<TransactionDigest>,
    }
}

impl Inventory {
    pub(crate) fn encode(&self) -> Bytes {
        encode(INVENTORY, self, None::<&Proof>, 0)
    }

    /// `None` for any other frame.
    pub fn decode(source: &Bytes) -> Option<Self> {
        decode_local(INVENTORY, source)
    }
}

record! {
    /// Asks servers to delete this node's mails for a destination. The transport gets it like a [`Withdrawal`], and
    /// reports each answer as [`Input::Retracted`](crate::Input::Retracted).
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[doc(hidden)]
    #[non_exhaustive]
    pub struct Retraction {
        /// The servers to ask.
        pub servers: Vec<Did>,
        /// The mails.
        pub mails: Vec<TransactionDigest>,
    }
}

impl Retraction {
    pub(crate) fn encode(&self) -> Bytes {
        encode(RETRACTION, self, None::<&Proof>, 0)
    }

    /// `None` for any other frame.
    pub fn decode(source: &Bytes) -> Option<Self> {
        decode_local(RETRACTION, source)
    }
}

record! {
    /// Says that the next mail, which has the same token, replaces a copy at its server. The transport gets it like a
    /// [`Withdrawal`], and does not answer.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[doc(hidden)]
    #[non_exhaustive]
    pub struct Replacement {
        /// The replaced mail.
        pub mail: TransactionDigest,
    }
}

impl Replacement {
    pub(crate) fn encode(&self) -> Bytes {
        encode(REPLACEMENT, self, None::<&Proof>, 0)
    }

    /// `None` for any other frame.
    pub fn decode(source: &Bytes) -> Option<Self> {
        decode_local(REPLACEMENT, source)
    }
}

/// Parses a frame that the queues address to their own transport.
fn decode_local<T: Field>(kind: u64, source: &Bytes) -> Option<T> {
    let mut reader = Reader::new(source);
    reader.expect_array(3).ok()?;
    let head = (reader.uint().ok()?, reader.uint().ok()?);
    (head == (VERSION, kind)).then(|| T::read(&mut reader, source).ok())?
}

/// The position of a message that travels as a single transaction. It is carried in the signed
/// transaction id, which nodes without a receive queue ignore.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position {
    /// The conversation's epoch.
    pub epoch: u64,
    /// The message's first offset.
    pub offset: u64,
    /// Whether no earlier message is pending.
    pub oldest: bool,
}

impl Position {
    /// 47 bits of tag, the flag, and 40 bits each of epoch and offset.
    pub fn to_tx_id(self) -> TxId {
        let head = POSITION_TAG << 1 | u128::from(self.oldest);
        TxId((head << 80 | u128::from(self.epoch) << 40 | u128::from(self.offset)).to_be_bytes())
    }

    /// The position in a transaction id, if it has one.
    pub fn of(tx_id: TxId) -> Option<Self> {
        let bits = u128::from_be_bytes(tx_id.0);
        (bits >> 81 == POSITION_TAG).then_some(Self {
            epoch: (bits >> 40) as u64 % POSITION_END,
            offset: bits as u64 % POSITION_END,
            oldest: bits >> 80 & 1 == 1,
        })
    }
}

impl Bundle {
    /// The bundle that a single transaction with a position stands for.
    pub(crate) fn of_single(position: Position, arrival: &crate::Arrival) -> Self {
        let (namespace, body) = (arrival.namespace.clone(), arrival.body.clone());
        Self {
            epoch: position.epoch,
            from: if position.oldest { 0 } else { position.offset },
            acked: 0,
            delayed: false,
            records: Record::split(position.offset, namespace, body).collect(),
        }
    }
}
