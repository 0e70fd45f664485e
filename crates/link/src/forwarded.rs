//! Per-source limits for clients behind a reverse proxy.

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};

use axum::http::HeaderMap;
use ipnet::IpNet;
use overlane_core::signal::Source;

use super::driver::lock;
use super::error::LinkError;
use super::server::CONNECTIONS_MAX;

/// The only header that is read. A proxy passes on the headers it does not set, so reading a second
/// one (`Forwarded`, `X-Real-IP`) would let clients choose their address.
const FORWARDED_FOR: &str = "x-forwarded-for";

/// The addresses of trusted reverse proxies.
///
/// Loopback is always trusted: it is exempt from per-source limits, so naming a client gains it nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TrustedProxies(Vec<IpNet>);

impl TrustedProxies {
    /// Trusts an address (`192.0.2.1`) or a range (`192.0.2.0/24`).
    ///
    /// # Errors
    /// A message, if `text` is neither.
    pub fn add(&mut self, text: &str) -> Result<(), String> {
        let single = text.parse().map(|it: IpAddr| it.to_canonical().into());
        let range = single.or_else(|_| text.parse::<IpNet>());
        self.0.push(range.map_err(|_| {
            format!("expected an IP address or a range such as 192.0.2.0/24, found {text:?}")
        })?);
        Ok(())
    }

    /// The ranges that were added, in CIDR notation.
    pub fn ranges(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(IpNet::to_string)
    }

    pub(crate) fn contains(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        address.is_loopback() || self.0.iter().any(|range| range.contains(&address))
    }

    /// The client of a request that came from `peer`: the nearest hop that is not a trusted proxy.
    /// Earlier entries were written by that client and are ignored.
    pub(crate) fn client(&self, peer: IpAddr, headers: &HeaderMap) -> IpAddr {
        let lines = headers.get_all(FORWARDED_FOR).iter().rev();
        let hops = lines.flat_map(|line| line.as_bytes().rsplit(|byte| *byte == b','));
        let mut client = peer;
        for hop in hops.map_while(parse_hop) {
            if !self.contains(client) {
                break;
            }
            // Another machine's loopback must not pass for this one's.
            if !hop.is_loopback() {
                client = hop;
            }
        }
        client
    }
}

fn parse_hop(hop: &[u8]) -> Option<IpAddr> {
    let hop = str::from_utf8(hop).ok()?.trim();
    let address = hop
        .parse()
        .or_else(|_| hop.parse().map(|it: SocketAddr| it.ip()));
    Some(address.ok()?.to_canonical())
}

/// The sources of requests in progress, and of WebSockets that have not sent their offer yet.
/// The listener cannot limit either: it sees only the proxy, and forgets an upgraded connection.
#[derive(Debug, Clone, Default)]
pub(crate) struct Requests(Arc<Mutex<Vec<Source>>>);

impl Requests {
    pub(crate) fn acquire(&self, source: Source) -> Result<Permit, LinkError> {
        let mut active = lock(&self.0);
        let held = active.iter().filter(|it| **it == source).count();
        if !source.may_take(held, active.len(), CONNECTIONS_MAX) {
            return Err(LinkError::ShareFull {
                held,
                places: "requests",
            });
        }
        active.push(source);
        Ok(Permit {
            requests: self.clone(),
            source,
        })
    }
}

/// One request in progress, until it is dropped.
#[derive(Debug)]
pub(crate) struct Permit {
    requests: Requests,
    pub(crate) source: Source,
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut active = lock(&self.requests.0);
        if let Some(at) = active.iter().position(|it| *it == self.source) {
            active.swap_remove(at);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_is_the_nearest_untrusted_hop() {
        let mut proxies = TrustedProxies::default();
        proxies.add("10.0.0.0/24").unwrap();
        assert!(proxies.add("proxy.example").is_err());
        for (peer, lines, client) in [
            ("192.0.2.1", "192.0.2.9", "192.0.2.1"),
            ("127.0.0.1", "192.0.2.9", "192.0.2.9"),
            ("::ffff:10.0.0.1", "192.0.2.8, 192.0.2.9", "192.0.2.9"),
            ("10.0.0.1", "192.0.2.8\n192.0.2.9, 10.0.0.2", "192.0.2.9"),
            ("10.0.0.1", "é, 192.0.2.9", "192.0.2.9"),
            ("10.0.0.1", "[2001:db8::1]:5", "2001:db8::1"),
            ("10.0.0.1", "192.0.2.8, unknown", "10.0.0.1"),
            ("10.0.0.1", "::ffff:127.0.0.1", "10.0.0.1"),
            ("10.0.0.1", "", "10.0.0.1"),
        ] {
            let mut headers = HeaderMap::new();
            for line in lines.lines() {
                headers.append(FORWARDED_FOR, line.as_bytes().try_into().unwrap());
            }
            assert_eq!(
                proxies.client(peer.parse().unwrap(), &headers).to_string(),
                client,
                "{lines}"
            );
        }
    }

    #[test]
    fn one_source_gets_half_of_the_permits() {
        let (requests, greedy) = (Requests::default(), Source::V4([1; 4]));
        let mut held: Vec<_> = (0..CONNECTIONS_MAX)
            .flat_map(|_| requests.acquire(greedy))
            .collect();
        assert_eq!(held.len(), CONNECTIONS_MAX / 2);
        assert!(requests.acquire(Source::V4([2; 4])).is_ok());
        held.pop();
        assert!(requests.acquire(greedy).is_ok());
    }
}
