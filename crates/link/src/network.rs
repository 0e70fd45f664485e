//! The addresses of this machine, changes to them, and the addresses that it advertises.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::str::FromStr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tokio::sync::watch;

use super::stun::{StunMode, StunPeers};
use crate::driver::lock;
use crate::sdp::Reach;

mod adapter;
mod ranking;
pub(crate) mod resolver;
pub(crate) mod scope;

pub use ranking::AddressKind;
use ranking::Assigned;

/// The most hosts that a node advertises.
pub const ADVERTISED_MAX: usize = 4;

/// The longest DNS name (RFC 1035).
const NAME_MAX_BYTES: usize = 253;

/// How long connections reuse a list of the machine's addresses, unless an interface changes.
const SCAN_LIFETIME: Duration = Duration::from_millis(500);

/// Documentation addresses, used only to look up the default routes.
const DEFAULT_ROUTE_KEYS: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)),
    IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1)),
];

/// An IP address or DNS name that other machines can use: not loopback, multicast or unspecified.
/// It is displayed as in a URL, an IPv6 address in brackets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Host(String);

/// A text that is not a [`Host`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} is not an address that other machines can reach: expected an IP address or a DNS name, without scheme or port"
)]
pub struct InvalidHost(String);

impl Host {
    /// The host of a URL, unless it means this machine.
    pub fn of_url(url: &str) -> Option<Self> {
        url.parse::<hyper::Uri>().ok()?.host()?.parse().ok()
    }
}

impl FromStr for Host {
    type Err = InvalidHost;

    fn from_str(text: &str) -> Result<Self, InvalidHost> {
        let host = match literal(text) {
            Some(ip) if !Reach::Network.allows(ip) => None,
            Some(IpAddr::V4(ip)) => Some(ip.to_string()),
            Some(IpAddr::V6(ip)) => Some(format!("[{ip}]")),
            None => (is_name(text) && !is_loopback(text)).then(|| text.to_ascii_lowercase()),
        };
        host.map(Self).ok_or_else(|| InvalidHost(text.to_owned()))
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

fn is_name(text: &str) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    let mut labels = text.strip_suffix('.').unwrap_or(text).split('.');
    text.len() <= NAME_MAX_BYTES
        && text.bytes().any(|byte| byte.is_ascii_alphabetic())
        && labels.all(|label| !label.is_empty() && label.bytes().all(allowed))
}

/// Parses an IP address, with or without brackets.
fn literal(host: &str) -> Option<IpAddr> {
    let inner = host.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    let ip: IpAddr = inner.unwrap_or(host).parse().ok()?;
    Some(ip.to_canonical())
}

/// Whether a host is known to be loopback without a DNS lookup.
pub(crate) fn is_loopback(host: &str) -> bool {
    let top = host.trim_end_matches('.').rsplit('.').next();
    top.is_some_and(|label| label.eq_ignore_ascii_case("localhost"))
        || literal(host).is_some_and(|ip| ip.is_loopback())
}

/// How a node's connections use this machine's network. Clones share their state.
///
/// The default keeps connections on [`ConnectionConfig::bind`](crate::connection::ConnectionConfig::bind).
#[derive(Debug, Clone, Default)]
pub struct Network(Arc<State>);

#[derive(Debug, Default)]
struct State {
    listener: Option<IpAddr>,
    has_remote_peers: AtomicBool,
    advertised: Mutex<Vec<Host>>,
    changes: watch::Sender<()>,
    resolver: resolver::Resolver,
    stun: StunPeers,
    scan: Mutex<Option<(Instant, Reach, Vec<IpAddr>)>>,
}

impl State {
    /// The machine's addresses. Those of the default routes come first if the network is needed.
    fn addresses(&self, reach: Reach) -> Vec<IpAddr> {
        let mut scan = lock(&self.scan);
        scan.take_if(|(at, of, _)| *of != reach || at.elapsed() >= SCAN_LIFETIME);
        let (.., addresses) = scan.get_or_insert_with(|| match reach {
            Reach::Loopback => (Instant::now(), reach, interface_addresses()),
            Reach::Network => (Instant::now(), reach, local_addresses()),
        });
        addresses.clone()
    }
}

impl Network {
    /// Connections use every interface, and prefer the address of the node's `listener`. If that
    /// is loopback, each connection stays on loopback unless its peer needs another interface.
    pub fn all_interfaces(listener: IpAddr) -> Self {
        Self(Arc::new(State {
            listener: Some(listener),
            ..State::default()
        }))
    }

    /// The address given to [`all_interfaces`](Self::all_interfaces).
    pub fn listener(&self) -> Option<IpAddr> {
        self.0.listener
    }

    /// Records that `url` is about to be dialled. Once a loopback node has a peer on another
    /// machine, it uses its ICE servers and lists network addresses first in its offers.
    pub fn dialing(&self, url: &str) {
        if Host::of_url(url).is_some() {
            self.note_remote_peer();
        }
    }

    /// Offers `host` as a candidate of every later connection, with the connection's UDP port.
    /// Returns `false`, changing nothing, if [`ADVERTISED_MAX`] other hosts are advertised.
    pub fn advertise(&self, host: Host) -> bool {
        let mut advertised = lock(&self.0.advertised);
        if !advertised.contains(&host) {
            if advertised.len() >= ADVERTISED_MAX {
                return false;
            }
            advertised.push(host);
        }
        true
    }

    /// The advertised hosts, oldest first.
    pub fn advertised(&self) -> Vec<Host> {
        lock(&self.0.advertised).clone()
    }

    /// Watches the interfaces until it is dropped. Ends the connections of an address that is
    /// removed, and calls `on_new_address` when one is added.
    pub async fn watch(&self, on_new_address: impl Fn()) {
        let watcher = netwatcher::watch_interfaces_async::<adapter::Adapter>();
        let mut watcher = match watcher {
            Ok(watcher) => watcher,
            Err(error) => {
                tracing::warn!(%error, "cannot watch network interfaces: relinking after an address change will be slower");
                return;
            }
        };
        loop {
            let update = watcher.changed().await;
            *lock(&self.0.scan) = None;
            self.0.changes.send_replace(());
            if !update.is_initial && update.addrs_added().any(|(_, it)| is_routable(it.ip)) {
                tracing::info!("this machine has a new address");
                on_new_address();
            }
        }
    }

    /// Sets the node's part in STUN between linked nodes, which is [`StunMode::Off`] at first.
    pub fn set_stun(&self, mode: StunMode) {
        self.0.stun.set_mode(mode);
    }

    /// Whether this node is behind a NAT, and a linked peer can tell it its public address.
    pub fn can_cross_nat(&self) -> bool {
        self.0
            .stun
            .can_discover(|ip| ip.is_loopback() || self.0.addresses(Reach::Network).contains(&ip))
    }

    pub(crate) fn stun(&self) -> &StunPeers {
        &self.0.stun
    }

    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        self.0.changes.subscribe()
    }

    pub(crate) fn resolver(&self) -> &resolver::Resolver {
        &self.0.resolver
    }

    pub(crate) fn note_remote_peer(&self) {
        self.0.has_remote_peers.store(true, Ordering::Relaxed);
    }
}

/// The usable addresses of all interfaces but loopback: those of the default routes first, then
/// IPv4 before IPv6. Sends nothing.
pub fn local_addresses() -> Vec<IpAddr> {
    let defaults = default_sources();
    let mut others = interface_addresses();
    others.retain(|ip| !defaults.contains(ip));
    [defaults, others].concat()
}

fn default_sources() -> Vec<IpAddr> {
    let sources = DEFAULT_ROUTE_KEYS.into_iter().filter_map(route_source);
    sources.filter(|ip| is_routable(*ip)).collect()
}

/// The addresses of a socket that listens on a wildcard, with the best for a ticket first. It is empty for any other
/// `listener`. Sends nothing.
pub fn wildcard_addresses(listener: IpAddr) -> Vec<(IpAddr, AddressKind)> {
    if !listener.is_unspecified() {
        return Vec::new();
    }
    let defaults = default_sources();
    let mut assigned = assigned_addresses();
    // A sandbox may forbid the list of interfaces, and still reveal the routes.
    for &ip in &defaults {
        if assigned.iter().all(|address| address.ip != ip) {
            assigned.push(Assigned {
                ip,
                interface: String::new(),
            });
        }
    }
    assigned.retain(|address| address.ip.is_ipv4() || listener.is_ipv6());
    ranking::rank(&assigned, &defaults, &ranking::temporary_addresses())
}

/// The address at which others best reach a socket that listens on `listener`.
pub fn primary_address(listener: IpAddr) -> IpAddr {
    if !listener.is_unspecified() {
        return listener;
    }
    wildcard_addresses(listener)
        .first()
        .map_or(Ipv4Addr::LOCALHOST.into(), |(ip, _)| *ip)
}

fn interface_addresses() -> Vec<IpAddr> {
    assigned_addresses()
        .iter()
        .map(|address| address.ip)
        .collect()
}

fn assigned_addresses() -> Vec<Assigned> {
    let interfaces = netwatcher::list_interfaces()
        .inspect_err(|error| tracing::debug!(%error, "cannot list network interfaces"))
        .unwrap_or_default();
    let mut addresses: Vec<_> = interfaces
        .values()
        .flat_map(|interface| {
            interface
                .ips
                .iter()
                .map(move |record| (interface, record.ip))
        })
        .filter(|(_, ip)| is_routable(*ip) && is_assigned(*ip))
        .collect();
    // Physical interfaces usually have lower indexes than bridges and tunnels.
    addresses.sort_by_key(|&(interface, ip)| (ip.is_ipv6(), interface.index, ip));
    addresses
        .into_iter()
        .map(|(interface, ip)| Assigned {
            ip,
            interface: interface.name.clone(),
        })
        .collect()
}

/// IPv6 link-local addresses need a zone, which a candidate cannot carry.
pub(crate) fn is_routable(ip: IpAddr) -> bool {
    Reach::Network.allows(ip) && !matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local())
}

/// Whether this machine has the address, and duplicate address detection has finished.
pub(crate) fn is_assigned(ip: IpAddr) -> bool {
    let error = UdpSocket::bind((ip, 0)).err();
    error.is_none_or(|error| error.kind() != std::io::ErrorKind::AddrNotAvailable)
}

/// The source address of the route to `destination`, if there is a route. Sends nothing.
pub(crate) fn route_source(destination: IpAddr) -> Option<IpAddr> {
    let socket = UdpSocket::bind((wildcard(destination), 0)).ok()?;
    socket.connect(SocketAddr::new(destination, 9)).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

/// The unspecified address of the same family.
pub(crate) fn wildcard(ip: IpAddr) -> IpAddr {
    match ip {
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_is_normalised_and_never_means_this_machine() {
        for (text, shown) in [
            ("192.0.2.1", "192.0.2.1"),
            ("2001:DB8::1", "[2001:db8::1]"),
            ("[2001:db8::1]", "[2001:db8::1]"),
            ("My_Node.example", "my_node.example"),
        ] {
            assert_eq!(text.parse::<Host>().unwrap().to_string(), shown);
        }
        let invalid = "|127.0.0.1|::ffff:127.0.0.1|0.0.0.0|224.0.0.1|LocalHost.|a.localhost|a:80|http://a|a..b|a b|1.2.3.999";
        for text in invalid.split('|') {
            assert!(text.parse::<Host>().is_err(), "{text}");
        }
        assert_eq!(
            Host::of_url("https://a.example:8/x"),
            "a.example".parse().ok()
        );
        assert_eq!(Host::of_url("http://[::1]:7420"), None);
    }

    #[test]
    fn advertised_hosts_are_unique_and_bounded() {
        let network = Network::default();
        let advertise = |n| network.advertise(format!("192.0.2.{n}").parse().unwrap());
        assert!((0..ADVERTISED_MAX).chain(0..ADVERTISED_MAX).all(advertise));
        assert!(!advertise(ADVERTISED_MAX));
        assert_eq!(network.advertised().len(), ADVERTISED_MAX);
    }
}
