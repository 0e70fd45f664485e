//! The formats in which the URLs of spare servers are claimed, introduced and saved.

use std::net::IpAddr;

use overlane_core::Did;
use overlane_core::wire::bounds::SIGNAL_MAX_BYTES;
use overlane_core::wire::cbor::{CborError, Decode, Encode, Reader, Writer, from_slice, record};

use super::http::URL_MAX_BYTES;
use super::url::NodeUrl;

/// The most spares that are introduced or saved.
pub const SPARES_MAX: usize = 4;

/// The most URLs of one spare.
pub const SPARE_URLS_MAX: usize = 2;

/// The most URLs that a node claims for itself.
pub const CLAIMED_MAX: usize = 4;

/// An upper bound on the size of a message or file.
pub const ENCODED_MAX_BYTES: usize =
    ((SPARES_MAX + 1) * SPARE_URLS_MAX + CLAIMED_MAX) * (URL_MAX_BYTES + 32);

const _: () = assert!(ENCODED_MAX_BYTES <= SIGNAL_MAX_BYTES);

/// These are leaf messages, so a node that does not know them declines.
const MARKER: &[u8] = b"OvLf";

const VERSION: u8 = 1;
const ANNOUNCE: u8 = 17;
const SPARES: u8 = 18;

record! {
    /// Another server, and the URLs at which to look for it.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct Spare {
        /// The node.
        pub did: Did,
        /// Its URLs, the best first.
        pub urls: Vec<NodeUrl> [max SPARE_URLS_MAX],
        /// The only private address to which they may lead: the one at which its introducer sees it.
        pub private_host: Option<IpAddr>,
    }
}

impl Spare {
    /// The URLs for a request, which then reaches no other private address.
    pub fn restricted_urls(&self) -> Vec<NodeUrl> {
        let urls = self
            .urls
            .iter()
            .map(|url| url.clone().restricted(self.private_host));
        urls.collect()
    }

    /// Removes the URLs that name a forbidden address. Returns `None` if no URL is left.
    pub fn permitted(mut self) -> Option<Self> {
        self.urls.retain(|url| {
            let url = url.clone().restricted(self.private_host);
            !url.is_local()
                && url
                    .address()
                    .is_none_or(|address| url.permits(address.ip()))
        });
        (!self.urls.is_empty()).then_some(self)
    }
}

/// Where a node says that it accepts offers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Claim {
    /// Its port, if it listens beyond loopback.
    pub port: Option<u16>,
    /// The URLs that its operator has stated.
    pub urls: Vec<NodeUrl>,
}

impl Claim {
    /// Whether the node does not claim to be a server.
    pub fn is_empty(&self) -> bool {
        self.port.is_none() && self.urls.is_empty()
    }
}

record! {
    /// What a server tells one member.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct Introduction: flat {
        /// The other servers that have passed its test.
        pub spares: Vec<Spare> [max SPARES_MAX],
        /// The sender's own claim.
        pub claim: Claim,
        /// The IPv4 address from which the member has dialled.
        pub seen_at: Option<[u8; 4]>,
        /// The member's own URLs that have passed; `None` during the first test.
        pub passed: Option<Vec<NodeUrl>> [max SPARE_URLS_MAX],
    }
}

record! {
    /// A request about spares, or its reply.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[non_exhaustive]
    pub enum SpareMessage: [VERSION] else "kind of message about spares" {
        /// To a configured peer: test this claim, and name the other servers.
        Announce(Claim) = ANNOUNCE,
        /// The reply to Announce. It is also sent as a request after each change.
        Spares(Introduction [flat]) = SPARES,
    }
}

impl SpareMessage {
    /// The bytes for an Offer or Answer of the ring.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::append(MARKER.to_vec());
        writer.value(self);
        writer.into_bytes()
    }

    /// Decodes the bytes of an Offer or Answer.
    ///
    /// # Errors
    /// They are not the canonical encoding of such a message of this version.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, CborError> {
        from_slice(
            bytes
                .strip_prefix(MARKER)
                .ok_or(Reader::invalid(0, "leaf marker"))?,
        )
    }
}

record! {
    /// A spare that a member remembers.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct KnownSpare {
        /// As it was last introduced.
        pub spare: Spare,
        /// The Unix time since which no configured peer has named it.
        pub missing_since_ms: Option<u64>,
    }
}

record! {
    /// What a node keeps about servers across restarts.
    #[derive(Debug, Clone, Default, PartialEq, Eq)]
    pub struct SavedServers: [VERSION] else "version of the saved servers" {
        /// Its own URLs, as they were given for invitations, the latest first.
        pub invited_at: Vec<NodeUrl> [max CLAIMED_MAX],
        /// Its spares, the best first.
        pub spares: Vec<KnownSpare> [max SPARES_MAX],
    }
}

impl Encode for Claim {
    fn encode(&self, writer: &mut Writer) {
        writer
            .array(2)
            .uint(self.port.unwrap_or(0).into())
            .list(&self.urls);
    }
}

impl<'a> Decode<'a> for Claim {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.expect_array(2)?;
        Ok(Self {
            port: Some(reader.u16()?).filter(|&port| port != 0),
            urls: reader.list(CLAIMED_MAX)?,
        })
    }
}

impl Encode for NodeUrl {
    fn encode(&self, writer: &mut Writer) {
        writer.text(&self.to_string());
    }
}

impl<'a> Decode<'a> for NodeUrl {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let (at, text) = (reader.at(), reader.text()?);
        let url = Self::read(text).ok().filter(|url| url.to_string() == text);
        url.ok_or(Reader::invalid(at, "URL"))
    }
}

#[cfg(test)]
mod tests {
    use overlane_core::ring::LeafMessage;
    use overlane_core::wire::cbor::to_vec;

    use super::*;

    fn spare(url: &str, private_host: &str) -> Spare {
        Spare {
            did: Did([1; 20]),
            urls: vec![NodeUrl::parse(url).unwrap()],
            private_host: private_host.parse().ok(),
        }
    }

    #[test]
    fn golden_an_announcement_is_a_leaf_message_with_canonical_urls() {
        let message = SpareMessage::Announce(Claim {
            port: Some(7),
            urls: spare("https://a", "").urls,
        });
        assert_eq!(
            message.to_bytes(),
            b"OvLf\x83\x01\x11\x82\x07\x81\x69https://a"
        );
        assert!(LeafMessage::is_leaf_message(&message.to_bytes()));
        assert!(SpareMessage::from_bytes(b"OvLf\x83\x01\x11\x82\x07\x81\x6ahttps://a/").is_err());
    }

    #[test]
    fn the_largest_introduction_and_file_fit_their_limit() {
        let mut spare = spare(&format!("{:a<URL_MAX_BYTES$}", "https://a/"), "10.0.0.8");
        let urls = vec![spare.urls[0].clone(); CLAIMED_MAX];
        spare.urls = urls[..SPARE_URLS_MAX].to_vec();
        let message = |count| {
            SpareMessage::Spares(Introduction {
                spares: vec![spare.clone(); count],
                claim: Claim {
                    port: Some(7_420),
                    urls: urls.clone(),
                },
                seen_at: Some([192, 0, 2, 1]),
                passed: Some(spare.urls.clone()),
            })
        };
        let bytes = message(SPARES_MAX).to_bytes();
        assert_eq!(SpareMessage::from_bytes(&bytes), Ok(message(SPARES_MAX)));
        assert!(SpareMessage::from_bytes(&message(SPARES_MAX + 1).to_bytes()).is_err());
        let spares = vec![
            KnownSpare {
                spare,
                missing_since_ms: Some(u64::MAX)
            };
            SPARES_MAX
        ];
        let saved = SavedServers {
            invited_at: urls,
            spares,
        };
        assert!(bytes.len().max(to_vec(&saved).len()) <= ENCODED_MAX_BYTES);
        assert_eq!(from_slice(&to_vec(&saved)), Ok(saved));
    }

    #[test]
    fn law_a_spare_has_no_private_address_but_its_own() {
        for (host, own, is_permitted) in [
            ("203.0.113.8", "", true),
            ("[2001:db8::8]", "", true),
            ("spare.example", "", true),
            ("10.0.0.8", "10.0.0.8", true),
            ("10.0.0.9", "10.0.0.8", false),
            ("100.64.0.1", "", false),
            ("[fd00::1]", "", false),
            ("[::ffff:192.168.1.1]", "", false),
            ("[64:ff9b::10.0.0.1]", "", false),
            ("169.254.1.1", "169.254.1.1", false),
            ("127.0.0.1", "127.0.0.1", false),
            ("localhost", "", false),
        ] {
            assert_eq!(
                spare(&format!("http://{host}:1"), own)
                    .permitted()
                    .is_some(),
                is_permitted,
                "{host}"
            );
        }
    }
}
