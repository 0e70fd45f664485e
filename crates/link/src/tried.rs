//! Connection diagnostics: the addresses that peers offered, which of them answered, how each
//! attempt ended, and the NAT type that STUN servers observed. No decision depends on them.

use std::collections::{BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use super::ice::LinkPath;

/// The number of recent connection attempts that are kept.
pub const ATTEMPTS_KEPT_MAX: usize = 8;

/// A candidate address that a peer offered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
pub struct Way {
    /// The candidate's type: [`LinkPath::Host`] for the peer's own address, [`LinkPath::Reflexive`]
    /// for its NAT's, and [`LinkPath::Relayed`] for a TURN server's.
    pub kind: LinkPath,
    /// The address.
    pub address: SocketAddr,
    /// Whether a datagram came from there.
    pub answered: bool,
}

impl Way {
    /// Its kind, for display.
    pub const fn kind_word(&self) -> &'static str {
        match self.kind {
            LinkPath::Host => "host",
            LinkPath::Reflexive => "nat",
            LinkPath::Relayed => "relay",
        }
    }
}

/// The result of a connection attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum AttemptEnd {
    /// It connected, over this path if that is known.
    Connected(Option<LinkPath>),
    /// No address that the peer offered answered.
    Silent,
    /// An address answered, but the DTLS handshake did not complete.
    NotProved,
    /// An address answered with a certificate other than the signed one.
    WrongCertificate,
    /// The path would be relayed, but links must be direct.
    Relayed,
}

impl AttemptEnd {
    /// The result, for display.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Connected(_) => "connected",
            Self::Silent => "no address answered",
            Self::NotProved => "an address answered, and DTLS did not come about",
            Self::WrongCertificate => {
                "an address answered, with another certificate than was signed for"
            }
            Self::Relayed => "it would be relayed, which links.require refuses",
        }
    }
}

/// One connection attempt.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct Attempt {
    /// When it ended or came up.
    #[serde(rename = "ago_ms", serialize_with = "serialize_age")]
    pub at: Instant,
    /// The result.
    pub end: AttemptEnd,
    /// The addresses that the peer offered, each tried from every address of this node's.
    pub ways: Vec<Way>,
}

fn serialize_age<S: serde::Serializer>(at: &Instant, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_u64(u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX))
}

/// The type of NAT in front of this node, as STUN servers observe it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Nat {
    /// No server was asked, or none answered.
    #[default]
    Unknown,
    /// No NAT: the servers see this node's own address.
    None,
    /// A NAT of unknown type, because only one server answered.
    Behind,
    /// A NAT that uses one mapping for all destinations (endpoint-independent).
    OneAddress,
    /// A NAT that uses a different mapping for each destination (symmetric).
    AddressEach,
}

impl Nat {
    /// Classifies the NAT from the number of servers that answered and the mapped addresses they
    /// saw.
    pub(super) fn seen(servers: usize, addresses: &BTreeSet<SocketAddr>) -> Self {
        match (servers, addresses.len()) {
            (0, _) => Self::Unknown,
            (_, 0) => Self::None,
            (1, _) => Self::Behind,
            (_, 1) => Self::OneAddress,
            _ => Self::AddressEach,
        }
    }

    /// The NAT type, for display.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Unknown => "not known: no STUN server has answered yet",
            Self::None => "none: the servers see this machine's own address",
            Self::Behind => "a NAT, of a kind that takes a second server to tell",
            Self::OneAddress => "a NAT that keeps one address for all",
            Self::AddressEach => "a NAT with another address for each destination",
        }
    }
}

/// The latest attempts of a node. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Attempts(Arc<Mutex<VecDeque<Attempt>>>);

impl Attempts {
    pub(super) fn note(&self, attempt: Attempt) {
        let mut kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if kept.len() >= ATTEMPTS_KEPT_MAX {
            kept.pop_front();
        }
        kept.push_back(attempt);
    }

    /// The kept attempts, oldest first.
    pub fn kept(&self) -> Vec<Attempt> {
        let kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        kept.iter().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_attempts_are_kept_and_no_more() {
        let attempts = Attempts::default();
        let at = Instant::now();
        for tried in 0..=ATTEMPTS_KEPT_MAX {
            let way = Way {
                kind: LinkPath::Host,
                address: ([192, 0, 2, 1], u16::try_from(tried).expect("few")).into(),
                answered: false,
            };
            attempts.note(Attempt {
                at,
                end: AttemptEnd::Silent,
                ways: vec![way],
            });
        }
        let kept = attempts.kept();
        assert_eq!(kept.len(), ATTEMPTS_KEPT_MAX);
        assert_eq!(kept.first().map(|it| it.ways[0].address.port()), Some(1));
    }

    #[test]
    fn several_servers_reveal_the_nat_type() {
        let seen = |ports: &[u16]| {
            ports
                .iter()
                .map(|&it| ([203, 0, 113, 7], it).into())
                .collect()
        };
        for (servers, addresses, nat) in [
            (0, &[][..], Nat::Unknown),
            (2, &[], Nat::None),
            (1, &[1], Nat::Behind),
            (2, &[1], Nat::OneAddress),
            (2, &[1, 2], Nat::AddressEach),
        ] {
            assert_eq!(Nat::seen(servers, &seen(addresses)), nat);
        }
    }
}
