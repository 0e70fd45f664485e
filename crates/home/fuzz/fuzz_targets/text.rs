//! Any bytes: text is refused, passed on without its byte-order mark, or converted without loss.
#![no_main]

#[path = "../../src/input/text.rs"]
mod text;

use text::TextEncoding;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let Ok(encoding) = TextEncoding::detect(input, None) else {
        return;
    };
    let Ok(read) = encoding.to_utf8(input.to_vec().into()) else {
        return;
    };
    let units = || str::from_utf8(&read).unwrap().encode_utf16();
    let (mark, written): (&[u8], Vec<u8>) = match encoding {
        TextEncoding::Utf8 => (b"\xef\xbb\xbf", read.to_vec()),
        TextEncoding::Utf16Le => (b"\xff\xfe", units().flat_map(u16::to_le_bytes).collect()),
        TextEncoding::Utf16Be => (b"\xfe\xff", units().flat_map(u16::to_be_bytes).collect()),
    };
    assert_eq!(input.strip_prefix(mark).unwrap_or(input), written);
});
