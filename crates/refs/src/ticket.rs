//! Tickets: a reference as a line of text.
//!
//! A ticket is a bearer token: any node that presents its secret gets the reference. The secret is
//! 32 random bytes, and the issuing node stores only its digest.

use std::fmt;
use std::str::FromStr;

use overlane_core::Did;
use overlane_core::wire::cbor::{from_slice, record, to_vec};

/// The maximum length of a ticket's URL, in bytes. A ticket with a longer one is invalid.
pub const TICKET_URL_MAX_BYTES: usize = 256;

/// The maximum length of a ticket, in characters.
pub const TICKET_MAX_CHARS: usize = PREFIX.len() + 2 * TICKET_MAX_BYTES;

/// CBOR heads, DID, secret, URL and checksum.
const TICKET_MAX_BYTES: usize = 1 + 21 + 34 + 3 + TICKET_URL_MAX_BYTES + SUM_BYTES;

const PREFIX: &str = "ref:";

/// The length of the checksum, which detects copying errors.
const SUM_BYTES: usize = 4;

const SUM_CONTEXT: &str = "overlane reference ticket sum";

record! {
    /// A bearer token for a reference: the issuing node, its URL and a secret.
    #[derive(Clone, PartialEq, Eq)]
    pub struct Ticket {
        /// The issuing node.
        pub peer: Did,
        secret: [u8; 32],
        /// That node's URL, if it has one.
        pub url: Option<String> [max TICKET_URL_MAX_BYTES else "ticket address"],
    }
}

#[doc(hidden)]
impl Ticket {
    pub fn new(peer: Did, url: Option<String>, secret: [u8; 32]) -> Self {
        Self { peer, url, secret }
    }

    pub fn secret(&self) -> [u8; 32] {
        self.secret
    }
}

/// The text is not a valid ticket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("invalid or incomplete ticket: copy all of it, starting with \"ref:\"")]
pub struct BadTicket;

overlane_core::serde_as_text!(Ticket);

impl fmt::Display for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut bytes = to_vec(self);
        let sum = sum(&bytes);
        bytes.extend(sum);
        write!(f, "{PREFIX}{}", hex::encode(bytes))
    }
}

impl FromStr for Ticket {
    type Err = BadTicket;

    fn from_str(text: &str) -> Result<Self, BadTicket> {
        let digits = text.trim().strip_prefix(PREFIX).ok_or(BadTicket)?;
        if digits.len() > 2 * TICKET_MAX_BYTES {
            return Err(BadTicket);
        }
        let bytes = hex::decode(digits).map_err(|_| BadTicket)?;
        let (bytes, told) = bytes.split_last_chunk::<SUM_BYTES>().ok_or(BadTicket)?;
        if sum(bytes) != *told {
            return Err(BadTicket);
        }
        from_slice(bytes).map_err(|_| BadTicket)
    }
}

/// Omits the secret, so that it stays out of logs.
impl fmt::Debug for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ticket")
            .field("peer", &self.peer)
            .field("url", &self.url)
            .finish_non_exhaustive()
    }
}

fn sum(bytes: &[u8]) -> [u8; SUM_BYTES] {
    let hash = blake3::derive_key(SUM_CONTEXT, bytes);
    hash.first_chunk().copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ticket(url: Option<&str>) -> Ticket {
        Ticket {
            peer: Did([7; 20]),
            url: url.map(str::to_owned),
            secret: [9; 32],
        }
    }

    #[test]
    fn law_tickets_are_bounded_and_checksummed() {
        let longest = "u".repeat(TICKET_URL_MAX_BYTES);
        for url in [None, Some("http://127.0.0.1:7420"), Some(longest.as_str())] {
            let text = ticket(url).to_string();
            assert!(text.len() <= TICKET_MAX_CHARS);
            assert_eq!(text.parse(), Ok(ticket(url)));
            for at in PREFIX.len()..text.len() {
                let mut other = text.clone().into_bytes();
                other[at] = if other[at] == b'0' { b'1' } else { b'0' };
                let other = String::from_utf8(other).unwrap();
                assert_eq!(other.parse::<Ticket>(), Err(BadTicket), "{at}");
            }
            assert_eq!(text[..text.len() - 2].parse::<Ticket>(), Err(BadTicket));
        }
        let over = "u".repeat(TICKET_URL_MAX_BYTES + 1);
        let over = ticket(Some(over.as_str())).to_string();
        assert_eq!(over.parse::<Ticket>(), Err(BadTicket));
        for text in ["", "ref:", "nothing", "ref:zz", &"ref:00".repeat(400)] {
            assert_eq!(text.parse::<Ticket>(), Err(BadTicket));
        }
        assert!(!format!("{:?}", ticket(None)).contains("09"));
    }
}
