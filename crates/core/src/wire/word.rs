//! Encoded tokens for people to copy: a prefix, then the base58 of the value's bytes and four bytes
//! of their BLAKE3 hash. The checksum distinguishes a typing error from a valid token that does not
//! work.

use super::cbor::{Decode, Encode, from_slice, to_vec};

const CHECK_BYTES: usize = 4;

/// Encodes `value` as a token.
pub(crate) fn write(prefix: &str, value: &impl Encode) -> String {
    let mut bytes = to_vec(value);
    let check = check(&bytes);
    bytes.extend_from_slice(&check);
    format!("{prefix}{}", bs58::encode(bytes).into_string())
}

/// Decodes a token, ignoring surrounding whitespace. Returns `None` if it is invalid, or has more
/// than `most` bytes after its prefix.
pub(crate) fn read<T: for<'a> Decode<'a>>(prefix: &str, text: &str, most: usize) -> Option<T> {
    let word = text.trim().strip_prefix(prefix)?;
    if word.len() > most {
        return None;
    }
    let bytes = bs58::decode(word).into_vec().ok()?;
    let (value, found) = bytes.split_last_chunk::<CHECK_BYTES>()?;
    if *found != check(value) {
        return None;
    }
    from_slice(value).ok()
}

fn check(bytes: &[u8]) -> [u8; CHECK_BYTES] {
    let [a, b, c, d, ..] = *blake3::hash(bytes).as_bytes();
    [a, b, c, d]
}
