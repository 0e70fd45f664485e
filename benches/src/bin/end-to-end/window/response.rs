//! Reads a CBOR response in place. The clients share the cores with the servers, and a general
//! decoder would take a fifth of them.

/// The major type and the argument of the next item.
fn head(rest: &mut &[u8]) -> Option<(u8, usize)> {
    let initial = *rest.split_off_first()?;
    let argument = match initial & 0x1f {
        small @ ..24 => small.into(),
        width => rest
            .split_off(..1 << (width - 24))?
            .iter()
            .fold(0, |number, &byte| number << 8 | usize::from(byte)),
    };
    Some((initial >> 5, argument))
}

/// The content of a string, or nothing for a number or a constant.
fn scalar<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    match head(rest)? {
        (2 | 3, length) => rest.split_off(..length),
        (0 | 7, _) => Some(&[]),
        _ => None,
    }
}

/// The id and the body of each message. They must have no headers.
pub(super) fn messages(mut rest: &[u8]) -> Option<Vec<(&str, &[u8])>> {
    head(&mut rest)?;
    scalar(&mut rest).filter(|name| name == b"messages")?;
    let (_, count) = head(&mut rest)?;
    let message = |_| {
        let (mut id, mut body) = (None, None);
        for _ in 0..head(&mut rest)?.1 {
            match (scalar(&mut rest)?, scalar(&mut rest)?) {
                (b"id", value) => id = str::from_utf8(value).ok(),
                (b"body", value) => body = Some(value),
                _ => {}
            }
        }
        id.zip(body)
    };
    (0..count).map(message).collect()
}
