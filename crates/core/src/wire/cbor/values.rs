//! Encodings of integers, byte arrays, addresses and classes.

use super::{Bounded, CborError, Decode, Encode, Reader, Writer};
use crate::ids::Class;
use std::net::IpAddr;

macro_rules! uints {
    ($($uint:ty),*) => {$(
        impl Encode for $uint {
            fn encode(&self, writer: &mut Writer) {
                writer.uint(u64::from(*self));
            }
        }

        impl<'a> Decode<'a> for $uint {
            fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
                reader.uint_as()
            }
        }
    )*};
}

uints!(u16, u32, u64);

impl Encode for u8 {
    fn encode(&self, writer: &mut Writer) {
        writer.uint(u64::from(*self));
    }

    fn encode_slice(items: &[Self], writer: &mut Writer) {
        writer.bytes(items);
    }
}

impl<'a> Decode<'a> for u8 {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.uint_as()
    }

    fn decode_vec(reader: &mut Reader<'a>, bound: usize) -> Result<Vec<Self>, CborError> {
        <&[Self]>::decode_at_most(reader, bound).map(<[Self]>::to_vec)
    }
}

impl Encode for bool {
    fn encode(&self, writer: &mut Writer) {
        writer.boolean(*self);
    }
}

impl<'a> Decode<'a> for bool {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.boolean()
    }
}

impl<const N: usize> Encode for [u8; N] {
    fn encode(&self, writer: &mut Writer) {
        writer.bytes(self);
    }
}

impl<'a, const N: usize> Decode<'a> for [u8; N] {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.byte_array()
    }
}

/// The 16 bytes of an IPv6 address, to which an IPv4 address is mapped.
impl Encode for IpAddr {
    fn encode(&self, writer: &mut Writer) {
        writer.bytes(&match self {
            Self::V4(address) => address.to_ipv6_mapped().octets(),
            Self::V6(address) => address.octets(),
        });
    }
}

impl<'a> Decode<'a> for IpAddr {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        Ok(Self::from(reader.byte_array::<16>()?).to_canonical())
    }
}

impl Encode for Class {
    fn encode(&self, writer: &mut Writer) {
        self.index().encode(writer);
    }
}

impl<'a> Decode<'a> for Class {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        Self::from_index(reader.u8()?).ok_or(Reader::invalid(at, "class"))
    }
}
