//! Validates a session description before the WebRTC crate's parser sees it.
//!
//! Invariants:
//!
//! - **One connection, one proof.** A valid description has exactly one section, for data channels,
//!   and exactly one SHA-256 fingerprint. The delegatee signs the description, so the fingerprint
//!   that DTLS proves is the one that the signer named.
//! - **One reading.** The parser sees the same lines and words as the check. It is more lenient
//!   than RFC 8866: it skips a carriage return before a line, trims values, and splits words at any
//!   Unicode space. So a description must be printable ASCII, each line must begin with one letter
//!   and `=`, and no value may have spaces around it.

use std::net::IpAddr;

use overlane_core::Coded;
use overlane_core::wire::bounds::SDP_MAX_BYTES;

use super::listening;

mod description;
#[doc(hidden)]
pub mod quick;

pub use description::{CANDIDATES_MAX, Description};
#[doc(hidden)]
pub use description::{Candidate, write_local};

/// The maximum number of lines in a session description.
pub const SDP_MAX_LINES: usize = 96;

/// The shortest and the longest ICE user name fragment. Source: RFC 8839, section 5.4.
const ICE_UFRAG_CHARS: std::ops::RangeInclusive<usize> = 4..=256;

/// The shortest and the longest ICE password. Source: RFC 8839, section 5.4.
const ICE_PWD_CHARS: std::ops::RangeInclusive<usize> = 22..=256;

/// A SHA-256 certificate fingerprint.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fingerprint(pub [u8; 32]);

/// The addresses that a peer may claim as its own. A loopback socket is never made to send
/// elsewhere, nor a network socket to its own loopback.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reach {
    /// Loopback addresses only.
    Loopback,
    /// Unicast addresses that are not loopback.
    Network,
}

impl Reach {
    /// What a socket bound to `address` may reach.
    pub fn of(address: IpAddr) -> Self {
        if address.is_loopback() {
            Self::Loopback
        } else {
            Self::Network
        }
    }

    /// Whether `address` is within this reach.
    #[doc(hidden)]
    pub fn allows(self, address: IpAddr) -> bool {
        // An IPv4-mapped IPv6 address reaches the IPv4 address.
        let address = address.to_canonical();
        match self {
            Self::Loopback => address.is_loopback(),
            Self::Network => {
                let broadcast = matches!(address, IpAddr::V4(v4) if v4.is_broadcast());
                !(address.is_loopback()
                    || address.is_unspecified()
                    || address.is_multicast()
                    || broadcast)
            }
        }
    }
}

/// The fields seen in the lines so far.
#[derive(Debug, Default)]
struct Found {
    sections: usize,
    fingerprint: Option<Fingerprint>,
    ufrag: bool,
    pwd: bool,
    listens: bool,
}

impl Found {
    fn line(&mut self, line: &str) -> Result<(), SdpError> {
        let (kind, value) = line.split_once('=').ok_or(SdpError::NotALine)?;
        let printable = line.bytes().all(|byte| matches!(byte, b' '..=b'~'));
        if !printable || kind.len() != 1 || value.trim() != value {
            return Err(SdpError::NotALine);
        }
        match kind {
            "m" => self.section(value),
            "a" => {
                let (name, value) = value.split_once(':').unwrap_or((value, ""));
                self.attribute(name, value)
            }
            _ => Ok(()),
        }
    }

    fn section(&mut self, value: &str) -> Result<(), SdpError> {
        self.sections += 1;
        let mut words = value.split_ascii_whitespace();
        let data = words.next() == Some("application")
            && words.next().is_some_and(|port| port.parse::<u16>().is_ok())
            && words.next() == Some("UDP/DTLS/SCTP")
            && words.next() == Some("webrtc-datachannel")
            && words.next().is_none();
        if data && self.sections == 1 {
            Ok(())
        } else {
            Err(SdpError::Sections)
        }
    }

    fn attribute(&mut self, name: &str, value: &str) -> Result<(), SdpError> {
        match name {
            "fingerprint" => {
                let fingerprint = parse_fingerprint(value)?;
                if self.fingerprint.replace(fingerprint).is_some() {
                    return Err(SdpError::Fingerprints);
                }
            }
            "ice-ufrag" => once(&mut self.ufrag, value, &ICE_UFRAG_CHARS)?,
            "ice-pwd" => once(&mut self.pwd, value, &ICE_PWD_CHARS)?,
            _ => {
                let port = listening::port(name, value)?;
                if port.is_some() && std::mem::replace(&mut self.listens, true) {
                    return Err(SdpError::Listens);
                }
            }
        }
        Ok(())
    }

    fn require_session(&self) -> Result<(), SdpError> {
        if self.sections != 1 {
            return Err(SdpError::Sections);
        }
        if !(self.ufrag && self.pwd) {
            return Err(SdpError::IceCredentials);
        }
        Ok(())
    }
}

fn once(
    seen: &mut bool,
    value: &str,
    chars: &std::ops::RangeInclusive<usize>,
) -> Result<(), SdpError> {
    let first = !std::mem::replace(seen, true);
    if first && chars.contains(&value.len()) {
        Ok(())
    } else {
        Err(SdpError::IceCredentials)
    }
}

fn parse_fingerprint(value: &str) -> Result<Fingerprint, SdpError> {
    let hex = value
        .split_once(' ')
        .filter(|(algorithm, _)| algorithm.eq_ignore_ascii_case("sha-256"))
        .map(|(_, hex)| hex)
        .ok_or(SdpError::FingerprintKind)?;
    let mut fingerprint = [0; 32];
    let mut pairs = hex.split(':');
    for byte in &mut fingerprint {
        *byte = pairs
            .next()
            .filter(|pair| pair.len() == 2 && pair.bytes().all(|digit| digit.is_ascii_hexdigit()))
            .and_then(|pair| u8::from_str_radix(pair, 16).ok())
            .ok_or(SdpError::FingerprintKind)?;
    }
    match pairs.next() {
        None => Ok(Fingerprint(fingerprint)),
        Some(_) => Err(SdpError::FingerprintKind),
    }
}

/// Why a session description was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
pub enum SdpError {
    /// The session description exceeds 16 KiB.
    ///
    /// The limit is [`SDP_MAX_BYTES`].
    #[code("sdp/too_long", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("session description too large: {bytes} bytes (limit {SDP_MAX_BYTES})")]
    TooLong {
        /// Its length.
        bytes: usize,
    },
    /// The session description has too many lines.
    ///
    /// The limit is [`SDP_MAX_LINES`].
    #[code("sdp/too_many_lines", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("session description has too many lines (limit {SDP_MAX_LINES})")]
    TooManyLines,
    /// A line of the session description is not in the form type=value.
    ///
    /// A line that is not one letter, `=` and a value in printable ASCII without spaces around it.
    #[code("sdp/not_a_line", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("a line of the session description is not type=value in printable ASCII")]
    NotALine,
    /// The session description has a media section other than one for data channels.
    #[code("sdp/sections", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("a session description must have exactly one section, for data channels over DTLS")]
    Sections,
    /// The session description does not have exactly one certificate fingerprint.
    #[code("sdp/fingerprints", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("a session description must have exactly one fingerprint")]
    Fingerprints,
    /// The certificate fingerprint is not SHA-256.
    #[code("sdp/fingerprint_kind", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("the certificate fingerprint must be a 32-byte SHA-256 hash")]
    FingerprintKind,
    /// The session description does not have exactly one ICE username fragment and password.
    ///
    /// ICE credentials missing, repeated, or of a length that RFC 8839 does not allow.
    #[code("sdp/ice_credentials", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("a session description must have exactly one ICE username fragment and password")]
    IceCredentials,
    /// The session description has a duplicate or invalid signalling port.
    ///
    /// A valid port is a number from 1 to 65535.
    #[code("sdp/listens", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("session description has a duplicate or invalid signalling port")]
    Listens,
    /// An ICE candidate's address is not reachable from this node.
    ///
    /// This node must not send to it.
    #[code("sdp/candidate_reach", RefusedByBound)]
    #[remedy = "check that both machines have a network address, and that `links.bind` is not a loopback address"]
    #[error("ICE candidate {address} is unreachable from this node ({reach:?}): check links.bind")]
    CandidateReach {
        /// The address.
        address: IpAddr,
        /// Where this node's sockets may send.
        reach: Reach,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) const FINGERPRINT: &str = "a=fingerprint:sha-256 \
        00:01:02:03:04:05:06:07:08:09:0A:0B:0C:0D:0E:0F:\
        10:11:12:13:14:15:16:17:18:19:1a:1b:1c:1d:1e:1f";
    const PORT: &str = "a=x-overlane-listens:7420";
    pub(super) const CANDIDATE: &str = "a=candidate:1 1 udp 2130706431 127.0.0.1 40000 typ host";

    pub(super) fn sdp(lines: &[&str]) -> String {
        let head = [
            "v=0",
            "o=- 1 2 IN IP4 0.0.0.0",
            "s=-",
            "t=0 0",
            "m=application 9 UDP/DTLS/SCTP webrtc-datachannel",
            "a=ice-ufrag:abcd",
            "a=ice-pwd:0123456789012345678901",
        ];
        let mut sdp = String::new();
        for line in head.iter().chain(lines) {
            sdp.push_str(line);
            sdp.push_str("\r\n");
        }
        sdp
    }

    fn check(sdp: &str) -> Result<Fingerprint, SdpError> {
        Description::parse(sdp).map(|description| description.fingerprint())
    }

    #[test]
    fn law_one_section_and_one_fingerprint_pass() {
        for lines in [
            &[FINGERPRINT][..],
            &[FINGERPRINT, CANDIDATE],
            &[FINGERPRINT, CANDIDATE, PORT],
        ] {
            let fingerprint = check(&sdp(lines)).unwrap();
            assert_eq!(fingerprint.0, std::array::from_fn(|at| at as u8));
        }
    }

    #[test]
    fn invalid_descriptions_are_refused() {
        let video = "m=video 9 UDP/TLS/RTP/SAVPF 96";
        let data = "m=application 9 UDP/DTLS/SCTP webrtc-datachannel";
        let sha1 =
            "a=fingerprint:sha-1 00:01:02:03:04:05:06:07:08:09:0A:0B:0C:0D:0E:0F:10:11:12:13";
        let other = FINGERPRINT.replace("00:", "ff:");
        let cases: &[(&[&str], SdpError)] = &[
            (&[CANDIDATE], SdpError::Fingerprints),
            (&[FINGERPRINT, &other, CANDIDATE], SdpError::Fingerprints),
            (&[sha1, CANDIDATE], SdpError::FingerprintKind),
            (
                &["a=fingerprint:sha-256 00:01", CANDIDATE],
                SdpError::FingerprintKind,
            ),
            (
                &["a=fingerprint:sha-256 +1:01", CANDIDATE],
                SdpError::FingerprintKind,
            ),
            (&[FINGERPRINT, CANDIDATE, video], SdpError::Sections),
            (&[FINGERPRINT, CANDIDATE, data], SdpError::Sections),
            (
                &[FINGERPRINT, CANDIDATE, "a=ice-ufrag:efgh"],
                SdpError::IceCredentials,
            ),
            (
                &[FINGERPRINT, CANDIDATE, "a=x-overlane-listens:0"],
                SdpError::Listens,
            ),
            (
                &[FINGERPRINT, PORT, "a=x-overlane-listens:1"],
                SdpError::Listens,
            ),
            (&[FINGERPRINT, "a=mid:0\ra=candidate:1"], SdpError::NotALine),
        ];
        for (lines, error) in cases {
            assert_eq!(check(&sdp(lines)), Err(error.clone()), "{lines:?}");
        }
        assert_eq!(check("v=0\r\n"), Err(SdpError::Sections));
    }

    #[test]
    fn a_node_on_a_network_is_not_made_to_probe_itself() {
        assert!(Reach::Network.allows("192.168.1.7".parse().unwrap()));
        for address in [
            "127.0.0.1",
            "0.0.0.0",
            "255.255.255.255",
            "224.0.0.1",
            "ff02::1",
            "::",
            "::ffff:127.0.0.1",
            "::ffff:0.0.0.0",
            "::ffff:224.0.0.1",
        ] {
            assert!(
                !Reach::Network.allows(address.parse().unwrap()),
                "{address}"
            );
        }
    }

    /// The crate's parser reads each of these as another candidate or section, which a check with
    /// its own tokenising would miss.
    #[test]
    fn law_nothing_is_hidden_from_the_check_that_the_parser_sees() {
        const AWAY: &str = "candidate:1 1 udp 2130706431 10.0.0.1 40000 typ host";
        let spaced = AWAY.replace(' ', "\u{a0}");
        let clean = Description::parse(&sdp(&[FINGERPRINT, CANDIDATE])).unwrap();
        for hidden in [
            format!("\ra={AWAY}"),
            format!("a= {AWAY}"),
            format!("a=\u{a0}{AWAY}"),
            format!("a=x\ra={AWAY}"),
            format!("a={spaced} x udp 1 127.0.0.1 9 typ host"),
            "\rm=video 9 UDP/TLS/RTP/SAVPF 96".to_owned(),
            format!("a=x:\u{2028}{AWAY}"),
        ] {
            let read = Description::parse(&sdp(&[FINGERPRINT, CANDIDATE, &hidden])).unwrap();
            assert_eq!(read.to_sdp(), clean.to_sdp(), "{hidden:?}");
        }
    }

    #[test]
    fn description_limits_are_exact() {
        // The section, the two ICE credentials and the fingerprint count too.
        let with_lines = |count: usize| {
            let mids = String::from_iter((4..count).map(|mid| format!("a=mid:{mid}\r\n")));
            sdp(&[FINGERPRINT]) + &mids
        };
        assert!(check(&with_lines(SDP_MAX_LINES)).is_ok());
        assert_eq!(
            check(&with_lines(SDP_MAX_LINES + 1)),
            Err(SdpError::TooManyLines)
        );

        let base = sdp(&[FINGERPRINT, CANDIDATE]);
        let pad = |bytes: usize| format!("{base}a=x:{}\r\n", "y".repeat(bytes - base.len() - 6));
        assert!(check(&pad(SDP_MAX_BYTES)).is_ok());
        assert_eq!(
            check(&pad(SDP_MAX_BYTES + 1)),
            Err(SdpError::TooLong {
                bytes: SDP_MAX_BYTES + 1
            })
        );
    }
}
