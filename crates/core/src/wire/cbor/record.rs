//! `record!` and `numbered!`, which declare a type together with its encoding.
//!
//! Invariant: a declared type writes one encoding for each value, and reads that encoding back.

use super::{CborError, CborReason, Reader, Writer};

/// Declares a struct or an enum with its `Encode` and `Decode`.
/// Changing its fields, their order or its tags changes a stored or wire format.
///
/// ```
/// use overlane_core::Did;
/// use overlane_core::wire::cbor::{from_slice, record, to_vec};
///
/// const VERSION: u8 = 1;
///
/// record! {
///     /// `[1, serial, [account…]]`
///     struct Report: [VERSION else "report version"] {
///         serial: u64,
///         accounts: Vec<Did> [max 16],
///         is_saved: bool [skip],
///     }
/// }
///
/// record! {
///     enum Notice else "notice" {
///         Report(Report) = 0,
///         Ack { serial: u64 } = 1,
///     }
/// }
///
/// assert_eq!(to_vec(&Notice::Ack { serial: 7 }), [0x82, 1, 7]);
/// assert!(from_slice::<Notice>(&[0x82, 2, 7]).is_err());
/// ```
///
/// A struct is `[constants…, fields…]`, and a variant is `[constants…, tag, fields…]`. A struct with
/// one unnamed field and no constants is encoded as that field. A type may borrow for `'a`.
///
/// # Heads
/// The head follows the name, or the parentheses of a tuple struct. Its text completes the error
/// "not a valid …", whose offset is the record's. `at 1` after the text moves it to the first item.
///
/// | Head | Wrong constant or tag | Wrong length |
/// |---|---|---|
/// | none (structs) | | `cbor/length` |
/// | `: [A, B else "text"]` (structs), `: [else "text"]` (enums) | the text | `cbor/length` |
/// | `: [A, B] else "text"`, `else "text"` | the text | the text |
///
/// The constants of an enum are `u8`s. With the head `: [A, B, [..]] else "text"` they are `u64`s, and
/// the variant has an array of its own: `[A, B, [tag, fields…]]`.
///
/// A struct with the head `: flat` has no array of its own, and is only a `[flat]` field of others.
///
/// # Rules of a field
/// | Rule | Meaning |
/// |---|---|
/// | `[max N]` | A list or string of more than `N` items or bytes is `cbor/over_bound`. |
/// | `[max N else "text"]` | It is refused with the text instead. |
/// | `[check(f) else "text"]` | The field is refused unless `f(&field)`. It may follow `max N,`. |
/// | `[read f]` | `f(reader)` decodes the field. |
/// | `[via m]` | `m::encode` and `m::decode` handle the field, whose type has no encoding. |
/// | `[flat]`, `[flat T]` | The fields of a flat struct, or of a boxed `T`, are items of this array. |
/// | `[skip]` | The field is not encoded, and decodes as its default. |
///
/// # After a struct
/// - `check(f) else "text"` refuses the decoded struct unless `f(&value)`.
/// - `later { … }` has optional fields that were added to a format. The array ends before them while
///   all are `None`. It needs the head `else "text"`.
#[macro_export]
macro_rules! record {
    (
        $(#[$meta:meta])* $vis:vis struct $name:ident $(<$life:lifetime>)?
        $(: $head:tt)? $(else $text:literal)? {
            $($(#[$doc:meta])* $field_vis:vis $field:ident: $type:ty $([$($rule:tt)*])?,)*
        }
        $(check $($check:tt)*)?
    ) => {
        $(#[$meta])* $vis struct $name $(<$life>)? {
            $($(#[$doc])* $field_vis $field: $type,)*
        }

        $crate::record_struct! {
            $name $(<$life>)?, ($($head)? $(else $text)?), ($(check $($check)*)?),
            $($field: $type [$($($rule)*)?])*
        }
    };
    (
        $(#[$meta:meta])* $vis:vis struct $name:ident else $text:literal {
            $($(#[$doc:meta])* $field_vis:vis $field:ident: $type:ty,)*
        } later {
            $($(#[$later_doc:meta])* $later_vis:vis $later:ident: $later_type:ty,)*
        }
    ) => {
        $(#[$meta])* $vis struct $name {
            $($(#[$doc])* $field_vis $field: $type,)*
            $($(#[$later_doc])* $later_vis $later: $later_type,)*
        }

        $crate::record_struct!($name, $text, $($field)*; $($later)*);
    };
    (
        $(#[$meta:meta])* $vis:vis struct $name:ident $(<$life:lifetime>)?
        ($field_vis:vis $type:ty $([$($rule:tt)*])?) $(: $head:tt $(else $text:literal)?)?;
    ) => {
        $(#[$meta])* $vis struct $name $(<$life>)? ($field_vis $type);

        $crate::record_struct! {
            $name $(<$life>)?, ($($head $(else $text)?)? newtype), (), 0: $type [$($($rule)*)?]
        }
    };
    (
        $(#[$meta:meta])* $vis:vis enum $name:ident $(<$life:lifetime>)?
        $(: $head:tt)? $(else $text:literal)? {$(
            $(#[$variant_doc:meta])* $variant:ident
            $(($($item:ty $([$($item_rule:tt)*])?),* $(,)?))?
            $({ $($(#[$doc:meta])* $field:ident: $type:ty $([$($rule:tt)*])?),* $(,)? })?
            = $tag:tt,
        )*}
    ) => {
        $(#[$meta])* $vis enum $name $(<$life>)? {$(
            $(#[$variant_doc])* $variant $(($($item),*))? $({ $($(#[$doc])* $field: $type),* })?,
        )*}

        impl $(<$life>)? $name $(<$life>)? {
            const VARIANTS: $crate::wire::cbor::Variants = $crate::record_enum!(
                ($($head)? $(else $text)?)
                &[$(($tag, 0
                    $($(+ $crate::record_field!(count $item [$($($item_rule)*)?]))*)?
                    $($(+ $crate::record_field!(count $type [$($($rule)*)?]))*)?
                )),*]
            );
        }

        impl $(<$life>)? $crate::wire::cbor::Encode for $name $(<$life>)? {
            fn encode(&self, writer: &mut $crate::wire::cbor::Writer) {
                Self::VARIANTS.write(writer, match self { $(Self::$variant { .. } => $tag,)* });
                $(
                    $($crate::record_enum!(self writer $variant () $([$($($item_rule)*)?])*);)?
                    $(if let Self::$variant { $($field),* } = self {
                        $($crate::record_field!(write writer, $field, [$($($rule)*)?]);)*
                    })?
                )*
            }
        }

        impl<'a> $crate::wire::cbor::Decode<'a> for $name $(<$life>)? {
            fn decode(
                reader: &mut $crate::wire::cbor::Reader<'a>,
            ) -> ::core::result::Result<Self, $crate::wire::cbor::CborError> {
                let at = reader.at();
                Ok(match Self::VARIANTS.read(reader)? {
                    $($tag => Self::$variant
                        $(($($crate::record_field!(read reader, $item [$($($item_rule)*)?])),*))?
                        $({ $($field: $crate::record_field!(read reader, $type [$($($rule)*)?])),* })?,
                    )*
                    _ => return Err(Self::VARIANTS.invalid(at)),
                })
            }
        }
    };
}

/// Declares an enum without fields that is encoded as the number of its variant.
///
/// `enum Kind: u8 else "text"` reads the number as a `u8`, and refuses an unknown one as "not a valid
/// text". Without that head, the number is a `u64` and the text is the enum's name. The enum
/// derives `Debug`, `Clone`, `Copy`, `PartialEq` and `Eq`.
#[macro_export]
macro_rules! numbered {
    ($(#[$meta:meta])* $vis:vis enum $name:ident { $($variants:tt)* }) => {
        $crate::numbered! {
            $(#[$meta])* $vis enum $name: u64 else (stringify!($name)) { $($variants)* }
        }
    };
    ($(#[$meta:meta])* $vis:vis enum $name:ident: $width:ident else $text:tt {
        $($(#[$doc:meta])* $variant:ident = $number:literal,)*
    }) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        $(#[$meta])* $vis enum $name {
            $($(#[$doc])* $variant = $number,)*
        }

        impl $crate::wire::cbor::Encode for $name {
            fn encode(&self, writer: &mut $crate::wire::cbor::Writer) {
                writer.uint(*self as u64);
            }
        }

        impl<'a> $crate::wire::cbor::Decode<'a> for $name {
            fn decode(
                reader: &mut $crate::wire::cbor::Reader<'a>,
            ) -> ::core::result::Result<Self, $crate::wire::cbor::CborError> {
                let at = reader.at();
                match reader.value::<$width>()? {
                    $($number => Ok(Self::$variant),)*
                    _ => Err($crate::wire::cbor::Reader::invalid(at, $text)),
                }
            }
        }
    };
}

/// The implementations of a struct: a flat one, any other, and one with later fields.
#[macro_export]
#[doc(hidden)]
macro_rules! record_struct {
    ($name:ident, (flat), (), $($field:tt: $type:ty [$($rule:tt)*])*) => {
        impl $name {
            pub(crate) const FIELDS: usize = 0 $(+ $crate::record_field!(count $type [$($rule)*]))*;

            pub(crate) fn encode_fields<'w>(
                &self,
                writer: &'w mut $crate::wire::cbor::Writer,
            ) -> &'w mut $crate::wire::cbor::Writer {
                $($crate::record_field!(write writer, &self.$field, [$($rule)*]);)*
                writer
            }

            pub(crate) fn decode_fields(
                reader: &mut $crate::wire::cbor::Reader<'_>,
            ) -> ::core::result::Result<Self, $crate::wire::cbor::CborError> {
                Ok(Self { $($field: $crate::record_field!(read reader, $type [$($rule)*]),)* })
            }
        }
    };
    (
        $name:ident $(<$life:lifetime>)?, $head:tt,
        ($(check($check:expr) else $text:literal $(at $offset:literal)?)?),
        $($field:tt: $type:ty [$($rule:tt)*])*
    ) => {
        impl $(<$life>)? $crate::wire::cbor::Encode for $name $(<$life>)? {
            fn encode(&self, writer: &mut $crate::wire::cbor::Writer) {
                $crate::record_head!(
                    write writer, $head, 0 $(+ $crate::record_field!(count $type [$($rule)*]))*
                );
                $($crate::record_field!(write writer, &self.$field, [$($rule)*]);)*
            }

            #[inline]
            fn size_hint(&self) -> usize {
                1 $(+ $crate::record_field!(size &self.$field, [$($rule)*]))*
            }
        }

        impl<'a> $crate::wire::cbor::Decode<'a> for $name $(<$life>)? {
            fn decode(
                reader: &mut $crate::wire::cbor::Reader<'a>,
            ) -> ::core::result::Result<Self, $crate::wire::cbor::CborError> {
                $(let invalid = $crate::wire::cbor::Reader::invalid(reader.at() $(+ $offset)?, $text);)?
                $crate::record_head!(
                    read reader, $head, 0 $(+ $crate::record_field!(count $type [$($rule)*]))*
                );
                let value = Self { $($field: $crate::record_field!(read reader, $type [$($rule)*]),)* };
                $(let value = $crate::wire::cbor::checked(value, $check, invalid)?;)?
                Ok(value)
            }
        }
    };
    ($name:ident, $text:literal, $($field:ident)*; $($later:ident)*) => {
        impl $name {
            const FIRST_FIELDS: usize = [$(stringify!($field)),*].len();
            const ALL_FIELDS: usize = Self::FIRST_FIELDS + [$(stringify!($later)),*].len();

            fn encoded_fields(&self) -> usize {
                if $(self.$later.is_some())||* { Self::ALL_FIELDS } else { Self::FIRST_FIELDS }
            }
        }

        impl $crate::wire::cbor::Encode for $name {
            fn encode(&self, writer: &mut $crate::wire::cbor::Writer) {
                let fields = self.encoded_fields();
                writer.array(fields)$(.value(&self.$field))*;
                if fields == Self::ALL_FIELDS {
                    writer$(.value(&self.$later))*;
                }
            }

            fn size_hint(&self) -> usize {
                1 $(+ $crate::wire::cbor::Encode::size_hint(&self.$field))*
                    $(+ $crate::wire::cbor::Encode::size_hint(&self.$later))*
            }
        }

        impl<'a> $crate::wire::cbor::Decode<'a> for $name {
            fn decode(
                reader: &mut $crate::wire::cbor::Reader<'a>,
            ) -> ::core::result::Result<Self, $crate::wire::cbor::CborError> {
                let invalid = $crate::wire::cbor::Reader::invalid(reader.at(), $text);
                let fields = reader.array()?;
                if fields != Self::FIRST_FIELDS && fields != Self::ALL_FIELDS {
                    return Err(invalid);
                }
                let value = Self {
                    $($field: reader.value()?,)*
                    $($later: if fields == Self::ALL_FIELDS { reader.value()? } else { None },)*
                };
                // Later fields that are all null would be a second encoding of the short array.
                if value.encoded_fields() == fields { Ok(value) } else { Err(invalid) }
            }
        }
    };
}

/// Writes or reads the array's head and the constants of a struct with `$fields` further items.
#[macro_export]
#[doc(hidden)]
macro_rules! record_head {
    ($action:ident $stream:ident, (newtype), $fields:expr) => {};
    (
        write $writer:ident,
        ($([$($constant:ident),+ $(else $($error:tt)*)?])? $(else $text:literal)? $(newtype)?),
        $fields:expr
    ) => {
        $writer.array($fields $(+ [$(stringify!($constant)),+].len())?)$($(.value(&$constant))+)?
    };
    (read $reader:ident, (), $fields:expr) => {
        $reader.expect_array($fields)?
    };
    (
        read $reader:ident,
        ([$($constant:ident),+ else $text:literal $(at $offset:literal)?] $(newtype)?),
        $fields:expr
    ) => {
        let at = $reader.at() $(+ $offset)?;
        $reader.expect_array($fields + [$(stringify!($constant)),+].len())?;
        if !$reader.are(&[$($constant),+])? {
            return Err($crate::wire::cbor::Reader::invalid(at, $text));
        }
    };
    (read $reader:ident, ($([$($constant:ident),+])? else $text:literal $(newtype)?), $fields:expr) => {
        let at = $reader.at();
        if ($reader.array()? != $fields $(+ [$(stringify!($constant)),+].len())?)
            $(| !$reader.are(&[$($constant),+])?)?
        {
            return Err($crate::wire::cbor::Reader::invalid(at, $text));
        }
    };
}

/// Builds an enum's `Variants` from its head, or writes the unnamed fields of a variant.
#[macro_export]
#[doc(hidden)]
macro_rules! record_enum {
    (([else $text:literal]) $fields:expr) => {
        $crate::wire::cbor::Variants::new(&[], $fields, $text).reporting_lengths()
    };
    (([$($constant:ident,)+ [..]] else $text:literal) $fields:expr) => {
        $crate::wire::cbor::Variants::new(&[], $fields, $text).nested_after(&[$($constant),+])
    };
    (($([$($constant:ident),+])? else $text:literal) $fields:expr) => {
        $crate::wire::cbor::Variants::new(&[$($($constant),+)?], $fields, $text)
    };
    // Each step of the recursion makes a distinct `field`, because macros are hygienic.
    ($this:tt $writer:ident $variant:ident ($($named:tt)*) $next:tt $($rest:tt)*) => {
        $crate::record_enum!($this $writer $variant ($($named)* field $next) $($rest)*)
    };
    ($this:tt $writer:ident $variant:ident ($($field:ident $rule:tt)*)) => {
        if let Self::$variant($($field),*) = $this {
            $($crate::record_field!(write $writer, $field, $rule);)*
        }
    };
}

/// Counts, sizes, writes or reads one field by its rule.
#[macro_export]
#[doc(hidden)]
macro_rules! record_field {
    (count $type:ty [skip]) => { 0 };
    (count $type:ty [flat]) => { <$type>::FIELDS };
    (count $type:ty [flat $inner:ty]) => { <$inner>::FIELDS };
    (count $type:ty [$($rule:tt)*]) => { 1 };

    (size $value:expr, [skip]) => { 0 };
    (size $value:expr, [flat $($inner:ty)?]) => { size_of_val($value) };
    (size $value:expr, [via $module:ident]) => { size_of_val($value) };
    (size $value:expr, [$($rule:tt)*]) => { $crate::wire::cbor::Encode::size_hint($value) };

    (write $writer:ident, $value:expr, [skip]) => {};
    (write $writer:ident, $value:expr, [flat $($inner:ty)?]) => { $value.encode_fields($writer) };
    (write $writer:ident, $value:expr, [via $module:ident]) => { $module::encode($value, $writer) };
    (write $writer:ident, $value:expr, [$($rule:tt)*]) => { $crate::wire::cbor::Encode::encode($value, $writer) };

    (read $reader:ident, $type:ty []) => { <$type as $crate::wire::cbor::Decode>::decode($reader)? };
    (read $reader:ident, $type:ty [skip]) => { <$type>::default() };
    (read $reader:ident, $type:ty [flat]) => { <$type>::decode_fields($reader)? };
    (read $reader:ident, $type:ty [flat $inner:ty]) => { Box::new(<$inner>::decode_fields($reader)?) };
    (read $reader:ident, $type:ty [via $module:ident]) => { $module::decode($reader)? };
    (read $reader:ident, $type:ty [read $read:expr]) => { ($read)($reader)? };
    (read $reader:ident, $type:ty [max $bound:tt else $text:literal]) => {
        $reader.at_most_or::<$type>($bound, $text)?
    };
    (read $reader:ident, $type:ty [$(max $bound:expr,)? check($check:expr) else $text:literal]) => {{
        let invalid = $crate::wire::cbor::Reader::invalid($reader.at(), $text);
        let value = $crate::record_field!(read $reader, $type [$(max $bound)?]);
        $crate::wire::cbor::checked(value, $check, invalid)?
    }};
    (read $reader:ident, $type:ty [max $bound:expr]) => {
        <$type as $crate::wire::cbor::Bounded>::decode_at_most($reader, $bound)?
    };
    (read $reader:ident, $type:ty [$($rule:tt)*]) => {
        compile_error!(concat!("`record!` has no rule `", stringify!($($rule)*), "`"))
    };
}

/// The heads of the variants of a declared enum.
#[doc(hidden)]
#[derive(Debug, Clone, Copy)]
pub struct Variants {
    /// The items before a variant that is nested in another array. Empty if it is not.
    outer: &'static [u64],
    constants: &'static [u8],
    /// Each variant's tag, and the number of items after it.
    fields: &'static [(u8, usize)],
    text: &'static str,
    reports_lengths: bool,
}

impl Variants {
    /// # Panics
    /// A tag repeats. `record!` calls this in a constant, so that is a compile error.
    pub const fn new(
        constants: &'static [u8],
        fields: &'static [(u8, usize)],
        text: &'static str,
    ) -> Self {
        let mut unchecked = fields;
        while let [(tag, _), rest @ ..] = unchecked {
            assert!(fields_of(rest, *tag).is_none(), "two variants share a tag");
            unchecked = rest;
        }
        Self {
            outer: &[],
            constants,
            fields,
            text,
            reports_lengths: false,
        }
    }

    /// Refuses a known tag in an array of the wrong length with `cbor/length`.
    pub const fn reporting_lengths(mut self) -> Self {
        self.reports_lengths = true;
        self
    }

    /// Nests each variant in an array that begins with `outer`.
    pub const fn nested_after(mut self, outer: &'static [u64]) -> Self {
        self.outer = outer;
        self
    }

    /// Writes a variant up to its tag.
    pub fn write(&self, writer: &mut Writer, tag: u8) {
        if !self.outer.is_empty() {
            writer.array(self.outer.len() + 1);
            for constant in self.outer {
                writer.value(constant);
            }
        }
        let items = self.items(tag);
        debug_assert!(items.is_some(), "only declared tags are written");
        writer.array(items.unwrap_or(0));
        for constant in self.constants {
            writer.value(constant);
        }
        writer.value(&tag);
    }

    /// Reads a variant up to its tag, and returns that.
    ///
    /// # Errors
    /// No variant has this head.
    pub fn read(&self, reader: &mut Reader<'_>) -> Result<u8, CborError> {
        let at = reader.at();
        if !self.outer.is_empty() {
            reader.expect_array(self.outer.len() + 1)?;
            if !reader.are(self.outer)? {
                return Err(self.invalid(at));
            }
        }
        let found = reader.array()?;
        let has_constants = reader.are(self.constants)?;
        let tag = reader.u8()?;
        match self.items(tag) {
            Some(wanted) if has_constants && wanted == found => Ok(tag),
            Some(wanted) if has_constants && self.reports_lengths => {
                let reason = CborReason::Length { wanted, found };
                Err(CborError { at, reason })
            }
            _ => Err(self.invalid(at)),
        }
    }

    /// The error for an unknown variant at offset `at`.
    pub fn invalid(&self, at: usize) -> CborError {
        Reader::invalid(at, self.text)
    }

    fn items(&self, tag: u8) -> Option<usize> {
        fields_of(self.fields, tag).map(|fields| self.constants.len() + 1 + fields)
    }
}

const fn fields_of(mut variants: &[(u8, usize)], tag: u8) -> Option<usize> {
    while let [(next, fields), rest @ ..] = variants {
        if *next == tag {
            return Some(*fields);
        }
        variants = rest;
    }
    None
}

/// Applies the `check` of a declaration.
///
/// # Errors
/// `invalid`, unless the check passes.
#[doc(hidden)]
pub fn checked<T>(value: T, check: fn(&T) -> bool, invalid: CborError) -> Result<T, CborError> {
    if check(&value) {
        Ok(value)
    } else {
        Err(invalid)
    }
}
