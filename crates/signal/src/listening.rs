//! The signalling port that a node announces in its session descriptions.
//!
//! Invariant: a peer announces only a port. The address is the one that its link leads to: the
//! peer's own, or that of its NAT or relay. The delegatee's signature covers the port, like the
//! rest of the description.

use std::num::NonZeroU16;

use super::sdp::SdpError;

/// The attribute with the port. Parsers ignore unknown attributes (RFC 8866, section 5.13).
const ATTRIBUTE: &str = "x-overlane-listens";

/// Appends the port to a description, as a last line that is no longer than a candidate.
pub fn told(sdp: String, port: Option<NonZeroU16>) -> String {
    match port {
        Some(port) => format!("{}\r\na={ATTRIBUTE}:{port}\r\n", sdp.trim_end()),
        None => sdp,
    }
}

/// The port that a validated description announces.
pub fn said(sdp: &str) -> Option<NonZeroU16> {
    sdp.lines().find_map(|line| {
        let (name, value) = line.strip_prefix("a=")?.split_once(':')?;
        port(name, value).ok()?
    })
}

/// Parses the port attribute. Returns `None` for any other attribute.
///
/// # Errors
/// [`SdpError::Listens`] if the value is not a port in canonical form.
pub(super) fn port(name: &str, value: &str) -> Result<Option<NonZeroU16>, SdpError> {
    if name != ATTRIBUTE {
        return Ok(None);
    }
    let port: Option<NonZeroU16> = value.parse().ok();
    let port = port.filter(|port| port.to_string() == value);
    port.map(Some).ok_or(SdpError::Listens)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_a_port_is_canonical_and_nonzero() {
        let port = NonZeroU16::new(7_420);
        let sdp = told("v=0\r\na=sendrecv\r\n".to_owned(), port);
        assert_eq!(sdp, "v=0\r\na=sendrecv\r\na=x-overlane-listens:7420\r\n");
        assert_eq!(said(&sdp), port);
        let silent = "v=0\r\na=sendrecv\r\n";
        assert_eq!(told(silent.to_owned(), None), silent);
        assert_eq!(said(silent), None);
        for bad in ["", "0", "65536", "07420", "+7420", "7420 ", "-1", "port"] {
            assert_eq!(
                super::port(ATTRIBUTE, bad),
                Err(SdpError::Listens),
                "{bad:?}"
            );
            assert_eq!(said(&format!("a={ATTRIBUTE}:{bad}\r\n")), None, "{bad:?}");
        }
        assert_eq!(super::port("candidate", "0"), Ok(None));
    }
}
