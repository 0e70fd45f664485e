//! The envelopes of typed calls, and the note of a published object.
//!
//! An envelope is canonical CBOR. Its last item is the application's value, which may be any CBOR.

use overlane_core::wire::cbor::{Reader, Writer};

const VERSION: u64 = 1;

const PUBLISHED: &str = "overlane/published";

/// A call: `[1, method, arguments]`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Invocation<'a> {
    pub method: &'a str,
    pub arguments: &'a [u8],
}

/// A result: `[1, value]`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Returned<'a>(pub &'a [u8]);

/// A rejection: `[1, kind, method, message]`. It names the method, because calls that are pipelined on it share it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rejection<'a> {
    /// An unknown kind counts as [`Self::FAILED`].
    pub kind: u64,
    pub method: &'a str,
    pub message: &'a str,
}

/// The note of a published object: `[1, "overlane/published", name, secret]`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Published<'a> {
    pub name: &'a str,
    pub secret: [u8; 32],
}

impl<'a> Invocation<'a> {
    pub fn read(bytes: &'a [u8]) -> Option<Self> {
        let mut reader = open(bytes, 3)?;
        Some(Self {
            method: reader.text().ok()?,
            arguments: bytes.get(reader.at()..)?,
        })
    }

    pub fn to_bytes(self) -> Vec<u8> {
        [begin(3).text(self.method).as_bytes(), self.arguments].concat()
    }
}

impl<'a> Returned<'a> {
    pub fn read(bytes: &'a [u8]) -> Option<Self> {
        bytes.get(open(bytes, 2)?.at()..).map(Self)
    }

    pub fn to_bytes(self) -> Vec<u8> {
        [begin(2).as_bytes(), self.0].concat()
    }
}

impl<'a> Rejection<'a> {
    pub const FAILED: u64 = 0;
    pub const UNKNOWN_METHOD: u64 = 1;
    pub const BAD_ARGUMENTS: u64 = 2;

    pub fn read(bytes: &'a [u8]) -> Option<Self> {
        let mut reader = open(bytes, 4)?;
        let (kind, method, message) = (
            reader.uint().ok()?,
            reader.text().ok()?,
            reader.text().ok()?,
        );
        reader.finish().ok().map(|()| Self {
            kind,
            method,
            message,
        })
    }

    pub fn to_bytes(self) -> Vec<u8> {
        begin(4)
            .uint(self.kind)
            .text(self.method)
            .text(self.message)
            .as_bytes()
            .to_vec()
    }
}

impl<'a> Published<'a> {
    pub fn read(note: &'a [u8]) -> Option<Self> {
        let mut reader = open(note, 4)?;
        reader.text().ok().filter(|label| *label == PUBLISHED)?;
        let (name, secret) = (reader.text().ok()?, reader.value().ok()?);
        reader.finish().ok().map(|()| Self { name, secret })
    }

    pub fn to_bytes(self) -> Vec<u8> {
        begin(4)
            .text(PUBLISHED)
            .text(self.name)
            .value(&self.secret)
            .as_bytes()
            .to_vec()
    }
}

fn begin(items: usize) -> Writer {
    let mut writer = Writer::new();
    writer.array(items).uint(VERSION);
    writer
}

fn open(bytes: &[u8], items: usize) -> Option<Reader<'_>> {
    let mut reader = Reader::new(bytes);
    reader.expect_array(items).ok()?;
    (reader.uint().ok()? == VERSION).then_some(reader)
}
