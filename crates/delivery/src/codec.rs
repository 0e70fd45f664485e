//! Deterministic CBOR for frames and rows. Decoded bodies share the buffer that they came in.

use bytes::Bytes;
use overlane_core::wire::cbor::Kind;
pub(crate) use overlane_core::wire::cbor::{CborError, Reader, Writer};
use overlane_core::{Class, Did, TransactionDigest};

/// The most items that a list gets room for on the word of its declared length.
const PREALLOCATED_MAX: usize = 1_024;

/// A value with one encoding.
pub(crate) trait Field: Sized {
    fn write(&self, writer: &mut Writer);

    /// `source` is the buffer that `reader` reads.
    fn read(reader: &mut Reader<'_>, source: &Bytes) -> Result<Self, CborError>;

    /// About how long its encoding is, and rarely less.
    fn size_hint(&self) -> usize {
        size_of::<Self>() + 1
    }

    fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::append(Vec::with_capacity(self.size_hint()));
        self.write(&mut writer);
        writer.into_bytes()
    }

    fn from_bytes(source: &Bytes) -> Result<Self, CborError> {
        let mut reader = Reader::new(source);
        let value = Self::read(&mut reader, source)?;
        reader.finish().map(|()| value)
    }
}

macro_rules! plain {
    ($($type:ty),*) => {$(
        impl Field for $type {
            fn write(&self, writer: &mut Writer) {
                writer.value(self);
            }

            fn read(reader: &mut Reader<'_>, _: &Bytes) -> Result<Self, CborError> {
                reader.value()
            }
        }
    )*};
}

plain!(
    bool,
    u32,
    u64,
    [u8; 12],
    [u8; 32],
    Class,
    Did,
    TransactionDigest
);

impl Field for Bytes {
    fn size_hint(&self) -> usize {
        self.len() + 5
    }

    fn write(&self, writer: &mut Writer) {
        writer.bytes(self);
    }

    fn read(reader: &mut Reader<'_>, source: &Bytes) -> Result<Self, CborError> {
        reader.bytes().map(|bytes| source.slice_ref(bytes))
    }
}

impl<T: Field> Field for Option<T> {
    fn write(&self, writer: &mut Writer) {
        match self {
            Some(value) => value.write(writer),
            None => _ = writer.null(),
        }
    }

    fn read(reader: &mut Reader<'_>, source: &Bytes) -> Result<Self, CborError> {
        match reader.peek()? {
            Kind::Null => reader.null().map(|()| None),
            _ => T::read(reader, source).map(Some),
        }
    }
}

impl<A: Field, B: Field> Field for (A, B) {
    fn write(&self, writer: &mut Writer) {
        self.0.write(writer.array(2));
        self.1.write(writer);
    }

    fn read(reader: &mut Reader<'_>, source: &Bytes) -> Result<Self, CborError> {
        reader.expect_array(2)?;
        Ok((A::read(reader, source)?, B::read(reader, source)?))
    }
}

impl<T: Field> Field for Vec<T> {
    fn size_hint(&self) -> usize {
        self.iter().map(T::size_hint).sum::<usize>() + 5
    }

    fn write(&self, writer: &mut Writer) {
        writer.array(self.len());
        self.iter().for_each(|item| item.write(writer));
    }

    fn read(reader: &mut Reader<'_>, source: &Bytes) -> Result<Self, CborError> {
        let count = reader.array()?;
        let mut items = Vec::with_capacity(count.min(PREALLOCATED_MAX));
        for _ in 0..count {
            items.push(T::read(reader, source)?);
        }
        Ok(items)
    }
}

/// Declares a struct that is encoded as the array of its fields. Changing the fields changes a
/// stored or wire format.
///
/// The optional fields in a second block came later. The array ends before them while all are `None`.
macro_rules! record {
    ($(#[$meta:meta])* $vis:vis struct $name:ident {
        $($(#[$field_meta:meta])* $field_vis:vis $field:ident: $type:ty,)*
    } $(later {
        $($(#[$later_meta:meta])* $later_vis:vis $later:ident: $later_type:ty,)*
    })?) => {
        $(#[$meta])* $vis struct $name {
            $($(#[$field_meta])* $field_vis $field: $type,)*
            $($($(#[$later_meta])* $later_vis $later: $later_type,)*)?
        }

        impl $name {
            const FIRST_FIELDS: usize = [$(stringify!($field)),*].len();
            const ALL_FIELDS: usize = [$(stringify!($field),)* $($(stringify!($later),)*)?].len();

            fn encoded_fields(&self) -> usize {
                $($(if self.$later.is_some() {
                    return Self::ALL_FIELDS;
                })*)?
                Self::FIRST_FIELDS
            }
        }

        impl $crate::codec::Field for $name {
            fn size_hint(&self) -> usize {
                1 $(+ $crate::codec::Field::size_hint(&self.$field))*
                    $($(+ $crate::codec::Field::size_hint(&self.$later))*)?
            }

            fn write(&self, writer: &mut $crate::codec::Writer) {
                let fields = self.encoded_fields();
                writer.array(fields);
                $($crate::codec::Field::write(&self.$field, writer);)*
                $(if fields == Self::ALL_FIELDS {
                    $($crate::codec::Field::write(&self.$later, writer);)*
                })?
            }

            fn read(
                reader: &mut $crate::codec::Reader<'_>,
                source: &bytes::Bytes,
            ) -> Result<Self, $crate::codec::CborError> {
                let at = reader.at();
                let fields = reader.array()?;
                let invalid = || $crate::codec::Reader::invalid(at, stringify!($name));
                if ![Self::FIRST_FIELDS, Self::ALL_FIELDS].contains(&fields) {
                    return Err(invalid());
                }
                let value = Self {
                    $($field: $crate::codec::Field::read(reader, source)?,)*
                    $($($later: if fields == Self::ALL_FIELDS {
                        $crate::codec::Field::read(reader, source)?
                    } else {
                        None
                    },)*)?
                };
                if value.encoded_fields() != fields {
                    return Err(invalid());
                }
                Ok(value)
            }
        }
    };
}

/// Declares an enum that is encoded as the number of its variant.
macro_rules! numbered {
    ($(#[$meta:meta])* $vis:vis enum $name:ident {
        $($(#[$variant_meta:meta])* $variant:ident = $number:literal,)*
    }) => {
        $(#[$meta])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        $vis enum $name {
            $($(#[$variant_meta])* $variant = $number,)*
        }

        impl $crate::codec::Field for $name {
            fn write(&self, writer: &mut $crate::codec::Writer) {
                writer.uint(*self as u64);
            }

            fn read(
                reader: &mut $crate::codec::Reader<'_>,
                _: &bytes::Bytes,
            ) -> Result<Self, $crate::codec::CborError> {
                let at = reader.at();
                match reader.uint()? {
                    $($number => Ok(Self::$variant),)*
                    _ => Err($crate::codec::Reader::invalid(at, stringify!($name))),
                }
            }
        }
    };
}

pub(crate) use {numbered, record};
