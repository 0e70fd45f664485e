//! Default limits and ports for each kind of machine.

use std::str::FromStr;

use overlane_link::ports::Ports;
use overlane_peer::{LINKS_DEFAULT_MAX, Limits};

/// A set of default limits and ports.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Profile {
    /// A shared machine behind a router.
    #[default]
    Home,
    /// A machine that relays for many nodes.
    Server,
}

/// The link limit of the home profile.
const HOME_LINKS_MAX: usize = 32;

/// The UDP ports of both profiles, below the operating systems' ephemeral ranges.
const PORTS: (u16, u16) = (24_000, 25_023);

const HOME_CHUNKS_MAX_BYTES: u64 = 128 << 20;

const SERVER_LINKS_MAX: usize = 128;
const SERVER_SENDS_MAX_BYTES: u64 = 512 << 20;
const SERVER_DISPATCH_MAX_BYTES: u64 = 256 << 20;
const SERVER_CHUNKS_MAX_BYTES: u64 = 1 << 30;
const SERVER_QUEUED_MAX_BYTES: usize = 128 << 20;

const _: () = assert!(HOME_LINKS_MAX <= LINKS_DEFAULT_MAX);

impl Profile {
    /// Its name in the configuration.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Home => "home",
            Self::Server => "server",
        }
    }

    /// Its limits.
    pub fn limits(self) -> Limits {
        match self {
            Self::Home => Limits {
                links_max: HOME_LINKS_MAX,
                chunks_max_bytes: HOME_CHUNKS_MAX_BYTES,
                ..Limits::default()
            },
            Self::Server => Limits {
                links_max: SERVER_LINKS_MAX,
                sends_max_bytes: SERVER_SENDS_MAX_BYTES,
                dispatch_max_bytes: SERVER_DISPATCH_MAX_BYTES,
                chunks_max_bytes: SERVER_CHUNKS_MAX_BYTES,
                queued_max_bytes: SERVER_QUEUED_MAX_BYTES,
            },
        }
    }

    /// The UDP ports of its links.
    pub fn ports(self) -> Ports {
        Ports::range(PORTS.0, PORTS.1).unwrap_or_default()
    }
}

impl FromStr for Profile {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        match name {
            "home" => Ok(Self::Home),
            "server" => Ok(Self::Server),
            _ => Err(format!(
                "unknown profile \"{name}\": expected \"home\" or \"server\""
            )),
        }
    }
}
