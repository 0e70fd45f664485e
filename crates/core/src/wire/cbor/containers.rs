//! Encodings of strings, lists, options, tuples and pointers.

use super::{CborError, CborReason, Decode, Encode, Kind, Reader, Writer};
use bytes::Bytes;
use std::sync::Arc;

/// The most that the head of a list or string takes in practice.
const HEAD_BYTES: usize = 5;

/// A list or string whose length a declaration can limit.
#[diagnostic::on_unimplemented(message = "`[max …]` needs a list or a string, not `{Self}`")]
pub trait Bounded<'a>: Sized {
    /// Reads one value of at most `bound` items or bytes.
    ///
    /// # Errors
    /// As [`Decode::decode`], or it is longer.
    fn decode_at_most(reader: &mut Reader<'a>, bound: usize) -> Result<Self, CborError>;
}

macro_rules! strings {
    ($($type:ty: $item:ident),*) => {$(
        impl<'a> Decode<'a> for $type {
            fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
                reader.$item().map(Self::from)
            }
        }

        impl<'a> Bounded<'a> for $type {
            fn decode_at_most(reader: &mut Reader<'a>, bound: usize) -> Result<Self, CborError> {
                let at = reader.at();
                let string = reader.$item()?;
                let found = string.len();
                if found > bound {
                    let reason = CborReason::OverBound { bound, found };
                    return Err(CborError { at, reason });
                }
                Ok(Self::from(string))
            }
        }
    )*};
}

strings!(&'a str: text, String: text, &'a [u8]: bytes, Arc<[u8]>: bytes);

macro_rules! pointers {
    ($($pointer:ty),*) => {$(
        impl<T: Encode + ?Sized> Encode for $pointer {
            fn encode(&self, writer: &mut Writer) {
                T::encode(self, writer);
            }

            fn size_hint(&self) -> usize {
                T::size_hint(self)
            }
        }
    )*};
}

pointers!(&T, Box<T>, Arc<T>);

impl<'a, T: Decode<'a>> Decode<'a> for Box<T> {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        T::decode(reader).map(Self::new)
    }
}

impl Encode for str {
    fn encode(&self, writer: &mut Writer) {
        writer.text(self);
    }
}

impl Encode for String {
    fn encode(&self, writer: &mut Writer) {
        writer.text(self);
    }
}

impl Encode for [u8] {
    fn encode(&self, writer: &mut Writer) {
        writer.bytes(self);
    }
}

impl Encode for Bytes {
    fn encode(&self, writer: &mut Writer) {
        writer.bytes(self);
    }

    fn size_hint(&self) -> usize {
        HEAD_BYTES + self.len()
    }
}

impl<'a> Decode<'a> for Bytes {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.shared_bytes()
    }
}

impl<T: Encode> Encode for Vec<T> {
    fn encode(&self, writer: &mut Writer) {
        T::encode_slice(self, writer);
    }

    fn size_hint(&self) -> usize {
        HEAD_BYTES + self.iter().map(T::size_hint).sum::<usize>()
    }
}

/// Only the size of the input limits the length.
impl<'a, T: Decode<'a>> Decode<'a> for Vec<T> {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        T::decode_vec(reader, usize::MAX)
    }
}

impl<'a, T: Decode<'a>> Bounded<'a> for Vec<T> {
    fn decode_at_most(reader: &mut Reader<'a>, bound: usize) -> Result<Self, CborError> {
        T::decode_vec(reader, bound)
    }
}

/// Null, or the value.
impl<T: Encode> Encode for Option<T> {
    fn encode(&self, writer: &mut Writer) {
        match self {
            Some(value) => value.encode(writer),
            None => drop(writer.null()),
        }
    }
}

impl<'a, T: Decode<'a>> Decode<'a> for Option<T> {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        match reader.peek()? {
            Kind::Null => reader.null().map(|()| None),
            _ => T::decode(reader).map(Some),
        }
    }
}

impl<'a, T: Bounded<'a>> Bounded<'a> for Option<T> {
    fn decode_at_most(reader: &mut Reader<'a>, bound: usize) -> Result<Self, CborError> {
        match reader.peek()? {
            Kind::Null => reader.null().map(|()| None),
            _ => T::decode_at_most(reader, bound).map(Some),
        }
    }
}

macro_rules! tuples {
    ($($items:literal: ($($index:tt $type:ident),*))*) => {$(
        impl<$($type: Encode),*> Encode for ($($type),*) {
            fn encode(&self, writer: &mut Writer) {
                writer.array($items)$(.value(&self.$index))*;
            }
        }

        impl<'a, $($type: Decode<'a>),*> Decode<'a> for ($($type),*) {
            fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
                reader.expect_array($items)?;
                Ok(($($type::decode(reader)?),*))
            }
        }
    )*};
}

tuples! {
    2: (0 A, 1 B)
    3: (0 A, 1 B, 2 C)
}
