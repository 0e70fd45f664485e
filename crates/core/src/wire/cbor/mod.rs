//! Strict deterministic CBOR (RFC 8949, section 4.2.1), the canonical encoding of everything that
//! is signed, sent or stored.
//!
//! A reader accepts a value only if re-encoding it gives the same bytes, and nothing follows it.
//! Lengths are therefore definite, heads are shortest, map keys strictly ascend, and text is UTF-8.
//! Tags, `undefined` and unassigned simple values are not used, and are rejected.
//!
//! Hostile input is cheap to reject, because a reader reserves little for a declared length. The
//! length of a string or container may not exceed the remaining bytes, since every item takes at
//! least one. Containers nest at most [`DEPTH_MAX`] deep, so no input can overflow the stack.
//!
//! Structs are arrays in field order, enums are `[tag, fields…]`, and digests and keys are byte
//! strings. [`record!`](crate::record) declares such a type with its encoding.

mod containers;
mod error;
mod reader;
mod record;
mod value;
mod values;
mod writer;

pub use crate::{numbered, record};
pub use containers::Bounded;
pub use error::{CborError, CborReason};
pub use reader::{Kind, Reader};
pub use record::{Variants, checked};
pub use value::Value;
pub use writer::Writer;

use bytes::Bytes;

/// How deep containers may nest. Deeper ones are refused with `cbor/too_deep`.
pub const DEPTH_MAX: usize = 16;

/// A value with a canonical encoding.
pub trait Encode {
    /// Appends this value's canonical encoding.
    fn encode(&self, writer: &mut Writer);

    /// About how long the encoding is. [`to_sized_vec`] reserves that much.
    fn size_hint(&self) -> usize {
        size_of_val(self) + 1
    }

    /// Appends a slice: an array, except that `u8` makes a byte string.
    fn encode_slice(items: &[Self], writer: &mut Writer)
    where
        Self: Sized,
    {
        writer.list(items);
    }
}

/// A value that can be decoded from its canonical encoding. It may borrow from the input.
pub trait Decode<'a>: Sized {
    /// Reads one value.
    ///
    /// # Errors
    /// The input is not what [`Encode`] would write.
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError>;

    /// Reads what [`Encode::encode_slice`] writes.
    ///
    /// # Errors
    /// As [`Decode::decode`], or there are more than `bound` items.
    fn decode_vec(reader: &mut Reader<'a>, bound: usize) -> Result<Vec<Self>, CborError> {
        reader.list(bound)
    }
}

/// Encodes `value`.
pub fn to_vec(value: &(impl Encode + ?Sized)) -> Vec<u8> {
    let mut writer = Writer::new();
    value.encode(&mut writer);
    writer.into_bytes()
}

/// Encodes `value` into a buffer of about its size, for values that may be large or are kept.
pub fn to_sized_vec(value: &impl Encode) -> Vec<u8> {
    let mut writer = Writer::append(Vec::with_capacity(value.size_hint()));
    value.encode(&mut writer);
    writer.into_bytes()
}

/// Like [`from_slice`], but the value's [`Bytes`] share the buffer of `input`.
///
/// # Errors
/// The input is not exactly one canonically encoded value.
pub fn from_shared<'a, T: Decode<'a>>(input: &'a Bytes) -> Result<T, CborError> {
    let mut reader = Reader::sharing(input);
    let value = T::decode(&mut reader)?;
    reader.finish().map(|()| value)
}

/// Decodes a value that fills all of `input`.
///
/// # Errors
/// The input is not exactly one canonically encoded value.
pub fn from_slice<'a, T: Decode<'a>>(input: &'a [u8]) -> Result<T, CborError> {
    let mut reader = Reader::new(input);
    let value = T::decode(&mut reader)?;
    reader.finish()?;
    Ok(value)
}
