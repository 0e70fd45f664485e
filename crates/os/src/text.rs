//! Decodes the text that users save: UTF-8, or UTF-8 or UTF-16 with a byte-order mark.

use std::borrow::Cow;
use std::mem::take;
use std::path::Path;
use std::{fmt, io};

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE};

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

/// Reads a PEM file. Only its sections must be text: RFC 7468 allows any bytes around them.
pub fn read_pem(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    let bytes = std::fs::read(path)?;
    Ok(LineDecoder::new(&bytes, None).decode(&bytes, true)?.into())
}

/// Decodes lines that become the bodies of messages. They may be binary, so they stay as they are unless a byte-order
/// mark or a declared character set says that they are UTF-16.
pub struct LineDecoder {
    utf16: Option<Decoder>,
    /// The length of the byte-order mark, until the first part has been decoded.
    mark_bytes: usize,
}

impl LineDecoder {
    /// The longest byte-order mark.
    pub const START_BYTES: u64 = 3;

    /// A decoder for the input that begins with `start`.
    pub fn new(start: &[u8], charset: Option<&str>) -> Self {
        let declared = || Some((Encoding::for_label(charset?.as_bytes())?, 0));
        let (encoding, mark_bytes) = Encoding::for_bom(start)
            .or_else(declared)
            .unwrap_or((UTF_8, 0));
        let is_utf16 = encoding == UTF_16LE || encoding == UTF_16BE;
        Self {
            utf16: is_utf16.then(|| encoding.new_decoder_without_bom_handling()),
            mark_bytes,
        }
    }

    /// Decodes the next part of the input. The first part must include `start`.
    pub fn decode<'a>(&mut self, part: &'a [u8], is_last: bool) -> Result<Cow<'a, [u8]>, NotText> {
        let part = part.get(take(&mut self.mark_bytes)..).ok_or(NotText)?;
        let Some(decoder) = &mut self.utf16 else {
            return Ok(part.into());
        };
        let max_bytes = decoder.max_utf8_buffer_length_without_replacement(part.len());
        let mut text = String::with_capacity(max_bytes.ok_or(NotText)?);
        match decoder.decode_to_string_without_replacement(part, &mut text, is_last) {
            (DecoderResult::InputEmpty, _) if !text.contains('\0') => Ok(text.into_bytes().into()),
            _ => Err(NotText),
        }
    }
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
            let (start, rest) = bytes.split_at(3);
            let mut decoder = LineDecoder::new(start, None);
            let lines = [decoder.decode(start, false), decoder.decode(rest, true)];
            assert_eq!(lines.map(Result::unwrap).concat(), "é\n".as_bytes());
        }
    }

    #[test]
    fn lines_stay_bytes_unless_they_are_declared_as_utf16() {
        let read =
            |bytes: &'static [u8], charset| LineDecoder::new(bytes, charset).decode(bytes, true);
        assert_eq!(read(b"\xe9\0\n\0", None).unwrap(), &b"\xe9\0\n\0"[..]);
        assert_eq!(read(b"\xe9\n", Some("latin1")).unwrap(), &b"\xe9\n"[..]);
        assert_eq!(
            read(b"\xe9\0\n\0", Some("UTF-16LE")).unwrap(),
            "é\n".as_bytes()
        );
        assert_eq!(read(b"\xff\xfea", None), Err(NotText));
    }

    #[test]
    fn a_pem_file_may_have_a_comment_in_another_encoding() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (saved, read) in [
            (&b"\xe9\n-----"[..], &b"\xe9\n-----"[..]),
            (b"\xef\xbb\xbf-", b"-"),
            (b"\xff\xfe-\0", b"-"),
        ] {
            std::fs::write(&file, saved).unwrap();
            assert_eq!(read_pem(&file).unwrap(), read);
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
