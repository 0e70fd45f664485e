//! The CBOR writer. It writes the same shortest heads as `ciborium-ll`.

use super::Encode;
use ciborium_ll::{Encoder, Header, simple};

/// The longest head: the initial byte and an eight-byte argument.
const HEAD_MAX_BYTES: usize = 9;

/// Room for most values without a body, so that they take one allocation.
const SMALL_BYTES: usize = 128;

/// Appends canonically encoded items to a buffer.
#[derive(Debug, Clone, Default)]
pub struct Writer {
    out: Vec<u8>,
}

impl Writer {
    /// Creates an empty writer.
    pub fn new() -> Self {
        Self::append(Vec::with_capacity(SMALL_BYTES))
    }

    /// Creates a writer that appends to `out`, which may hold a frame marker, for example.
    pub fn append(out: Vec<u8>) -> Self {
        Self { out }
    }

    /// Returns the buffer.
    pub fn into_bytes(self) -> Vec<u8> {
        self.out
    }

    /// The bytes written so far.
    pub fn as_bytes(&self) -> &[u8] {
        &self.out
    }

    /// An unsigned integer.
    #[inline]
    pub fn uint(&mut self, value: u64) -> &mut Self {
        self.counted(0, value)
    }

    /// The negative integer `-1 - value`.
    pub fn negative(&mut self, value: u64) -> &mut Self {
        self.head(Header::Negative(value))
    }

    /// A byte string.
    #[inline]
    pub fn bytes(&mut self, value: &[u8]) -> &mut Self {
        self.counted(2, value.len() as u64);
        if value.len() > self.out.capacity() {
            // Otherwise the next small item would move a large string.
            self.out.reserve(value.len() + SMALL_BYTES);
        }
        self.out.extend_from_slice(value);
        self
    }

    /// The head of a byte string; `length` bytes must follow.
    pub(crate) fn bytes_head(&mut self, length: usize) -> &mut Self {
        self.counted(2, length as u64)
    }

    /// An item that another writer has encoded.
    pub(crate) fn encoded(&mut self, item: &[u8]) -> &mut Self {
        self.out.extend_from_slice(item);
        self
    }

    /// A text string.
    #[inline]
    pub fn text(&mut self, value: &str) -> &mut Self {
        self.counted(3, value.len() as u64);
        self.out.extend_from_slice(value.as_bytes());
        self
    }

    /// The head of an array; `items` items must follow.
    #[inline]
    pub fn array(&mut self, items: usize) -> &mut Self {
        self.counted(4, items as u64)
    }

    /// The head of a map; `entries` keys, each with its value, must follow in ascending order of the
    /// keys' encodings.
    pub fn map(&mut self, entries: usize) -> &mut Self {
        self.counted(5, entries as u64)
    }

    /// A boolean.
    pub fn boolean(&mut self, value: bool) -> &mut Self {
        let value = if value { simple::TRUE } else { simple::FALSE };
        self.counted(7, value.into())
    }

    /// Null.
    pub fn null(&mut self) -> &mut Self {
        self.counted(7, simple::NULL.into())
    }

    /// A floating-point number, in the shortest form that keeps its value.
    pub fn float(&mut self, value: f64) -> &mut Self {
        self.head(Header::Float(value))
    }

    /// Any value.
    pub fn value(&mut self, value: &(impl Encode + ?Sized)) -> &mut Self {
        value.encode(self);
        self
    }

    /// An array of all of `items`.
    pub fn list<T: Encode>(&mut self, items: &[T]) -> &mut Self {
        self.array(items.len());
        items.iter().for_each(|item| item.encode(self));
        self
    }

    /// The fast path for the most common heads: writes the shortest form in one step. A test
    /// compares it with `ciborium-ll`.
    #[inline]
    fn counted(&mut self, major: u8, argument: u64) -> &mut Self {
        let initial = major << 5;
        match argument {
            0..24 => self.out.push(initial | argument as u8),
            24..0x100 => self.out.extend_from_slice(&[initial | 24, argument as u8]),
            0x100..0x1_0000 => {
                let [high, low] = (argument as u16).to_be_bytes();
                self.out.extend_from_slice(&[initial | 25, high, low]);
            }
            0x1_0000..0x1_0000_0000 => {
                let [a, b, c, d] = (argument as u32).to_be_bytes();
                self.out.extend_from_slice(&[initial | 26, a, b, c, d]);
            }
            _ => {
                let [a, b, c, d, e, f, g, h] = argument.to_be_bytes();
                self.out
                    .extend_from_slice(&[initial | 27, a, b, c, d, e, f, g, h]);
            }
        }
        self
    }

    fn head(&mut self, header: Header) -> &mut Self {
        let mut buffer = [0; HEAD_MAX_BYTES];
        self.out
            .extend_from_slice(shortest_head(header, &mut buffer));
        self
    }
}

/// The shortest encoding of `header`.
pub(super) fn shortest_head(header: Header, buffer: &mut [u8; HEAD_MAX_BYTES]) -> &[u8] {
    let pushed = Encoder::from(buffer.as_mut_slice()).push(header);
    debug_assert!(pushed.is_ok(), "{HEAD_MAX_BYTES} bytes hold any head");
    let [initial, ..] = *buffer;
    let length = match initial & 0x1f {
        24 => 2,
        25 => 3,
        26 => 5,
        27 => 9,
        _ => 1,
    };
    buffer.split_at(length).0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn law_written_heads_are_canonical() {
        let edges = [
            0,
            23,
            24,
            0xff,
            0x100,
            0xffff,
            0x1_0000,
            0xffff_ffff,
            1 << 32,
        ];
        for argument in edges.into_iter().chain([u64::MAX]) {
            let mut buffer = [0; HEAD_MAX_BYTES];
            let written = |writer: &mut Writer| writer.as_bytes().to_vec();
            let uint = written(Writer::new().uint(argument));
            assert_eq!(uint, shortest_head(Header::Positive(argument), &mut buffer));
            let items = usize::try_from(argument).unwrap();
            let array = written(Writer::new().array(items));
            let header = Header::Array(Some(items));
            assert_eq!(array, shortest_head(header, &mut buffer));
        }
        for length in [0, 23, 24, 0xff, 0x100, 0xffff, 0x1_0000] {
            let mut buffer = [0; HEAD_MAX_BYTES];
            let mut writer = Writer::new();
            writer.bytes(&vec![7; length]);
            let head = shortest_head(Header::Bytes(Some(length)), &mut buffer);
            assert_eq!(
                writer.as_bytes().strip_suffix(&vec![7; length][..]),
                Some(head)
            );
        }
    }
}
