//! The settings that a server's ticket brings.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use overlane_core::ring::Ticket;
use overlane_home::{HomeDir, peer_url};
use overlane_link::http::{NodeUrl, URL_SEPARATOR};

use super::team::is_chosen;
use super::{Home, HomeError, Sources};

impl Home {
    pub(crate) fn of(dir: &HomeDir) -> Self {
        Self(dir.clone())
    }

    /// Makes the home that of a team's server at the ticket's URL, except where its operator has chosen otherwise.
    pub(crate) fn save_server_settings(&self, ticket: &Ticket) -> Result<(), HomeError> {
        let sources = Sources::of_process();
        let settings = self.settings(&sources)?;
        let text = peer_url(&ticket.urls.join(URL_SEPARATOR)).unwrap_or_default();
        let urls = NodeUrl::parse_list(&text).unwrap_or_default();
        let mut values = self.team_settings(&sources);
        values.retain(|(key, _)| key.starts_with("inbox."));
        if !is_chosen(Some(&settings), "profile") {
            values.push(("profile", "server".to_owned()));
        }
        if settings.config.public_urls.is_empty() && urls.iter().any(|url| !url.is_local()) {
            values.push(("public_url", text));
        }
        // Every home saves a listen address, so only one beyond loopback is known to be a choice.
        if settings.config.listen.ip().is_loopback()
            && let Some(address) = urls.iter().find_map(listen_address)
        {
            values.push(("listen", address.to_string()));
        }
        for (key, value) in values {
            self.set_config(key, &value)?;
        }
        Ok(())
    }
}

/// Where a node must listen to answer at `url`. `None` if a reverse proxy answers there.
fn listen_address(url: &NodeUrl) -> Option<SocketAddr> {
    let host: IpAddr = match url.address() {
        _ if url.is_tls() || !url.path("").is_empty() => return None,
        Some(address) if url.is_local() => address.ip(),
        None if url.is_local() => Ipv4Addr::LOCALHOST.into(),
        Some(address) if address.is_ipv6() => Ipv6Addr::UNSPECIFIED.into(),
        _ => Ipv4Addr::UNSPECIFIED.into(),
    };
    Some(SocketAddr::new(host, url.port()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_listens_on_the_port_of_its_url_unless_a_proxy_does() {
        for (url, expected) in [
            ("http://203.0.113.7:7420", "0.0.0.0:7420"),
            ("http://hub.example:9000", "0.0.0.0:9000"),
            ("http://[2001:db8::7]:7420", "[::]:7420"),
            ("http://localhost:7421", "127.0.0.1:7421"),
            ("https://hub.example", ""),
            ("http://hub.example:80/overlane", ""),
        ] {
            let found = listen_address(&NodeUrl::parse(url).unwrap());
            assert_eq!(found, expected.parse().ok(), "{url}");
        }
    }
}
