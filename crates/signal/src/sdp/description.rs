//! Reading a peer's session description leniently, and writing this node's.
//!
//! The WebRTC library never parses a peer's text. It gets the few lines that a data channel needs,
//! each checked, and candidates that are written anew from their parsed form.

use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU16;

use overlane_core::wire::bounds::SDP_MAX_BYTES;

use super::super::path::LinkPath;
use super::{Fingerprint, Found, Reach, SDP_MAX_LINES, SdpError};

/// The random value that marks MTU probes and fragments for one receiver.
type Tag = [u8; 8];

/// The most candidates that a connection offers, and the most of its peer's that it tries.
pub const CANDIDATES_MAX: usize = 16;

/// The longest label of a DNS name (RFC 1035).
const DNS_LABEL_MAX_BYTES: usize = 63;

const CANDIDATE: &str = "a=candidate:";

/// Announces version 1 of MTU probes and fragments; the tag follows in hex.
const MTU_TAG: &str = "a=x-overlane-mtu:1 ";

const PREAMBLE: &str = "v=0\r\no=- 0 0 IN IP4 0.0.0.0\r\ns=-\r\nt=0 0\r\n";

const ATTRIBUTES_KEPT: [&str; 9] = [
    "group",
    "mid",
    "setup",
    "ice-lite",
    "ice-ufrag",
    "ice-pwd",
    "sctp-port",
    "max-message-size",
    "x-overlane-listens",
];

/// A UDP candidate with a literal address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Candidate {
    /// The kind of path that it offers.
    pub kind: LinkPath,
    /// Its address and port.
    pub address: SocketAddr,
    priority: u32,
}

impl Candidate {
    /// A lower `rank` is preferred among candidates of one kind (RFC 8445, section 5.1.2).
    pub fn new(kind: LinkPath, address: SocketAddr, rank: u8) -> Self {
        let preference = match kind {
            LinkPath::Host => 126,
            LinkPath::Reflexive => 100,
            LinkPath::Relayed => 0,
        };
        let priority = u32::from_be_bytes([preference, 255, 255 - rank, 255]);
        Self {
            kind,
            address,
            priority,
        }
    }

    fn parse(line: &str) -> Option<Self> {
        let value = line.strip_prefix(CANDIDATE)?;
        let words: Vec<_> = value.split(' ').take(8).collect();
        let &[_, "1", transport, priority, ip, port, "typ", kind] = words.as_slice() else {
            return None;
        };
        let kind = match kind {
            "host" => LinkPath::Host,
            "srflx" | "prflx" => LinkPath::Reflexive,
            "relay" => LinkPath::Relayed,
            _ => return None,
        };
        let address = SocketAddr::new(
            ip.parse::<IpAddr>().ok()?.to_canonical(),
            port.parse().ok()?,
        );
        let priority = u32::try_from(priority.parse::<i32>().ok()?).ok()?;
        let usable = transport.eq_ignore_ascii_case("udp") && address.port() != 0;
        usable.then_some(Self {
            kind,
            address,
            priority,
        })
    }

    /// The usable candidates of a description, each address once.
    pub fn all_in(sdp: &str) -> Vec<Self> {
        let mut all = Vec::new();
        for candidate in sdp.lines().filter_map(Self::parse) {
            candidate.add_to(&mut all);
        }
        all
    }

    /// Appends it, unless the list has its address.
    pub fn add_to(self, list: &mut Vec<Self>) {
        if list.iter().all(|it| it.address != self.address) {
            list.push(self);
        }
    }

    /// Its address, without the port.
    pub fn ip(&self) -> IpAddr {
        self.address.ip()
    }

    fn line(&self, foundation: usize) -> String {
        let (priority, ip, port) = (self.priority, self.ip(), self.address.port());
        let kind = match self.kind {
            LinkPath::Host => "host",
            LinkPath::Reflexive => "srflx raddr 0.0.0.0 rport 9",
            LinkPath::Relayed => "relay raddr 0.0.0.0 rport 9",
        };
        format!("{CANDIDATE}{foundation} 1 udp {priority} {ip} {port} typ {kind}\r\n")
    }
}

/// The usable part of a peer's session description.
#[derive(Debug, Clone)]
pub struct Description {
    lines: Vec<String>,
    fingerprint: Fingerprint,
    #[doc(hidden)]
    pub candidates: Vec<Candidate>,
    #[doc(hidden)]
    pub mtu_tag: Option<Tag>,
    /// Host candidates with an mDNS name, which only a browser resolves.
    named: Vec<String>,
}

impl Description {
    /// Ignores unknown lines, fingerprints of other hashes, and TCP, named or malformed candidates.
    /// No candidate is required: the peer's connectivity checks reveal its address.
    ///
    /// # Errors
    /// [`SdpError`] unless there is exactly one data channel section, one SHA-256 fingerprint and one
    /// set of ICE credentials.
    pub fn parse(sdp: &str) -> Result<Self, SdpError> {
        if sdp.len() > SDP_MAX_BYTES {
            return Err(SdpError::TooLong { bytes: sdp.len() });
        }
        let mut found = Found::default();
        let mut lines = Vec::new();
        for line in sdp.lines().map(str::trim_end).filter(|it| is_kept(it)) {
            // An attribute may be repeated at session and media level.
            if line.starts_with("a=") && lines.iter().any(|it| it == line) {
                continue;
            }
            if lines.len() >= SDP_MAX_LINES {
                return Err(SdpError::TooManyLines);
            }
            found.line(line)?;
            lines.push(line.to_owned());
        }
        let tag = sdp.lines().find_map(|line| line.strip_prefix(MTU_TAG));
        let tag = tag.and_then(|hex| u64::from_str_radix(hex, 16).ok());
        found.require_session()?;
        let missing = match sdp.contains("a=fingerprint:") {
            true => SdpError::FingerprintKind,
            false => SdpError::Fingerprints,
        };
        Ok(Self {
            lines,
            fingerprint: found.fingerprint.ok_or(missing)?,
            candidates: Candidate::all_in(sdp),
            mtu_tag: tag.map(u64::to_be_bytes),
            named: Vec::from_iter(sdp.lines().filter_map(named_candidate).take(CANDIDATES_MAX)),
        })
    }

    /// The fingerprint that DTLS has to prove.
    pub fn fingerprint(&self) -> Fingerprint {
        self.fingerprint
    }

    /// The text for the WebRTC library.
    pub fn to_sdp(&self) -> String {
        let lines = self.lines.iter().map(|line| format!("{line}\r\n"));
        let candidates = self.candidates.iter().enumerate();
        let candidates = candidates.map(|(index, it)| it.line(index));
        std::iter::once(PREAMBLE.to_owned())
            .chain(lines)
            .chain(candidates)
            .collect()
    }

    /// The text for a browser: at most [`CANDIDATES_MAX`] candidates, including those with an mDNS
    /// name. Loopback candidates are left out unless `loopback` is set.
    #[doc(hidden)]
    pub fn to_browser_sdp(&self, loopback: bool) -> String {
        let mut text = PREAMBLE.to_owned();
        for line in &self.lines {
            text += &format!("{line}\r\n");
            if line.starts_with("m=") {
                // Firefox requires a connection line.
                text += "c=IN IP4 0.0.0.0\r\n";
            }
        }
        let mut literal = self.candidates.clone();
        literal.retain(|it| Reach::Network.allows(it.ip()) || (loopback && it.ip().is_loopback()));
        // The limit must not displace the candidates that cross NATs.
        literal.sort_by_key(|it| it.kind == LinkPath::Host);
        let named = self.named.iter().zip(literal.len()..);
        let named = named.map(|(rest, index)| format!("{CANDIDATE}{index} {rest}\r\n"));
        let literal = literal.iter().enumerate();
        let literal = literal.map(|(index, it)| it.line(index));
        text.extend(literal.chain(named).take(CANDIDATES_MAX));
        text
    }
}

/// A UDP host candidate with an mDNS name, rewritten without its foundation.
fn named_candidate(line: &str) -> Option<String> {
    let words: Vec<_> = line.strip_prefix(CANDIDATE)?.split(' ').take(8).collect();
    let &[_, "1", transport, priority, name, port, "typ", "host"] = words.as_slice() else {
        return None;
    };
    let label = name.strip_suffix(".local")?;
    let is_label = (1..=DNS_LABEL_MAX_BYTES).contains(&label.len())
        && label
            .bytes()
            .all(|it| it.is_ascii_alphanumeric() || it == b'-');
    let (priority, port): (u32, NonZeroU16) = (priority.parse().ok()?, port.parse().ok()?);
    let usable = is_label && transport.eq_ignore_ascii_case("udp");
    usable.then(|| format!("1 udp {priority} {name} {port} typ host"))
}

fn is_kept(line: &str) -> bool {
    let Some(attribute) = line.strip_prefix("a=") else {
        return line.starts_with("m=");
    };
    match attribute.split_once(':').unwrap_or((attribute, "")) {
        ("fingerprint", value) => value.to_ascii_lowercase().starts_with("sha-256 "),
        (name, _) => ATTRIBUTES_KEPT.contains(&name),
    }
}

/// Replaces the candidates in the library's description.
pub fn write_local(sdp: &str, candidates: &[Candidate], tag: Tag) -> String {
    let mut text: String = sdp
        .split_inclusive('\n')
        .filter(|line| !line.starts_with(CANDIDATE) && !line.starts_with("a=end-of-candidates"))
        .collect();
    for (index, candidate) in candidates.iter().enumerate() {
        text += &candidate.line(index);
    }
    let tag = u64::from_be_bytes(tag);
    format!("{text}a=end-of-candidates\r\n{MTU_TAG}{tag:016x}\r\n")
}

#[cfg(test)]
mod tests {
    use super::super::tests::{CANDIDATE as HOST, FINGERPRINT, sdp};
    use super::*;

    #[test]
    fn unusable_lines_are_ignored_and_never_reach_the_library() {
        let clean = Description::parse(&sdp(&[FINGERPRINT, HOST])).unwrap();
        let again = Description::parse(&clean.to_sdp()).unwrap();
        assert_eq!(again.fingerprint(), clean.fingerprint());
        for line in [
            FINGERPRINT,
            HOST,
            "",
            "a=msid-semantic: WMS",
            "a=fingerprint:sha-512 00:01",
            "a=candidate:1 1 udp 7 d3adb33f.local 9 typ host",
            "a=candidate:1 1 TCP 7 127.0.0.1 9 typ host tcptype active",
            "a=candidate:1 2 udp 7 127.0.0.1 9 typ host",
            "a=candidate:1 1 udp 7 127.0.0.1 0 typ host",
            "a=candidate:1 1 udp 7 ::ffff:127.0.0.1 40000 typ host",
            "a=candidate:1 1",
            "a=x\ra=candidate:1 1 udp 7 10.0.0.1 9 typ host",
            "\rm=video 9 UDP/TLS/RTP/SAVPF 96",
        ] {
            let read = Description::parse(&sdp(&[FINGERPRINT, HOST, line])).unwrap();
            assert_eq!(read.to_sdp(), clean.to_sdp(), "{line:?}");
        }
        assert_eq!(
            Description::parse(&sdp(&[FINGERPRINT])).unwrap().candidates,
            []
        );
    }

    #[test]
    fn browser_candidates_are_filtered_by_request() {
        let offered = sdp(&[
            FINGERPRINT,
            HOST,
            "a=candidate:1 1 udp 7 192.0.2.1 9 typ host",
            "a=candidate:77 1 UDP 7 d3ad-b33f.local 9 typ host generation 0",
            "a=candidate:1 1 TCP 7 d3ad-b33f.local 9 typ host tcptype active",
            "a=candidate:1 1 udp 7 example.org 9 typ host",
            "a=candidate:1 1 udp 7 a\r.local 9 typ host",
            "a=candidate:1 1 udp 7 224.0.0.1 9 typ host",
        ]);
        let read = Description::parse(&offered).unwrap();
        let text = read.to_browser_sdp(false);
        assert_eq!(
            Vec::from_iter(text.lines().filter(|it| it.starts_with(CANDIDATE))),
            [
                "a=candidate:0 1 udp 7 192.0.2.1 9 typ host",
                "a=candidate:1 1 udp 7 d3ad-b33f.local 9 typ host"
            ]
        );
        assert!(text.contains("webrtc-datachannel\r\nc=IN IP4"));
        assert!(read.to_browser_sdp(true).contains("127.0.0.1"));

        let many = ["a=candidate:1 1 udp 7 a.local 9 typ host"; CANDIDATES_MAX + 1].join("\r\n");
        let read = Description::parse(&sdp(&[FINGERPRINT, HOST, &many])).unwrap();
        let text = read.to_browser_sdp(true);
        assert_eq!(text.matches(CANDIDATE).count(), CANDIDATES_MAX);
    }

    #[test]
    fn a_full_description_round_trips() {
        let kinds = [LinkPath::Host, LinkPath::Reflexive, LinkPath::Relayed];
        let candidates: Vec<_> = (0..CANDIDATES_MAX as u8)
            .zip(kinds.into_iter().cycle())
            .map(|(n, kind)| Candidate::new(kind, ([192, 0, 2, n], 9).into(), n))
            .collect();
        let text = write_local(&sdp(&[FINGERPRINT, HOST]), &candidates, [7; 8]);
        let read = Description::parse(&text).unwrap();
        assert_eq!((read.candidates, read.mtu_tag), (candidates, Some([7; 8])));
    }
}
