//! The two packets: a kind, the receiver's tag, a 24-bit number, and a body.

/// Keeps off-path senders from forging packets. DTLS authenticates the records.
pub(super) type Tag = [u8; 4];

/// First bytes that STUN, DTLS, TURN channels and RTP do not use (RFC 7983).
const DATA: u8 = 10;
const ACK: u8 = 11;

/// How every record of application data begins: type, DTLS 1.2, epoch 1. A packet omits it, and so
/// is only three bytes longer than its record.
const RECORD_PREFIX: [u8; 5] = [23, 0xfe, 0xfd, 0, 1];

/// The largest DTLS record in a packet. A larger one is sent without recovery, and ignored on receipt.
const RECORD_MAX_BYTES: usize = 1_280;

/// Packets from the oldest unacknowledged one on that may be sent. With one bit for each, an acknowledgement is 440
/// bytes, which every path passes. A receiver ignores packets beyond the window.
pub(super) const WINDOW_PACKETS: usize = 432 * 8;

const NUMBER_MASK: u64 = (1 << 24) - 1;

/// The low 24 bits of a packet number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Number(u32);

impl Number {
    /// How far it is ahead of `base`. A number behind `base` is far beyond any window.
    pub(super) fn since(self, base: u64) -> usize {
        (u64::from(self.0).wrapping_sub(base) & NUMBER_MASK) as usize
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Packet<'p> {
    Data {
        number: Number,
        record: Vec<u8>,
    },
    /// Everything before `next` has arrived. Bit `i % 8` of byte `i / 8` says so of `next + i`.
    Ack {
        next: Number,
        bitmap: &'p [u8],
    },
}

impl<'p> Packet<'p> {
    pub(super) fn parse(tag: Tag, packet: &'p [u8]) -> Option<Self> {
        let (&kind, rest) = packet.split_first()?;
        let (&[a, b, c], body) = rest.strip_prefix(&tag)?.split_first_chunk()?;
        let number = Number(u32::from_be_bytes([0, a, b, c]));
        match kind {
            DATA if RECORD_PREFIX.len() + body.len() <= RECORD_MAX_BYTES => Some(Self::Data {
                number,
                record: [&RECORD_PREFIX, body].concat(),
            }),
            ACK if body.len() <= WINDOW_PACKETS / 8 => Some(Self::Ack {
                next: number,
                bitmap: body,
            }),
            _ => None,
        }
    }
}

/// Whether a datagram belongs to this protocol.
pub(crate) fn is_packet(datagram: &[u8]) -> bool {
    matches!(datagram.first(), Some(&(DATA | ACK)))
}

/// Whether this protocol carries a datagram. The DTLS handshake and alerts bypass it.
pub(crate) fn is_record(datagram: &[u8]) -> bool {
    datagram.starts_with(&RECORD_PREFIX) && datagram.len() <= RECORD_MAX_BYTES
}

pub(super) fn data(tag: Tag, number: u64, record: &[u8]) -> Vec<u8> {
    let body = record.strip_prefix(&RECORD_PREFIX).unwrap_or_default();
    write(DATA, tag, number, body)
}

/// Gives a data packet another number.
pub(super) fn renumber(packet: &mut [u8], number: u64) {
    let [.., a, b, c] = number.to_be_bytes();
    if let [_, _, _, _, _, x, y, z, ..] = packet {
        [*x, *y, *z] = [a, b, c];
    }
}

/// The DTLS sequence number of the record in a data packet.
pub(super) fn record_sequence(packet: &[u8]) -> Option<u64> {
    let &[_, _, _, _, _, _, _, _, a, b, c, d, e, f] = packet.first_chunk()?;
    Some(u64::from_be_bytes([0, 0, a, b, c, d, e, f]))
}

pub(super) fn ack(tag: Tag, next: u64, bitmap: &[u8]) -> Vec<u8> {
    write(ACK, tag, next, bitmap)
}

fn write(kind: u8, tag: Tag, number: u64, body: &[u8]) -> Vec<u8> {
    let [.., a, b, c] = number.to_be_bytes();
    [&[kind][..], &tag, &[a, b, c], body].concat()
}
