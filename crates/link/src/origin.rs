//! Which web pages may reach an open node through this machine's own addresses.
//!
//! A browser lets any page open a WebSocket to loopback, so a loopback listener alone keeps nobody
//! out. Browsers always send `Origin` with such a request, and other nodes never do.

use std::net::IpAddr;

use axum::http::{HeaderMap, Version, header};
use overlane_signal::url::is_local;
use url::{Host, Url};

/// Allows every origin.
const ANY: &str = "*";

/// Reverse proxies add these. A page can add them only to a request for its own origin.
const PROXY_HEADERS: [&str; 4] = ["x-forwarded-for", "forwarded", "x-real-ip", "via"];

/// The origins of pages that may reach an open node through loopback. Local origins always may.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AllowedOrigins(Vec<String>);

/// The TCP connection of a request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Connection {
    pub(crate) client: IpAddr,
    pub(crate) listener_port: u16,
}

impl AllowedOrigins {
    /// Allows an origin (`https://app.example`), or all of them (`*`).
    ///
    /// # Errors
    /// A message, if `text` is neither.
    pub fn add(&mut self, text: &str) -> Result<(), String> {
        let origin = match text {
            ANY => Some(ANY.to_owned()),
            _ => parse(text).map(|it| serialise(&it)),
        };
        self.0.push(origin.ok_or_else(|| {
            format!("expected * or an origin such as https://app.example, found {text:?}")
        })?);
        Ok(())
    }

    /// The origins that were added, as a browser sends them.
    pub fn iter(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(String::as_str)
    }

    /// Whether an open node serves a request. `connection` is unknown on an embedder's listener.
    pub(crate) fn permits(
        &self,
        headers: &HeaderMap,
        version: Version,
        connection: Option<Connection>,
    ) -> bool {
        let Some(origin) = headers.get(header::ORIGIN) else {
            return true;
        };
        // A sandboxed frame of any site has the origin `null`, which does not parse.
        let origin = origin.to_str().ok().and_then(parse);
        let name = origin.as_ref().map(serialise);
        if origin.as_ref().is_some_and(is_local_url)
            || self
                .iter()
                .any(|it| it == ANY || Some(it) == name.as_deref())
        {
            return true;
        }
        let host = headers.get(header::HOST).and_then(|it| it.to_str().ok());
        let host = host.and_then(|it| parse(&format!("http://{it}")));
        // A published container port has a local host but no local client.
        let is_local_host = host.as_ref().is_some_and(is_local_url);
        if !is_local_host && !connection.is_some_and(|it| is_local(it.client)) {
            return true;
        }
        // Any DNS name can point at loopback, but only a proxy omits the listener's port.
        let has_no_port = host.as_ref().is_some_and(|it| it.port().is_none());
        if !is_local_host && has_no_port && connection.is_some_and(|it| it.listener_port != 80) {
            return true;
        }
        let may_be_rebound =
            !is_local_host && (name.is_none() || name == host.map(|it| serialise(&it)));
        let has_proxy_header = PROXY_HEADERS.iter().any(|it| headers.contains_key(*it));
        version == Version::HTTP_10 || (has_proxy_header && !may_be_rebound)
    }
}

/// Parses a scheme, a host and an optional port.
fn parse(text: &str) -> Option<Url> {
    let url = Url::parse(text).ok()?;
    let is_bare = matches!(url.path(), "" | "/")
        && url.username().is_empty()
        && url.password().or(url.query()).or(url.fragment()).is_none();
    let has_host = url.host_str().is_some_and(|it| !it.contains('*'));
    (is_bare && has_host).then_some(url)
}

fn serialise(origin: &Url) -> String {
    origin.as_str().trim_end_matches('/').to_owned()
}

/// Browsers resolve `localhost` and its subdomains to loopback without asking DNS.
fn is_local_url(url: &Url) -> bool {
    match url.host() {
        Some(Host::Domain(name)) => {
            name.trim_end_matches('.').rsplit('.').next() == Some("localhost")
        }
        Some(Host::Ipv4(address)) => is_local(address.into()),
        Some(Host::Ipv6(address)) => is_local(address.into()),
        None => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn permits(allowed: &AllowedOrigins, client: &str, lines: &str) -> bool {
        let mut headers = HeaderMap::new();
        for (name, value) in lines.split(", ").filter_map(|it| it.split_once(' ')) {
            let name: header::HeaderName = name.parse().unwrap();
            headers.insert(name, value.parse().unwrap());
        }
        let connection = Connection {
            client: client.parse().unwrap(),
            listener_port: 7420,
        };
        allowed.permits(&headers, Version::HTTP_11, Some(connection))
    }

    #[test]
    fn only_local_and_listed_origins_reach_loopback() {
        let mut allowed = AllowedOrigins::default();
        for origin in ["HTTPS://App.example:443/", "chrome-extension://abc"] {
            allowed.add(origin).unwrap();
        }
        for bad in [
            "",
            "null",
            "app.example",
            "https://*.example",
            "https://a/b",
        ] {
            assert!(allowed.add(bad).is_err(), "{bad}");
        }
        for (origin, expected) in [
            ("http://localhost:5173", true),
            ("https://app.localhost", true),
            ("http://127.0.0.2:8000", true),
            ("http://[::1]", true),
            ("tauri://localhost", true),
            ("https://app.example", true),
            ("chrome-extension://abc", true),
            ("http://app.example", false),
            ("https://app.example:8443", false),
            ("https://localhost.example", false),
            ("https://127.0.0.1.example", false),
            ("https://notlocalhost", false),
            ("http://192.168.0.2", false),
            ("null", false),
        ] {
            let lines = format!("host 127.0.0.1:7420, origin {origin}");
            assert_eq!(permits(&allowed, "::1", &lines), expected, "{origin}");
        }
        allowed.add("*").unwrap();
        assert!(permits(&allowed, "::1", "host localhost:7420, origin null"));
    }

    #[test]
    fn proxies_and_other_machines_pass_but_dns_tricks_do_not() {
        let (local, page) = ("127.0.0.1", "origin https://page.example");
        let (named, proxied) = ("host a.example:7420", "x-forwarded-for 192.0.2.9");
        for (client, lines, expected) in [
            (local, "host localhost:7420".to_owned(), true),
            ("192.0.2.9", format!("host 192.0.2.1:7420, {page}"), true),
            (
                local,
                format!("host 127.0.0.1:7420, {page}, {proxied}"),
                true,
            ),
            (local, format!("{named}, {page}, {proxied}"), true),
            (local, format!("host a.example, {page}"), true),
            (local, page.to_owned(), false),
            (local, format!("{named}, {page}"), false),
            (local, format!("host 0.0.0.0:7420, {page}"), false),
            ("172.17.0.1", format!("host localhost:8000, {page}"), false),
            (local, format!("{named}, origin null, {proxied}"), false),
            (
                local,
                format!("{named}, origin http://a.example:7420, {proxied}"),
                false,
            ),
        ] {
            let permitted = permits(&AllowedOrigins::default(), client, &lines);
            assert_eq!(permitted, expected, "{client}: {lines}");
        }
    }
}
