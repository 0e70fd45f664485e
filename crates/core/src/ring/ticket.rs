//! Join tickets: everything that a new node needs to join, as one encoded token.
//!
//! A ticket is `overlane` followed by the base58 of `[network, Did, [URL, …]]` and four bytes of
//! its BLAKE3 hash. The checksum distinguishes a mistyped ticket from an unreachable node. A ticket
//! is not secret and grants no rights: the node at a URL still has to authenticate its account.

use std::fmt;
use std::str::FromStr;

use crate::fault::Coded;
use crate::ids::{Did, NetworkId};
use crate::wire::cbor::{CborError, Decode, Encode, Reader, Writer};
use crate::wire::word;

/// The most URLs in a ticket.
pub const TICKET_URLS_MAX: usize = 4;

/// The longest URL of a ticket, in bytes.
pub const TICKET_URL_MAX_BYTES: usize = 512;

const PREFIX: &str = "overlane";

/// The longest ticket text that is decoded.
const TEXT_MAX_BYTES: usize = 2 * TICKET_URLS_MAX * TICKET_URL_MAX_BYTES;

/// Where to join, and which node to expect there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ticket {
    /// The network to join.
    pub network: NetworkId,
    /// The node that answers.
    pub did: Did,
    /// The URLs at which it accepts offers.
    pub urls: Vec<String>,
}

/// The text is not a complete invitation ticket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Coded)]
#[code("ticket/malformed", Usage)]
#[remedy = "copy the whole output of `overlane invite`"]
#[error("invalid or incomplete ticket: copy the whole output of `overlane invite`")]
pub struct NotATicket;

impl fmt::Display for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&word::write(PREFIX, self))
    }
}

impl FromStr for Ticket {
    type Err = NotATicket;

    fn from_str(text: &str) -> Result<Self, NotATicket> {
        word::read(PREFIX, text, TEXT_MAX_BYTES).ok_or(NotATicket)
    }
}

impl Encode for Ticket {
    fn encode(&self, writer: &mut Writer) {
        writer.array(3).value(&self.network).value(&self.did);
        writer.array(self.urls.len());
        for url in &self.urls {
            writer.text(url);
        }
    }
}

impl<'a> Decode<'a> for Ticket {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.expect_array(3)?;
        let (network, did) = (reader.value()?, reader.value()?);
        let at = reader.at();
        let count = reader.array()?;
        if count == 0 || count > TICKET_URLS_MAX {
            return Err(Reader::invalid(at, "number of URLs"));
        }
        let mut urls = Vec::with_capacity(count);
        for _ in 0..count {
            let at = reader.at();
            let url = reader.text()?;
            if url.len() > TICKET_URL_MAX_BYTES || url.chars().any(char::is_control) {
                return Err(Reader::invalid(at, "URL"));
            }
            urls.push(url.to_owned());
        }
        Ok(Self { network, did, urls })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ticket() -> Ticket {
        Ticket {
            network: NetworkId(7),
            did: Did([0xab; 20]),
            urls: vec!["http://192.0.2.1:7420".to_owned()],
        }
    }

    #[test]
    fn a_ring_ticket_round_trips() {
        let text = ticket().to_string();
        assert!(text.chars().all(|c| c.is_ascii_alphanumeric()), "{text}");
        assert_eq!(text.parse(), Ok(ticket()));
        assert_eq!(format!(" {text}\n").parse(), Ok(ticket()));
    }

    #[test]
    fn a_corrupt_ring_ticket_is_refused() {
        let text = ticket().to_string();
        for at in 0..text.len() {
            let other = if text.as_bytes()[at] == b'2' {
                "3"
            } else {
                "2"
            };
            let mut changed = text.clone();
            changed.replace_range(at..=at, other);
            assert_eq!(changed.parse::<Ticket>(), Err(NotATicket), "{changed}");
        }
        for bad in ["", "overlane", "http://127.0.0.1:7420"] {
            assert_eq!(bad.parse::<Ticket>(), Err(NotATicket));
        }
        let none = Ticket {
            urls: Vec::new(),
            ..ticket()
        };
        assert_eq!(none.to_string().parse::<Ticket>(), Err(NotATicket));
    }
}
