//! STUN and TURN servers and their health, and the kind of path that a link took.
//!
//! Invariant (host first): no server can block a link. A candidate that does not arrive within
//! [`GATHER_DEADLINE_MS`] plus [`GATHER_EXTENSION_MS`] is left out of the description, and the
//! node's status reports the server.
//!
//! See RFC 8445 (ICE), RFC 8489 (STUN) and RFC 8656 (TURN).

use std::collections::BTreeSet;
use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};

use super::network::Network;
use super::network::resolver::RESOLVE_DEADLINE_MS;
pub use super::path::LinkPath;
use super::sdp::CANDIDATES_MAX;
use super::tried::{Attempts, Nat, Way};
use crate::codes::IceFailure;

/// The maximum number of STUN and TURN servers. Each may add one candidate to a description, next
/// to the socket's own address.
pub const ICE_SERVERS_MAX: usize = 3;

/// How long candidate gathering waits for the servers.
pub const GATHER_DEADLINE_MS: u64 = 1_000;

/// How much longer it waits for a server that is not known to be unreachable. A TURN allocation
/// takes two round trips.
pub const GATHER_EXTENSION_MS: u64 = 1_400;

/// The default server port (RFC 7064, RFC 7065).
const DEFAULT_PORT: u16 = 3478;

const _: () = assert!(ICE_SERVERS_MAX >= 1 && ICE_SERVERS_MAX < CANDIDATES_MAX);
const _: () = assert!(
    RESOLVE_DEADLINE_MS + GATHER_DEADLINE_MS + GATHER_EXTENSION_MS
        < super::config::SIGNAL_DEADLINE_MS / 2
);

/// A STUN or TURN server, over UDP. Its credential is never shown, not by [`fmt::Debug`] either.
#[derive(Clone, PartialEq, Eq)]
pub struct IceServer {
    turn: Option<(String, String)>,
    host: String,
    port: u16,
}

/// Why a server cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum IceServerError {
    /// The URL is not `stun:HOST:PORT` or `turn:HOST:PORT`.
    #[error("invalid ICE server \"{0}\": expected stun:HOST:PORT or turn:HOST:PORT")]
    Form(String),
    /// The URL asks for TCP or TLS.
    #[error(
        "unsupported ICE server \"{0}\": only UDP is supported; use stun: or turn: without ?transport"
    )]
    Transport(String),
    /// A TURN server without a user name and a credential.
    #[error("TURN server \"{0}\" needs a username and a credential")]
    NoCredential(String),
    /// A STUN server with a user name or credential.
    #[error("STUN server \"{0}\" takes no username or credential")]
    Credential(String),
    /// More than [`ICE_SERVERS_MAX`].
    #[error("too many ICE servers: {0} (limit {ICE_SERVERS_MAX})")]
    TooMany(usize),
}

impl IceServer {
    /// The server at `url`, which is `stun:HOST:PORT` or `turn:HOST:PORT`; the port may be left out,
    /// and an IPv6 address stands in brackets.
    ///
    /// # Errors
    /// [`IceServerError`].
    pub fn new(
        url: &str,
        username: Option<&str>,
        credential: Option<&str>,
    ) -> Result<Self, IceServerError> {
        let form = || IceServerError::Form(url.to_owned());
        let lowercase = url.to_ascii_lowercase();
        let (scheme, place) = lowercase.split_once(':').ok_or_else(form)?;
        if matches!(scheme, "stuns" | "turns") {
            return Err(IceServerError::Transport(url.to_owned()));
        }
        let place = match place.split_once('?') {
            Some((place, "transport=udp")) if scheme == "turn" => place,
            Some((_, query)) if query.starts_with("transport=") => {
                return Err(IceServerError::Transport(url.to_owned()));
            }
            Some(_) => return Err(form()),
            None => place,
        };
        let (host, port) = host_and_port(place).ok_or_else(form)?;
        let given = |text: Option<&str>| text.filter(|text| !text.is_empty()).map(str::to_owned);
        let turn = match (scheme, given(username), given(credential)) {
            ("stun", None, None) => None,
            ("stun", ..) => return Err(IceServerError::Credential(url.to_owned())),
            ("turn", Some(username), Some(credential)) => Some((username, credential)),
            ("turn", ..) => return Err(IceServerError::NoCredential(url.to_owned())),
            _ => return Err(form()),
        };
        Ok(Self { turn, host, port })
    }

    /// Its URL, without credentials.
    pub fn url(&self) -> String {
        let scheme = if self.is_turn() { "turn" } else { "stun" };
        format!("{scheme}:{}:{}", self.host, self.port)
    }

    /// Whether it is a TURN server, as opposed to STUN.
    pub fn is_turn(&self) -> bool {
        self.turn.is_some()
    }

    /// The user name and the credential of a TURN server.
    #[doc(hidden)]
    pub fn credentials(&self) -> Option<(&str, &str)> {
        let turn = self.turn.as_ref();
        turn.map(|(username, credential)| (username.as_str(), credential.as_str()))
    }

    pub(crate) fn host(&self) -> &str {
        &self.host
    }

    pub(crate) fn port(&self) -> u16 {
        self.port
    }

    /// Its `HOST:PORT`, for name resolution.
    pub(crate) fn place(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }
}

/// Parses a host and port. An IPv6 address is normalised and keeps its brackets.
fn host_and_port(place: &str) -> Option<(String, u16)> {
    let port = |after: &str| match after.strip_prefix(':') {
        Some(port) => port.parse().ok().filter(|&port| port != 0),
        None => after.is_empty().then_some(DEFAULT_PORT),
    };
    if let Some(literal) = place.strip_prefix('[') {
        let (address, after) = literal.split_once(']')?;
        let address: Ipv6Addr = address.parse().ok()?;
        return Some((format!("[{address}]"), port(after)?));
    }
    let (host, after) = place.split_at(place.find(':').unwrap_or(place.len()));
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_');
    let named = !host.is_empty() && host.bytes().all(plain);
    named.then_some((host.to_owned(), port(after)?))
}

/// Removes IPv6 brackets, which the WebRTC crate uses inconsistently.
fn bare(place: &str) -> String {
    place.replace(['[', ']'], "")
}

impl fmt::Debug for IceServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("IceServer").field(&self.url()).finish()
    }
}

/// The result of the last request to a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum IceServerState {
    /// It has not been contacted yet.
    Unasked,
    /// It provided a candidate.
    Works,
    /// Its name does not resolve, or it did not reply in time.
    Unreachable,
    /// It replied but refused to relay: the credentials are wrong, or it is full.
    Refused,
}

impl IceServerState {
    /// The state as it is displayed.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Unasked => "not asked yet",
            Self::Works => "works",
            Self::Unreachable => "unreachable",
            Self::Refused => "refused",
        }
    }

    /// The error code, if the state is a failure.
    pub const fn code(&self) -> Option<&'static str> {
        match self {
            Self::Unasked | Self::Works => None,
            Self::Unreachable => Some(IceFailure::UNREACHABLE),
            Self::Refused => Some(IceFailure::REFUSED),
        }
    }
}

/// A node's ICE servers with their last results, the NAT type that they observed, and recent
/// connection attempts. Clones share their state.
#[derive(Debug, Clone, Default)]
pub struct IceServers(Arc<ServersState>, Network);

#[derive(Debug, Default)]
struct ServersState {
    servers: Vec<(IceServer, Mutex<IceServerState>)>,
    nat: Mutex<Nat>,
    attempts: Attempts,
}

impl IceServers {
    /// Creates the set, with no server contacted yet.
    ///
    /// # Errors
    /// [`IceServerError::TooMany`].
    pub fn new(servers: Vec<IceServer>) -> Result<Self, IceServerError> {
        if servers.len() > ICE_SERVERS_MAX {
            return Err(IceServerError::TooMany(servers.len()));
        }
        let unasked = |server| (server, Mutex::new(IceServerState::Unasked));
        Ok(Self(
            Arc::new(ServersState {
                servers: servers.into_iter().map(unasked).collect(),
                ..ServersState::default()
            }),
            Network::default(),
        ))
    }

    /// Gathers candidates from the interfaces and advertised hosts of `network`.
    #[must_use]
    pub fn with_network(self, network: Network) -> Self {
        Self(self.0, network)
    }

    /// Where candidates come from besides the servers.
    pub fn network(&self) -> &Network {
        &self.1
    }

    /// Whether waiting longer may yield another candidate.
    pub(super) fn may_still_answer(&self, seen: &Gathering) -> bool {
        self.iter()
            .any(|(server, before)| match seen.state_of(server) {
                IceServerState::Unreachable => {
                    before != IceServerState::Unreachable
                        && !seen.addresses_of(&server.place()).is_empty()
                }
                // It has answered, but not yet with an allocation.
                now => now == IceServerState::Refused,
            })
    }

    /// Each server with its state, in configuration order.
    pub fn iter(&self) -> impl Iterator<Item = (&IceServer, IceServerState)> {
        let state = |state: &Mutex<_>| *state.lock().unwrap_or_else(PoisonError::into_inner);
        self.0
            .servers
            .iter()
            .map(move |(server, it)| (server, state(it)))
    }

    /// The NAT in front of this node, as the servers last observed it.
    pub fn nat(&self) -> Nat {
        *self.0.nat.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The recent connection attempts.
    pub fn attempts(&self) -> &Attempts {
        &self.0.attempts
    }

    /// Whether there is a server that relays.
    pub fn has_turn(&self) -> bool {
        self.0.servers.iter().any(|(server, _)| server.is_turn())
    }

    /// Records the result of one gathering for each server that was `asked`, and warns of new
    /// failures.
    pub(super) fn judge(&self, seen: &Gathering, asked: impl Fn(&IceServer) -> bool) {
        for (server, state) in self.0.servers.iter().filter(|(server, _)| asked(server)) {
            let now = seen.state_of(server);
            let mut state = state.lock().unwrap_or_else(PoisonError::into_inner);
            if *state != now
                && let Some(code) = now.code()
            {
                tracing::warn!(server = %server.url(), code, "an ICE server is unusable; continuing without it");
            }
            *state = now;
        }
        let nat = seen.nat();
        if nat != Nat::Unknown {
            *self.0.nat.lock().unwrap_or_else(PoisonError::into_inner) = nat;
        }
    }
}

/// The results of one connection's candidate gathering. Clones share them.
#[derive(Debug, Clone, Default)]
pub(super) struct Gathering(Arc<Mutex<Observations>>);

#[derive(Debug, Default)]
struct Observations {
    /// The resolved addresses of each `HOST:PORT`.
    places: Vec<(String, Vec<SocketAddr>)>,
    /// The server addresses that replied.
    from: BTreeSet<SocketAddr>,
    /// The `HOST:PORT` of each TURN server that provided a relayed candidate.
    relays: BTreeSet<String>,
    /// The addresses that servers saw this node at, besides its own.
    mapped: BTreeSet<SocketAddr>,
    /// The addresses that the peer offered.
    ways: Vec<Way>,
}

impl Gathering {
    pub(super) fn resolved(&self, place: &str, addresses: &[SocketAddr]) {
        self.with(|heard| heard.places.push((bare(place), addresses.to_vec())));
    }

    /// The addresses that a server's `HOST:PORT` resolved to; none if the server is not asked.
    pub(super) fn addresses_of(&self, place: &str) -> Vec<SocketAddr> {
        let place = bare(place);
        self.with(|heard| {
            let known = heard.places.iter().find(|(name, _)| *name == place);
            known
                .map(|(_, addresses)| addresses.clone())
                .unwrap_or_default()
        })
    }

    pub(super) fn came_from(&self, address: SocketAddr) {
        self.with(|heard| {
            if heard.is_server(address) {
                heard.from.insert(address);
            } else if let Some(way) = heard.ways.iter_mut().find(|it| it.address == address) {
                way.answered = true;
            }
        });
    }

    /// A server saw this node at another address than its own.
    pub(super) fn mapped(&self, address: SocketAddr) {
        self.with(|heard| heard.mapped.insert(address));
    }

    /// The peer offers these addresses.
    pub(super) fn offered(&self, ways: Vec<Way>) {
        self.with(|heard| heard.ways = ways);
    }

    /// The addresses that the peer offered, and which of them answered.
    pub(super) fn ways(&self) -> Vec<Way> {
        self.with(|heard| heard.ways.clone())
    }

    fn nat(&self) -> Nat {
        self.with(|heard| {
            // Servers are counted by address, so two names of one server count once. Each address
            // family has its own mapping; IPv4's is reported if there are both.
            let ipv4 = heard.from.iter().any(SocketAddr::is_ipv4);
            let of_family = |it: &&SocketAddr| it.is_ipv4() == ipv4;
            let mapped = heard.mapped.iter().filter(of_family).copied().collect();
            Nat::seen(heard.from.iter().filter(of_family).count(), &mapped)
        })
    }

    /// Records that the TURN server at this URL, in the library's form, gave a relayed candidate.
    pub(super) fn relays(&self, url: &str) {
        let url = url.split('?').next().unwrap_or(url);
        let place = url.strip_prefix("turn:").unwrap_or(url);
        self.with(|heard| heard.relays.insert(bare(place)));
    }

    /// Whether this address belongs to a server instead of a peer.
    pub(super) fn is_server(&self, address: SocketAddr) -> bool {
        self.with(|heard| heard.is_server(address))
    }

    fn state_of(&self, server: &IceServer) -> IceServerState {
        let place = bare(&server.place());
        self.with(|heard| {
            let named = heard.places.iter().filter(|(name, _)| *name == place);
            let mut addresses = named.flat_map(|(_, addresses)| addresses);
            if !addresses.any(|address| heard.from.contains(address)) {
                IceServerState::Unreachable
            } else if server.is_turn() && !heard.relays.contains(&place) {
                IceServerState::Refused
            } else {
                IceServerState::Works
            }
        })
    }

    fn with<T>(&self, look: impl FnOnce(&mut Observations) -> T) -> T {
        look(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Observations {
    fn is_server(&self, address: SocketAddr) -> bool {
        let mut places = self.places.iter();
        places.any(|(_, addresses)| addresses.contains(&address))
    }
}

/// The address of this machine that faces the network: that of the default route. Nothing is sent.
pub fn facing_the_network() -> Option<std::net::IpAddr> {
    // A documentation address (RFC 5737). Only the route to it matters.
    super::network::route_source(Ipv4Addr::new(192, 0, 2, 1).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ice_server_is_canonical_and_hides_its_credential() {
        let turn = IceServer::new(
            "turn:relay.example?transport=udp",
            Some("me"),
            Some("s3cret"),
        )
        .expect("a server");
        assert_eq!(turn.url(), "turn:relay.example:3478");
        assert!(!format!("{turn:?}").contains("s3cret"));
        for (url, user, error) in [
            ("stun:", None, IceServerError::Form("stun:".into())),
            ("http://a", None, IceServerError::Form("http://a".into())),
            ("stun:a:0", None, IceServerError::Form("stun:a:0".into())),
            ("stun:a b", None, IceServerError::Form("stun:a b".into())),
            ("stun:::1", None, IceServerError::Form("stun:::1".into())),
            ("stun:[::1", None, IceServerError::Form("stun:[::1".into())),
            (
                "stun:[a]:1",
                None,
                IceServerError::Form("stun:[a]:1".into()),
            ),
            (
                "stun:[::1]1",
                None,
                IceServerError::Form("stun:[::1]1".into()),
            ),
            (
                "turn:a",
                None,
                IceServerError::NoCredential("turn:a".into()),
            ),
            (
                "stun:a",
                Some("u"),
                IceServerError::Credential("stun:a".into()),
            ),
            (
                "turns:a",
                Some("u"),
                IceServerError::Transport("turns:a".into()),
            ),
            (
                "turn:a?transport=tcp",
                Some("u"),
                IceServerError::Transport("turn:a?transport=tcp".into()),
            ),
        ] {
            assert_eq!(IceServer::new(url, user, user), Err(error));
        }
    }

    #[test]
    fn a_url_is_case_insensitive_and_its_host_may_have_underscores() {
        let turn = IceServer::new("TURN:My_Relay?transport=UDP", Some("u"), Some("c"));
        assert_eq!(turn.expect("a server").url(), "turn:my_relay:3478");
    }

    #[test]
    fn an_ipv6_address_stands_in_brackets() {
        for (url, one_form) in [
            ("stun:[::1]:19302", "stun:[::1]:19302"),
            ("stun:[2001:DB8:0:0:0:0:0:1]", "stun:[2001:db8::1]:3478"),
        ] {
            let server = IceServer::new(url, None, None).expect("a server");
            assert_eq!(server.url(), one_form);
        }
        // The crate names such a server with and without brackets.
        let url = "turn:[2001:db8:1:2:3:4:5:6]";
        let turn = IceServer::new(url, Some("u"), Some("c")).expect("a server");
        let servers = IceServers::new(vec![turn]).expect("one server");
        let seen = Gathering::default();
        let there = "[2001:db8:1:2:3:4:5:6]:3478".parse().expect("an address");
        seen.resolved("2001:db8:1:2:3:4:5:6:3478", &[there]);
        seen.came_from(there);
        seen.relays("turn:2001:db8:1:2:3:4:5:6:3478?transport=udp");
        servers.judge(&seen, |_| true);
        let states: Vec<_> = servers.iter().map(|(_, state)| state).collect();
        assert_eq!(states, [IceServerState::Works]);
    }

    #[test]
    fn a_full_list_of_servers_is_taken_and_one_more_is_refused() {
        let stun = IceServer::new("stun:a", None, None).expect("a server");
        assert!(IceServers::new(vec![stun.clone(); ICE_SERVERS_MAX]).is_ok());
        let more = IceServers::new(vec![stun; ICE_SERVERS_MAX + 1]);
        assert_eq!(
            more.err(),
            Some(IceServerError::TooMany(ICE_SERVERS_MAX + 1))
        );
    }

    #[test]
    fn a_server_is_unreachable_refuses_or_works() {
        let turn = IceServer::new("turn:a", Some("u"), Some("c")).expect("a server");
        let servers = IceServers::new(vec![turn.clone()]).expect("one server");
        let state = |servers: &IceServers| servers.iter().map(|(_, it)| it).collect::<Vec<_>>();
        assert_eq!(state(&servers), [IceServerState::Unasked]);
        let seen = Gathering::default();
        servers.judge(&seen, |server| !server.is_turn());
        assert_eq!(state(&servers), [IceServerState::Unasked]);
        let (there, elsewhere) = (([1, 2, 3, 4], 3478).into(), ([1, 2, 3, 5], 3478).into());
        seen.resolved("a:3478", &[there]);
        seen.came_from(elsewhere);
        servers.judge(&seen, |_| true);
        assert_eq!(state(&servers), [IceServerState::Unreachable]);
        seen.came_from(there);
        servers.judge(&seen, |_| true);
        assert_eq!(state(&servers), [IceServerState::Refused]);
        seen.relays("turn:a:3478?transport=udp");
        servers.judge(&seen, |_| true);
        assert_eq!(state(&servers), [IceServerState::Works]);
    }
}
