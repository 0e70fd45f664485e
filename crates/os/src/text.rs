//! Decodes the text that users save: UTF-8, or UTF-8 or UTF-16 with a byte-order mark.

use std::borrow::Cow;
use std::path::Path;
use std::{fmt, io};

use encoding_rs::{Encoding, UTF_8};

/// The bytes are not text in a supported encoding. The message continues a sentence about them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NotText;

impl fmt::Display for NotText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("is neither UTF-8 nor UTF-16 with a byte-order mark: save it as UTF-8")
    }
}

impl std::error::Error for NotText {}

impl From<NotText> for io::Error {
    fn from(cause: NotText) -> Self {
        Self::new(io::ErrorKind::InvalidData, format!("the text {cause}"))
    }
}

/// The text without its byte-order mark.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, NotText> {
    let (encoding, mark) = Encoding::for_bom(bytes).unwrap_or((UTF_8, 0));
    let text = encoding.decode_without_bom_handling_and_without_replacement(bytes.split_at(mark).1);
    // UTF-32, and UTF-16 without a mark, decode without an error but with a NUL beside each letter.
    text.filter(|text| !text.contains('\0')).ok_or(NotText)
}

/// Reads and [decodes](decode) a file.
pub fn read(path: impl AsRef<Path>) -> io::Result<String> {
    Ok(decode(&std::fs::read(path)?)?.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_supported_encoding_gives_the_same_text() {
        for bytes in [
            &b"\xc3\xa9\n"[..],
            b"\xef\xbb\xbf\xc3\xa9\n",
            b"\xff\xfe\xe9\0\n\0",
            b"\xfe\xff\0\xe9\0\n",
        ] {
            assert_eq!(decode(bytes).unwrap(), "é\n", "{bytes:?}");
        }
    }

    #[test]
    fn other_encodings_are_refused() {
        for bytes in [
            &b"\xe9\n"[..],
            b"a\0b\0",
            b"\xff\xfe\0\0a\0\0\0",
            b"\xff\xfea",
            b"\xff\xfe\0\xd8",
        ] {
            assert_eq!(decode(bytes), Err(NotText), "{bytes:?}");
        }
    }
}
