//! Recognises the encodings that editors and shells save text in.

use bytes::Bytes;

/// The encoding of text that a user saved. Errors continue a sentence about the text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[doc(hidden)]
pub enum TextEncoding {
    /// UTF-8, or any other bytes in which a line ends with `\n`.
    Utf8,
    Utf16Le,
    Utf16Be,
}

impl TextEncoding {
    /// Detects the encoding from the byte-order mark, or else from `charset`, which is in lower
    /// case.
    pub fn detect(start: &[u8], charset: Option<&str>) -> Result<Self, &'static str> {
        let ascii = |byte: &u8| byte.is_ascii_graphic() || byte.is_ascii_whitespace();
        let unmarked = "is UTF-16 or UTF-32 without a byte-order mark: save it as UTF-8";
        match (start, charset.unwrap_or_default()) {
            ([0xef, 0xbb, 0xbf, ..], _) => Ok(Self::Utf8),
            ([0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..], _)
            | (_, "utf-32" | "utf-32le" | "utf-32be") => Err("is UTF-32: save it as UTF-8"),
            ([0xff, 0xfe, ..], _) => Ok(Self::Utf16Le),
            ([0xfe, 0xff, ..], _) => Ok(Self::Utf16Be),
            ([], _) => Ok(Self::Utf8),
            (_, "utf-16le") | ([_, 0, ..], "utf-16") => Ok(Self::Utf16Le),
            (_, "utf-16be") | ([0, ..], "utf-16") => Ok(Self::Utf16Be),
            (_, "utf-16") => Err(unmarked),
            ([a, 0, b, 0, c, 0, ..] | [0, a, 0, b, 0, c, ..], _)
                if [a, b, c].into_iter().all(ascii) =>
            {
                Err(unmarked)
            }
            ([a, 0, 0, 0, b, 0, 0, 0, ..] | [0, 0, 0, a, 0, 0, 0, b, ..], _)
                if ascii(a) && ascii(b) =>
            {
                Err(unmarked)
            }
            ([.., b'\n', 0], _) if start.len().is_multiple_of(2) => Err(unmarked),
            _ => Ok(Self::Utf8),
        }
    }

    /// Converts UTF-16, and removes a byte-order mark.
    pub fn to_utf8(self, text: Bytes) -> Result<Bytes, &'static str> {
        const MARK: &[u8] = "\u{feff}".as_bytes();
        let convert = |unit: fn([u8; 2]) -> u16| {
            let (pairs, odd) = text.as_chunks::<2>();
            let letters = char::decode_utf16(pairs.iter().copied().map(unit));
            let converted = letters
                .collect::<Result<String, _>>()
                .ok()
                .filter(|_| odd.is_empty());
            converted.map(Bytes::from).ok_or("is not valid UTF-16")
        };
        let text = match self {
            Self::Utf8 => text,
            Self::Utf16Le => convert(u16::from_le_bytes)?,
            Self::Utf16Be => convert(u16::from_be_bytes)?,
        };
        Ok(if text.starts_with(MARK) {
            text.slice(MARK.len()..)
        } else {
            text
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_converted_or_refused_by_its_encoding() {
        let read = |bytes: &'static [u8], charset| {
            TextEncoding::detect(bytes, charset)?.to_utf8(Bytes::from_static(bytes))
        };
        for (bytes, charset) in [
            (&b"\xc3\xa9\n"[..], None),
            (b"\xef\xbb\xbf\xc3\xa9\n", Some("utf-16")),
            (b"\xff\xfe\xe9\0\n\0", None),
            (b"\xfe\xff\0\xe9\0\n", Some("utf-8")),
            (b"\xe9\0\n\0", Some("utf-16")),
            (b"\0\xe9\0\n", Some("utf-16be")),
        ] {
            assert_eq!(read(bytes, charset).unwrap(), "é\n", "{bytes:?}");
        }
        assert_eq!(read(b"\xe9\0\x01\n", None).unwrap(), &b"\xe9\0\x01\n"[..]);
        for bytes in [
            &b"a\0b\0c\0"[..],
            b"\0a\0b\0\n",
            b"\xe9\0\n\0",
            b"\xff\xfe\0\0a\0\0\0",
            b"\xff\xfea",
            b"\xff\xfe\0\xd8",
        ] {
            assert!(read(bytes, None).unwrap_err().contains("UTF-"), "{bytes:?}");
        }
    }
}
