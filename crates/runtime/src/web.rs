//! A node's use of HTTP: signalling and WebSocket links.

use std::net::{IpAddr, SocketAddr};

use overlane_core::ring::TICKET_URLS_MAX;
use overlane_link::WebConfig;
use overlane_link::network::{Host, wildcard_addresses};

use crate::{Node, NodeBuilder};

impl NodeBuilder {
    /// Sets the trusted certificate authorities and reverse proxies, and when links use a WebSocket.
    ///
    /// The default is [`WebConfig::default`], except that a node with a custom
    /// transport has no WebSocket links.
    pub fn web(mut self, web: WebConfig) -> Self {
        self.web = Some(web);
        self
    }

    /// Makes a [leaf](Self::leaf) save traffic, as on a SIM card: it keeps one WebSocket link with few
    /// keepalives, and redials less often. A ring node ignores it.
    ///
    /// This sets [`WebConfig::metered`], so call it after [`web`](Self::web).
    pub fn metered(mut self, metered: bool) -> Self {
        if metered || self.web.is_some() {
            self.web.get_or_insert_default().metered = metered;
        }
        self
    }
}

impl Node {
    /// The public URLs, or else those of the advertised hosts and the machine's addresses.
    pub(crate) fn reachable_urls(&self) -> Vec<String> {
        let public = self.parts().supervisor.spares().public_urls();
        if !public.is_empty() {
            return public
                .iter()
                .take(TICKET_URLS_MAX)
                .map(ToString::to_string)
                .collect();
        }
        let url = self.inspect().current_url();
        let Some(primary) = url
            .as_ref()
            .and_then(|it| it.strip_prefix("http://")?.parse().ok())
        else {
            return Vec::from_iter(url);
        };
        let ranked = self
            .inspect()
            .interfaces()
            .listener()
            .into_iter()
            .flat_map(wildcard_addresses);
        let others = Vec::from_iter(ranked.map(|(ip, _)| ip));
        ticket_urls(&self.inspect().interfaces().advertised(), primary, &others)
    }
}

fn ticket_urls(advertised: &[Host], primary: SocketAddr, others: &[IpAddr]) -> Vec<String> {
    let port = primary.port();
    // No forwarded port leads to loopback. The primary address always keeps its slot.
    let slots = if primary.ip().is_loopback() {
        0
    } else {
        TICKET_URLS_MAX - 1
    };
    let advertised = advertised
        .iter()
        .take(slots)
        .map(|host| format!("http://{host}:{port}"));
    let others = others.iter().map(|ip| SocketAddr::new(*ip, port));
    let local = std::iter::once(primary)
        .chain(others)
        .map(|address| format!("http://{address}"));
    let mut urls = Vec::new();
    for url in advertised.chain(local) {
        if urls.len() < TICKET_URLS_MAX && !urls.contains(&url) {
            urls.push(url);
        }
    }
    urls
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticket_urls_are_unique_and_bounded() {
        let hosts = ["a", "b", "c", "d"].map(|it| it.parse().unwrap());
        let others = ["192.0.2.1", "2001:db8::1"].map(|it| it.parse().unwrap());
        let primary = "192.0.2.1:7".parse().unwrap();
        assert_eq!(
            ticket_urls(&hosts[..1], primary, &others),
            ["http://a:7", "http://192.0.2.1:7", "http://[2001:db8::1]:7"]
        );
        assert_eq!(
            ticket_urls(&hosts, primary, &others),
            [
                "http://a:7",
                "http://b:7",
                "http://c:7",
                "http://192.0.2.1:7"
            ]
        );
        assert_eq!(
            ticket_urls(&hosts, "127.0.0.1:7".parse().unwrap(), &[]),
            ["http://127.0.0.1:7"]
        );
    }
}
